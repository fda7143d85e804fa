//! `proofline rules observed`

use anyhow::Result;
use proofline_views::{
    Connection,
    lineage::{Completeness, Window},
    rules::observed::{Observations, ObservedRule},
};

use crate::{
    exit::Exit,
    output::{CommandOutput, facts, table},
    progress,
};

pub(super) async fn run(
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<CommandOutput> {
    let progress = progress::counter("entries");
    let found = Observations::find(tenant, window, connection, || progress.inc(1)).await;
    progress.finish_and_clear();
    let found = found?.value;

    let incomplete = found
        .summaries
        .iter()
        .find(|result| result.completeness() != Completeness::Complete);
    let completeness = match incomplete {
        Some(result) => format!("{}: {}", found.completeness.as_str(), result.detail()),
        None => found.completeness.as_str().to_owned(),
    };
    let exit = if incomplete.is_some() {
        Exit::Undecided
    } else {
        Exit::Done
    };

    let rules = table(
        ["RULE", "WOULD", "TIMES", "ENTRY", "CALL"],
        found.rules.iter().flat_map(rows),
    );
    let sums = facts([
        ("would have been stopped", found.events.to_string()),
        ("in sessions", found.sessions.to_string()),
        ("completeness", completeness),
    ]);
    Ok(CommandOutput::new(rules + &sums, found).with_exit(exit))
}

/// Returns a row for each example. Only the first names the rule.
fn rows(rule: &ObservedRule) -> impl Iterator<Item = [String; 5]> {
    let mut heading = [
        rule.id.clone(),
        rule.containment.to_owned(),
        rule.events.to_string(),
    ];

    rule.examples.iter().map(move |example| {
        let [id, would, times] = std::mem::take(&mut heading);
        [
            id,
            would,
            times,
            example.index.to_string(),
            example.summary.clone(),
        ]
    })
}
