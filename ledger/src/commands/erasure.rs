//! Commands that erase the payloads of a subject, a session or an entry, and set payload retention.
//!
//! Apply only decides and records; each node destroys the data outside of apply. Entries, trees and
//! proofs are unchanged.

use proofline_proto::{feature::Feature, logs, v1};
use v1::command::Action;
use v1::entry_core::Body;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::commands::{holds, nonces};
use crate::ids::EntryIndex;
use crate::limits::{
    ERASED_SESSIONS_MAX, EVENT_LIST_MAX, REASON_BYTES_MAX, RETENTION_DAYS_MAX, RETENTION_DAYS_MIN,
    RETENTION_FLOOR_DAYS,
};
use crate::model::apply_error::ApplyError;
use crate::model::erasure_scope::{ErasureScope, UPGRADE_KEY};
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::model::subject::Subject;
use crate::prepare::PreparedCommand;
use crate::state::Ledger;
use crate::state::log::EntryDraft;
use crate::storage::key;
use crate::storage::row::{ErasureRow, RetentionRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |ledger, writes, context|
    // Permanent and automatic deletion both require two signers.
    [2 Registrar from 1] EraseSubject(request) of Tenant(&request.tenant_id), changes NoSigner =>
        erase(ledger, writes, request, context.command, context.index);
    [2 Registrar from 3] ErasePayloads(request) of Tenant(&request.tenant_id), changes NoSigner =>
        erase_payloads(ledger, writes, request, context.command, context.index);
    [2 Registrar from 1] SetRetention(request) of Tenant(&request.tenant_id), changes NoSigner =>
        retain(writes, request, context.index, ledger.log.version);
}

/// Decides and records an erasure. The command becomes entry `index`. If a hold blocks it, the
/// entry records the deferred request.
fn erase(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_>,
    request: &v1::EraseSubject,
    command: &PreparedCommand,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let now = ledger.log.now();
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

    // A deferral is an entry too, so it uses up the command's nonce.
    if let Some(hold) = holds::on_subject(writes, &subject, ledger.log.version)? {
        nonces::remember(writes, &command.signed, index, now)?;
        return Err(defer(ledger, writes, command, hold).into());
    }

    ledger.log.erasures += 1;
    let row = ErasureRow {
        tenant_id: subject.tenant.clone(),
        issuer: subject.issuer.clone(),
        subject: subject.subject.clone(),
        index: index.0,
        at_unix_ns: now.0,
        owners_from: if Feature::OwnerErasure.is_in(ledger.log.version) {
            Some(upgraded_at(writes)?)
        } else {
            None
        },
        payloads: None,
    };
    writes.put(Table::Erasures, subject.key(), &row);
    if row.owners_from.is_some() {
        writes.put(Table::Erasures, ErasureScope::Owner(subject).key(), &row);
    }

    // The state digest need not cover this row: the command's entry determines it.
    writes.put(Table::ErasureLog, ledger.log.erasures.to_be_bytes(), &row);
    Ok(())
}

/// Like [`erase`], for sessions or an entry.
fn erase_payloads(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_>,
    request: &v1::ErasePayloads,
    command: &PreparedCommand,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let now = ledger.log.now();
    let tenant = request.tenant_id.as_str();
    check_form(request)?;
    check_ground(&request.ground)?;

    let mut hold = match request.entry_index {
        0 => None,
        entry if logs::log_of(entry) >= logs::log_of(index.0) => {
            let (event, decision) = named_event(ledger, writes, request)?;
            holds::on_event(writes, &event, &decision.credential_id, ledger.log.version)?
        }
        // No decision may read an entry of an ended log, so what it was linked to is unknown.
        _ if request.session_ids.is_empty() => holds::first_in_tenant(writes, tenant)?,
        _ => None,
    };
    for session in &request.session_ids {
        if !writes.has(Table::Sessions, &key::scoped(tenant, session))? {
            return Err(Refusal::UnknownSubject {
                what: "session",
                name: session.clone(),
            }
            .into());
        }
        let session_hold = holds::on_session(
            writes,
            tenant,
            session,
            upgraded_at(writes)?,
            ledger.log.version,
        )?;
        hold = hold.or(session_hold);
    }

    if let Some(hold) = hold {
        nonces::remember(writes, &command.signed, index, now)?;
        return Err(defer(ledger, writes, command, hold).into());
    }

    ledger.log.erasures += 1;
    let row = ErasureRow {
        tenant_id: tenant.to_owned(),
        index: index.0,
        at_unix_ns: now.0,
        ..ErasureRow::default()
    };
    for scope in ErasureScope::of_command(request) {
        writes.put(Table::Erasures, scope.key(), &row);
    }

    let payloads = Some(v1::ErasePayloads {
        ground: String::new(),
        ..request.clone()
    });
    writes.put(
        Table::ErasureLog,
        ledger.log.erasures.to_be_bytes(),
        &ErasureRow { payloads, ..row },
    );
    Ok(())
}

