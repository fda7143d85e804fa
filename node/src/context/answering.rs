//! Concurrency limits for slow requests.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Concurrent lineage queries on one node: each holds a thread and a state.
const ANSWERS_MAX: usize = 8;
/// Concurrent lineage queries of one reader.
const ANSWERS_OF_ONE_MAX: usize = 3;
/// Concurrent sequential reads of the log: each holds up to two messages of a megabyte.
const READERS_MAX: usize = 48;
const READERS_OF_ONE_MAX: usize = 16;
/// Queries waiting for a commitment to cover them: each holds only its request.
const WAITING_MAX: usize = 128;
const WAITING_OF_ONE_MAX: usize = 32;

/// Limits concurrent slow requests, in total and per reader. Clones share the limit.
#[derive(Clone, Debug)]
pub struct Answering {
    places: usize,
    places_of_one: usize,
    room: Arc<Semaphore>,
    /// The permits held by each reader.
    readers: Arc<Mutex<HashMap<String, usize>>>,
}

/// The permit of one request, released on drop.
#[derive(Debug)]
pub(crate) struct Room {
    reader: String,
    of: Answering,
    _place: OwnedSemaphorePermit,
}

/// Why the caller must retry later.
#[derive(Debug, Error)]
pub(crate) enum NoRoom {
    /// All permits are taken.
    #[error("this node has reached its limit of {places} concurrent queries: retry later, or use another node")]
    Here { places: usize },
    /// The reader has reached its own limit.
    #[error("this node has reached its limit of {places} concurrent queries for {reader}: retry later, or use another node")]
    OfOne { places: usize, reader: String },
}

impl Answering {
    /// Creates the limiter for lineage queries.
    #[must_use]
    pub fn lineage() -> Self {
        Self::of(ANSWERS_MAX, ANSWERS_OF_ONE_MAX)
    }

    /// Creates the limiter for sequential reads of the log.
    #[must_use]
    pub fn reading() -> Self {
        Self::of(READERS_MAX, READERS_OF_ONE_MAX)
    }

    /// Creates the limiter for queries that wait for a commitment.
    #[must_use]
    pub fn waiting() -> Self {
        Self::of(WAITING_MAX, WAITING_OF_ONE_MAX)
    }

    fn of(limit: usize, limit_per_reader: usize) -> Self {
        Self { places: limit, places_of_one: limit_per_reader, room: Arc::new(Semaphore::new(limit)), readers: Arc::default() }
    }

    pub(crate) fn admit(&self, reader: &str) -> Result<Room, NoRoom> {
        let permit = Arc::clone(&self.room).try_acquire_owned().map_err(|_| NoRoom::Here { places: self.places })?;
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        let given = readers.entry(reader.to_owned()).or_default();
        if *given >= self.places_of_one {
            return Err(NoRoom::OfOne { places: self.places_of_one, reader: reader.to_owned() });
        }
        *given += 1;
        Ok(Room { reader: reader.to_owned(), of: self.clone(), _place: permit })
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut readers = self.of.readers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(given) = readers.get_mut(&self.reader) {
            *given -= 1;
            if *given == 0 {
                readers.remove(&self.reader);
            }
        }
    }
}
