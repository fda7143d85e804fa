//! The election timer: when this node becomes a candidate.

use std::time::Duration;

use proofline_proto::backoff::Backoff;
use tokio::time::Instant;

use crate::raft::replica::ElectionSlice;

/// Initial backoff after yielding to a higher vote, doubled each time. The holder of that vote may
/// be a node that cannot reach any other: it must not get time to raise the term again.
const YIELD_BACKOFF: Duration = Duration::from_millis(50);
const YIELD_BACKOFF_MAX: Duration = YIELD_BACKOFF.saturating_mul(16);
/// The timer of a leader, which only waits for a change.
const LONG: Duration = Duration::from_secs(3600);

/// The leader, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KnownLeader {
    /// This node.
    Here,
    /// Another one.
    Other,
    /// No leader, and this node is a candidate.
    Candidate,
    /// No leader.
    NoLeader,
}

/// A recent view of Raft's state.
#[derive(Clone, Copy, Debug)]
pub(super) struct ElectionView {
    pub(super) leader: KnownLeader,
    /// When the leader was last heard, or the vote changed; `None` if neither since this process
    /// started.
    pub(super) since: Option<Instant>,
    pub(super) is_voter: bool,
    /// It is the only voter.
    pub(super) is_alone: bool,
}

/// Computes the next election deadline.
#[derive(Debug)]
pub(super) struct ElectionTimer {
    slice: ElectionSlice,
    jitter: u64,
    began: Instant,
    /// The earliest time of the next attempt.
    not_before: Instant,
    /// It started an election since the last poll.
    has_stood: bool,
    /// When its own vote became durable. Vote requests are sent only then.
    saved_at: Instant,
    /// This node was the leader or a candidate at the last poll.
    had_vote: bool,
    /// How often it yielded to a higher vote since there was a leader.
    yield_count: u32,
    /// When that backoff ends.
    retry_at: Option<Instant>,
}

impl ElectionTimer {
    pub(super) fn new(slice: ElectionSlice, jitter: u64, now: Instant) -> Self {
        Self {
            slice,
            jitter,
            began: now,
            not_before: now,
            has_stood: false,
            saved_at: now,
            had_vote: false,
            yield_count: 0,
            retry_at: None,
        }
    }

    /// Returns when this node should start a pre-vote, if nothing changes until then.
    pub(super) fn deadline(&mut self, seen: ElectionView, now: Instant) -> Instant {
        // Raft answers once the vote is saved.
        if std::mem::take(&mut self.has_stood) {
            self.saved_at = now;
        }
        let had_vote = std::mem::replace(
            &mut self.had_vote,
            matches!(seen.leader, KnownLeader::Here | KnownLeader::Candidate),
        );
        if matches!(seen.leader, KnownLeader::Here | KnownLeader::Other) {
            self.retry_at = None;
        }
        if seen.leader == KnownLeader::Other {
            self.yield_count = 0;
        }
        if had_vote && seen.leader == KnownLeader::NoLeader {
            let pause = Backoff::new(YIELD_BACKOFF, YIELD_BACKOFF_MAX).delay(self.yield_count);
            let spread = Duration::from_millis(self.jitter % 50);
            self.yield_count += 1;
            self.retry_at = Some(now + pause + spread);
        }
        // A leader contacts a node that has just started at once.
        let first = self.began + self.slice.timeouts.heartbeat() + self.slice.jitter(self.jitter);
        let at = match (seen.leader, seen.since) {
            (KnownLeader::Here, _) => now + LONG,
            // A learner only monitors the leader.
            _ if !seen.is_voter => now + self.slice.leader_timeout(self.jitter),
            (KnownLeader::Other, Some(heard)) => heard + self.slice.leader_timeout(self.jitter),
            (KnownLeader::NoLeader | KnownLeader::Candidate, None) if seen.is_alone => now,
            (KnownLeader::NoLeader, Some(_)) if seen.is_alone => now,
            // A leader of an earlier release takes a little longer to call, and treats a pre-vote
            // as a vote request.
            (KnownLeader::Other, None) => self.began + self.slice.leader_timeout(self.jitter),
            (_, None) => first,
            (KnownLeader::NoLeader, Some(since)) => self
                .retry_at
                .unwrap_or(since + self.slice.timeout(self.jitter)),
            (KnownLeader::Candidate, Some(since)) => {
                since.max(self.saved_at) + self.slice.timeout(self.jitter)
            }
        };
        at.max(self.not_before)
    }

