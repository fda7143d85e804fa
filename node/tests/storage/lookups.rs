//! What a lookup reads does not grow with a table. Counted in bytes, not in time.

use std::{
    fs,
    path::{Path, PathBuf},
};

use proofline_ledger::{Store as _, Table};
use proofline_node::{
    payloads::{DiskReserve, Vault},
    storage::state::StateStore,
};
use rocksdb::{
    BlockBasedOptions, DB, Options, PerfContext, PerfMetric, PerfStatsLevel, SstFileWriter,
    perf::set_perf_stats,
};

use crate::world::World;

/// Their Bloom filter has 875 kB, and a shard of the block cache 768 KiB.
const KEYS: u64 = 700_000;
const LOOKUPS: u64 = 200;

fn named_like(directory: &Path, prefix: &str) -> PathBuf {
    let paths = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| {
            path.file_name()
                .unwrap()
                .to_str()
                .unwrap()
                .starts_with(prefix)
        })
        .max()
        .unwrap()
}

/// Adds a file of even keys with one filter and one index, as releases 0.1.0 and 0.2.0 wrote them.
fn add_unpartitioned_file(database: &Path, table: Table) {
    let (mut options, mut blocks) = (Options::default(), BlockBasedOptions::default());
    blocks.set_bloom_filter(10.0, false);
    options.set_block_based_table_factory(&blocks);
    let (mut writer, file) = (
        SstFileWriter::create(&options),
        database.with_extension("sst"),
    );
    writer.open(&file).unwrap();
    (0..KEYS).for_each(|key| writer.put((2 * key).to_be_bytes(), [1]).unwrap());
    writer.finish().unwrap();
    let db = DB::open_cf(&options, database, DB::list_cf(&options, database).unwrap()).unwrap();
    db.ingest_external_file_cf(db.cf_handle(table.name()).unwrap(), vec![file])
        .unwrap();
}

#[test]
fn old_large_filter_is_not_read_per_lookup() {
    let world = World::new();
    drop(StateStore::open(&world.dir()).unwrap());
    add_unpartitioned_file(&named_like(&world.dir().state(), "db-"), Table::Members);
    let (store, _writer) = StateStore::open(&world.dir()).unwrap();
    let get = |key: u64| {
        store
            .view()
            .get(Table::Members, &key.to_be_bytes())
            .unwrap()
    };

    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    assert_eq!(get(KEYS), Some(vec![1]));
    assert!(
        counters.metric(PerfMetric::BlockReadByte) > 0,
        "reads are counted"
    );
    counters.reset();
    (0..LOOKUPS).for_each(|number| assert_eq!(get(number * 6_000 + 1), None));
    let read = counters.metric(PerfMetric::BlockReadByte);
    assert!(
        read < LOOKUPS * 1_000,
        "{LOOKUPS} lookups of absent keys read {read} bytes"
    );
}

#[test]
fn all_tables_partition_filters_and_indexes() {
    let (world, payloads) = (World::new(), tempfile::tempdir().unwrap());
    let _open = (
        StateStore::open(&world.dir()).unwrap(),
        Vault::open(payloads.path(), DiskReserve::Bytes(0)).unwrap(),
    );
    for (database, at_least) in [
        (named_like(&world.dir().state(), "db-"), Table::ALL.len()),
        (payloads.path().join("db"), 6),
    ] {
        let options = fs::read_to_string(named_like(&database, "OPTIONS-")).unwrap();
        // The family `default` stays empty.
        let tables: Vec<_> = options
            .split("[TableOptions/BlockBasedTable ")
            .skip(1)
            .filter(|it| !it.starts_with("\"default\""))
            .collect();
        assert!(tables.len() >= at_least, "{}", database.display());
        for table in tables {
            for setting in [
                "partition_filters=true",
                "index_type=kTwoLevelIndexSearch",
                "cache_index_and_filter_blocks=false",
            ] {
                assert!(
                    table.contains(setting),
                    "{} lacks {setting}",
                    table.lines().next().unwrap()
                );
            }
        }
    }
}
