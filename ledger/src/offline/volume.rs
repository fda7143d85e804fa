//! What a recorded event added to its session's counters, for readers that do not replay the log.

use proofline_proto::v1;

use crate::model::act::{EventSummary, is_typed_prompt};
use crate::model::event::is_self_test;

/// An event's part in the facts `session_resources`, `turn_calls` and `session_bytes_read`.
#[derive(Debug)]
pub struct EventVolume<'a> {
    /// The URIs that it names.
    pub resources: Vec<&'a str>,
    /// Whether it is the first report of a call.
    pub is_call: bool,
    /// Nothing for a second report.
    pub bytes_read: u64,
    /// Whether it ends a turn under every apply version.
    pub ends_turn: bool,
    /// Whether it is a prompt that no program sent.
    pub is_prompt: bool,
}

impl<'a> EventVolume<'a> {
    /// Reads an event as the ledger did for its decision.
    pub fn new(event: &'a v1::Event, decision: &v1::Decision) -> Self {
        let act = EventSummary::new(event, None);
        let counts = decision.same_call_as == 0 && !is_self_test(event);
        let uris = act.resources.iter().map(|resource| resource.uri.as_str());

        Self {
            resources: uris.filter(|uri| !uri.is_empty()).collect(),
            is_call: counts && act.is_intent,
            bytes_read: if counts { act.bytes_read } else { 0 },
            ends_turn: act.ends_turn,
            is_prompt: is_typed_prompt(event),
        }
    }
}