fn check_form(request: &v1::ErasePayloads) -> Result<(), Refusal> {
    let v1::ErasePayloads {
        tenant_id,
        session_ids,
        entry_index,
        digests,
        ..
    } = request;
    if !is_identifier(tenant_id)
        || tenant_id == "*"
        || !session_ids.iter().all(|id| is_identifier(id))
    {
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
        0 => !session_ids.is_empty() && digests.is_empty(),
        _ => {
            session_ids.len() <= 1
                && (1..=EVENT_LIST_MAX).contains(&digests.len())
                && digests.iter().all(|digest| digest.len() == 32)
        }
    };
    if !is_complete
        || !session_ids.is_sorted_by(|one, next| one < next)
        || !digests.is_sorted_by(|one, next| one < next)
    {
        return Err(Refusal::Malformed(
            "an erasure names either sessions, or an entry with its session and digests, in \
             ascending order",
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

/// Returns the event that an erasure names, after checking that the command describes it correctly.
fn named_event(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    request: &v1::ErasePayloads,
) -> Result<(v1::Event, v1::Decision), ApplyError> {
    let index = EntryIndex(request.entry_index);
    let core = if index < ledger.log.next() {
        ledger.log.core(writes, index)?
    } else {
        None
    };
    let (body, decision) = core.map_or((None, None), |core| (core.body, core.decision));
    let event = match body {
        Some(Body::Event(recorded)) => recorded.decode_event().ok(),
        _ => None,
    };
    let Some(event) = event.filter(|event| event.tenant_id == request.tenant_id) else {
        return Err(Refusal::UnknownSubject {
            what: "event of the tenant at index",
            name: index.to_string(),
        }
        .into());
    };

    let described = v1::ErasePayloads {
        ground: String::new(),
        ..request.clone()
    };
    if erasure_of_entry(index, &event) != described {
        return Err(Refusal::Malformed(
            "the erasure names another session or other digests than its entry has",
        )
        .into());
    }
    Ok((event, decision.unwrap_or_default()))
}

/// Builds the command that erases the payloads of an entry, without a ground.
#[must_use]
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
        ground: String::new(),
    }
}

/// Records the entry that raises the apply version to 3. Earlier events linked neither their owners
/// nor their sessions to hold targets.
pub(crate) fn note_upgrade(writes: &mut WriteSet<'_>, index: EntryIndex) {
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

/// Records an erasure request that a hold blocks, and returns the refusal.
fn defer(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_>,
    command: &PreparedCommand,
    hold: u64,
) -> Refusal {
    let body = Body::ErasureDeferred(v1::ErasureDeferred {
        command: Some(command.signed.clone()),
        hold_id: hold,
    });
    let recorded = ledger.log.append(writes, EntryDraft::of(body));
    Refusal::ErasureDeferred { hold, recorded }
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
            Some(Body::ErasureDeferred(deferred)) => Some(Refusal::ErasureDeferred {
                hold: deferred.hold_id,
                recorded: at,
            }),
            _ => None,
        },
    )
}

/// Returns the shortest retention under an apply version, in days.
#[must_use]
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
