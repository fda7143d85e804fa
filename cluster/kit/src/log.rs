//! Reads the events of a ledger.

use proofline_client::{Client, EntryReader, ReadMode};
use proofline_proto::v1::{self, entry_core, event::Body};
use proofline_verifier::EntryIndex;
use prost::Message as _;

/// Returns the published entries of all logs. Fails if the ledger has rejected an event, unless a
/// relay has only learned from that of another one.
pub async fn entries(client: Client) -> Vec<v1::EntryCore> {
    let mut reader = EntryReader::new(client, EntryIndex(0), ReadMode::Published);
    let mut entries = Vec::new();
    while let Some(run) = reader.next().await.unwrap() {
        entries.extend(
            run.entries
                .iter()
                .map(|entry| proofline_ledger::entry::parse(entry).unwrap().1),
        );
    }

    let rejection = entries
        .iter()
        .find(|entry| matches!(&entry.body, Some(entry_core::Body::Rejection(it)) if it.is_gap()));
    assert!(rejection.is_none(), "{rejection:?}");
    entries
}

/// Returns the events among entries.
pub fn events(entries: &[v1::EntryCore]) -> Vec<v1::Event> {
    let event = |entry: &v1::EntryCore| match &entry.body {
        Some(entry_core::Body::Event(recorded)) => {
            Some(v1::Event::decode(recorded.event.clone()).unwrap())
        }
        _ => None,
    };
    entries.iter().filter_map(event).collect()
}

/// Returns the names of the [model calls](crate::inputs::model_call) among events.
pub fn model_names(events: Vec<v1::Event>) -> Vec<String> {
    let name = |event: v1::Event| {
        if let Some(Body::ModelCall(call)) = event.body {
            Some(call.request_model)
        } else {
            None
        }
    };
    events.into_iter().filter_map(name).collect()
}

/// Returns the outcomes among events.
pub fn outcomes(events: Vec<v1::Event>) -> Vec<v1::ActionOutcome> {
    let outcome = |event: v1::Event| {
        if let Some(Body::ActionOutcome(outcome)) = event.body {
            Some(outcome)
        } else {
            None
        }
    };
    events.into_iter().filter_map(outcome).collect()
}
