//! A batch before it is signed.

use bytes::Bytes;
use proofline_proto::v1;
use prost::Message as _;

use crate::{
    SourceKey,
    ingest::{
        journal::{PendingBatch, Purpose, Submission},
        lane::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX},
        source::SourceEvent,
    },
};

/// Events that will be signed together.
#[derive(Debug, Default)]
pub(super) struct DraftBatch {
    pub(super) events: Vec<Bytes>,
    bytes: usize,
    pub(super) sources: Vec<SourceKey>,
    pub(super) purpose: Purpose,
    /// For each event, whose share of the payload quota pays for commitments whose content is not
    /// queued. Missing ones are unnamed.
    pub(super) callers: Vec<String>,
    /// Its caller has all of its events on disk, and reports them again after a crash.
    pub(super) is_stored: bool,
}

impl DraftBatch {
    pub(super) fn from_event(event: SourceEvent) -> Self {
        let mut draft = Self::default();
        draft.push(event);
        draft
    }

    /// Creates a batch of one event.
    pub(super) fn alone(event: &v1::Event, purpose: Purpose) -> Self {
        Self {
            purpose,
            ..Self::from_event(SourceEvent {
                event: event.encode_to_vec().into(),
                source: None,
            })
        }
    }

    /// Creates a batch of events read from a source up to an offset.
    pub(super) fn read(events: Vec<Bytes>, position: u64) -> Self {
        let bytes = events.iter().map(Bytes::len).sum();
        Self {
            events,
            bytes,
            purpose: Purpose::Read(position),
            ..Self::default()
        }
    }

    /// Copies an orphaned batch, which the ledger provably never accepted.
    pub(super) fn from_pending(pending: &PendingBatch) -> Self {
        let bytes = pending.batch.events.iter().map(Bytes::len).sum();
        Self {
            events: pending.batch.events.clone(),
            bytes,
            sources: pending.sources.clone(),
            purpose: pending.purpose.clone(),
            ..Self::default()
        }
    }

    /// Creates a batch of the outcomes of earlier intents, followed by new intents with their
    /// callers.
    pub(super) fn from_calls(
        outcomes: Vec<(Submission, v1::Event)>,
        intents: &[(v1::Event, &str)],
    ) -> Self {
        let (resolved, outcomes): (Vec<_>, Vec<_>) = outcomes.into_iter().unzip();
        let mut draft = Self {
            purpose: Purpose::for_calls(resolved, intents.len()),
            ..Self::default()
        };

        let outcomes = outcomes.iter().map(|event| (event, ""));
        let intents = intents.iter().map(|(event, caller)| (event, *caller));
        for (event, caller) in outcomes.chain(intents) {
            draft.push(SourceEvent {
                event: event.encode_to_vec().into(),
                source: None,
            });
            draft.callers.push(caller.to_owned());
        }
        draft
    }

    pub(super) fn push(&mut self, event: SourceEvent) {
        self.bytes += event.event.len();
        self.events.push(event.event);
        self.sources.extend(event.source);
    }

    pub(super) fn has_capacity(&self, bytes: usize) -> bool {
        self.events.len() < BATCH_EVENTS_MAX && self.bytes + bytes <= BATCH_BYTES_MAX
    }
}
