//! The one-shot channel on which a part of the node reports that the process must exit.
//!
//! The first failure wins; later ones are consequences and are dropped. Reporting never blocks and
//! never fails, so that it can be called from any thread at the worst moment.

pub(crate) mod damage;

use std::sync::{Arc, OnceLock};

use thiserror::Error;
use tokio::sync::Notify;

use crate::failure::damage::REPLACE;

/// A fatal condition, after which this process must neither serve nor vote.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Failure {
    /// A write or an fsync did not succeed.
    #[error(
        "{action} failed: {reason}; this node stops, because the content of its disk is now \
         uncertain"
    )]
    DiskFailed {
        /// What was being made durable.
        action: &'static str,
        /// The disk or database error.
        reason: String,
    },
    /// Members know another directory under this node's id.
    #[error(
        "node {node_id} of this cluster had another data directory, which has what it \
         acknowledged and voted for, so a new one must not take its place. If the old disk is \
         intact, mount it. If it is lost, remove node {node_id} from the cluster, and add a node \
         with an empty data directory, a new node id and a new key"
    )]
    DirectoryReplaced {
        /// The node.
        node_id: u64,
    },
    /// Stored bytes turned out to be damaged while the node was running.
    #[error("stored state is damaged: {reason}; {REPLACE}")]
    StorageDamaged {
        /// What was found.
        reason: String,
    },
    /// The payload store is damaged; the rest of the node is intact.
    #[error(
        "{reason}; the rest of this node is intact: remove `payloads` from its data directory, \
         and nothing else, and start it. It fetches the payloads from the other nodes"
    )]
    PayloadsDamaged {
        /// What was found.
        reason: String,
    },
    /// The log's genesis differs from this node's genesis file.
    #[error("{reason}")]
    OtherGenesis {
        /// What was compared.
        reason: String,
    },
    /// This node's genesis file is invalid.
    #[error("the genesis was refused: {reason}")]
    GenesisRefused {
        /// The state machine's refusal.
        reason: String,
    },
    /// A state commitment names another map over the keys than this node computed.
    #[error("the committed map of keys differs from this node's: {reason}")]
    OtherMap {
        /// What was compared.
        reason: String,
    },
    /// A state commitment names another state than this node had.
    #[error("the committed state differs from this node's: {reason}")]
    OtherState {
        /// What was compared.
        reason: String,
    },
    /// What this node took from a snapshot on a quorum's word is false.
    #[error(
        "the history that came in a snapshot is false: {reason}. Do not restart this node, and \
         keep its directory. Examine the node that sent the snapshot, then replace this one"
    )]
    FalseHistory {
        /// What was found.
        reason: String,
    },
    /// The registrars declared this node lost, and continued without it.
    #[error(
        "the registrars ended this node's log after the loss of its majority, and continued it as \
         {successor}. Do not start this node again. Keep its directory if entries were lost: it \
         may have them. To use the machine, add it as a new node with a new id"
    )]
    LogEnded {
        /// Origin of the successor log.
        successor: String,
    },
    /// A task that must run for as long as the node does has ended.
    #[error("the task `{name}` has ended, so this node stops")]
    TaskEnded {
        /// Its name.
        name: &'static str,
    },
    #[error("this node's tree differs from the published one: {reason}")]
    Diverged {
        /// What was compared.
        reason: String,
        /// Signed notes: the conflicting checkpoint, and this node's own if it had one.
        checkpoints: Vec<String>,
    },
}

#[derive(Debug, Default)]
struct FailureSlot {
    first: OnceLock<Failure>,
    reported: Notify,
}

/// Reports a failure; clones share one channel.
#[derive(Clone, Debug)]
pub struct FailureReporter(Arc<FailureSlot>);

/// Waits for the first failure.
#[derive(Debug)]
pub struct FailureWatch(Arc<FailureSlot>);

/// Creates both ends of the channel.
pub fn channel() -> (FailureReporter, FailureWatch) {
    let shared = Arc::new(FailureSlot::default());
    (FailureReporter(Arc::clone(&shared)), FailureWatch(shared))
}

impl FailureReporter {
    /// Reports `failure`, unless another one was reported before.
    pub fn report(&self, failure: Failure) {
        if self.0.first.set(failure).is_ok() {
            self.0.reported.notify_one();
        }
    }
}

impl FailureWatch {
    /// Waits until a failure is reported and returns it.
    pub async fn failed(&self) -> Failure {
        loop {
            if let Some(failure) = self.0.first.get() {
                return failure.clone();
            }
            self.0.reported.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{exit::ExitCode, payloads::VaultError};

    fn disk(reason: &str) -> Failure {
        Failure::DiskFailed {
            action: "writing",
            reason: reason.to_owned(),
        }
    }

    #[tokio::test]
    async fn first_failure_wins_and_stays_awaitable() {
        let (reporter, watch) = channel();
        reporter.report(disk("first"));
        reporter.clone().report(disk("second"));
        assert_eq!(watch.failed().await, disk("first"));
    }

    #[tokio::test]
    async fn stopped_payload_store_does_not_hide_its_cause() {
        let (reporter, watch) = channel();
        VaultError::Stopped.report(&reporter);
        VaultError::Damaged { what: "a payload" }.report(&reporter);
        assert_eq!(
            ExitCode::from(&watch.failed().await),
            ExitCode::StorageDamaged
        );
    }

    #[test]
    fn payload_damage_needs_no_node_replacement() {
        let failure = Failure::from(&VaultError::Damaged { what: "a payload" });
        assert_eq!(ExitCode::from(&failure), ExitCode::StorageDamaged);
        let said = failure.to_string();
        assert!(
            said.contains("remove `payloads`") && !said.contains(REPLACE),
            "{said}"
        );
    }
}
