//! The outcomes that are on their way to the log, by tree of sessions. A tree's next verdicts follow
//! them.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use proofline_client::{AppendError, Permit, ReportedOutcome};
use proofline_proto::v1;
use tokio::task::JoinHandle;

#[derive(Clone, Debug, Default)]
pub(super) struct ReportedOutcomes(Arc<Mutex<HashMap<String, Vec<ReportedOutcome>>>>);

impl ReportedOutcomes {
    /// Starts to deliver an outcome. The task ends with the first attempt; after a failure the lane
    /// keeps retrying.
    pub(super) fn report(
        &self,
        tree: &str,
        permit: Permit,
        outcome: v1::ActionOutcome,
    ) -> JoinHandle<Result<(), AppendError>> {
        let (reported, first_attempt) = permit.start_followed_report(outcome);
        self.0
            .lock()
            .entry(tree.to_owned())
            .or_default()
            .push(reported);

        let (outcomes, tree) = (self.clone(), tree.to_owned());
        tokio::spawn(async move {
            let result = first_attempt.await;
            outcomes.prune(&tree);
            result
        })
    }

    pub(super) fn pending(&self, tree: &str) -> Vec<ReportedOutcome> {
        self.0.lock().get(tree).cloned().unwrap_or_default()
    }

    fn prune(&self, tree: &str) {
        let mut trees = self.0.lock();
        let Some(outcomes) = trees.get_mut(tree) else {
            return;
        };

        outcomes.retain(ReportedOutcome::is_pending);
        if outcomes.is_empty() {
            trees.remove(tree);
        }
    }
}
