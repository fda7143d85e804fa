//! The end of a call that was allowed: its outcome is reported, read by the tool map and
//! remembered, or it times out.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::Duration,
};

use proofline_client::{Permit, exceeded_limit, outcome_event, owner_tags, truncate_event};
use proofline_proto::v1::{self, event::Body};
use proofline_tools::{Call, CallEffects, ResultTrust, SessionText, ToolResult};
use prost::Message as _;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::{
    RequestLookup,
    idempotency::{self, IdempotencyRecord, stored_outcome},
    messages,
};
use crate::{
    caller::Caller,
    clock::{Deadline, now_s},
    content::UnclaimedSweep,
    context_store::TreeState,
    event::{fingerprint, request_id},
    fault::Fault,
    open_requests::{Authorization, RequestState},
    request::{OutcomeReport, ReportedStatus},
    response::{ApiError, AuthorizationResponse, Durability, Verdict},
    session_context::ContextUpdate,
    session_memory::{MemoryItem, TEXT_BYTES_MAX, TextSource},
    store::WriteOp,
    tenant::Tenant,
    tool_call::ToolCall,
};

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// The call that a report is about.
pub(super) struct EndedCall<'a> {
    pub(super) key: &'a str,
    pub(super) answer: &'a AuthorizationResponse,
    pub(super) session: &'a str,
    /// The id of its intent.
    pub(super) event_id: Vec<u8>,
    /// If absent, the session's memory may have it.
    pub(super) call: Option<&'a ToolCall>,
}

impl Tenant {
    /// Reports the outcome of a call, which is on disk on return. With `wait` it makes one attempt
    /// to get it into the log.
    ///
    /// An outcome is accepted even if the queue is full or the disk is down to its reserve, which
    /// is kept for this.
    pub(crate) async fn report(
        self: &Arc<Self>,
        id: &str,
        caller: &Caller,
        mut report: OutcomeReport,
        wait: bool,
    ) -> Result<Durability, ApiError> {
        let key = request_id(caller, id);
        let digest = idempotency::digest(&report);
        let RequestLookup::Open(open) = self.find_request(&key)? else {
            return self.report_not_running(id, caller, report, wait).await;
        };
        let mut stage = Arc::clone(&open.stage).lock_owned().await;
        let RequestState::Running(answer, run) = &*stage else {
            drop(stage);
            return self.report_not_running(id, caller, report, wait).await;
        };

        let result = report.take_result();
        let (answer, mut update) = (answer.clone(), ContextUpdate::new(self, caller.name()));
        let ended = EndedCall {
            key: &key,
            answer: &answer,
            session: &run.session,
            event_id: run.event_id(),
            call: run.call.as_deref(),
        };
        let outcome = self
            .read_result(&mut update, ended, &report, result.as_ref())
            .await?;
        let tree = update.tree(&run.session)?;
        update.commit().await?;
        let result = self
            .content
            .push_result(caller.name(), result.as_ref().map(|result| &result.value))?;
        let record = IdempotencyRecord {
            outcome: Some((digest, outcome.encode_to_vec())),
            result: result.as_ref().map(v1::Commitment::encode_to_vec),
            ..IdempotencyRecord::new(open.fingerprint, answer.clone())
        };
        if let Authorization::FailOpen(intent) = &run.authorization {
            let happened = outcome_event((**intent).clone(), outcome, result.into_iter().collect());
            self.enqueue(&[happened], vec![record.write(key.clone())])
                .await?;
            self.memory.forget_call(&tree.key, &key);
            *stage = RequestState::Completed(answer);
            self.close_request(&key);
            return Ok(Durability::OnDisk);
        }
        self.store
            .put_idempotency_record(key.clone(), record.encode(), now_s())
            .await?;
        self.memory.forget_call(&tree.key, &key);
        self.close_request(&key);
        if let RequestState::Running(_, run) =
            std::mem::replace(&mut *stage, RequestState::Completed(answer))
            && let Authorization::Permit(permit) = run.authorization
        {
            let permit = result.into_iter().fold(permit, Permit::with_payload);
            // The tree's next verdicts wait for the first attempt. After a failure the lane keeps
            // retrying.
            let (in_flight, first_attempt) = (
                self.requests.outcomes.begin(&tree.key),
                permit.start_report(outcome),
            );
            let delivery = tokio::spawn(async move {
                let _in_flight = in_flight;
                first_attempt.await
            });
            if wait && matches!(delivery.await, Ok(Ok(()))) {
                return Ok(Durability::InLog);
            }
        }
        Ok(Durability::OnDisk)
    }

    /// Takes a report on a call that has ended, or that was not allowed.
    async fn report_not_running(
        &self,
        id: &str,
        caller: &Caller,
        report: OutcomeReport,
        wait: bool,
    ) -> Result<Durability, ApiError> {
        let key = request_id(caller, id);
        let record =
            IdempotencyRecord::read(&self.store, &key)?.ok_or_else(|| ApiError::unknown_id(id))?;
        if record.answer.go {
            return record
                .check_repeated_outcome(&idempotency::digest(&report))
                .map(|()| Durability::OnDisk);
        }

        self.report_stopped(&key, caller, &record, report).await?;
        let newest = *self.store.newest().borrow();
        Ok(if wait && self.progress.wait_for_position(newest).await {
            Durability::InLog
        } else {
            Durability::OnDisk
        })
    }

