//! Election timers and pre-vote.
//!
//! openraft 0.9.25 could start elections, but it has no pre-vote: it raises the term first. A node
//! that can receive but not send would raise it forever, reject all others with its higher vote,
//! and leave the cluster without a leader. So its election timer is off. Here a node sends a
//! pre-vote, and becomes a candidate only if a majority would vote for it.

mod timer;

use std::{collections::BTreeSet, future::Future, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::{
    RaftState, ServerState, Vote,
    error::Fatal,
    raft::{VoteRequest, VoteResponse},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

use self::timer::{ElectionTimer, ElectionView, KnownLeader};
use crate::raft::replica::{ElectionSlice, Member, Raft, RaftTimeouts};

/// Sends pre-vote requests to other voters. No response counts as a rejection.
pub trait PreVoteClient: Send + Sync {
    /// Sends a pre-vote request, which changes no state on `voter`.
    fn would_vote(
        &self,
        voter: u64,
        request: VoteRequest<u64>,
    ) -> impl Future<Output = bool> + Send;
}

/// Whether the leader that Raft names has timed out. Raft itself keeps a leader until another vote
/// is granted. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LeaderSilence(watch::Sender<bool>);

impl LeaderSilence {
    /// Subscribes to the flag.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.0.subscribe()
    }

    fn is(&self, silent: bool) {
        self.0
            .send_if_modified(|before| std::mem::replace(before, silent) != silent);
    }
}

/// Starts an election when there is no leader, or the leader was silent for the timeout given by
/// `slice` and random jitter, until shutdown. Starts none while this node has stepped aside.
/// Reports a leader timeout to `silence`.
pub async fn run_election_timer(
    raft: Raft,
    electors: impl PreVoteClient,
    slice: ElectionSlice,
    mut jitter: impl FnMut() -> u64,
    stands_aside: watch::Receiver<bool>,
    silence: LeaderSilence,
    shutdown: CancellationToken,
) {
    let mut changes = raft.server_metrics();
    // The server metrics report id 0 until Raft has first run.
    let node_id = raft.metrics().borrow().id;
    let mut turn = ElectionTimer::new(slice, jitter(), Instant::now());
    loop {
        changes.mark_unchanged();
        // Raft handles this after its queued messages, so a slow disk is not mistaken for a silent
        // leader.
        let looked = tokio::select! {
            () = shutdown.cancelled() => return,
            looked = raft.with_raft_state(move |state| election_view(state, node_id)) => looked,
        };
        let Ok((seen, halves)) = looked else { return };
        let until = turn.deadline(seen, Instant::now());
        silence
            .is(seen.leader == KnownLeader::Other && turn.leader_timed_out(seen, Instant::now()));
        if until > Instant::now() {
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = changes.changed() => if changed.is_err() { return },
                () = sleep_until(until) => {}
            }
            if until.elapsed() > slice.timeouts.heartbeat() {
                // This node was paused itself. Let it first process the leader's pending messages.
                sleep(slice.timeouts.heartbeat()).await;
            }
            continue;
        }
        let is_wanted = !*stands_aside.borrow()
            && tokio::select! {
                () = shutdown.cancelled() => return,
                is_wanted = would_win(&raft, &electors, node_id, &halves) => is_wanted,
            };
        if !is_wanted {
            turn.postpone(jitter(), Instant::now());
        } else if raft.trigger().elect().await.is_ok() {
            turn.election_started(jitter());
        } else {
            return;
        }
    }
}

/// Runs a pre-vote: returns whether a majority would vote for this node, in both halves of a joint
/// membership.
async fn would_win(
    raft: &Raft,
    electors: &impl PreVoteClient,
    node_id: u64,
    halves: &[BTreeSet<u64>],
) -> bool {
    let request = {
        let (term, last) = (
            raft.metrics().borrow().current_term,
            raft.data_metrics().borrow().last_log,
        );
        VoteRequest::new(Vote::new(term + 1, node_id), last)
    };
    let others: BTreeSet<u64> = halves
        .iter()
        .flatten()
        .copied()
        .filter(|voter| *voter != node_id)
        .collect();
    let ask = |voter: u64| {
        let asked = electors.would_vote(voter, request.clone());
        async move { (voter, asked.await) }
    };
    let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
    let mut willing = BTreeSet::from([node_id]);
    let is_majority = |willing: &BTreeSet<u64>| {
        halves
            .iter()
            .all(|half| half.intersection(willing).count() > half.len() / 2)
    };
    let counted = timeout(RaftTimeouts::of(raft).call(), async {
        while !is_majority(&willing) {
            match answers.next().await {
                Some((voter, true)) => drop(willing.insert(voter)),
                Some((_, false)) => {}
                None => return false,
            }
        }
        true
    });
    counted.await.unwrap_or(false)
}

