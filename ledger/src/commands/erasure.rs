//! Commands that erase the payloads of a subject, a session or an entry, and set payload retention.
//!
//! Apply only decides and records; each node destroys the data outside of apply. Entries, trees and
//! proofs are unchanged.

pub(crate) mod standing;

use proofline_proto::{feature::Feature, logs, v1};
use v1::command::Action;
use v1::entry_core::Body;
use v1::standing_erasure::Command as Erasure;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::{CommandContext, commands};
use crate::commands::{holds, nonces};
use crate::ids::EntryIndex;
use crate::limits::{
    ERASED_QUOTES_MAX, ERASED_SESSIONS_MAX, EVENT_LIST_MAX, REASON_BYTES_MAX, RETENTION_DAYS_MAX,
    RETENTION_DAYS_MIN, RETENTION_FLOOR_DAYS,
};
use crate::model::apply_error::ApplyError;
use crate::model::erasure_scope::{ErasureScope, UPGRADE_KEY};
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::model::subject::Subject;
use crate::state::Ledger;
use crate::state::log::{EntryDraft, Log};
use crate::storage::key;
use crate::storage::row::{ErasureRow, RetentionRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    // Permanent and automatic deletion both require two signers.
    [2 Registrar from 1] EraseSubject(request) of Tenant(&request.tenant_id), changes NoSigner =>
        erase_subject(&mut tx.ledger.log, tx.writes, request, context);
    [2 Registrar from 3] ErasePayloads(request) of Tenant(&request.tenant_id), changes NoSigner =>
        erase_payloads(&mut tx.ledger.log, tx.writes, request, context);
    [2 Registrar from 7] WithdrawErasure(request) of Tenant(&request.tenant_id), changes NoSigner =>
        standing::withdraw(&tx.ledger.log, tx.writes, request);
    [2 Registrar from 1] SetRetention(request) of Tenant(&request.tenant_id), changes NoSigner =>
        retain(tx.writes, request, context.index, tx.ledger.log.version);
}

fn erase_subject(
    log: &mut Log,
    writes: &mut WriteSet<'_>,
    request: &v1::EraseSubject,
    context: &CommandContext<'_>,
) -> Result<(), ApplyError> {
    let Some(subject) = Subject::new(&request.tenant_id, &request.issuer, &request.subject) else {
        return Err(Refusal::Malformed("the erasure names no tenant or no subject").into());
    };
    check_ground(&request.ground)?;

    if !holds::is_known(writes, &subject)? {
        return Err(Refusal::UnknownSubject {
            what: "subject of a payload",
            name: request.subject.clone(),
        }
        .into());
    }
    erase_or_defer(log, writes, Erasure::Subject(request.clone()), context)
}

fn erase_payloads(
    log: &mut Log,
    writes: &mut WriteSet<'_>,
    request: &v1::ErasePayloads,
    context: &CommandContext<'_>,
) -> Result<(), ApplyError> {
    check_form(request)?;
    check_ground(&request.ground)?;

    if is_readable(log, request.entry_index) {
        check_named_event(log, writes, request)?;
    }
    for session in sessions_of(request) {
        if !writes.has(Table::Sessions, &key::scoped(&request.tenant_id, session))? {
            return Err(Refusal::UnknownSubject {
                what: "session",
                name: session.to_owned(),
            }
            .into());
        }
    }
    erase_or_defer(log, writes, Erasure::Payloads(request.clone()), context)
}

/// Carries out a valid erasure. If a hold blocks it, the command's entry records that instead.
fn erase_or_defer(
    log: &mut Log,
    writes: &mut WriteSet<'_>,
    erasure: Erasure,
    context: &CommandContext<'_>,
) -> Result<(), ApplyError> {
    let Some(hold) = blocking_hold(log, writes, &erasure)? else {
        return Ok(carry_out(log, writes, &erasure, context.index)?);
    };

    if context.command.action.is_standing_erasure() {
        standing::begin_waiting(writes, erasure, context.index, hold)?;
    }

    // A deferral is an entry too, so it uses up the command's nonce.
    let signed = &context.command.signed;
    nonces::remember(writes, signed, context.index, context.now)?;
    let body = Body::ErasureDeferred(v1::ErasureDeferred {
        command: Some(signed.clone()),
        hold_id: hold,
    });
    let recorded = log.append(writes, EntryDraft::from_body(body));
    Err(deferral(&context.command.action, hold, recorded).into())
}

/// Returns a hold that covers any payload of an erasure.
fn blocking_hold(
    log: &Log,
    writes: &WriteSet<'_>,
    erasure: &Erasure,
) -> Result<Option<u64>, StoreFault> {
    let request = match erasure {
        Erasure::Subject(request) => {
            return holds::on_subject(writes, &subject_of(request), log.version);
        }
        Erasure::Payloads(request) => request,
    };
    let tenant = request.tenant_id.as_str();

    let mut hold = match named_event(log, writes, request)? {
        Some((event, decision)) => {
            holds::on_event(writes, &event, &decision.credential_id, log.version)?
        }
        // What an entry of an ended log was linked to is unknown.
        None if request.session_ids.is_empty() => holds::first_in_tenant(writes, tenant)?,
        None => None,
    };
    for session in sessions_of(request) {
        let linked_from = upgraded_at(writes)?;
        hold = hold.or(holds::on_session(
            writes,
            tenant,
            session,
            linked_from,
            log.version,
        )?);
    }
    Ok(hold)
}

