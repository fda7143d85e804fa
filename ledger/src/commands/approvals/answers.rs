//! The commands that answer an approval request, and that withdraw an answer.

use crate::state::Tx;
use proofline_proto::{feature::Feature, is_pseudonym, logs, v1};
use v1::event::Body;

use super::groups::{Requirement, Rows};
use super::{is_for_person, is_lapsed, list, superseded_key};
use crate::commands::owner::Owner::Tenant;
use crate::commands::passkeys;
use crate::commands::pseudonym_keys::is_rotated_since;
use crate::commands::spec::commands;
use crate::commands::subscribers;
use crate::entry::damaged;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{APPROVAL_COVERS_NS, COMMAND_LIFE_MAX_NS, REASON_BYTES_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::state::Ledger;
use crate::state::approval_scope;
use crate::state::blocked_calls::BlockedCallRow;
use crate::storage::key;
use crate::storage::row::{ApprovalRow, OperatorRow};
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [1 Responder from 1] ResolveApproval(request) of Tenant(&request.tenant_id), changes NoSigner =>
        resolve(tx, request, &context.command.signed, context.index);
    [1 Responder from 1]
    WithdrawApproval(request) of Tenant(&request.tenant_id), changes NoSigner =>
        withdraw(tx.ledger, tx.writes, request, &context.command.signed, context.index, context.now);
}

/// Applies a responder's resolution, which becomes entry `index`.
fn resolve(
    tx: &mut Tx<'_, '_>,
    request: &v1::ResolveApproval,
    signed: &v1::SignedCommand,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let now = tx.ledger.log.now();
    let version = tx.ledger.log.version;

    if !matches!(request.verdict(), v1::Verdict::Allow | v1::Verdict::Deny)
        || request.reason.is_empty()
        || request.reason.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed(
            "an approval says ALLOW or DENY, and gives a reason of at most 1,024 bytes",
        )
        .into());
    }
    if request.expires_unix_ns <= now.0 || request.expires_unix_ns - now.0 > COMMAND_LIFE_MAX_NS {
        return Err(Refusal::ApprovalLife.into());
    }

    let mut key = key::scoped(&request.tenant_id, &request.session_id);
    key.extend(&request.action_digest);
    let known = tx.writes.read::<ApprovalRow>(Table::Approvals, &key)?;
    let Some(mut row) = known.filter(|row| row.intent_index == request.intent_index) else {
        return Err(Refusal::UnknownSubject {
            what: "request for an approval in entry",
            name: request.intent_index.to_string(),
        }
        .into());
    };

    if row.verdict() != v1::Verdict::Unspecified {
        return Err(Refusal::AlreadyDone {
            what: "approval of entry",
            name: request.intent_index.to_string(),
            state: "answered",
        }
        .into());
    }
    if is_lapsed(&row, now, version) {
        return Err(Refusal::AlreadyDone {
            what: "request for an approval in entry",
            name: request.intent_index.to_string(),
            state: "lapsed",
        }
        .into());
    }

    let rows = Rows::Pending(tx.writes);
    let requirement = Requirement::load(&rows, &row.rules)?;
    if request.confirmation {
        check_confirmation(tx.ledger, tx.writes, request, signed, &row)?;
    } else {
        requirement.check_signers(&rows, signed, &row.tenant_id)?;
        check_approvers(tx.writes, request, signed, &row, version)?;
    }
    if request.scope_until_unix_ns != 0 {
        check_scope(tx.ledger, tx.writes, request, &row, &requirement)?;
    }

    if request.verdict() == v1::Verdict::Allow && !requirement.quorums.is_empty() {
        row.approvers = requirement.add_approvers(&rows, &row, request, signed, index, now)?;
    } else if request.partial || !request.approvers.is_empty() {
        return Err(Refusal::Malformed(
            "only the approval of a call that needs a group names its approvers",
        )
        .into());
    }
    if request.partial {
        let needed = v1::ApproverQuorum::remaining(&requirement.quorums, &row.approvers);
        tx.writes.put(Table::Approvals, key, &row);
        return Ok(subscribers::enqueue_answer(tx, &row, needed)?);
    }

    let previous = row.clone();
    row.verdict = request.verdict;
    // A call that ran while it was held has used its approval, but a refusal still stops its repeats.
    row.used_by = row
        .used_by
        .filter(|_| request.verdict() == v1::Verdict::Allow);
    row.expires_unix_ns = request.expires_unix_ns;
    row.resolved_index = index.0;
    row.is_confirmation = request.confirmation;
    if Feature::ApproverRevocation.is_in(version) {
        row.signers = Vec::from_iter(signed.signatures.iter().map(|it| it.operator_id.clone()));
    }
    row.scope_until_unix_ns = request.scope_until_unix_ns;
    list(tx.writes, &key, previous, &row);
    tx.writes.put(Table::Approvals, key, &row);
    tx.ledger.approval_generation += 1;
    subscribers::enqueue_answer(tx, &row, Vec::new())?;
    Ok(())
}

