//! How many answers that take long a node gives at once.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Answers that one node gives at once: each holds a thread and a state.
const ANSWERS_MAX: usize = 8;
/// Answers that one reader is given at once.
const ANSWERS_OF_ONE_MAX: usize = 3;
/// Callers who read the log in order at once: each holds up to two messages of a megabyte.
const READERS_MAX: usize = 48;
const READERS_OF_ONE_MAX: usize = 16;
/// Questions that wait at once until a commitment covers them: each holds no more than itself.
const WAITING_MAX: usize = 128;
const WAITING_OF_ONE_MAX: usize = 32;

/// Room for answers that take long. Clones share it.
#[derive(Clone, Debug)]
pub struct Answering {
    places: usize,
    places_of_one: usize,
    room: Arc<Semaphore>,
    /// How many answers each reader is given.
    readers: Arc<Mutex<HashMap<String, usize>>>,
}

/// The room of one answer, until it is dropped.
#[derive(Debug)]
pub(crate) struct Room {
    reader: String,
    of: Answering,
    _place: OwnedSemaphorePermit,
}

/// Why somebody has to come again.
#[derive(Debug, Error)]
pub(crate) enum NoRoom {
    /// All places are taken.
    #[error("this node is answering {places} questions already: ask again later, or ask another node")]
    Here { places: usize },
    /// One reader takes as many as one may.
    #[error("this node is answering {places} questions of {reader} already: ask again later, or ask another node")]
    OfOne { places: usize, reader: String },
}

impl Answering {
    /// Makes the room for answers about lineage.
    #[must_use]
    pub fn lineage() -> Self {
        Self::of(ANSWERS_MAX, ANSWERS_OF_ONE_MAX)
    }

    /// Makes the room for those who read the log in order.
    #[must_use]
    pub fn reading() -> Self {
        Self::of(READERS_MAX, READERS_OF_ONE_MAX)
    }

    /// Makes the room for questions that wait.
    #[must_use]
    pub fn waiting() -> Self {
        Self::of(WAITING_MAX, WAITING_OF_ONE_MAX)
    }

    fn of(places: usize, places_of_one: usize) -> Self {
        Self { places, places_of_one, room: Arc::new(Semaphore::new(places)), readers: Arc::default() }
    }

    pub(crate) fn admit(&self, reader: &str) -> Result<Room, NoRoom> {
        let place = Arc::clone(&self.room).try_acquire_owned().map_err(|_| NoRoom::Here { places: self.places })?;
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        let given = readers.entry(reader.to_owned()).or_default();
        if *given >= self.places_of_one {
            return Err(NoRoom::OfOne { places: self.places_of_one, reader: reader.to_owned() });
        }
        *given += 1;
        Ok(Room { reader: reader.to_owned(), of: self.clone(), _place: place })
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
