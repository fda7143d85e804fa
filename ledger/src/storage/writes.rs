//! The write set of one apply: readable before it is committed, and split by entry for the state
//! digest.

mod cache;
mod filter;

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;

pub(crate) use self::cache::RowCache;
use crate::crypto::hash::Member;
use crate::ids::EntryIndex;
use crate::storage::key;
use crate::storage::row;
use crate::storage::row_map::RowId;
use crate::storage::scan;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

/// A handle to a row, present or absent, returned by `find`. Valid until the apply ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowHandle(Table, RowId);

/// The written keys of [`Table::Members`]. Few applies read them in order, so the reader sorts
/// those that were written since its last call.
#[derive(Default)]
struct SortedKeys {
    keys: BTreeSet<Vec<u8>>,
    writes_seen: usize,
}

/// A store of any type. With it the state machine is not generic, and so is compiled once, here.
#[derive(Clone, Copy)]
pub(crate) struct DynStore<'a>(&'a dyn Store);

impl Store for DynStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        self.0.scan(table, range, direction, limit)
    }
}

/// A read-through view of the store that buffers all writes of the current apply.
pub(crate) struct WriteSet<'a> {
    store: DynStore<'a>,
    /// Reads fill the cache too.
    memory: RefCell<&'a mut RowCache>,
    /// The rows that the current entry changed.
    of_entry: Vec<RowHandle>,
    members: RefCell<SortedKeys>,
    /// Scratch buffer for encoding a row.
    encoded: Vec<u8>,
}

impl<'a> WriteSet<'a> {
    pub(crate) fn new(store: &'a dyn Store, memory: &'a mut RowCache) -> Self {
        memory.begin();
        Self {
            store: DynStore(store),
            memory: RefCell::new(memory),
            of_entry: Vec::new(),
            members: RefCell::default(),
            encoded: Vec::new(),
        }
    }

    /// Like [`Self::new`], for the apply that appends entry `next`. The cache must see every write
    /// to the store from now on.
    pub(crate) fn for_apply(
        store: &'a dyn Store,
        memory: &'a mut RowCache,
        next: EntryIndex,
    ) -> Result<Self, StoreFault> {
        if !memory.always_asks {
            memory.filter.advance(&DynStore(store))?;
        }
        let mut writes = Self::new(store, memory);
        writes.memory.get_mut().set_next(next);
        Ok(writes)
    }

