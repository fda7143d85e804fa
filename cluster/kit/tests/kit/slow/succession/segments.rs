//! Backups in segments: nothing is rewritten, damage is found and repaired, and a restore can begin
//! with the last log.

use std::{
    collections::BTreeMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use proofline_backup::{Address, Manifest, Manifests, Objects, PartRef, StatePart};
use proofline_backup_engine::{Backup, BackupUpdateError};
use proofline_client::SourceEvent;
use proofline_kit::{
    Kit, expect, files, inputs,
    payloads::{commit, put},
    prelude::*,
    succession::{Damage, append_batch, audit, backup, collector, events, policy, signer},
    told,
};
use proofline_proto::v1::ActionVerb;
use proofline_testing::assert_error;
use prost::Message as _;
use serde_json::json;

fn root(kit: &Kit) -> PathBuf {
    kit.plan().root.join("backup")
}

fn objects(kit: &Kit) -> Arc<dyn Objects> {
    fs::create_dir_all(root(kit)).unwrap();
    Address::Directory(root(kit)).open().unwrap()
}

fn manifest(kit: &Kit) -> Manifest {
    Manifests::read(&*objects(kit)).unwrap().intact
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |file: PathBuf| (file.clone(), fs::read(file).unwrap());
    files(directory).into_iter().map(read).collect()
}

fn rehearse(kit: &Kit, address: &str, flags: &str) -> std::process::Output {
    kit.recover(&format!("rehearse --backup {address} --temp-dir .{flags}"))
}

/// Two logs, the first of them backed up in two runs.
async fn two_logs(address: &str) -> Kit {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    let back_up = format!("cluster backup {address}");
    append_batch(&kit, "first", 300).await;
    audit(&kit, &back_up, 0, "verified");

    append_batch(&kit, "second", 220).await;
    let intent = SourceEvent {
        event: inputs::intent("session-1", ActionVerb::ToolCall, 0)
            .encode_to_vec()
            .into(),
        source: None,
    };
    gateway.append(vec![intent]).await.unwrap();
    kit.end_log();
    let _publishing = kit.keep_publishing();
    gateway.append(events("session-1", 1)).await.unwrap();
    let said = audit(&kit, &back_up, 0, "repaired   none");
    assert!(!said.contains("warning"), "{said}");
    kit
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_repaired_without_rewriting() {
    let kit = two_logs("backup").await;
    let damages = [Damage::Removed, Damage::Truncated, Damage::MiddleBit];
    for (number, damage) in damages.into_iter().cycle().take(4).enumerate() {
        let logs = manifest(&kit).logs;
        let parts = [
            &logs[0].segments[0],
            &logs[0].segments[1],
            &logs[1].segments[0],
            &logs[1].state[0],
        ];
        let name = &parts[number].name;
        damage.apply(&root(&kit).join(name));

        let (finding, exit_code) = match damage {
            Damage::Removed => ("missing", 4),
            _ => ("damaged", 3),
        };
        assert_eq!(backup(&kit, " --check", exit_code)[finding], json!([name]));
        expect(&rehearse(&kit, "backup", " --last-log"), 1, name);

        let before = contents(&root(&kit));
        assert_eq!(backup(&kit, "", 0)["repaired"], json!([name]));
        let after = contents(&root(&kit));
        assert!(before.iter().all(|(file, it)| after.get(file) == Some(it)));
    }

    let name = Manifest::name(manifest(&kit).run);
    Damage::MiddleBit.apply(&root(&kit).join(&name));
    assert_eq!(backup(&kit, " --check", 3)["damaged"], json!([name]));
    expect(&rehearse(&kit, "backup", ""), 1, "delete it to use the run");
    assert_eq!(backup(&kit, "", 0)["repaired"], json!([name]));

    assert_eq!(backup(&kit, " --check", 0)["logs"], "2");
    expect(&rehearse(&kit, "backup", ""), 0, "of 2 logs");
}

#[tokio::test(flavor = "multi_thread")]
async fn last_log_is_restored_alone_unless_its_state_is_false() {
    let kit = two_logs("backup").await;
    expect(
        &rehearse(&kit, "backup", " --last-log"),
        0,
        "NOT REPLAYED: log 0",
    );

    let (objects, true_one) = (objects(&kit), manifest(&kit));
    let state: StatePart = true_one.logs[1].state[0].read(&*objects).unwrap();
    for (run, table, refusal) in [
        (1, "collectors", "cannot restore"),
        (2, "intents", "lacks the row"),
        (3, "entries", "is not in its log"),
    ] {
        let mut lie = state.clone();
        let row = lie.rows.iter_mut().rfind(|row| row.table == table).unwrap();
        if table == "entries" {
            row.value.push(0);
        } else {
            *row.key.last_mut().unwrap() ^= 2;
        }

        let mut manifest = true_one.clone();
        manifest.run += run;
        manifest.logs[1].state = vec![PartRef::write(&*objects, "states/1/0", &lie).unwrap()];
        assert!(manifest.create(&*objects).unwrap());
        expect(&rehearse(&kit, "backup", " --last-log"), 1, refusal);
    }
    expect(&rehearse(&kit, "backup", ""), 0, "of 2 logs");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_manifest_does_not_go_unnoticed() {
    const WARNING: &str = "has later entries";
    let kit = two_logs("backup").await;
    assert!(!told(&rehearse(&kit, "backup", "")).contains(WARNING));

    Damage::Removed.apply(&root(&kit).join(Manifest::name(2)));
    expect(&rehearse(&kit, "backup", ""), 0, WARNING);
    audit(&kit, "cluster backup backup --check", 4, WARNING);

    Damage::Removed.apply(&root(&kit).join(Manifest::name(1)));
    audit(
        &kit,
        "cluster backup backup --check",
        4,
        "this is not a backup",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_commands_quote_the_address() {
    let kit = two_logs("a&b").await;
    expect(&rehearse(&kit, "a&b", ""), 0, "backup 'a&b' --check");

    Damage::Removed.apply(&kit.plan().root.join("a&b/genesis.bin"));
    audit(
        &kit,
        "cluster backup a&b --check",
        4,
        "backup 'a&b' --reread all",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_archive_replays() {
    let kit = two_logs("backup").await;
    audit(&kit, "cluster trust-policy --out all.policy", 0, "");
    audit(
        &kit,
        "cluster backup backup --to-archive tiles",
        0,
        "entries",
    );

    audit(
        &kit,
        "evidence archive check tiles --policy all.policy",
        0,
        "",
    );
    audit(
        &kit,
        "evidence replay --archive tiles --policy all.policy",
        0,
        "",
    );
    audit(
        &kit,
        "cluster backup backup --to-archive tiles",
        1,
        "a new directory",
    );
}

/// Storage whose writes fail after some number, or that lets a rival run end first.
#[derive(Debug)]
struct Unsteady {
    objects: Arc<dyn Objects>,
    writes_left: AtomicUsize,
    has_rival: bool,
}

impl Unsteady {
    fn write<T>(&self, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self.writes_left.fetch_sub(1, Ordering::Relaxed) {
            0 => Err(io::Error::other("the connection broke")),
            _ => write(),
        }
    }
}

impl fmt::Display for Unsteady {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("unsteady")
    }
}

impl Objects for Unsteady {
    fn get(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.objects.get(name)
    }

    fn create(&self, name: &str, content: Bytes) -> io::Result<bool> {
        if self.has_rival && name.starts_with("manifests") {
            let mut rival = Manifests::read(&*self.objects)?.intact;
            rival.run += 1;
            rival.create(&*self.objects)?;
        }
        self.write(|| self.objects.create(name, content))
    }

    fn replace(&self, name: &str, content: Bytes) -> io::Result<()> {
        self.write(|| self.objects.replace(name, content))
    }

    fn keeps_versions(&self) -> io::Result<bool> {
        Ok(true)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.write(|| self.objects.remove(name))
    }

    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, u64>> {
        self.objects.list(folder)
    }
}

fn unsteady(kit: &Kit, writes: usize, has_rival: bool) -> Backup {
    let storage = Unsteady {
        objects: objects(kit),
        writes_left: writes.into(),
        has_rival,
    };
    Backup::new(Arc::new(storage), None)
}

async fn update(kit: &Kit, backup: &Backup) -> Result<(), BackupUpdateError> {
    let (client, policy, _publishing) = (kit.client("auditor"), policy(kit), kit.keep_publishing());
    let note = client.checkpoint().await.unwrap();
    let to = policy.verify_checkpoint(&note).unwrap();
    let updated = backup.update(&client, &policy, &to, &note, &[], |_, _| ());
    updated.await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_or_concurrent_run_leaves_the_last_backup() {
    let kit = Kit::start();
    append_batch(&kit, "first", 30).await;
    let entries = backup(&kit, "", 0)["entries"].clone();
    append_batch(&kit, "second", 30).await;

    for (writes, has_rival, said) in [
        (0, false, "connection broke"),
        (1, false, "connection broke"),
        (9, true, "InUse"),
    ] {
        let error = update(&kit, &unsteady(&kit, writes, has_rival)).await;
        assert!(format!("{error:?}").contains(said), "{error:?}");
        assert_eq!(backup(&kit, " --check", 0)["entries"], entries);
    }

    update(&kit, &unsteady(&kit, 9, false)).await.unwrap();
    assert_ne!(backup(&kit, " --check", 0)["entries"], entries);
}

#[tokio::test(flavor = "multi_thread")]
async fn rewritten_log_does_not_get_into_the_backup() {
    let mut kit = Kit::start();
    let (node, copy) = (kit.plan().root.join("node-1"), kit.plan().root.join("copy"));
    kit.stop_node();
    let mut copying = std::process::Command::new("cp");
    assert!(
        copying
            .arg("-a")
            .arg(&node)
            .arg(&copy)
            .status()
            .unwrap()
            .success()
    );
    kit.start_node();
    append_batch(&kit, "first", 30).await;
    backup(&kit, "", 0);

    kit.stop_node();
    fs::remove_dir_all(&node).unwrap();
    fs::rename(&copy, &node).unwrap();
    kit.start_node();
    append_batch(&kit, "second", 60).await;

    let before = contents(&root(&kit));
    assert_error(
        update(&kit, &unsteady(&kit, 9, false)).await,
        "Backup(Wrong",
    );
    assert!(contents(&root(&kit)) == before);
}

/// Backs up one payload apart from the entries, and restores it.
async fn payloads_go_where_they_are_sent(address: &str, payloads: &str) -> Kit {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let upload = commit(&kit, &mut gateway, b"a private prompt", &[0]).await;
    put(&kit, 0, &upload).await.unwrap();

    let apart = format!("--keys keys --payloads-to {payloads}");
    audit(
        &kit,
        &format!("cluster backup {address} --payloads {apart}"),
        0,
        "1 added",
    );
    audit(
        &kit,
        &format!("cluster backup {address}"),
        1,
        "--payloads-to",
    );
    audit(
        &kit,
        &format!("cluster backup {address} --check"),
        0,
        "NOT CHECKED",
    );
    audit(
        &kit,
        &format!("cluster backup {address} --check --keys keys"),
        1,
        "--payloads-to",
    );
    audit(
        &kit,
        "cluster backup second --payloads --keys keys",
        1,
        "the keys of another backup",
    );
    audit(
        &kit,
        &format!("cluster backup {address} --check {apart}"),
        0,
        "1 decrypted",
    );

    expect(
        &rehearse(&kit, address, " --payload-keys keys"),
        1,
        "--payloads-from",
    );
    let flags = format!(" --payload-keys keys --payloads-from {payloads}");
    expect(
        &rehearse(&kit, address, &flags),
        0,
        "1 payloads are restored",
    );
    kit
}

#[tokio::test(flavor = "multi_thread")]
async fn payloads_can_be_apart_and_keys_are_in_no_bucket() {
    let kit = payloads_go_where_they_are_sent("backup", "sealed").await;
    assert!(!root(&kit).join("payloads").exists());

    let keys_in_a_bucket = "cluster backup backup --payloads --keys s3://bucket/keys";
    audit(&kit, keys_in_a_bucket, 1, "a local directory");
    let keys = kit.plan().root.join("keys");
    let refused = unsteady(&kit, 9, false).check_payload_places(&keys);
    assert!(refused.unwrap_err().to_string().contains("is versioned"));
}

/// `.ci/object-storage.sh` starts the server, and makes the buckets.
mod acceptance {
    use proofline_cluster::TENANT;
    use proofline_kit::REGISTRARS;

    use super::*;

    fn address(bucket: &str, prefix: &str) -> String {
        let endpoint = std::env::var("PROOFLINE_TEST_S3").unwrap();
        format!("s3://{bucket}/{prefix}?endpoint={endpoint}")
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs an S3 server: make object-storage"]
    async fn locked_bucket_is_extended_checked_and_restored() {
        let address = address("locked", "two/logs");
        let kit = two_logs(&address).await;

        audit(&kit, "cluster trust-policy --out all.policy", 0, "");
        let check = format!("cluster backup {address} --check --policy all.policy");
        audit(&kit, &check, 0, "VERIFIED");
        expect(&rehearse(&kit, &address, ""), 0, "of 2 logs");
        expect(&rehearse(&kit, &address, " --last-log"), 0, "NOT REPLAYED");
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs an S3 server: make object-storage"]
    async fn payloads_go_only_into_a_plain_bucket() {
        let (entries, sealed) = (address("locked", "entries"), address("plain", "sealed"));
        let kit = payloads_go_where_they_are_sent(&entries, &sealed).await;
        for bucket in ["locked", "versioned"] {
            let line = format!(
                "cluster backup {} --payloads --keys other",
                address(bucket, "all")
            );
            audit(&kit, &line, 1, "is versioned or locked");
        }

        let erase = format!("payload erase --tenant {TENANT} --person u-1 --ground asked");
        expect(&kit.typed("admin", &format!("{erase} {REGISTRARS}")), 0, "");
        let line =
            format!("cluster backup {entries} --payloads --keys keys --payloads-to {sealed}");
        audit(&kit, &line, 0, "1 destroyed");

        let bucket = Address::parse(Path::new(&sealed)).unwrap().open().unwrap();
        let left = bucket.list("payloads").unwrap();
        assert!(
            !left.keys().any(|name| name.ends_with(".sealed")),
            "{left:?}"
        );
    }
}