/// Checks that no signer is the requester.
fn check_approvers(
    writes: &WriteSet<'_>,
    request: &v1::ResolveApproval,
    signed: &v1::SignedCommand,
    row: &ApprovalRow,
    version: u32,
) -> Result<(), ApplyError> {
    let requester = row
        .requester
        .as_ref()
        .map_or("", |principal| principal.subject.as_str());
    for signer in &signed.signatures {
        let operator = writes
            .read::<OperatorRow>(Table::Operators, &key::text(&signer.operator_id))?
            .unwrap_or_default();
        let subject = operator.key.as_ref().map_or("", |key| &key.subject);
        let enrolled = passkeys::subjects(writes, &signer.operator_id)?;

        let is_requester = signer.operator_id == requester
            || subject == requester
            || operator.other_subjects.iter().any(|it| it == requester)
            || enrolled
                .iter()
                .any(|enrollment| enrollment.subject == requester);
        if !requester.is_empty() && is_requester {
            return Err(Refusal::ApproverIsRequester {
                operator: signer.operator_id.clone(),
            }
            .into());
        }

        // Self-approval cannot be ruled out for an operator without a subject. A denial is
        // harmless.
        let has_subject = !subject.is_empty()
            || enrolled
                .iter()
                .any(|enrollment| enrollment.tenant_id == request.tenant_id);
        if Feature::ApproverSubject.is_in(version)
            && !has_subject
            && request.verdict() == v1::Verdict::Allow
        {
            return Err(Refusal::ApproverWithoutSubject {
                operator: signer.operator_id.clone(),
            }
            .into());
        }

        if Feature::ApproverPseudonyms.is_in(version)
            && is_pseudonym(requester)
            && request.verdict() == v1::Verdict::Allow
            && may_lack_pseudonym(
                writes,
                &signer.operator_id,
                &operator,
                &enrolled,
                &row.tenant_id,
            )?
        {
            return Err(Refusal::ApproverSubjectOutdated {
                operator: signer.operator_id.clone(),
            }
            .into());
        }
    }

    Ok(())
}

/// Returns whether events may name an operator by a pseudonym that is not among their subjects: those
/// have the address in clear, or are older than a key of the tenant.
fn may_lack_pseudonym(
    writes: &WriteSet<'_>,
    operator_id: &str,
    operator: &OperatorRow,
    enrolled: &[v1::PasskeyTenant],
    tenant: &str,
) -> Result<bool, StoreFault> {
    let of_key = operator
        .key
        .iter()
        .map(|key| (&key.subject, operator.registered_at));
    let enrolled_at = passkeys::enrolled_at(writes, operator_id, tenant)?;
    let enrolled = enrolled.iter().filter(|it| it.tenant_id == tenant);
    let mut subjects = of_key.chain(enrolled.map(|it| (&it.subject, enrolled_at)));

    let pseudonyms = subjects
        .clone()
        .filter(|(subject, _)| is_pseudonym(subject));
    match pseudonyms.map(|(_, registered_at)| registered_at).max() {
        Some(registered_at) => is_rotated_since(writes, tenant, registered_at),
        None => Ok(subjects.any(|(subject, _)| subject.contains('@'))),
    }
}

/// Checks that the requester signed, with a passkey, and that every holding rule allows that. An
/// agent may be able to use a key file, but not a device that verifies its owner.
fn check_confirmation(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    request: &v1::ResolveApproval,
    signed: &v1::SignedCommand,
    row: &ApprovalRow,
) -> Result<(), ApplyError> {
    if request.verdict() != v1::Verdict::Allow || request.scope_until_unix_ns != 0 {
        return Err(Refusal::Malformed("a confirmation allows one call, and has no scope").into());
    }

    let holding = row.rules.iter().map(String::as_str);
    if !ledger
        .rules
        .as_ref()
        .is_some_and(|rules| rules.allows_confirmation(holding))
    {
        return Err(
            Refusal::Malformed("a rule that holds this call requires a second person").into(),
        );
    }

    let is_requester = |enrolled: &v1::PasskeyTenant| {
        let requester = row.requester.as_ref();
        enrolled.tenant_id == row.tenant_id
            && requester.is_some_and(|requester| requester.subject == enrolled.subject)
    };
    let mut is_own = is_for_person(row) && signed.is_signed_by_passkeys_only();
    for signer in &signed.signatures {
        is_own &= passkeys::subjects(writes, &signer.operator_id)?
            .iter()
            .any(is_requester);
    }
    if is_own {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "only the person that a call is made for confirms it, with a passkey",
        )
        .into())
    }
}

