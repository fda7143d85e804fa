//! The backup and the feed that a release wrote: later runs continue them, and the backup restores.

use std::{fs, path::Path, process::Command};

use proofline_cluster::Binaries;
use serde_json::{Value, json};

use crate::{
    Version, lacks, say,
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

for_each_release!(offline_check_finds_bit_flip_in_every_file, since 0.2);
fn offline_check_finds_bit_flip_in_every_file(version: Version) {
    let release = version.unpack(&["backup"]);
    let check = || {
        let mut command = Command::new(today("proofline"));
        command
            .arg("backup")
            .arg(release.path("backup"))
            .args(["--check", "--output", "json", "--policy"]);
        say(command.arg(version.file("policy.txt")))
            .json()
            .remove(0)
    };
    let entries = if version == Version::V0_2 {
        "636"
    } else {
        "628"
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
    assert_eq!(check()["files"], listed.lines().count().to_string());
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

for_each_release!(async feed_and_backup_continue_and_restore_works, since 0.2);
async fn feed_and_backup_continue_and_restore_works(version: Version) {
    let has_payloads = version >= Version::V0_3;
    let (archives, back_up, source): (&[&str], _, _) = if has_payloads {
        (
            &["backup", "siem", "backup-keys"],
            "backup backup --payloads --keys backup-keys",
            "../backup --payload-keys ../backup-keys",
        )
    } else {
        (&["backup", "siem"], "backup backup", "../backup")
    };

    let stored = StoredCluster::unpack(version, archives).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    stored.keep_content();
    let recover = |line: &str| {
        succeed(
            Command::new(today("proofline-node"))
                .arg("recover")
                .args(line.split(' '))
                .current_dir(&stored.plan.root),
        );
    };
    let (untouched, _) = cluster.add_node().unwrap();
    recover(&format!(
        "plan --config {}.toml --backup {source} --reason trial --out trial",
        untouched.name
    ));

    let old_lines = feed_ids(&stored.release.path("siem")).len();
    for directory in ["siem", "fresh"] {
        succeed(&mut stored.command(
            &today("proofline"),
            &format!("tail --once --format ocsf --out {directory}"),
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

    let damaged = [
        "archive/tile/entries/001",
        "genesis.bin",
        "signatures/0/0/000000",
    ];
    damaged
        .iter()
        .for_each(|file| flip_a_bit(&stored.release.path("backup").join(file)));
    assert_eq!(stored.answer(back_up)["repaired"], json!(damaged));
    // The programs of both releases may take turns.
    let by_old = succeed(&mut stored.command(&version.program("proofline"), back_up))
        .json()
        .remove(0);
    stored.answer("backup backup --check");
    let by_new = stored.answer(back_up);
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
        stored.answer("backup backup --check")["entries"],
        by_new["entries"]
    );

    let session = stored.answer("session show run-42");
    cluster.stop_all().await.unwrap();
    let (node, _) = cluster.add_node().unwrap();
    recover(&format!(
        "plan --config {}.toml --backup {source} --reason flood --out plan",
        node.name
    ));
    stored.answer(&format!("log sign cluster/plan/order --yes {SIGNERS}"));
    cluster.plan.new_peer_root(&node).unwrap();
    recover(&format!("begin --config {}.toml --plan plan", node.name));
    cluster.start_all().await.unwrap();
    cluster.plan.add_client("admin").unwrap();
    stored.answer("node policy --out all.policy");
    fs::copy(stored.release.path("all.policy"), stored.plan.policy()).unwrap();
    assert_eq!(
        stored.answer("session show run-42")["entries"],
        session["entries"]
    );
    if has_payloads {
        stored.assert_content_as_left();
    }
    cluster.stop_all().await.unwrap();
}
