//! The report of a hook after a call.
//!
//! The rule: a report ends exactly the call that it is about, on whichever relay it arrives. It repeats
//! the call's tool and arguments, so it needs no id from the verdict. The steps:
//!
//! 1. Find the call, in the relay's own records and in the log. [`CandidateRank`] chooses among several.
//! 2. If it ran with other arguments than were judged, record what ran as a call of its own, and cancel
//!    the judged one.
//! 3. Record the outcome. The start of a background command leaves its call open.
//!
//! For example, Gemini CLI runs `make` twice at once, and gives its calls no ids. The first report ends
//! the older call, and the second the other.

use std::cmp::Reverse;

use proofline_proto::v1::{self, CallState};

use super::{Authorizer, intent::ValidRequest, logged::record_of, pending::PendingRequest};
use crate::{
    identity::caller::Caller,
    protocol::{
        request::{AuthorizationRequest, OutcomeReport, ReportedStatus},
        response::{ApiError, ErrorCode},
    },
    recording::event::request_id,
    sessions::{
        call_record::{CallRecord, action_of, request_of},
        judged_calls::root,
    },
    storage::fault::Fault,
};

/// The `error_type` of a call that did not run, because another ran in its place.
const REWRITTEN: &str = "rewritten";

pub(crate) struct HookReport {
    /// The call as it is reported. Its id is that of its request, if the agent names its calls.
    pub(crate) call: AuthorizationRequest,
    /// Begins the request id of every call with this session, tool and arguments.
    pub(crate) prefix: String,
    /// The request id that earlier releases gave it, or its prefix.
    pub(crate) released_id: String,
    pub(crate) has_arguments: bool,
    /// The call's command has only started, and runs in the background.
    pub(crate) is_start: bool,
}

/// A call that a report may be about.
struct Candidate {
    key: String,
    record: Option<Box<CallRecord>>,
    logged: Option<v1::LoggedCall>,
}

/// How well a call fits a report. The fields are in the order of preference.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CandidateRank {
    has_same_arguments: bool,
    /// Of equal running calls the oldest is taken: it makes no difference which has ended.
    running_since: Option<Reverse<u64>>,
    /// Of the others, the newest.
    index: u64,
}

impl Candidate {
    fn rank(&self, report: &HookReport) -> CandidateRank {
        let logged = self.logged.as_ref();
        let index = logged.map_or(0, |it| it.index);
        let is_running = logged.is_some_and(|it| it.state() == CallState::Open)
            && self.record.as_ref().is_some_and(|it| it.awaits_report());

        CandidateRank {
            has_same_arguments: !report.differs_from(&self.key),
            running_since: is_running.then_some(Reverse(index)),
            index,
        }
    }
}

impl HookReport {
    fn has_call_id(&self) -> bool {
        self.call.id.as_ref() != Some(&self.call.call_id)
    }

    /// Returns whether a request had other arguments. The ids of earlier releases do not tell.
    fn differs_from(&self, key: &str) -> bool {
        let (_, id) = key.rsplit_once('/').unwrap_or_default();
        self.has_arguments && !id.starts_with(&self.prefix) && !id.starts_with(&self.released_id)
    }
}

