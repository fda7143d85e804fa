//! The outcomes that the ledger has rejected, until their reporters ask. A lane delivers an outcome in
//! the background, so its receipt reaches no caller.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use proofline_proto::{Reason, v1};

use crate::{
    connection::{refusal::Refusal, retry::CallError},
    ingest::{append_error::AppendError, journal::Submission},
};

/// Nobody asks about an outcome that was reported in the background.
const KEPT_MAX: usize = 1024;

/// By the submission of the intent.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedOutcomes(Arc<Mutex<BTreeMap<Submission, Refusal>>>);

impl RejectedOutcomes {
    /// Reads the receipt of a batch that begins with the outcomes of these intents.
    pub(super) fn note(&self, intents: &[Submission], receipt: &v1::AppendResponse) {
        let mut rejected = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
            rejected.insert(*intent, refusal);
            if rejected.len() > KEPT_MAX {
                rejected.pop_first();
            }
        }
    }

    /// Fails if the delivered outcome of this intent was rejected.
    pub(crate) fn check(&self, intent: Submission) -> Result<(), AppendError> {
        let mut rejected = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let refusal = rejected.remove(&intent);
        refusal.map_or(Ok(()), |it| Err(CallError::Refused(it).into()))
    }
}
