//! Compliance reviews, computed from entries that are verified and proven complete.

mod access;
pub mod analysis;
mod coverage;
mod devices;
mod grants;
mod purpose;
mod readers;
mod reconciled;
mod tokens;
mod unexplained;

use crate::clock::now_ns;
use proofline_verifier::model::{
    State,
    fold::{Call, Calls, WholeCalls},
};
use std::fmt;

use anyhow::{Context as _, Result, ensure};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{ChainLink, Explanation, LinkName, explain};
use proofline_verifier::{EntryIndex, LogEntry, model};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    access::{AccessReport, AuthorityReport, CredentialReport, UsageReport, access, authority},
    coverage::{CollectorReport, CoverageReport, collector_gaps, coverage},
    devices::{Device, SILENT_AFTER_DAYS, devices},
    grants::{TenantGrants, WITHOUT_HISTORY},
    purpose::{PurposeProposal, StoppedCall, propose as propose_purpose},
    readers::{ContentRead, ContentReads, content_reads},
    tokens::ScopeUse,
    unexplained::{ActorKind, SilentIdentity, UnexplainedAccess, UnexplainedAccesses},
};
use crate::{
    basis::WithBasis,
    connection::Connection,
    content::{self, ContentList, Prompts},
    describe,
    entry::operator_decision,
    json::{Decimal, Proto},
    lineage::{self, QueryResult, Window},
    targets::TargetReport,
};

/// The chain of one action, from the prompt to the outcome.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ActionExplanation {
    pub links: Vec<ExplanationLink>,
    /// What became of the call, such as `refused`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<&'static str>,
    /// The model that its agent reported.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub model: String,
    /// The links that the log lacks.
    absent: Vec<&'static str>,
    /// The prompt, the arguments and the result. Absent without the role for payloads.
    #[serde(skip_serializing_if = "ContentList::is_empty")]
    pub content: ContentList,
    /// What operators answered to its requests, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<ApprovalAnswer>,
    /// Who ordered the containments that the action met or began.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub containments: Vec<String>,
    /// Only for a denied or held call, or a target's record, if a collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
    pub summary: QueryResult,
    /// The ledger's decision on the action.
    #[serde(skip)]
    pub decision: Option<v1::Decision>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ApprovalAnswer {
    /// `approved`, `confirmed`, `refused` or `withdrawn`.
    pub answer: &'static str,
    #[serde(flatten)]
    pub decision: Proto<v1::OperatorDecision>,
}

impl ApprovalAnswer {
    /// Finds the answers of a call among some entries.
    pub fn for_call<'a>(call: &Call, entries: impl IntoIterator<Item = &'a LogEntry>) -> Vec<Self> {
        let read = |entry: &LogEntry| {
            let answer = call.answers.iter().find(|it| it.index == entry.index.0)?;
            Some(Self {
                answer: answer.kind().label(),
                decision: Proto(operator_decision(entry)?),
            })
        };
        entries.into_iter().filter_map(read).collect()
    }
}

