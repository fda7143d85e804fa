//! Counts how often each key was reached, and how often that was only tried.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{self, Dimension, OutcomeStatus, event::Body};
use proofline_verifier::{
    EntryKeys, LogEntry,
    model::{call, fold::WholeCalls},
};

use crate::action::{Reach, is_action};

pub type Usage = BTreeMap<Dimension, BTreeMap<String, KeyUsage>>;

/// The calls and other accesses that name a key, and its highest classification. Orders by severity.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyUsage {
    pub classification: v1::Classification,
    pub reached: u64,
    pub blocked: u64,
}

/// A call counts once for each key that any of its entries has.
pub(super) fn count<'a>(entries: impl Iterator<Item = &'a LogEntry>, calls: &WholeCalls) -> Usage {
    let mut usage = Usage::new();
    let mut counted = BTreeSet::new();
    for entry in entries {
        let Some(body) = call::event_body(entry) else {
            continue;
        };
        let call = calls.containing(entry.index.0);
        let unit = call.and_then(|it| it.first).unwrap_or(entry.index.0);
        let (resources, is_refused) = match body {
            Body::ActionIntent(intent) => (Vec::from_iter(&intent.resources), false),
            Body::ActionOutcome(outcome) => (
                Vec::from_iter(outcome.accesses.iter().flat_map(|it| &it.resource)),
                false,
            ),
            Body::DataAccess(access) => (
                Vec::from_iter(&access.resource),
                access.status() == OutcomeStatus::Denied,
            ),
            _ => (Vec::new(), false),
        };

        // Any other event reports what has happened, so its verdict stopped nothing.
        let is_blocked = call.map_or(is_refused, |it| Reach::from_call(it) == Reach::Blocked);
        for key in EntryKeys::from_entry(entry).carried {
            let used = usage
                .entry(key.dimension)
                .or_default()
                .entry(key.value.clone())
                .or_default();
            let own = resources.iter().filter(|it| it.uri == key.value);
            used.classification = own
                .map(|it| it.classification())
                .fold(used.classification, Ord::max);

            if (call.is_some() || is_action(entry)) && counted.insert((unit, key)) {
                *if is_blocked {
                    &mut used.blocked
                } else {
                    &mut used.reached
                } += 1;
            }
        }
    }
    usage
}
