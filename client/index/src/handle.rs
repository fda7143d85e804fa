//! The index of a running console.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use proofline_views::Connection;
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, spawn_blocking},
    time::timeout,
};

use crate::{
    error::IndexError,
    follower::Follower,
    reader::TenantReader,
    status::{Coverage, Indexed, Shared, Status},
};

/// Each has a page cache of 8 MiB.
const READERS_MAX: usize = 4;
/// How long a query waits for the newest entries, unless more than `CATCH_UP_ENTRIES_MAX` are
/// missing.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
const CATCH_UP_ENTRIES_MAX: u64 = 20_000;
/// How long a query waits for the file after a start or a rebuild.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// An index that follows the log. Dropping it stops that.
pub struct Index {
    shared: Arc<Shared>,
    readers: Arc<Semaphore>,
    follower: AbortHandle,
}

/// The right to query one tenant's part of an index.
#[derive(Clone)]
pub struct TenantIndex {
    shared: Arc<Shared>,
    readers: Arc<Semaphore>,
    tenant: String,
    /// The size of the log when the caller asked.
    size: u64,
}

impl Index {
    /// Starts to follow the log. It never fails: queries report what goes wrong, and the follower
    /// tries again.
    pub fn start(directory: PathBuf, connection: &Connection) -> Self {
        let shared = Arc::<Shared>::default();
        let follower =
            tokio::spawn(Follower::new(directory, connection, Arc::clone(&shared)).run())
                .abort_handle();
        Self {
            shared,
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            follower,
        }
    }

    /// Returns a tenant's part, after waiting briefly for the entries before `size`.
    pub async fn tenant(&self, tenant: &str, size: u64) -> TenantIndex {
        let is_near = |status: &Status| {
            let missing = |position| {
                status
                    .entries_before(size)
                    .saturating_sub(status.entries_before(position))
            };
            status.problem.is_none()
                && status
                    .position(tenant)
                    .is_none_or(|position| (1..=CATCH_UP_ENTRIES_MAX).contains(&missing(position)))
        };

        if is_near(&self.shared.status.borrow()) {
            self.shared.wake.notify_one();
            // A result says how far it is behind.
            drop(
                timeout(
                    CATCH_UP_TIMEOUT,
                    self.shared
                        .status
                        .subscribe()
                        .wait_for(|status| !is_near(status)),
                )
                .await,
            );
        }

        TenantIndex {
            shared: Arc::clone(&self.shared),
            readers: Arc::clone(&self.readers),
            tenant: tenant.to_owned(),
            size,
        }
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

impl TenantIndex {
    /// Runs queries on one snapshot.
    pub async fn read<T: Send + 'static>(
        &self,
        queries: impl FnOnce(&TenantReader) -> Result<T, IndexError> + Send + 'static,
    ) -> Result<Indexed<T>> {
        let mut updates = self.shared.status.subscribe();
        let is_settled = |status: &Status| {
            status.problem.is_some() || (status.feeds.is_some() && !status.is_damaged)
        };
        drop(timeout(READY_TIMEOUT, updates.wait_for(is_settled)).await);

        let permit = Arc::clone(&self.readers).acquire_owned().await?;
        let path = Arc::clone(&self.shared.path).read_owned().await;
        let status = updates.borrow().clone();
        let tenant = self.tenant.clone();

        let is_ready = status.feeds.is_some() && !status.is_damaged;
        let file = if is_ready { path.clone() } else { None };
        let Some(file) = file else {
            let why = status
                .problem
                .map_or_else(|| "it is being opened".to_owned(), |(_, problem)| problem);
            return Err(IndexError::NotReady(why).into());
        };
        status
            .position(&tenant)
            .ok_or_else(|| IndexError::NoRole(tenant.clone()))?;

        let result = spawn_blocking(move || {
            // The follower cannot delete the file while the read lock on its path is held.
            let _held = (permit, path);
            let reader = TenantReader::open(&file, &tenant)?;
            Ok((reader.extent()?, queries(&reader)?))
        });
        let ((size, missing_logs), value) =
            result
                .await?
                .inspect_err(|error: &IndexError| match error {
                    IndexError::Damaged(_) => self.shared.report_damage(),
                    // The file may be gone.
                    _ => self.shared.wake.notify_one(),
                })?;

        let read = status.entries_before(size);
        let behind = status.entries_before(self.size).saturating_sub(read);
        Ok(Indexed {
            value,
            coverage: Coverage {
                size,
                read,
                behind,
                missing_logs,
                problem: status.problem,
            },
        })
    }
}
