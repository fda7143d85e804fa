//! Whatever happens to a file of a backup in tiles, the offline check finds it and the next run repairs it.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use proofline_client::{
    Backup, BackupReport, BackupUpdateError, Client, ErrorKind, OperationError as _, RetryPolicy,
};
use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, REGISTRARS, expect, files,
    payloads::{commit, put},
    prelude::*,
    succession::{Damage, append_batch},
};
use proofline_verifier::{Policy, VerifiedCheckpoint};

/// A backup that is brought to the same checkpoint again and again, so that a repair must give the
/// same bytes.
struct BackupFixture {
    kit: Kit,
    root: PathBuf,
    client: Client,
    policy: Policy,
    note: Vec<u8>,
    to: VerifiedCheckpoint,
}

/// Leaves what the first run of an earlier release leaves first, so that the backup continues in
/// tiles.
fn begin_in_tiles(kit: &Kit) {
    fs::create_dir_all(kit.plan().root.join("backup/archive")).unwrap();
}

impl BackupFixture {
    /// Log 0 has three bundles and two pages, and has ended.
    async fn of_two_logs() -> Self {
        let kit = Kit::start();
        begin_in_tiles(&kit);
        append_batch(&kit, "first", 300).await;
        expect(
            &kit.typed("auditor", "cluster backup backup"),
            0,
            "verified",
        );
        append_batch(&kit, "second", 220).await;
        kit.end_log();
        expect(
            &kit.typed("auditor", "cluster backup backup"),
            0,
            "repaired   none",
        );
        expect(
            &kit.typed("auditor", "cluster trust-policy --out all.policy"),
            0,
            "",
        );
        let policy = kit.plan().root.join("all.policy");
        let fixture = Self::at_newest(kit, &policy).await;
        assert_eq!(fixture.update(0).await.unwrap().repaired, [""; 0]);
        fixture
    }

    async fn at_newest(kit: Kit, policy: &Path) -> Self {
        let (client, policy) = (
            kit.client("auditor"),
            Policy::parse(&fs::read(policy).unwrap()).unwrap(),
        );
        kit.publish();
        client.learn_logs().await.unwrap();
        let note = client.checkpoint().await.unwrap();
        Self {
            root: kit.plan().root.join("backup"),
            to: policy.verify_checkpoint(&note).unwrap(),
            kit,
            client,
            policy,
            note,
        }
    }

    async fn update(&self, reread_bytes: u64) -> Result<BackupReport, BackupUpdateError> {
        let _publishing = self.kit.keep_publishing();
        let backup = Backup::at(&self.root).rereading(reread_bytes);
        backup
            .update(
                &self.client,
                &self.policy,
                (&self.to, &self.note),
                &[],
                |_, _| (),
            )
            .await
    }

    /// Returns the files that the offline check names.
    fn check(&self) -> Vec<String> {
        let found = Backup::at(&self.root)
            .check(Some(&self.policy), |_, _| ())
            .unwrap();
        assert!(found.untrusted.is_none(), "{found:?}");
        [found.damaged, found.missing].concat()
    }

