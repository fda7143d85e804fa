//! The texts that were searched lately, parsed. Otherwise each call with a target would decrypt and
//! parse all that its tree remembers.

use std::{collections::BTreeMap, sync::Arc};

use proofline_client::RecordId;
use proofline_tools::{SearchableText, SessionText};

use super::TextSource;

/// Counted in the bytes of their records. Parsed, they take about twice as much.
const BYTES_MAX: u64 = 32 << 20;

/// A text of a tree, and where it came from.
#[derive(Debug)]
pub(crate) struct RememberedText {
    pub(crate) searchable: SearchableText,
    pub(crate) source: TextSource,
}

impl RememberedText {
    pub(crate) fn new(text: SessionText, source: TextSource) -> Arc<Self> {
        Arc::new(Self {
            searchable: text.into(),
            source,
        })
    }
}

/// By the id of their record, with its size. The oldest records make room.
#[derive(Debug, Default)]
pub(super) struct ParsedTexts {
    texts: BTreeMap<u64, (Arc<RememberedText>, u64)>,
    bytes: u64,
}

impl ParsedTexts {
    pub(super) fn get(&self, id: RecordId) -> Option<Arc<RememberedText>> {
        self.texts.get(&id.0).map(|(text, _)| Arc::clone(text))
    }

    pub(super) fn insert(&mut self, id: RecordId, text: Arc<RememberedText>, bytes: u64) {
        self.remove(id);
        self.texts.insert(id.0, (text, bytes));
        self.bytes += bytes;

        while self.bytes > BYTES_MAX
            && let Some((_, (_, bytes))) = self.texts.pop_first()
        {
            self.bytes -= bytes;
        }
    }

    pub(super) fn remove(&mut self, id: RecordId) {
        if let Some((_, bytes)) = self.texts.remove(&id.0) {
            self.bytes -= bytes;
        }
    }
}
