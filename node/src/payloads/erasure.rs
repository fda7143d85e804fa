//! Removes payloads from this disk, by erasure or by expiry.
//!
//! An erasure has three stages, and its progress is persisted. First, keys are destroyed in batches, after which none of the subject's
//! payloads can be decrypted. Second, rows are deleted in bounded steps. Third, another thread compacts the files that contained them, all
//! ranges at once, so puts never wait for it. The pending-rewrite row stays until no older file remains.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::Range,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use proofline_ledger::{CommittedPayload, EntryIndex, Erasure, Retention, Store, Subject, UnixNanos, payloads};
use prost::Message as _;
use rocksdb::{BottommostLevelCompaction, CompactOptions, Direction, FlushOptions, IteratorMode, WriteBatch};

use super::{
    Vault, VaultError,
    rows::{
        ARRIVALS, ERASED, ErasedRow, ErasureStage, FAMILIES, LocationRow, PAYLOADS, PLACES, REWRITES, RewriteRow, THROUGH, TOTALS,
        TotalsRow, entry_of, generation, location_key, payload_key, rewrite_key, subject_id, subject_of_rewrite, tenant_prefix,
    },
};

/// Subjects whose keys one step destroys. Each costs a few fsyncs, which block puts.
const SUBJECTS_PER_STEP: usize = 32;
/// Rows that one step removes.
const ROWS_PER_STEP: usize = 256;
/// Bytes of encrypted payloads that one step reads: values are stored with their keys.
const BYTES_PER_STEP: usize = 16 << 20;
/// Timeout for the database to delete a file that it replaced.
const FILE_REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval while waiting for that.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of one sweep step over a tenant's payloads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SweepResult {
    /// Payloads that were deleted.
    pub deleted: u64,
    /// Expired payloads kept by a hold.
    pub held: u64,
    /// The cursor for the next step; `None` when all expired payloads were scanned.
    pub next: Option<Vec<u8>>,
}

/// The progress of an erasure on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasureStatus {
    /// The newest erasure whose keys were destroyed; 0: none.
    pub by: u64,
    /// When the keys were destroyed.
    pub unix_ns: u64,
    /// Keys of the subject that are here now.
    pub keys: u64,
    /// No file contains data encrypted under those keys any more.
    pub is_rewritten: bool,
}

impl Vault {
    /// Destroys the keys for the next batch of erasures that this store has not applied, and returns the batch's size. Call it from the
    /// writer thread until it returns 0.
    ///
    /// On return: no key from before these erasures is on disk, and the rows they encrypted are queued for deletion. After a crash the
    /// erasures are repeated.
    ///
    /// # Errors
    /// [`VaultError`] when the disk fails.
    pub fn destroy_keys(&self, state: &impl Store, now_unix_ns: u64) -> Result<u64, VaultError> {
        let waiting = payloads::erasures(state, self.through()?, SUBJECTS_PER_STEP)?;
        let Some(last) = waiting.last() else { return Ok(0) };
        let mut subjects = BTreeMap::<[u8; 32], &Erasure>::new();
        for erasure in &waiting {
            // In the order of the log: the newest counts.
            subjects.insert(subject_id(&erasure.subject), erasure);
        }
        let mut noted = WriteBatch::default();
        let mut destroyed = WriteBatch::default();
        for (id, erasure) in &subjects {
            let done = self.erased(id)?;
            let index = erasure.index.0.max(done.index);
            if done.index < index || done.destroyed_unix_ns == 0 {
                self.note_erasure(&mut noted, id, index, &erasure.subject.tenant)?;
                let row = ErasedRow { index, destroyed_unix_ns: now_unix_ns };
                destroyed.put_cf(self.family(ERASED)?, id, row.encode_to_vec());
            }
        }
        self.write(noted)?;
        for (id, erasure) in &subjects {
            self.keys.destroy_before(id, erasure.index.0.max(self.erased(id)?.index))?;
        }
        destroyed.put_cf(self.family(ERASED)?, THROUGH, last.ordinal.to_be_bytes());
        self.write(destroyed)?;
        Ok(waiting.len() as u64)
    }