/// Records that the log's next entry erases the payloads before the entry `order`, which has the
/// signed command.
fn carry_out(
    log: &mut Log,
    writes: &mut WriteSet<'_>,
    erasure: &Erasure,
    order: EntryIndex,
) -> Result<(), StoreFault> {
    let mut row = ErasureRow {
        tenant_id: tenant_of(erasure).to_owned(),
        index: order.0,
        at_unix_ns: log.now().0,
        carried_out_by: Some(log.next().0).filter(|next| *next != order.0),
        ..ErasureRow::default()
    };

    let (scopes, payloads) = match erasure {
        Erasure::Subject(request) => {
            row.issuer.clone_from(&request.issuer);
            row.subject.clone_from(&request.subject);

            let mut scopes = vec![ErasureScope::Subject(subject_of(request))];
            if Feature::OwnerErasure.is_in(log.version) {
                row.owners_from = Some(upgraded_at(writes)?);
                scopes.push(ErasureScope::Owner(subject_of(request)));
            }
            (scopes, None)
        }
        Erasure::Payloads(request) => {
            let without_ground = v1::ErasePayloads {
                ground: String::new(),
                ..request.clone()
            };
            (ErasureScope::from_command(request), Some(without_ground))
        }
    };

    for scope in scopes {
        // A later order may have been carried out first, and covers more.
        let known = writes.read::<ErasureRow>(Table::Erasures, &scope.key())?;
        if known.is_none_or(|known| known.index <= order.0) {
            writes.put(Table::Erasures, scope.key(), &row);
        }
    }

    // The state digest need not cover this row: the entries determine it.
    log.erasures += 1;
    writes.put(
        Table::ErasureLog,
        log.erasures.to_be_bytes(),
        &ErasureRow { payloads, ..row },
    );
    Ok(())
}

fn tenant_of(erasure: &Erasure) -> &str {
    match erasure {
        Erasure::Subject(request) => &request.tenant_id,
        Erasure::Payloads(request) => &request.tenant_id,
    }
}

fn subject_of(request: &v1::EraseSubject) -> Subject {
    Subject {
        tenant: request.tenant_id.clone(),
        issuer: request.issuer.clone(),
        subject: request.subject.clone(),
    }
}

/// Returns every session that loses payloads.
fn sessions_of(request: &v1::ErasePayloads) -> impl Iterator<Item = &str> {
    let quoting = request.quotes.iter().map(|quote| &quote.session_id);
    let sessions = request.session_ids.iter().chain(quoting);
    sessions.map(String::as_str)
}

fn check_form(request: &v1::ErasePayloads) -> Result<(), Refusal> {
    let v1::ErasePayloads {
        tenant_id,
        session_ids,
        entry_index,
        digests,
        quotes,
        ..
    } = request;
    if !is_identifier(tenant_id) || tenant_id == "*" || !sessions_of(request).all(is_identifier) {
        return Err(Refusal::Malformed(
            "the erasure names no tenant, or a session without a valid id",
        ));
    }

    if session_ids.len() > ERASED_SESSIONS_MAX {
        return Err(Refusal::TooLarge {
            what: "sessions of an erasure",
            actual: session_ids.len() as u64,
            limit: ERASED_SESSIONS_MAX as u64,
        });
    }

    let is_complete = match entry_index {
        0 => !session_ids.is_empty() && digests.is_empty() && quotes.is_empty(),
        _ => {
            session_ids.len() <= 1
                && (1..=EVENT_LIST_MAX).contains(&digests.len())
                && digests.iter().all(|digest| digest.len() == 32)
                && quotes.len() <= ERASED_QUOTES_MAX
                && quotes.iter().all(|quote| quote.digest.len() == 32)
        }
    };
    if !is_complete
        || !session_ids.is_sorted_by(|one, next| one < next)
        || !digests.is_sorted_by(|one, next| one < next)
        || !quotes.is_sorted_by(|one, next| {
            (&one.session_id, &one.digest) < (&next.session_id, &next.digest)
        })
    {
        return Err(Refusal::Malformed(
            "an erasure names either sessions, or an entry with its session, digests and at most \
             128 quotes, in ascending order",
        ));
    }
    Ok(())
}

fn check_ground(ground: &str) -> Result<(), Refusal> {
    if ground.is_empty() || ground.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed(
            "an erasure gives no ground, or one that is too long",
        ));
    }
    Ok(())
}

/// Returns whether an index names an entry that a decision may read: not one of an ended log.
fn is_readable(log: &Log, index: u64) -> bool {
    index != 0 && logs::log_of(index) >= logs::log_of(log.next().0)
}

