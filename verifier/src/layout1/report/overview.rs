//! The summary of a pack: its figures and what needs attention on the first page, and its charts on
//! the second.

use std::collections::BTreeMap;

use super::parts::proof_badge;
use crate::layout1::calls::DENIED;
use crate::layout1::charts::{self, Bar, Series};
use crate::layout1::contents::Audit;
use crate::layout1::control::Topic;
use crate::layout1::describe::grouped;
use crate::layout1::escape::safe;
use crate::layout1::figures::Figure;
use crate::layout1::table::{Table, time};
use crate::rfc3339::{month_and_day, time_of_day};

/// Bars in a chart of agents or rules.
const BARS_MAX: usize = 10;
/// Columns in the chart over time.
const COLUMNS_MAX: u64 = 32;
const HOUR_NS: u64 = 3_600 * 1_000_000_000;
const STEPS: [(u64, &str); 4] = [
    (HOUR_NS, "hour"),
    (24 * HOUR_NS, "day"),
    (7 * 24 * HOUR_NS, "week"),
    (28 * 24 * HOUR_NS, "four weeks"),
];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

const ALLOWED: Series = ("Allowed", "allowed");
const HELD: Series = ("Held", "held");
const BLOCKED: Series = ("Denied", "denied");

pub(super) fn summary(audit: &Audit) -> String {
    let attention: String = audit
        .attention()
        .iter()
        .map(|line| format!("<li>{}</li>", safe(line)))
        .collect();
    let attention = if attention.is_empty() {
        "<p>Nothing stands out.</p>".to_owned()
    } else {
        format!("<ul>{attention}</ul>")
    };
    let chart = |title: &str, topic, drawing: Option<String>| {
        let drawing =
            drawing.unwrap_or_else(|| "<p class=\"note\">None in this period.</p>".to_owned());
        format!(
            "<section><h2>{title} {}</h2>{drawing}</section>",
            proof_badge(audit.is_proven(topic))
        )
    };
    let (step, over_time) =
        over_time(audit).map_or(("week", None), |(step, drawing)| (step, Some(drawing)));
    [
        tiles(audit),
        format!("<h2>Needs attention</h2>{attention}"),
        "<p class=\"note\"><em>Proven</em> means that the evidence in this pack shows the figure, and that no entry which would change it \
         was left out. The sections that follow are the controls, the tables, and the limits of this evidence.</p><div class=\"page\">"
            .to_owned(),
        chart(
            "Actions by agent",
            Topic::Agents,
            by_agent(&audit.tables.agents),
        ),
        chart(
            &format!("Denied and held calls per {step}"),
            Topic::Refusals,
            over_time,
        ),
        chart(
            "Findings by rule",
            Topic::Findings,
            by_rule(&audit.tables.findings),
        ),
        "</div>".to_owned(),
    ]
    .concat()
}

pub(super) fn tiles(audit: &Audit) -> String {
    let tile = |Figure {
                    name,
                    value,
                    detail,
                    is_proven,
                }| {
        format!(
            "<div><span class=\"name\">{name}</span><b>{}</b>{}<span class=\"note\">{}</span></div>",
            grouped(value),
            proof_badge(is_proven),
            safe(&detail)
        )
    };
    format!(
        "<div class=\"tiles\">{}</div>",
        audit.figures().into_iter().map(tile).collect::<String>()
    )
}

fn by_agent(agents: &Table) -> Option<String> {
    let bar = |row: crate::layout1::table::Row<'_>| {
        let values = ["allowed", "unasked", "held", "denied"]
            .map(|column| row.number(column).unwrap_or(0))
            .to_vec();
        let note = row
            .number("denied")
            .filter(|denied| *denied > 0)
            .map(|denied| format!(" ({} denied)", grouped(denied)));
        (
            row.number("actions").unwrap_or(0),
            Bar {
                label: row.get("agent").to_owned(),
                values,
                note: note.unwrap_or_default(),
            },
        )
    };
    largest(
        "Actions by agent",
        &[
            ALLOWED,
            ("Reported after they ran", "unasked"),
            HELD,
            BLOCKED,
        ],
        agents.rows().map(bar).collect(),
    )
}

