//! A leader that is stopped on purpose hands over first, so that appends do not wait for an
//! election timeout.
//!
//! It stops proposing, waits until a voter has its whole log, and tells that voter to start an
//! election. That is an ordinary election, so safety does not depend on this. The other followers
//! still honour the leader's lease. So the leader's vote and the successor's must be a majority:
//! with more than three voters nothing is handed over.

use openraft::RaftMetrics;
use proofline_proto::peer::TakeOverRequest;
use tokio::sync::watch;
use tonic::Status;

use crate::raft::{
    leadership::Leadership,
    peer_client::Peers,
    replica::{Member, Raft, RaftTimeouts},
    transport::convert,
};

const VOTERS_MAX: usize = 3;

/// Returns once another node leads, or that has failed. Meanwhile `is_handing_over` is set.
pub(crate) async fn hand_over(
    raft: &Raft,
    peers: &Peers,
    mut leadership: watch::Receiver<Leadership>,
    is_handing_over: &watch::Sender<bool>,
) {
    let voters = peers.voters();
    if *leadership.borrow() != Leadership::Here || !(2..=VOTERS_MAX).contains(&voters.len()) {
        return;
    }

    let timeouts = RaftTimeouts::of(raft);
    // A new leader honours its own lease too, and would refuse its successor's request for a vote.
    if let Ok(Some(elected)) = raft
        .with_raft_state(|state| state.vote_last_modified())
        .await
    {
        tokio::time::sleep_until(elected + timeouts.lease()).await;
    }
    is_handing_over.send_replace(true);
    let handing_over = async {
        leadership
            .wait_for(|seen| *seen != Leadership::Here)
            .await
            .ok()?;
        // Raft answers after the writes that are queued, so the metrics then show the last one.
        raft.with_raft_state(|_| ()).await.ok()?;
        let mut candidates: Vec<_> = voters
            .into_iter()
            .filter(|voter| *voter != peers.node_id())
            .collect();
        while !candidates.is_empty() {
            let (successor, vote) = {
                let mut metrics = raft.metrics();
                let seen = metrics
                    .wait_for(|seen| caught_up(seen, &candidates).is_some())
                    .await
                    .ok()?;
                (caught_up(&seen, &candidates)?, seen.vote)
            };
            match peers
                .take_over(
                    successor,
                    TakeOverRequest {
                        vote: Some(convert::vote(vote)),
                    },
                )
                .await
            {
                Ok(()) => {
                    return leadership
                        .wait_for(|seen| matches!(seen, Leadership::Other(_)))
                        .await
                        .ok()
                        .map(|_| successor);
                }
                Err(_) => candidates.retain(|voter| *voter != successor),
            }
        }
        None
    };
    match tokio::time::timeout(timeouts.handover(), handing_over).await {
        Ok(Some(successor)) => tracing::info!(successor, "handed over the leadership"),
        Ok(None) | Err(_) => {
            tracing::info!("no voter took over the leadership: the others will elect a leader")
        }
    }
    is_handing_over.send_replace(false);
}

fn caught_up(seen: &RaftMetrics<u64, Member>, candidates: &[u64]) -> Option<u64> {
    let matched = |voter: &u64| Some(seen.replication.as_ref()?.get(voter).copied()??.index);
    candidates
        .iter()
        .copied()
        .find(|voter| matched(voter) == seen.last_log_index)
}

/// Starts an election, if the request is from the leader that this node follows.
pub(crate) async fn take_over(raft: &Raft, request: TakeOverRequest) -> Result<(), Status> {
    let own = raft.metrics().borrow().vote;
    if request.vote != Some(convert::vote(own)) || !own.committed {
        return Err(Status::failed_precondition(
            "this node follows another leader",
        ));
    }
    raft.trigger()
        .elect()
        .await
        .map_err(|error| Status::unavailable(error.to_string()))
}
