//! Selects the events which show the records and the money that contained subjects reached. Nothing
//! proves that the selection is whole.
//!
//! Only exporters of release 0.4.0 ask for it. Later ones walk proven lists.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, Dimension, TargetKind, event::Body};

use crate::crypto::hash::map_key;
use crate::index::entry_keys::ParsedEntry;
use crate::reads::completeness::list::KeyList;
use crate::storage::store::{Store, StoreFault};

/// Entries that are read for one subject, and for all together.
const SUBJECT_READS_MAX: usize = 10_000;
const READS_MAX: usize = 50_000;

/// Returns events before `end`, the newest first for each subject.
pub(super) fn of_subjects(
    store: &impl Store,
    tenant: &str,
    subjects: &[v1::Target],
    end: u64,
) -> Result<Vec<u64>, StoreFault> {
    let mut search = Search {
        store,
        tenant,
        end,
        reads_left: 0,
        found: Vec::new(),
    };
    let mut reads_left = READS_MAX;

    for subject in subjects {
        let allowed = reads_left.min(SUBJECT_READS_MAX);
        search.reads_left = allowed;
        match subject.kind() {
            TargetKind::Session => search.add_sessions(&subject.id)?,
            TargetKind::Agent => drop(search.add_events(Dimension::Agent, &subject.id)?),
            TargetKind::Credential => drop(search.add_events(Dimension::Credential, &subject.id)?),
            TargetKind::AgentInstance
            | TargetKind::Server
            | TargetKind::Person
            | TargetKind::Tenant
            | TargetKind::Unspecified => (),
        }
        reads_left -= allowed - search.reads_left;
    }
    Ok(search.found)
}

struct Search<'a, S> {
    store: &'a S,
    tenant: &'a str,
    end: u64,
    reads_left: usize,
    found: Vec<u64>,
}

impl<S: Store> Search<'_, S> {
    /// Searches a session and those below it.
    fn add_sessions(&mut self, root: &str) -> Result<(), StoreFault> {
        let mut known = BTreeSet::from([root.to_owned()]);
        let mut pending = vec![root.to_owned()];

        while let Some(session) = pending.pop() {
            let mut links = self.add_events(Dimension::Session, &session)?;
            self.read(Dimension::ParentSession, &session, |index, event| {
                links.extend(event.session.map(|child| (index, child.session_id)));
            })?;

            for (index, child) in links {
                if known.insert(child.clone()) {
                    self.found.push(index);
                    pending.push(child);
                }
            }
        }
        Ok(())
    }

    /// Adds the events of a key that report records or money. Returns those that spawn a session,
    /// each with its id.
    fn add_events(
        &mut self,
        dimension: Dimension,
        id: &str,
    ) -> Result<Vec<(u64, String)>, StoreFault> {
        let mut found = Vec::new();
        let mut spawned = Vec::new();
        self.read(dimension, id, |index, event| match event.body {
            Some(Body::ActionOutcome(outcome)) => {
                let has_accessed = outcome.accesses.iter().any(|access| access.records > 0);
                found.extend(
                    (has_accessed || outcome.records > 0 || outcome.amount_minor > 0)
                        .then_some(index),
                );
            }
            Some(Body::DataAccess(access)) if access.records > 0 => found.push(index),
            Some(Body::SubAgentSpawned(child)) => spawned.push((index, child.child_session_id)),
            _ => (),
        })?;

        self.found.extend(found);
        Ok(spawned)
    }

    fn read(
        &mut self,
        dimension: Dimension,
        id: &str,
        mut visit: impl FnMut(u64, v1::Event),
    ) -> Result<(), StoreFault> {
        let mut list = KeyList::open(self.store, map_key(dimension, self.tenant, id))?;
        for position in (0..list.position_of(self.end)?).rev().take(self.reads_left) {
            self.reads_left -= 1;
            let index = list.index(position)?;
            if let Some(event) = ParsedEntry::read(self.store, index)?.event {
                visit(index, event);
            }
        }
        Ok(())
    }
}
