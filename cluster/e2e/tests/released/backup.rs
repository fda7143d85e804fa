//! The backup and the feed that a release wrote: later runs continue them, and the backup restores.

use std::{fs, path::Path, process::Command};

use proofline_cluster::{Binaries, Cluster};
use serde_json::{Value, json};

use crate::{
    Version, lacks, released, say,
    stored::{SIGNERS, StoredCluster},
    succeed, today,
};

fn flip_a_bit(path: &Path) {
    let mut content = fs::read(path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(path, content).unwrap();
}

/// Returns the id of each line of a feed, in order.
fn feed_ids(directory: &Path) -> Vec<Value> {
    let mut files: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.retain(|file| {
        file.extension()
            .is_some_and(|extension| extension == "jsonl")
    });
    files.sort();
    let text: String = files
        .iter()
        .map(|file| fs::read_to_string(file).unwrap())
        .collect();
    text.lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["metadata"]["uid"].take())
        .collect()
}

for_each_release!(offline_check_finds_bit_flip_in_every_file, since 0.2, exhaustive);
fn offline_check_finds_bit_flip_in_every_file(version: Version) {
    let release = version.unpack(&["backup"]);
    let check = || {
        let mut command = Command::new(today("proofline"));
        command
            .args(["cluster", "backup"])
            .arg(release.path("backup"))
            .args(["--check", "--output", "json", "--policy"]);
        say(command.arg(version.file("policy.txt")))
            .json()
            .remove(0)
    };
    let entries = match version {
        Version::V0_2 => "636",
        Version::V0_3 => "628",
        Version::V0_4 => "603",
        Version::V0_5 => "647",
        Version::V0_6 => "653",
        _ => "716",
    };
    assert_eq!(
        lacks(
            &json!({ "exit_code": 0, "logs": "2", "entries": entries }),
            &check(),
            &[]
        ),
        [""; 0]
    );

    // Only a restore reads the payloads, and a run writes the inventory anew.
    let files = [
        ".",
        "-type",
        "f",
        "-not",
        "-name",
        ".lock",
        "-not",
        "-name",
        "inventory",
        "-not",
        "-path",
        "./payloads/*",
    ];
    let listed = succeed(
        Command::new("find")
            .args(files)
            .current_dir(release.path("backup")),
    )
    .out;

    // A backup in segments counts neither its manifest nor its genesis file.
    let uncounted = if version >= Version::V0_4 { 2 } else { 0 };
    assert_eq!(
        check()["files"],
        (listed.lines().count() - uncounted).to_string()
    );

    for file in listed.lines().map(|line| line.trim_start_matches("./")) {
        let path = release.path("backup").join(file);
        flip_a_bit(&path);
        let found = check();
        assert!(
            found["exit_code"] == 3 && found["damaged"].as_array().unwrap().contains(&file.into()),
            "{file}: {found}"
        );
        flip_a_bit(&path);
    }
}

fn recover(stored: &StoredCluster, line: &str) {
    succeed(
        Command::new(today("proofline-node"))
            .arg("recover")
            .args(line.split(' '))
            .current_dir(&stored.plan.root),
    );
}

/// Replaces all nodes by a new one that starts from a backup.
async fn restore(stored: &StoredCluster, cluster: &mut Cluster, source: &str) {
    cluster.stop_all().await.unwrap();
    let (node, _) = cluster.add_node().unwrap();
    recover(
        stored,
        &format!(
            "plan --config {}.toml --backup {source} --reason flood --out plan",
            node.name
        ),
    );
    stored.answer(&format!(
        "cluster logs sign cluster/plan/order --yes {SIGNERS}"
    ));
    cluster.plan.new_peer_root(&node).unwrap();
    recover(
        stored,
        &format!("begin --config {}.toml --plan plan", node.name),
    );
    cluster.start_all().await.unwrap();
    cluster.plan.add_client("admin").unwrap();
    stored.answer("cluster trust-policy --out all.policy");
    fs::copy(stored.release.path("all.policy"), stored.plan.policy()).unwrap();
}

