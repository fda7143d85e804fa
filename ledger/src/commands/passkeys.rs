//! The passkeys of operators: enrolment, revocation, and what a passkey may sign.
//!
//! A passkey belongs to one operator id for ever, because its signatures do not cover the id. From
//! apply version 8 it has one registration for each tenant, so that no entry names two tenants.

use std::collections::BTreeSet;

use crate::commands::spec::check_groups;
use proofline_proto::units::SECOND_NS;
use proofline_proto::{feature::Feature, v1};
use v1::command::Action;

use crate::commands::owner::Owner;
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
    RegisterPasskey(request) of owner(request.tenant_id.as_deref()), changes Passkeys(&request.operator_id) =>
        register(tx.writes, request, super::pseudonym_keys::registered_at(tx.ledger, context.index), tx.ledger.log.version);
    [2 Registrar from 3]
    RevokePasskey(request) of owner(request.tenant_id.as_deref()), changes Passkeys(&request.operator_id) =>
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
        .filter(|registration| credential_id(registration) == assertion.credential_id)
        .max_by_key(|registration| registration.tenants.iter().any(|it| it.tenant_id == tenant));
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

/// Lists the registrations that a successor log inherits.
pub(crate) fn inherited(
    writes: &WriteSet<'_>,
    version: u32,
) -> Result<Vec<v1::RegisterPasskey>, StoreFault> {
    let all = all(writes)?;
    Ok(if Feature::TenantPasskeys.is_in(version) {
        all.iter().flat_map(|it| it.by_tenant()).collect()
    } else {
        all
    })
}

fn owner(tenant: Option<&str>) -> Owner<'_> {
    tenant.map_or(Owner::NoTenant, Owner::Tenant)
}

fn register(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterPasskey,
    registered_at: u64,
    version: u32,
) -> Result<(), ApplyError> {
    let operator = &request.operator_id;
    let tenant = request.tenant_id.as_deref();
    let passkey = check_registration(request)?;

    let is_in_tenant = |it: &v1::PasskeyTenant| Some(it.tenant_id.as_str()) == tenant;
    if Feature::TenantPasskeys.is_in(version) && !request.tenants.iter().all(is_in_tenant) {
        return Err(Refusal::Malformed(
            "from apply version 8, a command enrols a passkey in the one tenant that it names: sign \
             it again while connected to the ledger",
        )
        .into());
    }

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
    let is_replacement = remove(&mut passkeys, &passkey.credential_id, tenant);
    // Revoking one of two credential ids would leave the key in force.
    if passkeys
        .iter()
        .filter_map(|registration| registration.passkey.as_ref())
        .any(|it| it.public_key == passkey.public_key && it.credential_id != passkey.credential_id)
    {
        return Err(Refusal::AlreadyDone {
            what: "passkey of",
            name: operator.clone(),
            state: "enrolled with another credential id",
        }
        .into());
    }

    passkeys.push(request.clone());
    check_limits(&passkeys, &passkey.credential_id)?;

    // The credential's former tenants may be left to an older passkey.
    if is_replacement && tenant.is_none() {
        enrolled_at.retain(|tenant, _| request.tenants.iter().any(|it| it.tenant_id == *tenant));
    }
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

/// Ends the enrolment of a credential in one tenant, or else in all. Returns whether it had one.
fn remove(passkeys: &mut Vec<v1::RegisterPasskey>, id: &[u8], tenant: Option<&str>) -> bool {
    let mut was_enrolled = false;
    for registration in passkeys.iter_mut().filter(|it| credential_id(it) == id) {
        let is_meant = |it: &mut v1::PasskeyTenant| tenant.is_none_or(|id| it.tenant_id == id);
        was_enrolled |= registration.tenants.extract_if(.., is_meant).count() > 0;
    }

    passkeys.retain(|registration| !registration.tenants.is_empty());
    was_enrolled
}

/// Checks an operator's passkeys, after the credential `id` was enrolled.
fn check_limits(passkeys: &[v1::RegisterPasskey], id: &[u8]) -> Result<(), Refusal> {
    let credentials: BTreeSet<_> = passkeys.iter().map(credential_id).collect();
    let enrolments = passkeys.iter().filter(|it| credential_id(it) == id);
    let tenants = enrolments.map(|it| it.tenants.len()).sum();

    for (what, actual, limit) in [
        ("passkeys of one operator", credentials.len(), PASSKEYS_MAX),
        ("tenants of one passkey", tenants, PASSKEY_TENANTS_MAX),
    ] {
        if actual > limit {
            return Err(Refusal::TooLarge {
                what,
                actual: actual as u64,
                limit: limit as u64,
            });
        }
    }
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
    let tenant = request.tenant_id.as_deref();
    if !remove(&mut row.passkeys, &request.credential_id, tenant) {
        return Err(Refusal::UnknownSubject {
            what: "this passkey of operator",
            name: request.operator_id.clone(),
        }
        .into());
    }

    row.enrolled_at
        .retain(|id, _| tenant.is_some_and(|revoked| id != revoked));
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
