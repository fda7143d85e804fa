//! Concurrent readers of a Raft log whose records are being removed, like replication tasks,
//! including those of a deposed leader.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use openraft::{
    RaftLogReader as _,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _},
};
use proofline_node::raft::log::RaftEntryReader;

use crate::world::{World, entry, indexes, log_id};

const RECORDS: u64 = 3_000;
/// The records after these are still cached.
const PURGED: u64 = 1_900;
const READERS: u64 = 4;

/// Reads around the index where records are being removed, until stopped. Returns how many reads
/// were not empty.
async fn read_around(
    mut reader: RaftEntryReader,
    front: Arc<AtomicU64>,
    done: Arc<AtomicBool>,
    offset: u64,
) -> u64 {
    let mut got_some = 0;
    while !done.load(Ordering::Relaxed) {
        // The records that are removed next, and those after them.
        let start = (front.load(Ordering::Relaxed) + offset).saturating_sub(4);
        let got = reader
            .limited_get_log_entries(start, start + 20)
            .await
            .unwrap();
        assert!(
            got.iter()
                .zip(start..)
                .all(|(entry, index)| entry.log_id.index == index),
            "a run from {start} on: {got:?}"
        );
        got_some += u64::from(!got.is_empty());
    }
    got_some
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn read_during_removal_is_contiguous_or_empty() {
    let world = World::new();
    world
        .run(async |journal| {
            for first in (0..RECORDS).step_by(100) {
                journal
                    .blocking_append((first..first + 100).map(|index| entry(1, index)))
                    .await
                    .unwrap();
            }
            let (front, done) = (
                Arc::new(AtomicU64::new(0)),
                Arc::new(AtomicBool::new(false)),
            );
            let mut readers = Vec::new();
            for number in 0..READERS {
                let reader = journal.get_log_reader().await;
                readers.push(tokio::spawn(read_around(
                    reader,
                    front.clone(),
                    done.clone(),
                    2 * number,
                )));
            }
            for upto in (0..PURGED).step_by(5) {
                front.store(upto, Ordering::Relaxed);
                journal.purge(log_id(1, upto)).await.unwrap();
            }
            for term in 2..60 {
                // The end is replaced, as a new leader does.
                front.store(RECORDS - 12, Ordering::Relaxed);
                journal
                    .truncate_after(Some(log_id(1, RECORDS - 11)))
                    .await
                    .unwrap();
                journal
                    .blocking_append((RECORDS - 10..RECORDS).map(|index| entry(term, index)))
                    .await
                    .unwrap();
            }
            done.store(true, Ordering::Relaxed);
            for reader in readers {
                assert!(reader.await.unwrap() > 0, "something was read");
            }
        })
        .await;
}

#[tokio::test]
async fn reading_purged_entries_returns_nothing() {
    let world = World::new();
    world
        .run(async |journal| {
            journal
                .blocking_append((0..10).map(|index| entry(1, index)))
                .await
                .unwrap();
            journal.purge(log_id(1, 4)).await.unwrap();
            let mut reader = journal.get_log_reader().await;
            assert_eq!(reader.limited_get_log_entries(4, 8).await.unwrap().len(), 0);
            assert_eq!(reader.limited_get_log_entries(5, 8).await.unwrap().len(), 3);
        })
        .await;
}

/// Each open of the Raft log flushes the previous one's writes into a new file, and compaction
/// merges some of them.
#[tokio::test]
async fn purge_keeps_next_record_at_file_boundaries() {
    const EACH: u64 = 5;
    const TIMES: u64 = 14;
    let world = World::new();
    for first in (0..TIMES).map(|time| time * EACH) {
        world
            .run(async |journal| {
                journal
                    .blocking_append((first..first + EACH).map(|index| entry(1, index)))
                    .await
                    .unwrap()
            })
            .await;
    }
    world
        .run(async |journal| {
            for upto in 0..TIMES * EACH - 1 {
                journal.purge(log_id(1, upto)).await.unwrap();
                assert_eq!(indexes(journal).await.first(), Some(&(upto + 1)));
            }
        })
        .await;
}
