//! Tries tool maps on recent calls.
//!
//! Two ledgers in memory get the same calls: one with the rules and maps in force, and one with the
//! candidates. Both lack the same history, so a verdict that differs is due to the change.

use std::{collections::BTreeMap, ops::Range};

use anyhow::Result;
use proofline_ledger::{BundleFile, RuleSet};
use proofline_proto::{UNKNOWN_RECORDS, v1, v1::event::Body};
use proofline_tools::{Call, UNREADABLE};
use proofline_verifier::model::{Currency, call};
use proofline_views::{
    Connection, Decimal,
    calls::money,
    describe,
    entry::happened,
    rules::trial::{self, MapTrial, RecordedCall, StoredContent, ToolTrial},
};
use serde_json::Value;

use super::{bundle, rehearsal::CallRehearsal};
use crate::output::table;

/// Rules with their maps.
#[derive(Clone, Copy)]
pub(super) struct Policy<'a> {
    pub(super) rules: Option<&'a RuleSet>,
    pub(super) maps: &'a [BundleFile],
}

/// A call with the content that could be read.
struct TriedCall<'a> {
    recorded: &'a RecordedCall,
    tool: v1::Tool,
    arguments: Option<Value>,
    result: Option<Value>,
}

/// What one side makes of a call.
struct Reading {
    intent: v1::ActionIntent,
    outcome: Option<v1::ActionOutcome>,
    verdict: v1::Verdict,
}

/// Returns `None` if both have only shipped maps, so that no content is read without a need.
pub(super) async fn run(
    active: Policy<'_>,
    candidate: Policy<'_>,
    window: Range<u64>,
    connection: &Connection,
) -> Result<Option<MapTrial>> {
    if !active.maps.iter().chain(candidate.maps).any(bundle::is_own) {
        return Ok(None);
    }
    let calls = trial::recent_calls(window, connection).await?;
    let content = trial::read_content(&calls, connection).await?;

    let [old_map, new_map] =
        [active, candidate].map(|it| bundle::combined(it.maps).for_newest_version());
    let start = calls.first().map_or(1, |it| happened(&it.intent));
    let mut before = CallRehearsal::new(start, active.rules.map_or("", RuleSet::text), &old_map)?;
    let mut after = CallRehearsal::new(start, candidate.rules.map_or("", RuleSet::text), &new_map)?;
    let with_shipped = new_map.clone().over_shipped();

    let mut report = MapTrial::default();
    let mut rows = BTreeMap::new();
    for recorded in &calls {
        let call = TriedCall::new(recorded, &content, &mut report);
        let (server, name) = (&call.tool.server_id, &call.tool.name);

        // What only a collector has described stays as it is.
        let is_read = old_map.describes(server, name) || new_map.describes(server, name);
        let (old, new) = (
            call.judge(&mut before, is_read)?,
            call.judge(&mut after, is_read)?,
        );
        let row = rows
            .entry((server.clone(), name.clone()))
            .or_insert_with(|| ToolTrial {
                server: server.clone(),
                tool: name.clone(),
                mapped: with_shipped.describes(server, name),
                ..ToolTrial::default()
            });
        count(row, old.verdict, &new);
    }

    let own = Vec::from_iter(
        candidate
            .maps
            .iter()
            .filter(|it| bundle::is_own(it))
            .cloned(),
    );
    for (server, tool) in bundle::combined(&own).tools() {
        if !rows.keys().any(|(_, called)| called == tool) {
            let row = ToolTrial {
                server: server.to_owned(),
                tool: tool.to_owned(),
                mapped: true,
                ..ToolTrial::default()
            };
            rows.insert((row.server.clone(), row.tool.clone()), row);
        }
    }
    report.tools = rows.into_values().collect();
    Ok(Some(report))
}

impl<'a> TriedCall<'a> {
    /// Counts the call in the report, with what it lacks.
    fn new(
        recorded: &'a RecordedCall,
        content: &BTreeMap<u64, StoredContent>,
        report: &mut MapTrial,
    ) -> Self {
        let has_result = |entry: &&_| {
            call::outcome(entry).is_some_and(|it| it.status() == v1::OutcomeStatus::Succeeded)
        };
        let arguments = content.get(&recorded.intent.index.0);
        let result = recorded
            .outcome
            .as_ref()
            .filter(has_result)
            .map(|it| content.get(&it.index.0));

        let parts = Vec::from_iter([arguments].into_iter().chain(result));
        report.calls.0 += 1;
        if parts.contains(&Some(&StoredContent::Forbidden)) {
            report.forbidden_content.0 += 1;
        } else if parts.contains(&None) {
            report.without_content.0 += 1;
        } else if parts.contains(&Some(&StoredContent::Partial)) {
            report.partial_content.0 += 1;
        }

        let parse = |stored: &StoredContent| match stored {
            StoredContent::Whole(bytes) => Some(
                proofline_tools::parse_exact(bytes)
                    .unwrap_or_else(|_| String::from_utf8_lossy(bytes).into()),
            ),
            StoredContent::Partial | StoredContent::Forbidden => None,
        };
        Self {
            recorded,
            tool: call::intent(&recorded.intent)
                .and_then(|it| it.tool.clone())
                .unwrap_or_default(),
            arguments: arguments.and_then(parse),
            result: result.flatten().and_then(parse),
        }
    }