impl Authorizer {
    pub(crate) async fn report_hook(
        &self,
        report: &HookReport,
        mut outcome: OutcomeReport,
        caller: &Caller,
    ) -> Result<(), ApiError> {
        // Two reports of equal calls must not choose the same one.
        let _lock = if report.has_call_id() {
            None
        } else {
            self.report_locks.lock(&report.call.session).await
        };
        let Candidate {
            key,
            record,
            logged,
        } = match self.find_hooked(report, caller).await {
            // No hook is sent again. The ledger matches a second report with the first by its call id.
            Err(problem) if problem.error == ErrorCode::LedgerAway => {
                let call = self
                    .describe(report.call.clone(), caller)
                    .await
                    .ok_or(problem)?;
                let id = self
                    .sessions
                    .derived_id(&["unplaced", &call.key, &outcome.digest()])?;
                return self.outcomes.report_unasked(call, id, outcome).await;
            }
            found => found?,
        };

        let records = self.records_of(caller);
        let root = root(&report.call.session, &report.call.parent_session);
        let call_id = if report.has_call_id() {
            &report.call.call_id
        } else {
            key.rsplit_once('/').unwrap_or_default().1
        };
        let is_stopped = record.as_ref().is_some_and(|it| !it.may_run());
        let has_run = matches!(
            outcome.status,
            ReportedStatus::Succeeded | ReportedStatus::Unknown
        ) || outcome.error_type.starts_with(proofline_ledger::EXIT_CODE);
        // Telemetry takes a start for a success, so it has nothing to add to one.
        let is_final = if is_stopped {
            has_run
        } else {
            report.is_start || outcome.status != ReportedStatus::Unknown
        };

        // A start leaves an allowed call open. For any other, only an outcome shows that it ran.
        let mut stays_open = report.is_start && record.as_ref().is_some_and(|it| it.answer.go);
        if is_stopped && has_run {
            outcome.status = ReportedStatus::Succeeded;
        }

        if let Some(record) = record.filter(|_| report.differs_from(&key))
            && let Some(ran) = self.rewritten(report, &record, caller).await
        {
            let id = self.sessions.derived_id(&[
                REWRITTEN,
                &hex::encode(&record.intent.event_id),
                &report.prefix,
            ])?;
            if logged
                .as_ref()
                .is_none_or(|it| it.state() != CallState::Ended || self.sessions.shares_calls())
            {
                self.outcomes.report_unasked(ran, id, outcome).await?;
            }
            outcome = OutcomeReport::from_status(ReportedStatus::Cancelled, REWRITTEN.to_owned());
            stays_open = false;
        }

        if stays_open {
            self.outcomes.report_start(&key, outcome).await?;
        } else if self
            .outcomes
            .report_running(&key, logged.as_ref(), &mut outcome, false)
            .await?
            .is_none()
        {
            let call = self
                .describe(report.call.clone(), caller)
                .await
                .filter(|_| report.has_arguments)
                .and_then(|it| it.call);
            match self
                .outcomes
                .report_queued(&key, logged.as_ref(), call.as_deref(), outcome, false)
                .await
            {
                // An older log cannot tell a repeated report from another one.
                Err(it)
                    if it.error == ErrorCode::AlreadyReported
                        && (is_stopped || !self.sessions.shares_calls()) => {}
                reported => drop(reported?),
            }
        }

        // Once an outcome is noted, the call's telemetry is dropped.
        if is_final {
            self.storage
                .store
                .write_best_effort(vec![records.mark_ended(root, call_id)])
                .await;
        }
        Ok(())
    }

    /// Reports the end of a background command. A failure must not cost the hook its own record, and
    /// leaves the outcome unknown.
    pub(crate) async fn report_end(
        &self,
        report: &HookReport,
        mut outcome: OutcomeReport,
        caller: &Caller,
    ) {
        let reporting = async {
            let Candidate { key, logged, .. } = self.find_hooked(report, caller).await?;
            let logged = logged.as_ref();

            let running = self
                .outcomes
                .report_running(&key, logged, &mut outcome, false);
            if running.await?.is_none() {
                self.outcomes
                    .report_queued(&key, logged, None, outcome, false)
                    .await?;
            }
            Ok::<_, ApiError>(())
        };

        // Agents also report the end of tasks whose calls have ended, such as sub-agents.
        if let Err(problem) = reporting.await
            && problem.error != ErrorCode::AlreadyReported
        {
            tracing::warn!("cannot record the end of a task: {}", problem.message);
        }
    }

    /// The state in the log overrides the relay's own record, because another relay may have ended the relay's own call.
    async fn find_hooked(
        &self,
        report: &HookReport,
        caller: &Caller,
    ) -> Result<Candidate, ApiError> {
        let own = self.own_candidate(report, caller)?;
        let logged = match self
            .logged_candidates(
                report,
                caller,
                own.as_ref()
                    .is_some_and(|own| own.record.as_ref().is_none_or(|it| !it.is_held)),
            )
            .await
        {
            Err(_) if own.is_some() => Vec::new(),
            logged => logged?,
        };

        let own_index = own
            .as_ref()
            .and_then(|own| own.record.as_ref().filter(|it| it.awaits_report()))
            .map(|it| it.index());
        let is_own_unlisted = own_index.is_some_and(|index| {
            index.is_none()
                || !logged
                    .iter()
                    .any(|it| own.as_ref().is_some_and(|own| own.key == it.key))
        });

        let best = logged.into_iter().max_by_key(|it| it.rank(report));
        let found = match (own, best) {
            (Some(own), Some(best))
                if is_own_unlisted
                    && best.rank(report).running_since.is_none()
                    && !report.differs_from(&own.key) =>
            {
                Some(own)
            }
            (Some(own), Some(best))
                if report.differs_from(&best.key) && !report.differs_from(&own.key) =>
            {
                Some(own)
            }
            (own, best) => best.or(own),
        };

        // Without an id, nothing shows that a report repeats the last one.
        let has_ended = |it: &Candidate| {
            let is_logged = it
                .logged
                .as_ref()
                .is_some_and(|it| it.state() >= CallState::Ended);
            it.record
                .as_ref()
                .is_some_and(|it| it.answer.go && (is_logged || it.outcome.is_some()))
        };
        found
            .filter(|it| report.has_call_id() || !has_ended(it))
            .ok_or_else(|| self.logged.unknown_id(&report.prefix))
    }