    fn note_erasure(&self, batch: &mut WriteBatch, id: &[u8; 32], index: u64, tenant: &str) -> Result<(), VaultError> {
        batch.put_cf(self.family(ERASED)?, id, ErasedRow { index, destroyed_unix_ns: 0 }.encode_to_vec());
        let row = RewriteRow { tenant: tenant.to_owned(), index };
        batch.put_cf(self.family(REWRITES)?, rewrite_key(ErasureStage::DeleteRows, id, 0), row.encode_to_vec());
        Ok(())
    }

    /// Deletes a bounded number of rows of a subject whose keys were destroyed. Returns whether there was any work. Writer thread only.
    ///
    /// # Errors
    /// [`VaultError`] when the disk fails.
    pub fn remove_erased(&self) -> Result<bool, VaultError> {
        let Some((key, row)) = self.rewrites(ErasureStage::DeleteRows, 1)?.pop() else { return Ok(false) };
        let Some(id) = subject_of_rewrite(&key) else { return Err(VaultError::Damaged { what: REWRITES }) };
        let (found, is_all) = self.sealed_in(&(generation(&id, 0)..generation(&id, row.index)))?;
        let mut batch = WriteBatch::default();
        let mut erased_rows = Vec::new();
        for sealed in &found {
            batch.delete_cf(self.family(PAYLOADS)?, sealed);
            erased_rows.push(entry_of(sealed).ok_or(VaultError::Damaged { what: "the key of a payload's row" })?);
        }
        self.remove(&mut batch, &row.tenant, &erased_rows)?;
        if is_all {
            // Even if there were no rows: payloads that expired earlier may still be in files.
            batch.delete_cf(self.family(REWRITES)?, &key);
            batch.put_cf(self.family(REWRITES)?, rewrite_key(ErasureStage::RewriteFiles, &id, row.index), row.encode_to_vec());
        }
        self.write(batch)?;
        Ok(true)
    }