for_each_release!(async feed_and_backup_continue_and_restore_works, since 0.2, exhaustive);
async fn feed_and_backup_continue_and_restore_works(version: Version) {
    let has_payloads = version >= Version::V0_3;
    let (archives, back_up, source): (&[&str], _, _) = if has_payloads {
        (
            &["backup", "siem", "backup-keys"],
            "cluster backup backup --payloads --keys backup-keys",
            "../backup --payload-keys ../backup-keys",
        )
    } else {
        (&["backup", "siem"], "cluster backup backup", "../backup")
    };

    let stored = StoredCluster::unpack(version, archives).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    stored.keep_content();
    let (untouched, _) = cluster.add_node().unwrap();
    recover(
        &stored,
        &format!(
            "plan --config {}.toml --backup {source} --reason trial --out trial",
            untouched.name
        ),
    );

    let old_lines = feed_ids(&stored.release.path("siem")).len();
    for directory in ["siem", "fresh"] {
        succeed(&mut stored.command(
            &today("proofline"),
            &format!("log tail --once --format ocsf --out {directory}"),
        ));
    }
    let (continued, fresh) = (
        feed_ids(&stored.release.path("siem")),
        feed_ids(&stored.release.path("fresh")),
    );
    assert!(
        continued.len() > old_lines && fresh.starts_with(&continued),
        "a gap or a duplicate: {:?}",
        &continued[old_lines - 1..]
    );

    let damaged: &[&str] = match version {
        Version::V0_7 => &["segments/0/000000000000-a77142f247323a1b", "genesis.bin"],
        Version::V0_6 => &["segments/0/000000000000-2c91c5d01d481d6c", "genesis.bin"],
        Version::V0_5 => &["segments/0/000000000000-330d6a7fed8c2ae8", "genesis.bin"],
        Version::V0_4 => &["segments/0/000000000000-afc922f89cf28f18", "genesis.bin"],
        _ => &[
            "archive/tile/entries/001",
            "genesis.bin",
            "signatures/0/0/000000",
        ],
    };
    damaged
        .iter()
        .for_each(|file| flip_a_bit(&stored.release.path("backup").join(file)));
    let todays_line = if has_payloads {
        back_up.to_owned()
    } else {
        format!("{back_up} --without-payloads")
    };
    let mut repaired: Vec<String> =
        serde_json::from_value(stored.answer(&todays_line)["repaired"].take()).unwrap();
    repaired.sort_by_key(|file| damaged.iter().position(|it| it == file));
    assert_eq!(
        repaired.first().map(String::as_str),
        damaged.first().copied()
    );
    assert!(repaired.contains(&"genesis.bin".to_owned()), "{repaired:?}");
    assert!(!stored.release.path("backup/signatures").exists());
    // The released program and today's may take turns.
    let by_old = succeed(&mut stored.command(&released("proofline"), back_up))
        .json()
        .remove(0);
    stored.answer("cluster backup backup --check");
    let by_new = stored.answer(&todays_line);
    assert_eq!(by_new["repaired"], json!([]));
    assert!(
        by_old
            .as_object()
            .unwrap()
            .keys()
            .all(|field| by_new.get(field).is_some()),
        "{by_old} {by_new}"
    );
    assert_eq!(
        stored.answer("cluster backup backup --check")["entries"],
        by_new["entries"]
    );

    let session = stored.answer("session show run-42");
    restore(&stored, &mut cluster, source).await;
    assert_eq!(
        stored.answer("session show run-42")["entries"],
        session["entries"]
    );
    if has_payloads {
        stored.assert_content_as_left();
    }
    cluster.stop_all().await.unwrap();
}

