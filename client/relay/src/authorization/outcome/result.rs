//! Reads the result of a call: what it accessed, for the outcome, and what it showed, for the
//! session's memory.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use proofline_client::{exceeded_limit, owner_tags, truncate_event};
use proofline_ledger::UNREADABLE_RESULT;
use proofline_proto::v1::{self, event::Body};
use proofline_tools::{
    Call, CallClassifier, CallEffects, Pseudonyms, ResultTrust, SessionText, ToolResult,
};
use prost::Message as _;
use serde_json::Value;

use super::OutcomeRecorder;
use crate::{
    clock::now_s,
    protocol::request::{OutcomeReport, ReportedStatus, STILL_RUNNING},
    sessions::{
        call_record::{CallRecord, request_of},
        context::ContextUpdate,
        context_store::TreeState,
        judged_calls::VIA_HOOK,
        memory::{MemoryItem, TEXT_BYTES_MAX, TextSource},
        tool_call::ToolCall,
    },
    storage::fault::Fault,
};

/// How long the relay's health warns of a result that was not read.
const UNREAD_WARNING_S: u64 = 3_600;

impl OutcomeRecorder {
    /// Turns a report into an outcome and the commitment to its result, and adds both to the record.
    /// The session's next call may use the result, so it is remembered on return.
    pub(super) async fn read_report(
        &self,
        record: &mut CallRecord,
        call: Option<&ToolCall>,
        report: &mut OutcomeReport,
    ) -> Result<(v1::ActionOutcome, Option<v1::Commitment>), Fault> {
        let (digest, status) = (report.digest(), report.status);
        let result = report.take_result();
        // A tool's own error shows that it ran despite its hook.
        if record.via() == VIA_HOOK && !record.may_run() {
            report.status = status;
        }

        let (_, caller, _) = request_of(&record.intent);
        let mut update = self.sessions.update(caller);
        let mut outcome = self
            .read_result(&mut update, record, call, report, result.as_ref())
            .await?;
        // A call that was given up has shown the session nothing.
        if record.answer.go || report.status != ReportedStatus::Cancelled || result.is_some() {
            update.commit().await?;
        }

        outcome.intent_event_id.clone_from(&record.intent.event_id);
        if record.intent.request.is_some() {
            outcome.report_digest = self.sessions.derived_id(&["report", &digest])?;
        }
        let commitment = self
            .storage
            .content
            .push_result(caller, result.as_ref().map(|result| &result.value))?;
        record.outcome = Some((digest, outcome.encode_to_vec()));
        record.result = commitment.as_ref().map(v1::Commitment::encode_to_vec);
        record.grant = None;
        Ok((outcome, commitment))
    }

    /// Remembers what a call that is still open has shown so far.
    pub(super) async fn remember_result(
        &self,
        record: &CallRecord,
        call: Option<&ToolCall>,
        report: &mut OutcomeReport,
    ) -> Result<(), Fault> {
        let result = report.take_result();
        let mut update = self.sessions.update(request_of(&record.intent).1);

        self.read_result(&mut update, record, call, report, result.as_ref())
            .await?;
        update.commit().await
    }

