//! Finds a subject under other issuers than the one that was typed. It may be the same person.

use std::{collections::BTreeSet, fmt};

use anyhow::Result;
use proofline_proto::v1::{self, Dimension};
use schemars::JsonSchema;
use serde::Serialize;

use super::candidates;
use crate::connection::Connection;

const SUBJECTS_PER_REQUEST: usize = 64;

/// An initiator that has the subject of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct Namesake {
    /// Empty if its collector names none.
    pub issuer: String,
    pub subject: String,
}

impl fmt::Display for Namesake {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.issuer.as_str() {
            "" => write!(out, "{} without an issuer", self.subject),
            issuer => write!(out, "{} of {issuer}", self.subject),
        }
    }
}

/// Returns the initiators of a tenant's sessions that have the subject of one of these principal
/// keys, and are none of them. That is one node's report. A failure is only a warning.
pub async fn other_issuers(tenant: &str, keys: &[&str], connection: &Connection) -> Vec<Namesake> {
    try_other_issuers(tenant, keys, connection)
        .await
        .unwrap_or_else(|error| {
            connection.warn(&format!(
                "warning: cannot check whether other issuers have the same subject: {error}"
            ));
            Vec::new()
        })
}

/// Like [`other_issuers`], for a caller whose result depends on the search.
///
/// # Errors
/// When no node answers it.
pub async fn try_other_issuers(
    tenant: &str,
    typed: &[&str],
    connection: &Connection,
) -> Result<Vec<Namesake>> {
    let mut keys = BTreeSet::new();
    for key in typed {
        let hidden = candidates(tenant, Dimension::Principal, key, connection)?;
        keys.extend(hidden.into_iter().flatten().chain([(*key).to_owned()]));
    }

    // A key without an issuer may have a blank in its subject.
    let subjects: BTreeSet<_> = keys
        .iter()
        .flat_map(|key| {
            [
                Some(key.as_str()),
                key.split_once(' ').map(|(_, subject)| subject),
            ]
        })
        .flatten()
        .map(str::to_owned)
        .collect();

    let mut found = BTreeSet::new();
    for subjects in Vec::from_iter(subjects).chunks(SUBJECTS_PER_REQUEST) {
        let others = initiators(tenant, subjects, connection).await?.into_iter();
        let others = others.filter(|person| !keys.contains(&person.key()));
        found.extend(others.map(|person| Namesake {
            issuer: person.issuer,
            subject: person.subject,
        }));
    }
    Ok(found.into_iter().collect())
}

pub(super) async fn initiators(
    tenant: &str,
    subjects: &[String],
    connection: &Connection,
) -> Result<Vec<v1::Principal>> {
    let connection = connection.with_short_timeout();
    let mut found = Vec::new();
    let mut after = String::new();

    loop {
        let request = v1::FindIssuersRequest {
            tenant_id: tenant.to_owned(),
            subjects: subjects.to_vec(),
            after,
        };
        let page = connection.client.send(&request).await?;

        found.extend(page.initiators);
        after = page.next_after;
        if after.is_empty() {
            return Ok(found);
        }
    }
}