    /// Returns whether the leader has timed out.
    pub(super) fn leader_timed_out(&self, seen: ElectionView, now: Instant) -> bool {
        now >= seen.since.unwrap_or(self.began) + self.slice.leader_timeout(self.jitter)
    }

    /// Records that an election was started: its result shows in the vote.
    pub(super) fn election_started(&mut self, jitter: u64) {
        self.draw(jitter);
        self.has_stood = true;
    }

    /// Postpones the election, and retries the pre-vote soon, which is harmless.
    pub(super) fn postpone(&mut self, jitter: u64, now: Instant) {
        self.draw(jitter);
        self.not_before = now + self.slice.timeouts.heartbeat() + self.slice.jitter(jitter);
    }

    fn draw(&mut self, jitter: u64) {
        self.jitter = jitter;
        self.retry_at = None;
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;
    use crate::raft::replica::RaftTimeouts;

    fn seen(leader: KnownLeader, since: Option<Instant>) -> ElectionView {
        ElectionView {
            leader,
            since,
            is_voter: true,
            is_alone: false,
        }
    }

    fn turn(now: Instant) -> ElectionTimer {
        ElectionTimer::new(
            ElectionSlice {
                position: 0,
                nodes: NonZeroU64::new(3).unwrap(),
                timeouts: RaftTimeouts::DEFAULT,
            },
            0,
            now,
        )
    }

    #[test]
    fn deadline_adds_lease_only_with_a_leader() {
        let now = Instant::now();
        let mut turn = turn(now);
        assert_eq!(
            turn.deadline(seen(KnownLeader::Other, Some(now)), now) - now,
            Duration::from_millis(1_100)
        );
        assert_eq!(
            turn.deadline(seen(KnownLeader::NoLeader, Some(now)), now) - now,
            Duration::from_millis(500)
        );
        assert!(
            turn.deadline(seen(KnownLeader::Here, Some(now)), now) > now + Duration::from_secs(60)
        );
    }

    #[test]
    fn yielding_candidate_retries_with_backoff() {
        let now = Instant::now();
        let mut turn = turn(now);
        let pauses: Vec<_> = (0..6)
            .map(|_| {
                turn.election_started(0);
                turn.deadline(seen(KnownLeader::Candidate, Some(now)), now);
                (turn.deadline(seen(KnownLeader::NoLeader, Some(now)), now) - now).as_millis()
            })
            .collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 800]);
        turn.deadline(seen(KnownLeader::Other, Some(now)), now);
        assert_eq!(turn.yield_count, 0, "somebody leads");
    }

    #[test]
    fn sole_voter_runs_at_once_non_voter_never() {
        let now = Instant::now();
        let alone = ElectionView {
            is_alone: true,
            ..seen(KnownLeader::NoLeader, None)
        };
        assert_eq!(turn(now).deadline(alone, now), now);
        for leader in [KnownLeader::NoLeader, KnownLeader::Other] {
            let learner = ElectionView {
                is_voter: false,
                ..seen(leader, Some(now))
            };
            let later = now + Duration::from_secs(60);
            assert!(turn(now).deadline(learner, later) > later);
        }
    }

    #[test]
    fn candidate_timeout_starts_when_vote_is_saved() {
        let now = Instant::now();
        let mut turn = turn(now);
        turn.election_started(0);
        let saved = now + Duration::from_secs(3);
        let stood = seen(KnownLeader::Candidate, Some(now));
        assert_eq!(
            turn.deadline(stood, saved) - saved,
            Duration::from_millis(500)
        );
        assert_eq!(
            turn.deadline(stood, saved + Duration::from_millis(400)) - saved,
            Duration::from_millis(500),
            "it looks more than once"
        );
    }
}
