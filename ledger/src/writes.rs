//! The writes of one apply, readable before they are committed, and the part of them that each entry's digest covers.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;

use foldhash::HashMap;
use foldhash::fast::RandomState;
use indexmap::IndexMap;
use indexmap::map::RawEntryApiV1 as _;
use indexmap::map::raw_entry_v1::RawEntryMut;
use prost::Message;

use crate::hash::Member;
use crate::key;
use crate::row;
use crate::store::{Change, Changes, Direction, KeyRange, Store, StoreFault, Table};

/// Rows of one table by key; `None` is a row that is not there.
type Rows = HashMap<Vec<u8>, Option<Vec<u8>>>;
/// The same in the order in which they came: keys of most tables rise.
type Staged = IndexMap<Vec<u8>, Option<Vec<u8>>, RandomState>;

/// Bytes of rows that are held in memory between applies; past this they are read again.
const HELD_BYTES_MAX: usize = 64 << 20;
/// What a row that is held takes beside its key and value.
const HELD_ROW_BYTES: usize = 96;

/// Names whose digests are remembered; past this the memory of them begins again.
const NAMES_MAX: usize = 8_192;
/// Longer ones are digested each time.
const NAME_BYTES_MAX: usize = 256;

/// Room for rows that is kept from one apply to the next; what a larger group took is given back.
const ROOM_MAX: usize = 65_536;

/// The rows that nearly every batch reads again, as the store has them: registrations and heads of lanes, not content.
#[derive(Debug)]
pub(crate) struct HeldRows {
    tables: [Rows; Table::ALL.len()],
    bytes: usize,
}

impl Default for HeldRows {
    fn default() -> Self {
        Self { tables: std::array::from_fn(|_| Rows::default()), bytes: 0 }
    }
}

/// What lasts from one apply to the next: rows that are read again, and the room in which rows were staged. Room is
/// memory alone: the next group needs as much, and pages that are given back come again one fault at a time.
#[derive(Debug)]
pub(crate) struct Memory {
    held: HeldRows,
    staged: [Staged; Table::ALL.len()],
    of_entry: OfEntry,
    spare: Vec<Change>,
    names: Names,
}

/// Digests of names that came lately: the same few tools, resources and servers come again and again, and a look costs a tenth of a
/// digest.
#[derive(Debug, Default)]
struct Names(HashMap<Box<str>, Member>);

impl Names {
    fn member(&mut self, name: &str) -> Member {
        if let Some(known) = self.0.get(name) {
            return *known;
        }
        let member = Member::of(name);
        if name.len() <= NAME_BYTES_MAX {
            if self.0.len() >= NAMES_MAX {
                self.0.clear();
            }
            self.0.insert(name.into(), member);
        }
        member
    }
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            held: HeldRows::default(),
            staged: std::array::from_fn(|_| Staged::default()),
            of_entry: OfEntry::default(),
            spare: Vec::new(),
            names: Names::default(),
        }
    }
}

impl Memory {
    /// Bounds the memory.
    pub(crate) fn trim(&mut self) {
        self.held.trim();
        self.staged.iter_mut().filter(|rows| rows.capacity() > ROOM_MAX).for_each(|rows| *rows = Staged::default());
        // An apply that failed may have left rows that were never committed.
        self.staged.iter_mut().for_each(IndexMap::clear);
        self.of_entry.clear();
    }

    /// Takes the room of changes that were committed.
    pub(crate) fn recycle(&mut self, changes: Changes) {
        let mut rows = changes.rows;
        rows.clear();
        if rows.capacity() <= ROOM_MAX {
            self.spare = rows;
        }
    }
}

/// The rows that the entry under way changed, by their places among the staged ones.
type OfEntry = Vec<(Table, usize)>;

impl HeldRows {
    fn trim(&mut self) {
        if self.bytes > HELD_BYTES_MAX {
            *self = Self::default();
        }
    }

    /// Holds a row as the store has it.
    fn hold(&mut self, table: Table, key: &[u8], value: &Option<Vec<u8>>) {
        let Some(rows) = self.of(table) else { return };
        let before = match rows.get_mut(key) {
            Some(before) => {
                let bytes = before.as_ref().map_or(0, Vec::len);
                before.clone_from(value);
                bytes
            }
            None => {
                rows.insert(key.to_vec(), value.clone());
                self.bytes += key.len() + HELD_ROW_BYTES;
                0
            }
        };
        self.bytes = self.bytes + value.as_ref().map_or(0, Vec::len) - before;
    }

