mod counters;
mod key_index;
mod options;
mod sweep;
mod view;
mod write_buffer;

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwapOption;
use proofline_ledger::{
    ChangeRef, Changes, StoreFault, Table, limits::APPLY_VERSION, listing, received_index,
};
use proofline_ledger::{Sweep, WritableStore};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, FlushOptions, Options, ReadOptions,
    WriteBatch, WriteOptions, checkpoint::Checkpoint,
};
use tokio::sync::watch;

pub(crate) use self::counters::StateCounters;
pub use self::view::FrozenState;
use self::{key_index::PublishedIndex, sweep::swept, write_buffer::WriteBuffer};
use super::{
    AppliedPosition, StoreError,
    directory::Directory,
    position::{APPLIED, MEMBERSHIP, encode_applied},
};
use crate::{
    failure::damage::is_damage,
    raft_types::{LogId, StoredMembership},
};

/// Holds nothing but the position: one odd key among the ledger's would make every file overlap.
const POSITION: &str = "position";
/// Files of a snapshot that are open while it is checked. The default opens all of them.
const CHECKED_FILES_MAX: i32 = 64;
/// Readahead for full scans.
const READ_AHEAD_BYTES: usize = 2 << 20;
/// What a row takes in a batch beside its key and value: its kind, its column family and two
/// lengths.
const ROW_FRAME_BYTES: usize = 12;
/// Batch capacity reserved for the position after the rows. Without it RocksDB copies the whole
/// batch.
const POSITION_BYTES: usize = 128;
/// Sorts after every key of a table whose keys begin with a hash or a depth.
const MAX_KEY: [u8; 64] = [u8::MAX; 64];

/// What the databases of one process share.
#[derive(Clone, derive_more::Debug)]
#[debug("Caches {{ .. }}")]
pub(super) struct Caches {
    blocks: Cache,
    pub(super) counters: Arc<StateCounters>,
    /// The first damage that any reader found.
    pub(super) damage: watch::Sender<Option<String>>,
}

impl Caches {
    /// Shares the block cache with a database whose corruption is not fatal to the node.
    pub(super) fn apart(&self) -> Self {
        Self {
            blocks: self.blocks.clone(),
            counters: Arc::new(StateCounters::new()),
            damage: watch::Sender::new(None),
        }
    }

    pub(super) fn new() -> Self {
        Self {
            blocks: Cache::new_lru_cache(options::CACHE_BYTES),
            counters: Arc::new(StateCounters::new()),
            damage: watch::Sender::new(None),
        }
    }
}

/// A log that is not the first of its ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// Its number.
    pub log: u32,
    /// Its name.
    pub origin: Arc<str>,
    /// Its key.
    pub log_public_key: Vec<u8>,
}

/// An open database directory. When the last holder drops it, it closes, and a retired directory is
/// removed.
pub struct StateDb {
    db: DB,
    unlogged: WriteOptions,
    write_buffer: WriteBuffer,
    index: PublishedIndex,
    counters: Arc<StateCounters>,
    /// Readers never see it change: the next log gets another database.
    successor: Option<Successor>,
    /// What compactions drop while a sweep is in progress.
    sweep: Arc<ArcSwapOption<Sweep>>,
    damage: watch::Sender<Option<String>>,
    failed_read: OnceLock<String>,
    // After `db`: a field is dropped after those before it, and the files go only when the database
    // is closed.
    directory: Arc<Directory>,
}

impl StateDb {
    pub(super) fn open(directory: Arc<Directory>, caches: &Caches) -> Result<Self, StoreError> {
        Self::open_with(directory, caches, |options, path, families| {
            DB::open_cf_descriptors(options, path, families)
        })
    }

    /// Opens a database without writing to its directory.
    pub(super) fn open_to_read(
        directory: Arc<Directory>,
        caches: &Caches,
    ) -> Result<Self, StoreError> {
        Self::open_with(directory, caches, |options, path, families| {
            DB::open_cf_descriptors_read_only(options, path, families, false)
        })
    }