    /// Returns all files but the locks. Inventories have no content here, because each run changes
    /// them.
    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![self.root.clone()]);
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().path())
                .filter(|path| !path.ends_with(".lock"))
            {
                if path.is_dir() {
                    folders.push(path);
                } else {
                    let content = if path.ends_with("inventory") {
                        Vec::new()
                    } else {
                        fs::read(&path).unwrap()
                    };
                    files.insert(
                        path.strip_prefix(&self.root)
                            .unwrap()
                            .to_str()
                            .unwrap()
                            .to_owned(),
                        content,
                    );
                }
            }
        }
        files
    }

    fn stop_node(&mut self) {
        self.kit.stop_node();
        self.client = self.client.with_retry(RetryPolicy {
            within: Duration::from_millis(100),
            attempt: Duration::from_millis(100),
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_restores_identical_bytes() {
    let fixture = BackupFixture::of_two_logs().await;
    let intact = fixture.files();
    assert!(intact.len() >= 19, "{:?}", intact.keys());
    for file in intact.keys() {
        for damage in [Damage::Removed, Damage::Truncated, Damage::MiddleBit] {
            damage.apply(&fixture.root.join(file));
            assert_eq!(fixture.check(), [file.as_str()], "{damage:?}");
            assert_eq!(
                fixture.update(Backup::REREAD_BYTES).await.unwrap().repaired,
                [file.as_str()],
                "{damage:?}"
            );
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
async fn missing_inventory_refetches_only_damage() {
    let fixture = BackupFixture::of_two_logs().await;
    let intact = fixture.files();
    for (file, fetched) in [
        ("archive/tile/entries/001", 256),
        ("archive/tile/0/000", 0),
        ("signatures/0/0/000000", 0),
        ("genesis.bin", 0),
    ] {
        Damage::Removed.apply(&fixture.root.join("signatures/0/inventory"));
        Damage::MiddleBit.apply(&fixture.root.join(file));
        let report = fixture.update(0).await.unwrap();
        assert_eq!(
            (report.repaired, report.fetched_entries),
            (
                vec![file.to_owned(), "signatures/0/inventory".to_owned()],
                fetched
            )
        );
        assert!(fixture.files() == intact, "{file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rereads_rotate_through_every_file() {
    let fixture = BackupFixture::of_two_logs().await;
    let intact = fixture.files();
    let bundles = ["archive/tile/entries/000", "archive/tile/entries/001"];
    let (total, budget) = (
        intact.values().map(Vec::len).sum::<usize>() as u64,
        intact[bundles[0]].len() as u64 / 2,
    );
    let all = fixture.update(u64::MAX).await.unwrap();
    assert_eq!(
        (all.files, all.bytes, all.reread_bytes, all.written_bytes),
        (intact.len() as u64 - 2, total, total, 0)
    );

    Damage::MiddleBit.apply(&fixture.root.join(bundles[1]));
    let sizes_only = fixture.update(0).await.unwrap();
    assert!(
        sizes_only.repaired.is_empty() && sizes_only.reread_bytes < budget,
        "{sizes_only:?}"
    );
    let mut repaired = Vec::new();
    for _ in 0..total.div_ceil(budget) {
        repaired.push(fixture.update(budget).await.unwrap().repaired);
    }
    assert!(
        repaired[0].is_empty(),
        "the first run stops before the second bundle: {repaired:?}"
    );
    assert_eq!(repaired.concat(), [bundles[1]]);
    assert!(fixture.files() == intact);
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_repair_fixes_only_derivable_files() {
    let mut fixture = BackupFixture::of_two_logs().await;
    let intact = fixture.files();
    fixture.stop_node();
    for file in [
        "archive/checkpoint",
        "archive/tile/0/000",
        "genesis.bin",
        "signatures/0/head",
    ] {
        Damage::Removed.apply(&fixture.root.join(file));
    }
    assert_eq!(fixture.update(0).await.unwrap().repaired.len(), 4);
    assert!(fixture.files() == intact);

    let bundle = "archive/tile/entries/000";
    Damage::MiddleBit.apply(&fixture.root.join(bundle));
    for reread_bytes in [u64::MAX, 0] {
        let error = fixture.update(reread_bytes).await.unwrap_err();
        assert!(
            matches!(&error, BackupUpdateError::Unrepaired { log: 0, files, .. } if files == &[bundle]),
            "{error:?}"
        );
    }
    // From another copy of the backup.
    fs::write(fixture.root.join(bundle), &intact[bundle]).unwrap();
    fixture.update(0).await.unwrap();
    assert_eq!(fixture.check(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rewritten_log_cannot_overwrite_damaged_backup() {
    let mut kit = Kit::start();
    begin_in_tiles(&kit);
    let (node, copy) = (kit.plan().root.join("node-1"), kit.plan().root.join("copy"));
    kit.stop_node();
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(&node)
            .arg(&copy)
            .status()
            .unwrap()
            .success()
    );
    kit.start_node();
    append_batch(&kit, "first", 300).await;
    expect(
        &kit.typed("auditor", "cluster backup backup"),
        0,
        "verified",
    );

    kit.stop_node();
    fs::remove_dir_all(&node).unwrap();
    fs::rename(&copy, &node).unwrap();
    kit.start_node();
    append_batch(&kit, "second", 600).await;
    let policy = kit.plan().policy();
    let fixture = BackupFixture::at_newest(kit, &policy).await;
    for damaged in ["archive/checkpoint", "archive/tile/entries/000"] {
        Damage::MiddleBit.apply(&fixture.root.join(damaged));
        let before = fixture.files();
        let error = fixture.update(u64::MAX).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ProvenWrong, "{error:?}");
        assert!(fixture.files() == before, "{damaged}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_reaches_old_backup_copies() {
    let kit = Kit::start();
    let (mut gateway, root) = (kit.collector("gateway").await, &kit.plan().root);
    let update = || {
        kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys backup-keys",
        )
    };
    let rehearse = |backup: &str| {
        kit.recover(&format!(
            "rehearse --backup {backup} --payload-keys backup-keys --temp-dir ."
        ))
    };
    let early = commit(&kit, &mut gateway, b"a private prompt", &[0]).await;
    let late = commit(&kit, &mut gateway, b"another private prompt", &[0]).await;
    put(&kit, 0, &early).await.unwrap();
    expect(
        &kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys backup/keys",
        ),
        1,
        "inside the backup",
    );
    expect(&update(), 0, "1 added, 0 destroyed, 1 not uploaded yet");
    put(&kit, 0, &late).await.unwrap();
    expect(&update(), 0, "1 added, 0 destroyed, 0 not uploaded yet");
    expect(
        &kit.typed("auditor", "cluster backup backup"),
        1,
        "give --payloads",
    );
    expect(
        &kit.typed(
            "auditor",
            "cluster backup backup --payloads --keys other-keys",
        ),
        1,
        "does not hold the keys",
    );
    for file in files(&root.join("backup")) {
        assert!(
            !String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("private prompt"),
            "{}",
            file.display()
        );
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o077,
            0,
            "{}",
            file.display()
        );
    }
    assert!(
        std::process::Command::new("cp")
            .current_dir(root)
            .args(["-r", "backup", "old-copy"])
            .status()
            .unwrap()
            .success()
    );
    expect(&rehearse("old-copy"), 0, "2 payloads are restored");

    expect(
        &kit.typed(
            "admin",
            &format!("payload erase --tenant {TENANT} --subject u-1 --ground asked {REGISTRARS}"),
        ),
        0,
        "",
    );
    expect(&update(), 0, "0 added, 2 destroyed");
    for backup in ["backup", "old-copy"] {
        expect(&rehearse(backup), 0, "0 payloads are restored");
    }
    fs::remove_dir_all(root.join("old-copy/segments")).unwrap();
    expect(&rehearse("old-copy"), 1, "is damaged or missing");
    assert!(!fs::read_dir(root).unwrap().any(|file| {
        file.unwrap()
            .file_name()
            .to_string_lossy()
            .contains("rehearsal")
    }));
}
