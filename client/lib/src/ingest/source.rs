//! Source keys, which deduplicate events when a source is read again.

use bytes::Bytes;

/// An idempotency key: identifies the source item that an event was made from. The journal keeps it
/// for its whole lifetime.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("{}", hex::encode(_0))]
pub struct SourceKey([u8; Self::BYTES]);

impl SourceKey {
    pub(crate) const BYTES: usize = 32;

    /// Derives a key from the parts that identify an item in its source; `kind` separates different
    /// kinds of sources.
    pub fn new(kind: &str, parts: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("proofline/v1 source key");
        for part in [kind.as_bytes()].iter().chain(parts) {
            hasher
                .update(&(part.len() as u64).to_be_bytes())
                .update(part);
        }
        Self(hasher.finalize().into())
    }

    pub(crate) fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    pub(crate) fn to_vec(self) -> Vec<u8> {
        self.0.to_vec()
    }
}

/// An event to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceEvent {
    /// Exact bytes of the `Event`, in the canonical encoding.
    pub event: Bytes,
    /// The key for deduplication. An event without one is appended every time.
    pub source: Option<SourceKey>,
}

impl SourceEvent {
    /// Wraps an event without a source key.
    pub fn once(event: &proofline_proto::v1::Event) -> Self {
        Self {
            event: prost::Message::encode_to_vec(event).into(),
            source: None,
        }
    }

    /// Wraps an event from a source that may be read again.
    pub fn read_from(source: SourceKey, event: &proofline_proto::v1::Event) -> Self {
        Self {
            source: Some(source),
            ..Self::once(event)
        }
    }
}