fn by_rule(findings: &Table) -> Option<String> {
    let mut rules = BTreeMap::<&str, [u64; 2]>::new();
    for row in findings.rows() {
        let [grave, other] = rules.entry(row.get("rule")).or_default();
        *(if ["critical", "high"].contains(&row.get("severity")) {
            grave
        } else {
            other
        }) += 1;
    }
    let bar = |(rule, values): (&str, [u64; 2])| {
        (
            values.iter().sum(),
            Bar {
                label: rule.to_owned(),
                values: values.to_vec(),
                note: String::new(),
            },
        )
    };
    largest(
        "Findings by rule",
        &[
            ("Critical or high", "denied"),
            ("Lower severity", "unasked"),
        ],
        rules.into_iter().map(bar).collect(),
    )
}

/// Draws the bars with the largest totals.
fn largest(title: &str, series: &[Series], mut bars: Vec<(u64, Bar)>) -> Option<String> {
    bars.retain(|(total, _)| *total > 0);
    bars.sort_by_key(|(total, _)| std::cmp::Reverse(*total));
    let more = (bars.len() > BARS_MAX).then(|| {
        format!(
            "<p class=\"note\">The largest {BARS_MAX} of {}.</p>",
            grouped(bars.len() as u64)
        )
    });
    let bars: Vec<_> = bars
        .into_iter()
        .take(BARS_MAX)
        .map(|(_, bar)| bar)
        .collect();
    (!bars.is_empty()).then(|| charts::rows(title, series, &bars) + &more.unwrap_or_default())
}

/// Returns the name of the step, and the chart.
fn over_time(audit: &Audit) -> Option<(&'static str, String)> {
    let rows: Vec<_> = audit
        .tables
        .refusals
        .rows()
        .map(|row| (row.get("committed"), row.get("verdict").starts_with(DENIED)))
        .collect();
    let from = audit.query.from_unix_ns.max(audit.founded_unix_ns);
    let from = if from == audit.query.from_unix_ns {
        from
    } else {
        from - from % HOUR_NS
    };
    let to = Some(audit.query.to_unix_ns)
        .filter(|to| *to != 0)
        .unwrap_or(u64::MAX)
        .min(audit.proof.covered_unix_ns.saturating_add(1));
    let span = to.checked_sub(from).filter(|_| !rows.is_empty())?;
    let (step, name) = STEPS
        .into_iter()
        .find(|(step, _)| span.div_ceil(*step) <= COLUMNS_MAX)
        .unwrap_or((span.div_ceil(COLUMNS_MAX), "interval"));
    let mut rest = rows.as_slice();
    let bar = |number: u64| {
        let start = from + number * step;
        // Times of one format sort as text.
        let end = if start.saturating_add(step) >= to {
            "~".to_owned()
        } else {
            time(start + step)
        };
        let own = rest
            .split_off(..rest.partition_point(|(committed, _)| *committed < end.as_str()))
            .unwrap_or_default();
        let denied = own.iter().filter(|(_, is_denied)| *is_denied).count() as u64;
        let label = if step == HOUR_NS {
            time_of_day(start).chars().take(5).collect()
        } else {
            day_label(start)
        };
        Bar {
            label,
            values: vec![denied, own.len() as u64 - denied],
            note: String::new(),
        }
    };
    let bars: Vec<_> = (0..span.div_ceil(step)).map(bar).collect();
    Some((
        name,
        charts::columns("Denied and held calls over time", &[BLOCKED, HELD], &bars),
    ))
}

/// Names a day, as in "14 Nov".
fn day_label(unix_ns: u64) -> String {
    let (month, day) = month_and_day(unix_ns);
    let name = MONTHS
        .into_iter()
        .zip(1..)
        .find(|(_, number)| *number == month)
        .map_or("", |(name, _)| name);
    format!("{day} {name}")
}