/// Handles a pre-vote request with the checks that Raft makes before it compares votes. Changes no
/// state. Rejects it while this node hears from a leader, or leads with a quorum, or if the
/// candidate's log is behind.
///
/// # Errors
/// [`Fatal`] when Raft has stopped.
pub async fn would_vote(
    raft: &Raft,
    request: VoteRequest<u64>,
) -> Result<VoteResponse<u64>, Fatal<u64>> {
    let (last, acknowledged) = {
        let seen = raft.data_metrics();
        let seen = seen.borrow();
        (
            seen.last_log,
            seen.millis_since_quorum_ack.map(Duration::from_millis),
        )
    };
    let lease = RaftTimeouts::of(raft).lease();
    let is_led = move |state: &RaftState<u64, Member, Instant>| match state.server_state {
        ServerState::Leader => acknowledged.is_some_and(|since| since <= lease),
        _ => {
            state.vote_ref().is_committed()
                && state
                    .vote_last_modified()
                    .is_some_and(|heard| heard.elapsed() <= lease)
        }
    };
    let has_enough = request.last_log_id >= last;
    raft.with_raft_state(move |state| {
        VoteResponse::new(state.vote_ref(), last, has_enough && !is_led(state))
    })
    .await
}

/// When the local Raft task last confirmed that this node leads and is eligible to. Clones share
/// it.
#[derive(Clone, Debug, Default)]
pub struct LeaderLiveness {
    confirmed_at: watch::Sender<Option<Instant>>,
    timeouts: RaftTimeouts,
}

impl LeaderLiveness {
    /// Begins unconfirmed.
    #[must_use]
    pub fn new(timeouts: RaftTimeouts) -> Self {
        Self {
            confirmed_at: watch::Sender::default(),
            timeouts,
        }
    }

    /// Returns how often a leader must be heard.
    pub(crate) fn heartbeat(&self) -> Duration {
        self.timeouts.heartbeat()
    }

    /// Returns whether Raft confirmed it just now. False while Raft's single task is blocked,
    /// typically by a hung disk.
    #[must_use]
    pub fn now(&self) -> bool {
        self.confirmed_at
            .borrow()
            .is_some_and(|confirmed_at| confirmed_at.elapsed() <= 2 * self.heartbeat())
    }

    /// Polls Raft until shutdown.
    pub async fn poll_raft(
        self,
        raft: Raft,
        node_id: u64,
        stands_aside: watch::Receiver<bool>,
        shutdown: CancellationToken,
    ) {
        loop {
            let leads = tokio::select! {
                () = shutdown.cancelled() => return,
                looked = raft.with_raft_state(move |state| election_view(state, node_id)) => looked.map(|(seen, _)| seen.leader == KnownLeader::Here),
            };
            match leads {
                Err(_) => return,
                Ok(leads) => self
                    .confirmed_at
                    .send_replace((leads && !*stands_aside.borrow()).then(Instant::now)),
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = sleep(self.heartbeat()) => {}
            }
        }
    }
}

/// Returns random election jitter. If there is no randomness, nodes of the same slice only tie more
/// often.
#[must_use]
pub fn random_jitter() -> u64 {
    getrandom::u64().unwrap_or_default()
}

/// Reads the leader from Raft's state, and the voters in each half of a joint membership.
fn election_view(
    state: &RaftState<u64, Member, Instant>,
    node_id: u64,
) -> (ElectionView, Vec<BTreeSet<u64>>) {
    let vote = state.vote_ref();
    let is_own = vote.leader_id().voted_for() == Some(node_id);
    let halves = state
        .membership_state
        .effective()
        .membership()
        .get_joint_config()
        .clone();
    let leader = match (vote.is_committed(), is_own) {
        (true, true) => KnownLeader::Here,
        (true, false) => KnownLeader::Other,
        (false, true) => KnownLeader::Candidate,
        (false, false) => KnownLeader::NoLeader,
    };
    let is_voter = halves.iter().any(|half| half.contains(&node_id));
    let is_alone = is_voter && halves.iter().all(|half| half.len() == 1);
    (
        ElectionView {
            leader,
            since: state.vote_last_modified(),
            is_voter,
            is_alone,
        },
        halves,
    )
}
