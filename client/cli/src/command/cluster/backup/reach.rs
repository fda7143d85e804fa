//! How far a backup reaches, and how far the ledger says that it should.
//!
//! A backup whose last runs were deleted is intact in itself. Only the ledger knows of those runs,
//! and at which address they wrote. At any other address, a shorter backup is an older copy.

use anyhow::{Context as _, Result, ensure};
use proofline_backup::Address;
use proofline_backup_engine::BackupCheck;
use proofline_proto::{logs, v1};
use proofline_views::{Connection, describe};

pub(super) struct BackupExtent {
    /// The index after the last entry of the intact logs.
    pub(super) size: Option<u64>,
    pub(super) last_committed_unix_ns: Option<u64>,
    /// The last run that the ledger recorded, or why that is unknown.
    pub(super) recorded: Result<RecordedRun>,
}

pub(super) struct RecordedRun {
    pub(super) size: u64,
    /// It is known to have written to another address.
    is_elsewhere: bool,
}

/// Call it before the check: a run that ends in between must not make the backup look short.
pub(super) async fn ledger_status(
    connection: Result<Connection>,
) -> Result<v1::ClusterStatusResponse> {
    let request = v1::ClusterStatusRequest {};
    Ok(connection?
        .with_short_timeout()
        .client
        .send(&request)
        .await?)
}

impl BackupExtent {
    pub(super) fn new(
        found: &BackupCheck,
        address: &Address,
        status: Result<v1::ClusterStatusResponse>,
    ) -> Self {
        Self {
            size: found.checkpoints.last().map(|checkpoint| checkpoint.size.0),
            last_committed_unix_ns: found.last_committed_unix_ns,
            recorded: status.and_then(|status| recorded_run(found, address, &status)),
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.later_run().is_some_and(|run| !run.is_elsewhere)
    }

    pub(super) fn is_older_copy(&self) -> bool {
        self.later_run().is_some_and(|run| run.is_elsewhere)
    }

    fn later_run(&self) -> Option<&RecordedRun> {
        let run = self.recorded.as_ref().ok()?;
        (self.size < Some(run.size)).then_some(run)
    }

    pub(super) fn describe_end(&self) -> String {
        match (self.size.map(last_entry), self.last_committed_unix_ns) {
            (Some(entry), Some(time)) => format!("{entry}, committed {}", describe::time(time)),
            (Some(entry), None) => entry,
            (None, _) => "unknown".to_owned(),
        }
    }

    pub(super) fn describe_record(&self) -> String {
        match &self.recorded {
            Ok(run) if self.is_older_copy() => format!(
                "recorded a run through {} at another address, so this is an OLDER COPY",
                last_entry(run.size)
            ),
            Ok(run) => format!("recorded a run through {}", last_entry(run.size)),
            Err(error) => format!("NOT COMPARED, so later runs may be missing: {error:#}"),
        }
    }
}

fn recorded_run(
    found: &BackupCheck,
    address: &Address,
    status: &v1::ClusterStatusResponse,
) -> Result<RecordedRun> {
    let last = found.checkpoints.last().context("no log is intact")?;
    ensure!(
        logs::split(last.origin.as_str()).0 == logs::split(&status.origin).0,
        "the profile is of another ledger, {}",
        status.origin
    );

    // A deletion may have taken every manifest with the id. So without a record of its address or
    // its id, a backup is compared with the longest. Release 0.5.0 recorded no address.
    let here = address.digest()?;
    let records = status.nodes.iter().flat_map(|node| &node.backups);
    let record = records
        .max_by_key(|it| {
            let has_address = it.address_digest != 0;
            let has_id = it.backup_id == found.backup_id;
            let is_own = it.address_digest == here || (has_id && !has_address);
            (is_own, !is_own && has_id, it.size, has_address)
        })
        .context("the nodes have recorded no backup's size")?;

    Ok(RecordedRun {
        size: record.size,
        is_elsewhere: record.address_digest != 0 && record.address_digest != here,
    })
}

fn last_entry(size: u64) -> String {
    let entry = logs::within(size).saturating_sub(1);
    format!("entry {entry} of log {}", logs::log_of(size))
}
