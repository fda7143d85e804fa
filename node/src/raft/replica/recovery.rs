//! What happens between opening the two stores and starting Raft.
//!
//! Raft would replay the committed part of the log too, but 64 entries at a time however large they
//! are; here it goes by bytes, so that a restart needs no more memory than normal work.

use std::io;

use openraft::RaftLogReader as _;
use thiserror::Error;

use super::{ApplyError, StateMachine};
use crate::{
    raft::log::{RaftLog, RaftLogError},
    raft_types::LogId,
    storage::state::StoreError,
};

/// An error during startup recovery.
#[derive(Debug, Error)]
pub enum RecoveryError {
    /// The Raft log does not match the state, or failed.
    #[error(transparent)]
    Journal(#[from] RaftLogError),
    /// The Raft log could not be read.
    #[error("reading the journal failed: {0}")]
    Read(#[from] io::Error),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A committed entry could not be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

/// Reconciles the Raft log and the state, and applies what is known to be committed.
///
/// On return: Raft can be started over both. Idempotent, so a crash just repeats it.
///
/// # Errors
/// [`RecoveryError`] when one of the two lost what the other relies on.
pub async fn recover(journal: &mut RaftLog, machine: &StateMachine) -> Result<(), RecoveryError> {
    let mut applied = machine.position()?.applied;
    journal.follow_state(applied).await?;
    let end = next(journal.committed());
    while next(applied) < end {
        let entries = journal
            .reader()
            .limited_get_log_entries(next(applied), end)
            .await?;
        let Some(last) = entries.last() else { break };
        applied = Some(last.log_id);
        machine.apply_entries(entries).await?;
    }
    Ok(())
}

fn next(log_id: Option<LogId>) -> u64 {
    log_id.map_or(0, |at| at.index.saturating_add(1))
}