    fn judge(&self, ledger: &mut CallRehearsal<'_>, is_read: bool) -> Result<Reading> {
        let RecordedCall {
            intent: entry,
            outcome,
        } = self.recorded;
        let recorded = entry.event.clone().unwrap_or_default();
        let mut intent = call::intent(entry).cloned().unwrap_or_default();
        let mut outcome = outcome.as_ref().and_then(call::outcome).cloned();

        if let Some(arguments) = self.arguments.as_ref().filter(|_| is_read) {
            let call = Call::from_recorded(&self.tool, arguments);
            intent = ledger.intent(&call);
            if let Some(result) = &self.result {
                outcome = Some(ledger.outcome(&call, result));
            }
        }

        ledger.advance_to(happened(entry));
        let event = v1::Event {
            event_id: recorded.event_id,
            tenant_id: recorded.tenant_id,
            vantage: recorded.vantage,
            session: recorded.session,
            attribution: recorded.attribution,
            provenance: recorded.provenance,
            body: Some(Body::ActionIntent(intent.clone())),
            ..Default::default()
        };
        ledger.register(&event)?;
        let verdict = ledger.call(event, outcome.clone())?.verdict();
        Ok(Reading {
            intent,
            outcome,
            verdict,
        })
    }
}

fn count(row: &mut ToolTrial, old_verdict: v1::Verdict, new: &Reading) {
    let add = |total: &mut Decimal, more: u64| total.0 = total.0.saturating_add(more);

    add(&mut row.calls, 1);
    add(&mut row.requested_records, new.intent.requested_records);
    add(
        &mut row.records,
        new.outcome.as_ref().map_or(0, |it| it.records),
    );
    if new.intent.amount_minor > 0 {
        add(
            row.amounts.entry(new.intent.currency.clone()).or_default(),
            new.intent.amount_minor,
        );
    }

    let uris = new.intent.resources.iter().map(|it| it.uri.as_str());
    let uncounted = new
        .outcome
        .as_ref()
        .filter(|it| it.has_unknown_records())
        .map(|_| UNKNOWN_RECORDS);
    for path in uris
        .chain(uncounted)
        .filter_map(|it| it.strip_prefix(UNREADABLE)?.strip_prefix(':'))
    {
        add(row.unreadable.entry(path.to_owned()).or_default(), 1);
    }

    if old_verdict != new.verdict {
        let change = format!(
            "{} to {}",
            describe::decision(old_verdict),
            describe::decision(new.verdict)
        );
        add(row.changed_verdicts.entry(change).or_default(), 1);
    }
}

pub(super) fn text(trial: &MapTrial) -> String {
    let counted = |all: &BTreeMap<String, Decimal>| {
        Vec::from_iter(all.iter().map(|(what, calls)| format!("{calls}: {what}"))).join(", ")
    };
    let row = |it: &ToolTrial| {
        let amounts = it
            .amounts
            .iter()
            .map(|(code, minor)| money(minor.0, Currency::parse(code)));
        [
            it.server.clone(),
            it.tool.clone(),
            it.calls.to_string(),
            if it.mapped { "yes" } else { "NO" }.to_owned(),
            Vec::from_iter(amounts).join(", "),
            it.requested_records.to_string(),
            it.records.to_string(),
            counted(&it.unreadable),
            counted(&it.changed_verdicts),
        ]
    };
    let headings = [
        "SERVER",
        "TOOL",
        "CALLS",
        "MAPPED",
        "AMOUNT",
        "REQUESTED",
        "RECORDS",
        "UNREADABLE",
        "VERDICTS THAT CHANGE",
    ];

    let mut text = format!(
        "that table judges the recorded facts. The next has {}, read again with the maps\n",
        describe::count(trial.calls, "call")
    );
    text += &table(headings, trial.tools.iter().map(row));
    for (calls, why) in [
        (
            trial.without_content,
            "their arguments or results are not stored",
        ),
        (
            trial.partial_content,
            "only the beginning of their arguments or results is stored",
        ),
        (
            trial.forbidden_content,
            "you may not read their content, which takes the role AUDITOR",
        ),
    ] {
        if calls.0 > 0 {
            text +=
                &format!("warning: {calls} of them count as they were recorded, because {why}\n");
        }
    }
    text
}
