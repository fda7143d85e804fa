//! Enrols and revokes a passkey. From apply version 8 that takes one command for each tenant, so that
//! no tenant's evidence names another tenant's people.

use anyhow::{Context as _, Result};
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action},
};
use proofline_views::{self as views, Connection, enrolment};

use crate::{
    arguments::SigningArguments,
    command::signing::{submit, submit_all},
    output::CommandOutput,
};

/// Enrols a passkey in the tenants of a registration, and in no others.
pub(super) async fn enrol(
    registration: v1::RegisterPasskey,
    signing: SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let version = match connection.with_short_timeout().apply_version().await {
        // A file can be signed offline. A ledger that needs the other form refuses it, and says so.
        Err(_) if signing.sign_to.is_some() => 0,
        version => version?,
    };
    if !Feature::TenantPasskeys.is_in(version) {
        return submit(Action::RegisterPasskey(registration), &signing, connection).await;
    }

    let is_same = |passkey: &v1::Passkey| Some(passkey) == registration.passkey.as_ref();
    let known = registrations(&registration.operator_id, is_same, connection).await?;
    let wanted = enrolment::tenants(&registration);
    let mut revocations = revocations(&known, "enrolled for other tenants");
    revocations.retain(|it| it.tenant_id().is_some_and(|id| !wanted.contains(&id)));

    let enrolments = registration.by_tenant().into_iter();
    let commands = enrolments.map(Action::RegisterPasskey).chain(revocations);
    Ok(submit_all(commands.collect(), label, signing, connection)
        .await?
        .into())
}

/// Revokes a passkey in all of its tenants.
pub(super) async fn revoke(
    operator_id: &str,
    fingerprint: &str,
    reason: &str,
    signing: SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let is_meant = |passkey: &v1::Passkey| enrolment::has_fingerprint(passkey, fingerprint);
    let known = registrations(operator_id, is_meant, connection).await?;
    let first = known.first().with_context(|| {
        format!("{operator_id} has no passkey {fingerprint}: see `proofline access operator list`")
    })?;

    let commands = if Feature::TenantPasskeys.is_in(connection.apply_version().await?) {
        revocations(&known, reason)
    } else {
        vec![revocation(first, None, reason)]
    };
    Ok(submit_all(commands, label, signing, connection)
        .await?
        .into())
}

/// Returns the registrations of one passkey of an operator.
async fn registrations(
    operator_id: &str,
    is_meant: impl Fn(&v1::Passkey) -> bool,
    connection: &Connection,
) -> Result<Vec<v1::RegisterPasskey>> {
    let operators = views::registry::operators(connection)
        .await?
        .value
        .operators;
    let all = operators.iter().flat_map(|operator| &operator.passkeys);
    Ok(all
        .filter(|it| it.operator_id == operator_id && it.passkey.as_ref().is_some_and(&is_meant))
        .cloned()
        .collect())
}

fn revocations(registrations: &[v1::RegisterPasskey], reason: &str) -> Vec<Action> {
    let by_tenant = registrations.iter().flat_map(|it| it.by_tenant());
    by_tenant
        .map(|it| revocation(&it, it.tenant_id.clone(), reason))
        .collect()
}

fn revocation(
    registration: &v1::RegisterPasskey,
    tenant_id: Option<String>,
    reason: &str,
) -> Action {
    let passkey = registration.passkey.as_ref();
    Action::RevokePasskey(v1::RevokePasskey {
        operator_id: registration.operator_id.clone(),
        credential_id: passkey.map_or_else(Vec::new, |it| it.credential_id.clone()),
        reason: reason.to_owned(),
        tenant_id,
    })
}

fn label(action: &Action) -> String {
    let change = match action {
        Action::RevokePasskey(_) => "revocation",
        _ => "enrolment",
    };
    format!("{change} in {}", action.tenant_id().unwrap_or_default())
}
