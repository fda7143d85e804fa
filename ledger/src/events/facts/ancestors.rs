//! The ancestors of a session, and the accesses that count for them.

use super::add;
use crate::crypto::hash::Member;
use crate::limits::SESSION_SET_MAX;
use crate::storage::fact_rows::{SessionCounts, TrackedRow};
use crate::storage::key::RowKey;
use crate::storage::sets::{self, AccessScope, Set};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// A session above the event's. Its taint and classification flow down to its descendants in any
/// case, but theirs flow up only along confirmed links.
#[derive(Debug)]
pub(super) struct Ancestor {
    pub(super) id: String,
    pub(super) key: RowKey,
    pub(super) tainted: bool,
    pub(super) classification: u64,
    /// The link to the child is confirmed: this session recorded the spawn, has the same agent, or
    /// has not started yet. Otherwise the parent is only the child's claim.
    pub(super) is_vouched: bool,
}

/// Inserts a member into the ancestors' sets along confirmed spawns, up to the first that has it.
/// Returns the remaining budget; `None` if it ran out.
pub(super) fn spread<S: Store>(
    writes: &mut WriteSet<'_, S>,
    set: Set,
    member: Member,
    ancestors: &[Ancestor],
    mut budget: usize,
) -> Result<Option<usize>, StoreFault> {
    for ancestor in ancestors.iter().take_while(|ancestor| ancestor.is_vouched) {
        if sets::touched(writes, set, &ancestor.key, member)?.is_some() {
            break;
        }
        if budget == 0 {
            return Ok(None);
        }
        budget -= 1;

        let mut counts =
            TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &ancestor.key)?;
        let (_, reach) = counts.now.counters(set);
        if *reach >= SESSION_SET_MAX {
            counts.now.overflow = true;
        } else {
            *reach = add(*reach, 1);
            sets::touch(writes, set, &ancestor.key, member, AccessScope::Below);
        }

        counts.write(writes);
    }

    Ok(Some(budget))
}

/// When a session starts after its descendants, propagates their accesses to its ancestors.
pub(super) fn reach_from_below<S: Store>(
    writes: &mut WriteSet<'_, S>,
    key: &[u8],
    ancestors: &[Ancestor],
) -> Result<(), StoreFault> {
    if ancestors.is_empty() || !writes.has(Table::SessionCounts, key)? {
        return Ok(());
    }

    for set in [
        Set::SessionResources,
        Set::SessionSystems,
        Set::SessionOutsideDevelopment,
    ] {
        for member in sets::members(writes, set, key)? {
            spread(writes, set, member, ancestors, ancestors.len())?;
        }
    }

    Ok(())
}

impl SessionCounts {
    /// Returns a set's counters: for the session alone, and including its descendants.
    pub(super) fn counters(&mut self, set: Set) -> (&mut u64, &mut u64) {
        if set == Set::SessionResources {
            (&mut self.resources, &mut self.reach_resources)
        } else if set == Set::SessionOutsideDevelopment {
            (
                &mut self.outside_development,
                &mut self.reach_outside_development,
            )
        } else {
            (&mut self.systems, &mut self.reach_systems)
        }
    }
}
