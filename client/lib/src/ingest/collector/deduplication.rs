//! Keeps events with `deduplicate` out of the log if it has them already, also when the journal is
//! new.
//!
//! The ledger decides in the commit, and records a repeat as a rejection. Looking the ids up first
//! only spares the log those entries.

use std::collections::BTreeSet;

use proofline_proto::{feature::Feature, v1};
use prost::Message as _;

use super::Collector;
use crate::{
    connection::retry::CallError,
    ingest::{append_error::AppendError, lane::BATCH_EVENTS_MAX, source::SourceEvent},
};

const EVENT_ID_BYTES: usize = 16;
/// The ledger's limit for a session id.
const ID_BYTES_MAX: usize = 256;

/// How far back a ledger recognizes the events that ask for deduplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeduplicationScope {
    /// Not at all: it needs apply version 4. Only the journal recognizes a repeat.
    NeedsUpgrade,
    /// Since its upgrade to apply version 4, or since shortly before its current log began.
    Recent,
    /// Since its first entry.
    WholeHistory,
}

/// The one field of an `Event` that is read of every event.
#[derive(prost::Message)]
struct DeduplicateField {
    #[prost(bool, tag = "11")]
    deduplicate: bool,
}

impl Collector {
    /// Returns how far back the ledger recognizes event ids. Asks a node unless an append has done
    /// so.
    pub async fn deduplication_scope(&mut self) -> Result<DeduplicationScope, CallError> {
        match self.deduplication {
            Some(scope) => Ok(scope),
            None => Ok(self.find_events(Vec::new()).await?.0),
        }
    }

    /// Returns whether events have asked for deduplication, and were appended without it because
    /// the ledger needs the upgrade.
    pub fn lacks_deduplication(&self) -> bool {
        self.deduplication == Some(DeduplicationScope::NeedsUpgrade)
    }

    /// Looks up the ids of filtered events that have `deduplicate`, so that [`Self::knows`]
    /// includes the sources of those that the log has. An append does this by itself: call it to
    /// skip work for an event that will not be sent.
    pub async fn look_up(&mut self, mut events: Vec<SourceEvent>) -> Result<(), AppendError> {
        self.drop_recorded(&mut events).await.map(drop)
    }

    /// Removes the events that the log has under their id, journals their sources, and returns how
    /// many they are. A ledger that cannot deduplicate would reject the flag, so it is cleared
    /// then.
    pub(super) async fn drop_recorded(
        &mut self,
        events: &mut Vec<SourceEvent>,
    ) -> Result<usize, AppendError> {
        let flagged: Vec<_> = events
            .iter()
            .enumerate()
            .filter_map(|(position, event)| Some((position, self.flagged(event)?)))
            .collect();
        if flagged.is_empty() {
            return Ok(0);
        }

        let mut recorded = BTreeSet::new();
        for chunk in flagged.chunks(BATCH_EVENTS_MAX) {
            let names = chunk.iter().map(|(_, event)| name_of(event)).collect();

            // Boxed, so that this path does not enlarge the future of every append.
            let (scope, indexes) = match Box::pin(self.find_events(names)).await {
                Ok(found) => found,
                // The events still go into the journal, and the ledger rejects the repeats among
                // them.
                Err(CallError::GaveUp { .. }) if self.can_deduplicate() => break,
                Err(error) => return Err(error.into()),
            };

            if scope == DeduplicationScope::NeedsUpgrade {
                clear_flags(events, flagged);
                return Ok(0);
            }

            let mut sources = Vec::new();
            for ((position, _), index) in chunk.iter().zip(indexes) {
                if index != 0 {
                    recorded.insert(*position);
                    let source = events.get(*position).and_then(|event| event.source);
                    sources.extend(source.map(|source| (source, index)));
                }
            }
            if !sources.is_empty() {
                self.journal.found_in_log(&sources)?;
            }
        }

        let all = std::mem::take(events).into_iter().enumerate();
        events.extend(
            all.filter(|(position, _)| !recorded.contains(position))
                .map(|(_, event)| event),
        );
        Ok(recorded.len())
    }

    /// Returns an event that asks for deduplication, unless the journal knows it or the ledger will
    /// reject it as malformed.
    fn flagged(&self, event: &SourceEvent) -> Option<v1::Event> {
        let is_flagged = DeduplicateField::decode(&event.event[..]).ok()?.deduplicate;
        if !is_flagged || event.source.is_some_and(|source| self.knows(&source)) {
            return None;
        }

        let event = v1::Event::decode(event.event.clone()).ok()?;
        let name = name_of(&event);
        (name.event_id.len() == EVENT_ID_BYTES && name.session_id.len() <= ID_BYTES_MAX)
            .then_some(event)
    }

    fn can_deduplicate(&self) -> bool {
        self.deduplication
            .is_some_and(|scope| scope != DeduplicationScope::NeedsUpgrade)
    }

    /// Returns the entry of each event, or 0.
    pub(crate) async fn find_events(
        &mut self,
        events: Vec<v1::EventName>,
    ) -> Result<(DeduplicationScope, Vec<u64>), CallError> {
        let request = v1::FindEventsRequest {
            collector_id: self.signer.name().collector_id.clone(),
            events,
        };
        let response = self.client.send(&request).await?;

        let scope = if !Feature::EventDeduplication.is_in(response.apply_version) {
            DeduplicationScope::NeedsUpgrade
        } else if response.whole_history {
            DeduplicationScope::WholeHistory
        } else {
            DeduplicationScope::Recent
        };

        self.deduplication = Some(scope);
        Ok((scope, response.indexes))
    }
}

pub(crate) fn name_of(event: &v1::Event) -> v1::EventName {
    let session_id = event.session_id();
    v1::EventName {
        session_id: session_id.to_owned(),
        event_id: event.event_id.clone(),
    }
}

fn clear_flags(events: &mut [SourceEvent], flagged: Vec<(usize, v1::Event)>) {
    for (position, mut event) in flagged {
        event.deduplicate = false;
        if let Some(given) = events.get_mut(position) {
            given.event = event.encode_to_vec().into();
        }
    }
}
