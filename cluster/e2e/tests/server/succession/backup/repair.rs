//! Whatever happens to a file of a backup, the offline check finds it and the next run repairs it.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use proofline_client::{Backup, BackupReport, BackupUpdateError, Client, ErrorKind, OperationError as _, RetryPolicy};
use proofline_cluster::Tls;
use proofline_verifier::{Policy, VerifiedCheckpoint};
use serde_json::Value;

use super::super::{client, end_log, typed};
use crate::{
    archive::expect,
    world::{World, event},
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    Removed,
    Truncated,
    /// One bit of the byte at this offset.
    Bit(usize),
    MiddleBit,
}

impl Damage {
    pub(super) fn apply(self, path: &Path) {
        let mut content = fs::read(path).unwrap();
        let middle = content.len() / 2;
        match self {
            Self::Removed => return fs::remove_file(path).unwrap(),
            Self::Truncated => content.truncate(middle),
            Self::Bit(offset) => content[offset] ^= 1,
            Self::MiddleBit => content[middle] ^= 1,
        }
        fs::write(path, content).unwrap();
    }
}

/// Registers a collector, and appends one batch with it.
pub(super) async fn append(world: &World, collector: &str, events: usize) {
    let request = world.collector(collector).await.sign((0..events).map(|n| event(&format!("session-{}", n % 5))).collect());
    let first = world.ingest(0, collector).append(request).await.unwrap().into_inner().first_index;
    world.published(0, first + events as u64).await;
}

/// A backup that is brought to the same checkpoint again and again, so that a repair must give the same bytes.
struct Fixture {
    world: World,
    root: PathBuf,
    client: Client,
    policy: Policy,
    note: Vec<u8>,
    to: VerifiedCheckpoint,
}

impl Fixture {
    /// Log 0 has three bundles and two pages, and has ended.
    async fn of_two_logs() -> Self {
        let world = World::found(1, Tls::Mutual).await;
        append(&world, "first", 300).await;
        expect(&typed(&world, "auditor", "backup backup"), 0, "verified");
        append(&world, "second", 220).await;
        end_log(&world);
        expect(&typed(&world, "auditor", "backup backup"), 0, "repaired   none");
        expect(&typed(&world, "auditor", "node policy --out all.policy"), 0, "");
        let policy = world.plan().root.join("all.policy");
        let fixture = Self::at_newest(world, &policy).await;
        assert_eq!(fixture.update(0).await.unwrap().repaired, [""; 0]);
        fixture
    }

    async fn at_newest(world: World, policy: &Path) -> Self {
        let (client, policy) = (client(&world, "auditor"), Policy::parse(&fs::read(policy).unwrap()).unwrap());
        client.learn_logs().await.unwrap();
        let note = client.checkpoint().await.unwrap();
        Self { root: world.plan().root.join("backup"), to: policy.verify_checkpoint(&note).unwrap(), world, client, policy, note }
    }

    async fn update(&self, reread_bytes: u64) -> Result<BackupReport, BackupUpdateError> {
        let backup = Backup::at(&self.root).rereading(reread_bytes);
        backup.update(&self.client, &self.policy, (&self.to, &self.note), &[], |_, _| ()).await
    }

    /// Returns the files that the offline check names.
    fn check(&self) -> Vec<String> {
        let found = Backup::at(&self.root).check(Some(&self.policy), |_, _| ()).unwrap();
        assert!(found.untrusted.is_none(), "{found:?}");
        [found.damaged, found.missing].concat()
    }

