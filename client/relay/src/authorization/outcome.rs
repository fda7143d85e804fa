//! The end of a call: its outcome is reported, read by the tool map and remembered, or it times
//! out.
//!
//! Invariant: an outcome is on disk before its report is acknowledged, and reaches the log once.

mod expiry;
mod queued;
mod result;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proofline_client::{AppendError, CallError, Permit, outcome_event};
use proofline_proto::{feature::Feature, v1};

use super::{
    dependencies::Dependencies,
    logged::{LoggedCalls, logged_fingerprint},
    messages,
    open_requests::{OpenRequests, RequestLookup, RequestState, RunningCall, outcome_deadline},
    pending::session_id,
    stored_outcomes::stored_outcome,
};
use crate::{
    delivery::registration::Registration,
    identity::caller::Caller,
    policy::Policy,
    protocol::{
        request::OutcomeReport,
        response::{ApiError, Durability, ErrorCode, Verdict},
    },
    recording::{event::request_id, queue::EventQueue},
    sessions::{
        Sessions,
        call_record::{CallRecord, request_of},
        judged_calls::VIA_HOOK,
    },
    storage::{TenantStorage, fault::Fault},
};

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a report waits for its commit if the session's next call may go to another relay.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Follows one tenant's calls from their verdict to their outcome.
#[derive(Debug)]
pub(crate) struct OutcomeRecorder {
    requests: Arc<OpenRequests>,
    registration: Arc<Registration>,
    storage: TenantStorage,
    policy: Arc<Policy>,
    sessions: Arc<Sessions>,
    queue: Arc<EventQueue>,
    logged: LoggedCalls,
    /// When a result last went unread, and the warning about it.
    last_unread: Mutex<Option<(u64, String)>>,
}

impl OutcomeRecorder {
    pub(super) fn new(tenant: &Dependencies, requests: &Arc<OpenRequests>) -> Self {
        Self {
            requests: Arc::clone(requests),
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
            policy: Arc::clone(&tenant.policy),
            sessions: Arc::clone(&tenant.sessions),
            queue: Arc::clone(&tenant.queue),
            logged: LoggedCalls::new(tenant),
            last_unread: Mutex::default(),
        }
    }

    /// Reports the outcome of a call, which is on disk on return. With `wait` it makes one attempt
    /// to get it into the log.
    ///
    /// An outcome is accepted even if the queue is full or the disk is down to its reserve, which
    /// is kept for this.
    pub(crate) async fn report(
        &self,
        id: &str,
        caller: &Caller,
        mut report: OutcomeReport,
        wait: bool,
    ) -> Result<Durability, ApiError> {
        let key = request_id(caller, id);
        if let Some(durability) = self.report_running(&key, None, &mut report, wait).await? {
            return Ok(durability);
        }

        // Another relay may have given the verdict, used the approval or taken the outcome.
        let own = CallRecord::read(&self.storage.store, &key)?;
        let is_final = own
            .as_ref()
            .is_some_and(|it| matches!(it.answer.verdict, Verdict::Allow | Verdict::Deny));
        let deadline = if is_final {
            self.logged.brief_deadline()
        } else {
            self.logged.deadline()
        };
        let logged = match self
            .logged
            .by_key(v1::RequestKind::Call, &key, deadline)
            .await
        {
            Err(_) if own.is_some() => None,
            logged => logged?,
        };
        self.report_queued(&key, logged.as_ref(), None, report, wait)
            .await
    }

