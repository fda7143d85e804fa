//! The database of the Raft log: records by index, and a few meta rows in their own column family,
//! because one odd key among ordered ones makes every file overlap and costs compactions.
//!
//! Invariants: writes that Raft relies on return after an fsync (the one exception says so);
//! recovery stops at the first damaged record that is not the tail, and never skips one. This
//! module knows nothing of the mark, and does not notice a lost tail.

use std::path::Path;

use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Direction,
    IteratorMode, Options, ReadOptions, WriteBatch, WriteOptions,
};
use rustix::fs::{Mode, OFlags};

use super::{
    RaftLogError,
    layout::{ByteCursor, put_log_id, put_vote},
    record::ChainHash,
};
use crate::raft_types::{LogId, Vote};

const RECORDS: &str = "records";
const META: &str = "meta";
const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
const WRITE_BUFFER_BYTES: usize = 24 << 20;
const FILE_BYTES: u64 = 64 << 20;
const WAL_BYTES: u64 = 96 << 20;
const FILES_OPEN_MAX: i32 = 64;
/// Size limit of each RocksDB info log file.
const INFO_LOG_BYTES: usize = 8 << 20;

/// The last record that was removed from the front.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PurgePoint {
    pub(super) log_id: LogId,
    pub(super) chain: ChainHash,
}

impl PurgePoint {
    /// Creates a purge point whose record was never here: the chain restarts after it.
    pub(super) fn anchored(log_id: LogId) -> Self {
        Self {
            log_id,
            chain: ChainHash::anchor(&log_id),
        }
    }
}

/// The open database.
pub(super) struct RecordDb {
    db: DB,
    synced: WriteOptions,
}

impl RecordDb {
    /// Returns whether a database was ever created in `path`.
    pub(super) fn exist(path: &Path) -> bool {
        path.join("CURRENT").exists()
    }

    pub(super) fn open(path: &Path) -> Result<Self, RaftLogError> {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_atomic_flush(true);
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        options.set_recycle_log_file_num(0);
        options.set_max_total_wal_size(WAL_BYTES);
        options.set_max_open_files(FILES_OPEN_MAX);
        // Flushed records are hardly ever read, and would push the state out of the page cache.
        options.set_use_direct_io_for_flush_and_compaction(supports_direct_io(path));
        options.set_keep_log_file_num(4);
        options.set_max_log_file_size(INFO_LOG_BYTES);

        Self::new(DB::open_cf_descriptors(&options, path, families()))
    }

    /// Opens what precedes the first damage in the write-ahead log, and changes no file.
    pub(super) fn read_until_damage(path: &Path) -> Result<Self, RaftLogError> {
        let mut options = Options::default();
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        options.set_max_open_files(FILES_OPEN_MAX);

        Self::new(DB::open_cf_descriptors_read_only(
            &options,
            path,
            families(),
            false,
        ))
    }

    fn new(opened: Result<DB, rocksdb::Error>) -> Result<Self, RaftLogError> {
        let db = opened.map_err(|error| RaftLogError::database("opening", error))?;

        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        Ok(Self { db, synced })
    }

    /// Appends records.
    ///
    /// On return: all of them are on the disk. A crash inside leaves a prefix of earlier appends,
    /// and of this one all or nothing.
    pub(super) fn append(
        &self,
        records: impl Iterator<Item = (u64, Vec<u8>)>,
    ) -> Result<(), RaftLogError> {
        let family = self.family(RECORDS)?;
        let mut batch = WriteBatch::default();
        for (index, record) in records {
            batch.put_cf(family, index.to_be_bytes(), record);
        }
        self.commit(batch)
    }

    /// Removes the record `since` and everything after it.
    ///
    /// On return: they are gone for good. A crash inside leaves all of them or none.
    pub(super) fn truncate(&self, since: u64) -> Result<(), RaftLogError> {
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(
            self.family(RECORDS)?,
            since.to_be_bytes(),
            u64::MAX.to_be_bytes(),
        );
        self.commit(batch)
    }

    /// Removes everything up to `purged`, and stores its position in the chain.
    ///
    /// On return: they are gone for good. A crash inside leaves all of them or none.
    pub(super) fn purge(&self, purged: &PurgePoint) -> Result<(), RaftLogError> {
        let start = 0_u64.to_be_bytes();
        let last = purged.log_id.index.to_be_bytes();
        let end = purged.log_id.index.saturating_add(1).to_be_bytes();

        let mut row = Vec::with_capacity(56);
        put_log_id(&mut row, &purged.log_id);
        row.extend_from_slice(&purged.chain.0);
        let mut batch = WriteBatch::default();
        batch.put_cf(self.family(META)?, PURGED, row);
        batch.delete_range_cf(self.family(RECORDS)?, start, end);
        self.commit(batch)?;

        // Frees whole files at once; the range above covers the rest. This range includes its end:
        // with the exclusive end used above, a file that ends with the first record after the purge
        // would be deleted, and that record with it.
        self.db
            .delete_file_in_range_cf(self.family(RECORDS)?, start, last)
            .map_err(|error| RaftLogError::database("freeing files of", error))
    }