    pub(crate) fn store(&self) -> DynStore<'a> {
        self.store
    }

    /// Returns the row under `key`, including uncommitted writes.
    pub(crate) fn read<T: Message + Default>(
        &self,
        table: Table,
        key: &[u8],
    ) -> Result<Option<T>, StoreFault> {
        self.look(table, key, |value| {
            value
                .map(|value| row::decode(table, key, value))
                .transpose()
        })
    }

    /// Returns the exact value under `key`, including uncommitted writes.
    pub(crate) fn bytes(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.look(table, key, |value| Ok(value.map(<[u8]>::to_vec)))
    }

    /// Returns whether there is a row under `key`.
    pub(crate) fn has(&self, table: Table, key: &[u8]) -> Result<bool, StoreFault> {
        self.look(table, key, |value| Ok(value.is_some()))
    }

    /// Passes the value under `key` to `see` without copying. `see` must not do lookups itself.
    #[inline]
    pub(crate) fn look<T>(
        &self,
        table: Table,
        key: &[u8],
        see: impl FnOnce(Option<&[u8]>) -> Result<T, StoreFault>,
    ) -> Result<T, StoreFault> {
        let known = self.memory.borrow().rows(table).map.find(key);
        let found = match known {
            Some(row_id) => RowHandle(table, row_id),
            None if self.is_absent(table, key) => return see(None),
            None if table.is_cached() => self.keep(table, key, self.store.get(table, key)?),
            None => return see(self.store.get(table, key)?.as_deref()),
        };
        self.see(found, |_, value| see(value))
    }

    /// Loads the row under `key` into the cache, so that it can be read and written without another
    /// lookup.
    #[inline]
    pub(crate) fn find(&self, table: Table, key: &[u8]) -> Result<RowHandle, StoreFault> {
        let known = self.memory.borrow().rows(table).map.find(key);
        known.map_or_else(
            || self.load(table, key),
            |row_id| Ok(RowHandle(table, row_id)),
        )
    }

    #[cold]
    fn load(&self, table: Table, key: &[u8]) -> Result<RowHandle, StoreFault> {
        let value = if self.is_absent(table, key) {
            None
        } else {
            self.store.get(table, key)?
        };
        Ok(self.keep(table, key, value))
    }

    /// Returns whether a row that is not cached is known to be absent.
    #[inline]
    fn is_absent(&self, table: Table, key: &[u8]) -> bool {
        let mut memory = self.memory.borrow_mut();
        memory.has_all_like(table, key) || memory.filter.lacks(table, key)
    }

    #[cold]
    fn keep(&self, table: Table, key: &[u8], value: Option<Vec<u8>>) -> RowHandle {
        let mut memory = self.memory.borrow_mut();
        RowHandle(table, memory.rows_mut(table).map.put(key, value.as_deref()))
    }

    /// Passes a row's key and value to `see`, which must not do lookups itself.
    #[inline]
    pub(crate) fn see<T>(
        &self,
        RowHandle(table, row_id): RowHandle,
        see: impl FnOnce(&[u8], Option<&[u8]>) -> T,
    ) -> T {
        let memory = self.memory.borrow();
        let rows = &memory.rows(table).map;
        see(rows.key(row_id), rows.value(row_id))
    }

    /// Decodes a row.
    #[inline]
    pub(crate) fn decode<T: Message + Default>(
        &self,
        found: RowHandle,
    ) -> Result<Option<T>, StoreFault> {
        self.see(found, |key, value| {
            value
                .map(|value| row::decode(found.0, key, value))
                .transpose()
        })
    }

    /// Returns a row of a cached table that many events read and few change. It is decoded once.
    pub(crate) fn shared<T: Message + Default + Any>(
        &self,
        found: RowHandle,
    ) -> Result<Option<Arc<T>>, StoreFault> {
        let RowHandle(table, row_id) = found;
        debug_assert!(
            table.is_cached(),
            "places of other tables are given out again"
        );
        if let Some(known) = self.memory.borrow().rows(table).decoded(row_id) {
            return Ok(Some(known));
        }

        let row = self.decode(found)?.map(Arc::new);
        Ok(row.inspect(|row| {
            self.memory
                .borrow_mut()
                .rows_mut(table)
                .keep_decoded(row_id, Arc::clone(row))
        }))
    }

    /// Returns every row of a small table in key order, including uncommitted writes.
    pub(crate) fn whole(
        &self,
        table: Table,
        limit: usize,
    ) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreFault> {
        self.scan_prefix(table, &[], limit)
    }

    /// Returns the rows whose keys begin with `prefix` in key order, including uncommitted writes.
    /// `limit` must be at least their number.
    pub(crate) fn scan_prefix(
        &self,
        table: Table,
        prefix: &[u8],
        limit: usize,
    ) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreFault> {
        let committed = scan::first_page(&self.store, table, prefix, limit)?;
        let mut rows: BTreeMap<_, _> = committed
            .into_iter()
            .map(|row| (row.key, row.value))
            .collect();

        for (key, value) in self
            .memory
            .borrow()
            .rows(table)
            .written()
            .filter(|(key, _)| key.starts_with(prefix))
        {
            match value {
                Some(value) => rows.insert(key.to_vec(), value.to_vec()),
                None => rows.remove(key),
            };
        }
        Ok(rows)
    }

    /// Returns the first keys of a table from `from` on, including uncommitted writes. Rows whose
    /// removal is not committed are among them.
    pub(crate) fn keys_from(
        &self,
        table: Table,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, StoreFault> {
        let committed = scan::page(&self.store, table, &[], from, limit)?;
        let mut keys: BTreeSet<_> = committed.into_iter().map(|row| row.key).collect();

        let memory = self.memory.borrow();
        let written = memory.rows(table).written().map(|(key, _)| key);
        keys.extend(written.filter(|key| *key >= from).map(<[u8]>::to_vec));
        Ok(keys.into_iter().take(limit).collect())
    }

    /// Returns the member keys under a prefix in order, including uncommitted writes. If members of
    /// this set are ever removed, `limit` must be at least their number.
    pub(crate) fn members_under(
        &self,
        prefix: &[u8],
        limit: usize,
    ) -> Result<BTreeSet<Vec<u8>>, StoreFault> {
        let committed = scan::first_page(&self.store, Table::Members, prefix, limit)?;

        let memory = self.memory.borrow();
        let rows = memory.rows(Table::Members);
        let mut sorted = self.members.borrow_mut();
        for key in rows.keys_written_after(sorted.writes_seen) {
            sorted.keys.insert(key.to_vec());
            sorted.writes_seen += 1;
        }

        let staged = sorted
            .keys
            .range(prefix.to_vec()..key::prefix_end(prefix).into_vec())
            .cloned();
        Ok(committed
            .into_iter()
            .map(|row| row.key)
            .chain(staged)
            .filter(|key| rows.map.get(key) != Some(None))
            .collect())
    }

    /// Returns the keys of a small table that were removed since the apply began.
    pub(crate) fn removed(&self, table: Table) -> BTreeSet<Vec<u8>> {
        self.memory
            .borrow()
            .rows(table)
            .written()
            .filter(|(_, value)| value.is_none())
            .map(|(key, _)| key.to_vec())
            .collect()
    }

    /// Writes a row. It is part of the state digest where that covers the table.
    pub(crate) fn put(&mut self, table: Table, key: impl AsRef<[u8]>, row: &impl Message) {
        self.encoded.clear();
        row.encode_raw(&mut self.encoded);
        let row_id = self
            .memory
            .get_mut()
            .rows_mut(table)
            .map
            .put(key.as_ref(), Some(&self.encoded));
        self.mark_changed(RowHandle(table, row_id));
    }

    pub(crate) fn put_bytes(
        &mut self,
        table: Table,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) {
        self.write(table, key.as_ref(), Some(value.as_ref()));
    }

    /// Writes a row if it changed. A missing row reads as all defaults.
    pub(crate) fn update(&mut self, found: RowHandle, row: &impl Message) {
        self.encoded.clear();
        row.encode_raw(&mut self.encoded);
        let rows = &mut self.memory.get_mut().rows_mut(found.0).map;
        if rows.value(found.1).unwrap_or_default() != self.encoded {
            rows.set(found.1, Some(&self.encoded));
            self.mark_changed(found);
        }
    }

    /// Removes a row. That is part of the state digest where that covers the table.
    pub(crate) fn remove(&mut self, table: Table, key: impl AsRef<[u8]>) {
        self.write(table, key.as_ref(), None);
    }

    fn write(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) {
        let row_id = self.memory.get_mut().rows_mut(table).map.put(key, value);
        self.mark_changed(RowHandle(table, row_id));
    }

    fn mark_changed(&mut self, found: RowHandle) {
        let RowHandle(table, row_id) = found;
        self.memory.get_mut().rows_mut(table).mark_written(row_id);
        if table.is_digested() {
            self.of_entry.push(found);
        }
    }

    /// Writes a row that the entries alone determine, once, and that no apply looks up before it is
    /// committed.
    pub(crate) fn add(&mut self, table: Table, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        debug_assert!(!table.is_digested(), "what is digested belongs to an entry");
        let rows = self.memory.get_mut().rows_mut(table);
        let row_id = rows.map.push(key.as_ref(), Some(value.as_ref()));
        rows.mark_written(row_id);
    }

    /// Returns the digest of a name, from the cache if it was used recently.
    pub(crate) fn member(&self, name: &str) -> Member {
        self.memory.borrow_mut().names.member(name)
    }

    /// Adds the entry's sorted write set to `written`, as the state digest covers it, and starts
    /// the next entry's.
    pub(crate) fn end_entry(&mut self, written: &mut Vec<u8>) {
        let memory = &**self.memory.get_mut();
        let key = |RowHandle(table, row_id): &RowHandle| memory.rows(*table).map.key(*row_id);
        self.of_entry.sort_unstable_by(|one, other| {
            one.0.cmp(&other.0).then_with(|| key(one).cmp(key(other)))
        });
        self.of_entry.dedup();

        for found in self.of_entry.drain(..) {
            let value = memory.rows(found.0).map.value(found.1);
            written.push(found.0 as u8);
            push(written, key(&found));
            written.push(value.is_some().into());
            value.iter().for_each(|value| push(written, value));
        }
    }

    /// Ends the apply. Its [writes](RowCache::written) must be committed before the next one.
    pub(crate) fn finish(self) {
        debug_assert!(
            self.of_entry.is_empty(),
            "every digested write belongs to an entry"
        );
        self.memory.into_inner().finish();
    }
}

#[inline]
fn push(written: &mut Vec<u8>, bytes: &[u8]) {
    written.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
    written.extend_from_slice(bytes);
}
