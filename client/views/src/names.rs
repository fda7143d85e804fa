//! Translates what an operator types into the names that the log has.
//!
//! The privacy filter writes an e-mail address, or a user name in a home path, as a pseudonym.
//! Older entries may have it under an older key, or in clear. Always true: a name that the filter
//! would hide is returned in clear only if the log already has it that way.

mod issuers;
pub(crate) mod key_list;
mod resolve;

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_client::{
    PrivacyError, PseudonymKey, Redactor, SessionName, Spellings, filter_free_text,
};
use proofline_ledger::limits::ACCESS_TEXT_BYTES_MAX;
use proofline_proto::{
    feature::Feature,
    v1::{self, Dimension},
};
use proofline_verifier::model::targets::digest;

pub use self::{
    issuers::{Namesake, other_issuers, try_other_issuers},
    key_list::{had_several_sets, key_list, lacking_keys},
    resolve::{MatchMode, ResolvedName, resolve, split_person},
};
use crate::{connection::Connection, error::could_not_check};

/// Returns the ways in which the log may have a name: the current one first, and the clear one only
/// if an entry has it.
///
/// # Errors
/// [`PrivacyError::NoKey`] if the name needs a pseudonym, there is no key, and the log does not
/// have the name in clear.
pub async fn spellings(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    connection: &Connection,
) -> Result<Vec<String>> {
    let Some(candidates) = candidates(tenant, dimension, typed, connection)? else {
        return Ok(vec![typed.to_owned()]);
    };
    if depends_on_key(dimension, typed) {
        key_list::check(tenant, connection).await?;
    }

    let is_in_log = !in_log(tenant, dimension, vec![typed.to_owned()], connection)
        .await
        .is_empty();
    if candidates.is_empty() {
        let missing = no_key(tenant, connection)?;
        if !is_in_log {
            return Err(missing.into());
        }
        report_missing_key(&missing, connection).await;
    }

    Ok(candidates
        .into_iter()
        .chain(is_in_log.then(|| typed.to_owned()))
        .collect())
}

async fn report_missing_key(missing: &PrivacyError, connection: &Connection) {
    let gap = format!("this covers only the entries that have the name in clear; {missing}");

    // From apply version 7, the list of keys has said whether there are pseudonyms.
    let version = connection.apply_version().await;
    if version.is_ok_and(|it| Feature::PseudonymKeys.is_in(it)) {
        connection.warn(&format!("warning: {gap}"));
    } else {
        connection.mark_incomplete(&gap);
    }
}

/// Returns the spellings of a name that entries have, or else the current one.
pub async fn recorded(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    connection: &Connection,
) -> Result<Vec<String>> {
    let mut all = spellings(tenant, dimension, typed, connection).await?;
    let found = if all.len() > 1 {
        in_log(tenant, dimension, all.clone(), connection).await
    } else {
        Vec::new()
    };
    all.truncate(1);
    Ok(if found.is_empty() { all } else { found })
}

/// Returns the [`spellings`] of a person of an issuer, and those among them that entries have as a
/// principal. An owner of payloads need not be one.
pub async fn subjects(
    tenant: &str,
    issuer: &str,
    typed: &str,
    connection: &Connection,
) -> Result<(Vec<String>, Vec<String>)> {
    let prefix = if issuer.is_empty() {
        String::new()
    } else {
        format!("{issuer} ")
    };
    let principal = format!("{prefix}{typed}");

    let all = spellings(tenant, Dimension::Principal, &principal, connection).await?;
    let found = if all.len() > 1 {
        in_log(tenant, Dimension::Principal, all.clone(), connection).await
    } else {
        Vec::new()
    };

    let subjects = |principals: Vec<String>| {
        principals
            .iter()
            .map(|principal| {
                principal
                    .strip_prefix(&prefix)
                    .unwrap_or(principal)
                    .to_owned()
            })
            .collect()
    };
    Ok((subjects(all), subjects(found)))
}

/// Returns the name of a session as the log has it.
pub async fn session(tenant: &str, typed: &str, connection: &Connection) -> Result<SessionName> {
    let session_id = recorded(tenant, Dimension::Session, typed, connection)
        .await?
        .into_iter()
        .next()
        .unwrap_or_default();
    Ok(SessionName {
        tenant_id: tenant.to_owned(),
        session_id,
    })
}

