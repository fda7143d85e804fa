//! Makes a leader that cannot commit give way.
//!
//! Its heartbeats renew the lease of each follower that they reach, and that follower votes for
//! nobody else. So a leader whose majority answers late, or not at all, pauses them in turns.
//!
//! The library's `quorum_loss_probe_interval` pauses as soon as one lease has passed, so every slow
//! fsync would cost an election.

use openraft::{Instant as _, ServerState, async_runtime::WatchReceiver as _};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::raft::{
    leadership::is_sole_voter,
    replica::{Machine, Raft, RaftTimeouts},
};

/// Pauses the heartbeats whenever this node leads without a prompt majority, until shutdown.
pub async fn step_down_without_quorum(raft: Raft<impl Machine>, shutdown: CancellationToken) {
    let timeouts = RaftTimeouts::from_raft(&raft);
    let checking = async {
        let mut is_logged = false;
        loop {
            if timeout(timeouts.step_down(), follows_or_has_quorum(&raft))
                .await
                .is_ok()
            {
                is_logged = false;
                sleep(timeouts.heartbeat()).await;
                continue;
            }

            if !std::mem::replace(&mut is_logged, true) {
                let round_trip_ms = timeouts.round_trip().as_millis();
                tracing::warn!(
                    round_trip_ms,
                    "no majority answers this leader in time: it pauses its heartbeats, so that the others can elect"
                );
            }

            // Longer than a follower's lease and two of its election timeouts.
            raft.runtime_config().heartbeat(false);
            let _ = timeout(timeouts.step_down(), follows_or_has_quorum(&raft)).await;

            // A node that may not campaign, as with a skewed clock, stays silent.
            let may_lead = raft.runtime_config().is_elect_enabled();
            raft.runtime_config().heartbeat(may_lead);
        }
    };
    shutdown.run_until_cancelled(checking).await;
}

/// Waits until this node does not lead, or a majority has answered it within a round trip.
async fn follows_or_has_quorum(raft: &Raft<impl Machine>) {
    let round_trip = RaftTimeouts::from_raft(raft).round_trip();
    let mut metrics = raft.metrics();

    loop {
        let holds = {
            let seen = metrics.borrow_and_update();
            seen.state != ServerState::Leader
                || is_sole_voter(&seen)
                || seen
                    .last_quorum_acked
                    .is_some_and(|sent| sent.elapsed() <= round_trip)
        };
        if holds || metrics.changed().await.is_err() {
            return;
        }
    }
}
