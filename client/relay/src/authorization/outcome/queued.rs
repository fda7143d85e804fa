//! Records the outcome of a call that is not running on this relay: it was stopped, its time is over,
//! or another relay allowed it. A verdict says what should happen, and only a report says what did.
//!
//! Invariants: a held call can still be approved afterwards. No outcome keeps out one that says more: a
//! known end after an unknown one, a success after any other end, or greater quantities.

use proofline_client::outcome_event;
use proofline_ledger::EXIT_CODE;
use proofline_proto::{
    feature::Feature,
    v1::{self, CallState, OutcomeStatus},
};
use proofline_util::clock;
use prost::Message as _;

use super::OutcomeRecorder;
use crate::{
    authorization::{
        fail_open::without_claim, logged::record_of, messages, pending::PendingRequest,
    },
    clock::now_s,
    protocol::{
        request::{OutcomeReport, ReportedStatus},
        response::{ApiError, Durability, ErrorCode},
    },
    sessions::{
        call_record::{CALL_KEPT_S, CallRecord},
        remembering::Clearance,
        tool_call::ToolCall,
    },
    storage::{
        queued_event::{PROTOCOL, QueuedEvent},
        store::WriteOp,
    },
};

impl OutcomeRecorder {
    /// Queues the outcome, which is on disk on return. Repeating a report is idempotent.
    pub(in crate::authorization) async fn report_queued(
        &self,
        key: &str,
        logged: Option<&v1::LoggedCall>,
        call: Option<&ToolCall>,
        mut report: OutcomeReport,
        wait: bool,
    ) -> Result<Durability, ApiError> {
        let own = CallRecord::read(&self.storage.store, key)?;
        let (record, is_own) = match (own, logged.map(record_of).transpose()?.flatten()) {
            (Some(own), Some((other, _)))
                if own.outcome.is_some() && own.answer.go && own.index() >= other.index() =>
            {
                (Some(own), true)
            }
            (Some(own), Some((other, _)))
                if own.intent.event_id == other.intent.event_id
                    || (own.has_failed_open() && own.outcome.is_none()) =>
            {
                (Some(own), true)
            }
            (_, Some((other, _))) => (Some(other), false),
            (own, None) => (own, true),
        };

        // As with hooks and telemetry: the alarm depends on this status, and the exit code stays in
        // `error_type`.
        if report.error_type.starts_with(EXIT_CODE)
            && record.as_ref().is_some_and(|it| !it.may_run())
        {
            report.status = ReportedStatus::Succeeded;
        }
        if self.is_new(record.as_deref(), logged, &report)? {
            let (_, id) = key.rsplit_once('/').unwrap_or_default();
            let mut record = record.ok_or_else(|| self.logged.unknown_id(id))?;
            // This tells the relay that gave the verdict that its memory lacks the result.
            let memory = record
                .intent
                .collector_memory
                .as_ref()
                .filter(|_| !is_own)
                .map(|it| v1::CollectorMemory {
                    id: b"result".into(),
                    local_only: it.local_only,
                    ..Default::default()
                });
            let (event, mut writes) = self.outcome_once(&mut record, call, report, memory).await?;

            // The approval of a held call may be replacing its record just now.
            writes.extend(
                ((is_own && !record.is_held) || record.answer.go).then(|| record.write(key)),
            );
            self.storage.store.write(writes).await?;
            self.queue.mark_queued(&[event]);
        }

        let delivery = async {
            let is_delivered = self.queue.wait_until_delivered().await;
            let rejection = self.queue.progress().rejected(key).filter(|_| is_delivered);
            rejection.map_or(Ok(is_delivered), Err)
        };
        self.acknowledge(delivery, wait, true).await
    }

    /// Records a call that is known only from its report, with its outcome. `id` is the same for every report
    /// of it.
    pub(in crate::authorization) async fn report_unasked(
        &self,
        pending: PendingRequest,
        id: Vec<u8>,
        report: OutcomeReport,
    ) -> Result<(), ApiError> {
        pending
            .remember_allowed(&self.sessions, Clearance::Unvouched)
            .await?;
        let name = format!("unasked:{}", hex::encode(&id));
        let request = |part: &str| {
            self.sessions
                .caller_request(v1::RequestKind::Event, &format!("{name}:{part}"), &[])
        };
        let mut intent = v1::Event {
            event_id: id,
            observed_unix_ns: clock::now_unix_ns(),
            unasked: self.sessions.shares_calls(),
            can_confirm: false,
            tool_maps_digest: Vec::new(),
            request: request("intent")?,
            payloads: Vec::new(),
            collector_memory: pending.event.collector_memory.map(without_claim),
            ..pending.event
        };
        // An older log knows only telemetry as a report after the fact.
        if let Some(correlation) = &mut intent.correlation {
            correlation.protocol = if intent.unasked {
                format!("{PROTOCOL}/report")
            } else {
                "otlp".to_owned()
            };
        }
        if let Some(arguments) = pending.arguments
            && self.storage.content.argument_storage() == proofline_client::ArgumentStorage::Always
        {
            self.storage
                .content
                .queue
                .attach(&pending.caller, &mut intent, arguments);
        }

        let base = v1::Event {
            request: request("outcome")?,
            unasked: false,
            ..intent.clone()
        };
        let mut record = CallRecord::new(
            pending.fingerprint,
            base,
            messages::unavailable(&pending.id),
        );
        let (outcome, mut writes) = self
            .outcome_once(&mut record, pending.call.as_deref(), report, None)
            .await?;
        writes.insert(0, once(&intent, name, Vec::new()));
        self.storage.store.write(writes).await?;
        self.queue.mark_queued(&[intent, outcome]);
        Ok(())
    }