/// Returns the id of an agent as the filter writes it. That keeps the oldest one that the log has.
pub async fn agent(tenant: &str, typed: &str, connection: &Connection) -> Result<String> {
    let mut all = recorded(tenant, Dimension::Agent, typed, connection).await?;
    Ok(all.pop().unwrap_or_default())
}

/// Replaces each start key of a query with its spellings, and adds the digests of credentials.
pub async fn query(
    mut query: v1::LineageQuestion,
    connection: &Connection,
) -> Result<v1::LineageQuestion> {
    for start in std::mem::take(&mut query.starts) {
        let mut values = spellings(
            &start.tenant_id,
            start.dimension(),
            &start.value,
            connection,
        )
        .await?;
        if start.dimension() == Dimension::Credential {
            values.extend(recorded_digest(&start.tenant_id, &start.value, connection).await);
        }

        for value in values {
            let key = v1::Key {
                value,
                ..start.clone()
            };
            if !query.starts.contains(&key) {
                query.starts.push(key);
            }
        }
    }
    Ok(query)
}

/// Returns the id under which an import of a target's log hides a credential. `None` if it would
/// not, or if the profile has no digest key that it can read.
pub fn credential_digest(tenant: &str, id: &str, connection: &Connection) -> Option<String> {
    if !digest::may_hide(id) {
        return None;
    }
    let key = connection.tenant_keys.digest_key(tenant).ok()??;
    Some(digest::credential_digest(&key, id))
}

/// Returns the [`credential_digest`], unless the node reports that no entry has it.
pub async fn recorded_digest(tenant: &str, id: &str, connection: &Connection) -> Option<String> {
    let key = v1::Key {
        dimension: Dimension::Credential.into(),
        tenant_id: tenant.to_owned(),
        value: credential_digest(tenant, id, connection)?,
    };

    let connection = &connection.with_short_timeout();
    connection.catch_up().await;
    let counts = connection.count_keys(std::slice::from_ref(&key), 0).await;
    let is_absent = matches!(counts.as_deref(), Ok([count]) if count.entries == 0);
    (!is_absent).then_some(key.value)
}

/// Returns the purpose of a query as the log may record it.
pub fn query_purpose(
    query: &v1::LineageQuestion,
    purpose: &str,
    connection: &Connection,
) -> String {
    let tenant = query
        .starts
        .iter()
        .map(|key| key.tenant_id.as_str())
        .max()
        .unwrap_or_default();
    free_text(tenant, purpose, connection)
}

/// Translates the filter of a session list, which the log does not record. A resource can have only
/// one spelling in it.
pub async fn session_filter(
    tenant: &str,
    mut filter: v1::SessionFilter,
    issuers: &BTreeSet<String>,
    connection: &Connection,
) -> Result<v1::SessionFilter> {
    for typed in filter
        .subjects
        .clone()
        .iter()
        .filter(|typed| is_private(Dimension::Principal, typed))
    {
        key_list::check(tenant, connection).await?;
        let keys = connection.tenant_keys.pseudonym_keys(tenant)?;
        if keys.is_empty() {
            report_missing_key(&no_key(tenant, connection)?, connection).await;
        }

        let spellings = Spellings::for_id(&Redactor::default(), &keys, typed);
        let spellings = issuers.iter().fold(spellings, |spellings, issuer| {
            spellings.with_imported(&keys, issuer)
        });
        filter
            .subjects
            .extend(spellings.pseudonymous().iter().cloned());
    }
    filter.subjects.sort();
    filter.subjects.dedup();

    filter.agent_id = agent(tenant, &filter.agent_id, connection).await?;
    filter.tool = recorded(tenant, Dimension::Tool, &filter.tool, connection)
        .await?
        .into_iter()
        .next()
        .unwrap_or_default();

    let mut resources = recorded(tenant, Dimension::Resource, &filter.resource, connection)
        .await?
        .into_iter();
    filter.resource = resources.next().unwrap_or_default();
    if resources.next().is_some() {
        connection.mark_incomplete(
            "older entries spell this resource differently, and are not listed; \
             `proofline lineage --resource` has all",
        );
    }
    Ok(filter)
}

/// Returns the purpose of a read as the log may record it.
pub fn free_text(tenant: &str, text: &str, connection: &Connection) -> String {
    filtered_text(tenant, text, ACCESS_TEXT_BYTES_MAX, connection)
}

