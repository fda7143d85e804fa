//! Decodes a batch's events into buffers reused from earlier batches.

use proofline_proto::{canonical::Refill as _, v1};
use prost::Message as _;

use crate::limits::EVENT_BYTES_MAX;
use crate::model::event::{self, EventRejection, ParsedEvent};
use crate::prepare::PreparedEvent;

/// Maximum event buffers kept for the next batch.
const KEPT_MAX: usize = 128;
/// The buffers are freed after this many event bytes, because each field keeps the capacity of its
/// longest value.
const READ_BYTES_MAX: usize = 4 << 20;

/// The events of the last batch.
#[derive(Debug, Default)]
pub(crate) struct EventBuffer {
    events: Vec<ParsedEvent>,
    read_bytes: usize,
}

impl EventBuffer {
    /// Returns each event if it passes the stateless checks, or its rejection.
    pub(crate) fn read(&mut self, batch: &[PreparedEvent], version: u32) -> &[ParsedEvent] {
        self.events
            .resize_with(batch.len().max(self.events.len()), || {
                Ok(v1::Event::default())
            });

        for (content, prepared) in self.events.iter_mut().zip(batch) {
            let exact = prepared.exact.as_deref().map_err(|rejected| *rejected);
            self.read_bytes += exact.map_or(0, <[u8]>::len);

            if content.is_err() {
                *content = Ok(v1::Event::default());
            }
            if let Some(rejected) = content
                .as_mut()
                .ok()
                .and_then(|event| exact.and_then(|exact| read(exact, event, version)).err())
            {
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

fn read(exact: &[u8], into: &mut v1::Event, version: u32) -> Result<(), EventRejection> {
    if exact.len() > EVENT_BYTES_MAX {
        return Err(v1::RejectionReason::Oversize.into());
    }
    // Protobuf has many encodings of one message; the ledger accepts only the canonical one,
    // without unknown fields. A field of a later apply version is unknown, as it is to the releases
    // before that version.
    if exact.is_empty() || into.refill(exact).is_none() || into.strip_later_fields(version) != 0 {
        // An oversized list takes precedence over a non-canonical encoding as the recorded reason.
        let too_long = v1::Event::decode(exact).ok().and_then(|mut event| {
            event.strip_later_fields(version);
            event::check_lists(&event).err()
        });
        return Err(too_long.unwrap_or_else(EventRejection::encoding));
    }

    event::check_lists(into)?;
    event::check(into)
}
