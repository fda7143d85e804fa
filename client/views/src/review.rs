//! Compliance reviews, computed from entries that are verified and proven complete.

mod access;
mod coverage;
mod unexplained;

use anyhow::{Context as _, Result};
use proofline_client::{LinkName, explain};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{EntryIndex, LogEntry};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    access::{AccessReport, AuthorityReport, CredentialReport, UsageReport, access, authority},
    coverage::{CollectorReport, CoverageReport, collector_gaps, coverage},
    unexplained::{ActorKind, INTENT_WINDOW_S, TenantCollectors, UnexplainedAccess, UnexplainedAccesses},
};
use crate::{
    basis::WithBasis,
    connection::Connection,
    json::Decimal,
    lineage::{self, QueryResult, Window},
};

/// The chain of one action, from the prompt to the outcome.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ActionExplanation {
    pub links: Vec<ExplanationLink>,
    /// The links that the log lacks.
    absent: Vec<&'static str>,
    pub summary: QueryResult,
    /// The ledger's decision on the action.
    #[serde(skip)]
    pub decision: Option<v1::Decision>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ExplanationLink {
    /// The name of this step in the chain.
    link: &'static str,
    /// Null if the link is absent.
    pub index: Option<Decimal>,
    /// What the entry says, in words. Null if the link is absent.
    pub detail: Option<String>,
    #[serde(skip)]
    pub name: LinkName,
}

/// Explains the action that an entry belongs to, from the entries of its session.
pub async fn action(index: u64, window: &Window, connection: &Connection) -> Result<WithBasis<ActionExplanation>> {
    let entry = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
    let session = entry.session.context("the entry belongs to no session, so it has no action")?;
    let key = lineage::key(&session.tenant_id, Dimension::Session, &session.session_id);
    let (mut entries, summary) = lineage::entries(vec![key], window, connection).await?;
    entries.retain(|it| it.session.is_some());
    let chain = explain(&entries, EntryIndex(index))?;
    let absent = chain.absent().map(|name| name.as_str()).collect();
    let links: Vec<_> = chain
        .links
        .into_iter()
        .map(|(name, found)| {
            let (index, detail) = found.map(|it| (it.index.into(), it.detail)).unzip();
            ExplanationLink { link: name.as_str(), index, detail, name }
        })
        .collect();
    let decided = links.iter().find(|link| link.name == LinkName::PolicyDecision).and_then(|link| link.index);
    let decision = entries.into_iter().find(|it| Some(it.index.into()) == decided).and_then(|it| it.decision);
    Ok(WithBasis { basis: summary.basis(), value: ActionExplanation { links, absent, summary, decision } })
}

/// Names a link for people. The chain's "intent" is the declared purpose, while people call the action itself an intent.
pub fn link_label(name: LinkName) -> &'static str {
    if name == LinkName::Intent { "purpose" } else { name.as_str() }
}
