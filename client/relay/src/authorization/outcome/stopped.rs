//! Records the outcome of a call that was denied or held. A verdict says what should happen, and
//! only a report says what did.
//!
//! Invariants: a report leaves the request as it is, so an approval can still be awaited. A call
//! has at most two outcomes: one that does not show that it ran cannot keep out one that does.

use proofline_client::outcome_event;
use proofline_ledger::EXIT_CODE;
use proofline_proto::v1;
use prost::Message as _;

use super::{OutcomeRecorder, result::EndedCall};
use crate::{
    authorization::{
        idempotency::{self, IdempotencyRecord},
        open_requests::Payment,
    },
    clock::now_s,
    identity::caller::Caller,
    protocol::{
        request::{OutcomeReport, ReportedStatus},
        response::{ApiError, ErrorCode},
    },
    storage::{queued_event::QueuedEvent, store::WriteOp},
};

impl OutcomeRecorder {
    /// Queues the outcome, which is on disk on return. Repeating a report is idempotent.
    pub(super) async fn report_stopped(
        &self,
        key: &str,
        caller: &Caller,
        record: &IdempotencyRecord,
        mut report: OutcomeReport,
    ) -> Result<(), ApiError> {
        let intent = record.stopped_intent.as_deref().ok_or_else(|| {
            let message = "an earlier release stopped this call, and kept no id of its intent: \
                           send an `action_outcome` to /v1/events";
            ApiError::new(ErrorCode::NotAllowed, message)
        })?;
        let intent =
            v1::Event::decode(intent).map_err(|error| idempotency::unreadable(key, &error))?;

        let digest = idempotency::digest(&report).into_bytes();
        let result = report.take_result();
        // As with hooks and telemetry: the alarm depends on this status, and the exit code stays in
        // `error_type`.
        if report.error_type.starts_with(EXIT_CODE) && !record.answer.awaits_confirmation {
            report.status = ReportedStatus::Succeeded;
        }

        let has_run = report.status == ReportedStatus::Succeeded;
        let outcome_key = format!(
            "stopped-outcome:{}:{has_run}",
            hex::encode(&intent.event_id)
        );
        match self.storage.store.idempotency_record(&outcome_key)? {
            Some(known) if known == digest => return Ok(()),
            Some(_) => {
                return Err(ApiError::new(
                    ErrorCode::AlreadyReported,
                    "another outcome was reported",
                ));
            }
            None => {}
        }

        let session = intent
            .session
            .as_ref()
            .map_or("", |session| session.session_id.as_str());
        let ended = EndedCall {
            key,
            answer: &record.answer,
            session,
            event_id: intent.event_id.clone(),
            call: None,
            payment: &Payment::of(&intent),
        };
        let mut update = self.sessions.update(caller.name());
        let outcome = self
            .read_result(&mut update, ended, &report, result.as_ref())
            .await?;
        // A call that was given up has shown the session nothing.
        if report.status != ReportedStatus::Cancelled || result.is_some() {
            update.commit().await?;
        }

        let commitment = self
            .storage
            .content
            .push_result(caller.name(), result.as_ref().map(|result| &result.value))?;
        let event = outcome_event(intent, outcome, commitment.into_iter().collect());

        // A retry may overtake its first attempt, so the writer looks at the key again.
        let row = QueuedEvent::new(&event).encode_to_vec();
        self.storage
            .store
            .write(vec![WriteOp::EventOnce {
                event: row,
                key: outcome_key,
                fingerprint: digest,
                at_s: now_s(),
            }])
            .await?;
        self.queue.note_queued(&[event]);
        Ok(())
    }
}
