//! Recent intents in decoded form, so that an outcome need not parse its intent's entry again.
//!
//! Invariant: a hit gives what the entry has. So neither a restart nor an eviction changes a result.

use std::collections::BTreeMap;

use proofline_proto::v1::{self, event::Body};

use crate::ids::EntryIndex;
use crate::model::event::is_unasked;

/// Past either limit the oldest intents are evicted. The bytes are those of the encoded events.
const INTENTS_MAX: usize = 2_048;
const BYTES_MAX: usize = 1 << 20;

/// An intent and its decision. The decision's digests of facts and rules may be missing.
#[derive(Debug)]
pub(crate) struct StoredIntent {
    pub(crate) decision: v1::Decision,
    pub(crate) action: v1::ActionIntent,
    pub(crate) token_request: Option<v1::TokenRequest>,
    pub(crate) observed_unix_ns: u64,
    pub(crate) named_purpose: String,
    pub(crate) is_unasked: bool,
}

impl StoredIntent {
    /// Returns `None` if the event is no intent.
    pub(crate) fn from_event(event: &v1::Event, decision: &v1::Decision) -> Option<Self> {
        let Some(Body::ActionIntent(action)) = &event.body else {
            return None;
        };

        let named_purpose = event.attribution.as_ref().map(|it| it.purpose_id.clone());
        Some(Self {
            decision: decision.clone(),
            action: action.clone(),
            token_request: event.token_request.clone(),
            observed_unix_ns: event.observed_unix_ns,
            named_purpose: named_purpose.unwrap_or_default(),
            is_unasked: is_unasked(event),
        })
    }

    pub(crate) fn call_position(&self) -> Option<u64> {
        self.decision.relations.as_ref()?.call_position
    }

    pub(crate) fn is_blocked(&self) -> bool {
        let is_allowed = matches!(
            self.decision.verdict(),
            v1::Verdict::Allow | v1::Verdict::Unspecified
        );
        !is_allowed && !self.decision.awaits_confirmation()
    }
}

/// Intents that have no outcome yet, each with the size of its event.
#[derive(Debug, Default)]
pub(crate) struct IntentCache {
    intents: BTreeMap<EntryIndex, (Box<StoredIntent>, usize)>,
    bytes: usize,
    /// Keeps nothing, so that a test can compare.
    pub(crate) is_off: bool,
}

impl IntentCache {
    pub(crate) fn insert(&mut self, index: EntryIndex, intent: StoredIntent, bytes: usize) {
        if self.is_off {
            return;
        }

        self.intents.insert(index, (Box::new(intent), bytes));
        self.bytes += bytes;

        while (self.bytes > BYTES_MAX || self.intents.len() > INTENTS_MAX)
            && let Some((_, (_, freed))) = self.intents.pop_first()
        {
            self.bytes -= freed;
        }
    }

    pub(crate) fn take(&mut self, index: EntryIndex) -> Option<StoredIntent> {
        let (intent, freed) = self.intents.remove(&index)?;
        self.bytes -= freed;
        Some(*intent)
    }
}
