//! The tables of the report. A long one shows its first rows, and names the CSV file that has all.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proofline_proto::v1::Severity;

use super::proof_badge;
use crate::audit::Audit;
use crate::audit::tables::{Table, time, words};
use crate::control::Topic;
use crate::describe::{duration, grouped};
use crate::markup::{capitalised, safe};
use crate::model::SECOND_NS;

/// Rows of a table in the report of a pack, and in that of one control.
const PACK_ROWS_MAX: usize = 25;
const CONTROL_ROWS_MAX: usize = 200;

/// The topics in the order of a pack's report, the gravest first.
const ORDER: [Topic; 9] = [
    Topic::Incidents,
    Topic::Containments,
    Topic::Refusals,
    Topic::Gaps,
    Topic::Approvals,
    Topic::Access,
    Topic::Agents,
    Topic::Findings,
    Topic::Changes,
];

pub(super) fn sections(audit: &Audit) -> String {
    let topics = if audit.scope.pack {
        &ORDER[..]
    } else {
        &audit.topics
    };
    let with_tables = topics.iter().filter(|topic| **topic != Topic::Events);
    with_tables.map(|topic| section(audit, *topic)).collect()
}

fn section(audit: &Audit, topic: Topic) -> String {
    let rows_max = if audit.scope.pack {
        PACK_ROWS_MAX
    } else {
        CONTROL_ROWS_MAX
    };
    let mut html = format!(
        "<h2>{} {}</h2><p class=\"note\">{}</p>",
        title(topic),
        proof_badge(audit.is_proven(topic)),
        explanation(topic)
    );

    let tables = audit.tables_of(topic);
    if topic == Topic::Findings && !audit.calls.findings.is_empty() {
        let summary = by_rule(audit);
        html += &render(&summary, &summary.columns, usize::MAX);
    }

    for table in &tables {
        let (heading, columns) = shown(table.name);
        // In a pack, the summary by rule and the review of each agent say enough.
        let is_summed_up = audit.scope.pack && matches!(table.name, "findings" | "access");
        html += &match (heading, table.rows.is_empty()) {
            ("", true) => "<p>None.</p>".to_owned(),
            (_, is_empty) if is_empty || is_summed_up => String::new(),
            ("", _) => render(table, columns, rows_max),
            _ => format!(
                "<h3 class=\"table\">{heading}</h3>{}",
                render(table, columns, rows_max)
            ),
        };
    }

    let files: Vec<_> = tables
        .iter()
        .map(|table| format!("<code>{}</code>", table.path()))
        .collect();
    html + &format!(
        "<p class=\"note\">All rows and columns: {}.</p>\n",
        files.join(", ")
    )
}

/// Renders the tables that belong to no topic.
pub(super) fn further_sections(audit: &Audit) -> String {
    let section = |table: &Table| {
        let (heading, columns) = shown(table.name);
        let (topic, rows_max) = match table.name {
            "calls" => (Topic::Events, PACK_ROWS_MAX),
            _ => (Topic::Agents, CONTROL_ROWS_MAX),
        };
        let rows = if table.rows.is_empty() {
            "<p>None.</p>".to_owned()
        } else {
            render(table, columns, rows_max)
        };
        format!(
            "<h2>{heading} {}</h2>{rows}<p class=\"note\">All rows and columns: <code>{}</code>.</p>\n",
            proof_badge(audit.is_proven(topic)),
            table.path()
        )
    };

    // The rows that are not shown are only counted.
    let of_calls = audit.call_tables().map(|(mut table, mut rows)| {
        table
            .rows
            .extend(rows.by_ref().take(PACK_ROWS_MAX.max(CONTROL_ROWS_MAX)));
        table.rows.extend(rows.map(|_| Vec::new()));
        table
    });
    of_calls
        .chain(audit.further_tables())
        .map(|it| section(&it))
        .collect()
}

pub(super) fn title(topic: Topic) -> &'static str {
    match topic {
        Topic::Agents => "Agents",
        Topic::Access => "Access review",
        Topic::Approvals => "Approvals",
        Topic::Refusals => "Denied and held calls",
        Topic::Findings => "Findings",
        Topic::Containments => "Containments",
        Topic::Incidents => "Incidents",
        Topic::Changes => "Changes",
        Topic::Gaps => "Gaps",
        Topic::Events => "Events",
    }
}