    /// Applies the tool map to a result, and remembers the result and its records for the session's
    /// later calls.
    pub(super) async fn read_result(
        &self,
        update: &mut ContextUpdate<'_>,
        EndedCall {
            key,
            answer,
            session,
            event_id,
            call,
        }: EndedCall<'_>,
        report: &OutcomeReport,
        result: Option<&ToolResult>,
    ) -> Result<v1::ActionOutcome, Fault> {
        let tree = update.tree(session)?;
        let recalled = if call.is_none() {
            self.memory.call(&tree.key, key).await
        } else {
            None
        };
        let Some(call) = call.or(recalled.as_deref()) else {
            update.mark(session, TreeState::UNKNOWN)?;
            return self
                .outcome(report, CallEffects::default())
                .map(|(outcome, _)| outcome);
        };
        let (maps, has_succeeded) = (
            call.maps.clone().unwrap_or_else(|| self.maps.active()),
            report.status == ReportedStatus::Succeeded,
        );
        let made = Call {
            server: &call.server,
            tool: &call.tool,
            arguments: &call.arguments,
        };
        let mut classifier = self.classifier(&maps, &made, &call.workspace, &tree).await;
        let effects = if has_succeeded {
            classifier.happen(&made, result.map(|result| &result.value))
        } else {
            CallEffects::default()
        };
        let is_untrusted = effects
            .accesses
            .iter()
            .filter_map(|it| it.resource.as_ref())
            .any(|it| it.tags.iter().any(|tag| tag == "untrusted"));
        let (outcome, owners) = self.outcome(report, effects)?;
        let mut scope = call.scope.clone();
        scope.subjects.extend(owners.iter().cloned());
        let source = TextSource {
            event_id,
            index: answer.index.as_ref().and_then(|index| index.parse().ok()),
            tool: call.tool.clone(),
            owners,
        };
        let text = result
            .filter(|result| result.value != Value::Null)
            .map(|result| {
                // An error message repeats whatever the tool was given or found.
                let trust = if has_succeeded {
                    call.result_trust
                } else {
                    ResultTrust::Nothing
                };
                let text = SessionText::result(result, &call.arguments, trust, TEXT_BYTES_MAX);
                MemoryItem::Text(
                    SessionText::Result(if call.is_untrusted || is_untrusted {
                        text.untrusted()
                    } else {
                        text
                    }),
                    source,
                )
            });
        let records = classifier
            .into_records()
            .into_iter()
            .map(|(uri, record)| MemoryItem::Record(uri, record));
        self.remember(update, session, &scope, text.into_iter().chain(records))?;
        let is_unread = report.is_cut || report.error_type == proofline_ledger::UNREADABLE_RESULT;
        update.mark(
            session,
            TreeState {
                read_free_text: is_unread || is_untrusted,
                ..TreeState::default()
            },
        )?;
        Ok(outcome)
    }

    /// Returns the outcome, and the owners of what the call accessed.
    fn outcome(
        &self,
        report: &OutcomeReport,
        shown: CallEffects,
    ) -> Result<(v1::ActionOutcome, BTreeSet<String>), Fault> {
        let status = v1::OutcomeStatus::from(report.status);
        let outcome = v1::ActionOutcome {
            status: status.into(),
            error_type: report.error_type.clone(),
            records: report.records.max(shown.records),
            bytes_in: report.bytes_in,
            bytes_out: report.bytes_out,
            duration_ms: report.duration_ms,
            accesses: shown.accesses,
            amount_minor: report.amount_minor.max(shown.amount_minor),
            ..Default::default()
        };
        // Filtered and truncated before it is stored. The lane truncates it again if session and
        // attribution take it over the limit.
        let mut event = v1::Event {
            tenant_id: self.id.clone(),
            body: Some(Body::ActionOutcome(outcome)),
            ..Default::default()
        };
        self.content.privacy.filter(&mut event)?;
        let owners = owner_tags(&event);
        if report.is_cut || exceeded_limit(&event).is_some() {
            tracing::warn!(
                tenant = self.id,
                "an outcome is too large, and is recorded truncated"
            );
            self.progress.counters.cut.fetch_add(1, Ordering::Relaxed);
            event = truncate_event(event);
        }
        match event.body {
            Some(Body::ActionOutcome(outcome)) => Ok((outcome, owners)),
            _ => Ok((
                v1::ActionOutcome {
                    status: status.into(),
                    ..Default::default()
                },
                owners,
            )),
        }
    }

