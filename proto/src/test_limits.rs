//! Limits of the ledger that the test kit can make small, so that a quick test gets past them.
//!
//! They belong to a thread, and new threads inherit them with the test clock. No
//! program sets them: nodes with different limits would diverge.

use std::cell::Cell;

/// Limits, each with its small value.
pub type SmallLimits = &'static [(Limit, u16)];

thread_local! {
    static SMALL_LIMITS: Cell<SmallLimits> = const { Cell::new(&[]) };
}

/// A limit, named after its constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    AgentSet,
    ContainmentTargets,
    DayCounters,
    HoldsLookedAt,
    LineageStates,
    Outbox,
    RecentEntriesInherited,
    ReportedCredentials,
    SessionList,
    SessionSet,
    SessionUses,
    SessionsAbove,
    Spawners,
    SubjectTies,
    WalkEntries,
}

impl Limit {
    /// Returns this thread's small value, or else the shipped one.
    #[inline]
    pub fn or<T: From<u16>>(self, shipped: T) -> T {
        let small = current().iter().find(|(limit, _)| *limit == self);
        small.map_or(shipped, |(_, value)| T::from(*value))
    }
}

/// Sets the limits of the calling thread.
pub fn enter_small_limits(limits: SmallLimits) {
    SMALL_LIMITS.set(limits);
}

#[inline]
pub fn current() -> SmallLimits {
    SMALL_LIMITS.get()
}