    /// Returns the error of the first read that failed, for any reason.
    pub(super) fn failed_read(&self) -> Option<&str> {
        self.failed_read.get().map(String::as_str)
    }

    fn open_with(
        directory: Arc<Directory>,
        caches: &Caches,
        open: impl FnOnce(&Options, &Path, Vec<ColumnFamilyDescriptor>) -> Result<DB, rocksdb::Error>,
    ) -> Result<Self, StoreError> {
        let sweep = Arc::default();
        let families = Table::ALL.into_iter().map(|table| {
            (
                table.name(),
                swept(table, &sweep, options::table_options(&caches.blocks, table)),
            )
        });
        let families = families.chain([(
            POSITION,
            options::table_options(&caches.blocks, Table::Head),
        )]);
        let families = families.map(|(name, options)| ColumnFamilyDescriptor::new(name, options));

        let db = open(
            &caches.counters.options,
            directory.path(),
            families.collect(),
        )
        .map_err(|error| StoreError::database("opening", error))?;

        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        let opened = Self {
            db,
            unlogged,
            write_buffer: WriteBuffer::default(),
            index: PublishedIndex::default(),
            counters: Arc::clone(&caches.counters),
            successor: None,
            sweep,
            damage: caches.damage.clone(),
            failed_read: OnceLock::new(),
            directory,
        };

        match opened.apply_version()? {
            later if later > APPLY_VERSION => Err(StoreError::LaterVersion(later)),
            _ => opened.identified(),
        }
    }

    /// Reads which log the state belongs to.
    pub(super) fn identified(mut self) -> Result<Self, StoreError> {
        let log = listing::head(&self)?.size.log();
        let genesis = if log == 0 {
            None
        } else {
            listing::genesis(&self, log)?
        };
        self.successor = genesis.map(|genesis| Successor {
            log,
            origin: genesis.origin.into(),
            log_public_key: genesis.log_public_key,
        });
        Ok(self)
    }

    /// Returns the log of this state, unless it is the first.
    pub fn successor(&self) -> Option<&Successor> {
        self.successor.as_ref()
    }

    /// Returns the number of the log.
    pub fn log(&self) -> u32 {
        self.successor.as_ref().map_or(0, |successor| successor.log)
    }

    /// Returns the origin of the log, given that of the first one.
    pub fn origin(&self, first: &Arc<str>) -> Arc<str> {
        Arc::clone(
            self.successor
                .as_ref()
                .map_or(first, |successor| &successor.origin),
        )
    }

    /// Returns the apply version under which the state was last written.
    pub(super) fn apply_version(&self) -> Result<u32, StoreError> {
        listing::apply_version(self).map_err(|fault| StoreError::Corrupted {
            reason: fault.to_string(),
        })
    }

