//! The tables of the report. A long one shows its first rows, and names the CSV file that has all.

use std::collections::BTreeMap;

use super::parts::{capitalised, proof_badge};
use crate::layout1::contents::Audit;
use crate::layout1::control::Topic;
use crate::layout1::describe::{count, grouped};
use crate::layout1::escape::{block, safe};
use crate::layout1::table::{Column, Row, Style, Table};

/// Rows of a table in the report of a pack, and in that of one control.
const PACK_ROWS_MAX: usize = 25;
const CONTROL_ROWS_MAX: usize = 200;

const RULE_COLUMNS: [Column; 5] = [
    ("rule", Style::Label),
    ("description", Style::Text),
    ("severity", Style::Label),
    ("findings", Style::Number),
    ("last", Style::Time),
];

pub(super) fn sections(audit: &Audit) -> String {
    let rows_max = if audit.scope.pack {
        PACK_ROWS_MAX
    } else {
        CONTROL_ROWS_MAX
    };
    let mut html = String::new();
    for topic in &audit.topics {
        let Some(main) = audit.tables_of(*topic).into_iter().next() else {
            continue;
        };
        html += &format!(
            "<h2>{} {}</h2><p class=\"note\">{}</p>",
            main.title,
            proof_badge(audit.is_proven(*topic)),
            explanation(*topic)
        );
        if *topic == Topic::Findings && !main.rows.is_empty() {
            html += &rows(&by_rule(audit), usize::MAX);
        }
        // In a pack, the summary by rule and the table of denied calls say enough.
        html += &if *topic == Topic::Findings && audit.scope.pack && !main.rows.is_empty() {
            String::new()
        } else {
            rows(main, rows_max)
        };
        let shown = if *topic == Topic::Findings && audit.scope.pack {
            0
        } else {
            rows_max
        };
        let more = if main.rows.len() > shown && shown > 0 {
            format!("The first {shown} of {}. ", grouped(main.size()))
        } else {
            String::new()
        };
        let files: Vec<_> = audit
            .tables_of(*topic)
            .into_iter()
            .map(|table| format!("<code>{}</code>", table.path()))
            .collect();
        html += &format!(
            "<p class=\"note\">{more}All rows and columns: {}.</p>\n",
            files.join(", ")
        );
    }
    format!(
        "<div class=\"page\">{html}{}</div>",
        sample(audit).unwrap_or_default()
    )
}

fn explanation(topic: Topic) -> &'static str {
    match topic {
        Topic::Agents => {
            "Owners and stage at the end of the period; purposes and activity during it. Unregistered agents come first."
        }
        Topic::Access => {
            "An agent is granted the tools of the purposes that it acted under. A sign-off counts if it is for this period, or a longer one."
        }
        Topic::Approvals => {
            "Calls that waited for a person. Each decision is a command that its decider signed."
        }
        Topic::Refusals => {
            "Calls that the ledger denied, or held for an approval or a new sign-in."
        }
        Topic::Findings => "Matches of the rules that were in force, the tenant's own included.",
        Topic::Containments => "Stops that began or were released in the period.",
        Topic::Incidents => {
            "Incidents that were open in the period. The time to contain runs from the opening to the stage \u{201c}contained\u{201d}."
        }
        Topic::Changes => "Signed commands for this tenant, and those that apply to all tenants.",
        Topic::Gaps => "What the log itself says went unrecorded, unwatched or undecided.",
        Topic::Events => "",
    }
}

fn rows(table: &Table, rows_max: usize) -> String {
    if table.rows.is_empty() {
        return "<p>None.</p>".to_owned();
    }
    let shown = || table.rows().take(rows_max);
    // The first columns say what a row is; an empty later one is only in the way.
    let columns: Vec<_> = table
        .columns
        .iter()
        .filter(|(name, style)| {
            *style != Style::Hidden && shown().any(|row| !row.get(name).is_empty())
        })
        .collect();
    let class = |style: Style| match style {
        Style::Number => " class=\"n\"",
        Style::Label | Style::Time => " class=\"t\"",
        Style::Text | Style::Hidden => "",
    };
    let head: String = columns
        .iter()
        .map(|(name, style)| {
            format!(
                "<th{}>{}</th>",
                class(*style),
                capitalised(&name.replace('_', " "))
            )
        })
        .collect();
    let line = |row: Row<'_>| {
        let cells: String = columns
            .iter()
            .map(|column| format!("<td{}>{}</td>", class(column.1), cell(row, column)))
            .collect();
        format!("<tr>{cells}</tr>")
    };
    format!(
        "<table><thead><tr>{head}</tr></thead><tbody>{}</tbody></table>",
        shown().map(line).collect::<String>()
    )
}