    fn of(&mut self, table: Table) -> Option<&mut Rows> {
        self.tables.get_mut(table as usize).filter(|_| table.is_held())
    }
}

/// Reads through to the store; holds everything written since the apply began.
pub(crate) struct Writes<'a, S> {
    store: &'a S,
    held: RefCell<&'a mut HeldRows>,
    staged: &'a mut [Staged; Table::ALL.len()],
    of_entry: &'a mut OfEntry,
    /// Rows that nobody looks up before they are committed.
    added: Vec<Change>,
    names: RefCell<&'a mut Names>,
    /// Keys of [`Table::Members`] that are staged, in their order.
    members: BTreeSet<Vec<u8>>,
}

impl<'a, S: Store> Writes<'a, S> {
    pub(crate) fn new(store: &'a S, memory: &'a mut Memory) -> Self {
        memory.trim();
        let Memory { held, staged, of_entry, spare, names } = memory;
        let (held, names, added) = (RefCell::new(held), RefCell::new(names), std::mem::take(spare));
        Self { store, held, staged, of_entry, added, names, members: BTreeSet::new() }
    }

    #[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
    fn staged(&self, table: Table) -> &Staged {
        &self.staged[table as usize]
    }

    /// Returns the place of the row among those of its table.
    #[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
    fn stage(&mut self, table: Table, key: &[u8], value: Option<Vec<u8>>) -> usize {
        let rows = &mut self.staged[table as usize];
        let hash = rows.hasher().hash_one(key);
        let found = rows.raw_entry_mut_v1().from_key_hashed_nocheck(hash, key);
        let place = found.index();
        match found {
            RawEntryMut::Occupied(mut staged) => drop(staged.insert(value)),
            RawEntryMut::Vacant(room) => {
                room.insert_hashed_nocheck(hash, key.to_vec(), value);
                if table == Table::Members {
                    self.members.insert(key.to_vec());
                }
            }
        }
        place
    }

