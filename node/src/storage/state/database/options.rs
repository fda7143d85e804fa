//! RocksDB tuning for the state. The files are self-describing, so every release can open them.

use proofline_ledger::{Lookups, Table};
use rocksdb::{Cache, DBCompactionStyle, DBCompressionType, Options, UniversalCompactOptions};

use crate::storage::sst::{self, Filter};

/// Blocks, indexes and filters in memory, over all databases of this process.
pub(super) const CACHE_BYTES: usize = 48 << 20;
/// Unflushed rows in memory, over all tables.
const WRITE_BUFFERS_BYTES: usize = 64 << 20;
const BLOCK_BYTES: usize = 16 << 10;
const OPEN_FILES_MAX: i32 = 512;
/// Size limit of each RocksDB info log file.
const INFO_LOG_BYTES: usize = 8 << 20;

/// Tables that grow with the log, at scattered keys. In levels, each compaction would rewrite their
/// old rows again.
const TIERED: [Table; 6] = [
    Table::Statements,
    Table::SessionLeaves,
    Table::Intents,
    Table::KeyHeads,
    Table::KeyBlocks,
    Table::KeyHashes,
];
/// Sorted runs of such a table at which some are merged, and how many at least. A key that is not
/// there is looked for in each.
const RUNS_MAX: i32 = 12;
const RUNS_MERGED_MIN: i32 = 4;
/// By how much a run may be larger than all newer ones together, and still be merged with them.
const RUNS_ALIKE_PERCENT: i32 = 30;
/// Tables of hashes, which do not compress.
const OF_HASHES: [Table; 6] = [
    Table::LogTiles,
    Table::LogHashes,
    Table::SessionChunks,
    Table::KeyHashes,
    Table::KeyHeads,
    Table::KeyMap,
];

/// Tables that most events read and write at scattered keys.
const RANDOM_ACCESS: [Table; 4] = [
    Table::Members,
    Table::SubjectTies,
    Table::KeyHeads,
    Table::KeyMap,
];
/// A lookup reads a whole block for one row.
const RANDOM_ACCESS_BLOCK_BYTES: usize = 4 << 10;
/// Every fourth flush rewrites the whole first level of such a table, so that level is small. The
/// default is 256 MiB.
const FIRST_LEVEL_BYTES: u64 = 16 << 20;
/// Files are larger by this factor in each lower level, so that a large table still has few of
/// them.
const FILE_GROWTH: i32 = 4;
/// Tables in which each call looks for keys that are new, and the share of a write buffer for a
/// Bloom filter over it: 262 kB.
const MEMTABLE_FILTERED: [Table; 2] = [Table::Members, Table::Intents];
const MEMTABLE_FILTER_RATIO: f64 = 0.004;

pub(super) fn database_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    options.set_db_write_buffer_size(WRITE_BUFFERS_BYTES);
    // One flush, and up to three compactions when files pile up: the merge of a whole table must
    // not stall the others.
    options.set_max_background_jobs(4);
    sst::limit_open_files(&mut options, OPEN_FILES_MAX);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(INFO_LOG_BYTES);
    options
}

pub(super) fn table_options(cache: &Cache, table: Table) -> Options {
    let filter = match table.lookups() {
        Lookups::Absent => Filter::Bloom,
        Lookups::Present => Filter::None,
    };
    let mut blocks = sst::block_options(cache, filter);
    blocks.set_block_size(BLOCK_BYTES);

    let mut options = Options::default();
    if TIERED.contains(&table) {
        in_tiers(&mut options);
    } else {
        // Every lookup checks the few small files of level 0.
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    }

    if RANDOM_ACCESS.contains(&table) {
        blocks.set_block_size(RANDOM_ACCESS_BLOCK_BYTES);
    }
    if RANDOM_ACCESS.contains(&table) && !TIERED.contains(&table) {
        options.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES);
        options.set_target_file_size_base(FIRST_LEVEL_BYTES / 2);
        options.set_target_file_size_multiplier(FILE_GROWTH);
    }
    if MEMTABLE_FILTERED.contains(&table) {
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_RATIO);
    }

    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(if OF_HASHES.contains(&table) {
        DBCompressionType::None
    } else {
        DBCompressionType::Lz4
    });
    options.set_write_buffer_size(WRITE_BUFFERS_BYTES);
    options.set_level_compaction_dynamic_level_bytes(true);
    options
}

fn in_tiers(options: &mut Options) {
    let mut tiers = UniversalCompactOptions::default();
    tiers.set_min_merge_width(RUNS_MERGED_MIN);
    tiers.set_size_ratio(RUNS_ALIKE_PERCENT);
    // Most rows are written once, so a full merge frees little space.
    tiers.set_max_size_amplification_percent(400);
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_universal_compaction_options(&tiers);
    // The defaults would rewrite each table once a month.
    options.set_periodic_compaction_seconds(0);
    options.set_ttl(0);
    options.set_level_zero_file_num_compaction_trigger(RUNS_MAX);
    options.set_level_zero_slowdown_writes_trigger(3 * RUNS_MAX);
    options.set_level_zero_stop_writes_trigger(4 * RUNS_MAX);
}
