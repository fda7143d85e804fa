//! How far a backup reaches, and how far the ledger says that it should.
//!
//! A backup whose last runs were deleted is intact in itself. Only the ledger knows of those runs.

use anyhow::{Context as _, Result, ensure};
use proofline_client::{BackupCheck, Link};
use proofline_proto::{logs, v1};
use proofline_views::{Connection, describe};

pub(super) struct Reach {
    /// The index after the last entry of the intact logs.
    pub(super) size: Option<u64>,
    pub(super) last_committed_unix_ns: Option<u64>,
    /// The size that the ledger recorded, or why that is unknown.
    pub(super) recorded: Result<u64>,
}

/// Call it before the check: a run that ends in between must not make the backup look short.
pub(super) async fn ledger_status(
    connection: Result<Connection>,
) -> Result<v1::ClusterStatusResponse> {
    let call = |link: Link| async move {
        link.control_api()
            .cluster_status(v1::ClusterStatusRequest {})
            .await
    };
    Ok(connection?.with_short_timeout().client.call(call).await?)
}

impl Reach {
    pub(super) fn of(found: &BackupCheck, status: Result<v1::ClusterStatusResponse>) -> Self {
        Self {
            size: found.checkpoints.last().map(|checkpoint| checkpoint.size.0),
            last_committed_unix_ns: found.last_committed_unix_ns,
            recorded: status.and_then(|status| recorded_size(found, &status)),
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.recorded
            .as_ref()
            .is_ok_and(|recorded| self.size < Some(*recorded))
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
            Ok(size) => format!("recorded a run through {}", last_entry(*size)),
            Err(error) => format!("NOT COMPARED, so later runs may be missing: {error:#}"),
        }
    }
}

fn recorded_size(found: &BackupCheck, status: &v1::ClusterStatusResponse) -> Result<u64> {
    let last = found.checkpoints.last().context("no log is intact")?;
    ensure!(
        logs::split(last.origin.as_str()).0 == logs::split(&status.origin).0,
        "the profile is of another ledger, {}",
        status.origin
    );

    // A deletion may have taken every manifest with the id. So without a record of its own, a
    // backup is compared with the longest.
    let records = status.nodes.iter().flat_map(|node| &node.backups);
    let record = records.max_by_key(|record| (record.backup_id == found.backup_id, record.size));
    Ok(record
        .context("the nodes have recorded no backup's size")?
        .size)
}

fn last_entry(size: u64) -> String {
    let entry = logs::within(size).saturating_sub(1);
    format!("entry {entry} of log {}", logs::log_of(size))
}