    /// Atomically commits one Raft entry's changes together with its log position.
    ///
    /// On return: readers see it. It is not durable; the Raft log is.
    pub(super) fn commit<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>> + Clone,
        applied: &LogId,
        membership: Option<&StoredMembership>,
    ) -> Result<(), StoreError> {
        let Some(membership) = membership else {
            return self.buffer_rows(rows, Some(*applied));
        };
        let row = serde_json::to_vec(membership)
            .map_err(|_| StoreError::PositionDamaged { what: "membership" })?;

        let mut batch = self.batch_of(rows)?;
        let family = self.family(POSITION)?;
        batch.put_cf(family, APPLIED, encode_applied(applied));
        batch.put_cf(family, MEMBERSHIP, row);
        self.write_batch(batch)
    }

    /// Atomically writes rows of node-local tables.
    ///
    /// On return: readers see them. They are not durable: after a crash they are rebuilt from the
    /// entries.
    pub fn write_own(&self, changes: Changes) -> Result<(), StoreError> {
        debug_assert!(
            changes
                .rows
                .iter()
                .all(|row| Table::OF_ONE_NODE.contains(&row.table)),
            "what is replicated is written by apply"
        );
        self.buffer_rows(changes.iter(), None)
    }

    /// Clears the node-local tables.
    ///
    /// On return: readers see none of their rows. A crash may bring all of them back.
    pub fn forget_own(&self) -> Result<(), StoreError> {
        self.forget(&Table::OF_ONE_NODE)
    }

    /// Clears a key index that came from another node, unless it has been checked.
    pub(crate) fn forget_received(&self) -> Result<(), StoreError> {
        match received_index::commitment(self)? {
            Some(_) => self.forget_own(),
            None => Ok(()),
        }
    }

    /// Clears tables, as [`Self::forget_own`] does.
    fn forget(&self, tables: &[Table]) -> Result<(), StoreError> {
        self.drain_all()?;
        self.index.clear();

        let mut batch = WriteBatch::default();
        for table in tables {
            batch.delete_range_cf(self.family(table.name())?, &[][..], &MAX_KEY[..]);
        }
        self.write_batch(batch)
    }

    /// Clears tables and frees their disk space. Only for a database that has no readers yet and
    /// that a restart would not find.
    pub(super) fn empty(&self, tables: impl IntoIterator<Item = Table>) -> Result<(), StoreError> {
        let tables: Vec<Table> = tables.into_iter().collect();
        for table in &tables {
            // Whole files go at once, whatever their size. The tombstones cover the few that are
            // left.
            let gone =
                self.db
                    .delete_file_in_range_cf(self.family(table.name())?, &[][..], &MAX_KEY[..]);
            gone.map_err(|error| StoreError::database("freeing files of", error))?;
        }
        self.forget(&tables)
    }

    /// Writes after everything that was applied, so that no flush contains the batch without that.
    fn write_batch(&self, batch: WriteBatch) -> Result<(), StoreError> {
        self.drain_buffer()?
            .write_opt(batch, &self.unlogged)
            .map_err(|error| StoreError::database("writing", error))
    }

    fn batch_of<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>> + Clone,
    ) -> Result<WriteBatch, StoreError> {
        self.batch(rows.clone(), rows.map(row_bytes).sum())
    }

    fn batch<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
        bytes: usize,
    ) -> Result<WriteBatch, StoreError> {
        let mut batch = WriteBatch::with_capacity_bytes(bytes + POSITION_BYTES);
        let mut previous = None;
        for (table, key, value) in rows {
            // Rows of one table are mostly adjacent.
            let family = match previous {
                Some((last, family)) if last == table => family,
                Some(_) | None => self.family(table.name())?,
            };
            previous = Some((table, family));
            self.counters.rows_written.count(table);
            match value {
                Some(value) => batch.put_cf(family, key, value),
                None => batch.delete_cf(family, key),
            }
        }
        Ok(batch)
    }

    /// Returns how far the Raft log was applied.
    ///
    /// # Errors
    /// [`StoreError`] when the position cannot be read.
    pub fn position(&self) -> Result<AppliedPosition, StoreError> {
        let gathered = self.write_buffer.layers().applied();
        let written = position_in(&self.db)?;
        Ok(AppliedPosition {
            applied: written.applied.max(gathered),
            ..written
        })
    }

    pub(super) fn flush_durably(&self) -> Result<(), StoreError> {
        let names = Table::ALL
            .iter()
            .map(|table| table.name())
            .chain([POSITION]);
        let families = names
            .map(|name| self.family(name))
            .collect::<Result<Vec<_>, _>>()?;
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.drain_all()?
            .flush_cfs_opt(&families, &options)
            .map_err(|error| StoreError::database("flushing", error))
    }

    /// Links the state as it is now into the new directory `path`: one consistent position over all
    /// tables.
    pub(super) fn checkpoint(&self, path: &Path) -> Result<(), StoreError> {
        Checkpoint::new(self.drain_all()?)
            .and_then(|checkpoint| checkpoint.create_checkpoint(path))
            .map_err(|error| StoreError::database("snapshotting", error))
    }

    /// Marks the directory for removal after its last reader.
    pub(super) fn retire(&self) {
        self.directory.retire();
    }

    fn family(&self, name: &str) -> Result<&ColumnFamily, StoreError> {
        family_of(&self.db, name)
    }

    fn table(&self, table: Table) -> Result<&ColumnFamily, StoreFault> {
        self.family(table.name())
            .map_err(|error| fault(table, &error))
    }

    /// Classifies a read error. Corruption is always broadcast, because the node must then stop.
    fn unreadable(&self, table: Table, error: rocksdb::Error) -> StoreFault {
        let is_damaged = is_damage(&error);
        let reason = error.into_string();
        self.failed_read.get_or_init(|| reason.clone());
        if !is_damaged {
            return StoreFault::Unreadable { table, reason };
        }
        let fault = StoreFault::Corrupted { table, reason };
        self.damage.send_if_modified(|known| {
            let is_first = known.is_none();
            known.get_or_insert_with(|| fault.to_string());
            is_first
        });
        fault
    }
}