    /// Returns false for a repeated report, and refuses one that contradicts the call's outcome.
    fn is_new(
        &self,
        record: Option<&CallRecord>,
        logged: Option<&v1::LoggedCall>,
        report: &OutcomeReport,
    ) -> Result<bool, ApiError> {
        let digest = report.digest();
        let mut earlier = Vec::new();
        let mut quantities = (0, 0);
        if let Some(record) = record {
            if let Some(known) = self
                .storage
                .store
                .idempotency_record(&outcome_key(record, report))?
            {
                earlier.push((CallState::Succeeded, known == digest.as_bytes()));
            }
            if let Some((outcome, (known, _))) =
                record.reported_outcome()?.zip(record.outcome.as_ref())
            {
                earlier.push((state_of(outcome.status()), *known == digest));
                quantities = (outcome.records, outcome.amount_minor);
            }
        }
        let is_placeholder = |it: &&v1::LoggedCall| {
            it.state() == CallState::Unknown
                && it.report_digest.is_empty()
                && self.sessions.shares_calls()
        };
        if let Some(logged) = logged.filter(|it| !is_placeholder(it)) {
            earlier.push((
                logged.state(),
                logged.report_digest == self.sessions.derived_id(&["report", &digest])?,
            ));
        }
        if earlier.iter().any(|(_, is_same)| *is_same) {
            return Ok(false);
        }

        // The ledger compares them with those that another relay has reported.
        let is_greater = Feature::WholeCallCounters.is_in(self.policy.maps.active().apply_version)
            && !matches!(
                report.status.into(),
                OutcomeStatus::Denied | OutcomeStatus::Cancelled
            )
            && (report.records > quantities.0 || report.amount_minor > quantities.1);

        let state = state_of(report.status.into());
        match earlier
            .into_iter()
            .map(|(known, _)| known)
            .max()
            .unwrap_or(CallState::Open)
        {
            known if known < state || is_greater => Ok(true),
            CallState::Unknown if state == CallState::Unknown => Ok(false),
            _ => Err(ApiError::new(
                ErrorCode::AlreadyReported,
                "another outcome was reported",
            )),
        }
    }

    /// Returns the event of a report, and the write that queues it.
    async fn outcome_once(
        &self,
        record: &mut CallRecord,
        call: Option<&ToolCall>,
        mut report: OutcomeReport,
        collector_memory: Option<v1::CollectorMemory>,
    ) -> Result<(v1::Event, Vec<WriteOp>), ApiError> {
        if record.intent.event_id.is_empty() {
            let message = "an earlier release answered this call, and kept no id of its intent: send an \
                           `action_outcome` to /v1/events";
            return Err(ApiError::new(
                if record.answer.go {
                    ErrorCode::AlreadyReported
                } else {
                    ErrorCode::NotAllowed
                },
                message,
            ));
        }

        let (key, digest) = (outcome_key(record, &report), report.digest());
        let (outcome, commitment) = self.read_report(record, call, &mut report).await?;
        let event = v1::Event {
            collector_memory,
            ..outcome_event(record.intent.clone(), outcome, Vec::from_iter(commitment))
        };
        let write = once(&event, key, digest.into_bytes());
        Ok((event, vec![write]))
    }
}

fn state_of(status: OutcomeStatus) -> CallState {
    match status {
        OutcomeStatus::Unknown => CallState::Unknown,
        OutcomeStatus::Succeeded => CallState::Succeeded,
        _ => CallState::Ended,
    }
}

fn outcome_key(record: &CallRecord, report: &OutcomeReport) -> String {
    let has_run = match report.status {
        ReportedStatus::Succeeded => "true",
        ReportedStatus::Unknown => "unknown",
        _ => "false",
    };
    let key = format!(
        "stopped-outcome:{}:{has_run}",
        hex::encode(&record.intent.event_id)
    );
    match (report.records, report.amount_minor) {
        (0, 0) => key,
        (records, amount_minor) => format!("{key}:{records}:{amount_minor}"),
    }
}

/// A retry may overtake its first attempt, so the writer looks at the key again.
fn once(event: &v1::Event, key: String, fingerprint: Vec<u8>) -> WriteOp {
    WriteOp::EventOnce {
        event: QueuedEvent::new(event).encode_to_vec(),
        key,
        fingerprint,
        at_s: now_s() + CALL_KEPT_S,
    }
}
