//! The tables of agents, of their access and of its reviews.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proofline_proofs::ActivityClass;
use proofline_proto::relayed::product_of;
use proofline_proto::v1::{self, AgentState, TargetKind};

use super::{Table, joined, optional, signers, time, words};
use crate::audit::Audit;
use crate::model::{AccessFinding, Agent, SignOff, Uses};

struct AgentRow<'a> {
    id: &'a str,
    agent: &'a Agent,
}

struct AccessRow<'a> {
    agent: &'a str,
    tool: &'a str,
    uses: Uses,
    /// The purposes that grant the tool by name at the end of the period.
    granting: BTreeSet<&'a str>,
}

pub(super) fn agents(audit: &Audit) -> Table {
    let without_state = if audit.lacks_earlier_log() {
        "unknown"
    } else {
        "unregistered"
    };
    let stage = |agent: &Agent| {
        agent
            .state
            .map_or(without_state.to_owned(), |state| words(state.label()))
    };
    let calls = |agent: &Agent, class| agent.calls.get(&class).unwrap_or(&0).to_string();

    Table::new(
        "agents",
        sorted(audit),
        &[
            ("agent", &|row| name(row.id).to_owned()),
            ("name", &|row| row.agent.registration.name.clone()),
            ("stage", &|row| stage(row.agent)),
            ("business_owner", &|row| {
                row.agent.registration.business_owner.clone()
            }),
            ("technical_owner", &|row| {
                row.agent.registration.technical_owner.clone()
            }),
            ("purposes", &|row| joined(&row.agent.access.purposes)),
            ("actions", &|row| row.agent.actions().to_string()),
            ("allowed", &|row| calls(row.agent, ActivityClass::Allowed)),
            ("held", &|row| calls(row.agent, ActivityClass::Held)),
            ("denied", &|row| calls(row.agent, ActivityClass::Denied)),
            ("unasked", &|row| calls(row.agent, ActivityClass::Unasked)),
            ("last_activity", &|row| {
                optional(row.agent.last_event.map(|at| time(at.unix_ns)))
            }),
            ("last_entry", &|row| {
                optional(row.agent.last_event.map(|at| at.index))
            }),
            ("contained_by", &|row| containments_of(audit, row.id)),
            ("left_to_confirm", &|row| {
                calls(row.agent, ActivityClass::LeftToConfirm)
            }),
        ],
    )
}

pub(super) fn reviews(audit: &Audit) -> Table {
    let rows = sorted(audit)
        .into_iter()
        .filter(|row| !row.id.is_empty() && row.agent.needs_review());
    let tools = |row: &AgentRow<'_>, wanted: &str| {
        let rows = access_of(audit, row);
        joined(
            rows.iter()
                .filter(|row| finding(row) == wanted)
                .map(tool_name),
        )
    };
    let signed =
        |row: &AgentRow<'_>, cell: fn(&SignOff) -> String| optional(row.agent.sign_off().map(cell));
    let decision = |row: &AgentRow<'_>| match row.agent.sign_off() {
        Some(sign_off) => words(sign_off.review.decision().label()),
        None => "not signed off".to_owned(),
    };
    let outdated = |agent: &Agent| {
        let last = agent
            .last_sign_off
            .as_ref()
            .filter(|_| agent.sign_off().is_none());
        optional(last.map(|sign_off| sign_off.signed.index))
    };

    Table::new(
        "access-reviews",
        rows,
        &[
            ("agent", &|row| row.id.to_owned()),
            ("tools_used", &|row| {
                row.agent
                    .access
                    .tools
                    .values()
                    .filter(|uses| uses.ran() > 0)
                    .count()
                    .to_string()
            }),
            ("used_not_granted", &|row| tools(row, NOT_GRANTED)),
            ("granted_not_used", &|row| tools(row, NOT_USED)),
            ("decision", &decision),
            ("signed_by", &|row| {
                signed(row, |last| signers(Some(&last.signed)))
            }),
            ("signed", &|row| {
                signed(row, |last| time(last.signed.committed_unix_ns))
            }),
            ("reason", &|row| {
                signed(row, |last| last.review.reason.clone())
            }),
            ("reviewed_from", &|row| {
                signed(row, |last| time(last.review.from_unix_ns))
            }),
            ("reviewed_to", &|row| {
                signed(row, |last| time(last.review.to_unix_ns))
            }),
            ("entry", &|row| {
                signed(row, |last| last.signed.index.to_string())
            }),
            ("outdated_sign_off_entry", &|row| outdated(row.agent)),
            ("used_grant_unknown", &|row| tools(row, UNJUDGED)),
        ],
    )
}

