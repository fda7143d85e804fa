//! Operator commands. Every command is signed, unexpired, used once, and recorded in the log with
//! its exact bytes.

pub(crate) mod access;
pub(crate) mod activation;
pub(crate) mod approvals;
pub(crate) mod commitment;
pub(crate) mod containment;
pub(crate) mod ending;
pub(crate) mod erasure;
pub(crate) mod exceptions;
pub(crate) mod genesis;
pub(crate) mod holds;
pub(crate) mod incidents;
pub(crate) mod lifecycle;
pub(crate) mod nonces;
pub(crate) mod outbox;
pub(crate) mod outlet;
pub(crate) mod outlet_rows;
pub(crate) mod owner;
pub(crate) mod passkeys;
pub(crate) mod pseudonym_keys;
pub(crate) mod registry;
mod reviews;
mod rule_text;
pub(crate) mod sealing;
mod spec;
pub(crate) mod subscribers;
pub(crate) mod token_keys;
pub(crate) mod tools;
mod webauthn;

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1, with_command};
use v1::command::Action;
use v1::entry_core::Body;

use self::owner::Owner;
use self::spec::{Command as _, CommandContext, CommandSpec, SignerRequirement};
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::entry_kinds::Referent;
use crate::limits::COMMAND_LIFE_MAX_NS;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedCommand;
use crate::prepare::versions;
use crate::state::log::EntryDraft;
use crate::storage::key;
use crate::storage::row::OperatorRow;
use crate::storage::store::Table;
use crate::storage::writes::WriteSet;

fn spec_of(action: &Action) -> CommandSpec<'_> {
    with_command!(action, request => request.spec())
}

/// Returns the tenant that a command belongs to.
pub fn owner_of(action: &Action) -> Owner<'_> {
    spec_of(action).owner
}

/// Returns the role that every signer of a command needs.
pub(crate) fn needed_role(action: &Action) -> v1::OperatorRole {
    spec_of(action).authority.role
}

/// Executes a command, or returns why it is refused. A refused command changes nothing.
pub(crate) fn apply(
    tx: &mut Tx<'_, '_>,
    command: &PreparedCommand,
) -> Result<EntryIndex, ApplyError> {
    let spec = spec_of(&command.action);
    versions::check_command(&command.action, spec.version, tx.ledger.log.version)?;

    let signed = &command.signed;
    let is_by_passkey = signed.is_signed_by_passkeys_only();
    if is_by_passkey {
        versions::check_in_force(Feature::Passkeys.version(), tx.ledger.log.version)?;
    }

    if let Some(at) = nonces::used_by(tx.writes, signed)? {
        let deferred = erasure::deferred_by(tx.ledger, tx.writes, &command.action, at)?;
        return Err(deferred.unwrap_or(Refusal::CommandReplayed { at }).into());
    }

    let index = tx.ledger.log.next();
    let now = tx.ledger.log.now();
    check_expiry(now, signed.expires_unix_ns)?;
    if is_by_passkey {
        passkeys::check_expiry(now, signed.expires_unix_ns)?;
    }

    let signers = check_authority(tx.writes, command, spec.authority, tx.ledger.log.version)?;
    let context = CommandContext {
        command,
        signers,
        index,
        now,
    };

    // Looked up first, because the command may remove what it refers to.
    let tenant_id = match Referent::from_action(&command.action) {
        Some(referent) if Feature::EntryKinds.is_in(tx.ledger.log.version) => {
            owner::tenant_of_referent(tx.writes, referent)?
        }
        _ => None,
    };

    with_command!(&command.action, request => request.carry_out(tx, &context))?;
    nonces::remember(tx.writes, signed, index, now)?;

    if let Some(tenant) = passkeys::passkey_tenant(&command.action)
        && is_by_passkey
    {
        // A console could hide what it had signed, so the nodes announce it.
        let signal = v1::Signal {
            kind: v1::SignalKind::PasskeyCommand.into(),
            ..v1::Signal::default()
        };
        outbox::put_for_all_webhooks(tx, tenant, &signal)?;
    }

    if matches!(spec.changed, spec::SignerChange::Nodes) {
        registry::keep_checkpoint(tx.writes, index)?;
    }
    if let Some(subject) = spec.changed.subject() {
        tx.writes
            .put_bytes(Table::Commands, key::command(&subject, index), Vec::new());
    }

    let session = match &command.action {
        Action::SealSession(request) => {
            sealing::in_session(&mut tx.ledger.sessions, tx.writes, request)?
        }
        _ => None,
    };
    Ok(tx.ledger.log.append(
        tx.writes,
        EntryDraft {
            body: Body::Command(signed.clone()),
            session,
            tenant_id,
        },
    ))
}

