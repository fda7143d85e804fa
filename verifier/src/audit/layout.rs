//! What each layout of the tables changes: docs/reference/audit-tables.md.
//!
//! A verifier rebuilds a file's tables in the layout of that file. Code whose result depends on the
//! layout names a difference of this table, and never a number.

use proofline_proto::feature::Feature;

use super::Audit;

/// The newest version of the tables.
pub const AUDIT_LAYOUT: u32 = 6;

/// Declares [`Difference`] from a table of layouts and what each changes.
macro_rules! differences {
    ($($layout:literal => { $($(#[$doc:meta])+ $name:ident,)* })*) => {
        /// A way in which the tables differ from those of the layout before.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Difference {
            $($($(#[$doc])+ $name,)*)*
        }

        impl Difference {
            const fn layout(self) -> u32 {
                match self {
                    $($(Self::$name => $layout,)*)*
                }
            }
        }
    };
}

differences! {
    3 => {
        /// An answer belongs to the request that it names, and not to the newest for its action.
        AnswersByRequest,
        /// A later report of a call can request an approval, or use one.
        ApprovalsOfLaterReports,
        /// A relay's lost directory is a gap with a period, and not one dropped event.
        LostDirectories,
        /// Controls also take the findings of two milder rules.
        MilderRulesInControls,
        /// The amount of a failed, refused or cancelled call was not paid.
        OnlyPaymentsCount,
        /// A sample shows the outcome that says most, and not the first that is known.
        RankedOutcomes,
        /// A self-test is no call, and an allowed report is no part of a blocked one.
        SelfTestsAreNotCalls,
        /// The tables use the relations that decisions state, and the file's further lists.
        StatedRelations,
        /// A pack reconciles the logs of targets.
        TargetLogs,
    }
    4 => {
        /// A call with several outcomes counts once in a reach, and in its row.
        OutcomesCountOnce,
    }
    5 => {
        /// The fold makes each call, so a later report's denial counts.
        CallFold,
        /// A file with every event has the table of calls.
        CallsTable,
        /// A pack lists the erasures that a hold has deferred.
        ErasureRequests,
        /// A reach begins at the identities that were contained with a session, too.
        ReachOfEveryTarget,
        /// A reach ends with its release, and includes what ran despite a block.
        ReachPeriods,
        /// A pack lists the retention, approvers and collectors in force.
        SettingsTable,
    }
    6 => {
        /// A pack lists who approved a call for which group.
        ApproversTable,
        /// A request whose call ran while it was held no longer waits, and its approval is used.
        EndedRequests,
        /// A reach is a lower bound if the ledger may have rejected a report of its sessions.
        RejectionsInReach,
        /// The evidence for a control counts the blocked calls that a target saw run.
        TargetRunsInControls,
        /// The gap of unasked calls says that it includes those without a verdict.
        UndecidedCallsInGaps,
        /// A call is one row however often it was asked for, and the sample is drawn from these rows.
        WholeCalls,
    }
}

impl Audit {
    /// Returns the layout of its tables. A draft, which has layout 0, gets the newest that every verifier
    /// of its ledger's apply version reads.
    pub fn layout(&self) -> u32 {
        match self.scope.layout {
            0 if Feature::WholeCallTables.is_in(self.apply_version) => AUDIT_LAYOUT,
            0 => Difference::CallFold.layout(),
            layout => layout,
        }
    }

    /// Returns whether its layout has a difference.
    pub(crate) fn has(&self, difference: Difference) -> bool {
        self.layout() >= difference.layout()
    }
}
