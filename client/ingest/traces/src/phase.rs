//! The phases of a span that become events, and their deterministic event ids.

use crate::span::Span;

/// The phase of a span that an event represents. A span yields at most one event per phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpanPhase {
    Spawned,
    Started,
    Intended,
    Happened,
    Ended,
    RunEnded,
}

impl SpanPhase {
    /// Returns the name used in source keys.
    pub fn name(self) -> &'static [u8] {
        match self {
            Self::Spawned => b"spawned",
            Self::Started => b"started",
            Self::Intended => b"intended",
            Self::Happened => b"happened",
            Self::Ended => b"ended",
            Self::RunEnded => b"run-ended",
        }
    }

    pub(crate) fn time(self, span: &Span) -> u64 {
        match self {
            Self::Spawned | Self::Started | Self::Intended => span.start_unix_ns,
            Self::Happened | Self::Ended | Self::RunEnded => {
                span.end_unix_ns.unwrap_or(span.start_unix_ns)
            }
        }
    }
}

/// A UUIDv7 that depends only on the span and the moment: the same span always gives the same
/// event.
pub(crate) fn event_id(span: &Span, moment: SpanPhase) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new_derive_key("proofline/v1 event id of a span");
    hasher
        .update(&span.trace.0)
        .update(&span.id.0)
        .update(moment.name());
    let mut random = [0; 10];
    hasher.finalize_xof().fill(&mut random);
    uuid::Builder::from_unix_timestamp_millis(moment.time(span) / 1_000_000, &random)
        .into_uuid()
        .as_bytes()
        .to_vec()
}