    pub(crate) fn store(&self) -> &'a S {
        self.store
    }

    /// Returns the row under `key`, as the writes so far leave it.
    pub(crate) fn read<T: Message + Default>(&self, table: Table, key: &[u8]) -> Result<Option<T>, StoreFault> {
        self.look(table, key, |value| value.map(|value| row::decode(table, key, value)).transpose())
    }

    /// Returns the exact value under `key`, as the writes so far leave it.
    pub(crate) fn bytes(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.look(table, key, |value| Ok(value.map(<[u8]>::to_vec)))
    }

    /// Tells whether there is a row under `key`.
    pub(crate) fn has(&self, table: Table, key: &[u8]) -> Result<bool, StoreFault> {
        self.look(table, key, |value| Ok(value.is_some()))
    }

    /// Shows the value under `key` to `see`, where it lies. `see` looks nothing up itself.
    pub(crate) fn look<T>(
        &self,
        table: Table,
        key: &[u8],
        see: impl FnOnce(Option<&[u8]>) -> Result<T, StoreFault>,
    ) -> Result<T, StoreFault> {
        if let Some(staged) = self.staged(table).get(key) {
            return see(staged.as_deref());
        }
        let mut held = self.held.borrow_mut();
        let Some(rows) = held.of(table) else { return see(self.store.get(table, key)?.as_deref()) };
        if let Some(row) = rows.get(key) {
            return see(row.as_deref());
        }
        let row = self.store.get(table, key)?;
        held.hold(table, key, &row);
        see(row.as_deref())
    }

    /// Returns every row of a small table, as the writes so far leave it, in key order.
    pub(crate) fn whole(&self, table: Table, limit: usize) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreFault> {
        self.below(table, &[], limit)
    }

    /// Returns the rows whose keys begin with `prefix`, as the writes so far leave them, in key order. `limit` is no less than
    /// their number.
    pub(crate) fn below(&self, table: Table, prefix: &[u8], limit: usize) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreFault> {
        let range = KeyRange { from: prefix, to: &key::behind(prefix) };
        let committed = self.store.scan(table, range, Direction::Ascending, limit)?;
        let mut rows: BTreeMap<_, _> = committed.into_iter().map(|row| (row.key, row.value)).collect();
        for (key, value) in self.staged(table).iter().filter(|(key, _)| key.starts_with(prefix)) {
            match value {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        Ok(rows)
    }

    /// Returns the keys of members under a prefix, as the writes so far leave them, in their order. Members are never removed.
    pub(crate) fn members_under(&self, prefix: &[u8], limit: usize) -> Result<BTreeSet<Vec<u8>>, StoreFault> {
        let range = KeyRange { from: prefix, to: &key::behind(prefix) };
        let committed = self.store.scan(Table::Members, range, Direction::Ascending, limit)?;
        let staged = self.members.range(prefix.to_vec()..key::behind(prefix).into_vec()).cloned();
        Ok(committed.into_iter().map(|row| row.key).chain(staged).collect())
    }

    /// Returns the keys of a small table that were removed since the apply began.
    pub(crate) fn removed(&self, table: Table) -> BTreeSet<Vec<u8>> {
        let rows = self.staged(table).iter().filter(|(_, value)| value.is_none());
        rows.map(|(key, _)| key.clone()).collect()
    }

    /// Writes a row. It is part of the state digest where that covers the table.
    pub(crate) fn put(&mut self, table: Table, key: impl AsRef<[u8]>, row: &impl Message) {
        self.put_bytes(table, key, row.encode_to_vec());
    }

    pub(crate) fn put_bytes(&mut self, table: Table, key: impl AsRef<[u8]>, value: Vec<u8>) {
        self.write(table, key.as_ref(), Some(value));
    }

    /// Removes a row. That is part of the state digest where that covers the table.
    pub(crate) fn remove(&mut self, table: Table, key: impl AsRef<[u8]>) {
        self.write(table, key.as_ref(), None);
    }

    fn write(&mut self, table: Table, key: &[u8], value: Option<Vec<u8>>) {
        let place = self.stage(table, key, value);
        if table.is_digested() {
            self.of_entry.push((table, place));
        }
    }

    /// Writes a row that the entries alone determine, once, and that no apply looks up before it is committed.
    pub(crate) fn add(&mut self, table: Table, key: impl AsRef<[u8]>, value: Vec<u8>) {
        debug_assert!(!table.is_digested(), "what is digested belongs to an entry");
        self.added.push(Change { table, key: key.as_ref().to_vec(), value: Some(value) });
    }

    /// Returns the digest of a name, which is known where the name came lately.
    pub(crate) fn member(&self, name: &str) -> Member {
        self.names.borrow_mut().member(name)
    }

    /// Adds the entry's sorted write set to `written`, as the state digest covers it, and starts the next entry's.
    pub(crate) fn end_entry(&mut self, written: &mut Vec<u8>) {
        let staged = &*self.staged;
        let row = |(table, place): &(Table, usize)| staged.get(*table as usize).and_then(|rows| rows.get_index(*place));
        debug_assert!(self.of_entry.iter().all(|it| row(it).is_some()), "what an entry wrote is staged until it is committed");
        self.of_entry.sort_unstable_by(|one, other| one.0.cmp(&other.0).then_with(|| row(one).cmp(&row(other))));
        self.of_entry.dedup();
        for (table, (key, value)) in self.of_entry.drain(..).filter_map(|it| Some((it.0, row(&it)?))) {
            written.push(table as u8);
            push(written, key);
            written.push(value.is_some().into());
            value.iter().for_each(|value| push(written, value));
        }
    }

    pub(crate) fn finish(self) -> Changes {
        debug_assert!(self.of_entry.is_empty(), "every digested write belongs to an entry");
        let held = self.held.into_inner();
        let mut changes = self.added;
        changes.reserve(self.staged.iter().map(IndexMap::len).sum());
        for (table, rows) in Table::ALL.into_iter().zip(self.staged) {
            if held.of(table).is_some() {
                rows.iter().for_each(|(key, value)| held.hold(table, key, value));
            }
            let first = changes.len();
            changes.extend(rows.drain(..).map(|(key, value)| Change { table, key, value }));
            // In the order of keys a store's sorted memory finds the place of each row beside the last one's.
            if let Some(of_table) = changes.get_mut(first..) {
                of_table.sort_unstable_by(|one: &Change, other| one.key.cmp(&other.key));
            }
        }
        Changes { rows: changes }
    }
}

fn push(written: &mut Vec<u8>, bytes: &[u8]) {
    written.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
    written.extend_from_slice(bytes);
}
