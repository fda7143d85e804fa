//! When a node publishes checkpoints, proposes state commitments and records attestations.

use proofline_ledger::{TreeSize, listing, note_size};

use super::attester;
use crate::{
    checkpoint::publisher,
    config::Config,
    context::NodeContext,
    raft::leadership::Leadership,
    schedule::{Schedule, Trigger},
};

/// When a node publishes.
#[derive(Debug)]
pub(super) enum PublishMode {
    /// As a server does.
    Periodic,
    /// Only in the rounds of this schedule. After one, queries cover every entry that was there
    /// before it. For a single node.
    OnRequest(Schedule),
}

/// The schedules of the publisher, the indexer and the attester.
pub(super) struct Schedules {
    pub(super) checkpoints: Schedule,
    pub(super) commitments: Schedule,
    pub(super) attestations: Schedule,
    /// The task that drives them, unless they are periodic.
    pub(super) driver: Option<Driver>,
}

pub(super) struct Driver {
    requests: Schedule,
    checkpoint: Trigger,
    commitment: Trigger,
    attestation: Trigger,
}

impl PublishMode {
    pub(super) fn schedules(self, config: &Config) -> Schedules {
        let Self::OnRequest(requests) = self else {
            let commitments = Schedule::every(config.commitment_interval);
            return Schedules {
                checkpoints: Schedule::every(publisher::PERIOD),
                commitments,
                attestations: Schedule::every(attester::PERIOD),
                driver: None,
            };
        };

        let (checkpoints, checkpoint) = Schedule::on_request();
        let (commitments, commitment) = Schedule::on_request();
        let (attestations, attestation) = Schedule::on_request();
        Schedules {
            checkpoints,
            commitments,
            attestations,
            driver: Some(Driver {
                requests,
                checkpoint,
                commitment,
                attestation,
            }),
        }
    }
}

impl Driver {
    /// Returns `None` once a task that it needs has ended.
    pub(super) async fn run(mut self, mut context: NodeContext) -> Option<()> {
        context
            .leadership
            .wait_for(|leadership| *leadership == Leadership::Here)
            .await
            .ok()?;
        context
            .progress
            .wait_for(|progress| progress.tree_size > TreeSize(0))
            .await
            .ok()?;

        loop {
            let _round = self.requests.next().await;
            if self.publish(&mut context).await.is_none() {
                // Closed before the round ends, so that the requester sees the failure.
                drop(self.requests);
                return None;
            }
        }
    }

    async fn publish(&self, context: &mut NodeContext) -> Option<()> {
        // A commitment is proposed only after the indexer has seen a checkpoint over the previous
        // one.
        self.publish_checkpoint(context).await?;
        self.attestation.run().await.then_some(())?;
        self.run_indexer().await?;
        self.run_indexer().await?;

        // Queries use the new commitment once the indexer has seen a checkpoint over it.
        self.publish_checkpoint(context).await?;
        self.run_indexer().await
    }

    async fn publish_checkpoint(&self, context: &mut NodeContext) -> Option<()> {
        self.checkpoint.run().await.then_some(())?;

        let replicated = listing::checkpoint(&*context.state.view())
            .ok()?
            .as_deref()
            .and_then(note_size);
        context
            .published
            .wait_for(|served| served.as_ref().map(|checkpoint| checkpoint.size.0) >= replicated)
            .await
            .ok()
            .map(drop)
    }

    async fn run_indexer(&self) -> Option<()> {
        self.commitment.run().await.then_some(())
    }
}
