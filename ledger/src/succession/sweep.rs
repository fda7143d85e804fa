//! Garbage collection of earlier logs' unreferenced entries and their index rows.
//!
//! Invariant: no decision depends on whether such a row still exists. References to an old entry
//! can end, but new ones are never created.

use proofline_proto::{logs, v1::entry_core::Body};
use prost::Message as _;

use crate::events::facts::calls::CallsRow;
use crate::ids::EntryIndex;
use crate::reads::outlets;
use crate::storage::key;
use crate::storage::row::{self, ApprovalRow, HeadRow};
use crate::storage::scan::{each_row, each_row_under};
use crate::storage::sets::Set;
use crate::storage::store::{CALLS, Store, StoreFault, Table, is_inherited};

/// Tables whose keys end with the index of an entry that their readers need.
const REFERRING: [Table; 5] = [
    Table::Commands,
    Table::ContainmentLog,
    Table::Unresolved,
    Table::AfterContainment,
    Table::Deliveries,
];

/// Decides which rows a store may drop. It stays valid as the state advances.
#[derive(Debug)]
pub struct Sweep {
    kept_from: u64,
    /// The referenced entries before `kept_from`, in order.
    referred: Vec<u64>,
}

impl Sweep {
    /// The tables that have rows to drop.
    pub const TABLES: [Table; 3] = [Table::Intents, CALLS.0, Table::Entries];

    /// Finds what a state refers to. The store must not change meanwhile.
    pub fn load(store: &impl Store) -> Result<Self, StoreFault> {
        let HeadRow { kept_from, .. } =
            row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
        Self::before(store, kept_from)
    }

    /// Like [`Self::load`], as if the entries from `kept_from` on were the ones that are kept.
    pub(super) fn before(store: &impl Store, kept_from: u64) -> Result<Self, StoreFault> {
        let mut referred: Vec<u64> = (0..=logs::log_of(kept_from)).map(logs::first).collect();

        for table in REFERRING
            .into_iter()
            .chain([Table::Outbox, Table::Approvals])
        {
            each_row(store, table, |found| {
                let index = match table {
                    Table::Outbox => key::parse_outbox(&found.key).map(|(index, _)| index.0),
                    Table::Approvals => Some(
                        row::decode::<ApprovalRow>(table, &found.key, &found.value)?.intent_index,
                    ),
                    _ => found.key.last_chunk().copied().map(u64::from_be_bytes),
                };

                let further = match index {
                    Some(index) if matches!(table, Table::ContainmentLog | Table::Deliveries) => {
                        named_by(store, EntryIndex(index))?
                    }
                    _ => None,
                };
                referred.extend(
                    index
                        .into_iter()
                        .chain(further)
                        .filter(|index| *index < kept_from),
                );
                Ok(())
            })?;
        }

        each_row_under(store, Table::Members, &[Set::BlockedCalls as u8], |call| {
            let index = call.key.last_chunk().copied().map(u64::from_be_bytes);
            referred.extend(index.filter(|index| *index < kept_from));
            Ok(())
        })?;
        referred.sort_unstable();
        Ok(Self {
            kept_from,
            referred,
        })
    }

    /// Returns the key range in which a table has rows to drop.
    pub fn range(&self, table: Table) -> (Vec<u8>, Vec<u8>) {
        match table {
            Table::Entries => (Vec::new(), key::entry(EntryIndex(self.kept_from)).to_vec()),
            _ if table == CALLS.0 => (CALLS.1.from.to_vec(), CALLS.1.to.to_vec()),
            _ => (Vec::new(), key::prefix_end(&[]).to_vec()),
        }
    }

    pub(super) fn keeps_entry(&self, index: u64) -> bool {
        index >= self.kept_from || self.referred.binary_search(&index).is_ok()
    }

    /// Returns the older entries that are kept.
    pub(super) fn referred(&self) -> impl Iterator<Item = u64> {
        let referred = self.referred.iter().copied();
        referred.filter(|index| *index < self.kept_from)
    }

    /// Returns the least key, from `from` on, under which an entry may be kept.
    pub(super) fn first_kept_entry(&self, from: &[u8]) -> Vec<u8> {
        let key_of = |index: u64| key::entry(EntryIndex(index)).to_vec();
        let recent = key_of(self.kept_from).max(from.to_vec());

        let at = self.referred.partition_point(|it| key_of(*it)[..] < *from);
        let referred = self.referred.get(at).copied().map(key_of);
        referred.into_iter().fold(recent, Ord::min)
    }

    /// Returns whether a row may be dropped. An unreadable row is kept.
    pub fn drops(&self, table: Table, key: &[u8], value: &[u8]) -> bool {
        let is_gone = |index: u64| !self.keeps_entry(index);
        match table {
            Table::Entries => key.try_into().map(u64::from_be_bytes).is_ok_and(is_gone),
            Table::Intents => value.try_into().map(u64::from_be_bytes).is_ok_and(is_gone),
            _ => {
                table == CALLS.0
                    && !is_inherited(table, key)
                    && CallsRow::decode(value).is_ok_and(|row| row.firsts().all(is_gone))
            }
        }
    }
}

/// Returns the cause of a containment, or the entry that a delivery reported.
fn named_by(store: &impl Store, index: EntryIndex) -> Result<Option<u64>, StoreFault> {
    Ok(
        match outlets::core(store, index)?.and_then(|core| core.body) {
            Some(Body::Containment(change)) => Some(change.cause_index),
            Some(Body::OutletDelivery(delivery)) => Some(delivery.entry_index),
            _ => None,
        },
    )
}