/// Masks the secrets in a text, and replaces addresses and user names. It cannot fail: a reason must
/// not hold up a containment, so without a readable key they get no pseudonyms.
pub(crate) fn filtered_text(
    tenant: &str,
    text: &str,
    bytes_max: usize,
    connection: &Connection,
) -> String {
    if filter_free_text(text, None, bytes_max) == text {
        return text.to_owned();
    }

    let keys = match tenant {
        "" | "*" => None,
        tenant => connection.tenant_keys.pseudonym_keys(tenant).ok(),
    };
    let key = keys.and_then(|keys| keys.into_iter().next());
    let filtered = filter_free_text(text, key, bytes_max);

    connection.warn(&format!(
        "note: secrets, user names and e-mail addresses must not enter the log, so this is \
         recorded: {filtered}"
    ));
    filtered
}

/// Returns the spellings that hide a name: `None` if it needs no hiding, and none if the key is
/// missing.
pub fn candidates(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    connection: &Connection,
) -> Result<Option<Vec<String>>> {
    if !is_private(dimension, typed) {
        return Ok(None);
    }

    let mut keys = connection.tenant_keys.pseudonym_keys(tenant)?;
    if keys.is_empty() && !depends_on_key(dimension, typed) {
        keys.push(PseudonymKey::new([0; 32]));
    }
    Ok(Some(spell(dimension, typed, &keys)))
}

/// The mark of a secret in a text does not.
fn depends_on_key(dimension: Dimension, typed: &str) -> bool {
    let [one, other] = [0, 1].map(|byte| spell(dimension, typed, &[PseudonymKey::new([byte; 32])]));
    one != other
}

pub(crate) fn is_private(dimension: Dimension, typed: &str) -> bool {
    !spell(dimension, typed, &[PseudonymKey::new([0; 32])]).is_empty()
}

fn spell(dimension: Dimension, typed: &str, keys: &[PseudonymKey]) -> Vec<String> {
    let redactor = Redactor::default();
    match dimension {
        Dimension::Principal => {
            let (issuer, subject) = typed.split_once(' ').unwrap_or(("", typed));
            let spellings = Spellings::for_id(&redactor, keys, subject);
            let spellings = if spellings.pseudonymous().is_empty() {
                spellings
            } else {
                spellings.with_imported(keys, issuer)
            };
            spellings
                .pseudonymous()
                .iter()
                .map(|subject| format!("{issuer} {subject}").trim_start().to_owned())
                .collect()
        }
        Dimension::Session
        | Dimension::ParentSession
        | Dimension::Agent
        | Dimension::Credential
        | Dimension::Server => Spellings::for_id(&redactor, keys, typed)
            .pseudonymous()
            .to_vec(),
        Dimension::Resource | Dimension::System | Dimension::Tool => {
            Spellings::for_text(&redactor, keys, typed)
                .pseudonymous()
                .to_vec()
        }
        _ => Vec::new(),
    }
}

/// Returns whether an entry has exactly this name, as far as a node can say.
pub async fn is_recorded(
    tenant: &str,
    dimension: Dimension,
    name: &str,
    connection: &Connection,
) -> bool {
    !in_log(tenant, dimension, vec![name.to_owned()], connection)
        .await
        .is_empty()
}

/// Returns those of the names that an entry has. The log does not record this lookup.
pub(crate) async fn in_log(
    tenant: &str,
    dimension: Dimension,
    names: Vec<String>,
    connection: &Connection,
) -> Vec<String> {
    let keys: Vec<_> = names
        .iter()
        .map(|name| v1::Key {
            dimension: dimension.into(),
            tenant_id: tenant.to_owned(),
            value: name.clone(),
        })
        .collect();

    let connection = &connection.with_short_timeout();
    connection.catch_up().await;
    match connection.count_keys(&keys, 0).await {
        Ok(counts) => names
            .into_iter()
            .zip(counts)
            .filter(|(_, count)| count.entries > 0)
            .map(|(name, _)| name)
            .collect(),
        Err(error) => {
            mark_unsearched(&error, connection);
            Vec::new()
        }
    }
}

/// Records that older spellings are unknown. It is no error, because signing also works offline, and
/// without a role that reads.
pub(crate) fn mark_unsearched(error: &anyhow::Error, connection: &Connection) {
    let question = "whether older entries spell the name differently";
    connection.mark_incomplete(&could_not_check(question, error));
}

/// Returns the error that says where a tenant's pseudonym key belongs.
pub fn no_key(tenant: &str, connection: &Connection) -> Result<PrivacyError> {
    Ok(PrivacyError::NoKey {
        path: connection.tenant_keys.report(tenant)?.pseudonym.path,
    })
}
