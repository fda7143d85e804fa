//! Where the tables of layout 4 differ from those of layout 3: docs/reference/audit-tables.md.

use std::collections::BTreeSet;

use proofline_proofs::{LogEntry, Moment};

use super::{Audit, Difference};
use crate::model::call::BlockedCalls;
use crate::model::released::OutcomeTally;
use crate::model::{Quantities, Reach};

impl Audit {
    /// Adds up some entries, with the outcomes of blocked calls apart. A containment may block only
    /// the second report of a call, and layout 4 then counts all of it as blocked.
    pub(super) fn tally_reach(
        &self,
        entries: impl Iterator<Item = LogEntry>,
        blocked_outcomes: &BTreeSet<u64>,
    ) -> Reach {
        let mut tally = OutcomeTally::default();
        let (despite_block, allowed) = if !self.has(Difference::OutcomesCountOnce) {
            let mut blocked = OutcomeTally::default();
            for entry in entries {
                if blocked_outcomes.contains(&Moment::from_entry(&entry).index) {
                    blocked.add_in_layout_3(&entry);
                } else {
                    tally.add_in_layout_3(&entry);
                }
            }
            (blocked.totals(), tally.totals())
        } else {
            entries.for_each(|entry| tally.add(&entry));
            tally.partition(blocked_outcomes)
        };

        Reach {
            allowed,
            despite_block,
        }
    }

    /// Counts a later outcome in the row of a blocked call that ran.
    pub(super) fn add_later_outcome(
        &mut self,
        entry: &LogEntry,
        blocked: &BlockedCalls,
        quantities: Quantities,
    ) {
        if !self.has(Difference::OutcomesCountOnce) {
            return;
        }
        let Some(call) = blocked.run_of_outcome(entry) else {
            return;
        };

        let mut rows = self.calls.ran.iter_mut();
        if let Some(row) = rows.rfind(|row| row.call.as_ref() == Some(call)) {
            row.tally.add(entry, quantities);
        }
    }
}
