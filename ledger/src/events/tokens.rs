//! Grants access tokens, in the same commit as the verdict. The collector signs them.
//!
//! Invariants: only an ALLOW under enforced rules grants one, and a call gets at most one, however
//! many reports or retries it has. A shell call is the exception: its programs ask while it runs, and
//! each gets a new token.

use crate::state::Tx;
use proofline_proto::v1::{self, TokenRefusal, Verdict, event::Body};
use proofline_proto::{feature::Feature, units::SECOND_NS};

use super::running_calls::{CallCheck, RunningCall, is_contained};
use crate::commands::token_keys;
use crate::crypto::hash::Hash;
use crate::events::decision::MORE_FINDINGS;
use crate::events::facts::{Observation, calls::EarlierToken};
use crate::model::event::{is_for_shell_token, is_unasked};
use crate::state::{Ledger, live_tokens};
use crate::storage::store::StoreFault;
use crate::storage::writes::WriteSet;

/// Answers the token request of an allowed intent.
pub(super) fn grant(
    tx: &mut Tx<'_, '_>,
    collector_id: &str,
    event: &v1::Event,
    decision: &v1::Decision,
    observed: &Observation<'_>,
) -> Result<Option<Box<v1::TokenGrant>>, StoreFault> {
    let Some(request) = &event.token_request else {
        return Ok(None);
    };
    if decision.verdict() != Verdict::Allow || is_unasked(event) {
        return Ok(None);
    }

    let first = observed.first.as_ref();
    let is_running = first.is_some_and(|first| first.is_permitted_request);
    let earlier = first.and_then(|first| first.token.as_ref());
    let grant = if let Some(refusal) = refusal_by_rules(tx.ledger, request, decision) {
        refused(refusal)
    } else if !token_keys::is_registered(
        tx.writes,
        &event.tenant_id,
        collector_id,
        &request.key_id,
    )? {
        refused(TokenRefusal::UnknownKey)
    } else if is_for_shell_token(event, tx.ledger.log.version) && !is_running {
        refused(TokenRefusal::Expired)
    } else if let Some(refusal) = refusal_to_continue(tx.ledger, tx.writes, observed)? {
        refused(refusal)
    } else if let Some(earlier) = earlier {
        repeated(tx.ledger, tx.writes, event, request, earlier)?
    } else {
        let grant = new_grant(tx.ledger, event, request, decision);
        if Feature::RunningCalls.is_in(tx.ledger.log.version) {
            live_tokens::add(tx.writes, &event.tenant_id, &grant)?;
        }
        grant
    };
    Ok(Some(Box::new(grant)))
}

/// Checks a call that an earlier entry has allowed.
fn refusal_to_continue(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    observed: &Observation<'_>,
) -> Result<Option<TokenRefusal>, StoreFault> {
    let Some(first) = &observed.first else {
        return Ok(None);
    };
    let allowed = first.decision.as_ref().filter(|it| {
        it.verdict() == Verdict::Allow && Feature::RunningCalls.is_in(ledger.log.version)
    });
    let Some(allowed) = allowed else {
        return Ok(None);
    };

    let call = RunningCall {
        event: observed.event,
        index: ledger.log.next(),
        first_report: first.index,
        approval_index: allowed.relations.as_ref().map_or(0, |it| it.approval_index),
        token: None,
    };
    CallCheck::in_apply(ledger, writes).refusal(call)
}

fn refusal_by_rules(
    ledger: &Ledger,
    request: &v1::TokenRequest,
    decision: &v1::Decision,
) -> Option<TokenRefusal> {
    let Some(rules) = ledger.rules.as_ref().filter(|rules| rules.enforces_any()) else {
        return Some(TokenRefusal::NotEnforced);
    };

    // A finding that was left out may have been of an observing rule.
    let mut findings = decision.findings.iter();
    if findings.any(|finding| rules.would_have_stopped(finding))
        || decision.has_built_in(MORE_FINDINGS)
    {
        return Some(TokenRefusal::WouldBeStopped);
    }

    let is_current = |digest: &Hash| digest.0.as_slice() == request.tool_maps_digest;
    (!ledger.tool_maps.as_ref().is_some_and(is_current)).then_some(TokenRefusal::OtherToolMaps)
}

/// The index makes the id unique in this ledger, and the event's id across ledgers.
fn new_grant(
    ledger: &Ledger,
    event: &v1::Event,
    request: &v1::TokenRequest,
    decision: &v1::Decision,
) -> v1::TokenGrant {
    let (index, now) = (ledger.log.next().0, ledger.log.now().0);
    let random = event.event_id.last_chunk().copied().unwrap_or_default();
    let purpose_id = match &event.attribution {
        Some(attribution) if decision.purpose_id.is_empty() => &attribution.purpose_id,
        _ => &decision.purpose_id,
    };

    v1::TokenGrant {
        refusal: TokenRefusal::Unspecified.into(),
        token_id: format!("{index}-{:016x}", u64::from_be_bytes(random)),
        index,
        issued_unix_ns: now,
        expires_unix_ns: now.saturating_add(u64::from(request.lifetime_s) * SECOND_NS),
        purpose_id: purpose_id.clone(),
    }
}

fn repeated(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    request: &v1::TokenRequest,
    earlier: &EarlierToken,
) -> Result<v1::TokenGrant, StoreFault> {
    let EarlierToken::Granted(earlier) = earlier else {
        return Ok(refused(TokenRefusal::Expired));
    };

    let has_same_arguments = matches!(
        &event.body,
        Some(Body::ActionIntent(intent)) if intent.action_digest == earlier.action_digest
    );
    let is_same_access =
        request.audience == earlier.request.audience && request.scopes == earlier.request.scopes;

    Ok(if !has_same_arguments || !is_same_access {
        refused(TokenRefusal::OtherAccess)
    } else if earlier.grant.expires_unix_ns <= ledger.log.now().0 {
        refused(TokenRefusal::Expired)
    } else if is_contained(writes, &event.tenant_id, &earlier.grant)? {
        refused(TokenRefusal::Contained)
    } else {
        earlier.grant.clone()
    })
}

fn refused(refusal: TokenRefusal) -> v1::TokenGrant {
    v1::TokenGrant {
        refusal: refusal.into(),
        ..Default::default()
    }
}
