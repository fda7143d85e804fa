//! The outlet registry: who is notified of containments, and in which format.

use crate::state::Tx;
use std::collections::BTreeMap;

use proofline_proto::{feature::Feature, v1};
use v1::outlet::Kind;

use crate::commands::outbox;
use crate::commands::outlet_rows::{all, can_take, find, unknown};
use crate::commands::owner::Owner::{self, NoTenant};
use crate::commands::spec::{check_reason, commands};
use crate::ids::EntryIndex;
use crate::limits::{
    ESCALATE_AFTER_MAX_S, OUTLETS_MAX, VERIFICATION_STATE_BYTES_MAX, VERIFIED_BEHIND_MAX,
};
use crate::model::apply_error::ApplyError;
use crate::model::endpoint::{Endpoint, Scheme};
use crate::model::event::{is_identifier, is_outlet_name};
use crate::model::listener::wants_notices;
use crate::model::refusal::Refusal;
use crate::storage::key;
use crate::storage::row::OutletRow;
use crate::storage::store::Table;

commands! { |tx, context|
    // Starting or stopping an outbound flow of data requires two signers.
    [2 Registrar from 1, 2 if request.outlet.as_ref().is_some_and(wants_notices)]
    RegisterOutlet(request) of Owner::from_outlet(request.outlet.as_ref()), changes NoSigner =>
        register(tx, request.outlet.as_ref(), context.index);
    [2 Registrar from 1] RemoveOutlet(request) of NoTenant, changes NoSigner =>
        remove(tx, request);
    [1 Registrar from 1] ResumeOutlet(request) of NoTenant, changes NoSigner =>
        resume(tx, request, context.index);
    [1 Registrar from 1, 2 if request.state.is_empty()]
    VerifyOutlet(request) of NoTenant, changes NoSigner =>
        verify(tx, request, context.index);
}

/// Registers or replaces an outlet. The command becomes entry `index`.
fn register(
    tx: &mut Tx<'_, '_>,
    config: Option<&v1::Outlet>,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let Some(config) = config else {
        return Err(Refusal::Malformed("the registration names no outlet").into());
    };
    check(config)?;

    let known = all(tx.writes)?;
    check_escalation(config, &known)?;
    let before = known.get(&config.outlet_id);
    if before.is_none() && known.len() >= OUTLETS_MAX {
        return Err(Refusal::TooLarge {
            what: "outlets",
            actual: known.len() as u64 + 1,
            limit: OUTLETS_MAX as u64,
        }
        .into());
    }

    if before
        .and_then(|row| row.outlet.as_ref())
        .is_some_and(|was| was.tenant_id != config.tenant_id || !is_same_kind(was, config))
    {
        // The queued messages were built for the previous registration.
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: config.outlet_id.clone(),
            state: "another tenant's, or of another kind",
        }
        .into());
    }

    let mut row = OutletRow {
        outlet: Some(config.clone()),
        ..before.cloned().unwrap_or_default()
    };
    activate(tx, &mut row, index);
    tx.writes
        .put(Table::Outlets, key::text(&config.outlet_id), &row);
    tx.ledger.listeners = None;
    Ok(())
}

fn is_stream(row: &OutletRow) -> bool {
    matches!(
        row.outlet.as_ref().and_then(|outlet| outlet.kind.as_ref()),
        Some(Kind::SharedSignals(_))
    )
}

fn activate(tx: &mut Tx<'_, '_>, row: &mut OutletRow, by: EntryIndex) {
    if Feature::SharedSignalsStreams.is_in(tx.ledger.log.version)
        && is_stream(row)
        && matches!(
            row.state(),
            v1::OutletState::Paused | v1::OutletState::Disabled
        )
    {
        outbox::put_about_stream(tx.ledger, tx.writes, row, v1::SignalKind::StreamEnabled, by);
    }

    row.set_state(v1::OutletState::Active);
    row.state_by = by.0;
    row.active_since_unix_ns = tx.ledger.log.now().0;
    tx.ledger.outlet_generation += 1;
}

