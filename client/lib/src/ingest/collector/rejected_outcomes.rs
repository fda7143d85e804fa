//! Tells reporters that the ledger has rejected their outcomes. A lane delivers an outcome in the
//! background, so its receipt reaches no caller.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use proofline_proto::{Reason, v1};

use crate::{
    connection::{refusal::Refusal, retry::CallError},
    ingest::{append_error::AppendError, journal::Submission},
};

/// Has a row for each reporter that waits, by the submission of its intent.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedOutcomes(Arc<Mutex<BTreeMap<Submission, Option<Refusal>>>>);

/// A reporter's row, which is removed on drop.
pub(crate) struct OutcomeWatch {
    rejected: RejectedOutcomes,
    intent: Submission,
}

impl RejectedOutcomes {
    /// Call it before the outcome is sent.
    pub(crate) fn watch(&self, intent: Submission) -> OutcomeWatch {
        self.rows().insert(intent, None);
        let rejected = self.clone();
        OutcomeWatch { rejected, intent }
    }

    /// Reads the receipt of a batch that begins with the outcomes of these intents.
    pub(super) fn record(&self, intents: &[Submission], receipt: &v1::AppendResponse) {
        let entries = receipt.events.iter().zip(receipt.first_index..);

        for (intent, (event, index)) in intents.iter().zip(entries) {
            // The log has this outcome already, or one of the same request that says as much.
            let is_known = matches!(
                event.rejection(),
                v1::RejectionReason::Duplicate | v1::RejectionReason::IdReused
            );
            if event.rejection == 0 || is_known {
                continue;
            }

            let reason = event.rejection().label().to_ascii_lowercase();
            tracing::warn!(index, reason, "the ledger rejected an outcome");
            let refusal = Refusal {
                code: tonic::Code::FailedPrecondition,
                reason: Reason::Unnamed,
                message: format!(
                    "the ledger rejected the outcome ({reason}), and recorded the rejection"
                ),
                values: [("rejection_index".to_owned(), index.to_string())].into(),
                retry_after: None,
            };
            if let Some(row) = self.rows().get_mut(intent) {
                *row = Some(refusal);
            }
        }
    }

    fn rows(&self) -> MutexGuard<'_, BTreeMap<Submission, Option<Refusal>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OutcomeWatch {
    /// Fails if the delivered outcome was rejected.
    pub(crate) fn check(self) -> Result<(), AppendError> {
        let refusal = self.rejected.rows().remove(&self.intent).flatten();
        refusal.map_or(Ok(()), |it| Err(CallError::Refused(it).into()))
    }
}

impl Drop for OutcomeWatch {
    fn drop(&mut self) {
        self.rejected.rows().remove(&self.intent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_waiting_reporter_learns_of_its_rejection() {
        let rejected = RejectedOutcomes::default();
        let intents = Vec::from_iter((0..5_000).map(Submission));
        let mut watches = Vec::from_iter(intents.iter().skip(1).map(|it| rejected.watch(*it)));
        watches.pop();

        let mut event = v1::EventReceipt::default();
        event.set_rejection(v1::RejectionReason::SessionSealed);
        let receipt = v1::AppendResponse {
            events: vec![event; intents.len()],
            ..Default::default()
        };
        rejected.record(&intents, &receipt);

        assert!(watches.into_iter().all(|watch| watch.check().is_err()));
        assert!(rejected.rows().is_empty());
    }
}