    /// Saves the vote.
    ///
    /// On return: it is on the disk.
    pub(super) fn save_vote(&self, vote: &Vote) -> Result<(), RaftLogError> {
        let mut row = Vec::with_capacity(17);
        put_vote(&mut row, vote);
        let mut batch = WriteBatch::default();
        batch.put_cf(self.family(META)?, VOTE, row);
        self.commit(batch)
    }

    /// Saves how far the log is committed, without an fsync: it only saves a restarted node some
    /// waiting.
    pub(super) fn save_committed(&self, committed: &LogId) -> Result<(), RaftLogError> {
        let mut row = Vec::with_capacity(24);
        put_log_id(&mut row, committed);
        self.db
            .put_cf(self.family(META)?, COMMITTED, row)
            .map_err(|error| RaftLogError::database("writing", error))
    }

    pub(super) fn vote(&self) -> Result<Option<Vote>, RaftLogError> {
        self.meta(VOTE, |cursor| cursor.vote())
    }

    pub(super) fn committed(&self) -> Result<Option<LogId>, RaftLogError> {
        self.meta(COMMITTED, |cursor| cursor.log_id())
    }

    pub(super) fn purged(&self) -> Result<Option<PurgePoint>, RaftLogError> {
        self.meta(PURGED, |cursor| {
            Some(PurgePoint {
                log_id: cursor.log_id()?,
                chain: ChainHash(cursor.array()?),
            })
        })
    }

    pub(super) fn record(&self, index: u64) -> Result<Option<Vec<u8>>, RaftLogError> {
        self.db
            .get_cf(self.family(RECORDS)?, index.to_be_bytes())
            .map_err(|error| RaftLogError::database("reading", error))
    }

    /// Calls `visit` with every record from `from` on, in order of index.
    pub(super) fn walk(
        &self,
        from: u64,
        mut visit: impl FnMut(u64, &[u8]) -> Result<(), RaftLogError>,
    ) -> Result<(), RaftLogError> {
        let mut reading = ReadOptions::default();
        reading.fill_cache(false);
        reading.set_readahead_size(4 << 20);
        let start = from.to_be_bytes();
        let records = self.db.iterator_cf_opt(
            self.family(RECORDS)?,
            reading,
            IteratorMode::From(&start, Direction::Forward),
        );
        for row in records {
            let (key, record) = row.map_err(|error| RaftLogError::database("reading", error))?;
            visit(index_of(&key)?, &record)?;
        }
        Ok(())
    }

    fn meta<T>(
        &self,
        key: &'static [u8],
        read: impl Fn(&mut ByteCursor<'_>) -> Option<T>,
    ) -> Result<Option<T>, RaftLogError> {
        let row = self
            .db
            .get_cf(self.family(META)?, key)
            .map_err(|error| RaftLogError::database("reading", error))?;
        let Some(row) = row else { return Ok(None) };
        let mut cursor = ByteCursor(&row);
        let value = read(&mut cursor).filter(|_| cursor.end().is_some());
        value.map(Some).ok_or_else(|| RaftLogError::Corrupted {
            reason: format!("meta row {}", key.escape_ascii()),
        })
    }

    fn commit(&self, batch: WriteBatch) -> Result<(), RaftLogError> {
        self.db
            .write_opt(batch, &self.synced)
            .map_err(|error| RaftLogError::database("writing", error))
    }

    fn family(&self, name: &str) -> Result<&ColumnFamily, RaftLogError> {
        self.db
            .cf_handle(name)
            .ok_or_else(|| RaftLogError::Corrupted {
                reason: format!("the column family {name} is missing"),
            })
    }
}

/// Returns whether the file system of `path` supports direct I/O. The probe file never has a name.
fn supports_direct_io(path: &Path) -> bool {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let directory = if path.exists() {
        Some(path)
    } else {
        path.parent()
    };
    directory.is_some_and(|directory| rustix::fs::open(directory, flags, Mode::empty()).is_ok())
}

fn families() -> [ColumnFamilyDescriptor; 2] {
    [RECORDS, META].map(|name| ColumnFamilyDescriptor::new(name, family_options()))
}

fn family_options() -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(2);
    options.set_target_file_size_base(FILE_BYTES);
    options
}

fn index_of(key: &[u8]) -> Result<u64, RaftLogError> {
    let bytes = key.try_into().map_err(|_| RaftLogError::Corrupted {
        reason: "a record's key is not 8 bytes".to_owned(),
    })?;
    Ok(u64::from_be_bytes(bytes))
}
