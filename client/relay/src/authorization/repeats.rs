//! Requests that have had an answer before, from this relay or another.
//!
//! Invariant: a permission is repeated only while its call is open and nothing stops it. An older log
//! cannot say that, so there a caller's retry gets the first answer.

use proofline_proto::v1::{CallState, RequestKind};
use tokio::time::{Instant, timeout_at};

use super::{
    Authorizer,
    logged::record_of,
    messages,
    open_requests::{RequestLookup, RequestState},
    pending::PendingRequest,
};
use crate::{
    identity::caller::Caller,
    protocol::{
        request::TokenRecipient,
        response::{ApiError, AuthorizationResponse},
    },
    recording::event::request_id,
};

/// Whether the id of a call that has ended may name a new one, as the ids of hooks do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdReuse {
    Allowed,
    Forbidden,
}

impl Authorizer {
    /// Compares what the relay has under a key with the ledger. If the id may be reused, a call that
    /// has ended is no longer found, so that the request is judged as a new one.
    pub(super) async fn recheck(
        &self,
        key: &str,
        found: RequestLookup,
        reuse: IdReuse,
        deadline: Instant,
    ) -> Result<RequestLookup, ApiError> {
        let is_reusable = reuse == IdReuse::Allowed;
        let (mut record, mut has_ended) = match &found {
            RequestLookup::Completed(record) => (
                record.clone(),
                record.outcome.is_some() || (record.answer.go && !record.has_failed_open()),
            ),
            RequestLookup::Open(open) => {
                match timeout_at(deadline, open.state.lock()).await.as_deref() {
                    Ok(RequestState::Running(running)) => (running.record.clone(), false),
                    _ => return Ok(RequestLookup::Open(open.clone())),
                }
            }
            RequestLookup::NotFound => return Ok(found),
        };

        if !has_ended && (record.may_run() || is_reusable) && !record.intent.self_test {
            let is_needed = record.may_run() && !record.has_failed_open();
            let deadline = if is_needed {
                deadline
            } else {
                deadline.min(self.logged.brief_deadline())
            };
            match self.logged.by_key(RequestKind::Call, key, deadline).await {
                Ok(Some(logged)) if logged.stopped && record.may_run() => {
                    record.answer = messages::stopped_since(&record.answer);
                    return Ok(RequestLookup::Completed(record));
                }
                Ok(Some(logged)) => {
                    let is_replaced =
                        is_reusable && record.index().is_some_and(|index| index < logged.index);
                    has_ended = is_replaced || logged.state() > CallState::Undelivered;
                }
                Err(problem) if is_needed => return Err(problem),
                Ok(None) | Err(_) => (),
            }
        }
        if !has_ended {
            return Ok(found);
        }

        if let RequestLookup::Open(open) = &found {
            self.outcomes
                .release(key, &mut *open.state.lock().await)
                .await?;
        }
        if is_reusable {
            Ok(RequestLookup::NotFound)
        } else if record.may_run() && self.sessions.shares_calls() {
            Err(ApiError::ended(&record.answer.id))
        } else {
            Ok(found)
        }
    }

    /// Continues a request of which only the ledger knows, and returns its response.
    pub(super) async fn take_over(
        &self,
        id: &str,
        caller: &Caller,
        recipient: TokenRecipient,
    ) -> Result<AuthorizationResponse, ApiError> {
        let deadline = self.logged.deadline();
        let logged = self
            .logged
            .by_key(RequestKind::Call, &request_id(caller, id), deadline)
            .await?;
        let logged = logged
            .filter(|it| it.state() != CallState::Undelivered)
            .ok_or_else(|| self.logged.unknown_id(id))?;
        let (mut record, _) = record_of(&logged)?.ok_or_else(|| ApiError::ended(id))?;
        self.sessions
            .recall(caller, record.session(), "", deadline)
            .await?;

        // Only a commit gives a permission.
        if record.answer.go && logged.state() == CallState::Open {
            if let Some(request) = &mut record.intent.request {
                request.set_kind(RequestKind::Call);
            }
            return self
                .decide(
                    PendingRequest::from_record(&record, None),
                    RequestLookup::NotFound,
                    recipient,
                    deadline,
                )
                .await;
        }
        self.verdicts
            .adopt(PendingRequest::from_record(&record, None), &logged)
            .await?
            .answer()
    }
}