fn explanation(topic: Topic) -> &'static str {
    match topic {
        Topic::Agents => {
            "Owners and stage at the end of the period; purposes and activity during it. Unregistered agents come first."
        }
        Topic::Access => {
            "Each call is judged by the tools that its purpose granted at that time; from apply version 5 on, by every limit of every purpose that applied. A sign-off counts if it is for this period or a longer one, and follows the agent's last call in it."
        }
        Topic::Approvals => {
            "One row for each request that was open in the period. Each decision is a command that its decider signed."
        }
        Topic::Refusals => {
            "Calls that the ledger denied, or held for an approval or a new sign-in. A verdict does not show that the agent obeyed it."
        }
        Topic::Findings => {
            "Matches of the rules that were in force. Descriptions are those of the activated rules."
        }
        Topic::Containments => "Stops that were in force at any time in the period.",
        Topic::Incidents => {
            "Incidents that were open in the period. Containing and preserving are due a day after the opening; scoping, classifying and revoking after three. Its reach is that of its contained subjects, from their first entries on."
        }
        Topic::Changes => "Signed commands for this tenant, and those that apply to all tenants.",
        Topic::Gaps => {
            "What went unrecorded, unwatched or undecided. \u{201c}Nothing recorded\u{201d} is more than a day without any event: the ledger or its collectors were off, or no agent worked."
        }
        Topic::Events => "",
    }
}

