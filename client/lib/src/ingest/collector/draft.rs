//! A batch before it is signed.

use bytes::Bytes;
use proofline_proto::v1;
use prost::Message as _;

use crate::{
    SourceKey,
    ingest::{
        journal::{PendingBatch, Purpose},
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
    /// Whose share of the payload quota pays for commitments whose content is not queued.
    pub(super) caller: String,
}

impl DraftBatch {
    pub(super) fn of(event: SourceEvent) -> Self {
        let mut draft = Self::default();
        draft.push(event);
        draft
    }

    /// Creates a batch of one event.
    pub(super) fn alone(event: &v1::Event, purpose: Purpose) -> Self {
        Self { purpose, ..Self::of(SourceEvent { event: event.encode_to_vec().into(), source: None }) }
    }

    /// Creates a batch of events read from a source up to an offset.
    pub(super) fn read(events: Vec<Bytes>, position: u64) -> Self {
        let bytes = events.iter().map(Bytes::len).sum();
        Self { events, bytes, purpose: Purpose::Read(position), ..Self::default() }
    }

    /// Copies an orphaned batch, which the ledger provably never accepted.
    pub(super) fn from_pending(pending: &PendingBatch) -> Self {
        let bytes = pending.batch.events.iter().map(Bytes::len).sum();
        Self { events: pending.batch.events.clone(), bytes, sources: pending.sources.clone(), purpose: pending.purpose, ..Self::default() }
    }

    pub(super) fn for_caller(self, caller: &str) -> Self {
        Self { caller: caller.to_owned(), ..self }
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
