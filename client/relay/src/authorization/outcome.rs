//! The end of a call: its outcome is reported, read by the tool map and remembered, or it times
//! out.
//!
//! Invariant: an outcome is on disk before its report is acknowledged, and reaches the log once.

mod expiry;
mod result;
mod stopped;

use std::{sync::Arc, time::Duration};

use proofline_client::{Permit, outcome_event};
use proofline_proto::{feature::Feature, v1};
use prost::Message as _;

use self::result::EndedCall;
use super::{
    dependencies::Dependencies,
    idempotency::{self, IdempotencyRecord, stored_outcome},
    messages,
    open_requests::{
        Authorization, OpenRequests, RequestLookup, RequestState, RunningCall, outcome_deadline,
    },
    pending::session_id,
};
use crate::{
    delivery::registration::Registration,
    identity::caller::Caller,
    policy::Policy,
    protocol::{
        request::OutcomeReport,
        response::{ApiError, AuthorizationResponse, Durability, Verdict},
    },
    recording::{
        event::{fingerprint, request_id},
        queue::EventQueue,
    },
    sessions::Sessions,
    storage::{TenantStorage, fault::Fault},
};

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Follows one tenant's calls from their verdict to their outcome.
#[derive(Debug)]
pub(crate) struct OutcomeRecorder {
    requests: Arc<OpenRequests>,
    registration: Arc<Registration>,
    storage: TenantStorage,
    policy: Arc<Policy>,
    sessions: Arc<Sessions>,
    queue: Arc<EventQueue>,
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
        let digest = idempotency::digest(&report);

        let RequestLookup::Open(open) = self.requests.find(&key)? else {
            return self.report_not_running(id, caller, report, wait).await;
        };
        let mut state = open.state.lock().await;
        let RequestState::Running(answer, running) = &*state else {
            drop(state);
            return self.report_not_running(id, caller, report, wait).await;
        };
        let answer = answer.clone();

        // The session's next call may use this result, so it is remembered before the report is
        // acknowledged.
        let result = report.take_result();
        let ended = EndedCall {
            key: &key,
            answer: &answer,
            session: &running.session,
            event_id: running.event_id(),
            call: running.call.as_deref(),
            payment: &running.payment,
        };
        let mut update = self.sessions.update(caller.name());
        let mut outcome = self
            .read_result(&mut update, ended, &report, result.as_ref())
            .await?;
        outcome.intent_event_id = running.event_id();
        let tree = update.tree(&running.session)?;
        update.commit().await?;

        let result = result.as_ref().map(|result| &result.value);
        let commitment = self.storage.content.push_result(caller.name(), result)?;
        let record = IdempotencyRecord {
            outcome: Some((digest, outcome.encode_to_vec())),
            result: commitment.as_ref().map(v1::Commitment::encode_to_vec),
            ..IdempotencyRecord::new(open.fingerprint, answer.clone())
        };

        // An outcome takes the way of its intent. After a crash, `resume` gives a lane the outcome
        // from this record.
        match &running.authorization {
            Authorization::Permit(_) => record.store(&self.storage.store, key.clone()).await?,
            Authorization::FailOpen(intent) => {
                let payloads = commitment.iter().cloned().collect();
                let event = outcome_event((**intent).clone(), outcome.clone(), payloads);
                self.queue
                    .enqueue(&[event], vec![record.write(key.clone())])
                    .await?;
            }
        }

        self.sessions.memory().forget_call(&tree.key, &key);
        self.requests.close(&key);
        let Some(permit) = state.complete(answer) else {
            return Ok(Durability::OnDisk);
        };

        let mut permit = commitment.into_iter().fold(permit, Permit::with_payload);
        if Feature::LaneListings.is_in(self.policy.maps.active().apply_version) {
            permit = permit.with_stored_outcome();
        }
        let delivery = self.requests.outcomes.report(&tree.key, permit, outcome);

        if wait && matches!(delivery.await, Ok(Ok(()))) {
            return Ok(Durability::InLog);
        }
        Ok(Durability::OnDisk)
    }

    /// Returns the id of the oldest running call whose id has this prefix. Such ids end in their
    /// time.
    pub(crate) fn oldest_running_call(&self, prefix: &str, caller: &Caller) -> Option<String> {
        let key = self.requests.first_running(&request_id(caller, prefix))?;
        key.strip_prefix(&request_id(caller, "")).map(str::to_owned)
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
            RequestState::Running(_, running) => {
                running.deadline = outcome_deadline(&self.registration.config);
                running.session.clone()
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
        let record = IdempotencyRecord::read(&self.storage.store, key)?;
        let fingerprint = record
            .as_ref()
            .map_or_else(|| fingerprint(intent), |record| record.fingerprint);

        // A crash may have left the answer of the attempt before the approval or the sign-in.
        let is_final = |answer: &AuthorizationResponse| {
            !matches!(answer.verdict, Verdict::RequireApproval | Verdict::StepUp)
        };
        let (answer, grant) = record.map(|record| (record.answer, record.grant)).unzip();
        let answer = answer
            .filter(is_final)
            .unwrap_or_else(|| messages::allowed(id, permit.decided()));

        let tree = self.sessions.tree(caller, session_id(intent))?;
        let call = self.sessions.memory().call(&tree.key, key).await;
        let result = self.sessions.missing_results.begin(&tree, call.as_deref());
        let mut running = RunningCall::new(
            Authorization::Permit(permit),
            intent,
            (None, result),
            &self.registration.config,
        );
        running.grant = grant.flatten();

        self.requests
            .open(key, fingerprint, RequestState::Running(answer, running));
        Ok(())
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
        let record = IdempotencyRecord::read(&self.storage.store, &key)?
            .ok_or_else(|| ApiError::unknown_id(id))?;

        if record.answer.go {
            record.check_repeated_outcome(&idempotency::digest(&report))?;
            return Ok(Durability::OnDisk);
        }

        self.report_stopped(&key, caller, &record, report).await?;
        if wait && self.queue.wait_until_delivered().await {
            return Ok(Durability::InLog);
        }
        Ok(Durability::OnDisk)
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
        let Ok(Ok(Some(statuses))) = tokio::time::timeout(STATUS_TIMEOUT, request).await else {
            return Ok(false);
        };

        Ok(statuses
            .iter()
            .all(|status| status.containments.is_empty() && !status.too_wide))
    }
}

/// Returns the key of an intent's request, and its parts: the caller and the id.
fn request_of(intent: &v1::Event) -> (&str, &str, &str) {
    let key = intent
        .correlation
        .as_ref()
        .map_or("", |correlation| &correlation.request_id);
    let (caller, id) = key.rsplit_once('/').unwrap_or_default();
    (key, caller, id)
}