fn cell(row: Row<'_>, &(name, style): &Column) -> String {
    match (style, row.number(name)) {
        (Style::Time, _) => minute(row.get(name)),
        (Style::Number, Some(number)) if !name.contains("entry") => grouped(number),
        _ => safe(row.get(name)),
    }
}

/// Shortens a time of a table to the minute.
fn minute(time: &str) -> String {
    safe(&time.chars().take(16).collect::<String>().replace('T', " "))
}

fn by_rule(audit: &Audit) -> Table {
    let mut rules = BTreeMap::<&str, (u64, Row<'_>)>::new();
    for row in audit.tables.findings.rows() {
        let (findings, last) = rules.entry(row.get("rule")).or_insert((0, row));
        (*findings, *last) = (*findings + 1, row);
    }
    let mut rules: Vec<_> = rules.into_iter().collect();
    let rank = |row: Row<'_>| {
        ["critical", "high", "medium", "low"]
            .iter()
            .position(|severity| *severity == row.get("severity"))
            .unwrap_or(usize::MAX)
    };
    rules.sort_by_key(|(_, (findings, last))| (rank(*last), std::cmp::Reverse(*findings)));
    let cells = |(id, (findings, last)): (&str, (u64, Row<'_>))| {
        [
            id,
            audit.rules.description(id),
            last.get("severity"),
            &findings.to_string(),
            last.get("committed"),
        ]
        .map(str::to_owned)
    };
    Table::new("", "", &RULE_COLUMNS, rules.into_iter().map(cells))
}

fn sample(audit: &Audit) -> Option<String> {
    let (asked, table) = (audit.scope.sample.as_ref()?, &audit.tables.sample);
    let unproven = if audit.proof.unproven.is_empty() {
        ""
    } else {
        " Actions in the stretches that are not proven complete could not be drawn."
    };
    let chains: String = table
        .rows()
        .zip(1..)
        .map(|(row, number)| chain(row, number))
        .collect();
    Some(format!(
        "<h2>Sample {}</h2><p class=\"note\">{} of a population of {}, chosen by the seed <code>{}</code>. The verifier recomputes the \
         population and the choice.{unproven} A link that is not in the pack is not proven to be absent from the log.</p>{chains}\
         <p class=\"note\">All columns: <code>{}</code>.</p>\n",
        proof_badge(audit.is_proven(Topic::Events)),
        count(table.size(), "action", "actions"),
        grouped(audit.proof.population),
        safe(&asked.seed),
        table.path()
    ))
}

fn chain(row: Row<'_>, number: u64) -> String {
    let text = |column: &str| {
        if row.get(column).is_empty() {
            String::new()
        } else {
            format!("<pre>{}</pre>", block(row.get(column)))
        }
    };
    let link = |entry: &str, detail: &str, content: &str| match (row.get(entry), row.get(detail)) {
        ("", _) => "<span class=\"note\">Not in the pack</span>".to_owned(),
        (entry, "") => format!("Entry {entry}{}", text(content)),
        (entry, detail) => format!("{} (entry {entry}){}", safe(detail), text(content)),
    };
    let rules = if row.get("rules").is_empty() {
        String::new()
    } else {
        format!(" ({})", safe(row.get("rules")))
    };
    let is_blocked = row.get("outcome_entry").is_empty()
        && ["denied", "needs approval", "needs sign-in"].contains(&row.get("verdict"));
    let links = [
        ("Prompt", link("prompt_entry", "prompt", "prompt_text")),
        ("Credential", safe(row.get("credential"))),
        ("Call", link("entry", "action", "arguments")),
        ("Verdict", safe(row.get("verdict")) + &rules),
        ("Approval", safe(row.get("approval"))),
        (
            "Outcome",
            if is_blocked {
                String::new()
            } else {
                link("outcome_entry", "outcome", "result")
            },
        ),
    ];
    let links: String = links
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("<dt>{name}</dt><dd>{value}</dd>"))
        .collect();
    let person = if row.get("person").is_empty() {
        String::new()
    } else {
        format!(" for {}", safe(row.get("person")))
    };
    let (agent, session, when) = (
        safe(row.get("agent")),
        safe(row.get("session")),
        minute(row.get("observed")),
    );
    format!(
        "<section class=\"chain\"><h3>{number}. {agent}{person} <span class=\"note\">{when}, session {session}</span></h3><dl>{links}</dl></section>"
    )
}