for_each_release!(async released_keys_survive_a_restore_without_payloads, since 0.3, exhaustive);
async fn released_keys_survive_a_restore_without_payloads(version: Version) {
    let stored = StoredCluster::unpack(version, &["backup", "backup-keys"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    stored.keep_content();
    let back_up = "cluster backup backup --payloads --keys backup-keys";

    // A backup in tiles restores only whole.
    let source = if version == Version::V0_3 {
        "../backup"
    } else {
        "../backup --last-log"
    };
    restore(&stored, &mut cluster, source).await;

    let mut keys = proofline_kit::files(&stored.release.path("backup-keys"));
    keys.retain(|file| file.extension().is_some_and(|extension| extension == "key"));
    let read_keys = || Vec::from_iter(keys.iter().map(|file| fs::read(file).unwrap()));
    let before = read_keys();

    let report = stored.answer(back_up);
    assert_eq!(report["payloads"]["destroyed"], "0", "{report}");
    assert_ne!(report["payloads"]["missing"].as_str().unwrap(), "0");
    assert!(!before.is_empty() && read_keys() == before);
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_in_tiles_is_checked_converted_and_restored() {
    offline_check_finds_bit_flip_in_every_file(Version::V0_3);
    feed_and_backup_continue_and_restore_works(Version::V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_conversion_leaves_a_whole_backup() {
    for version in [Version::V0_2, Version::V0_3] {
        let stored = StoredCluster::unpack(version, &["backup"]).await;
        let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
        stored.keep_content();
        let backup = stored.release.path("backup");
        drop(fs::remove_dir_all(backup.join("payloads")));

        let back_up = "cluster backup backup --without-payloads";
        let checked = || {
            let entries = stored.answer("cluster backup backup --check")["entries"].take();
            entries.as_str().unwrap().parse::<u64>().unwrap()
        };
        let before = checked();

        // What a kill inside the write of the first manifest leaves.
        fs::create_dir(backup.join("manifests")).unwrap();
        fs::write(backup.join("manifests/0000000001#1"), "torn").unwrap();
        assert_eq!(checked(), before);

        for written in ["segments/0", "segments/1", "manifests/0000000001"] {
            let mut command = stored.command(&today("proofline"), back_up);
            let mut run = command.stdout(std::process::Stdio::null()).spawn().unwrap();
            while !backup.join(written).exists() && run.try_wait().unwrap().is_none() {
                std::thread::yield_now();
            }
            run.kill().unwrap();
            run.wait().unwrap();
            assert!(checked() >= before, "{written}");
        }

        let report = stored.answer(back_up);
        assert_eq!(report["entries"], checked().to_string());
        assert!(!backup.join("signatures").exists() && !backup.join("archive/tile").exists());
        restore(&stored, &mut cluster, "../backup").await;
        cluster.stop_all().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_keeps_tiles_that_it_cannot_check() {
    let stored = StoredCluster::unpack(Version::V0_2, &["backup"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let backup = stored.release.path("backup");
    fs::remove_file(backup.join("signatures/0/head")).unwrap();
    fs::write(backup.join("archive/checkpoint"), "damaged").unwrap();

    let line = "cluster backup backup --without-payloads";
    let refused = say(&mut stored.command(&today("proofline"), line));
    assert!(
        refused.out.contains("could not be repaired"),
        "{}",
        refused.out
    );
    assert!(backup.join("archive/tile/entries/000").exists());
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_sets_aside_tiles_without_a_head() {
    let stored = StoredCluster::unpack(Version::V0_2, &["backup"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let backup = stored.release.path("backup");
    let tile = fs::read(backup.join("archive/tile/entries/000")).unwrap();
    fs::remove_file(backup.join("signatures/0/head")).unwrap();
    fs::remove_file(backup.join("archive/checkpoint")).unwrap();

    stored.answer("cluster backup backup --without-payloads");
    let kept = fs::read(backup.join("archive/lost/0/tile/entries/000"));
    assert_eq!(kept.unwrap(), tile);
    stored.answer("cluster backup backup --check");
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_fetches_only_new_entries() {
    let stored = StoredCluster::unpack(Version::V0_2, &["backup"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let number = |value: &Value| value.as_str().unwrap().parse::<u64>().unwrap();

    let before = number(&stored.answer("cluster backup backup --check")["entries"]);
    let report = stored.answer("cluster backup backup --without-payloads");
    assert_eq!(
        number(&report["fetched"]),
        number(&report["entries"]) - before
    );
    assert_eq!(report["repaired"], json!([]));
    cluster.stop_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn group_keys_survive_a_restore_without_payloads() {
    released_keys_survive_a_restore_without_payloads(Version::V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_key_is_kept_while_a_sealed_file_is_damaged() {
    let stored = StoredCluster::unpack(Version::V0_3, &["backup", "backup-keys"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    stored.keep_content();
    let back_up = "cluster backup backup --payloads --keys backup-keys";

    let files = |directory: &str, extension: &str| {
        let mut files = proofline_kit::files(&stored.release.path(directory));
        files.retain(|file| file.extension().is_some_and(|found| found == extension));
        assert!(!files.is_empty());
        files
    };
    let keys = files("backup-keys", "key");
    let sealed = files("backup", "sealed");

    sealed.iter().for_each(|file| flip_a_bit(file));
    let refused = say(&mut stored.command(&today("proofline"), back_up));
    assert!(refused.out.contains("its key was kept"), "{}", refused.out);
    assert!(keys.iter().all(|key| key.exists()));

    // The sealed files alone say what a key covers.
    sealed.iter().for_each(|file| flip_a_bit(file));
    for index in files("backup", "index") {
        fs::write(index, "").unwrap();
    }
    stored.answer(back_up);
    cluster.stop_all().await.unwrap();
}
