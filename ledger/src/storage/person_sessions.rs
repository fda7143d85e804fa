//! Lists each person's sessions by their ordinals.
//!
//! Invariant: from one ordinal on, every session that has an initiator is listed.

use std::ops::Range;

use crate::storage::lists::{self, ListKind, ListPosition, ListState};
use crate::storage::prefixes::Set;
use crate::storage::row::{self, SessionRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

const LISTED_FROM: [u8; 1] = [Set::PersonSessionsFrom as u8];

/// Lists a session whose binding is new, or has changed. `complete_from` is the first ordinal that no earlier entry gave out.
pub(crate) fn enter(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    id: &str,
    binding: &SessionRow,
    complete_from: u64,
) -> Result<(), StoreFault> {
    if !writes.has(Table::Members, &LISTED_FROM)? {
        writes.put(Table::Members, LISTED_FROM, &complete_from);
    }

    if let Some(person) = &binding.initiator {
        position(&lists::session(tenant, &person.subject), binding.ordinal)
            .enter(writes, id.as_bytes());
    }
    Ok(())
}

/// Returns the ordinal from which sessions are listed; `None` before the first.
pub(crate) fn listed_from(store: &impl Store) -> Result<Option<u64>, StoreFault> {
    row::read(store, Table::Members, &LISTED_FROM)
}

/// Returns the ordinals and ids of the newest `limit` sessions of some subjects, of any issuer.
pub(crate) fn newest(
    store: &impl Store,
    tenant: &str,
    subjects: &[String],
    ordinals: Range<u64>,
    limit: usize,
) -> Result<Vec<(u64, String)>, StoreFault> {
    let mut found = Vec::new();
    for subject in subjects {
        let scope = lists::session(tenant, subject);
        let [from, to] =
            [ordinals.start, ordinals.end].map(|ordinal| position(&scope, ordinal).key());

        for row in store.scan(
            Table::Listed,
            KeyRange {
                from: &from,
                to: &to,
            },
            Direction::Descending,
            limit,
        )? {
            let ordinal = row.key.last_chunk().copied().map(u64::from_be_bytes);
            let listed = ordinal.zip(String::from_utf8(row.value).ok());
            found.push(listed.ok_or_else(|| Table::Listed.damaged(&row.key))?);
        }
    }

    found.sort_unstable_by(|one, other| other.cmp(one));
    found.dedup();
    found.truncate(limit);
    Ok(found)
}

fn position(scope: &str, ordinal: u64) -> ListPosition<'_> {
    ListPosition {
        list: ListKind::PersonSessions,
        tenant: scope,
        state: ListState::Open,
        number: ordinal,
    }
}