/// Checks the signers of a command that is in no log: the order to recover after a loss.
pub(crate) fn check_signers(
    writes: &WriteSet<'_>,
    command: &PreparedCommand,
    version: u32,
) -> Result<usize, ApplyError> {
    check_authority(writes, command, spec_of(&command.action).authority, version)
}

/// Reapplies an operator change whose entry was lost. It is attributed to the next entry.
pub(crate) fn reapply_lost(
    tx: &mut Tx<'_, '_>,
    command: &PreparedCommand,
) -> Result<(), ApplyError> {
    if !matches!(
        spec_of(&command.action).changed,
        spec::SignerChange::Operators | spec::SignerChange::Passkeys(_)
    ) {
        return Err(Refusal::Malformed(
            "a later command neither registers nor revokes an operator",
        )
        .into());
    }

    let context = CommandContext {
        command,
        signers: check_signers(tx.writes, command, tx.ledger.log.version)?,
        index: tx.ledger.log.next(),
        now: tx.ledger.log.now(),
    };
    with_command!(&command.action, request => request.carry_out(tx, &context))
}

fn check_expiry(now: UnixNanos, expires: u64) -> Result<(), Refusal> {
    if expires <= now.0 {
        Err(Refusal::CommandExpired)
    } else if expires - now.0 > COMMAND_LIFE_MAX_NS {
        Err(Refusal::CommandLivesTooLong)
    } else {
        Ok(())
    }
}

/// Returns whether a member of a group may sign a command. Its handler checks the group.
fn is_answer(action: &Action) -> bool {
    matches!(
        action,
        Action::ResolveApproval(_) | Action::WithdrawApproval(_)
    )
}

/// Checks the signers, and returns the number of distinct operators.
fn check_authority(
    writes: &WriteSet<'_>,
    command: &PreparedCommand,
    needed: SignerRequirement,
    version: u32,
) -> Result<usize, ApplyError> {
    let mut signers = std::collections::BTreeSet::new();
    for signature in &command.signed.signatures {
        signers.insert(&signature.operator_id);
        if let Some(assertion) = signature.assertion() {
            passkeys::check_signer(writes, command, signature, assertion, version)?;
            continue;
        }

        let row =
            writes.read::<OperatorRow>(Table::Operators, &key::text(&signature.operator_id))?;
        let key = row
            .filter(|row| row.revoked_at.is_none())
            .and_then(|row| row.key);
        let Some(key) = key.filter(|key| key.public_key == signature.public_key) else {
            return Err(Refusal::UnknownOperator(signature.operator_id.clone()).into());
        };
        let may_approve = is_answer(&command.action) && !key.groups.is_empty();
        if !key.roles.contains(&needed.role.into()) && !may_approve {
            return Err(Refusal::OperatorLacksRole {
                operator: signature.operator_id.clone(),
            }
            .into());
        }
    }

    if signers.len() < needed.signers {
        Err(Refusal::SecondOperatorNeeded.into())
    } else {
        Ok(signers.len())
    }
}

#[cfg(test)]
mod tests;
