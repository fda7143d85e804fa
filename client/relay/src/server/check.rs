//! `proofline-relay check`: what a valid configuration does not record, and which keys it uses.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use proofline_client::{
    KeyFile, OwnCertificate, Profile, TenantKeys, TokenSigningKey, has_address,
};

use crate::{
    config::tenant_path,
    config::{Config, ContentLevel, TenantConfig, redactor},
    delivery::registration::expiry_warning,
    identity::{listener::ListenerCertificate, registry::CallerRegistry},
    policy::tool_maps::local_warnings,
};

/// Returns the warnings and notes on a configuration. Creates nothing.
///
/// # Errors
/// When a profile, a tool map, a token key or a file of secret patterns cannot be read, or a certificate has
/// expired.
pub fn check(config: &Config) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    for tenant in &config.tenants {
        redactor(tenant).with_context(|| format!("tenant {:?}", tenant.id))?;
        let token_key = tenant.token_key.as_deref().map(TokenSigningKey::read);
        token_key
            .transpose()
            .with_context(|| format!("tenant {:?}", tenant.id))?;

        let warnings = local_warnings(tenant).with_context(|| format!("tenant {:?}", tenant.id))?;
        notes.extend(
            warnings
                .iter()
                .map(|warning| format!("warning: tenant {:?}: {warning}.", tenant.id)),
        );
        notes.extend(content_note(tenant));
        notes.extend(certificate_note(tenant)?);

        let keys = TenantKeys::from_profile(&tenant.profile)
            .with_own_directory(&tenant_path(&config.data_dir, &tenant.id));
        match keys.report(&tenant.id) {
            Ok(report) => notes.extend([
                key_note(
                    tenant,
                    "digest",
                    &report.digest,
                    "a call that two relays see may count twice",
                ),
                key_note(
                    tenant,
                    "pseudonym",
                    &report.pseudonym,
                    "one e-mail address gets several pseudonyms",
                ),
            ]),
            // Whoever checks a configuration may not be the relay's user.
            Err(error) => notes.push(format!(
                "warning: tenant {:?}: the keys were not checked: {error}",
                tenant.id
            )),
        }
    }

    notes.extend(listener_note(config)?);

    let faults = CallerRegistry::new(config).faults();
    notes.extend(faults.iter().map(|fault| format!("warning: {fault}.")));

    for caller in config
        .callers
        .iter()
        .filter(|caller| caller.subjects.iter().any(|subject| has_address(subject)))
    {
        notes.push(format!(
            "warning: caller {:?} has an e-mail address in `subjects`. The log gets its \
             pseudonym, which the identity provider does not know when a containment notifies it. \
             Prefer the claim `sub`.",
            caller.name
        ));
    }

    Ok(notes)
}

/// An expired certificate is an error: no caller could reach the relay.
fn listener_note(config: &Config) -> Result<Option<String>> {
    let warning = match ListenerCertificate::open(&config.listen) {
        Ok(None) => None,
        Ok(Some(certificate)) => match certificate.problem() {
            Some(problem) => bail!(problem),
            None => certificate.warning(),
        },
        Err(error) => Some(format!(
            "the listener's certificate was not checked: {error}"
        )),
    };
    Ok(warning.map(|warning| format!("warning: {warning}.")))
}

/// An expired certificate is an error: the relay could not reach the ledger.
fn certificate_note(tenant: &TenantConfig) -> Result<Option<String>> {
    let tls = Profile::load(&tenant.profile)
        .with_context(|| {
            format!(
                "tenant {:?}: the relay cannot start with this profile",
                tenant.id
            )
        })?
        .tls;
    let Some(tls) = tls else { return Ok(None) };

    let warning = match OwnCertificate::read(&tls.certificate) {
        Ok(certificate) if certificate.left().is_zero() => {
            bail!(
                "tenant {:?}: {}",
                tenant.id,
                expiry_warning(&certificate).unwrap_or_default()
            )
        }
        Ok(certificate) => {
            let warnings = [
                expiry_warning(&certificate),
                renewal_warning(&std::path::absolute(&tls.certificate)?),
            ];
            warnings
                .into_iter()
                .flatten()
                .reduce(|expiry, renewal| format!("{expiry}. Also, {renewal}"))
        }
        Err(error) => Some(format!("the certificate was not checked: {error}")),
    };
    Ok(warning.map(|warning| format!("warning: tenant {:?}: {warning}.", tenant.id)))
}

/// The relay replaces its certificate in place. The packaged service cannot write below /etc,
/// whatever the modes are.
fn renewal_warning(file: &Path) -> Option<String> {
    let is_writable = rustix::fs::access(file.parent()?, rustix::fs::Access::WRITE_OK).is_ok()
        && !file.starts_with("/etc");
    (!is_writable).then(|| {
        format!(
            "the service cannot renew {}, so it will expire: move the profile and its files to \
             /var/lib/proofline-relay",
            file.display()
        )
    })
}

fn content_note(tenant: &TenantConfig) -> Option<String> {
    let (label, setting, missing) = match tenant.content {
        None => (
            "warning",
            "has no `content`",
            "prompts, results, and the arguments of calls that need no approval",
        ),
        Some(ContentLevel::None) => (
            "note",
            "has `content = \"none\"`",
            "prompts, results, and the arguments of calls that need no approval",
        ),
        Some(ContentLevel::Arguments) => (
            "note",
            "has `content = \"arguments\"`",
            "prompts and results",
        ),
        Some(ContentLevel::All) => return None,
    };
    Some(format!(
        "{label}: tenant {:?} {setting}, so {missing} are not stored. Set `content = \"all\"` to \
         store them.",
        tenant.id
    ))
}

fn key_note(tenant: &TenantConfig, name: &str, file: &KeyFile, otherwise: &str) -> String {
    let state = file.fingerprints.first().map_or_else(
        || "is created at the first start".to_owned(),
        |first| format!("has the fingerprint {first}"),
    );
    format!(
        "note: tenant {:?}: the {name} key {} {state}. Give every relay of the tenant the same \
         file, or {otherwise}.",
        tenant.id,
        file.path.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreplaceable_certificate_gets_a_warning() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            renewal_warning(&directory.path().join("relay.tls.pem")),
            None
        );
        for file in [
            Path::new("/etc/relay.tls.pem"),
            &directory.path().join("missing/relay.tls.pem"),
        ] {
            assert!(
                renewal_warning(file)
                    .unwrap()
                    .contains(&format!("cannot renew {}", file.display()))
            );
        }
    }
}
