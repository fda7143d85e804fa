//! Finds the outcomes that the store has acknowledged and a lane's journal may lack.

use std::collections::HashSet;

use proofline_client::{JournalBacklog, LaneName};
use proofline_proto::v1::{self, event::Body};

use crate::{
    sessions::call_record::{CallRecord, request_of},
    storage::{fault::Fault, store::RelayStore},
};

/// Returns the outcome that a caller reported, and the commitment to its result. `event` is the call's
/// intent, or an outcome of that.
pub(crate) fn stored_outcome(
    records: &RelayStore,
    event: &v1::Event,
) -> Result<Option<(v1::ActionOutcome, Option<v1::Commitment>)>, Fault> {
    let Some(record) = CallRecord::read(records, request_of(event).0)? else {
        return Ok(None);
    };

    // A request may have had several intents. Release 0.2.0 did not store which one ran.
    let is_its = |it: &v1::ActionOutcome| {
        it.intent_event_id.is_empty() || it.intent_event_id == *intent_id(event)
    };
    let result = record.result_commitment()?;
    Ok(record
        .reported_outcome()?
        .filter(is_its)
        .map(|outcome| (outcome, result)))
}

/// Returns the ids of the intents whose outcomes the store has and their lanes' journals lack.
pub(crate) fn intents_with_stored_outcome(
    records: &RelayStore,
    lanes: &[(LaneName, JournalBacklog)],
) -> Result<HashSet<Vec<u8>>, Fault> {
    let events = lanes
        .iter()
        .flat_map(|(_, backlog)| backlog.missing_outcomes.iter().chain(&backlog.unanswered));

    let mut ids = HashSet::new();
    for event in events {
        let id = intent_id(event);
        if stored_outcome(records, event)?.is_some_and(|(stored, _)| stored.intent_event_id == *id)
        {
            ids.insert(id.clone());
        }
    }
    Ok(ids)
}

fn intent_id(event: &v1::Event) -> &Vec<u8> {
    match &event.body {
        Some(Body::ActionOutcome(outcome)) => &outcome.intent_event_id,
        _ => &event.event_id,
    }
}
