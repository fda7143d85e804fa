//! The rows that go to the next log out of the tables that stay behind: above all, the entries that inherited rows refer to.

use std::collections::BTreeMap;

use proofline_proto::{logs, v1};
use prost::Message as _;
use v1::entry_core::Body;

use super::tally::Place;
use crate::entry::{self, damaged};
use crate::events::facts::calls;
use crate::ids::{EntryIndex, TreeSize};
use crate::key;
use crate::limits::RECENT_ENTRIES_INHERITED;
use crate::lists::{self, List, State};
use crate::reads::listing;
use crate::reads::log_proof::LogTree;
use crate::row::{self, ApprovalRow, HeadRow};
use crate::sets::{self, Granted};
use crate::store::{Direction, KeyRange, Row, Store, StoreFault, Table};
use crate::writes::{Memory, Writes};

/// Tables whose keys end with the index of an entry that their readers need.
const REFERRING: [Table; 5] = [Table::Commands, Table::ContainmentLog, Table::Unresolved, Table::AfterContainment, Table::Deliveries];

struct Picking<'a, S> {
    store: &'a S,
    /// Makes the keys of calls.
    names: Writes<'a, S>,
    wanted: Vec<u64>,
    rows: BTreeMap<Place, Vec<u8>>,
}

pub(super) fn rows(store: &impl Store) -> Result<BTreeMap<Place, Vec<u8>>, StoreFault> {
    let mut memory = Memory::default();
    let mut picking = Picking { store, names: Writes::new(store, &mut memory), wanted: Vec::new(), rows: BTreeMap::new() };
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let HeadRow { size, next_session, contained, containments, holds, erasures, unconfirmed, .. } = head;
    let counters = HeadRow { next_session, contained, containments, holds, erasures, unconfirmed, ..HeadRow::default() };
    picking.rows.insert((Table::Head, key::SINGLE.to_vec()), counters.encode_to_vec());
    for table in REFERRING {
        picking.wanted.extend(all(store, table)?.iter().filter_map(|row| row.key.last_chunk().copied()).map(u64::from_be_bytes));
    }
    picking.wanted.extend(all(store, Table::Outbox)?.iter().filter_map(|row| key::outbox_place(&row.key)).map(|(index, _)| index.0));
    picking.approvals()?;
    picking.logs(TreeSize(size))?;
    let recent = EntryIndex(size.saturating_sub(RECENT_ENTRIES_INHERITED).max(logs::start(size)));
    for (index, exact) in (recent.0..).zip(entry::entries(store, recent, EntryIndex(size), usize::MAX)?) {
        picking.wanted.extend(entry::parse(&exact).and_then(|(_, core)| intent(&core)).map(|_| index));
    }
    while let Some(index) = picking.wanted.pop() {
        picking.entry(EntryIndex(index))?;
    }
    Ok(picking.rows)
}

impl<S: Store> Picking<'_, S> {
    fn copy(&mut self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        let value = self.store.get(table, key)?;
        self.rows.extend(value.clone().map(|value| ((table, key.to_vec()), value)));
        Ok(value)
    }

    /// Picks the intents that asked. Whether anybody still waits is read from their sessions, which stay behind: so it is written down.
    fn approvals(&mut self) -> Result<(), StoreFault> {
        for Row { key, value } in all(self.store, Table::Approvals)? {
            let asked = row::decode::<ApprovalRow>(Table::Approvals, &key, &value)?.summary();
            self.wanted.push(asked.intent_index);
            let place = lists::Place { list: List::Over, tenant: &asked.tenant_id, state: State::Closed, number: asked.intent_index }.key();
            let over = listing::over_by(self.store, &v1::Approval { observed_unix_ns: asked.asked_unix_ns, ..asked })?;
            if let Some(over) = over
                && self.store.get(Table::Listed, &place)?.is_none()
            {
                self.rows.insert((Table::Listed, place.to_vec()), key::entry(over).to_vec());
            }
        }
        Ok(())
    }

    /// Picks the first entry of every log, and the proof of each last entry that names a successor.
    fn logs(&mut self, size: TreeSize) -> Result<(), StoreFault> {
        for log in 0..=size.log() {
            self.wanted.push(logs::first(log));
            self.copy(Table::Checkpoint, &key::last_entry(log))?;
        }
        let index = EntryIndex(size.0.saturating_sub(1));
        let entry = entry::entry(self.store, index)?.ok_or_else(|| damaged(index))?;
        if matches!(entry::parse(&entry).and_then(|(_, core)| core.body), Some(Body::LogEnded(_))) {
            let path = LogTree::new(self.store, size).inclusion_path(index)?.unwrap_or_default();
            let proven = v1::ProvenEntry { index: index.0, entry, log_path: path.iter().map(|hash| hash.0.to_vec()).collect() };
            self.rows.insert((Table::Checkpoint, key::last_entry(size.log()).to_vec()), proven.encode_to_vec());
        }
        Ok(())
    }

    /// Picks an entry, the entries that it refers to, and the rows by which outcomes and further reports find an intent.
    fn entry(&mut self, index: EntryIndex) -> Result<(), StoreFault> {
        if self.rows.contains_key(&(Table::Entries, key::entry(index).to_vec())) {
            return Ok(());
        }
        let exact = self.copy(Table::Entries, &key::entry(index))?;
        let (_, core) = exact.as_deref().and_then(entry::parse).ok_or_else(|| damaged(index))?;
        match &core.body {
            Some(Body::Containment(change)) => self.wanted.push(change.cause_index),
            Some(Body::OutletDelivery(delivery)) => self.wanted.push(delivery.entry_index),
            _ => (),
        }
        let Some((event, action)) = intent(&core) else { return Ok(()) };
        self.wanted.extend(core.decision.map(|it| it.same_call_as));
        let session = event.session.as_ref().map_or("", |it| &it.session_id);
        for granted in [Granted::No, Granted::Yes] {
            let named = self.copy(Table::Intents, &sets::intent(&event.tenant_id, session, &event.event_id, granted))?;
            self.wanted.extend(named.and_then(|index| index.try_into().ok()).map(u64::from_be_bytes));
        }
        for key in calls::keys(&self.names, &key::scoped(&event.tenant_id, session), &action).into_iter().flatten() {
            self.copy(Table::Members, &key)?;
        }
        Ok(())
    }
}

fn intent(core: &v1::EntryCore) -> Option<(v1::Event, v1::ActionIntent)> {
    let Some(Body::Event(recorded)) = &core.body else { return None };
    let mut event = v1::Event::decode(recorded.event.clone()).ok()?;
    let Some(v1::event::Body::ActionIntent(action)) = event.body.take() else { return None };
    Some((event, action))
}

fn all(store: &impl Store, table: Table) -> Result<Vec<Row>, StoreFault> {
    store.scan(table, KeyRange { from: &[], to: &key::behind(&[]) }, Direction::Ascending, usize::MAX)
}
