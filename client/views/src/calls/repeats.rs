//! Counts the rows that may only repeat another: reports from after the fact that nothing links to a
//! call of the same tool, which was asked for at that time in the same conversation.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, RandomState},
};

use super::row::CallRow;
use crate::clock::SECOND_NS;

/// Two reporters see one call within this time.
const SAME_CALL_WITHIN_NS: u64 = 60 * SECOND_NS;

/// A conversation and a tool are kept as one hash.
#[derive(Default)]
pub(super) struct RepeatCounter {
    hasher: RandomState,
    /// With the time of the last attempt, and the entry.
    asked: BTreeSet<(u64, u64, u64)>,
    /// With the time.
    unasked: Vec<(u64, u64)>,
}

impl RepeatCounter {
    pub(super) fn add(&mut self, row: &CallRow) {
        let (conversation, tool) = (row.session.split('/').next(), row.tool.rsplit('/').next());
        let name = self.hasher.hash_one((conversation, tool));

        let reports = &row.call.reports;
        if reports.iter().all(|it| it.is_unasked) {
            self.unasked.push((name, row.happened_unix_ns.0));
        } else if !reports.iter().any(|it| it.is_unasked) {
            let last = row.call.first_reports().last();
            let last = last.map_or(0, |it| it.happened_unix_ns());
            self.asked.insert((name, last, row.index.0));
        }
    }

    pub(super) fn finish(mut self) -> u64 {
        let take_match = |(name, at): (u64, u64)| {
            let near = (name, at.saturating_sub(SAME_CALL_WITHIN_NS), 0)
                ..(name, at.saturating_add(SAME_CALL_WITHIN_NS), 0);
            let found = *self.asked.range(near).next()?;
            self.asked.take(&found)
        };
        self.unasked.into_iter().filter_map(take_match).count() as u64
    }
}

/// Returns how many of the rows may only repeat another.
pub fn possible_repeats(rows: &[CallRow]) -> u64 {
    let mut counter = RepeatCounter::default();
    rows.iter().for_each(|row| counter.add(row));
    counter.finish()
}
