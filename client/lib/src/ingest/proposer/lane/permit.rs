//! The permission to run an allowed action, which ends with its outcome.

use std::sync::{Arc, Weak};

use proofline_proto::v1::{self, OutcomeStatus};
use tokio::{
    runtime::Handle,
    sync::{oneshot, watch},
};

use super::Lane;
use crate::ingest::{
    append_error::AppendError,
    collector::{AllowedAction, PendingOutcome},
    journal::Submission,
    proposal::{Proposal, ProposalDecision},
};

/// Permission to run an action once and report its outcome. If it is dropped without a report, the
/// outcome is UNKNOWN.
#[derive(Debug)]
#[must_use = "an action that was allowed needs an outcome"]
pub struct Permit {
    lane: Arc<Lane>,
    submission: Submission,
    decided: ProposalDecision,
    payloads: Vec<v1::Commitment>,
    is_outcome_stored: bool,
    /// The status to report on drop.
    status_on_drop: Option<OutcomeStatus>,
}

/// An outcome that a later proposal can [follow](crate::Proposer::propose_after).
#[derive(Clone, Debug)]
pub struct ReportedOutcome {
    pub(super) lane: Weak<Lane>,
    pub(super) attempt: watch::Receiver<()>,
}

impl ReportedOutcome {
    /// Returns whether the first attempt to deliver it is still under way.
    pub fn is_pending(&self) -> bool {
        self.attempt.has_changed().is_ok()
    }
}

impl Permit {
    /// Returns the verdict and its position in the log.
    pub fn decided(&self) -> &ProposalDecision {
        &self.decided
    }

    /// Adds a payload to the outcome, such as the commitment that [`crate::ContentQueue::push`]
    /// returned for the result.
    pub fn with_payload(mut self, commitment: v1::Commitment) -> Self {
        self.payloads.push(commitment);
        self
    }

    /// Says that the caller has the outcome on its own disk, so the lane sends it without a sync. It
    /// has an effect only under [`Proposer::resume_once_granted`](crate::Proposer::resume_once_granted).
    ///
    /// After a crash the caller must name the intent to
    /// [`Collector::with_stored_outcomes`](crate::Collector::with_stored_outcomes), and report again
    /// on the permit that it gets. The log then has the outcome once, if every node is of release
    /// 0.3.0 or later.
    pub fn with_stored_outcome(mut self) -> Self {
        self.is_outcome_stored = true;
        self
    }

    /// Reports the action's outcome; `intent_event_id` is filled in. On return, it is in the log,
    /// and affects the verdicts on later proposals. It is delivered even if the caller stops
    /// waiting.
    ///
    /// # Errors
    /// [`AppendError`]. Delivery is retried for as long as the proposer is open. If the ledger has
    /// rejected the outcome, as after a seal, the error is a final refusal whose value
    /// `rejection_index` names that entry.
    pub async fn report(self, outcome: v1::ActionOutcome) -> Result<(), AppendError> {
        self.start_report(outcome).await
    }

    /// As [`Self::report`], but delivery starts at once, whether or not the future is polled.
    ///
    /// Must be called within a Tokio runtime.
    pub fn start_report(
        mut self,
        outcome: v1::ActionOutcome,
    ) -> impl Future<Output = Result<(), AppendError>> + use<> {
        self.status_on_drop = None;

        let watch = self.lane.rejected_outcomes.watch(self.submission);
        let (sender, first_attempt) = oneshot::channel();
        self.lane
            .deliver(&Handle::current(), self.pending(outcome), Some(sender));

        async move {
            first_attempt.await.unwrap_or(Err(AppendError::NotOpen))?;
            watch.check()
        }
    }

    /// As [`Self::start_report`], and names the outcome for the proposals that must follow it. It is
    /// pending until the future is done or dropped.
    pub fn start_followed_report(
        self,
        outcome: v1::ActionOutcome,
    ) -> (
        ReportedOutcome,
        impl Future<Output = Result<(), AppendError>> + use<>,
    ) {
        let (pending, attempt) = watch::channel(());
        let lane = Arc::downgrade(&self.lane);

        let first_attempt = self.start_report(outcome);
        let reporting = async move {
            let _pending = pending;
            first_attempt.await
        };
        (ReportedOutcome { lane, attempt }, reporting)
    }

    /// As [`Self::report`], without waiting.
    /// [`Proposer::waiting_outcomes`](crate::Proposer::waiting_outcomes) counts the outcome until
    /// the log has it.
    ///
    /// Must be called within a Tokio runtime.
    pub fn report_in_background(mut self, outcome: v1::ActionOutcome) {
        self.status_on_drop = None;
        self.lane
            .deliver(&Handle::current(), self.pending(outcome), None);
    }

    /// Gives the permit up without an outcome, because another collector has reported that.
    pub async fn release(mut self) -> Result<(), AppendError> {
        self.status_on_drop = None;
        self.lane.collector().await?.release(self.submission)
    }

    /// The permit of a verdict that no caller has received yet.
    pub(super) fn new(
        lane: Arc<Lane>,
        AllowedAction {
            submission,
            decided,
            ..
        }: AllowedAction,
    ) -> Self {
        Self {
            lane,
            submission,
            decided,
            payloads: Vec::new(),
            is_outcome_stored: false,
            status_on_drop: Some(OutcomeStatus::Cancelled),
        }
    }

    /// The permit of an intent that was allowed before this process began. Its entry is not known
    /// any more.
    pub(in crate::ingest::proposer) fn resumed(
        lane: Arc<Lane>,
        number: u32,
        submission: Submission,
        event: &v1::Event,
    ) -> Self {
        let receipt = v1::EventReceipt {
            verdict: v1::Verdict::Allow.into(),
            ..Default::default()
        };
        let decided = ProposalDecision {
            index: 0,
            lane: number,
            event_id: event.event_id.clone(),
            receipt,
        };

        Self {
            lane,
            submission,
            decided,
            payloads: Vec::new(),
            is_outcome_stored: false,
            status_on_drop: None,
        }
    }

    fn pending(&self, outcome: v1::ActionOutcome) -> PendingOutcome {
        PendingOutcome {
            intent: self.submission,
            outcome,
            payloads: self.payloads.clone(),
            is_stored: self.is_outcome_stored,
        }
    }

    /// Marks that the caller has received the verdict.
    pub(in crate::ingest::proposer) fn handed_to_caller(mut self, proposal: &Proposal) -> Self {
        self.status_on_drop = proposal
            .outcome_timeout
            .is_zero()
            .then_some(OutcomeStatus::Unknown);
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Some(status) = self.status_on_drop else {
            return;
        };

        // Without a runtime the process is about to end: then the next one reports it.
        if let Ok(runtime) = Handle::try_current() {
            let outcome = v1::ActionOutcome {
                status: status.into(),
                ..Default::default()
            };
            self.lane.deliver(&runtime, self.pending(outcome), None);
        }
    }
}