    fn own_candidate(
        &self,
        report: &HookReport,
        caller: &Caller,
    ) -> Result<Option<Candidate>, Fault> {
        let own_id = report
            .call
            .id
            .as_ref()
            .filter(|_| report.has_call_id())
            .unwrap_or(&report.prefix);
        let mut keys = vec![
            request_id(caller, own_id),
            request_id(caller, &report.released_id),
        ];
        if let Some(key) = keys
            .iter()
            .find_map(|prefix| self.requests.first_running(prefix))
        {
            return Ok(Some(Candidate {
                record: CallRecord::read(&self.storage.store, &key)?,
                key,
                logged: None,
            }));
        }

        let records = self.records_of(caller);
        let root = root(&report.call.session, &report.call.parent_session);
        keys.extend(if report.has_call_id() {
            records
                .call(root, &report.call.call_id)?
                .filter(|it| it.is_hooked)
                .map(|it| it.request_key)
        } else {
            let newest = records
                .unmatched_calls(root)?
                .into_iter()
                .rfind(|it| it.call.id().starts_with(&report.prefix));
            newest.map(|it| request_id(caller, it.call.id()))
        });
        for key in keys {
            if let record @ Some(_) = CallRecord::read(&self.storage.store, &key)? {
                return Ok(Some(Candidate {
                    key,
                    record,
                    logged: None,
                }));
            }
        }
        Ok(None)
    }

    async fn logged_candidates(
        &self,
        report: &HookReport,
        caller: &Caller,
        has_fallback: bool,
    ) -> Result<Vec<Candidate>, ApiError> {
        let like = if report.has_call_id() {
            v1::ActionIntent {
                tool: Some(v1::Tool {
                    call_id: report.call.call_id.clone(),
                    ..Default::default()
                }),
                ..Default::default()
            }
        } else {
            let described = self
                .describe(
                    AuthorizationRequest {
                        call_id: String::new(),
                        ..report.call.clone()
                    },
                    caller,
                )
                .await;
            described
                .and_then(|it| action_of(&it.event).cloned())
                .unwrap_or_default()
        };
        let exact_key = request_id(caller, report.call.id.as_deref().unwrap_or_default());

        let deadline = if has_fallback {
            self.logged.brief_deadline()
        } else {
            self.logged.deadline()
        };
        let mut candidates = Vec::new();
        for logged in self
            .logged
            .for_hook(&exact_key, &report.call.session, like, deadline)
            .await?
        {
            let Some((record, _)) = record_of(&logged)? else {
                candidates.push(Candidate {
                    key: exact_key.clone(),
                    record: None,
                    logged: Some(logged),
                });
                continue;
            };
            let (key, owner, _) = request_of(&record.intent);
            if owner == caller.name() && (report.has_call_id() || !report.differs_from(key)) {
                // The relay's own record may have an outcome that is still on its way.
                let own = CallRecord::read(&self.storage.store, key)?
                    .filter(|own| own.intent.event_id == record.intent.event_id);
                candidates.push(Candidate {
                    key: key.to_owned(),
                    record: own.or(Some(record)),
                    logged: Some(logged),
                });
            }
        }
        Ok(candidates)
    }

    /// Returns what ran in place of a call. Agents add answers and defaults to the arguments of their
    /// own tools, so those count as another call only if a map reads them differently.
    async fn rewritten(
        &self,
        report: &HookReport,
        asked: &CallRecord,
        caller: &Caller,
    ) -> Option<PendingRequest> {
        let ran = self
            .describe(
                AuthorizationRequest {
                    id: None,
                    call_id: String::new(),
                    ..report.call.clone()
                },
                caller,
            )
            .await?;
        let reading = |it: &v1::ActionIntent| {
            (
                it.tool.as_ref().map(|tool| tool.name.clone()),
                it.outline.clone(),
                it.resources.clone(),
                it.amount_minor,
            )
        };
        let is_exact = report.call.arguments.get("command").is_some()
            || ran.call.as_ref().is_some_and(|call| !call.is_local);
        (is_exact || action_of(&ran.event).map(reading) != asked.action().map(reading))
            .then_some(ran)
    }

    /// Reads a call as its request was read. A failure must not cost the call its outcome.
    async fn describe(
        &self,
        call: AuthorizationRequest,
        caller: &Caller,
    ) -> Option<PendingRequest> {
        let describing = async {
            self.sessions
                .recall_briefly(caller, &call.session, &call.parent_session, true)
                .await?;
            let mut request = ValidRequest::new(call, caller, self.logged.brief_deadline())?;
            let mut classified = self.intents.classify(&mut request).await?;
            let mut intent = self.intents.redact(&request, &mut classified)?;
            let targets = self
                .intents
                .trace_targets(&request, &classified, &mut intent)
                .await?;
            Ok::<_, ApiError>(self.intents.pending_request(
                request,
                &classified,
                intent,
                targets,
            )?)
        };
        Box::pin(describing)
            .await
            .inspect_err(|problem| {
                tracing::warn!("cannot read a reported call: {}", problem.message)
            })
            .ok()
    }
}
