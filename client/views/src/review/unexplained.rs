//! Accesses that a target reported and that no allowed intent explains. One query fetches the
//! reports, and a second the intents.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_client::{IntentMatch, ReportedAccess, ReportedAccesses};
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, EntryKey, LogEntry, STARTS_MAX};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    agent,
    basis::WithBasis,
    clock::SECOND_NS,
    collector,
    connection::Connection,
    describe,
    json::Decimal,
    lineage::{self, Completeness, QueryResult, Window, WindowBound},
};

/// The default for how many seconds an intent explains accesses.
pub const INTENT_WINDOW_S: u64 = 300;

/// Accesses that a target reported and that no allowed intent explains.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UnexplainedAccesses {
    /// All accesses that targets reported in the window.
    pub reported: Decimal,
    /// The number of those that no allowed intent explains.
    #[serde(rename = "unasked")]
    pub unexplained: Decimal,
    /// The number of unexplained accesses that name an unregistered agent.
    pub of_unregistered_agents: Decimal,
    /// `incomplete` if a query was incomplete, or if the ledger rejected an event of a target.
    pub completeness: Completeness,
    /// Those of unregistered agents first, then by time.
    pub accesses: Vec<UnexplainedAccess>,
    /// One for each query: first those for the reports, then those for the intents.
    summaries: Vec<QueryResult>,
    /// The inputs that one node reported without a proof.
    pub not_proven: Vec<&'static str>,
    /// Why the result may lack reports or intents.
    #[serde(skip)]
    pub gap: Option<String>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UnexplainedAccess {
    /// The entry of the target's report.
    pub index: Decimal,
    /// When it happened, by the target's clock.
    pub happened_unix_ns: Decimal,
    /// Empty if the report names no agent.
    pub agent_id: String,
    /// Whether the agent is registered. False if the report names no agent.
    registered: bool,
    /// The subject on whose behalf the agent acted.
    pub subject: String,
    pub credential_id: String,
    pub session_id: String,
    /// The URI of the resource.
    pub resource: String,
    /// The kind of access, in lower case.
    pub verb: String,
    /// How the access ended at the target, in lower case.
    pub status: String,
    /// A matching intent that the ledger did not allow.
    pub refused_intent: Option<RefusedIntent>,
    #[serde(skip)]
    pub actor: ActorKind,
}

#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct RefusedIntent {
    pub index: Decimal,
    pub verdict: &'static str,
}

/// Whether the registry knows the agent. The list is sorted in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActorKind {
    Unregistered,
    Unnamed,
    Registered,
}

/// The lineage keys of a tenant's collectors, revoked ones included.
#[derive(Clone, Debug)]
pub struct TenantCollectors {
    all: Vec<v1::Key>,
    /// Those that may report for a target.
    pub targets: Vec<v1::Key>,
}

impl TenantCollectors {
    pub async fn load(tenant: &str, connection: &Connection) -> Result<Self> {
        let list = collector::list(Some(tenant), connection).await?;
        let targets = list.registrations().filter(|registration| {
            registration
                .vantages()
                .any(|vantage| vantage == v1::Vantage::TargetObserved)
        });
        Ok(Self {
            targets: targets.map(collector::key).collect(),
            all: list.registrations().map(collector::key).collect(),
        })
    }
}

