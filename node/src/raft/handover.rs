//! A leader that is stopped on purpose hands over first, so that appends do not wait for an
//! election timeout.
//!
//! It stops proposing, waits until a voter has its whole log, and has Raft transfer the leadership
//! there. The successor starts an ordinary election, so safety does not depend on this.

use openraft::{RaftMetrics, async_runtime::WatchReceiver as _};
use tokio::{sync::watch, time::timeout};

use crate::{
    raft::{
        leadership::Leadership,
        replica::{Raft, RaftTimeouts},
    },
    raft_types::TypeConfig,
};

/// Returns once another node leads, or that has failed. Meanwhile `is_handing_over` is set.
pub(crate) async fn hand_over(
    raft: &Raft,
    mut leadership: watch::Receiver<Leadership>,
    is_handing_over: &watch::Sender<bool>,
) {
    let candidates: Vec<_> = raft
        .voter_ids()
        .filter(|voter| voter != raft.node_id())
        .collect();
    if *leadership.borrow() != Leadership::Here || candidates.is_empty() {
        return;
    }

    // Else it would campaign as soon as it has yielded, and could depose a slow successor.
    raft.runtime_config().elect(false);

    is_handing_over.send_replace(true);
    let transferring = transfer(raft, &mut leadership, candidates);
    match timeout(RaftTimeouts::from_raft(raft).handover(), transferring).await {
        Ok(Some(successor)) => tracing::info!(successor, "handed over the leadership"),
        Ok(None) | Err(_) => {
            tracing::info!("no voter took over the leadership: the others will elect a leader")
        }
    }
    is_handing_over.send_replace(false);
}

/// Tries each candidate for one heartbeat, and returns the next leader.
async fn transfer(
    raft: &Raft,
    leadership: &mut watch::Receiver<Leadership>,
    mut candidates: Vec<u64>,
) -> Option<u64> {
    leadership
        .wait_for(|seen| *seen != Leadership::Here)
        .await
        .ok()?;
    // Raft answers after the writes that are queued, so the metrics then show the last one.
    raft.with_raft_state(|_| ()).await.ok()?;

    let transferring = async {
        while !candidates.is_empty() {
            let mut metrics = raft.metrics();
            let ready = metrics.wait_until(|seen| successor(seen, &candidates).is_some());
            let successor = successor(&ready.await.ok()?, &candidates)?;

            raft.trigger().transfer_leader(successor).await.ok()?;
            tokio::time::sleep(RaftTimeouts::from_raft(raft).heartbeat()).await;
            candidates.retain(|voter| *voter != successor);
        }
        std::future::pending().await
    };
    let succeeded = async {
        loop {
            if let Leadership::Other(leader) = *leadership.borrow_and_update() {
                return Some(leader);
            }
            leadership.changed().await.ok()?;
        }
    };

    tokio::select! {
        leader = succeeded => leader,
        stopped = transferring => stopped,
    }
}

/// Of the candidates with the whole log, returns the one that answered last.
fn successor(seen: &RaftMetrics<TypeConfig>, candidates: &[u64]) -> Option<u64> {
    let matched = |voter: &u64| Some(seen.replication.as_ref()?.get(voter).copied()??.index);
    let answered = |voter: &u64| Some(seen.heartbeat.as_ref()?.get(voter).copied()??.into_inner());

    let candidates = candidates.iter().copied();
    candidates
        .filter(|voter| matched(voter) == seen.last_log_index)
        .max_by_key(answered)
}