/// Removes an outlet and its queued messages.
fn remove(tx: &mut Tx<'_, '_>, request: &v1::RemoveOutlet) -> Result<(), ApplyError> {
    let id = request.outlet_id.as_str();
    check_reason(&request.reason)?;

    let known = all(tx.writes)?;
    if !known.contains_key(id) {
        return Err(unknown(id).into());
    }
    if others_escalating_to(id, &known).next().is_some() {
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: id.to_owned(),
            state: "where another outlet escalates to",
        }
        .into());
    }

    outbox::forget(tx.writes, id)?;
    tx.writes.remove(Table::Outlets, key::text(id));
    tx.ledger.listeners = None;
    tx.ledger.outlet_generation += 1;
    Ok(())
}

/// Resumes a paused outlet. The command becomes entry `index`.
fn resume(
    tx: &mut Tx<'_, '_>,
    request: &v1::ResumeOutlet,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let id = request.outlet_id.as_str();
    check_reason(&request.reason)?;

    let Some(mut row) = find(tx.writes, id)? else {
        return Err(unknown(id).into());
    };
    if row.state() == v1::OutletState::Active {
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: id.to_owned(),
            state: "active",
        }
        .into());
    }

    activate(tx, &mut row, index);
    tx.writes.put(Table::Outlets, key::text(id), &row);
    Ok(())
}

/// Enqueues a verification event for a stream. The command becomes entry `index`.
fn verify(
    tx: &mut Tx<'_, '_>,
    request: &v1::VerifyOutlet,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let id = request.outlet_id.as_str();
    check_reason(&request.reason)?;
    if request.state.len() > VERIFICATION_STATE_BYTES_MAX {
        return Err(Refusal::Malformed("the state of a verification has at most 256 bytes").into());
    }

    let Some(mut row) = find(tx.writes, id)? else {
        return Err(unknown(id).into());
    };
    if !is_stream(&row) {
        return Err(Refusal::Malformed(
            "only a stream of Shared Signals is verified: a webhook has no such event",
        )
        .into());
    }
    if row.state() != v1::OutletState::Active {
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: id.to_owned(),
            state: "paused or disabled: resume it first",
        }
        .into());
    }

    // A backlog already shows the stream's health; keep the queue capacity for containments.
    if row.pending >= VERIFIED_BEHIND_MAX {
        return Err(Refusal::TooLarge {
            what: "messages that wait for the outlet before a verification",
            actual: row.pending + 1,
            limit: VERIFIED_BEHIND_MAX,
        }
        .into());
    }

    outbox::put_about_stream(
        tx.ledger,
        tx.writes,
        &mut row,
        v1::SignalKind::Verification,
        index,
    );
    tx.writes.put(Table::Outlets, key::text(id), &row);
    tx.ledger.outlet_generation += 1;
    Ok(())
}

fn check(config: &v1::Outlet) -> Result<(), Refusal> {
    if !is_outlet_name(&config.outlet_id) || !is_identifier(&config.tenant_id) {
        return Err(Refusal::Malformed(
            "the outlet has no proper name, or no tenant",
        ));
    }
    if wants_notices(config)
        && (config.escalations_only || !matches!(config.kind, Some(Kind::Webhook(_))))
    {
        return Err(Refusal::Malformed(
            "only a webhook that is not for escalations alone says what waits for an approval or \
             was found",
        ));
    }

    // Links are built by appending to it, and Slack ends a link at a bar.
    let is_console =
        |url| Endpoint::parse(url).is_some_and(|endpoint| !endpoint.path.contains(['?', '|']));
    if !config.console_url.is_empty() && !is_console(&config.console_url) {
        return Err(Refusal::Malformed(
            "the console's address is no https URL without a query",
        ));
    }

    match &config.kind {
        Some(Kind::SharedSignals(stream)) => check_stream(stream),
        Some(Kind::Webhook(webhook)) if !is_outlet_name(&webhook.key_id) => Err(
            Refusal::Malformed("the key of the outlet has no proper name"),
        ),
        Some(Kind::Webhook(webhook)) => check_webhook(webhook),
        None => Err(Refusal::Malformed("the outlet is of no kind")),
    }
}