pub(super) fn access(audit: &Audit) -> Table {
    let agents = sorted(audit);
    let purposes = |row: &AccessRow<'_>| {
        let used = row.uses.purposes.iter().map(String::as_str);
        joined(
            used.chain(row.granting.iter().copied())
                .collect::<BTreeSet<_>>(),
        )
    };

    Table::new(
        "access",
        agents.iter().flat_map(|row| access_of(audit, row)),
        &[
            ("agent", &|row| name(row.agent).to_owned()),
            ("tool", &|row| tool_name(row).to_owned()),
            ("finding", &|row| finding(row).to_owned()),
            ("purposes", &purposes),
            ("calls_that_ran", &|row| row.uses.ran().to_string()),
            ("calls_blocked", &|row| row.uses.blocked.to_string()),
            ("last_use", &|row| {
                optional(row.uses.last.map(|at| time(at.unix_ns)))
            }),
            ("calls_granted", &|row| row.uses.granted.to_string()),
            ("calls_not_granted", &|row| row.uses.ungranted.to_string()),
            ("calls_not_judged", &|row| row.uses.unjudged.to_string()),
        ],
    )
}

/// Returns the uses in the order of that table's rows.
pub(in crate::audit) fn access_uses(audit: &Audit) -> Vec<Uses> {
    sorted(audit)
        .iter()
        .flat_map(|row| access_of(audit, row))
        .map(|row| row.uses)
        .collect()
}

/// Returns the unregistered agents first and the decommissioned ones last, each the busiest first.
fn sorted(audit: &Audit) -> Vec<AgentRow<'_>> {
    let mut rows: Vec<_> = audit
        .agents
        .iter()
        .map(|(id, agent)| AgentRow { id, agent })
        .collect();
    rows.sort_by_key(|AgentRow { agent, .. }| {
        (
            agent.state.is_some(),
            agent.state == Some(AgentState::Decommissioned),
            Reverse(agent.actions()),
        )
    });
    rows
}

/// Returns a row for each tool that an agent called or is granted, by name.
fn access_of<'a>(audit: &'a Audit, row: &AgentRow<'a>) -> Vec<AccessRow<'a>> {
    let access = &row.agent.access;
    let end = audit.proof.context.end;
    let mut granted = access.granted_tools(&audit.grants, end);

    let called = access.tools.keys().map(String::as_str);
    let tools: BTreeSet<_> = called.chain(granted.keys().copied()).collect();
    let of_tool = |tool| AccessRow {
        agent: row.id,
        tool,
        uses: access.tools.get(tool).cloned().unwrap_or_default(),
        granting: granted.remove(tool).unwrap_or_default(),
    };
    tools.into_iter().map(of_tool).collect()
}

const NOT_GRANTED: &str = "used, not granted";
const UNJUDGED: &str = "used, grant unknown";
const NOT_USED: &str = "granted, not used";

fn finding(row: &AccessRow<'_>) -> &'static str {
    match row.uses.finding() {
        AccessFinding::NotGranted => NOT_GRANTED,
        AccessFinding::Unjudged => UNJUDGED,
        AccessFinding::Granted => "used and granted",
        AccessFinding::NotUsed if row.granting.is_empty() => "only blocked",
        AccessFinding::NotUsed => NOT_USED,
    }
}

fn tool_name<'a>(row: &AccessRow<'a>) -> &'a str {
    if row.tool.is_empty() {
        "(unnamed)"
    } else {
        row.tool
    }
}

fn name(id: &str) -> &str {
    if id.is_empty() {
        "(no agent named)"
    } else {
        id
    }
}

/// Lists the containments that covered a whole agent at some time in the period.
fn containments_of(audit: &Audit, agent: &str) -> String {
    let covers = |target: &v1::Target| match target.kind() {
        TargetKind::Agent => {
            target.id == agent || (audit.has_products && product_of(agent) == Some(&target.id))
        }
        kind => kind == TargetKind::Tenant,
    };
    let all = audit
        .containments
        .since(audit.proof.context.start.index)
        .map(|known| &known.summary);
    joined(
        all.filter(|summary| summary.targets.iter().any(covers))
            .map(|summary| summary.containment_id),
    )
}
