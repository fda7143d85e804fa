//! The charts of a pack.

use crate::audit::tables::CallCells;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use proofline_proofs::ActivityClass;
use proofline_proto::v1::{Severity, Verdict};

use crate::audit::Audit;
use crate::describe::grouped;
use crate::layout1::charts::{self, Bar, Series};
use crate::model::{Agent, HOUR_NS};
use crate::rfc3339::{day_and_month, time_of_day};

/// Bars in a chart of agents or rules.
const BARS_MAX: usize = 10;
/// Columns in the chart over time.
const COLUMNS_MAX: u64 = 32;
const STEPS: [(u64, &str); 4] = [
    (HOUR_NS, "hour"),
    (24 * HOUR_NS, "day"),
    (7 * 24 * HOUR_NS, "week"),
    (28 * 24 * HOUR_NS, "four weeks"),
];

const HELD: Series = ("Held", "held");
const DENIED: Series = ("Denied", "denied");

pub(super) fn sections(audit: &Audit) -> String {
    let charts = [by_agent(audit), over_time(audit), by_rule(audit)];
    let section = |(title, drawing): (String, String)| {
        format!("<section><h2>{title}</h2>{drawing}</section>")
    };
    charts.into_iter().flatten().map(section).collect()
}

fn by_agent(audit: &Audit) -> Option<(String, String)> {
    let bar = |(id, agent): (&str, &Agent)| {
        let calls = |class| agent.calls.get(&class).copied().unwrap_or(0);
        let values = vec![
            calls(ActivityClass::Allowed),
            calls(ActivityClass::Unasked),
            calls(ActivityClass::Held).saturating_add(calls(ActivityClass::LeftToConfirm)),
            calls(ActivityClass::Denied),
        ];
        let note = match calls(ActivityClass::Denied) {
            0 => String::new(),
            denied => format!(" ({} denied)", grouped(denied)),
        };
        Bar {
            label: id.to_owned(),
            values,
            note,
        }
    };

    let series = [
        ("Allowed", "allowed"),
        ("Reported after they ran", "unasked"),
        HELD,
        DENIED,
    ];
    largest(
        "Actions by agent",
        &series,
        audit.agents.iter().map(bar).collect(),
    )
}

fn by_rule(audit: &Audit) -> Option<(String, String)> {
    let mut rules = BTreeMap::<&str, [u64; 2]>::new();
    for row in &audit.calls.findings {
        let [grave, other] = rules.entry(&row.finding.rule_id).or_default();
        let count = if row.finding.severity() >= Severity::High {
            grave
        } else {
            other
        };
        *count += 1;
    }

    let bar = |(rule, values): (&str, [u64; 2])| Bar {
        label: rule.to_owned(),
        values: values.to_vec(),
        note: String::new(),
    };
    let series = [
        ("Critical or high", "denied"),
        ("Lower severity", "unasked"),
    ];
    largest(
        "Findings by rule",
        &series,
        rules.into_iter().map(bar).collect(),
    )
}

/// Draws the bars with the largest totals.
fn largest(title: &str, series: &[Series], mut bars: Vec<Bar>) -> Option<(String, String)> {
    let total = |bar: &Bar| bar.values.iter().copied().fold(0, u64::saturating_add);
    bars.retain(|bar| total(bar) > 0);
    bars.sort_by_key(|bar| Reverse(total(bar)));

    let more = match bars.len() {
        0 => return None,
        1..=BARS_MAX => String::new(),
        all => format!(
            "<p class=\"note\">The largest {BARS_MAX} of {}.</p>",
            grouped(all as u64)
        ),
    };
    bars.truncate(BARS_MAX);
    Some((title.to_owned(), charts::rows(title, series, &bars) + &more))
}

fn over_time(audit: &Audit) -> Option<(String, String)> {
    let later = audit.later_attempts();
    let is_call = |call: &&CallCells| !call.is_unasked && !later.contains(&call.at.index);
    audit.calls.refusals().find(is_call)?;
    let start_ns = audit.proof.context.start.unix_ns.max(audit.founded_unix_ns);
    let from = start_ns - start_ns % HOUR_NS;
    let span = audit.end_ns().saturating_sub(from).max(1);

    let fitting = STEPS
        .into_iter()
        .find(|(step, _)| span.div_ceil(*step) <= COLUMNS_MAX);
    let (step, name) = fitting.unwrap_or((span.div_ceil(COLUMNS_MAX), "interval"));
    let columns = span.div_ceil(step);

    let bar = |number: u64| {
        let is_own =
            |unix_ns: u64| (unix_ns.saturating_sub(from) / step).min(columns - 1) == number;
        let own = audit
            .calls
            .refusals()
            .filter(is_call)
            .filter(|call| is_own(call.at.unix_ns));
        let denied = own
            .clone()
            .filter(|call| call.verdict == Verdict::Deny)
            .count() as u64;

        let begin = from + number * step;
        let label = if step == HOUR_NS {
            time_of_day(begin).chars().take(5).collect()
        } else {
            day_and_month(begin)
        };
        Bar {
            label,
            values: vec![denied, own.count() as u64 - denied],
            note: String::new(),
        }
    };

    let bars: Vec<_> = (0..columns).map(bar).collect();
    let drawing = charts::columns("Denied and held calls over time", &[DENIED, HELD], &bars);
    Some((format!("Denied and held calls per {name}"), drawing))
}
