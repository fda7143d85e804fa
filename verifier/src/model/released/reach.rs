//! The records and the money that some sessions, agents or credentials reached.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, TargetKind, event::Body};

use super::tally::{OutcomeTally, QuantityReport};
use crate::model::call;
use crate::model::quantity::{Quantities, Totals};

/// Like [`Quantities::from_body`], but every amount counts as paid.
pub(crate) fn stated_quantities(body: &Body) -> Quantities {
    match body {
        Body::ActionOutcome(outcome) => Quantities::named_by(outcome),
        other => Quantities::from_body(other),
    }
}

/// What was reached at least: it counts only the entries that were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reach {
    /// By calls that were not blocked.
    pub allowed: Totals,
    /// By blocked calls that ran.
    pub despite_block: Totals,
}

#[derive(Clone, Debug)]
struct Touch {
    agent: String,
    credential: String,
    is_despite_block: bool,
    report: QuantityReport,
}

/// The reach in a file of layout 2, from whatever events it has. Later layouts walk proven lists.
#[derive(Clone, Debug, Default)]
pub struct ReachTally {
    touches: Vec<Touch>,
    children: BTreeMap<String, BTreeSet<String>>,
}

impl ReachTally {
    /// Adds an entry. `is_despite_block` says whether it is the outcome of a blocked call.
    pub fn add(&mut self, entry: &LogEntry, is_despite_block: bool) {
        let Some(event) = &entry.event else { return };
        let session = call::session_id(entry);

        let parent = event
            .session
            .as_ref()
            .map_or("", |own| &own.parent_session_id);
        self.link(parent, session);
        if let Some(Body::SubAgentSpawned(spawned)) = &event.body {
            self.link(session, &spawned.child_session_id);
        }

        let report = QuantityReport::from_entry(entry, stated_quantities)
            .filter(|report| report.quantities != Quantities::default());
        self.touches.extend(report.map(|report| Touch {
            agent: entry.agent_id().to_owned(),
            credential: entry.credential_id().unwrap_or("").to_owned(),
            is_despite_block,
            report,
        }));
    }

    /// Returns what some subjects reached, with the sessions below those that are sessions. `None`
    /// if no subject is a session, an agent or a credential.
    pub fn reach<'a>(&self, subjects: impl IntoIterator<Item = &'a v1::Target>) -> Option<Reach> {
        let mut agents = BTreeSet::new();
        let mut credentials = BTreeSet::new();
        let mut pending = Vec::new();
        for subject in subjects {
            let id = subject.id.as_str();
            match subject.kind() {
                TargetKind::Session => pending.push(id),
                TargetKind::Agent => drop(agents.insert(id)),
                TargetKind::Credential => drop(credentials.insert(id)),
                TargetKind::AgentInstance
                | TargetKind::Server
                | TargetKind::Person
                | TargetKind::Tenant
                | TargetKind::Unspecified => (),
            }
        }

        if pending.is_empty() && agents.is_empty() && credentials.is_empty() {
            return None;
        }

        let mut sessions = BTreeSet::new();
        while let Some(session) = pending.pop() {
            if sessions.insert(session) {
                pending.extend(
                    self.children
                        .get(session)
                        .into_iter()
                        .flatten()
                        .map(String::as_str),
                );
            }
        }

        let is_theirs = |touch: &&Touch| {
            sessions.contains(touch.report.session.as_str())
                || agents.contains(touch.agent.as_str())
                || credentials.contains(touch.credential.as_str())
        };
        let mut allowed = OutcomeTally::default();
        let mut despite_block = OutcomeTally::default();
        for touch in self.touches.iter().filter(is_theirs) {
            let tally = if touch.is_despite_block {
                &mut despite_block
            } else {
                &mut allowed
            };
            tally.add_report(touch.report.clone());
        }
        Some(Reach {
            allowed: allowed.totals(),
            despite_block: despite_block.totals(),
        })
    }

    fn link(&mut self, parent: &str, child: &str) {
        if !parent.is_empty() && !child.is_empty() {
            self.children
                .entry(parent.to_owned())
                .or_default()
                .insert(child.to_owned());
        }
    }
}
