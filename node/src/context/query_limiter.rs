//! Concurrency limits for slow requests.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Concurrent lineage queries on one node: each holds a thread and a state.
const QUERIES_MAX: usize = 8;
/// Concurrent lineage queries of one reader.
const QUERIES_PER_READER_MAX: usize = 3;
/// Concurrent sequential reads of the log: each holds up to two messages of a megabyte.
const READERS_MAX: usize = 48;
const READS_PER_READER_MAX: usize = 16;
/// Queries waiting for a commitment to cover them: each holds only its request.
const WAITING_MAX: usize = 128;
const WAITING_PER_READER_MAX: usize = 32;
/// Payload batches in flight to other nodes: each holds its content, even after the upload has
/// returned.
const REPLICATIONS_MAX: usize = 256;
const REPLICATIONS_PER_NODE_MAX: usize = 16;

/// Limits concurrent slow requests, in total and per reader. Clones share the limit.
#[derive(Clone, Debug)]
pub struct QueryLimiter {
    limit: usize,
    limit_per_reader: usize,
    permits: Arc<Semaphore>,
    /// The permits held by each reader.
    readers: Arc<Mutex<HashMap<String, usize>>>,
}

/// The permit of one request, released on drop.
#[derive(Debug)]
pub(crate) struct QueryPermit {
    reader: String,
    limiter: QueryLimiter,
    _permit: OwnedSemaphorePermit,
}

/// Why the caller must retry later.
#[derive(Debug, Error)]
pub(crate) enum QueryLimitError {
    /// All permits are taken.
    #[error(
        "this node has reached its limit of {places} concurrent queries: retry later, or use \
         another node"
    )]
    Total { places: usize },
    /// The reader has reached its own limit.
    #[error(
        "this node has reached its limit of {places} concurrent queries for {reader}: retry \
         later, or use another node"
    )]
    PerReader { places: usize, reader: String },
}

impl QueryLimiter {
    /// Creates the limiter for lineage queries.
    pub fn lineage() -> Self {
        Self::new(QUERIES_MAX, QUERIES_PER_READER_MAX)
    }

    /// Creates the limiter for sequential reads of the log.
    pub fn reading() -> Self {
        Self::new(READERS_MAX, READS_PER_READER_MAX)
    }

    /// Creates the limiter for queries that wait for a commitment.
    pub fn waiting() -> Self {
        Self::new(WAITING_MAX, WAITING_PER_READER_MAX)
    }

    /// Creates the limiter for payload batches on their way to other nodes. Each of those counts as
    /// a reader.
    pub fn replication() -> Self {
        Self::new(REPLICATIONS_MAX, REPLICATIONS_PER_NODE_MAX)
    }

    fn new(limit: usize, limit_per_reader: usize) -> Self {
        Self {
            limit,
            limit_per_reader,
            permits: Arc::new(Semaphore::new(limit)),
            readers: Arc::default(),
        }
    }

    pub(crate) fn admit(&self, reader: &str) -> Result<QueryPermit, QueryLimitError> {
        let permit = Arc::clone(&self.permits)
            .try_acquire_owned()
            .map_err(|_| QueryLimitError::Total { places: self.limit })?;
        let mut readers = self.readers.lock();
        let given = readers.entry(reader.to_owned()).or_default();
        if *given >= self.limit_per_reader {
            return Err(QueryLimitError::PerReader {
                places: self.limit_per_reader,
                reader: reader.to_owned(),
            });
        }
        *given += 1;
        Ok(QueryPermit {
            reader: reader.to_owned(),
            limiter: self.clone(),
            _permit: permit,
        })
    }
}

impl Drop for QueryPermit {
    fn drop(&mut self) {
        let mut readers = self.limiter.readers.lock();
        if let Some(given) = readers.get_mut(&self.reader) {
            *given -= 1;
            if *given == 0 {
                readers.remove(&self.reader);
            }
        }
    }
}