    /// Gives a running call more time for its outcome, and returns whether it may go on. It may not
    /// if it has ended, or if the ledger cannot rule out that its session, its agent or `server` is
    /// contained.
    pub(crate) async fn prolong(
        &self,
        id: &str,
        caller: &Caller,
        server: &str,
    ) -> Result<bool, ApiError> {
        let RequestLookup::Open(open) = self.find_request(&request_id(caller, id))? else {
            return Ok(false);
        };
        let session = match &mut *open.stage.lock().await {
            RequestState::Running(_, run) => {
                run.deadline = Deadline::after(Duration::from_secs(self.config.outcome_within_s));
                self.content
                    .privacy
                    .pseudonym(&self.id, &run.session)
                    .map_err(Fault::from)?
            }
            _ => return Ok(false),
        };
        let subjects = [
            (v1::TargetKind::Session, session),
            (v1::TargetKind::Server, server.to_owned()),
        ];
        let subjects = subjects.into_iter().filter(|(_, id)| !id.is_empty());
        let subjects: Vec<_> = subjects
            .map(|(kind, id)| v1::Target {
                kind: kind.into(),
                tenant_id: self.id.clone(),
                id,
            })
            .collect();
        let statuses =
            self.client
                .containment_statuses(&self.id, &subjects, self.progress.log_size());
        let statuses = tokio::time::timeout(STATUS_TIMEOUT, statuses)
            .await
            .ok()
            .and_then(Result::ok)
            .flatten();
        Ok(statuses.is_some_and(|all| {
            all.iter()
                .all(|status| status.containments.is_empty() && !status.too_wide)
        }))
    }

    /// Resumes the calls that had been allowed when the relay stopped.
    pub(crate) fn resume(self: &Arc<Self>, left: Vec<(v1::Event, Permit)>) -> anyhow::Result<()> {
        for (event, permit) in left {
            if let Some((outcome, result)) = stored_outcome(&self.store, &event)? {
                result
                    .into_iter()
                    .fold(permit, Permit::with_payload)
                    .report_in_background(outcome);
                continue;
            }
            let key = event
                .correlation
                .as_ref()
                .map_or_else(String::new, |it| it.request_id.clone());
            let remembered = IdempotencyRecord::read(&self.store, &key)?;
            let id = key.split_once('/').map_or("", |(_, id)| id);
            let fingerprint = remembered
                .as_ref()
                .map_or_else(|| fingerprint(&event), |it| it.fingerprint);
            // A crash may have left the answer of the attempt before the approval or the sign-in.
            let is_final = |answer: &AuthorizationResponse| {
                !matches!(answer.verdict, Verdict::RequireApproval | Verdict::StepUp)
            };
            let answer = remembered
                .map(|record| record.answer)
                .filter(is_final)
                .unwrap_or_else(|| messages::allowed(id, permit.decided()));
            let run = self.run(Authorization::Permit(permit), &event, None);
            self.open_request(&key, fingerprint, RequestState::Running(answer, run));
        }
        Ok(())
    }

    /// Reports UNKNOWN for calls whose outcome timed out, and expires old idempotency records and
    /// content without an event.
    pub(crate) async fn expire_requests(self: Arc<Self>, stop: CancellationToken) {
        let (mut ticks, mut sweep) = (
            tokio::time::interval(EXPIRY_INTERVAL),
            UnclaimedSweep::new(&self.content.queue),
        );
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = ticks.tick() => (),
            }
            let open: Vec<_> = {
                let open = self
                    .requests
                    .open
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                open.iter()
                    .map(|(key, open)| (key.clone(), Arc::clone(open)))
                    .collect()
            };
            for (key, open) in open {
                let Ok(mut stage) = Arc::clone(&open.stage).try_lock_owned() else {
                    continue;
                };
                let is_late =
                    matches!(&*stage, RequestState::Running(_, run) if run.deadline.has_passed());
                if !is_late {
                    continue;
                }
                let unknown = v1::ActionOutcome {
                    status: v1::OutcomeStatus::Unknown.into(),
                    ..Default::default()
                };
                let Some(answer) = stage.answer().ok() else {
                    continue;
                };
                if let RequestState::Running(_, run) = &*stage
                    && let Authorization::FailOpen(intent) = &run.authorization
                    && self
                        .enqueue(
                            &[outcome_event(
                                (**intent).clone(),
                                unknown.clone(),
                                Vec::new(),
                            )],
                            Vec::new(),
                        )
                        .await
                        .is_err()
                {
                    // The next tick retries.
                    continue;
                }
                if let RequestState::Running(_, run) =
                    std::mem::replace(&mut *stage, RequestState::Completed(answer))
                    && let Authorization::Permit(permit) = run.authorization
                {
                    permit.report_in_background(unknown);
                }
                self.close_request(&key);
            }
            // Until its lane can be opened, an idempotency record is the only durable copy of an
            // outcome.
            let is_delivering = *self.is_admitted.borrow()
                && self.progress.fault().is_none()
                && self.progress.unreachable_for().is_none();
            let newest = *self.store.newest().borrow();
            sweep.tick(
                &self.content.queue,
                newest,
                is_delivering.then(|| self.progress.settled()),
            );
            let forget = is_delivering
                .then(|| WriteOp::ExpireBefore(now_s().saturating_sub(self.config.ids_kept_s)));
            self.store
                .write_best_effort(forget.into_iter().collect())
                .await;
        }
    }
}
