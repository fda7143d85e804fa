//! Containments: who ordered each, what it covers, and whether it is in force.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, Moment};
use proofline_proto::v1::{self, ContainmentChange, entry_core::Body};

/// Applies a change to its containment. `last_command` is the newest command before it.
///
/// Applying the same change again does nothing.
pub fn fold_containment(
    summary: &mut v1::ContainmentSummary,
    change: &v1::Containment,
    unix_ns: u64,
    last_command: Option<&v1::OperatorDecision>,
) {
    let command = last_command.filter(|command| command.index == change.cause_index);
    summary.containment_id = change.containment_id;
    summary.action = change.action;
    summary.incomplete |= change.incomplete;
    if summary.incident_id.is_empty() {
        summary.incident_id.clone_from(&change.incident_id);
    }
    for target in &change.targets {
        if !summary.targets.contains(target) {
            summary.targets.push(target.clone());
        }
    }

    match change.change() {
        ContainmentChange::Began if summary.began_unix_ns == 0 => {
            summary.began_unix_ns = unix_ns;
            summary.cause_index = change.cause_index;
            summary.reason.clone_from(&change.reason);
            summary.in_use.clone_from(&change.in_use);
            summary.order = command.cloned();
        }
        ContainmentChange::Released => {
            summary.released_by_index = change.cause_index;
            summary.release = command.cloned().or(summary.release.take());
        }
        ContainmentChange::Began | ContainmentChange::Extended | ContainmentChange::Unspecified => {
        }
    }
}

/// Returns the containment whose release ended all of them, and with them the period of their reach.
/// `None` while one is in force.
pub fn last_release<'a>(
    containments: impl IntoIterator<Item = &'a v1::ContainmentSummary>,
) -> Option<&'a v1::ContainmentSummary> {
    let last = containments
        .into_iter()
        .max_by_key(|it| (it.released_by_index == 0, it.released_by_index));
    last.filter(|it| it.released_by_index != 0)
}

/// One containment.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Containment {
    /// As a node lists it.
    pub summary: v1::ContainmentSummary,
    /// The entry that began it, if that was added.
    pub began: Option<Moment>,
    /// The entry that released it.
    pub released: Option<Moment>,
}

impl Containment {
    /// Returns whether a rule began it.
    pub fn is_by_rule(&self) -> bool {
        self.summary.order.is_none() && self.summary.reason.starts_with("rule ")
    }

    /// Returns what it was ordered for. Its other targets were only seen with that.
    pub fn subject(&self) -> Option<&v1::Target> {
        self.began.and(self.summary.targets.first())
    }
}

/// The containments of a tenant.
#[derive(Clone, Debug, Default)]
pub struct Containments {
    by_id: BTreeMap<u64, Containment>,
    last_command: Option<v1::OperatorDecision>,
}

impl Containments {
    /// Adds the next entry.
    pub fn add(&mut self, entry: &LogEntry) {
        let at = Moment::from_entry(entry);
        let command = v1::OperatorDecision::new(at.index, at.unix_ns, &entry.body);
        self.last_command = command.or(self.last_command.take());
        let Body::Containment(change) = &entry.body else {
            return;
        };

        let containment = self.by_id.entry(change.containment_id).or_default();
        fold_containment(
            &mut containment.summary,
            change,
            at.unix_ns,
            self.last_command.as_ref(),
        );
        match change.change() {
            ContainmentChange::Began => containment.began = containment.began.or(Some(at)),
            ContainmentChange::Released => containment.released = containment.released.or(Some(at)),
            ContainmentChange::Extended | ContainmentChange::Unspecified => (),
        }
    }

    /// Returns one by its id.
    pub fn get(&self, id: u64) -> Option<&Containment> {
        self.by_id.get(&id)
    }

    /// Returns those that were in force at an index or later, by id.
    pub fn since(&self, index: u64) -> impl Iterator<Item = &Containment> + Clone {
        let lasts = move |known: &&Containment| known.released.is_none_or(|at| at.index >= index);
        self.by_id.values().filter(lasts)
    }
}