/// Checks that a chosen scope has an end, and that the call can have one.
fn check_scope(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    request: &v1::ResolveApproval,
    row: &ApprovalRow,
    requirement: &Requirement,
) -> Result<(), ApplyError> {
    let life = request
        .scope_until_unix_ns
        .saturating_sub(ledger.log.now().0);
    if request.verdict() != v1::Verdict::Allow || !(1..=APPROVAL_COVERS_NS).contains(&life) {
        return Err(
            Refusal::Malformed("a scope belongs to an approval, and ends within 30 days").into(),
        );
    }

    // Nodes sweep the entries of earlier logs at different times.
    let is_in_this_log = logs::log_of(row.intent_index) == logs::log_of(ledger.log.next().0);
    if is_in_this_log
        && requirement.quorums.is_empty()
        && approval_scope::can_be_chosen(&requested_intent(ledger, writes, row)?)
    {
        Ok(())
    } else {
        Err(Refusal::Malformed("this call can only be approved by itself, without a scope").into())
    }
}

fn requested_intent(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    approval: &ApprovalRow,
) -> Result<v1::ActionIntent, StoreFault> {
    let index = EntryIndex(approval.intent_index);
    let Some(v1::entry_core::Body::Event(recorded)) =
        ledger.log.core(writes, index)?.and_then(|core| core.body)
    else {
        return Err(damaged(index));
    };

    let event = recorded.decode_event().map_err(|_| damaged(index))?;
    match event.body {
        Some(Body::ActionIntent(intent)) => Ok(intent),
        _ => Err(damaged(index)),
    }
}

/// Ends what a used approval still covers, and returns whether there was anything.
fn close_scope(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    approval: &ApprovalRow,
) -> Result<bool, StoreFault> {
    let intent = requested_intent(ledger, writes, approval)?;
    approval_scope::close(writes, approval, &intent, ledger.log.now())
}

/// Withdraws an approval that is unused, or that still covers later calls. The command becomes
/// entry `index`.
fn withdraw(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    request: &v1::WithdrawApproval,
    signed: &v1::SignedCommand,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), ApplyError> {
    if request.reason.is_empty() || request.reason.len() > REASON_BYTES_MAX {
        return Err(
            Refusal::Malformed("a withdrawal gives no reason, or one that is too long").into(),
        );
    }

    let mut key = key::scoped(&request.tenant_id, &request.session_id);
    key.extend(&request.action_digest);
    let name = request.intent_index.to_string();

    // If the action was requested again since, the approval has moved to a key of its own.
    let superseded = superseded_key(&key, request.intent_index);
    let (key, known) = match writes.read::<ApprovalRow>(Table::Approvals, &superseded)? {
        Some(row) => (superseded, Some(row)),
        None => (
            key.clone(),
            writes.read::<ApprovalRow>(Table::Approvals, &key)?,
        ),
    };
    let is_resolved_request = |row: &ApprovalRow| {
        row.intent_index == request.intent_index && row.verdict() != v1::Verdict::Unspecified
    };
    let Some(mut row) = known.filter(is_resolved_request) else {
        return Err(Refusal::UnknownSubject {
            what: "approval of what was asked in entry",
            name,
        }
        .into());
    };

    let rows = Rows::Pending(writes);
    Requirement::load(&rows, &row.rules)?.check_signers(&rows, signed, &row.tenant_id)?;

    let was_covering = Feature::ApprovalScopes.is_in(ledger.log.version)
        && row.used_by.is_some()
        && close_scope(ledger, writes, &row)?;
    let ends_call = Feature::RunningCalls.is_in(ledger.log.version)
        && row.withdrawn_by.is_none()
        && may_be_running(writes, &row, now)?;
    let already = match row.verdict() {
        v1::Verdict::Allow if was_covering || ends_call => None,
        v1::Verdict::Allow if row.used_by.is_some() => Some("used"),
        v1::Verdict::Allow if row.withdrawn_by.is_some() => Some("withdrawn"),
        v1::Verdict::Allow if row.expires_unix_ns <= now.0 => Some("expired"),
        v1::Verdict::Allow => None,
        v1::Verdict::Unspecified
        | v1::Verdict::Deny
        | v1::Verdict::RequireApproval
        | v1::Verdict::StepUp => Some("answered with a no"),
    };
    if let Some(state) = already {
        return Err(Refusal::AlreadyDone {
            what: "approval of entry",
            name,
            state,
        }
        .into());
    }

    row.withdrawn_by = Some(index.0);
    writes.put(Table::Approvals, key, &row);
    Ok(())
}

/// Returns whether the call that has used an approval may still run. A later report of a call is
/// remembered like a blocked one.
fn may_be_running(
    writes: &WriteSet<'_>,
    approval: &ApprovalRow,
    now: UnixNanos,
) -> Result<bool, StoreFault> {
    let Some(call) = approval.used_by.map(EntryIndex) else {
        return Ok(false);
    };
    let unresolved = sets::unresolved(&approval.tenant_id, call);
    Ok(writes.has(Table::Unresolved, &unresolved)?
        || BlockedCallRow::find(writes, call, now)?.is_some_and(|it| !it.has_run))
}
