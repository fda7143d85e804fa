//! What this node adds to the library's elections, for peers that run release 0.1.0.
//!
//! Such a node has no pre-vote. If it can be called but cannot call, it raises its term after every
//! election timeout, and deposes each leader that calls it. So a leader or candidate that must yield
//! campaigns again before that node has raised the term once more.

use std::time::Duration;

use proofline_proto::backoff::Backoff;
use tokio_util::sync::CancellationToken;

use crate::{
    raft::replica::{Machine, Raft},
    raft_types::Vote,
};

/// Initial backoff after yielding to a higher vote, doubled each time.
const YIELD_BACKOFF: Duration = Duration::from_millis(50);
const YIELD_BACKOFF_MAX: Duration = YIELD_BACKOFF.saturating_mul(16);

/// Starts a pre-vote soon after this node has yielded to a candidate that does not win, until
/// shutdown.
pub async fn campaign_after_yielding(raft: Raft<impl Machine>, shutdown: CancellationToken) {
    let mut votes = raft.watch_vote_progress();
    let mut yields = YieldCounter::new(*raft.node_id());

    let campaigning = async {
        while let Ok(vote) = votes.next().await {
            let Some(pause) = vote.and_then(|vote| yields.pause_after(vote)) else {
                continue;
            };

            tokio::time::sleep(pause).await;
            if votes.get() == vote && raft.runtime_config().is_elect_enabled() {
                // If Raft has stopped, the votes end too.
                drop(raft.trigger().elect(true).await);
            }
        }
    };
    shutdown.run_until_cancelled(campaigning).await;
}

#[derive(Debug)]
struct YieldCounter {
    node_id: u64,
    had_vote: bool,
    /// Since another node last led.
    count: u32,
}

impl YieldCounter {
    fn new(node_id: u64) -> Self {
        Self {
            node_id,
            had_vote: false,
            count: 0,
        }
    }

    /// Takes this node's next vote. Returns the backoff if it means that the node has yielded.
    fn pause_after(&mut self, vote: Vote) -> Option<Duration> {
        let has_vote = vote.leader_id.node_id == self.node_id;
        let had_vote = std::mem::replace(&mut self.had_vote, has_vote);

        if vote.committed && !has_vote {
            self.count = 0;
        }
        if !had_vote || has_vote || vote.committed {
            return None;
        }

        let pause = Backoff::new(YIELD_BACKOFF, YIELD_BACKOFF_MAX).delay(self.count);
        self.count += 1;
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yielding_candidate_retries_with_backoff() {
        let mut yields = YieldCounter::new(1);
        let round = |yields: &mut YieldCounter, term| {
            assert_eq!(yields.pause_after(Vote::new(term, 1)), None);
            yields.pause_after(Vote::new(term, 3)).unwrap().as_millis()
        };

        let pauses: Vec<_> = (1..=6).map(|term| round(&mut yields, term)).collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 800]);

        assert_eq!(yields.pause_after(Vote::new_committed(7, 2)), None);
        assert_eq!(
            yields.pause_after(Vote::new(8, 3)),
            None,
            "a follower only votes"
        );
        assert_eq!(round(&mut yields, 9), 50, "somebody has led");
    }
}
