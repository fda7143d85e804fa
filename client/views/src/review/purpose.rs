//! A purpose that is proposed from what an agent was allowed to do, and the calls that it would
//! have stopped.

use crate::review::analysis::{agent_entries, propose_purpose};
use anyhow::{Result, ensure};
use proofline_ledger::exceeded_limits;
use proofline_proto::v1::{self, Dimension, LineageDirection, event::Body};
use proofline_text::shell::quote_printable as quote;
use proofline_verifier::{DEPTH_MAX, LogEntry};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    action::event_body,
    basis::WithBasis,
    connection::Connection,
    describe,
    entry::session_of,
    json::{Decimal, Proto},
    lineage::{self, QueryResult, Window, WindowBound},
};

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PurposeProposal {
    pub purpose: Proto<v1::DeclarePurpose>,
    /// The allowed calls of the period, of the agent and its sub-agents.
    pub calls_allowed: Decimal,
    /// All their calls from the beginning of the period until now.
    pub calls_checked: Decimal,
    /// Those of the checked calls that exceed the purpose.
    pub stopped: Vec<StoppedCall>,
    /// The command line that declares the purpose.
    pub command: String,
    pub summary: QueryResult,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct StoppedCall {
    pub index: Decimal,
    pub session_id: String,
    pub tool: String,
    /// The verdict that it got.
    pub verdict: &'static str,
    /// What it exceeds: `tool`, `resource`, `classification`, `region` or `amount`.
    pub limits: Vec<&'static str>,
}

/// Proposes a purpose from the period in `window`, and checks the calls until now against it.
pub async fn propose(
    id: &str,
    agent: &str,
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<PurposeProposal>> {
    let until_now = Window {
        to: None,
        ..window.clone()
    };
    let key = lineage::key(tenant, Dimension::Agent, agent);
    let query = until_now.query(vec![key], LineageDirection::Down, DEPTH_MAX);
    let (entries, summary) = lineage::entries_of_query(query, window, connection).await?;
    let own = agent_entries(&entries, agent);

    let is_in_period = |entry: &&LogEntry| match window.to {
        None => true,
        Some(WindowBound::Index(index)) => entry.index.0 < index,
        Some(WindowBound::UnixNs(unix_ns)) => entry.committed_unix_ns < unix_ns,
    };
    let verdict = |entry: &LogEntry| {
        entry
            .decision
            .as_ref()
            .map(v1::Decision::verdict)
            .unwrap_or_default()
    };
    let calls = own.iter().filter(|entry| entry.same_call_as().is_none());
    let calls: Vec<_> = calls
        .filter_map(|entry| {
            if let Body::ActionIntent(intent) = event_body(entry)? {
                Some((*entry, intent))
            } else {
                None
            }
        })
        .collect();

    let calls_allowed = calls
        .iter()
        .filter(|(entry, _)| is_in_period(entry) && verdict(entry) == v1::Verdict::Allow)
        .count() as u64;
    // Empty lists would allow everything.
    ensure!(
        calls_allowed > 0,
        "agent {agent:?} of tenant {tenant:?} made no allowed call in this period, and history \
         does not count"
    );

    let limits = propose_purpose(own.iter().copied().filter(is_in_period));
    let purpose = v1::DeclarePurpose {
        tenant_id: tenant.to_owned(),
        purpose_id: id.to_owned(),
        ..limits
    };

    let stopped = calls.iter().map(|(entry, intent)| StoppedCall {
        index: entry.index.into(),
        session_id: session_of(entry).to_owned(),
        tool: intent
            .tool
            .as_ref()
            .map_or_else(String::new, |tool| tool.name.clone()),
        verdict: describe::decision(verdict(entry)),
        limits: exceeded_limits(&purpose, intent)
            .into_iter()
            .map(|limit| limit.name())
            .collect(),
    });
    let value = PurposeProposal {
        stopped: stopped.filter(|call| !call.limits.is_empty()).collect(),
        calls_allowed: calls_allowed.into(),
        calls_checked: (calls.len() as u64).into(),
        command: command(&purpose),
        purpose: Proto(purpose),
        summary,
    };
    Ok(WithBasis {
        basis: value.summary.basis(),
        value,
    })
}

fn command(purpose: &v1::DeclarePurpose) -> String {
    let classification = (purpose.classification_max != 0)
        .then(|| purpose.classification_max().label().to_ascii_lowercase());
    let amount = (purpose.amount_max_minor != 0).then(|| purpose.amount_max_minor.to_string());
    let options = [
        ("tenant", std::slice::from_ref(&purpose.tenant_id)),
        ("tool", &purpose.allowed_tools),
        ("resource", &purpose.allowed_resources),
        ("classification-max", classification.as_slice()),
        ("region", &purpose.regions),
        ("amount-max", amount.as_slice()),
    ];

    // An agent chose these names, and one that begins with a hyphen must not become an option.
    let option = |name: &str, value: &String| {
        format!(
            " --{name}{}{}",
            if value.starts_with('-') { '=' } else { ' ' },
            quote(value)
        )
    };
    let options: String = options
        .iter()
        .flat_map(|(name, values)| values.iter().map(move |value| option(name, value)))
        .collect();
    format!(
        "proofline agent purpose declare {}{options}",
        quote(&purpose.purpose_id)
    )
}
