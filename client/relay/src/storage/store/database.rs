//! The database file. After an I/O error redb refuses every call until it is opened again, so the
//! handle can be replaced. Opening verifies every record, and drops the damaged ones.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::{Mutex, MutexGuard, RwLock};
use proofline_daemon::panic;
use redb::{CompactionMode, ReadTransaction, ReadableDatabase as _, WriteTransaction};

use super::{
    legacy,
    salvage::{self, GapPolicy},
    table::{ALL, DOCUMENTS, EVENTS, ReadTable, create, number},
};
use crate::storage::fault::{Fault, FaultCause};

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
    /// The records that were dropped as damaged.
    damaged: AtomicU64,
}

impl Database {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            handle: RwLock::default(),
            backlog: Mutex::default(),
            failure: Mutex::default(),
            damaged: AtomicU64::new(0),
        }
    }

    /// Opens the file, or makes it, and returns the position of its newest event. What was not
    /// durable before is gone.
    pub(super) fn reopen(&self, gaps: &GapPolicy) -> Result<u64, Fault> {
        let mut handle = self.handle.write();
        // The old handle has the file's lock.
        *handle = None;

        let (database, backlog, newest) = self.open(gaps).map_err(|error| self.fail(&error))?;
        *handle = Some(database);
        *locked(&self.backlog) = backlog;
        *locked(&self.failure) = None;
        Ok(newest)
    }

    fn open(&self, gaps: &GapPolicy) -> Result<(redb::Database, Backlog, u64), redb::Error> {
        let unreadable = || redb::Error::Corrupted("its structure cannot be read".to_owned());
        let mut database = panic::contain(|| open_current(&self.path)).ok_or_else(unreadable)??;

        if !salvage::is_intact(&database)? {
            let lost = panic::contain(|| salvage::rebuild(database, &self.path, gaps))
                .ok_or_else(unreadable)??;
            tracing::error!(file = %self.path.display(), events = lost.events, other_records = lost.others, "damaged records are lost");
            self.damaged
                .fetch_add(lost.events + lost.others, Ordering::Relaxed);
            database = create(&self.path)?;
        }

        let (backlog, newest) = measure(&database.begin_read()?)?;
        Ok((database, backlog, newest))
    }

    pub(super) fn damaged_records(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    pub(super) fn failure(&self) -> Option<Fault> {
        locked(&self.failure).clone()
    }

    pub(super) fn backlog(&self) -> Backlog {
        *locked(&self.backlog)
    }

    /// Returns `None` for a file system without a size, such as ramfs, which reports no blocks or
    /// does not implement the call.
    pub(super) fn free_bytes(&self) -> Result<Option<u64>, Fault> {
        match rustix::fs::statvfs(&self.path) {
            Ok(space) => {
                Ok((space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize)))
            }
            Err(error) if error == rustix::io::Errno::NOSYS => Ok(None),
            Err(error) => Err(Fault::from_disk_error(
                &format!(
                    "cannot read the free space at {}: {error}",
                    self.path.display()
                ),
                None,
            )),
        }
    }

    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, Fault> {
        let handle = self.handle.read();
        let database = handle.as_ref().ok_or_else(|| self.closed())?;
        let transaction = database.begin_read().map_err(redb::Error::from);
        transaction
            .and_then(|transaction| read(&transaction))
            .map_err(|error| self.fail(&error))
    }

    /// Runs one transaction, in which `write` keeps the backlog up to date.
    pub(super) fn write(
        &self,
        write: impl FnOnce(&mut WriteTransaction, &mut Backlog) -> Result<(), redb::Error>,
    ) -> Result<(), Fault> {
        let handle = self.handle.read();
        let database = handle.as_ref().ok_or_else(|| self.closed())?;

        // The backlog changes only if the transaction commits.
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
        let mut handle = self.handle.write();
        handle
            .as_mut()
            .ok_or_else(|| self.closed())?
            .compact(CompactionMode::Balanced)
            .map(drop)
            .map_err(|error| self.fail(&error.into()))
    }

    fn closed(&self) -> Fault {
        self.failure().unwrap_or_else(|| {
            Fault::new(
                FaultCause::DiskError,
                format!("{} is not open", self.path.display()),
            )
        })
    }

    fn fail(&self, error: &redb::Error) -> Fault {
        let mut failure = locked(&self.failure);
        let fault = match (error, &*failure) {
            // That says only that another call failed, whose error is the cause.
            (redb::Error::PreviousIo, Some(first)) => first.clone(),
            _ => {
                let kind = if let redb::Error::Io(error) = error {
                    Some(error.kind())
                } else {
                    None
                };
                Fault::from_disk_error(&format_args!("{}: {error}", self.path.display()), kind)
            }
        };
        failure.insert(fault).clone()
    }
}

/// Opens the file, and brings a new one or one of release 0.3.0 into the current layout.
fn open_current(path: &Path) -> Result<redb::Database, redb::Error> {
    let database = create(path)?;
    legacy::add_checksums(&database)?;
    Ok(database)
}

/// Returns the backlog, and the position of the newest event.
fn measure(transaction: &ReadTransaction) -> Result<(Backlog, u64), redb::Error> {
    let mut backlog = Backlog::default();
    let mut newest = 0;
    for row in ReadTable::open(transaction, EVENTS)?.rows(ALL)? {
        let (position, event) = row?;
        newest = number(&position)?;
        backlog.events += 1;
        backlog.bytes += event.len() as u64;
    }

    for row in ReadTable::open(transaction, DOCUMENTS)?.rows(ALL)? {
        backlog.bytes += row?.1.len() as u64;
    }
    Ok((backlog, newest))
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
