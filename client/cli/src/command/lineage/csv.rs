//! Entries as CSV.

use proofline_verifier::{AnswerEntry, csv_record};
use proofline_views::entry::DecodedEntry;

const COLUMNS: [&str; 8] = [
    "index",
    "committed",
    "kind",
    "session",
    "what",
    "actor",
    "decision",
    "leaf",
];

pub(super) fn heading() -> String {
    format!("{}\r\n", COLUMNS.join(","))
}

pub(super) fn line(found: &AnswerEntry, described: &DecodedEntry) -> String {
    let [index, time, kind, what, actor, decision] = described.row();
    let session = described.session_id().unwrap_or_default().to_owned();
    csv_record([
        index,
        time,
        kind,
        session,
        what,
        actor,
        decision,
        found.leaf.to_string(),
    ])
}
