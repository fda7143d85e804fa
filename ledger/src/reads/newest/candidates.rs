//! Finds the sessions that may match a filter from the lists of keys, newest first, without looking
//! at the others.
//!
//! It walks the listed entries backwards. A session is final once the walk has passed its first
//! entry: any newer session begins later, so all its entries were seen. Invariant: no matching
//! session is skipped. Where the lists cannot ensure that, the caller scans.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proofline_proto::v1::{self, Dimension, EntryKind, Verdict};

use super::indexes;
use crate::crypto::hash::map_key;
use crate::events::denials::BUILT_IN_DENIALS;
use crate::ids::TreeSize;
use crate::index::entry_keys::ParsedEntry;
use crate::index::entry_kinds::kinds_from;
use crate::reads::completeness::{KeyIndex, KeyList};
use crate::reads::session_proof::{SessionAt, session_at};
use crate::storage::store::{Store, StoreFault};

/// The work of one page, in entries read.
const WORK_MAX: u64 = 60_000;
/// What finding a session costs in that unit.
const WORK_PER_SESSION: u64 = 20;
/// The newest entries of a found session, which the walk then need not read.
const SKIPPED_MAX: u64 = 4_096;

pub(super) enum Candidate {
    Session(Box<SessionAt>),
    /// No older session matches.
    End,
    /// The lists do not tell, or it would take too long.
    Unknown,
}

pub(super) struct Candidates<'a, S> {
    store: &'a S,
    tenant: &'a str,
    size: TreeSize,
    /// The verdict that an entry needs, if the lists are those of a verdict.
    verdict: i32,
    /// The entries that no list has yet.
    unindexed: Range<u64>,
    /// Each list, with the number of its positions that are still to be walked.
    lists: Vec<(KeyList<'a, S>, u64)>,
    /// The lists lack entries before this one.
    complete_from: u64,
    /// By ordinal: the sessions before the cursor that were found and not returned.
    found: BTreeMap<u64, SessionAt>,
    before: u64,
    skipped: BTreeSet<u64>,
    work: u64,
}

impl<'a, S: Store> Candidates<'a, S> {
    /// Chooses the condition with the fewest entries. Returns `None` if no condition has a list.
    pub(super) fn open(
        store: &'a S,
        tenant: &'a str,
        filter: &v1::SessionFilter,
        before: u64,
        size: TreeSize,
    ) -> Result<Option<Self>, StoreFault> {
        let keys = [
            (Dimension::Tool, &filter.tool),
            (Dimension::Resource, &filter.resource),
            (Dimension::Agent, &filter.agent_id),
        ];
        let mut choices: Vec<_> = keys
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(dimension, value)| (0, vec![(dimension, value.as_str())]))
            .collect();
        if !matches!(filter.verdict(), Verdict::Unspecified | Verdict::Allow) {
            // Such a verdict comes with a finding.
            let built_in = BUILT_IN_DENIALS
                .into_iter()
                .map(|rule| (Dimension::Rule, rule));
            choices.push((
                filter.verdict,
                built_in
                    .chain([(Dimension::Kind, EntryKind::Finding.label())])
                    .collect(),
            ));
        }

        let indexed = KeyIndex::open(store)?.size().min(size);
        let mut best: Option<((bool, u64), Self)> = None;
        for (verdict, keys) in choices {
            let mut lists = Vec::new();
            for (dimension, value) in keys {
                let mut list = KeyList::open(store, map_key(dimension, tenant, value))?;
                let count = list.position_of(indexed.0)?;
                lists.push((list, count));
            }

            // Lists that are complete for the whole log are preferred to any that are not.
            let listed_from = if verdict == 0 { 0 } else { kinds_from(store)? };
            let complete_from = if listed_from > size.start().0 {
                listed_from
            } else {
                0
            };
            let cost = (
                complete_from > 0,
                lists.iter().map(|(_, count)| count).sum(),
            );
            if complete_from < size.0 && best.as_ref().is_none_or(|(least, _)| cost < *least) {
                let candidates = Self {
                    store,
                    tenant,
                    size,
                    verdict,
                    unindexed: indexed.0..size.0,
                    lists,
                    complete_from,
                    found: BTreeMap::new(),
                    before,
                    skipped: BTreeSet::new(),
                    work: 0,
                };
                best = Some((cost, candidates));
            }
        }

        Ok(best.map(|(_, candidates)| candidates))
    }

    /// Returns the newest session that was not returned yet.
    pub(super) fn next(&mut self) -> Result<Candidate, StoreFault> {
        loop {
            let index = self.peek()?.filter(|index| *index >= self.complete_from);
            let seen_from = index.map_or(self.complete_from, |index| index + 1);
            if let Some(newest) = self
                .found
                .last_entry()
                .filter(|newest| newest.get().binding.first_index >= seen_from)
            {
                self.before = *newest.key();
                return Ok(Candidate::Session(Box::new(newest.remove())));
            }

            match index {
                None if self.complete_from == 0 => return Ok(Candidate::End),
                Some(index) if self.work < WORK_MAX => self.visit(index)?,
                _ => return Ok(Candidate::Unknown),
            }
        }
    }

    /// Returns the newest entry that the walk has not visited.
    fn peek(&mut self) -> Result<Option<u64>, StoreFault> {
        let mut newest = self.unindexed.clone().next_back();
        for (list, left) in &mut self.lists {
            newest = newest.max(
                left.checked_sub(1)
                    .map(|last| list.index(last))
                    .transpose()?,
            );
        }
        Ok(newest)
    }

    fn visit(&mut self, index: u64) -> Result<(), StoreFault> {
        self.unindexed.end = self.unindexed.end.min(index);
        for (list, left) in self.lists.iter_mut().filter(|(_, left)| *left > 0) {
            *left -= u64::from(list.index(*left - 1)? == index);
        }

        let is_known = self.skipped.remove(&index);
        if is_known {
            return Ok(());
        }

        self.work += 1;
        let core = ParsedEntry::read(self.store, index)?.core;
        let has_verdict = self.verdict == 0
            || core
                .decision
                .is_some_and(|decision| decision.verdict == self.verdict);
        let Some(in_session) = core
            .session
            .filter(|in_session| has_verdict && in_session.tenant_id == self.tenant)
        else {
            return Ok(());
        };
        let Some(session) = session_at(self.store, self.tenant, &in_session.session_id, self.size)?
        else {
            return Ok(());
        };
        self.work += WORK_PER_SESSION;

        // The session's earlier entries would only lead to it again, so the walk skips them.
        let end = in_session.position.min(session.size);
        let earlier = indexes(
            self.store,
            &session,
            end.saturating_sub(SKIPPED_MAX),
            end.min(SKIPPED_MAX),
        )?;
        self.skipped.split_off(&index);
        self.skipped.extend(
            earlier
                .map(|index| index.0)
                .inspect(|index| self.work += u64::from(index % 16 == 0)),
        );

        if session.binding.ordinal < self.before {
            self.found.insert(session.binding.ordinal, session);
        }
        Ok(())
    }
}
