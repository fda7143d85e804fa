//! Commands that erase a subject's payloads and set payload retention.
//!
//! Apply only decides and records; each node destroys the data outside of apply. Entries, trees and proofs are unchanged.

use proofline_proto::v1;
use v1::command::Action;
use v1::entry_core::Body;

use crate::apply_error::ApplyError;
use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::commands::{holds, nonces};
use crate::event::is_identifier;
use crate::ids::EntryIndex;
use crate::key;
use crate::limits::{REASON_BYTES_MAX, RETENTION_DAYS_MAX, RETENTION_FLOOR_DAYS};
use crate::log::EntryDraft;
use crate::prepare::PreparedCommand;
use crate::refusal::Refusal;
use crate::row::{ErasureRow, RetentionRow};
use crate::state::Ledger;
use crate::store::{Store, StoreFault, Table};
use crate::subject::Subject;
use crate::writes::WriteSet;

commands! { |ledger, writes, given|
    // Permanent and automatic deletion both require two signers.
    [2 Registrar from 1] EraseSubject(it) of Tenant(&it.tenant_id), changes NoSigner =>
        erase(ledger, writes, it, given.command, given.index);
    [2 Registrar from 1] SetRetention(it) of Tenant(&it.tenant_id), changes NoSigner =>
        retain(writes, it, given.index);
}

/// Decides and records an erasure. The command becomes entry `index`. If a hold blocks it, the entry records the deferred request.
fn erase<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    request: &v1::EraseSubject,
    command: &PreparedCommand,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let now = ledger.log.now();
    let Some(subject) = Subject::new(&request.tenant_id, &request.issuer, &request.subject) else {
        return Err(Refusal::Malformed("the erasure names no tenant or no subject").into());
    };
    if request.ground.is_empty() || request.ground.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("an erasure gives no ground, or one that is too long").into());
    }
    if !holds::is_known(writes, &subject)? {
        return Err(Refusal::UnknownSubject { what: "subject of a payload", name: request.subject.clone() }.into());
    }
    if let Some(hold) = holds::on_subject(writes, &subject)? {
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
    };
    writes.put(Table::Erasures, subject.key(), &row);
    // The command's entry determines it.
    writes.put(Table::ErasureLog, ledger.log.erasures.to_be_bytes(), &row);
    Ok(())
}

/// Records an erasure request that a hold blocks, and returns the refusal.
fn defer<S: Store>(ledger: &mut Ledger, writes: &mut WriteSet<'_, S>, command: &PreparedCommand, hold: u64) -> Refusal {
    let body = Body::ErasureDeferred(v1::ErasureDeferred { command: Some(command.signed.clone()), hold_id: hold });
    let recorded = ledger.log.append(writes, EntryDraft::of(body));
    Refusal::ErasureDeferred { hold, recorded }
}

/// Returns the original refusal of an erasure deferred by entry `at`, so that a caller who retries does not mistake that entry for an
/// erasure.
pub(crate) fn deferred_by<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    action: &Action,
    at: EntryIndex,
) -> Result<Option<Refusal>, StoreFault> {
    if !matches!(action, Action::EraseSubject(_)) {
        return Ok(None);
    }
    Ok(match ledger.log.core(writes, at)?.and_then(|core| core.body) {
        Some(Body::ErasureDeferred(it)) => Some(Refusal::ErasureDeferred { hold: it.hold_id, recorded: at }),
        _ => None,
    })
}

/// Sets a tenant's payload retention.
fn retain<S: Store>(writes: &mut WriteSet<'_, S>, request: &v1::SetRetention, index: EntryIndex) -> Result<(), Refusal> {
    if !is_identifier(&request.tenant_id)
        || request.tenant_id == "*"
        || request.reason.is_empty()
        || request.reason.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed("a retention names no tenant, gives no reason, or one that is too long"));
    }
    if request.days < RETENTION_FLOOR_DAYS {
        return Err(Refusal::BelowRetentionFloor { days: request.days, floor: RETENTION_FLOOR_DAYS });
    }
    if request.days > RETENTION_DAYS_MAX {
        return Err(Refusal::TooLarge { what: "days of retention", actual: request.days.into(), limit: RETENTION_DAYS_MAX.into() });
    }
    writes.put(
        Table::Retention,
        key::text(&request.tenant_id),
        &RetentionRow { tenant_id: request.tenant_id.clone(), days: request.days, set_by: index.0 },
    );
    Ok(())
}
