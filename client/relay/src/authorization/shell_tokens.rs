//! Access tokens for the programs that a shell call starts.
//!
//! The rule: a program gets a token only while its call is allowed and open, and only with the scopes
//! that the signed map gives to what the rules or an approver saw. The intent's tags say which.
//!
//! 1. The guard gets a *ticket* with the verdict. It names the call and an expiry, and has a MAC under
//!    the tenant's key. So no relay stores it, and each can check it.
//! 2. A program shows the ticket. The relay reads the call from the log, and proposes it again with a
//!    token request.
//! 3. In that commit the ledger checks that the call is open and not contained, and grants the token.
//!
//! For example, the rules allow `sh tidy.sh` as ordinary work. Its `kubectl delete` gets a token with
//! the reading scopes, and Kubernetes refuses the deletion.

use std::{sync::Arc, time::Duration};

use base64::prelude::*;
use proofline_client::{Permit, Proposal, ProposalResult, Proposer};
use proofline_proto::{
    feature::Feature,
    relayed::{SHELL_READ, SHELL_WRITE},
    v1::{self, CallState, RequestKind},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::{
    Dependencies,
    logged::{LoggedCalls, record_of},
    messages,
};
use crate::{
    clock::now_s,
    delivery::registration::Registration,
    identity::caller::Caller,
    issuing::{Grant, TokenIssuer},
    policy::Policy,
    protocol::response::{AccessToken, ApiError, AuthorizationResponse, ErrorCode},
    recording::event::request_id,
    sessions::call_record::{CallRecord, action_of},
    storage::{TenantStorage, fault::Fault},
};

/// A ticket has the form of a JWT, so that the privacy filter redacts it.
const HEADER: &str = r#"{"typ":"proofline-ticket"}"#;
/// Longer than an election.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct Ticket {
    tenant: String,
    /// The key of the call's request.
    key: String,
    /// The entry that allowed the call.
    index: u64,
    exp: u64,
}

/// The response to a ticket.
#[derive(Serialize)]
pub(crate) struct ShellToken {
    token: AccessToken,
    /// As RFC 3339 writes it.
    expires: String,
}

/// Issues one tenant's tickets, and exchanges them for tokens.
#[derive(Debug)]
pub(crate) struct ShellTokens {
    registration: Arc<Registration>,
    storage: TenantStorage,
    policy: Arc<Policy>,
    issuer: Arc<TokenIssuer>,
    logged: LoggedCalls,
}

impl ShellTokens {
    pub(crate) fn new(tenant: &Dependencies) -> Self {
        Self {
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
            policy: Arc::clone(&tenant.policy),
            issuer: Arc::clone(&tenant.issuer),
            logged: LoggedCalls::new(tenant),
        }
    }

    /// Returns the tenant that a ticket names. Nothing is verified yet.
    pub(crate) fn tenant_of(ticket: &str) -> Option<String> {
        Some(Ticket::unverified(ticket)?.tenant)
    }

    /// Returns the audiences for which the shell of a caller's agent gets tokens.
    pub(crate) fn audiences(&self, caller: &Caller) -> Vec<String> {
        let tools = &self.policy.maps.active().tools;
        let agent = caller.agent(None).ok();
        agent.map_or_else(Vec::new, |it| tools.shell_audiences(&it.agent_id))
    }

    /// Returns the ticket of a shell call; `None` unless the ledger has allowed it, and it may get a
    /// token.
    pub(crate) fn ticket(
        &self,
        answer: &AuthorizationResponse,
        caller: &Caller,
    ) -> Result<Option<String>, Fault> {
        let index = answer.index.as_ref().and_then(|it| it.parse().ok());
        let Some(index) = index.filter(|_| answer.go && !self.audiences(caller).is_empty()) else {
            return Ok(None);
        };

        let ticket = Ticket {
            tenant: self.registration.tenant_id().to_owned(),
            key: request_id(caller, &answer.id),
            index,
            exp: now_s().saturating_add(self.registration.config.outcome_within_s),
        };
        self.sign(&ticket).map(Some)
    }

