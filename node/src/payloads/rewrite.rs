//! Compacts the files that contained erased or expired rows, all ranges at once, on a thread of its
//! own so that puts never wait for it.
//!
//! A pending-rewrite row stays until no older file remains, write-ahead logs included.

use std::{
    collections::BTreeSet,
    fs,
    ops::Range,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use prost::Message as _;
use rocksdb::{BottommostLevelCompaction, CompactOptions, FlushOptions, WriteBatch};

use super::{
    Vault, VaultError,
    rows::{ErasureStage, FAMILIES, PAYLOADS, REWRITES, generation, subject_of_rewrite},
};

/// Timeout for the database to delete a file that it replaced.
const FILE_REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval while waiting for that.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Vault {
    /// Compacts the files that contain erased rows, once for all pending erasures, and those with
    /// expired rows when a purge is due. Call it from one thread other than the writer. Returns
    /// `false` if old files still exist, in which case the caller must retry.
    pub fn rewrite(&self) -> Result<bool, VaultError> {
        let subjects = self.rewrites(ErasureStage::RewriteFiles, usize::MAX)?;
        let linked = [
            self.rewrites(ErasureStage::RewriteRange, usize::MAX)?,
            self.ranges_to_purge()?,
        ]
        .concat();
        let waiting = [&subjects[..], &linked].concat();
        let Some((key, row)) = waiting.first() else {
            return Ok(true);
        };

        // Rewrite one row so that there is something to flush, which also rotates the write-ahead
        // log.
        let mut flush_trigger = WriteBatch::default();
        flush_trigger.put_cf(self.family(REWRITES)?, key, row.encode_to_vec());
        self.write(flush_trigger)?;

        let subjects = subjects
            .iter()
            .filter_map(|(key, row)| Some((subject_of_rewrite(key)?, row.index)));
        let mut ranges: Vec<_> = subjects
            .map(|(id, index)| generation(&id, 0)..generation(&id, index))
            .collect();
        ranges.extend(
            linked
                .into_iter()
                .map(|(_, row)| row.from..row.to)
                .filter(|range| !range.is_empty()),
        );
        ranges.sort_by(|one, other| one.start.cmp(&other.start));

        let mut old = self.files("log")?;
        let families = FAMILIES
            .iter()
            .map(|name| self.family(name))
            .collect::<Result<Vec<_>, _>>()?;
        let mut flush = FlushOptions::default();
        flush.set_wait(true);
        self.db
            .flush_cfs_opt(&families, &flush)
            .map_err(|error| VaultError::database("flushing", error))?;

        let tables = self.tables()?;
        let has_any = |table: &&SstFile| {
            ranges
                .iter()
                .any(|range| table.overlaps(&range.start, &range.end))
        };
        old.extend(
            tables
                .iter()
                .filter(has_any)
                .map(|table| table.path.clone()),
        );

        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        options.set_exclusive_manual_compaction(false);
        for range in merge_ranges(&ranges, &tables) {
            self.db.compact_range_cf_opt(
                self.family(PAYLOADS)?,
                Some(range.start),
                Some(range.end),
                &options,
            );
        }

        // RocksDB does not report whether it compacted, and deletes replaced files a little later.
        let until = Instant::now() + FILE_REMOVAL_TIMEOUT;
        while old.iter().any(|path| path.exists()) {
            if Instant::now() > until {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }

        // Only now are the erasures done: until here, a crash leaves them pending.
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

    /// Returns the SST files of the payload column family.
    fn tables(&self) -> Result<Vec<SstFile>, VaultError> {
        let live = self
            .db
            .live_files()
            .map_err(|error| VaultError::database("listing the files of", error))?;
        let payload_files = live
            .into_iter()
            .filter(|file| file.column_family_name == PAYLOADS);
        let describe = |file: rocksdb::LiveFile| SstFile {
            path: self.database().join(file.name.trim_start_matches('/')),
            first: file.start_key.unwrap_or_default(),
            last: file.end_key.unwrap_or_default(),
        };
        Ok(payload_files.map(describe).collect())
    }

    fn files(&self, ending: &str) -> Result<BTreeSet<PathBuf>, VaultError> {
        let failed = |source| VaultError::File {
            action: "listing",
            path: self.database(),
            source,
        };
        let paths = fs::read_dir(self.database())
            .map_err(failed)?
            .map(|entry| entry.map(|entry| entry.path()).map_err(failed));
        let has_extension = |path: &PathBuf| {
            path.extension()
                .is_some_and(|extension| extension == ending)
        };
        paths
            .filter(|path| path.as_ref().map_or(true, has_extension))
            .collect()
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

/// Merges adjacent ranges that overlap the same file, so that it is compacted only once. `ranges`
/// must be sorted.
fn merge_ranges<'a>(ranges: &'a [Range<Vec<u8>>], tables: &[SstFile]) -> Vec<Range<&'a [u8]>> {
    let mut joined = Vec::<Range<&[u8]>>::new();
    for range in ranges {
        let meets_both = |last: &Range<&[u8]>| {
            let mut near = tables
                .iter()
                .filter(|table| table.overlaps(&range.start, &range.end));
            near.any(|table| table.overlaps(last.start, last.end))
        };
        match joined.last_mut().filter(|last| meets_both(last)) {
            Some(last) => last.end = last.end.max(&range.end),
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
    fn ranges_in_one_table_are_merged() {
        let table = |first, last| SstFile {
            path: PathBuf::new(),
            first: vec![first],
            last: vec![last],
        };
        let tables = [table(0, 30), table(40, 60)];
        let ranges = [range(1, 2), range(5, 6), range(41, 42), range(90, 91)];
        let together: Vec<_> = merge_ranges(&ranges, &tables)
            .into_iter()
            .map(|it| it.start[0]..it.end[0])
            .collect();
        assert_eq!(together, [1..6, 41..42, 90..91]);
        assert_eq!(merge_ranges(&ranges, &[table(0, 99)]).len(), 1);
        assert_eq!(
            merge_ranges(&[range(1, 20), range(5, 6)], &tables),
            [&[1][..]..&[20][..]],
            "a range within another"
        );
        assert!(
            tables[0].overlaps(&[30], &[31]) && !tables[0].overlaps(&[31], &[32]),
            "the last key is in the table"
        );
    }
}
