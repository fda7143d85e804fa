//! Where the tables of layout 4 differ from those of layout 3: docs/reference/audit-tables.md.

use proofline_proofs::LogEntry;

use super::Audit;
use crate::model::call::BlockedCalls;
use crate::model::{Quantities, QuantityTally};

impl Audit {
    /// Returns whether the layout counts each outcome of a call by itself.
    fn is_before_layout_4(&self) -> bool {
        matches!(self.scope.layout, 1..=3)
    }

    /// Returns how the layout adds an entry to a reach.
    pub(super) fn reach_counter(&self) -> fn(&mut QuantityTally, &LogEntry) {
        if self.is_before_layout_4() {
            QuantityTally::add_in_layout_3
        } else {
            QuantityTally::add
        }
    }

    /// Counts a later outcome in the row of a blocked call that ran.
    pub(super) fn add_later_outcome(
        &mut self,
        entry: &LogEntry,
        blocked: &BlockedCalls,
        quantities: Quantities,
    ) {
        if self.is_before_layout_4() {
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