    /// Applies the tool map to a result, and remembers the result and its records for the session's
    /// later calls.
    async fn read_result(
        &self,
        update: &mut ContextUpdate<'_>,
        record: &CallRecord,
        call: Option<&ToolCall>,
        report: &OutcomeReport,
        result: Option<&ToolResult>,
    ) -> Result<v1::ActionOutcome, Fault> {
        let session = call.map_or(record.session(), |call| &call.session);
        let tree = update.tree(session)?;
        let recalled = match call {
            Some(_) => None,
            None => {
                self.sessions
                    .memory()
                    .call(&tree.key, request_of(&record.intent).0)
                    .await
            }
        };

        // Without the arguments nothing vouches for the result, so the session may have seen anything.
        let Some(call) = call.or(recalled.as_deref()) else {
            update.mark(session, TreeState::UNKNOWN)?;
            let intent = record.action().cloned().unwrap_or_default();
            let maps = self.policy.maps.active();
            let classifier = CallClassifier::new(&maps.tools, "", &Pseudonyms::AsGiven);
            let effects = self.effects(record, report, result, |value| {
                classifier.happen_as_intended(&intent, value)
            });
            return Ok(v1::ActionOutcome {
                currency: intent.currency,
                ..self.outcome(report, effects)?.0
            });
        };

        let was_doubted = record
            .intent
            .provenance
            .as_ref()
            .is_some_and(|it| it.unsourced_local);

        // A call that failed has run too, so the person had agreed.
        let has_run = matches!(
            report.status,
            ReportedStatus::Succeeded | ReportedStatus::Failed
        ) || report.error_type == STILL_RUNNING;
        if was_doubted && record.answer.awaits_confirmation && has_run {
            self.sessions.remember_confirmed(&tree.key, call).await?;
        }

        // The maps that classified the call also read its result, unless a restart has lost them.
        let maps = call
            .maps
            .clone()
            .unwrap_or_else(|| self.policy.maps.active());
        let made = Call {
            server: &call.server,
            tool: &call.tool,
            arguments: &call.arguments,
        };
        let mut classifier = self
            .sessions
            .classifier(&maps, &made, &call.workspace, &tree)
            .await;
        let effects = self.effects(record, report, result, |value| {
            classifier.happen(&made, value)
        });
        let accessed_untrusted = has_untrusted_access(&effects);
        let (mut outcome, owners) = self.outcome(report, effects)?;
        if maps.has_currencies() {
            classifier.currency(&made).clone_into(&mut outcome.currency);
        }

        // Erasing any person whose data the result shows must destroy it.
        let mut scope = call.scope.clone();
        scope.subjects.extend(owners.iter().cloned());
        let source = TextSource {
            event_id: record.intent.event_id.clone(),
            index: record.index(),
            tool: call.tool.clone(),
            owners,
        };

        let text = result
            .filter(|result| result.value != Value::Null)
            .map(|result| {
                // An error message repeats whatever the tool was given or found.
                let trust = if report.status == ReportedStatus::Succeeded {
                    call.result_trust
                } else {
                    ResultTrust::Nothing
                };

                let mut text = SessionText::result(result, &call.arguments, trust, TEXT_BYTES_MAX);
                if call.is_untrusted || accessed_untrusted {
                    text = text.untrusted();
                }
                MemoryItem::Text(SessionText::Result(text), source)
            });
        let records = classifier
            .into_records()
            .into_iter()
            .map(|(uri, record)| MemoryItem::Record(uri, record));
        self.sessions
            .remember(update, session, &scope, text.into_iter().chain(records))?;

        // The part of a result that the relay did not see may hold any instruction.
        let may_have_result = matches!(
            report.status,
            ReportedStatus::Succeeded | ReportedStatus::Unknown
        );
        let is_unread = report.is_cut
            || report.error_type == UNREADABLE_RESULT
            || result.map_or(may_have_result, |result| result.has_dropped_block);

        // A background command writes to a file. The relay cannot tell when the agent reads that,
        // and no outcome taints the session in the ledger before then.
        let is_fetching = report.error_type == STILL_RUNNING
            && record
                .action()
                .is_some_and(|intent| intent.resources.iter().any(is_untrusted));

        let state = TreeState {
            read_free_text: is_unread || accessed_untrusted || is_fetching,
            has_lost_text: is_unread,
            has_unseen_text: is_fetching,
            ..TreeState::default()
        };
        update.mark(session, state)?;

        Ok(outcome)
    }