    /// Returns `None`, and leaves the report as it is, unless the call is running on this relay.
    pub(super) async fn report_running(
        &self,
        key: &str,
        logged: Option<&v1::LoggedCall>,
        report: &mut OutcomeReport,
        wait: bool,
    ) -> Result<Option<Durability>, ApiError> {
        let RequestLookup::Open(open) = self.requests.find(key)? else {
            return Ok(None);
        };
        let mut state = open.state.lock().await;
        let RequestState::Running(running) = &*state else {
            return Ok(None);
        };
        if logged.is_some_and(|logged| has_ended_elsewhere(&running.record, logged)) {
            self.release(key, &mut state).await?;
            return Ok(None);
        }

        // An outcome takes the way of its intent. After a crash, `resume` gives a lane the outcome from
        // this record.
        let mut record = running.record.clone();
        let (outcome, commitment) = self
            .read_report(&mut record, running.call.as_deref(), report)
            .await?;
        let tree = self
            .sessions
            .tree(request_of(&record.intent).1, record.session())?;
        if running.permit.is_some() {
            self.storage.store.write(vec![record.write(key)]).await?;
        } else {
            let event = outcome_event(
                record.intent.clone(),
                outcome.clone(),
                Vec::from_iter(commitment.clone()),
            );
            self.queue
                .enqueue(&[event], vec![record.write(key)])
                .await?;
        }

        self.sessions.memory().forget_call(&tree.key, key);
        self.requests.close(key);
        let Some(permit) = state.end() else {
            return Ok(Some(Durability::OnDisk));
        };
        let mut permit = commitment.into_iter().fold(permit, Permit::with_payload);
        if Feature::LaneListings.is_in(self.policy.maps.active().apply_version) {
            permit = permit.with_stored_outcome();
        }

        // Until the commit, a repeat on another relay would share the call's approval.
        let was_approved = permit
            .decided()
            .receipt
            .findings
            .iter()
            .any(|it| it.kind() == v1::FindingKind::Approved);
        let delivery = self.requests.outcomes.report(&tree.key, permit, outcome);
        let delivery = async {
            match delivery.await {
                Ok(Err(error)) => rejection_of(error).map_or(Ok(false), Err),
                delivered => Ok(delivered.is_ok()),
            }
        };
        let is_urgent = tree.state.is_partial || was_approved;
        self.acknowledge(delivery, wait, is_urgent).await.map(Some)
    }

    /// Leaves a call open whose command has moved to the background. If another relay allowed it,
    /// that one ends it in time.
    pub(super) async fn report_start(
        &self,
        key: &str,
        mut report: OutcomeReport,
    ) -> Result<(), ApiError> {
        let RequestLookup::Open(open) = self.requests.find(key)? else {
            return Ok(());
        };
        let RequestState::Running(running) = &mut *open.state.lock().await else {
            return Ok(());
        };

        self.remember_result(&running.record, running.call.as_deref(), &mut report)
            .await?;
        running.record.is_background = true;
        self.storage
            .store
            .write(vec![running.record.write(key)])
            .await?;

        running.result.mark_received();
        running.deadline = outcome_deadline(&self.registration.config);
        Ok(())
    }

    /// Only the log orders the events of two relays, so an outcome that `is_urgent` gets a moment to be
    /// committed.
    async fn acknowledge(
        &self,
        delivery: impl Future<Output = Result<bool, ApiError>>,
        wait: bool,
        is_urgent: bool,
    ) -> Result<Durability, ApiError> {
        if wait {
            if delivery.await? {
                return Ok(Durability::InLog);
            }
        } else if is_urgent && self.queue.is_delivering() {
            let _ = tokio::time::timeout(COMMIT_TIMEOUT, delivery).await;
        }
        Ok(Durability::OnDisk)
    }

    /// Ends a running call whose outcome another relay has taken.
    pub(super) async fn release(&self, key: &str, state: &mut RequestState) -> Result<(), Fault> {
        let RequestState::Running(RunningCall { record, result, .. }) = &*state else {
            return Ok(());
        };
        self.sessions
            .mark(
                request_of(&record.intent).1,
                record.session(),
                result.if_lost,
            )
            .await?;

        // The lane may be busy. If the release is lost, the next process repeats it.
        self.requests.close(key);
        drop(state.end().map(|permit| tokio::spawn(permit.release())));
        Ok(())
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
        let RequestLookup::Open(open) = self.requests.find(&request_id(caller, id))? else {
            return Ok(false);
        };

        let session = match &mut *open.state.lock().await {
            RequestState::Running(running) => {
                running.deadline = outcome_deadline(&self.registration.config);
                running.record.session().to_owned()
            }
            _ => return Ok(false),
        };

        Ok(self.is_uncontained(&session, server).await?)
    }