    /// Compacts the files that contain erased rows, once for all pending erasures. Call it from one thread other than the writer. Returns
    /// `false` if old files still exist, in which case the caller must retry.
    ///
    /// # Errors
    /// [`VaultError`] when the disk fails.
    pub fn rewrite(&self) -> Result<bool, VaultError> {
        let waiting = self.rewrites(ErasureStage::RewriteFiles, usize::MAX)?;
        let Some((key, row)) = waiting.first() else { return Ok(true) };
        // Rewrite one row so that there is something to flush, which also rotates the write-ahead log.
        let mut again = WriteBatch::default();
        again.put_cf(self.family(REWRITES)?, key, row.encode_to_vec());
        self.write(again)?;
        let subjects = waiting.iter().filter_map(|(key, row)| Some((subject_of_rewrite(key)?, row.index)));
        let ranges: Vec<_> = subjects.map(|(id, index)| generation(&id, 0)..generation(&id, index)).collect();
        let mut old = self.files("log")?;
        let families = FAMILIES.iter().map(|name| self.family(name)).collect::<Result<Vec<_>, _>>()?;
        let mut flush = FlushOptions::default();
        flush.set_wait(true);
        self.db.flush_cfs_opt(&families, &flush).map_err(|error| VaultError::database("flushing", error))?;
        let tables = self.tables()?;
        let has_any = |table: &&SstFile| ranges.iter().any(|range| table.overlaps(&range.start, &range.end));
        old.extend(tables.iter().filter(has_any).map(|table| table.path.clone()));
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        options.set_exclusive_manual_compaction(false);
        for range in merge_ranges(&ranges, &tables) {
            self.db.compact_range_cf_opt(self.family(PAYLOADS)?, Some(range.start), Some(range.end), &options);
        }
        // RocksDB does not report whether it compacted, and deletes replaced files a little later.
        let until = Instant::now() + FILE_REMOVAL_TIMEOUT;
        while old.iter().any(|path| path.exists()) {
            if Instant::now() > until {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
        let mut batch = WriteBatch::default();
        for (key, _) in &waiting {
            batch.delete_cf(self.family(REWRITES)?, key);
        }
        self.write(batch)?;
        Ok(true)
    }

    /// Cancels a running [`Self::rewrite`], along with all other background work of the database.
    pub fn stop_rewriting(&self) {
        self.db.cancel_all_background_work(false);
    }

    /// Deletes a bounded number of a tenant's expired payloads that are not on hold, starting at the cursor `from`. Writer thread only.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn sweep(&self, state: &impl Store, retention: &Retention, now: UnixNanos, from: Option<&[u8]>) -> Result<SweepResult, VaultError> {
        let tenant = &retention.tenant;
        let first = tenant_prefix(tenant);
        let last = [&first[..], &[u8::MAX; 41]].concat();
        let keys = self.keys_in(PLACES, from.unwrap_or(&first), &last, ROWS_PER_STEP)?;
        let mut swept = SweepResult::default();
        let mut past = Vec::new();
        let mut is_over = keys.len() < ROWS_PER_STEP;
        for key in &keys {
            let (index, digest) = entry_of(key).ok_or(VaultError::Damaged { what: "the key of a payload's row" })?;
            // A state rolled back by a crash does not have the entry yet.
            let Some(payload) = self.entry(state, index)?.and_then(|entry| CommittedPayload::of(&entry, &digest)) else { continue };
            if payload.committed >= retention.cutoff(now) {
                is_over = true;
                break;
            }
            match payload.held(state)? {
                Some(_) => swept.held += 1,
                None => past.push((index, digest)),
            }
        }
        if !past.is_empty() {
            let mut batch = WriteBatch::default();
            self.remove(&mut batch, tenant, &past)?;
            for (index, digest) in &past {
                batch.delete_cf(self.family(PLACES)?, super::entries::copy_key(*index, digest));
            }
            self.write(batch)?;
        }
        swept.deleted = past.len() as u64;
        swept.next = keys.last().filter(|_| !is_over).map(|last| [&last[..], &[0]].concat());
        Ok(swept)
    }

    /// Returns this node's progress on the latest erasure of a subject.
    ///
    /// # Errors
    /// [`VaultError`] when the disk fails.
    pub fn destroyed(&self, subject: &Subject) -> Result<ErasureStatus, VaultError> {
        let id = subject_id(subject);
        let keys = self.keys.count(&id)?;
        let row = self.erased(&id)?;
        if row.destroyed_unix_ns == 0 {
            return Ok(ErasureStatus { keys, ..ErasureStatus::default() });
        }
        let has_rows = self.row::<RewriteRow>(REWRITES, &rewrite_key(ErasureStage::DeleteRows, &id, 0))?.is_some();
        let (from, to) = (rewrite_key(ErasureStage::RewriteFiles, &id, 0), rewrite_key(ErasureStage::RewriteFiles, &id, u64::MAX));
        let is_rewritten = !has_rows && self.keys_in(REWRITES, &from, &to, 1)?.is_empty();
        Ok(ErasureStatus { by: row.index, unix_ns: row.destroyed_unix_ns, keys, is_rewritten })
    }

    pub(super) fn erased(&self, id: &[u8; 32]) -> Result<ErasedRow, VaultError> {
        Ok(self.row(ERASED, id)?.unwrap_or_default())
    }

    fn through(&self) -> Result<u64, VaultError> {
        let row = self.db.get_cf(self.family(ERASED)?, THROUGH).map_err(|error| VaultError::database("reading", error))?;
        Ok(row.and_then(|row| row.as_slice().try_into().ok().map(u64::from_be_bytes)).unwrap_or(0))
    }

    /// Adds the deletion of some of one tenant's payloads to an atomic batch.
    pub(super) fn remove(&self, batch: &mut WriteBatch, tenant: &str, removed: &[(EntryIndex, [u8; 32])]) -> Result<(), VaultError> {
        let mut totals = self.totals_row(tenant)?;
        for (index, digest) in removed {
            let place_key = location_key(tenant, *index, digest);
            let Some(place) = self.row::<LocationRow>(PLACES, &place_key)? else { continue };
            batch.delete_cf(self.family(PAYLOADS)?, payload_key(&place.subject, place.since, *index, digest));
            batch.delete_cf(self.family(ARRIVALS)?, place.number.to_be_bytes());
            batch.delete_cf(self.family(PLACES)?, &place_key);
            let TotalsRow { payloads, bytes } = totals;
            totals = TotalsRow { payloads: payloads.saturating_sub(1), bytes: bytes.saturating_sub(place.bytes) };
        }
        batch.put_cf(self.family(TOTALS)?, tenant_prefix(tenant), totals.encode_to_vec());
        Ok(())
    }

    fn rewrites(&self, stage: ErasureStage, limit: usize) -> Result<Vec<(Vec<u8>, RewriteRow)>, VaultError> {
        let (from, to) = (rewrite_key(stage, &[0; 32], 0), rewrite_key(stage, &[u8::MAX; 32], u64::MAX));
        let mut found = Vec::new();
        for key in self.keys_in(REWRITES, &from, &to, limit)? {
            let row = self.row(REWRITES, &key)?.unwrap_or_default();
            found.push((key, row));
        }
        Ok(found)
    }

    /// Returns the first payload keys in a range, and whether those are all.
    fn sealed_in(&self, range: &Range<Vec<u8>>) -> Result<(Vec<Vec<u8>>, bool), VaultError> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for row in self.db.iterator_cf(self.family(PAYLOADS)?, IteratorMode::From(&range.start, Direction::Forward)) {
            let (key, sealed) = row.map_err(|error| VaultError::database("reading", error))?;
            if key[..] >= range.end[..] {
                break;
            }
            if found.len() == ROWS_PER_STEP || bytes > BYTES_PER_STEP {
                return Ok((found, false));
            }
            bytes += sealed.len();
            found.push(key.into_vec());
        }
        Ok((found, true))
    }

