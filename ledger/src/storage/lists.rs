//! Secondary indexes for listings: for each tenant, the ordered numbers of open rows and of closed
//! rows.
//!
//! Invariants: a listed row has exactly one position, and a page reads no more index rows from each
//! range than it returns. No verdict reads these indexes; they are derived from the entries alone.

use crate::storage::key::{self, RowKey};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Which list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ListKind {
    /// Approval requests, by the requesting intent. The value is the request's row key.
    Approvals = 1,
    /// Holds, by their number.
    Holds = 2,
    /// Containments, by number, under the tenant of the requested target.
    Containments = 3,
    /// Containments of all tenants, by number.
    ContainmentsOfAll = 4,
    /// Rejections for a sealed session, by entry, under [`session`]. From apply version 2 on.
    Rejected = 5,
    /// Approval requests whose wait ended in an earlier log, by intent. The value is the index of
    /// the entry that ended it.
    Over = 6,
    /// Loss reports, by entry, under their tenant and under `*`. The value is a
    /// `RecordedLossReport`.
    LossReports = 7,
    /// The logs that a collector has reported on, under [`session`] of its tenant and its id.
    LossReporters = 8,
    /// Sessions by ordinal, under [`session`] of their tenant and their initiator's subject. The
    /// value is the session's id.
    PersonSessions = 9,
}

/// Returns a session's scope, used in place of a tenant. It is unambiguous because ids have no
/// control characters.
pub(crate) fn session(tenant: &str, id: &str) -> String {
    format!("{tenant}\n{id}")
}

/// Which rows a listing includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListFilter {
    /// Only pending or active rows.
    Open,
    /// Also resolved or released rows.
    Everything,
}

/// Whether a row is open or closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ListState {
    Open = 0,
    Closed = 1,
}

/// A row's position in a list index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListPosition<'a> {
    pub(crate) list: ListKind,
    pub(crate) tenant: &'a str,
    pub(crate) state: ListState,
    pub(crate) number: u64,
}

impl ListPosition<'_> {
    fn range(&self) -> RowKey {
        let mut key = RowKey::new();
        key.push(self.list as u8);
        key::push_text(&mut key, self.tenant);
        key.push(self.state as u8);
        key
    }

    pub(crate) fn key(&self) -> RowKey {
        let mut key = self.range();
        key.extend(self.number.to_be_bytes());
        key
    }

    /// Inserts a row at this position.
    pub(crate) fn enter(&self, writes: &mut WriteSet<'_>, row_key: &[u8]) {
        writes.put_bytes(Table::Listed, self.key(), row_key);
    }

    /// Removes the row at this position.
    pub(crate) fn leave(&self, writes: &mut WriteSet<'_>) {
        writes.remove(Table::Listed, self.key());
    }
}

/// Returns at most `limit` numbers greater than `after` from the tenants' lists, in order, each
/// with its value.
pub(crate) fn page(
    store: &impl Store,
    list: ListKind,
    tenants: &[&str],
    wanted: ListFilter,
    after: u64,
    limit: usize,
) -> Result<Vec<(u64, Vec<u8>)>, StoreFault> {
    let states: &[ListState] = match wanted {
        ListFilter::Open => &[ListState::Open],
        ListFilter::Everything => &[ListState::Open, ListState::Closed],
    };

    let mut found = Vec::new();
    for tenant in tenants.iter().copied() {
        for state in states.iter().copied() {
            let from = ListPosition {
                list,
                tenant,
                state,
                number: after.saturating_add(1),
            };
            for row in scan::page(store, Table::Listed, &from.range(), &from.key(), limit)? {
                let number = row
                    .key
                    .last_chunk()
                    .map(|number| u64::from_be_bytes(*number));
                let damaged = || Table::Listed.damaged(&row.key);
                found.push((number.ok_or_else(damaged)?, row.value));
            }
        }
    }

    found.sort_unstable();
    found.truncate(limit);
    Ok(found)
}