    /// Resumes the calls that had been allowed when the relay stopped.
    pub(crate) async fn resume(&self, unfinished: Vec<(v1::Event, Permit)>) -> Result<(), Fault> {
        for (intent, permit) in unfinished {
            let Some((outcome, result)) = stored_outcome(&self.storage.store, &intent)? else {
                self.reopen(&intent, permit).await?;
                continue;
            };

            let (_, caller, _) = request_of(&intent);
            let tree = self.sessions.tree(caller, session_id(&intent))?;
            let permit = result.into_iter().fold(permit, Permit::with_payload);
            drop(self.requests.outcomes.report(&tree.key, permit, outcome));
        }
        Ok(())
    }

    /// Opens the request of a call that may still be running.
    async fn reopen(&self, intent: &v1::Event, permit: Permit) -> Result<(), Fault> {
        let (key, caller, id) = request_of(intent);
        let mut record = CallRecord::new(
            logged_fingerprint(intent),
            intent.clone(),
            messages::allowed(id, permit.decided()),
        );
        if let Some(stored) = CallRecord::read(&self.storage.store, key)? {
            record.fingerprint = stored.fingerprint;

            // A crash may have left the record of an earlier attempt.
            let is_held = matches!(
                stored.answer.verdict,
                Verdict::RequireApproval | Verdict::StepUp
            );
            if !is_held
                && (stored.intent.event_id.is_empty() || stored.intent.event_id == intent.event_id)
            {
                (record.answer, record.grant) = (stored.answer, stored.grant);
                record.is_background = stored.is_background;
            }
        }

        let tree = self.sessions.tree(caller, session_id(intent))?;
        let call = self.sessions.memory().call(&tree.key, key).await;
        let mut result = self.sessions.missing_results.begin(&tree, call.as_deref());
        if record.is_background {
            result.mark_received();
        }

        let running = RunningCall {
            record,
            permit: Some(Box::new(permit)),
            deadline: outcome_deadline(&self.registration.config),
            call: None,
            result,
        };
        self.requests.open(
            key,
            running.record.fingerprint,
            RequestState::Running(running),
        );
        Ok(())
    }

    /// Returns whether a node confirms that neither a session nor a server is contained.
    async fn is_uncontained(&self, session: &str, server: &str) -> Result<bool, Fault> {
        let tenant_id = self.registration.tenant_id();
        let session = self.storage.content.privacy.pseudonym(tenant_id, session)?;

        let targets: Vec<_> = [
            (v1::TargetKind::Session, session),
            (v1::TargetKind::Server, server.to_owned()),
        ]
        .into_iter()
        .filter(|(_, id)| !id.is_empty())
        .map(|(kind, id)| v1::Target {
            kind: kind.into(),
            tenant_id: tenant_id.to_owned(),
            id,
        })
        .collect();

        // The node must have every entry that this relay has seen, or it could miss a containment.
        let log_size = self.queue.progress().log_size();
        let request = self
            .registration
            .client
            .containment_statuses(tenant_id, &targets, log_size);
        let Ok(Ok(statuses)) = tokio::time::timeout(STATUS_TIMEOUT, request).await else {
            return Ok(false);
        };

        Ok(statuses
            .iter()
            .all(|status| status.containments.is_empty() && !status.too_wide))
    }
}

/// Returns the answer to a report that the ledger has rejected. After any other error the lane retries.
fn rejection_of(error: AppendError) -> Option<ApiError> {
    let AppendError::Call(CallError::Refused(mut refusal)) = error else {
        return None;
    };
    Some(ApiError {
        index: Some(refusal.values.remove("rejection_index")?),
        ..ApiError::new(ErrorCode::Rejected, refusal.message)
    })
}

/// A later call under the same id begins only after the earlier one has ended.
fn has_ended_elsewhere(record: &CallRecord, logged: &v1::LoggedCall) -> bool {
    let is_reused =
        record.via() == VIA_HOOK && record.index().is_some_and(|index| index < logged.index);
    !record.has_failed_open() && (is_reused || logged.outcome_index != 0)
}