/// Returns the event of the tenant that an erasure names, if it is readable.
fn named_event(
    log: &Log,
    writes: &WriteSet<'_>,
    request: &v1::ErasePayloads,
) -> Result<Option<(v1::Event, v1::Decision)>, StoreFault> {
    let index = EntryIndex(request.entry_index);
    if !is_readable(log, index.0) || index >= log.next() {
        return Ok(None);
    }

    let core = log.core(writes, index)?.unwrap_or_default();
    let event = match core.body {
        Some(Body::Event(recorded)) => recorded.decode_event().ok(),
        _ => None,
    };
    let event = event.filter(|event| event.tenant_id == request.tenant_id);
    Ok(event.map(|event| (event, core.decision.unwrap_or_default())))
}

/// Checks that an erasure describes its entry correctly.
fn check_named_event(
    log: &Log,
    writes: &WriteSet<'_>,
    request: &v1::ErasePayloads,
) -> Result<(), ApplyError> {
    let index = EntryIndex(request.entry_index);
    let Some((event, _)) = named_event(log, writes, request)? else {
        return Err(Refusal::UnknownSubject {
            what: "event of the tenant at index",
            name: index.to_string(),
        }
        .into());
    };

    let actual = erasure_of_entry(index, &event);
    if actual.session_ids != request.session_ids || actual.digests != request.digests {
        return Err(Refusal::Malformed(
            "the erasure names another session or other digests than its entry has",
        )
        .into());
    }
    Ok(())
}

/// Builds the command that erases the payloads of an entry, without a ground.
pub fn erasure_of_entry(index: EntryIndex, event: &v1::Event) -> v1::ErasePayloads {
    let mut digests: Vec<_> = event
        .payloads
        .iter()
        .map(|commitment| commitment.digest.clone())
        .collect();
    digests.sort_unstable();
    let session_ids = event
        .session
        .iter()
        .map(|session| session.session_id.clone())
        .filter(|id| !id.is_empty())
        .collect();
    v1::ErasePayloads {
        tenant_id: event.tenant_id.clone(),
        session_ids,
        entry_index: index.0,
        digests,
        ..Default::default()
    }
}

/// Records the entry that raises the apply version to 3. Earlier events linked neither their owners
/// nor their sessions to hold targets.
pub(crate) fn record_upgrade(writes: &mut WriteSet<'_>, index: EntryIndex) {
    writes.put(
        Table::Erasures,
        UPGRADE_KEY,
        &ErasureRow {
            index: index.0,
            ..ErasureRow::default()
        },
    );
}

/// Returns that entry; 0 if the ledger began under version 3 or later.
pub(crate) fn upgraded_at(writes: &WriteSet<'_>) -> Result<u64, StoreFault> {
    Ok(writes
        .read::<ErasureRow>(Table::Erasures, &UPGRADE_KEY)?
        .map_or(0, |row| row.index))
}

fn deferral(action: &Action, hold: u64, recorded: EntryIndex) -> Refusal {
    if action.is_standing_erasure() {
        Refusal::ErasureWaits { hold, recorded }
    } else {
        Refusal::ErasureDeferred { hold, recorded }
    }
}

/// Returns the original refusal of an erasure deferred by entry `at`, so that a caller who retries
/// does not mistake that entry for an erasure.
pub(crate) fn deferred_by(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    action: &Action,
    at: EntryIndex,
) -> Result<Option<Refusal>, StoreFault> {
    if !matches!(action, Action::EraseSubject(_) | Action::ErasePayloads(_)) {
        return Ok(None);
    }

    Ok(
        match ledger.log.core(writes, at)?.and_then(|core| core.body) {
            Some(Body::ErasureDeferred(deferred)) => Some(deferral(action, deferred.hold_id, at)),
            _ => None,
        },
    )
}

/// Returns the shortest retention under an apply version, in days.
pub const fn retention_floor(version: u32) -> u32 {
    if Feature::ShortRetention.is_in(version) {
        RETENTION_DAYS_MIN
    } else {
        RETENTION_FLOOR_DAYS
    }
}

/// Sets a tenant's payload retention.
fn retain(
    writes: &mut WriteSet<'_>,
    request: &v1::SetRetention,
    index: EntryIndex,
    version: u32,
) -> Result<(), Refusal> {
    if !is_identifier(&request.tenant_id)
        || request.tenant_id == "*"
        || request.reason.is_empty()
        || request.reason.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed(
            "a retention names no tenant, gives no reason, or one that is too long",
        ));
    }

    if request.days < retention_floor(version) {
        return Err(Refusal::BelowRetentionFloor {
            days: request.days,
            floor: retention_floor(version),
        });
    }
    if request.days > RETENTION_DAYS_MAX {
        return Err(Refusal::TooLarge {
            what: "days of retention",
            actual: request.days.into(),
            limit: RETENTION_DAYS_MAX.into(),
        });
    }

    writes.put(
        Table::Retention,
        key::text(&request.tenant_id),
        &RetentionRow {
            tenant_id: request.tenant_id.clone(),
            days: request.days,
            set_by: index.0,
        },
    );
    Ok(())
}
