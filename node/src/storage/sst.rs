//! How the state and the payload store write and read RocksDB's table files (SST files).
//!
//! Always true: what a lookup reads from a file does not grow with the file. A block that is larger
//! than a shard of the block cache never stays there, and would be read and checksummed again for
//! every lookup.

use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, Options};

const FILTER_BITS_PER_KEY: f64 = 10.0;

/// Whether files get a Bloom filter, which pays where keys are often absent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Filter {
    Bloom,
    None,
}

/// Returns the options for the files of one column family.
pub(crate) fn block_options(cache: &Cache, filter: Filter) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // Partitions of about 4 KiB, which always go through the cache.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    // The rest stays in memory while its file is open: the list of partitions, and the whole index
    // and filter of a file from release 0.1.0 or 0.2.0. Pinned in the cache instead, those would
    // push everything else out of it.
    blocks.set_cache_index_and_filter_blocks(false);
    match filter {
        Filter::Bloom => blocks.set_bloom_filter(FILTER_BITS_PER_KEY, false),
        Filter::None => {}
    }
    blocks
}

/// Limits the files that a database keeps open.
pub(crate) fn limit_open_files(options: &mut Options, limit: i32) {
    options.set_max_open_files(limit);
    // With the default of 64 shards, a few busy files in one shard close each other long before the
    // limit is reached.
    options.set_table_cache_num_shard_bits(0);
}
