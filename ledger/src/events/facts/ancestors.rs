//! The ancestors of a session, and the accesses that count for them.

use super::add;
use crate::crypto::hash::Member;
use crate::limits::session_set_max;
use crate::storage::fact_rows::{SessionCounts, TrackedRow};
use crate::storage::key::RowKey;
use crate::storage::sets::{self, AccessScope, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// A session above the event's. Its taint and classification flow down to its descendants in any
/// case, but theirs flow up only along confirmed links.
#[derive(Debug)]
pub(super) struct Ancestor {
    pub(super) id: String,
    pub(super) key: RowKey,
    /// See [`crate::storage::session_scope`].
    pub(super) scope: RowKey,
    /// See [`SessionCounts::overcounts`].
    pub(super) overcounts: bool,
    pub(super) tainted: bool,
    pub(super) classification: u64,
    /// The link to the child is confirmed: this session recorded the spawn, has the same agent, or
    /// has not started yet. Otherwise the parent is only the child's claim.
    pub(super) is_vouched: bool,
}

/// Inserts a member into the ancestors' sets along confirmed spawns, up to the first that has it.
/// `overcounts` is that of the session below them. Returns the remaining budget; `None` if it ran
/// out.
pub(super) fn spread(
    writes: &mut WriteSet<'_>,
    set: Set,
    member: Member,
    (ancestors, overcounts): (&[Ancestor], bool),
    mut budget: usize,
) -> Result<Option<usize>, StoreFault> {
    for ancestor in ancestors.iter().take_while(|ancestor| ancestor.is_vouched) {
        if sets::touched(writes, set, &ancestor.scope, member)?.is_some() {
            break;
        }
        if budget == 0 {
            return Ok(None);
        }
        budget -= 1;

        let mut counts =
            TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &ancestor.key)?;
        counts.now.overcounts |= overcounts;
        let (_, reach) = counts.now.counters(set);
        if *reach >= session_set_max() {
            counts.now.overflow = true;
        } else {
            *reach = add(*reach, 1);
            sets::touch(writes, set, &ancestor.scope, member, AccessScope::Below);
        }

        counts.write(writes);
    }

    Ok(Some(budget))
}

/// When a session starts after its descendants, propagates their accesses to its ancestors.
pub(super) fn reach_from_below(
    writes: &mut WriteSet<'_>,
    scope: &[u8],
    counts: &SessionCounts,
    ancestors: &[Ancestor],
) -> Result<(), StoreFault> {
    for (set, reach) in [
        (Set::SessionResources, counts.reach_resources),
        (Set::SessionSystems, counts.reach_systems),
        (
            Set::SessionOutsideDevelopment,
            counts.reach_outside_development,
        ),
    ] {
        if reach == 0 {
            continue;
        }

        let members = sets::members(writes, set, scope)?;
        for member in &members {
            let above = (ancestors, counts.overcounts);
            spread(writes, set, *member, above, ancestors.len())?;
        }

        let forgotten = reach.saturating_sub(members.len() as u64);
        if counts.overcounts && forgotten > 0 {
            overcount(writes, set, ancestors, forgotten)?;
        }
    }

    Ok(())
}

/// Adds to the reach of the confirmed ancestors, for members that cannot be named.
fn overcount(
    writes: &mut WriteSet<'_>,
    set: Set,
    ancestors: &[Ancestor],
    members: u64,
) -> Result<(), StoreFault> {
    for ancestor in ancestors.iter().take_while(|ancestor| ancestor.is_vouched) {
        let mut counts =
            TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &ancestor.key)?;
        let (_, reach) = counts.now.counters(set);
        *reach = add(*reach, members).min(session_set_max());
        counts.now.overcounts = true;
        counts.now.overflow = true;
        counts.write(writes);
    }
    Ok(())
}

/// Notes that a member did not fit into a set of a session, or into the event's budget.
///
/// After sets were forgotten, old members use up the room that this one would have had. So it is
/// still counted.
pub(super) fn overflow(
    writes: &mut WriteSet<'_>,
    set: Set,
    counts: &mut SessionCounts,
    ancestors: &[Ancestor],
) -> Result<(), StoreFault> {
    counts.overflow = true;

    let mut confirmed = ancestors.iter().take_while(|it| it.is_vouched);
    counts.overcounts |= confirmed.any(|ancestor| ancestor.overcounts);
    if !counts.overcounts {
        return Ok(());
    }

    let (own, reach) = counts.counters(set);
    for counter in [own, reach] {
        *counter = add(*counter, 1).min(session_set_max());
    }
    overcount(writes, set, ancestors, 1)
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
