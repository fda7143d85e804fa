//! The passkeys of operators: enrolment, revocation, and what a passkey may sign.
//!
//! A passkey belongs to one operator id for ever, because its signatures do not cover the id.

use crate::commands::spec::check_groups;
use proofline_proto::units::SECOND_NS;
use proofline_proto::v1;
use v1::command::Action;

use crate::commands::owner::Owner::NoTenant;
use crate::commands::spec::{check_reason, commands};
use crate::commands::webauthn;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{
    CREDENTIAL_ID_BYTES_MAX, PASSKEY_COMMAND_LIFE_MAX_NS, PASSKEY_TENANTS_MAX, PASSKEYS_MAX,
    SIGNER_ID_BYTES_MAX,
};
use crate::model::apply_error::ApplyError;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedCommand;
use crate::signed::{self, SignatureCheck};
use crate::storage::key;
use crate::storage::row::{PasskeysRow, decode};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [2 Registrar from 3]
    RegisterPasskey(request) of NoTenant, changes Passkeys(&request.operator_id) =>
        register(tx.writes, request, super::pseudonym_keys::registered_at(tx.ledger, context.index));
    [2 Registrar from 3]
    RevokePasskey(request) of NoTenant, changes Passkeys(&request.operator_id) =>
        revoke(tx.writes, request, context.index);
}

/// The shortest credential id that WebAuthn allows.
const CREDENTIAL_ID_BYTES_MIN: usize = 16;

/// Returns the tenant for which a passkey must be enrolled to sign a command; `None` if no passkey
/// may sign it.
pub fn passkey_tenant(action: &Action) -> Option<&str> {
    let tenant = match action {
        Action::ResolveApproval(_)
        | Action::WithdrawApproval(_)
        | Action::OpenIncident(_)
        | Action::AdvanceIncident(_) => action.tenant_id()?,
        Action::Contain(request) => &request.target.as_ref()?.tenant_id,
        _ => return None,
    };
    (tenant != "*").then_some(tenant)
}

/// Checks that an enrolled passkey signed a command, and that it may.
pub(crate) fn check_signer(
    writes: &WriteSet<'_>,
    command: &PreparedCommand,
    signer: &v1::CommandSignature,
    assertion: &v1::PasskeyAssertion,
    version: u32,
) -> Result<(), ApplyError> {
    let Some(tenant) = passkey_tenant(&command.action) else {
        return Err(Refusal::Malformed(
            "a passkey only answers approvals, contains and handles incidents, in one tenant",
        )
        .into());
    };

    let enrolled = read_passkeys(writes, &signer.operator_id)?
        .passkeys
        .into_iter()
        .find(|registration| credential_id(registration) == assertion.credential_id);
    let Some(v1::RegisterPasskey {
        passkey: Some(passkey),
        tenants,
        ..
    }) = enrolled
    else {
        return Err(Refusal::UnknownOperator(signer.operator_id.clone()).into());
    };

    let message = signed::command(&command.signed);
    if webauthn::check(&passkey, &message, assertion, &signer.signature, version)
        == SignatureCheck::Forged
    {
        // Not `Refusal::Forged`: from apply, that would mean that the leader proposed a submission
        // that it should have refused.
        return Err(Refusal::Malformed(
            "the passkey's signature is not valid for this command, or was not made on its \
             signing page",
        )
        .into());
    }

    let is_confirmation =
        matches!(&command.action, Action::ResolveApproval(answer) if answer.confirmation);
    let may_sign = |enrolled: &v1::PasskeyTenant| {
        let may_approve = super::is_answer(&command.action) && !enrolled.groups.is_empty();
        enrolled.tenant_id == tenant && (is_confirmation || may_approve || !enrolled.confirms_only)
    };
    if tenants.iter().any(may_sign) {
        Ok(())
    } else {
        Err(Refusal::OperatorLacksRole {
            operator: signer.operator_id.clone(),
        }
        .into())
    }
}

/// Limits the time for which a console can hold back a signed command.
pub(crate) fn check_expiry(now: UnixNanos, expires_unix_ns: u64) -> Result<(), Refusal> {
    let life = expires_unix_ns.saturating_sub(now.0);
    if life <= PASSKEY_COMMAND_LIFE_MAX_NS {
        return Ok(());
    }

    Err(Refusal::TooLarge {
        what: "the validity of a passkey's command, in seconds by the ledger's clock,",
        actual: life.div_ceil(SECOND_NS),
        limit: PASSKEY_COMMAND_LIFE_MAX_NS / SECOND_NS,
    })
}

/// Returns the subjects of all passkeys of an operator: two devices are one person.
pub(crate) fn subjects(
    writes: &WriteSet<'_>,
    operator: &str,
) -> Result<Vec<v1::PasskeyTenant>, StoreFault> {
    Ok(read_passkeys(writes, operator)?
        .passkeys
        .into_iter()
        .flat_map(|registration| registration.tenants)
        .collect())
}

/// Returns the last entry that enrolled an operator for a tenant, or 0 if that is not known.
pub(crate) fn enrolled_at(
    writes: &WriteSet<'_>,
    operator: &str,
    tenant: &str,
) -> Result<u64, StoreFault> {
    let row = read_passkeys(writes, operator)?;
    Ok(row.enrolled_at.get(tenant).copied().unwrap_or(0))
}

/// Revokes all passkeys of an operator with entry `index`, and returns whether there were any.
pub(crate) fn revoke_all(
    writes: &mut WriteSet<'_>,
    operator: &str,
    index: EntryIndex,
) -> Result<bool, StoreFault> {
    let row = read_passkeys(writes, operator)?;
    let had_some = !row.passkeys.is_empty();
    if had_some {
        writes.put(
            Table::Operators,
            key::passkeys(operator),
            &PasskeysRow {
                passkeys: Vec::new(),
                revoked_at: index.0,
                enrolled_at: Default::default(),
                ..row
            },
        );
    }
    Ok(had_some)
}

