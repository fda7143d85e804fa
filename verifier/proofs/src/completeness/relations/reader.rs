//! Reads lists, and keeps account of the parts that are not proven.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proofline_proto::logs;

use super::lists::ProvenLists;
use crate::completeness::key::EntryKey;
use crate::completeness::links::{CallPart, link_key, outcomes_key};

/// A part of a list, within one log, that was needed and is not proven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingList {
    /// The key of the list.
    pub key: EntryKey,
    /// The indexes that are needed.
    pub window: Range<u64>,
    /// What it was read for.
    pub subject: EntryKey,
    /// It is only needed for outcomes, which the other missing lists may bring too.
    pub is_for_outcomes: bool,
    /// Its session began in a later log, so a result can do without it.
    pub is_optional: bool,
}

/// Reads proven lists.
#[derive(Debug)]
pub struct ListReader<'a> {
    pub(super) lists: &'a ProvenLists,
    /// What the reads so far have lacked.
    pub missing: Vec<MissingList>,
    /// The first lost entries of logs that may have belonged to those reads.
    pub(super) losses: BTreeSet<u64>,
}

impl<'a> ListReader<'a> {
    /// Starts with nothing missing.
    pub fn new(lists: &'a ProvenLists) -> Self {
        Self {
            lists,
            missing: Vec::new(),
            losses: BTreeSet::new(),
        }
    }

    /// Returns the known indexes of a list in a window, for a session or another subject.
    pub fn read(&mut self, subject: &EntryKey, key: &EntryKey, window: Range<u64>) -> Vec<u64> {
        self.require(subject, key, &window);
        self.lists.indexes(key, window).collect()
    }

    /// Notes the parts of a window in which a list is not proven.
    pub(super) fn require(&mut self, subject: &EntryKey, key: &EntryKey, window: &Range<u64>) {
        let first_log = self.lists.first_log_of(subject);
        let losses = self
            .lists
            .losses
            .iter()
            .filter(|lost| window.contains(lost) && logs::log_of(**lost) >= first_log);
        self.losses.extend(losses);

        for gap in self.lists.gaps(key, window.clone()) {
            for log in logs::log_of(gap.start)..=logs::log_of(gap.end - 1) {
                self.missing.push(MissingList {
                    key: key.clone(),
                    window: overlap(&gap, &(logs::first(log)..logs::first(log + 1))),
                    subject: subject.clone(),
                    is_for_outcomes: false,
                    is_optional: log < first_log,
                });
            }
        }
    }

    /// Returns the outcomes in a window of some calls of one session. `calls` has the event id of
    /// each report, with the first report of its call. From apply version 7, the lists must have a
    /// report of each call: it names the key of the outcomes.
    pub fn outcomes(
        &mut self,
        session: &EntryKey,
        calls: &[(&[u8], u64)],
        window: Range<u64>,
    ) -> Vec<u64> {
        let (missing_before, losses_before) = (self.missing.len(), self.losses.clone());
        let firsts: BTreeSet<_> = calls.iter().map(|(_, first)| *first).collect();
        let candidates = self.outcome_candidates(session, &firsts, window.clone());
        for missing in self.missing.iter_mut().skip(missing_before) {
            missing.is_for_outcomes = true;
        }

        // An outcome that the ledger did not match may name any report of its call.
        let lists = self.lists;
        let parts = candidates.iter().filter_map(|index| {
            let event = lists
                .event(*index)
                .filter(|event| *event.session == *session)?;
            Some((*index, event.call.as_ref()?))
        });
        let mut reports: BTreeMap<_, _> = calls.iter().copied().collect();
        for (_, part) in parts.clone() {
            if let CallPart::Report { first, event_id } = part
                && firsts.contains(first)
            {
                reports.insert(event_id, *first);
            }
        }

        let call_of = |part: &CallPart| match part {
            CallPart::Report { .. } => None,
            CallPart::End { first } => firsts.get(first).copied(),
            CallPart::UnmatchedEnd { intent_event_id } => {
                reports.get(intent_event_id.as_slice()).copied()
            }
        };
        let (outcomes, ended): (Vec<_>, BTreeSet<_>) = parts
            .filter_map(|(index, part)| Some((index, call_of(part)?)))
            .unzip();

        // A loss matters only to a call that still lacks its outcome.
        self.losses = losses_before;
        if let Some(open) = firsts.difference(&ended).next() {
            self.losses.extend(
                lists
                    .losses
                    .iter()
                    .filter(|lost| (*open..window.end).contains(lost)),
            );
        }
        outcomes
    }

    /// Where the session's own list is not known, link keys stand in for it.
    fn outcome_candidates(
        &mut self,
        session: &EntryKey,
        firsts: &BTreeSet<u64>,
        window: Range<u64>,
    ) -> BTreeSet<u64> {
        let links_from = self.lists.links_from();
        let keys: BTreeSet<_> = firsts
            .iter()
            .map(|first| outcomes_key(session, *first, self.lists.call_position(*first)))
            .collect();
        let mut found: BTreeSet<_> = self.lists.indexes(session, window.clone()).collect();

        for gap in self.lists.gaps(session, window.clone()) {
            let linked = overlap(&gap, &(links_from..u64::MAX));
            for key in &keys {
                found.extend(self.read(session, key, linked.clone()));
            }
            if session.value.is_empty() {
                continue;
            }

            let unmatched = self.read(session, &link_key("unmatched", session), linked);
            let whole = unmatched
                .last()
                .map_or(overlap(&gap, &(0..links_from)), |last| window.start..*last);
            found.extend(self.read(session, session, whole));
            found.extend(unmatched);
        }
        found
    }
}

/// Returns the indexes that are in both windows.
pub(super) fn overlap(one: &Range<u64>, other: &Range<u64>) -> Range<u64> {
    let start = one.start.max(other.start);
    start..one.end.min(other.end).max(start)
}
