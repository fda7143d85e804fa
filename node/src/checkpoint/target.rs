//! Chooses the size of the next checkpoint.
//!
//! Normally that is the leader's newest. Under overload the followers would never reach it in time,
//! so after a failed round the size stays until it is signed, and then follows the majority. It never
//! shrinks, because no node cosigns less than it has before.

use proofline_ledger::TreeSize;
use proofline_proto::v1::NodeKey;

#[derive(Debug, Default)]
pub(super) struct CheckpointTarget {
    pace: Pace,
    /// What the last round asked for, and what the leader had applied then.
    last: Option<(TreeSize, TreeSize)>,
    cosigners: Vec<NodeKey>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pace {
    #[default]
    Leader,
    Retry,
    Majority,
}

impl CheckpointTarget {
    /// Returns the size for a round. `of_majority` gives what a majority has applied, if one answers.
    pub(super) async fn next(
        &mut self,
        applied: TreeSize,
        cosigners: &[NodeKey],
        of_majority: impl Future<Output = Option<TreeSize>>,
    ) -> TreeSize {
        // An earlier size belongs to other signers, or to another log.
        let last = self
            .last
            .filter(|(size, _)| size.log() == applied.log() && self.cosigners == cosigners);

        let size = match (last, self.pace) {
            (None, _) | (_, Pace::Leader) => applied,
            (Some((size, _)), Pace::Retry) => size,
            (Some((size, applied_before)), Pace::Majority) => match of_majority.await {
                Some(reached) if reached < applied_before => reached.max(size),
                Some(_) | None => {
                    self.pace = Pace::Leader;
                    applied
                }
            },
        };

        self.last = Some((size, applied));
        cosigners.clone_into(&mut self.cosigners);
        size
    }

    /// Keeps the size, because no majority has cosigned it.
    pub(super) fn retry(&mut self) {
        self.pace = Pace::Retry;
    }

    /// Lets the size grow again, because it is cosigned.
    pub(super) fn release(&mut self) {
        if self.pace == Pace::Retry {
            self.pace = Pace::Majority;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is published after each round, given the leader's size and the majority's.
    async fn published(rounds: &[(u64, u64)]) -> Vec<u64> {
        let mut target = CheckpointTarget::default();
        let mut sizes = Vec::new();
        let mut newest = 0;
        for &(leader, majority) in rounds {
            let size = target
                .next(TreeSize(leader), &[], async { Some(TreeSize(majority)) })
                .await;
            if size.0 <= majority {
                target.release();
                newest = size.0;
            } else {
                target.retry();
            }
            sizes.push(newest);
        }
        sizes
    }

    #[tokio::test]
    async fn checkpoints_follow_a_majority_that_falls_ever_further_behind() {
        let rounds = [(10, 10), (20, 15), (40, 21), (60, 27), (80, 33), (90, 90)];
        assert_eq!(published(&rounds).await, [10, 10, 20, 27, 33, 90]);
    }

    #[tokio::test]
    async fn change_of_signers_gives_up_a_kept_size() {
        let mut target = CheckpointTarget::default();
        target.next(TreeSize(20), &[], async { None }).await;
        target.retry();

        let size = target
            .next(TreeSize(30), &[NodeKey::default()], async { None })
            .await;
        assert_eq!(size, TreeSize(30));
    }
}