    /// Returns the SST files of the payload column family.
    fn tables(&self) -> Result<Vec<SstFile>, VaultError> {
        let live = self.db.live_files().map_err(|error| VaultError::database("listing the files of", error))?;
        let sealed = live.into_iter().filter(|file| file.column_family_name == PAYLOADS);
        let of = |file: rocksdb::LiveFile| SstFile {
            path: self.database().join(file.name.trim_start_matches('/')),
            first: file.start_key.unwrap_or_default(),
            last: file.end_key.unwrap_or_default(),
        };
        Ok(sealed.map(of).collect())
    }

    fn files(&self, ending: &str) -> Result<BTreeSet<PathBuf>, VaultError> {
        let failed = |source| VaultError::File { action: "listing", path: self.database(), source };
        let paths = fs::read_dir(self.database()).map_err(failed)?.map(|entry| entry.map(|entry| entry.path()).map_err(failed));
        let is_one = |path: &PathBuf| path.extension().is_some_and(|it| it == ending);
        paths.filter(|path| path.as_ref().map_or(true, is_one)).collect()
    }
}

/// An SST file of encrypted payloads, with its first and last key.
struct SstFile {
    path: PathBuf,
    first: Vec<u8>,
    last: Vec<u8>,
}

impl SstFile {
    /// Returns whether the file's keys overlap a range.
    fn overlaps(&self, from: &[u8], to: &[u8]) -> bool {
        self.first.as_slice() < to && from <= self.last.as_slice()
    }
}

/// Merges adjacent ranges that overlap the same file, so that it is compacted only once. `ranges` must be sorted.
fn merge_ranges<'a>(ranges: &'a [Range<Vec<u8>>], tables: &[SstFile]) -> Vec<Range<&'a [u8]>> {
    let mut joined = Vec::<Range<&[u8]>>::new();
    for range in ranges {
        let meets_both = |last: &Range<&[u8]>| {
            let mut near = tables.iter().filter(|table| table.overlaps(&range.start, &range.end));
            near.any(|table| table.overlaps(last.start, last.end))
        };
        match joined.last_mut().filter(|last| meets_both(last)) {
            Some(last) => last.end = &range.end,
            None => joined.push(range.start.as_slice()..range.end.as_slice()),
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: u8, to: u8) -> Range<Vec<u8>> {
        vec![from]..vec![to]
    }

    #[test]
    fn ranges_that_meet_one_table_are_written_again_together() {
        let table = |first, last| SstFile { path: PathBuf::new(), first: vec![first], last: vec![last] };
        let tables = [table(0, 30), table(40, 60)];
        let ranges = [range(1, 2), range(5, 6), range(41, 42), range(90, 91)];
        let together: Vec<_> = merge_ranges(&ranges, &tables).into_iter().map(|it| it.start[0]..it.end[0]).collect();
        assert_eq!(together, [1..6, 41..42, 90..91]);
        assert_eq!(merge_ranges(&ranges, &[table(0, 99)]).len(), 1);
        assert!(tables[0].overlaps(&[30], &[31]) && !tables[0].overlaps(&[31], &[32]), "the last key is in the table");
    }
}