impl UnexplainedAccesses {
    /// The window selects the reports. Their intents may be anywhere in the log. `progress` is
    /// called for each entry.
    pub async fn find(
        tenant: &str,
        collectors: &TenantCollectors,
        within_s: u64,
        window: &Window,
        connection: &Connection,
        progress: impl Fn(),
    ) -> Result<WithBasis<Self>> {
        let mut reported = ReportedAccesses::new(within_s.saturating_mul(SECOND_NS));
        let mut first_commit = u64::MAX;
        let mut rejected = Vec::new();
        let add = |entry: &LogEntry| {
            progress();
            first_commit = first_commit.min(entry.committed_unix_ns);
            reported.add(entry);
            if matches!(&entry.body, v1::entry_core::Body::Rejection(rejection) if rejection.is_gap())
            {
                rejected.push(entry.index);
            }
        };
        let mut summaries =
            lineage::each_entry(&collectors.targets, window, connection, add).await?;

        if let Some(earliest) = reported.earliest_intent_ns() {
            // The log records each query, so many keys are not queried in many chunks.
            let keys = if reported.keys().len() <= STARTS_MAX {
                reported.keys().map(EntryKey::to_message).collect()
            } else {
                collectors.all.clone()
            };
            let window = Window {
                from: Some(WindowBound::UnixNs(earliest.min(first_commit))),
                to: None,
                purpose: window.purpose.clone(),
            };

            let compare = |entry: &LogEntry| {
                progress();
                reported.compare(entry);
            };
            summaries.extend(lineage::each_entry(&keys, &window, connection, compare).await?);
        }

        let agents = agent::list(tenant, None, connection).await?;
        let registered: BTreeSet<_> = agents
            .agents
            .iter()
            .filter(|agent| agent.is_registered())
            .map(|agent| agent.agent_id.as_str())
            .collect();
        let unexplained = reported
            .all()
            .iter()
            .filter(|access| !matches!(access.explained, IntentMatch::Allowed(_)));
        let mut accesses: Vec<_> = unexplained
            .map(|access| UnexplainedAccess::new(access, &registered))
            .collect();
        accesses.sort_by_key(|access| (access.actor, access.happened_unix_ns, access.index));

        let gap = gap(&summaries, &rejected);
        Ok(agents.map(|_| Self {
            reported: reported.all().len().into(),
            unexplained: accesses.len().into(),
            of_unregistered_agents: accesses
                .partition_point(|access| access.actor == ActorKind::Unregistered)
                .into(),
            completeness: if gap.is_some() {
                Completeness::Incomplete
            } else {
                Completeness::Complete
            },
            accesses,
            summaries,
            not_proven: vec![
                "the tenant's lists of collectors and registered agents, which the node reported",
            ],
            gap,
        }))
    }

    /// Returns the index before which the reports end.
    pub fn end(&self) -> u64 {
        self.summaries
            .first()
            .map_or(0, |result| result.summary.question.to.0)
    }
}

impl UnexplainedAccess {
    fn new(access: &ReportedAccess, registered: &BTreeSet<&str>) -> Self {
        let actor = match registered.contains(access.agent.as_str()) {
            true => ActorKind::Registered,
            false if access.agent.is_empty() => ActorKind::Unnamed,
            false => ActorKind::Unregistered,
        };
        Self {
            index: access.index.into(),
            happened_unix_ns: access.unix_ns.into(),
            agent_id: access.agent.clone(),
            registered: actor == ActorKind::Registered,
            subject: access.subject.clone(),
            credential_id: access.credential.clone(),
            session_id: access.session.clone(),
            resource: access.resource.clone(),
            verb: access.verb.label().to_ascii_lowercase(),
            status: access.status.label().to_ascii_lowercase(),
            refused_intent: match access.explained {
                IntentMatch::Refused(index, verdict) => Some(RefusedIntent {
                    index: index.into(),
                    verdict: describe::verdict(verdict),
                }),
                IntentMatch::No | IntentMatch::Allowed(_) => None,
            },
            actor,
        }
    }
}

/// `rejected` are the entries that record a rejection in place of a report.
fn gap(results: &[QueryResult], rejected: &[EntryIndex]) -> Option<String> {
    let of_rejected = |first| {
        format!(
            "the ledger rejected {} of the targets' events; `proofline log show {first}` shows \
             the first",
            rejected.len()
        )
    };
    results
        .iter()
        .find(|result| result.completeness() != Completeness::Complete)
        .map(QueryResult::detail)
        .or(rejected.first().map(of_rejected))
}
