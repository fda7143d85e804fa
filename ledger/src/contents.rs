//! Reads the events of a batch into the memory of those before them.

use proofline_proto::{canonical::Refill as _, v1};
use prost::Message as _;

use crate::event::{self, Content, Rejected};
use crate::limits::EVENT_BYTES_MAX;
use crate::prepare::PreparedEvent;

/// Events whose memory is kept for the next batch.
const KEPT_MAX: usize = 128;
/// Bytes of events after which that memory is given back: each field keeps the room of its longest value.
const READ_BYTES_MAX: usize = 4 << 20;

/// The events of the last batch.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    events: Vec<Content>,
    read_bytes: usize,
}

impl Contents {
    /// Returns each event if it is well-formed in itself, or why it is not.
    pub(crate) fn read(&mut self, batch: &[PreparedEvent]) -> &[Content] {
        self.events.resize_with(batch.len().max(self.events.len()), || Ok(v1::Event::default()));
        for (content, prepared) in self.events.iter_mut().zip(batch) {
            let exact = prepared.exact.as_deref().map_err(|rejected| *rejected);
            self.read_bytes += exact.map_or(0, <[u8]>::len);
            if content.is_err() {
                *content = Ok(v1::Event::default());
            }
            if let Some(rejected) = content.as_mut().ok().and_then(|event| exact.and_then(|exact| read(exact, event)).err()) {
                *content = Err(rejected);
            }
        }
        self.events.get(..batch.len()).unwrap_or_default()
    }

    /// Bounds the memory.
    pub(crate) fn trim(&mut self) {
        if self.read_bytes > READ_BYTES_MAX {
            *self = Self::default();
        }
        self.events.truncate(KEPT_MAX);
    }
}

fn read(exact: &[u8], into: &mut v1::Event) -> Result<(), Rejected> {
    if exact.len() > EVENT_BYTES_MAX {
        return Err(v1::RejectionReason::Oversize.into());
    }
    // Protobuf has many encodings of one message; the ledger takes exactly one, and no unknown fields.
    if exact.is_empty() || into.refill(exact).is_none() {
        // Entries name a list that is too long before another encoding.
        let too_long = v1::Event::decode(exact).ok().and_then(|event| event::check_lists(&event).err());
        return Err(too_long.unwrap_or_else(Rejected::encoding));
    }
    event::check_lists(into)?;
    event::check(into)
}
