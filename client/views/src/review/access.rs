//! The authority that a session held, and what an agent used of what it was granted.

use super::tokens::{ScopeUse, scope_uses};
use std::collections::{BTreeMap, BTreeSet};

use crate::review::analysis::{AccessReview, PurposeDeclared, Usage, authority_of};
use anyhow::Result;
use proofline_proto::v1::{Dimension, LineageDirection};
use proofline_verifier::{
    EntryKeys, LogEntry,
    model::{AgentAccess, Moment, Uses, call, fold::Calls},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::grants::{TenantGrants, WITHOUT_HISTORY};
use crate::{
    basis::WithBasis,
    calls::targets_since,
    clock::now_ns,
    connection::Connection,
    json::Decimal,
    lineage::{self, QueryResult, Window},
    targets::TargetReport,
};

/// The credentials of a session, and what it reached with them.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AuthorityReport {
    pub credentials: Vec<CredentialReport>,
    /// The scopes of all its credentials.
    pub scopes: BTreeSet<String>,
    /// The audiences of all its credentials.
    pub audiences: BTreeSet<String>,
    /// The tools that its intents name, whether allowed or not.
    pub tools: BTreeSet<String>,
    /// The systems of the resources that it named.
    pub systems: BTreeSet<String>,
    /// The URIs of the resources that it named.
    pub resources: BTreeSet<String>,
    /// The ids of the sessions that it spawned or handed work to.
    pub spawned: BTreeSet<String>,
    pub summary: QueryResult,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CredentialReport {
    pub credential_id: String,
    /// The reported kind, as the name of a `CredentialKind` value.
    kind: &'static str,
    /// The last audience that an event reported. Empty if none did.
    pub audience: String,
    pub scopes: BTreeSet<String>,
    /// 0 if no event names an expiry.
    pub not_after_unix_ns: Decimal,
    /// The entry that issued it. Null if the session's entries in the window do not record that.
    pub issued: Option<Decimal>,
    /// The first entry that used it. Null if none did.
    pub first_used: Option<Decimal>,
    /// The last entry that used it. Null if none did.
    pub last_used: Option<Decimal>,
}

pub async fn authority(
    session: &str,
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<AuthorityReport>> {
    let key = lineage::key(tenant, Dimension::Session, session);
    let query = window.query(vec![key], LineageDirection::Down, 0);
    let (entries, summary) = lineage::entries_of_query(query, window, connection).await?;

    // Going down adds the entries that name it as their parent. Their authority is not its own.
    let starts: BTreeSet<_> = summary.summary.question.starts.iter().cloned().collect();
    let (of_children, own): (Vec<_>, Vec<_>) = entries
        .into_iter()
        .partition(|entry| EntryKeys::from_entry(entry).carried.is_disjoint(&starts));
    let children = of_children
        .iter()
        .map(call::session_id)
        .filter(|id| !id.is_empty());

    let mut authority = authority_of(&own);
    authority.spawned.extend(children.map(str::to_owned));

    let credentials = authority
        .credentials
        .into_iter()
        .map(|(credential_id, held)| CredentialReport {
            credential_id,
            kind: held.kind.as_str_name(),
            audience: held.audience,
            scopes: held.scopes,
            not_after_unix_ns: held.not_after_unix_ns.into(),
            issued: held.issued.map(Into::into),
            first_used: held.used.map(|(first, _)| first.into()),
            last_used: held.used.map(|(_, last)| last.into()),
        });

    let basis = summary.basis();
    let value = AuthorityReport {
        credentials: credentials.collect(),
        scopes: authority.scopes,
        audiences: authority.audiences,
        tools: authority.tools,
        systems: authority.systems,
        resources: authority.resources,
        spawned: authority.spawned,
        summary,
    };
    Ok(WithBasis { value, basis })
}

/// What the purposes of an agent's actions grant, compared with what it used.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AccessReport {
    /// The purposes that the agent acted under.
    pub purposes: Vec<PurposeUse>,
    /// Whether a purpose grants every tool.
    pub any_tool: bool,
    /// Whether a purpose grants every resource.
    pub any_resource: bool,
    /// The tools of its calls that ran: allowed ones, those reported afterwards, and blocked ones
    /// that ran anyway.
    pub tools_used: Vec<UsageReport>,
    /// The resources that those calls named.
    pub resources_used: Vec<UsageReport>,
    /// What was granted to the agent and not used in the window.
    pub granted_not_used: UnusedGrants,
    /// What the agent used at least once without a grant.
    pub used_not_granted: UngrantedUses,
    /// The scopes of its access tokens. Absent if it can get none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<ScopeUse>,
    /// Why records of the targets may be missing. Absent if none are, or if no collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets_gap: Option<String>,
    pub summary: QueryResult,
    /// The inputs that one node reported without a proof.
    pub not_proven: Vec<&'static str>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PurposeUse {
    pub id: String,
    /// Whether the purpose is in the registry. An undeclared purpose grants nothing.
    pub declared: bool,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UsageReport {
    /// The name of the tool, or the URI of the resource.
    pub name: String,
    /// The number of uses in calls that ran.
    pub times: Decimal,
    /// The highest risk tier reported for the tool of those calls.
    pub risk: &'static str,
    /// The last entry that used it.
    pub last_index: Decimal,
    /// The commit time of that entry.
    pub last_unix_ns: Decimal,
    /// Those of the uses that a purpose granted when they were made.
    pub times_granted: Decimal,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UnusedGrants {
    pub tools: BTreeSet<String>,
    /// URIs, or URI prefixes that end in `*`.
    pub resources: BTreeSet<String>,
    /// The ids of the credentials that were issued, and that no other event used.
    pub credentials: BTreeSet<String>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UngrantedUses {
    /// Tool names: the highest risk first, then the most recently used.
    pub tools: Vec<String>,
    /// Resource URIs: the highest risk first, then the most recently used.
    pub resources: Vec<String>,
}

/// Reviews an agent's access, each call by the grant of its time. Its uses are verified, but one
/// node reports the grants. `offered` has the audiences and scopes that the tool maps give it.
pub async fn access(
    agent: &str,
    tenant: &str,
    offered: impl Iterator<Item = (String, String)>,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<AccessReport>> {
    let purposes = TenantGrants::load(tenant, &window.purpose, connection).await?;
    let key = lineage::key(tenant, Dimension::Agent, agent);
    let (mut entries, summary) = lineage::spooled_entries(vec![key], window, connection).await?;
    // As in a pack, a blocked call that ran counts in the period of its outcome.
    let period = summary.summary.question.from.0..summary.summary.question.to.0;

    let (mut start, mut since_ns, mut continued) = (u64::MAX, None, Vec::new());
    let mut note_targets = |entries: &[LogEntry]| {
        let may_reach = |it: &&LogEntry| call::token(it).is_some() || call::is_blocked(it);
        let times = entries
            .iter()
            .filter(may_reach)
            .map(|it| it.committed_unix_ns);
        since_ns = times.chain(since_ns).min();
    };
    entries.for_each_group(&period, |group, _| {
        start = group.iter().map(|it| it.index.0).fold(start, u64::min);
        note_targets(group);
        if runs_of_earlier_calls(&Calls::from_iter(group))
            .next()
            .is_some()
        {
            continued.extend_from_slice(group);
        }
        Ok(())
    })?;
    let earlier = earlier_reports(&continued, start, tenant, window, connection).await?;
    note_targets(&earlier);

    // A target's log may arrive long after the window.
    let mut targets = None;
    if let Some(since_ns) = since_ns {
        targets = targets_since(since_ns, tenant, &window.purpose, connection).await?;
    }
    let seen_run = targets
        .iter()
        .flat_map(TargetReport::blocked_runs)
        .collect();

    let mut access = AgentAccess::default();
    access.add_entries(
        earlier.iter().chain(&continued),
        &purposes.grants,
        &seen_run,
    );
    let counted = BTreeSet::from_iter(continued.iter().map(|it| it.index));
    entries.for_each_group(&period, |group, _| {
        let others = group.iter().filter(|it| !counted.contains(&it.index));
        access.add_entries(others, &purposes.grants, &seen_run);
        Ok(())
    })?;

    let end = end_of(&summary, window);
    let review = entries.read(&period, |own| {
        AccessReview::from_access(
            &access,
            earlier.iter().cloned().chain(own),
            &purposes.grants,
            end,
        )
    })?;
    let scopes = entries.read(&period, |own| {
        scope_uses(earlier.into_iter().chain(own), offered, targets.as_ref())
    })?;

    let mut not_proven = vec![
        "the access that the purposes grant, which the node reported. The access that was used is \
         verified as far as the summary says",
    ];
    not_proven.extend((!purposes.has_history).then_some(WITHOUT_HISTORY));

    let uses = |all: BTreeMap<String, Usage>, judged: &BTreeMap<String, Uses>| {
        let report = |(name, usage): (String, Usage)| UsageReport {
            times_granted: judged.get(&name).map_or(0, |uses| uses.granted).into(),
            name,
            times: usage.times.into(),
            risk: usage.tier.label(),
            last_index: usage.last.0.into(),
            last_unix_ns: usage.last.1.into(),
        };
        all.into_iter().map(report).collect()
    };

    Ok(purposes.map(|_| AccessReport {
        purposes: review
            .purposes
            .into_iter()
            .map(|(id, declared)| PurposeUse {
                id,
                declared: declared == PurposeDeclared::Yes,
            })
            .collect(),
        any_tool: review.any_tool,
        any_resource: review.any_resource,
        tools_used: uses(review.tools, &access.tools),
        resources_used: uses(review.resources, &access.resources),
        granted_not_used: UnusedGrants {
            tools: review.tools_not_used,
            resources: review.resources_not_used,
            credentials: review.credentials_not_used,
        },
        used_not_granted: UngrantedUses {
            tools: review.tools_not_granted,
            resources: review.resources_not_granted,
        },
        scopes,
        targets_gap: targets.and_then(|it| it.gap),
        summary,
        not_proven,
    }))
}

/// Returns the end of a review's window.
fn end_of(summary: &QueryResult, window: &Window) -> Moment {
    let to_unix_ns = window.tenant_query("").to_unix_ns;
    Moment {
        index: summary.summary.question.to.0,
        unix_ns: if to_unix_ns == 0 {
            now_ns()
        } else {
            to_unix_ns
        },
    }
}

/// Returns the session and the end of each blocked call that ran, and whose first report is missing.
fn runs_of_earlier_calls(calls: &Calls) -> impl Iterator<Item = (String, u64)> {
    let lacking = calls.attempts().filter(|it| it.first_report().is_none());
    lacking.filter_map(|it| Some((it.session.clone(), it.run_despite_block()?.index)))
}

/// Returns the reports of the calls that were blocked before the entry `start`, and ran in `entries`.
async fn earlier_reports(
    entries: &[LogEntry],
    start: u64,
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<Vec<LogEntry>> {
    let mut calls = Calls::from_iter(entries);
    let runs = Vec::from_iter(runs_of_earlier_calls(&calls));
    let sessions: BTreeSet<_> = runs.iter().map(|(session, _)| session).collect();
    if sessions.is_empty() {
        return Ok(Vec::new());
    }

    let keys = sessions
        .iter()
        .map(|session| lineage::key(tenant, Dimension::Session, session));
    let since_start = Window {
        from: None,
        ..window.clone()
    };
    let (mut earlier, _) = lineage::entries(keys.collect(), &since_start, connection).await?;

    earlier.iter().for_each(|entry| calls.add(entry));

    // A call that was first blocked within the window has already counted as run before it.
    let attempts = runs.iter().filter_map(|(_, end)| calls.attempt_of(*end));
    let reports: BTreeSet<_> = attempts
        .filter(|it| {
            it.reports
                .iter()
                .any(|it| it.is_blocked() && it.index < start)
        })
        .flat_map(|it| it.reports.iter().map(|it| it.index))
        .collect();
    earlier.retain(|entry| entry.index.0 < start && reports.contains(&entry.index.0));

    Ok(earlier)
}
