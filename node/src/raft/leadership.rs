//! Whether this node may serve as the leader now.
//!
//! A new leader's state may lag what was acknowledged. So leadership counts only once the empty
//! entry of its term was applied here. A restarted leader must win a new term.

use std::time::Duration;

use openraft::{Instant as _, RaftMetrics, async_runtime::WatchReceiver as _};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    raft::replica::{Machine, Raft, RaftTimeouts},
    raft_types::{TypeConfig, leader_id},
};

/// What this node knows of the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No leader is known.
    #[default]
    NoLeader,
    /// Another node leads.
    Other(u64),
    /// This node was elected and has yet to apply an entry of its own.
    Elected,
    /// This node leads, and serves.
    Here,
    /// This node was elected, but no quorum has responded for a while: it can commit nothing.
    NoQuorum,
}

/// Follows Raft's metrics until shutdown. While this node `is_handing_over`, it does not serve.
pub async fn follow(
    raft: Raft<impl Machine>,
    mut is_handing_over: watch::Receiver<bool>,
    leadership: watch::Sender<Leadership>,
    shutdown: CancellationToken,
) {
    let mut metrics = raft.metrics();
    let started = Instant::now();

    loop {
        let (state, holds_for) = match judge(&raft, &metrics.borrow_and_update(), started) {
            (Leadership::Other(leader), holds_for) => (Leadership::Other(leader), holds_for),
            _ if *is_handing_over.borrow_and_update() => (Leadership::NoLeader, None),
            judged => judged,
        };
        leadership.send_if_modified(|published| std::mem::replace(published, state) != state);

        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = metrics.changed() => if changed.is_err() { return },
            Ok(()) = is_handing_over.changed() => (),
            () = tokio::time::sleep(holds_for.unwrap_or_default()), if holds_for.is_some() => (),
        }
    }
}

/// Returns the leadership, and how long it holds if nothing is heard. Raft itself keeps a leader
/// until another vote is granted.
fn judge(
    raft: &Raft<impl Machine>,
    seen: &RaftMetrics<TypeConfig>,
    started: Instant,
) -> (Leadership, Option<Duration>) {
    let Some(leader) = seen.current_leader else {
        return (Leadership::NoLeader, None);
    };

    let own = leader_id(seen.current_term, seen.id);
    let (state, lapsed, holds_for) = if leader != seen.id {
        let silence = seen
            .last_leader_contact
            .map_or(started.elapsed(), |at| at.elapsed());
        let holds_for = leader_timeout(raft).saturating_sub(silence);
        (Leadership::Other(leader), Leadership::NoLeader, holds_for)
    } else if seen.last_applied.is_some_and(|at| at.leader_id == own) {
        let holds_for = RaftTimeouts::from_raft(raft)
            .quorum()
            .saturating_sub(quorum_silence(seen));
        (Leadership::Here, Leadership::NoQuorum, holds_for)
    } else {
        return (Leadership::Elected, None);
    };

    if holds_for.is_zero() {
        (lapsed, None)
    } else {
        (state, Some(holds_for))
    }
}

/// Returns how long a leader must be silent before this node may campaign: its lease, and its
/// shortest election timeout.
pub(crate) fn leader_timeout(raft: &Raft<impl Machine>) -> Duration {
    let config = raft.config();
    Duration::from_millis(config.election_timeout_max + config.election_timeout_min)
}

/// Waits until a majority has answered this leader lately. Raft refuses proposals beyond its lease,
/// which a slow disk can outlast.
pub(crate) async fn wait_for_lease(raft: &Raft<impl Machine>) {
    let silence_max = Duration::from_millis(raft.config().election_timeout_min);
    let mut metrics = raft.metrics();

    while quorum_silence(&metrics.borrow_and_update()) > silence_max {
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

pub(super) fn is_sole_voter(seen: &RaftMetrics<TypeConfig>) -> bool {
    let sets = seen.membership_config.membership().get_joint_config();
    sets.iter().flatten().all(|voter| *voter == seen.id)
}

fn quorum_silence(seen: &RaftMetrics<TypeConfig>) -> Duration {
    let acknowledged = seen.last_quorum_acked.filter(|_| !is_sole_voter(seen));
    acknowledged.map_or(Duration::ZERO, |at| at.elapsed())
}