fn check_webhook(webhook: &v1::Webhook) -> Result<(), Refusal> {
    check_endpoint(&webhook.endpoint)?;
    match v1::WebhookFormat::try_from(webhook.format) {
        Ok(v1::WebhookFormat::Slack)
            if Endpoint::parse(&webhook.endpoint)
                .is_some_and(|endpoint| !endpoint.path.is_empty()) =>
        {
            Err(Refusal::Malformed(
                "the path of a Slack webhook is a secret: register only its scheme and host",
            ))
        }
        Ok(v1::WebhookFormat::Unspecified | v1::WebhookFormat::Slack) => Ok(()),
        Err(_) => Err(Refusal::Malformed("the webhook has an unknown format")),
    }
}

fn check_stream(stream: &v1::SharedSignals) -> Result<(), Refusal> {
    let is_specified = stream.algorithm() != v1::SigningAlgorithm::Unspecified
        && stream.subject_form() != v1::SubjectForm::Unspecified
        && stream.authorization() != v1::ReceiverAuthorization::Unspecified;
    if !is_specified {
        return Err(Refusal::Malformed(
            "the outlet names no algorithm, no form of subjects, or no authorization",
        ));
    }
    if !is_outlet_name(&stream.key_id) || !is_identifier(&stream.audience) {
        return Err(Refusal::Malformed(
            "the outlet names no audience, or its key has no proper name",
        ));
    }

    let is_issuer =
        Endpoint::parse(&stream.issuer).is_some_and(|endpoint| !endpoint.path.contains('?'));
    if is_issuer {
        check_endpoint(&stream.endpoint)
    } else {
        Err(Refusal::Malformed(
            "the issuer is no https URL without a query",
        ))
    }
}

fn check_endpoint(url: &str) -> Result<(), Refusal> {
    match Endpoint::parse(url).map(|endpoint| endpoint.scheme) {
        Some(Scheme::Https | Scheme::HttpLoopback) => Ok(()),
        None => Err(Refusal::Malformed(
            "the endpoint is no https URL without userinfo and fragment",
        )),
    }
}

/// The escalation outlet must be able to express the message, and must not escalate further.
fn check_escalation(
    config: &v1::Outlet,
    known: &BTreeMap<String, OutletRow>,
) -> Result<(), Refusal> {
    if others_escalating_to(&config.outlet_id, known).any(|other| !can_take(config, other)) {
        return Err(Refusal::AlreadyDone {
            what: "outlet",
            name: config.outlet_id.clone(),
            state: "where another outlet escalates to",
        });
    }

    match (config.escalate_to.as_str(), config.escalate_after_s) {
        ("", 0) => Ok(()),
        ("", _) | (_, 0) => Err(Refusal::Malformed(
            "an escalation needs both an outlet and a time",
        )),
        (_, after) if after > ESCALATE_AFTER_MAX_S => Err(Refusal::TooLarge {
            what: "seconds before an escalation",
            actual: after.into(),
            limit: ESCALATE_AFTER_MAX_S.into(),
        }),
        _ if config.escalations_only => Err(Refusal::Malformed(
            "an outlet for escalations escalates nowhere",
        )),
        (to, _) => match known.get(to).and_then(|row| row.outlet.as_ref()) {
            Some(target) if can_take(target, config) => Ok(()),
            Some(_) => Err(Refusal::Malformed(
                "the outlet to escalate to is not for escalations, of another tenant, or cannot \
                 say the same",
            )),
            None => Err(unknown(to)),
        },
    }
}

fn others_escalating_to<'a>(
    id: &'a str,
    known: &'a BTreeMap<String, OutletRow>,
) -> impl Iterator<Item = &'a v1::Outlet> {
    known
        .values()
        .filter_map(|row| row.outlet.as_ref())
        .filter(move |other| other.escalate_to == id && other.outlet_id != id)
}

fn is_same_kind(one: &v1::Outlet, other: &v1::Outlet) -> bool {
    matches!(
        (&one.kind, &other.kind),
        (Some(Kind::SharedSignals(_)), Some(Kind::SharedSignals(_)))
            | (Some(Kind::Webhook(_)), Some(Kind::Webhook(_)))
    )
}
