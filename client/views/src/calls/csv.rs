//! Calls as CSV. Semicolons separate the members of a list.

use proofline_verifier::{csv_record, model::call_record::CallRecord};

use super::row::CallRow;
use crate::{clock::now_ns, describe};

const CSV_COLUMNS: [&str; 22] = [
    "time",
    "person",
    "issuer",
    "agent",
    "outline",
    "tool",
    "resources",
    "amount",
    "verdict",
    "deciding_rules",
    "outcome",
    "session",
    "index",
    "outcome_index",
    "committed",
    "target",
    "strictest_verdict",
    "strictest_rules",
    "approval",
    "reports",
    "records",
    "paid",
];

/// The columns of an audit pack that follow those.
const SHARED_COLUMNS: [&str; 7] = [
    "state",
    "server",
    "model",
    "asked_minor",
    "asked_currency",
    "paid_minor",
    "paid_currency",
];

impl CallRow {
    pub fn csv_heading() -> String {
        csv_record(CSV_COLUMNS.into_iter().chain(SHARED_COLUMNS))
    }

    /// Returns its line. Empty if its call lacks a first report.
    pub fn csv(&self) -> String {
        let record = CallRecord {
            head: &self.head,
            call: &self.call,
            start: 0,
            is_carried_over: false,
            now_ns: now_ns(),
        };
        let own = [
            describe::time(self.happened_unix_ns.0),
            self.person.clone(),
            self.issuer.clone(),
            self.agent.clone(),
            self.outline.clone(),
            self.tool.clone(),
            self.resources.join("; "),
            self.amount.clone(),
            self.verdict.name().to_owned(),
            self.deciding_rules.join("; "),
            self.outcome.name().to_owned(),
            self.session.clone(),
            self.index.to_string(),
            self.outcome_index
                .map_or_else(String::new, |it| it.to_string()),
            describe::time(self.committed_unix_ns.0),
            self.target.unwrap_or("").to_owned(),
            self.strictest_verdict.name().to_owned(),
            self.strictest()
                .map_or_else(String::new, |it| it.deciding_rules.join("; ")),
            self.approval
                .as_ref()
                .map_or_else(String::new, |it| it.summary.clone()),
            self.reports.len().to_string(),
            self.records.to_string(),
            self.paid.clone(),
        ];

        let Some(cells) = record.cells() else {
            return String::new();
        };
        let named = CallRecord::COLUMNS.into_iter().zip(cells);
        let shared = named.filter_map(|(name, cell)| match name {
            // It also knows what targets saw.
            "state" => Some(self.state.to_string()),
            _ => SHARED_COLUMNS.contains(&name).then_some(cell),
        });
        csv_record(own.into_iter().chain(shared))
    }
}
