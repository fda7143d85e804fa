//! The read barrier, for answers that promise that nothing newer is missing: a key is not revoked, an
//! agent is not contained.
//!
//! A heartbeat does not show that a node is current, because a deposed leader sends them too. So the
//! leader confirms with a majority that it leads (Raft's read index), and this node applies all that
//! was committed by then. Verified reads of the past need no barrier.

use crate::raft::transport::TOO_OLD;
use std::time::{Duration, Instant};

use openraft::LinearizerOption;
use proofline_ledger::TreeSize;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::NodeContext;
use crate::{health::APPLY_TIMEOUT, raft::leadership::Leadership};

/// Why this node may be missing something.
#[derive(Debug, Error)]
pub(crate) enum NotCurrent {
    #[error("this node knows no leader")]
    NoLeader,
    #[error("no majority confirms that node {0} leads")]
    NoQuorum(u64),
    #[error("node {leader} did not confirm that it leads: {cause}")]
    Unconfirmed { leader: u64, cause: String },
    #[error("this node has not applied all {0} entries yet")]
    Behind(TreeSize),
}

impl NodeContext {
    /// Waits until this node has applied everything that was committed before the call.
    pub(crate) async fn read_barrier(&self) -> Result<(), NotCurrent> {
        let size = self.read_index().await?;

        let mut progress = self.progress.clone();
        let applied = progress.wait_for(|seen| seen.tree_size >= size);
        match timeout(APPLY_TIMEOUT, applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(NotCurrent::Behind(size)),
        }
    }

    /// Returns a size of the log that covers everything that was committed before the call.
    pub(crate) async fn read_index(&self) -> Result<TreeSize, NotCurrent> {
        let leadership = *self.leadership.borrow();
        let leader = match leadership {
            Leadership::Here | Leadership::Elected => return self.read_index_as_leader().await,
            Leadership::NoQuorum => return Err(NotCurrent::NoQuorum(self.peers.node_id())),
            Leadership::NoLeader => return Err(NotCurrent::NoLeader),
            Leadership::Other(leader) => leader,
        };

        let unconfirmed = |cause: &str| NotCurrent::Unconfirmed {
            leader,
            cause: cause.to_owned(),
        };
        match timeout(
            self.peers.timeouts().step_down(),
            self.peers.read_index(leader),
        )
        .await
        {
            Ok(Ok(size)) => Ok(size),
            Ok(Err(status)) if status.code() == Code::Unimplemented => Err(unconfirmed(TOO_OLD)),
            Ok(Err(status)) => Err(unconfirmed(status.message())),
            Err(_) => Err(unconfirmed("no answer in time")),
        }
    }

    /// Like [`Self::read_index`], but fails unless this node leads.
    pub(crate) async fn read_index_as_leader(&self) -> Result<TreeSize, NotCurrent> {
        // A read must not send the heartbeats that a leader has paused in order to step down.
        let may_send = self.raft.runtime_config().is_heartbeat_enabled();
        let limit = self.peers.timeouts().quorum();
        let option = LinearizerOption::new(Some(Duration::ZERO), may_send).with_wait_timeout(limit);

        let mut progress = self.progress.clone();
        let confirming = async {
            let index = self.raft.ensure_linearizable(option).await.ok()?.index();
            let applied = progress.wait_for(|seen| seen.applied.is_some_and(|at| at.0 >= index));
            applied.await.ok().map(|seen| seen.tree_size)
        };
        let size = timeout(limit + APPLY_TIMEOUT, confirming).await;
        size.ok()
            .flatten()
            .ok_or(NotCurrent::NoQuorum(self.peers.node_id()))
    }

    /// Asks for the read index regularly, so that health knows when it last worked. Never returns.
    pub(crate) async fn monitor_read_index(self) {
        let heartbeat = self.peers.timeouts().heartbeat();
        let mut leadership = self.leadership.clone();
        loop {
            let probing = async {
                let is_confirmed = self.read_index().await.is_ok();
                if is_confirmed {
                    self.leader_confirmed.send_replace(Some(Instant::now()));
                }
                sleep(if is_confirmed {
                    heartbeat * 4
                } else {
                    heartbeat
                })
                .await;
            };
            tokio::select! {
                () = probing => (),
                Ok(()) = leadership.changed() => (),
            }
        }
    }

    /// Returns whether a majority has confirmed this node's leader lately. One probe may fail.
    pub(super) fn is_leader_confirmed(&self) -> bool {
        let limit = self.peers.timeouts().heartbeat() * 20;
        self.leader_confirmed
            .borrow()
            .is_some_and(|at| at.elapsed() < limit)
    }
}