/// Lists the passkeys that are not revoked, including uncommitted writes.
pub(crate) fn all(writes: &WriteSet<'_>) -> Result<Vec<v1::RegisterPasskey>, StoreFault> {
    let mut found = Vec::new();
    for (key, value) in writes.scan_prefix(Table::Operators, key::PASSKEYS, usize::MAX)? {
        found.extend(decode::<PasskeysRow>(Table::Operators, &key, &value)?.passkeys);
    }
    Ok(found)
}

fn register(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterPasskey,
    registered_at: u64,
) -> Result<(), ApplyError> {
    let operator = &request.operator_id;
    let passkey = check_registration(request)?;

    let owner = key::passkey_owner(&passkey.public_key);
    if writes
        .bytes(Table::Operators, &owner)?
        .is_some_and(|known| known.as_slice() != operator.as_bytes())
    {
        return Err(Refusal::KeyInUse(operator.clone()).into());
    }

    // Enrolling a credential id again replaces its registration.
    let PasskeysRow {
        mut passkeys,
        mut enrolled_at,
        ..
    } = read_passkeys(writes, operator)?;
    let is_same = |it: &mut v1::RegisterPasskey| credential_id(it) == passkey.credential_id;
    let is_replacement = passkeys.extract_if(.., is_same).count() > 0;
    // Revoking one of two credential ids would leave the key in force.
    if passkeys
        .iter()
        .filter_map(|registration| registration.passkey.as_ref())
        .any(|enrolled| enrolled.public_key == passkey.public_key)
    {
        return Err(Refusal::AlreadyDone {
            what: "passkey of",
            name: operator.clone(),
            state: "enrolled with another credential id",
        }
        .into());
    }

    passkeys.push(request.clone());
    if passkeys.len() > PASSKEYS_MAX {
        return Err(Refusal::TooLarge {
            what: "passkeys of one operator",
            actual: passkeys.len() as u64,
            limit: PASSKEYS_MAX as u64,
        }
        .into());
    }

    // The credential's former tenants may be left to an older passkey.
    let is_enrolled = |tenant: &String| request.tenants.iter().any(|it| it.tenant_id == *tenant);
    enrolled_at.retain(|tenant, _| !is_replacement || is_enrolled(tenant));
    if registered_at != 0 {
        let tenants = request.tenants.iter();
        enrolled_at.extend(tenants.map(|it| (it.tenant_id.clone(), registered_at)));
    }

    writes.put_bytes(Table::Operators, owner, operator.as_bytes());
    writes.put(
        Table::Operators,
        key::passkeys(operator),
        &PasskeysRow {
            operator_id: operator.clone(),
            passkeys,
            revoked_at: 0,
            enrolled_at,
        },
    );
    Ok(())
}

fn check_registration(request: &v1::RegisterPasskey) -> Result<&v1::Passkey, Refusal> {
    let is_named =
        is_identifier(&request.operator_id) && request.operator_id.len() <= SIGNER_ID_BYTES_MAX;
    let has_id = |passkey: &v1::Passkey| {
        (CREDENTIAL_ID_BYTES_MIN..=CREDENTIAL_ID_BYTES_MAX).contains(&passkey.credential_id.len())
    };
    let Some(passkey) = request
        .passkey
        .as_ref()
        .filter(|passkey| has_id(passkey) && is_named)
    else {
        return Err(Refusal::Malformed(
            "the registration names no operator or no passkey",
        ));
    };
    if webauthn::relying_party(&passkey.page_origin).is_none() {
        return Err(Refusal::Malformed(
            "the signing page is no https origin with a host name, such as \
             https://sign.example.com",
        ));
    }

    let is_tenant = |tenant: &v1::PasskeyTenant| {
        is_identifier(&tenant.tenant_id)
            && tenant.tenant_id != "*"
            && is_identifier(&tenant.subject)
    };
    if !(1..=PASSKEY_TENANTS_MAX).contains(&request.tenants.len())
        || !request.tenants.iter().all(is_tenant)
    {
        return Err(Refusal::Malformed(
            "a passkey is for 1 to 64 named tenants, with the person's subject in each",
        ));
    }

    for tenant in &request.tenants {
        check_groups(&tenant.groups, &tenant.subject)?;
    }

    webauthn::parse_key(&passkey.public_key)
        .map(|_| passkey)
        .ok_or_else(|| Refusal::WeakKey(request.operator_id.clone()))
}

fn revoke(
    writes: &mut WriteSet<'_>,
    request: &v1::RevokePasskey,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    check_reason(&request.reason)?;

    let mut row = read_passkeys(writes, &request.operator_id)?;
    let Some(position) = row
        .passkeys
        .iter()
        .position(|registration| credential_id(registration) == request.credential_id)
    else {
        return Err(Refusal::UnknownSubject {
            what: "this passkey of operator",
            name: request.operator_id.clone(),
        }
        .into());
    };

    row.passkeys.remove(position);
    row.enrolled_at.clear();
    row.revoked_at = if row.passkeys.is_empty() { index.0 } else { 0 };
    writes.put(Table::Operators, key::passkeys(&request.operator_id), &row);
    Ok(())
}

fn read_passkeys(writes: &WriteSet<'_>, operator: &str) -> Result<PasskeysRow, StoreFault> {
    Ok(writes
        .read(Table::Operators, &key::passkeys(operator))?
        .unwrap_or_default())
}

fn credential_id(registration: &v1::RegisterPasskey) -> &[u8] {
    registration
        .passkey
        .as_ref()
        .map_or(&[], |passkey| &passkey.credential_id)
}
