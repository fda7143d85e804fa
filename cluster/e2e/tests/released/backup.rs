//! The backup and the feed that release 0.2.0 wrote: later runs continue them, and the backup restores.

use std::{fs, path::Path, process::Command};

use proofline_cluster::Binaries;
use serde_json::{Value, json};

use crate::{Version, lacks, say, stored::StoredCluster, succeed, today};

const SIGNERS: &str = "--signer alice=cluster/keys/alice.key.pem --signer bob=cluster/keys/bob.key.pem";

fn flip_a_bit(path: &Path) {
    let mut content = fs::read(path).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(path, content).unwrap();
}

/// Returns the id of each line of a feed, in order.
fn feed_ids(directory: &Path) -> Vec<Value> {
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "jsonl"));
    files.sort();
    let text: String = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["metadata"]["uid"].take()).collect()
}

#[test]
fn the_offline_check_finds_a_changed_bit_in_every_file() {
    let release = Version::V0_2.unpack(&["backup"]);
    let check = || {
        let mut command = Command::new(today("proofline"));
        command.arg("backup").arg(release.path("backup")).args(["--check", "--output", "json", "--policy"]);
        say(command.arg(Version::V0_2.file("policy.txt"))).json().remove(0)
    };
    assert_eq!(lacks(&json!({ "exit_code": 0, "logs": "2", "entries": "636" }), &check(), &[]), [""; 0]);
    let listed = succeed(Command::new("find").args([".", "-type", "f", "-not", "-name", ".lock"]).current_dir(release.path("backup"))).out;
    assert_eq!(check()["files"], listed.lines().count().to_string());
    for file in listed.lines().map(|line| line.trim_start_matches("./")) {
        let path = release.path("backup").join(file);
        flip_a_bit(&path);
        let found = check();
        assert!(found["exit_code"] == 3 && found["damaged"].as_array().unwrap().contains(&file.into()), "{file}: {found}");
        flip_a_bit(&path);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_and_backup_continue_and_the_backup_restores_before_and_after_a_repair() {
    let stored = StoredCluster::unpack(Version::V0_2, &["backup", "siem"]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    let recover = |line: &str| {
        succeed(Command::new(today("proofline-node")).arg("recover").args(line.split(' ')).current_dir(&stored.plan.root));
    };
    let (untouched, _) = cluster.add_node().unwrap();
    recover(&format!("plan --config {}.toml --backup ../backup --reason trial --out trial", untouched.name));

    let old_lines = feed_ids(&stored.release.path("siem")).len();
    for directory in ["siem", "fresh"] {
        succeed(&mut stored.command(&today("proofline"), &format!("tail --once --format ocsf --out {directory}")));
    }
    let (continued, fresh) = (feed_ids(&stored.release.path("siem")), feed_ids(&stored.release.path("fresh")));
    assert!(continued.len() > old_lines && fresh.starts_with(&continued), "a gap or a duplicate: {:?}", &continued[old_lines - 1..]);

    let damaged = ["archive/tile/entries/001", "genesis.bin", "signatures/0/0/000000"];
    damaged.iter().for_each(|file| flip_a_bit(&stored.release.path("backup").join(file)));
    assert_eq!(stored.answer("backup backup")["repaired"], json!(damaged));
    // The programs of both releases may take turns.
    let by_old = succeed(&mut stored.command(&Version::V0_2.program("proofline"), "backup backup")).json().remove(0);
    stored.answer("backup backup --check");
    let by_new = stored.answer("backup backup");
    assert_eq!(by_new["repaired"], json!([]));
    assert!(by_old.as_object().unwrap().keys().all(|field| by_new.get(field).is_some()), "{by_old} {by_new}");
    assert_eq!(stored.answer("backup backup --check")["entries"], by_new["entries"]);

    let session = stored.answer("session show run-42");
    cluster.stop_all().await.unwrap();
    let (node, _) = cluster.add_node().unwrap();
    recover(&format!("plan --config {}.toml --backup ../backup --reason flood --out plan", node.name));
    stored.answer(&format!("log sign cluster/plan/order --yes {SIGNERS}"));
    cluster.plan.new_peer_root(&node).unwrap();
    recover(&format!("begin --config {}.toml --plan plan", node.name));
    cluster.start_all().await.unwrap();
    cluster.plan.add_client("admin").unwrap();
    stored.answer("node policy --out all.policy");
    fs::copy(stored.release.path("all.policy"), stored.plan.policy()).unwrap();
    assert_eq!(stored.answer("session show run-42")["entries"], session["entries"]);
    cluster.stop_all().await.unwrap();
}