    /// Returns all files but the locks. Inventories have no content here, because each run changes them.
    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![self.root.clone()]);
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| !path.ends_with(".lock")) {
                if path.is_dir() {
                    folders.push(path);
                } else {
                    let content = if path.ends_with("inventory") { Vec::new() } else { fs::read(&path).unwrap() };
                    files.insert(path.strip_prefix(&self.root).unwrap().to_str().unwrap().to_owned(), content);
                }
            }
        }
        files
    }

    fn stop_node(&mut self) {
        self.world.cluster.kill(0).unwrap();
        self.client = self.client.with_retry(RetryPolicy { within: Duration::from_millis(100), attempt: Duration::from_millis(100) });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_file_is_repaired_to_the_same_bytes_after_any_damage() {
    let fixture = Fixture::of_two_logs().await;
    let intact = fixture.files();
    assert!(intact.len() >= 19, "{:?}", intact.keys());
    for file in intact.keys() {
        for damage in [Damage::Removed, Damage::Truncated, Damage::MiddleBit] {
            damage.apply(&fixture.root.join(file));
            assert_eq!(fixture.check(), [file.as_str()], "{damage:?}");
            assert_eq!(fixture.update(Backup::REREAD_BYTES).await.unwrap().repaired, [file.as_str()], "{damage:?}");
            assert!(fixture.files() == intact, "{file}, {damage:?}");
        }
    }
    for folder in ["archive/tile", "archive", "signatures/0/0"] {
        fs::remove_dir_all(fixture.root.join(folder)).unwrap();
        assert!(!fixture.check().is_empty(), "{folder}");
        fixture.update(0).await.unwrap();
        assert_eq!(fixture.check(), [""; 0], "{folder}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_inventory_the_whole_log_is_verified_and_only_the_damaged_bundle_is_fetched() {
    let fixture = Fixture::of_two_logs().await;
    let intact = fixture.files();
    for (file, fetched) in [("archive/tile/entries/001", 256), ("archive/tile/0/000", 0), ("signatures/0/0/000000", 0), ("genesis.bin", 0)]
    {
        Damage::Removed.apply(&fixture.root.join("signatures/0/inventory"));
        Damage::MiddleBit.apply(&fixture.root.join(file));
        let report = fixture.update(0).await.unwrap();
        assert_eq!((report.repaired, report.fetched_entries), (vec![file.to_owned(), "signatures/0/inventory".to_owned()], fetched));
        assert!(fixture.files() == intact, "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_take_turns_in_rereading_until_every_file_was_read() {
    let fixture = Fixture::of_two_logs().await;
    let intact = fixture.files();
    let bundles = ["archive/tile/entries/000", "archive/tile/entries/001"];
    let (total, budget) = (intact.values().map(Vec::len).sum::<usize>() as u64, intact[bundles[0]].len() as u64 / 2);
    let all = fixture.update(u64::MAX).await.unwrap();
    assert_eq!((all.files, all.bytes, all.reread_bytes, all.written_bytes), (intact.len() as u64 - 2, total, total, 0));

    Damage::MiddleBit.apply(&fixture.root.join(bundles[1]));
    let sizes_only = fixture.update(0).await.unwrap();
    assert!(sizes_only.repaired.is_empty() && sizes_only.reread_bytes < budget, "{sizes_only:?}");
    let mut repaired = Vec::new();
    for _ in 0..total.div_ceil(budget) {
        repaired.push(fixture.update(budget).await.unwrap().repaired);
    }
    assert!(repaired[0].is_empty(), "the first run stops before the second bundle: {repaired:?}");
    assert_eq!(repaired.concat(), [bundles[1]]);
    assert!(fixture.files() == intact);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_node_what_can_be_derived_is_repaired_and_the_rest_fails_every_run() {
    let mut fixture = Fixture::of_two_logs().await;
    let intact = fixture.files();
    fixture.stop_node();
    for file in ["archive/checkpoint", "archive/tile/0/000", "genesis.bin", "signatures/0/head"] {
        Damage::Removed.apply(&fixture.root.join(file));
    }
    assert_eq!(fixture.update(0).await.unwrap().repaired.len(), 4);
    assert!(fixture.files() == intact);

    let bundle = "archive/tile/entries/000";
    Damage::MiddleBit.apply(&fixture.root.join(bundle));
    for reread_bytes in [u64::MAX, 0] {
        let error = fixture.update(reread_bytes).await.unwrap_err();
        assert!(matches!(&error, BackupUpdateError::Unrepaired { log: 0, files, .. } if files == &[bundle]), "{error:?}");
    }
    // From another copy of the backup.
    fs::write(fixture.root.join(bundle), &intact[bundle]).unwrap();
    fixture.update(0).await.unwrap();
    assert_eq!(fixture.check(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewritten_log_does_not_overwrite_a_damaged_backup() {
    let mut world = World::found(1, Tls::Mutual).await;
    let (node, copy) = (world.plan().root.join("node-1"), world.plan().root.join("copy"));
    world.cluster.stop_all().await.unwrap();
    assert!(Command::new("cp").arg("-a").arg(&node).arg(&copy).status().unwrap().success());
    world.cluster.start_all().await.unwrap();
    append(&world, "first", 300).await;
    expect(&typed(&world, "auditor", "backup backup"), 0, "verified");

    world.cluster.stop_all().await.unwrap();
    fs::remove_dir_all(&node).unwrap();
    fs::rename(&copy, &node).unwrap();
    world.cluster.start_all().await.unwrap();
    append(&world, "second", 600).await;
    let policy = world.plan().policy();
    let fixture = Fixture::at_newest(world, &policy).await;
    for damaged in ["archive/checkpoint", "archive/tile/entries/000"] {
        Damage::MiddleBit.apply(&fixture.root.join(damaged));
        let before = fixture.files();
        let error = fixture.update(u64::MAX).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ProvenWrong, "{error:?}");
        assert!(fixture.files() == before, "{damaged}");
    }
}

/// Runs `proofline cluster backup backup`, and returns its JSON.
pub(super) fn backup(world: &World, flags: &str, exit_code: i32) -> Value {
    let output = typed(world, "auditor", &format!("backup backup --output json{flags}"));
    expect(&output, exit_code, "");
    serde_json::from_slice(&output.stdout).unwrap()
}