impl fmt::Display for ApprovalAnswer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} by {}",
            self.answer,
            describe::operator_decision(Some(&self.decision), self.decision.index)
        )
    }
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
pub async fn action(
    index: u64,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<ActionExplanation>> {
    let entry = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
    let session = entry
        .session
        .context("the entry belongs to no session, so it has no action")?;

    let key = lineage::key(&session.tenant_id, Dimension::Session, &session.session_id);
    let (mut entries, summary) = lineage::entries(vec![key], window, connection).await?;
    let calls = WholeCalls::from(&Calls::from_iter(&entries));
    let commands: Vec<_> = entries
        .iter()
        .filter(|entry| entry.event.is_none())
        .cloned()
        .collect();
    entries.retain(|entry| entry.session.is_some());

    let mut chain = explain(&entries, EntryIndex(index))?;
    let linked = chain_entries(&chain, &entries);
    let prompts = Prompts::load(&entries, &linked, connection).await?;

    // A sub-agent's prompt may be in an ancestor's session. The query has not verified that one, so
    // it needs a proof of its own.
    let inherited = linked
        .iter()
        .find_map(|call| prompts.for_call(call))
        .filter(|prompt| entries.iter().all(|entry| entry.index != prompt.index));
    if let Some(prompt) = inherited {
        let proven = crate::entry::verified(prompt.index.0, connection).await?;
        ensure!(
            proven.entry.event == prompt.event,
            "entry {} is not the prompt that the node listed",
            prompt.index
        );

        let link = ChainLink {
            index: prompt.index,
            detail: format!("the prompt of session {}", crate::entry::session_of(prompt)),
        };
        for (name, found) in &mut chain.links {
            if *name == LinkName::Intent {
                *found = Some(link.clone());
            }
        }
    }
    let content = content::read_if_possible(&linked, &prompts, &window.purpose, connection).await?;

    let absent = chain.absent().map(|name| name.as_str()).collect();

    let links: Vec<_> = chain
        .links
        .into_iter()
        .map(|(name, found)| {
            let (index, detail) = found.map(|link| (link.index.into(), link.detail)).unzip();
            ExplanationLink {
                link: name.as_str(),
                index,
                detail,
                name,
            }
        })
        .collect();

    let decision_index = links
        .iter()
        .find(|link| link.name == LinkName::PolicyDecision)
        .and_then(|link| link.index);
    let decided = entries
        .into_iter()
        .find(|entry| Some(entry.index.into()) == decision_index);
    let call = calls
        .containing(index)
        .or(decision_index.and_then(|it| calls.containing(it.0)));
    let mut approvals = call.map_or_else(Vec::new, |it| ApprovalAnswer::for_call(it, &commands));
    if let Some(scope) = decided
        .as_ref()
        .and_then(model::call::relations)
        .filter(|it| it.by_scope)
    {
        approvals = answers_to(scope.approval_index, &window.purpose, connection).await?;
    }

    let decision = decided.and_then(|entry| entry.decision);
    let containment_ids: Vec<_> = decision
        .iter()
        .flat_map(|decision| &decision.findings)
        .map(|finding| finding.containment_id)
        .collect();
    let containments =
        crate::containment::accounts(containment_ids, &session.tenant_id, connection).await;
    let targets = Box::pin(reconciled::reconcile_entry(index, window, connection)).await?;

    Ok(WithBasis {
        basis: summary.basis(),
        value: ActionExplanation {
            links,
            state: call.map(|it| State::from_call(it, now_ns()).name()),
            model: call.map_or("", Call::model).to_owned(),
            absent,
            content,
            approvals,
            containments,
            targets,
            summary,
            decision,
        },
    })
}

/// Returns the answers to a request, which may be of another session.
async fn answers_to(
    request: u64,
    purpose: &str,
    connection: &Connection,
) -> Result<Vec<ApprovalAnswer>> {
    let intent = crate::entry::verified(request, connection)
        .await?
        .value
        .entry;
    let session = intent
        .session
        .as_ref()
        .context("the approval's request has no session")?;
    let key = lineage::key(&session.tenant_id, Dimension::Session, &session.session_id);

    let window = Window {
        from: Some(lineage::WindowBound::Index(request)),
        to: None,
        purpose: purpose.to_owned(),
    };
    let (entries, _) = lineage::entries(vec![key], &window, connection).await?;
    let calls = WholeCalls::from(&Calls::from_iter(&entries));
    let call = calls.containing(request);
    Ok(call.map_or_else(Vec::new, |it| ApprovalAnswer::for_call(it, &entries)))
}

/// Returns the entries of a chain's action and outcome.
pub fn chain_entries(chain: &Explanation, entries: &[LogEntry]) -> Vec<LogEntry> {
    let links = chain
        .links
        .iter()
        .filter(|(name, _)| matches!(name, LinkName::Action | LinkName::Outcome));
    let indexes: Vec<_> = links
        .filter_map(|(_, found)| Some(found.as_ref()?.index))
        .collect();
    entries
        .iter()
        .filter(|entry| indexes.contains(&entry.index))
        .cloned()
        .collect()
}

/// Names a link for people. The chain's "intent" is the declared purpose, while people call the
/// action itself an intent.
pub fn link_label(name: LinkName) -> &'static str {
    if name == LinkName::Intent {
        "purpose"
    } else {
        name.as_str()
    }
}
