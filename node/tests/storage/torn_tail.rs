//! A node starts after a power cut tore its last, unacknowledged record, and after no other damage.

use std::{collections::BTreeMap, fs, ops::Range, path::PathBuf};

use openraft::{EntryPayload, storage::RaftLogStorage as _, storage::RaftLogStorageExt as _};
use proofline_node::{
    exit::ExitCode,
    raft_types::{Entry, Group, Vote},
};

use crate::world::{World, append, indexes, log_id};

/// The write-ahead log of a new database.
const FIRST_WAL: &str = "000004.log";

/// A stopped node whose mark covers the entries 0 and 1.
struct Crash {
    world: World,
    wal: PathBuf,
    /// Where each later write is in the write-ahead log.
    writes: Vec<Range<usize>>,
}

impl Crash {
    /// Appends an entry of each size, and puts the earlier mark back.
    async fn after_writes(sizes: &[usize]) -> Self {
        let world = World::new();
        let high_water = world.dir().high_water();
        let wal = world.dir().raft_log().join(FIRST_WAL);
        let length = || fs::metadata(&wal).unwrap().len() as usize;

        let mut writes = Vec::new();
        let mark = world
            .run(async |journal| {
                append(journal, 1, 0..2).await;
                let mark = fs::read(&high_water).unwrap();

                for (index, size) in (2..).zip(sizes) {
                    let start = length();
                    let entry = Entry {
                        log_id: log_id(1, index),
                        payload: EntryPayload::Normal(Group::new(vec![b'x'; *size].into())),
                    };
                    journal.blocking_append([entry]).await.unwrap();
                    writes.push(start..length());
                }
                mark
            })
            .await;
        fs::write(high_water, mark).unwrap();

        Self { world, wal, writes }
    }

    fn zero(&self, range: Range<usize>) {
        let mut content = fs::read(&self.wal).unwrap();
        content[range].fill(0);
        fs::write(&self.wal, content).unwrap();
    }

    /// Returns the mark and the database's files, without its diagnostic logs.
    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let dir = self.world.dir();
        fs::read_dir(dir.raft_log())
            .unwrap()
            .map(|entry| entry.unwrap())
            .filter(|entry| !entry.file_name().to_string_lossy().starts_with("LOG"))
            .map(|entry| entry.path())
            .chain([dir.high_water()])
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    fn assert_refused_untouched(&self) {
        let before = self.files();

        let error = self.world.open().err().expect("it must be refused");

        assert_eq!(ExitCode::from(&error), ExitCode::StorageDamaged, "{error}");
        assert!(self.files() == before, "the files have changed");
    }
}

#[tokio::test]
async fn last_record_that_ends_in_zeros_is_dropped() {
    // Within one block, and over three: torn in the header, and in each fragment.
    let tears = [
        (6_000, 5),
        (6_000, 4_000),
        (80_000, 100),
        (80_000, 40_000),
        (80_000, 79_000),
    ];
    for (size, written) in tears {
        let crash = Crash::after_writes(&[100, size]).await;
        let torn = crash.writes[1].clone();
        crash.zero(torn.start + written..torn.end);
        let damaged = fs::read(&crash.wal).unwrap();

        let world = &crash.world;
        let found = world.run(async |journal| indexes(journal).await).await;
        assert_eq!(found, [0, 1, 2], "{written} of {size} bytes");
        assert!(fs::read(crash.wal.with_extension("log.torn")).unwrap() == damaged);

        world
            .run(async |journal| append(journal, 2, 3..4).await)
            .await;
        let found = world.run(async |journal| indexes(journal).await).await;
        assert_eq!(found, [0, 1, 2, 3]);
    }
}

#[tokio::test]
async fn damage_before_an_intact_record_is_refused() {
    // The mark covers neither record, so only the intact one shows that the first was synced.
    for (size, damage) in [(6_000, 3_000..6_000), (6_000, 4..5), (80_000, 100..70_000)] {
        let crash = Crash::after_writes(&[size, 100]).await;
        let start = crash.writes[0].start;
        crash.zero(start + damage.start..start + damage.end);

        crash.assert_refused_untouched();
    }
}

#[tokio::test]
async fn damage_before_a_later_file_is_refused() {
    let crash = Crash::after_writes(&[6_000]).await;
    fs::copy(&crash.wal, crash.wal.with_file_name("000099.log")).unwrap();
    crash.zero(3_000..crash.writes[0].end);

    crash.assert_refused_untouched();
}

#[tokio::test]
async fn zeros_below_the_mark_are_refused() {
    let crash = Crash::after_writes(&[6_000]).await;
    let write = &crash.writes[0];
    crash.zero(write.start - 50..write.end);

    crash.assert_refused_untouched();
}

#[tokio::test]
async fn zeros_in_a_promised_vote_are_refused() {
    let world = World::new();
    world
        .run(async |journal| {
            journal.save_vote(&Vote::new(1, 2)).await.unwrap();
            journal.save_vote(&Vote::new(2, 3)).await.unwrap();
        })
        .await;
    let crash = Crash {
        wal: world.wal(),
        world,
        writes: Vec::new(),
    };

    let length = fs::read(&crash.wal).unwrap().len();
    crash.zero(length - 20..length);

    crash.assert_refused_untouched();
}
