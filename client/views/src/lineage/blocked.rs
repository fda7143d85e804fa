//! Tells the targets that agents reached from those that they only tried to reach.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{Dimension, OutcomeStatus, event::Body};
use proofline_verifier::{EntryKeys, LogEntry, model::fold::Calls};

use crate::action::Reach;

const TARGETS: [Dimension; 4] = [
    Dimension::Resource,
    Dimension::System,
    Dimension::Server,
    Dimension::Tool,
];

type TargetKey = (Dimension, String);

/// The attempts in some entries, which may come in any order.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// What each intent names, by entry.
    asked: BTreeMap<u64, Vec<TargetKey>>,
    /// What other events report as accessed, and as refused.
    accessed: BTreeSet<TargetKey>,
    refused: BTreeSet<TargetKey>,
}

impl Attempts {
    pub(super) fn add(&mut self, entry: &LogEntry, keys: &EntryKeys) {
        let Some(event) = &entry.event else { return };
        let targets = keys
            .carried
            .iter()
            .filter(|key| TARGETS.contains(&key.dimension))
            .map(|key| (key.dimension, key.value.clone()));

        match &event.body {
            Some(Body::ActionIntent(_)) => {
                drop(self.asked.insert(entry.index.0, targets.collect()))
            }
            Some(Body::ActionOutcome(outcome)) if outcome.status() == OutcomeStatus::Denied => {
                self.refused.extend(targets)
            }
            Some(Body::ActionOutcome(_)) => self.accessed.extend(targets),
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
    pub(super) fn blocked(&self, calls: &Calls) -> BTreeMap<Dimension, BTreeSet<String>> {
        let calls = calls.whole();
        let targets = |is_stopped: bool| {
            calls
                .iter()
                .filter(move |it| (Reach::from_call(it) == Reach::Blocked) == is_stopped)
                .flat_map(|it| &it.reports)
                .flat_map(|it| self.asked.get(&it.index).into_iter().flatten())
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
