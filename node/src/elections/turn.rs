//! The election timer: when this node becomes a candidate.

use std::time::Duration;

use tokio::time::Instant;

use crate::replica::{ElectionSlice, HEARTBEAT};

/// Initial backoff after yielding to a higher vote, doubled each time. The holder of that vote may be a node that cannot reach any other:
/// it must not get time to raise the term again.
const GIVEN_WAY: Duration = Duration::from_millis(50);
/// How often the backoff is doubled.
const DOUBLINGS_MAX: u32 = 4;
/// The timer of a leader, which only waits for a change.
const LONG: Duration = Duration::from_secs(3600);

/// The leader, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// This node.
    Here,
    /// Another one.
    Other,
    /// No leader, and this node is a candidate.
    NobodyAndStood,
    /// No leader.
    Nobody,
}

/// A recent view of Raft's state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    pub(super) leader: Leader,
    /// When the leader was last heard, or the vote changed; `None` if neither since this process started.
    pub(super) since: Option<Instant>,
    pub(super) is_voter: bool,
    /// It is the only voter.
    pub(super) is_alone: bool,
}

/// Computes the next election deadline.
#[derive(Debug)]
pub(super) struct Turn {
    slice: ElectionSlice,
    lot: u64,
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
    given_way: u32,
    /// When that backoff ends.
    again_at: Option<Instant>,
}

impl Turn {
    pub(super) fn new(slice: ElectionSlice, jitter: u64, now: Instant) -> Self {
        Self {
            slice,
            lot: jitter,
            began: now,
            not_before: now,
            has_stood: false,
            saved_at: now,
            had_vote: false,
            given_way: 0,
            again_at: None,
        }
    }

    /// Returns when this node should start a pre-vote, if nothing changes until then.
    pub(super) fn comes_at(&mut self, seen: Seen, now: Instant) -> Instant {
        // Raft answers once the vote is saved.
        if std::mem::take(&mut self.has_stood) {
            self.saved_at = now;
        }
        let had_vote = std::mem::replace(&mut self.had_vote, matches!(seen.leader, Leader::Here | Leader::NobodyAndStood));
        if matches!(seen.leader, Leader::Here | Leader::Other) {
            self.again_at = None;
        }
        if seen.leader == Leader::Other {
            self.given_way = 0;
        }
        if had_vote && seen.leader == Leader::Nobody {
            let pause = GIVEN_WAY * 2_u32.pow(self.given_way.min(DOUBLINGS_MAX));
            let spread = Duration::from_millis(self.lot % 50);
            self.given_way += 1;
            self.again_at = Some(now + pause + spread);
        }
        // A leader contacts a node that has just started at once.
        let first = self.began + HEARTBEAT + self.slice.spread(self.lot);
        let at = match (seen.leader, seen.since) {
            (Leader::Here, _) => now + LONG,
            // A learner only monitors the leader.
            _ if !seen.is_voter => now + self.slice.patience(self.lot),
            (Leader::Other, Some(heard)) => heard + self.slice.patience(self.lot),
            (Leader::Nobody | Leader::NobodyAndStood, None) if seen.is_alone => now,
            (Leader::Nobody, Some(_)) if seen.is_alone => now,
            // A leader of an earlier release takes a little longer to call, and treats a pre-vote as a vote request.
            (Leader::Other, None) => self.began + self.slice.patience(self.lot),
            (_, None) => first,
            (Leader::Nobody, Some(since)) => self.again_at.unwrap_or(since + self.slice.timeout(self.lot)),
            (Leader::NobodyAndStood, Some(since)) => since.max(self.saved_at) + self.slice.timeout(self.lot),
        };
        at.max(self.not_before)
    }

    /// Returns whether the leader has timed out.
    pub(super) fn is_late(&self, seen: Seen, now: Instant) -> bool {
        now >= seen.since.unwrap_or(self.began) + self.slice.patience(self.lot)
    }

    /// Records that an election was started: its result shows in the vote.
    pub(super) fn stood(&mut self, jitter: u64) {
        self.draw(jitter);
        self.has_stood = true;
    }

    /// Postpones the election, and retries the pre-vote soon, which is harmless.
    pub(super) fn put_off(&mut self, jitter: u64, now: Instant) {
        self.draw(jitter);
        self.not_before = now + HEARTBEAT + self.slice.spread(jitter);
    }

    fn draw(&mut self, jitter: u64) {
        self.lot = jitter;
        self.again_at = None;
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;

    fn seen(leader: Leader, since: Option<Instant>) -> Seen {
        Seen { leader, since, is_voter: true, is_alone: false }
    }

    fn turn(now: Instant) -> Turn {
        Turn::new(ElectionSlice { place: 0, nodes: NonZeroU64::new(3).unwrap() }, 0, now)
    }

    #[test]
    fn a_leader_is_given_its_lease_and_a_timeout_and_nobody_the_timeout_alone() {
        let now = Instant::now();
        let mut turn = turn(now);
        assert_eq!(turn.comes_at(seen(Leader::Other, Some(now)), now) - now, Duration::from_millis(1_100));
        assert_eq!(turn.comes_at(seen(Leader::Nobody, Some(now)), now) - now, Duration::from_millis(500));
        assert!(turn.comes_at(seen(Leader::Here, Some(now)), now) > now + Duration::from_secs(60));
    }

    #[test]
    fn who_gave_way_to_a_higher_vote_stands_again_before_that_can_rise_and_then_less_and_less_soon() {
        let now = Instant::now();
        let mut turn = turn(now);
        let pauses: Vec<_> = (0..6)
            .map(|_| {
                turn.stood(0);
                turn.comes_at(seen(Leader::NobodyAndStood, Some(now)), now);
                (turn.comes_at(seen(Leader::Nobody, Some(now)), now) - now).as_millis()
            })
            .collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 800]);
        turn.comes_at(seen(Leader::Other, Some(now)), now);
        assert_eq!(turn.given_way, 0, "somebody leads");
    }

    #[test]
    fn the_only_voter_waits_for_nobody_and_who_does_not_vote_never_stands() {
        let now = Instant::now();
        let alone = Seen { is_alone: true, ..seen(Leader::Nobody, None) };
        assert_eq!(turn(now).comes_at(alone, now), now);
        for leader in [Leader::Nobody, Leader::Other] {
            let learner = Seen { is_voter: false, ..seen(leader, Some(now)) };
            let later = now + Duration::from_secs(60);
            assert!(turn(now).comes_at(learner, later) > later);
        }
    }

    #[test]
    fn who_stood_gives_the_others_their_time_from_when_its_own_vote_was_saved() {
        let now = Instant::now();
        let mut turn = turn(now);
        turn.stood(0);
        let saved = now + Duration::from_secs(3);
        let stood = seen(Leader::NobodyAndStood, Some(now));
        assert_eq!(turn.comes_at(stood, saved) - saved, Duration::from_millis(500));
        assert_eq!(turn.comes_at(stood, saved + Duration::from_millis(400)) - saved, Duration::from_millis(500), "it looks more than once");
    }
}