/// Only for a database that has no readers yet. Nothing is durable before a flush.
impl WritableStore for StateDb {
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault> {
        self.write_changes(&changes)
    }

    fn leave_log(&mut self) -> Result<(), StoreFault> {
        self.empty_left_tables()
    }
}

impl StateDb {
    pub(super) fn write_changes(&self, changes: &Changes) -> Result<(), StoreFault> {
        self.drain_all()
            .and_then(|_| self.batch_of(changes.iter()))
            .and_then(|batch| self.write_batch(batch))
            .map_err(|error| fault(Table::Head, &error))
    }

    pub(super) fn empty_left_tables(&self) -> Result<(), StoreFault> {
        self.empty(Table::ALL.into_iter().filter(|table| table.is_left()))
            .map_err(|error| fault(Table::Head, &error))
    }
}

/// Returns what a row takes in a batch.
fn row_bytes((_, key, value): ChangeRef<'_>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len) + ROW_FRAME_BYTES
}

fn fault(table: Table, error: &StoreError) -> StoreFault {
    StoreFault::Unreadable {
        table,
        reason: error.to_string(),
    }
}

/// Reads how far the state in the database directory `path` was applied, without opening it for
/// writing.
pub(super) fn position_at(path: &Path) -> Result<AppliedPosition, StoreError> {
    let mut options = Options::default();
    options.set_keep_log_file_num(1);
    options.set_max_open_files(CHECKED_FILES_MAX);
    let db = DB::open_cf_for_read_only(&options, path, [POSITION], false)
        .map_err(|error| StoreError::database("opening a snapshot of", error))?;
    position_in(&db)
}

/// Reads every row in the database directory `path`, and with it every checksum, without opening it
/// for writing.
pub(super) fn read_all_at(path: &Path, step: impl Fn()) -> Result<(), StoreError> {
    let failed = |error| StoreError::database("reading a snapshot of", error);
    let mut options = Options::default();
    options.set_keep_log_file_num(1);
    options.set_max_open_files(CHECKED_FILES_MAX);
    let names: Vec<&str> = Table::ALL
        .iter()
        .map(|table| table.name())
        .chain([POSITION])
        .collect();
    let db = DB::open_cf_for_read_only(&options, path, &names, false).map_err(failed)?;

    for name in names {
        let mut reading = ReadOptions::default();
        reading.fill_cache(false);
        reading.set_readahead_size(READ_AHEAD_BYTES);

        let mut rows = db.raw_iterator_cf_opt(family_of(&db, name)?, reading);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
            step();
        }
        rows.status().map_err(failed)?;
    }
    Ok(())
}

fn position_in(db: &DB) -> Result<AppliedPosition, StoreError> {
    let family = family_of(db, POSITION)?;
    let row = |key| {
        db.get_cf(family, key)
            .map_err(|error| StoreError::database("reading", error))
    };
    AppliedPosition::decode(row(APPLIED)?.as_deref(), row(MEMBERSHIP)?.as_deref())
}

fn family_of<'a>(db: &'a DB, name: &str) -> Result<&'a ColumnFamily, StoreError> {
    db.cf_handle(name).ok_or_else(|| StoreError::Corrupted {
        reason: format!("the column family {name} is missing"),
    })
}

impl std::fmt::Debug for StateDb {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("StateDb")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}
