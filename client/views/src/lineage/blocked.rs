//! Tells the targets that agents reached from those that they only tried to reach.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{Dimension, OutcomeStatus, event::Body};
use proofline_verifier::{EntryKeys, LogEntry};

use crate::{
    action::{has_run, is_blocked},
    entry::session_of,
};

const TARGETS: [Dimension; 4] = [
    Dimension::Resource,
    Dimension::System,
    Dimension::Server,
    Dimension::Tool,
];

type TargetKey = (Dimension, String);

/// The attempts in some entries, which may come in any order.
#[derive(Debug, Default)]
pub struct Attempts {
    /// By session and event id.
    calls: BTreeMap<(String, Vec<u8>), Attempt>,
    /// What other events report as accessed, and as refused.
    accessed: BTreeSet<TargetKey>,
    refused: BTreeSet<TargetKey>,
}

#[derive(Debug, Default)]
struct Attempt {
    targets: Vec<TargetKey>,
    is_blocked: bool,
    /// An outcome says that it ran, whatever its verdict was.
    has_run: bool,
}

impl Attempts {
    pub(super) fn add(&mut self, entry: &LogEntry, keys: &EntryKeys) {
        let Some(event) = &entry.event else { return };
        let targets = keys
            .carried
            .iter()
            .filter(|key| TARGETS.contains(&key.dimension))
            .map(|key| (key.dimension, key.value.clone()));
        let id = |event_id: &Vec<u8>| (session_of(entry).to_owned(), event_id.clone());

        match &event.body {
            Some(Body::ActionIntent(_)) => {
                let call = self.calls.entry(id(&event.event_id)).or_default();
                call.targets.extend(targets);
                call.is_blocked |= is_blocked(entry);
            }
            Some(Body::ActionOutcome(outcome)) => {
                let call = self.calls.entry(id(&outcome.intent_event_id)).or_default();
                call.is_blocked |= outcome.status() == OutcomeStatus::Denied;
                call.has_run |= has_run(outcome);

                if outcome.status() == OutcomeStatus::Denied {
                    self.refused.extend(targets);
                } else {
                    self.accessed.extend(targets);
                }
            }
            Some(Body::DataAccess(access)) if access.status() == OutcomeStatus::Denied => {
                self.refused.extend(targets)
            }
            // These report what has happened, so their verdict stopped nothing.
            Some(Body::DataAccess(_) | Body::MemoryAccess(_) | Body::CredentialUsed(_)) => {
                self.accessed.extend(targets)
            }
            _ => {}
        }
    }

    /// Returns the resources, systems, servers and tools of which every attempt was denied, or is
    /// still waiting.
    pub fn blocked(&self) -> BTreeMap<Dimension, BTreeSet<String>> {
        let targets = |is_stopped: bool| {
            self.calls
                .values()
                .filter(move |call| (call.is_blocked && !call.has_run) == is_stopped)
                .flat_map(|call| &call.targets)
        };
        let reached: BTreeSet<_> = targets(false).chain(&self.accessed).collect();

        let mut blocked = BTreeMap::<_, BTreeSet<_>>::new();
        for (dimension, value) in targets(true)
            .chain(&self.refused)
            .filter(|key| !reached.contains(key))
        {
            blocked.entry(*dimension).or_default().insert(value.clone());
        }
        blocked
    }
}
