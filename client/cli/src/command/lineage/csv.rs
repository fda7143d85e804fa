//! Entries as CSV.

use proofline_proto::v1::Dimension;
use proofline_verifier::model::State;
use proofline_verifier::{AnswerEntry, EntryKeys, csv_record};
use proofline_views::{calls::CallRow, describe, entry::DecodedEntry};

const COLUMNS: [&str; 13] = [
    "index",
    "committed",
    "kind",
    "session",
    "what",
    "actor",
    "decision",
    "leaf",
    "happened",
    "person",
    "resources",
    "amount",
    "state",
];

pub(super) fn heading() -> String {
    format!("{}\r\n", COLUMNS.join(","))
}

/// Returns all cells but the state, which later entries may decide.
pub(super) fn cells(found: &AnswerEntry, described: &DecodedEntry) -> Vec<String> {
    let [index, time, kind, what, actor, decision] = described.row();
    let session = described.session_id().unwrap_or_default().to_owned();
    let person = described.attribution().and_then(|it| it.initiator.as_ref());
    let keys = EntryKeys::from_entry(&found.entry).carried.into_iter();
    let resources: Vec<_> = keys
        .filter(|key| key.dimension == Dimension::Resource)
        .map(|key| key.value)
        .collect();
    let call = CallRow::from_entry(&found.entry);

    vec![
        index,
        time,
        kind,
        session,
        what,
        actor,
        decision,
        found.leaf.to_string(),
        describe::time(described.happened_unix_ns()),
        person.map_or_else(String::new, |it| it.key()),
        resources.join("; "),
        call.map_or_else(String::new, |it| it.amount),
    ]
}

pub(super) fn line(mut cells: Vec<String>, state: Option<State>) -> String {
    cells.push(state.map_or_else(String::new, |it| it.to_string()));
    csv_record(cells)
}
