//! The database file. After an I/O error redb refuses every call until it is opened again, so the handle can be replaced.

use std::{
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError, RwLock},
};

use redb::{CompactionMode, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableDefinition, WriteTransaction};

use crate::fault::{Fault, FaultCause};

/// Events by their position: they go to the ledger in this order.
pub(super) const EVENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("events");
/// Idempotency records by request id.
pub(super) const IDEMPOTENCY_RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("remembered");
/// The idempotency records' times in seconds, so that the oldest expire first.
pub(super) const AGES: TableDefinition<'_, (u64, &str), ()> = TableDefinition::new("ages");
/// Spooled telemetry documents by number.
pub(super) const DOCUMENTS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("documents");
/// Markers of the spans whose events were emitted.
pub(super) const MARKS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("marks");
/// The state of the session monitors.
pub(super) const WATCHES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("watches");
/// Empty. A file that has this table has never held content in clear text.
pub(super) const SEALED: TableDefinition<'_, (), ()> = TableDefinition::new("sealed");

pub(super) const CACHE_BYTES: usize = 16 << 20;

/// The size of what waits for the ledger.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    pub(super) events: u64,
    /// Of events and telemetry.
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct Database {
    path: PathBuf,
    /// Transactions hold the read lock.
    handle: RwLock<Option<redb::Database>>,
    backlog: Mutex<Backlog>,
    /// Why the handle must be opened again.
    failure: Mutex<Option<Fault>>,
}

impl Database {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), handle: RwLock::default(), backlog: Mutex::default(), failure: Mutex::default() }
    }

    /// Opens the file, or makes it, and returns the position of its newest event. What was not durable before is gone.
    pub(super) fn reopen(&self) -> Result<u64, Fault> {
        let mut handle = self.handle.write().unwrap_or_else(PoisonError::into_inner);
        // The old handle has the file's lock.
        *handle = None;
        let (database, backlog, newest) = open(&self.path).map_err(|error| self.fail(&error))?;
        (*handle, *locked(&self.backlog), *locked(&self.failure)) = (Some(database), backlog, None);
        Ok(newest)
    }

    pub(super) fn failure(&self) -> Option<Fault> {
        locked(&self.failure).clone()
    }

    pub(super) fn backlog(&self) -> Backlog {
        *locked(&self.backlog)
    }

    /// Returns `None` for a file system without a size, such as ramfs, which reports no blocks or does not implement the call.
    pub(super) fn free_bytes(&self) -> Result<Option<u64>, Fault> {
        match rustix::fs::statvfs(&self.path) {
            Ok(space) => Ok((space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize))),
            Err(error) if error == rustix::io::Errno::NOSYS => Ok(None),
            Err(error) => Err(Fault::from_disk_error(&format!("cannot read the free space at {}: {error}", self.path.display()), None)),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>) -> Result<T, Fault> {
        let handle = self.handle.read().unwrap_or_else(PoisonError::into_inner);
        let database = handle.as_ref().ok_or_else(|| self.closed())?;
        let transaction = database.begin_read().map_err(redb::Error::from);
        transaction.and_then(|transaction| read(&transaction)).map_err(|error| self.fail(&error))
    }

    /// Runs one transaction, in which `write` keeps the backlog up to date.
    pub(super) fn write(&self, write: impl FnOnce(&mut WriteTransaction, &mut Backlog) -> Result<(), redb::Error>) -> Result<(), Fault> {
        let handle = self.handle.read().unwrap_or_else(PoisonError::into_inner);
        let database = handle.as_ref().ok_or_else(|| self.closed())?;
        let mut backlog = self.backlog();
        let commit = || {
            let mut transaction = database.begin_write()?;
            write(&mut transaction, &mut backlog)?;
            Ok(transaction.commit()?)
        };
        commit().map_err(|error| self.fail(&error))?;
        *locked(&self.backlog) = backlog;
        Ok(())
    }

    /// Gives the file's free pages back to the file system.
    pub(super) fn compact(&self) -> Result<(), Fault> {
        let mut handle = self.handle.write().unwrap_or_else(PoisonError::into_inner);
        handle.as_mut().ok_or_else(|| self.closed())?.compact(CompactionMode::Balanced).map(drop).map_err(|error| self.fail(&error.into()))
    }

    fn closed(&self) -> Fault {
        self.failure().unwrap_or_else(|| Fault::new(FaultCause::DiskError, format!("{} is not open", self.path.display())))
    }

    fn fail(&self, error: &redb::Error) -> Fault {
        let mut failure = locked(&self.failure);
        let fault = match (error, &*failure) {
            // That says only that another call failed, whose error is the cause.
            (redb::Error::PreviousIo, Some(first)) => first.clone(),
            _ => {
                let kind = if let redb::Error::Io(error) = error { Some(error.kind()) } else { None };
                Fault::from_disk_error(&format_args!("{}: {error}", self.path.display()), kind)
            }
        };
        failure.insert(fault).clone()
    }
}

fn open(path: &Path) -> Result<(redb::Database, Backlog, u64), redb::Error> {
    let database = redb::Database::builder().set_cache_size(CACHE_BYTES).create(path)?;
    let transaction = database.begin_write()?;
    let (mut backlog, mut newest) = (Backlog::default(), 0);
    for row in transaction.open_table(EVENTS)?.iter()? {
        let (position, event) = row?;
        newest = position.value();
        backlog.events += 1;
        backlog.bytes += event.value().len() as u64;
    }
    for row in transaction.open_table(DOCUMENTS)?.iter()? {
        backlog.bytes += row?.1.value().len() as u64;
    }
    transaction.open_table(IDEMPOTENCY_RECORDS)?;
    transaction.open_table(AGES)?;
    transaction.open_table(MARKS)?;
    transaction.open_table(WATCHES)?;
    transaction.open_table(SEALED)?;
    transaction.commit()?;
    Ok((database, backlog, newest))
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