/// Returns the heading of a table that is not the main one of its topic, and the columns to show.
fn shown(table: &str) -> (&'static str, &'static [&'static str]) {
    match table {
        "agents" => (
            "",
            &[
                "agent",
                "stage",
                "contained_by",
                "business_owner",
                "technical_owner",
                "purposes",
                "actions",
                "denied",
                "last_activity",
            ],
        ),
        "calls" => (
            "Calls",
            &[
                "entry",
                "committed",
                "agent",
                "person",
                "action",
                "verdict",
                "approval",
                "outcome",
            ],
        ),
        "settings" => (
            "Settings in force",
            &["setting", "subject", "value", "since", "until"],
        ),
        "erasure-requests" => (
            "Deferred erasures",
            &[
                "entry",
                "requested",
                "kind",
                "subject",
                "ground",
                "hold",
                "state",
                "erased_entry",
            ],
        ),
        "access-reviews" => (
            "",
            &[
                "agent",
                "tools_used",
                "used_not_granted",
                "used_grant_unknown",
                "granted_not_used",
                "decision",
                "signed_by",
                "signed",
                "reason",
            ],
        ),
        "access" => (
            "Tools granted and used",
            &[
                "agent",
                "tool",
                "finding",
                "purposes",
                "calls_granted",
                "calls_not_granted",
                "calls_blocked",
                "last_use",
            ],
        ),
        "approvals" => (
            "",
            &[
                "request_entry",
                "requested",
                "agent",
                "action",
                "decision",
                "state",
                "decided_by",
                "decided",
                "reason",
            ],
        ),
        "approval-claims" => (
            "Claims that nobody signed",
            &[
                "entry",
                "committed",
                "agent",
                "session",
                "claimed_decision",
                "claimed_decider",
                "reason",
            ],
        ),
        "agent-confirmations" => (
            "Confirmed in the agent, self-reported",
            &["outcome_entry", "committed", "agent", "person", "session"],
        ),
        "target-sources" => (
            "Logs of targets",
            &[
                "collector",
                "format",
                "system",
                "accesses",
                "confirmed",
                "newest_record",
                "reconciled",
            ],
        ),
        "target-accesses" => (
            "What targets recorded",
            &[
                "entry",
                "happened",
                "class",
                "identity",
                "verb",
                "resource",
                "call_entry",
            ],
        ),
        "scope-uses" => (
            "Allowed by the scope of an approval",
            &["entry", "committed", "agent", "action", "request_entry"],
        ),
        "exceeded-purposes" => (
            "Beyond a limit of a purpose",
            &[
                "entry",
                "committed",
                "agent",
                "action",
                "verdict",
                "purpose",
                "limit",
            ],
        ),
        "unmatched-outcomes" => (
            "Outcomes without a call",
            &[
                "entry",
                "committed",
                "session",
                "action",
                "names",
                "records",
                "amount",
            ],
        ),
        "refusals" => (
            "",
            &[
                "entry",
                "committed",
                "agent",
                "person",
                "action",
                "verdict",
                "rules",
                "ran_by_entry",
            ],
        ),
        "ran-despite-block" => (
            "Those that ran anyway",
            &[
                "entry", "agent", "session", "action", "verdict", "reported", "records", "amount",
            ],
        ),
        "findings" => (
            "",
            &[
                "entry",
                "committed",
                "agent",
                "session",
                "action",
                "rule",
                "severity",
                "verdict",
            ],
        ),
        "containments" => (
            "",
            &[
                "containment",
                "began",
                "action",
                "targets",
                "ordered_by",
                "reason",
                "incident",
                "records_reached",
                "records_despite_block",
                "reach",
                "reach_until",
                "released",
                "released_by",
            ],
        ),
        "incidents" => (
            "",
            &[
                "incident",
                "title",
                "severity",
                "opened",
                "time_to_contain",
                "deadlines_missed",
                "records_reached",
                "records_despite_block",
                "amount_paid",
                "reach",
                "reach_until",
                "stage",
                "cause",
            ],
        ),
        "incident-stages" => (
            "Stages",
            &[
                "incident",
                "stage",
                "state",
                "due",
                "reached",
                "seconds_late",
                "signed_by",
                "note",
            ],
        ),
        "changes" => (
            "",
            &[
                "entry",
                "committed",
                "change",
                "subject",
                "details",
                "signed_by",
                "reason",
            ],
        ),
        _ => (
            "",
            &["gap", "from", "to", "subject", "count", "details", "entry"],
        ),
    }
}

fn render(table: &Table, columns: &[&str], rows_max: usize) -> String {
    let rows = || table.rows.iter().take(rows_max);
    // A column that is empty in every row is only in the way.
    let is_filled = |at: usize| rows().any(|row| row.get(at).is_some_and(|cell| !cell.is_empty()));
    let position = |name: &&str| {
        table
            .columns
            .iter()
            .position(|known| known == name)
            .filter(|at| is_filled(*at))
    };
    let columns: Vec<_> = columns
        .iter()
        .filter_map(|name| Some((*name, position(name)?)))
        .collect();

    let heading = |(name, _): &(&str, usize)| {
        format!(
            "<th>{}</th>",
            capitalised(&name.trim_start_matches("seconds_").replace('_', " "))
        )
    };
    let line = |row: &Vec<String>| {
        let cells = columns
            .iter()
            .filter_map(|(name, at)| Some(cell(name, row.get(*at)?)));
        format!("<tr>{}</tr>", cells.collect::<String>())
    };
    let more = match table.rows.len() {
        all if all > rows_max => format!(
            "<p class=\"note\">The first {rows_max} of {}.</p>",
            grouped(all as u64)
        ),
        _ => String::new(),
    };

    format!(
        "<div class=\"scroll\" tabindex=\"0\"><table><thead><tr>{}</tr></thead><tbody>{}</tbody></table></div>{more}",
        columns.iter().map(heading).collect::<String>(),
        rows().map(line).collect::<String>()
    )
}

fn cell(column: &str, text: &str) -> String {
    const TIMES: [&str; 19] = [
        "began",
        "committed",
        "decided",
        "due",
        "from",
        "happened",
        "last",
        "last_activity",
        "last_use",
        "newest_record",
        "opened",
        "reach_until",
        "reached",
        "released",
        "reported",
        "requested",
        "signed",
        "since",
        "until",
    ];
    const COUNTS: [&str; 10] = [
        "actions",
        "calls_blocked",
        "calls_granted",
        "calls_not_granted",
        "count",
        "denied",
        "findings",
        "records",
        "records_despite_block",
        "records_reached",
    ];
    const LABELS: [&str; 7] = [
        "decision", "finding", "gap", "rule", "severity", "state", "verdict",
    ];

    match (column, text.parse::<u64>()) {
        ("seconds_late", Ok(seconds)) => format!(
            "<td class=\"t\">{}</td>",
            duration(seconds.saturating_mul(SECOND_NS))
        ),
        (_, Ok(number)) if COUNTS.contains(&column) => {
            format!("<td class=\"n\">{}</td>", grouped(number))
        }
        _ if column == "to" || TIMES.contains(&column) => {
            format!("<td class=\"t\">{}</td>", minute(text))
        }
        _ if column.ends_with("entry") || LABELS.contains(&column) => {
            format!("<td class=\"t\">{}</td>", safe(text))
        }
        _ => format!("<td>{}</td>", safe(text)),
    }
}

/// Shortens a time of a table to the minute.
pub(super) fn minute(time: &str) -> String {
    safe(&time.chars().take(16).collect::<String>().replace('T', " "))
}

#[derive(Default)]
struct RuleFindings {
    severity: Severity,
    findings: u64,
    last_unix_ns: u64,
}

fn by_rule(audit: &Audit) -> Table {
    let mut rules = BTreeMap::<&str, RuleFindings>::new();
    for row in &audit.calls.findings {
        let rule = rules.entry(&row.finding.rule_id).or_default();
        rule.severity = rule.severity.max(row.finding.severity());
        rule.findings += 1;
        rule.last_unix_ns = row.call.at.unix_ns;
    }

    let mut rules: Vec<_> = rules.into_iter().collect();
    rules.sort_by_key(|(_, rule)| Reverse((rule.severity, rule.findings)));
    let description = |id: &str| audit.calls.rules.get(id).map_or("", |rule| rule.summary());
    Table::new(
        "",
        rules,
        &[
            ("rule", &|(id, _)| (*id).to_owned()),
            ("description", &|(id, _)| description(id).to_owned()),
            ("severity", &|(_, rule)| words(rule.severity.label())),
            ("findings", &|(_, rule)| rule.findings.to_string()),
            ("last", &|(_, rule)| time(rule.last_unix_ns)),
        ],
    )
}