    /// Returns what `apply_map` finds in the result of a call that has succeeded, or may have.
    fn effects(
        &self,
        record: &CallRecord,
        report: &OutcomeReport,
        result: Option<&ToolResult>,
        apply_map: impl FnOnce(Option<&Value>) -> CallEffects,
    ) -> CallEffects {
        let is_lost = report.error_type == UNREADABLE_RESULT;
        let effects = if report.status == ReportedStatus::Succeeded {
            apply_map(result.map(|result| &result.value))
        } else if is_lost {
            // The agent has got an answer. Nobody knows whether money moved, or what it showed.
            let mut accesses = Some(apply_map(Some(&ToolResult::unread().value)))
                .filter(CallEffects::has_gap)
                .map_or_else(Vec::new, |effects| effects.accesses);
            for access in &mut accesses {
                access.set_status(report.status.into());
            }
            CallEffects {
                accesses,
                ..CallEffects::default()
            }
        } else {
            CallEffects::default()
        };

        let problem = if report.is_cut || is_lost {
            Some("was dropped, because it was too large or malformed, or the relay too busy")
        } else {
            effects
                .has_gap()
                .then_some("has a form that its tool map cannot read")
        };
        if let Some(problem) = problem {
            let tool = record.action().and_then(|intent| intent.tool.as_ref());
            let tool = tool.map_or("", |tool| &tool.name);
            let warning = format!(
                "a result of the tool {tool:?} {problem}: the log lacks the records that it showed"
            );
            tracing::warn!(tenant = self.registration.tenant_id(), "{warning}");
            *self.last_unread.lock() = Some((now_s(), warning));
        }
        effects
    }

    /// Returns a warning for the relay's health, if a result has lately gone unread.
    pub(crate) fn unread_warning(&self) -> Option<String> {
        let (at_s, warning) = self.last_unread.lock().clone()?;
        (now_s().saturating_sub(at_s) < UNREAD_WARNING_S).then_some(warning)
    }

    /// Returns the outcome, and the owners of what the call accessed.
    fn outcome(
        &self,
        report: &OutcomeReport,
        effects: CallEffects,
    ) -> Result<(v1::ActionOutcome, BTreeSet<String>), Fault> {
        let status = v1::OutcomeStatus::from(report.status);
        let effects = effects.with_stated_records(report.records);
        let outcome = v1::ActionOutcome {
            status: status.into(),
            error_type: report.error_type.clone(),
            records: effects.records,
            bytes_in: report.bytes_in,
            bytes_out: report.bytes_out,
            duration_ms: report.duration_ms,
            accesses: effects.accesses,
            amount_minor: report.amount_minor.max(effects.amount_minor),
            ..Default::default()
        };

        // The outcome is stored before it is sent, so it is filtered now.
        let mut event = v1::Event {
            tenant_id: self.registration.tenant_id().to_owned(),
            body: Some(Body::ActionOutcome(outcome)),
            ..Default::default()
        };
        self.storage.content.privacy.filter(&mut event)?;
        let owners = owner_tags(&event);
        event.pack_accesses();

        // The lane truncates it again if session and attribution take it over the limit.
        if report.is_cut || exceeded_limit(&event).is_some() {
            tracing::warn!(
                tenant = self.registration.tenant_id(),
                "an outcome is too large, and is recorded truncated"
            );
            self.queue
                .progress()
                .counters
                .cut
                .fetch_add(1, Ordering::Relaxed);
            event = truncate_event(event);
        }

        let outcome = match event.body {
            Some(Body::ActionOutcome(outcome)) => outcome,
            _ => v1::ActionOutcome {
                status: status.into(),
                ..Default::default()
            },
        };
        Ok((outcome, owners))
    }
}

fn has_untrusted_access(effects: &CallEffects) -> bool {
    effects
        .accesses
        .iter()
        .filter_map(|access| access.resource.as_ref())
        .any(is_untrusted)
}

fn is_untrusted(resource: &v1::Resource) -> bool {
    resource.tags.iter().any(|tag| tag == "untrusted")
}