    pub(crate) async fn exchange(
        &self,
        ticket: &str,
        audience: &str,
        proposer: &Proposer,
    ) -> Result<ShellToken, ApiError> {
        let ticket = self.verify(ticket)?;
        let maps = self.policy.maps.active();
        if !Feature::ShellTokens.is_in(maps.apply_version) {
            return Err(refusal(NEEDS_UPGRADE));
        }

        let deadline = Instant::now() + TIMEOUT;
        let (mut event, is_approved) = self.open_call(&ticket, deadline).await?;
        let may_write = action_of(&event)
            .is_some_and(|call| call.writing_audiences(is_approved).any(|it| it == audience));
        let policy = maps
            .tools
            .shell_token(audience, may_write)
            .ok_or_else(|| refusal(format!("no tool map has a [shell_token] for {audience:?}")))?;

        let request = self.issuer.request_under(policy, &maps, &event);
        event.token_request = Some(request.map_err(refusal)?);
        let protocol = if may_write { SHELL_WRITE } else { SHELL_READ };
        protocol.clone_into(&mut event.correlation.get_or_insert_default().protocol);

        let permit = propose(proposer, &event, deadline).await?;
        let grant = Grant::under(Some(policy), &event, permit.decided(), &maps);
        // The hook reports the call's outcome. The lane may be busy, so nobody waits for this.
        drop(tokio::spawn(permit.release()));

        let grant = grant.map_err(refusal)?;
        Ok(ShellToken {
            token: self.issuer.sign(&grant).map_err(refusal)?,
            expires: grant.expiry(),
        })
    }

    /// Returns the ticket's call as a report that repeats it, and whether a second person has approved
    /// this very call.
    async fn open_call(
        &self,
        ticket: &Ticket,
        deadline: Instant,
    ) -> Result<(v1::Event, bool), ApiError> {
        if ticket.exp <= now_s() {
            return Err(ended());
        }

        let own = CallRecord::read(&self.storage.store, &ticket.key)?;
        let logged = self.logged.by_key(RequestKind::Call, &ticket.key, deadline);
        let logged = logged.await?;
        let open = logged.filter(|it| it.state() == CallState::Open && it.index <= ticket.index);
        let open = open.ok_or_else(ended)?;

        // This relay may have an outcome that is still on its way. That of an earlier call with the
        // same id does not count.
        let own = own.filter(|it| it.index().is_none_or(|index| index >= open.index));
        if own.is_some_and(|it| it.outcome.is_some()) {
            return Err(ended());
        }
        let (record, decision) = record_of(&open)?.ok_or_else(ended)?;
        let mut findings = decision.receipt.findings.iter();
        let is_approved = findings.any(|it| it.kind() == v1::FindingKind::Approved);

        // As a reusable id, it would begin a new call if this one has just ended. Without a memory,
        // it does not count as another relay's part of the session.
        let mut event = v1::Event {
            collector_memory: None,
            payloads: Vec::new(),
            ..record.intent
        };
        let request = event.request.get_or_insert_default();
        request.set_kind(RequestKind::Call);
        Ok((event, is_approved))
    }

    fn sign(&self, ticket: &Ticket) -> Result<String, Fault> {
        let body = serde_json::to_string(ticket).expect("a ticket has only texts and numbers");
        let policy = &self.storage.content.policy;
        let mac = policy.keyed_digest(self.registration.tenant_id(), &["shell ticket", &body])?;

        let parts = [HEADER.as_bytes(), body.as_bytes(), &mac];
        Ok(parts.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it)).join("."))
    }

    fn verify(&self, text: &str) -> Result<Ticket, ApiError> {
        let ticket = Ticket::unverified(text).ok_or_else(ApiError::unknown_ticket)?;

        // Comparing digests does not reveal how much of the MAC was right.
        let is_genuine = Sha256::digest(self.sign(&ticket)?) == Sha256::digest(text);
        is_genuine
            .then_some(ticket)
            .ok_or_else(ApiError::unknown_ticket)
    }
}

impl Ticket {
    fn unverified(text: &str) -> Option<Self> {
        let body = BASE64_URL_SAFE_NO_PAD.decode(text.split('.').nth(1)?);
        serde_json::from_slice(&body.ok()?).ok()
    }
}

async fn propose(
    proposer: &Proposer,
    event: &v1::Event,
    deadline: Instant,
) -> Result<Permit, ApiError> {
    let proposal = Proposal::new(event.clone())
        .map_err(|error| refusal(error.to_string()))?
        .filtered(None)
        .within(deadline.saturating_duration_since(Instant::now()))
        .reported_elsewhere(TIMEOUT);

    match proposer.propose(&proposal).await {
        Ok(ProposalResult::Allowed(permit)) => Ok(permit),
        Ok(ProposalResult::Rejected(_)) => Err(ended()),
        Ok(
            ProposalResult::Denied(decision)
            | ProposalResult::ApprovalNeeded(decision)
            | ProposalResult::StepUpNeeded(decision),
        ) => Err(refusal(messages::denied("", &decision).message)),
        Err(error) => Err(ApiError::unreachable(format!(
            "the ledger has granted no token in time ({error})"
        ))),
    }
}

fn refusal(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotAllowed, why)
}

fn ended() -> ApiError {
    let why = "the call or its session has ended, or it has run for longer than `outcome_within_s`";
    ApiError::new(ErrorCode::AlreadyReported, why)
}

const NEEDS_UPGRADE: &str =
    "tokens for shells need apply version 6: run `proofline cluster upgrade`";
