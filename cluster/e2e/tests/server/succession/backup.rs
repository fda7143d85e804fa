//! Backups over several logs, and damaged ones. The fault harness makes them under load.

mod repair;

use std::fs;

use proofline_cluster::{TENANT, Tls};
use proofline_proto::logs;
use serde_json::json;

use self::repair::{Damage, append, backup};
use super::{REGISTRARS, collector, end_log, events, loss::recover, signer, typed};
use crate::{archive::expect, world::World};

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_refused_by_a_restore_and_repaired_by_the_next_run() {
    let mut world = World::committing_every(200, 1, Tls::Mutual).await;
    let mut gateway = collector(&world, &signer(&world, "gateway").await);
    gateway.append(events("s", 1)).await.unwrap();
    append(&world, "bulk", 520).await;
    expect(&typed(&world, "gateway", "backup refused"), 6, "AUDITOR");
    expect(&typed(&world, "auditor", "backup backup"), 0, "verified");
    end_log(&world);
    gateway.append(events("s", 2)).await.unwrap();
    expect(&typed(&world, "auditor", "backup backup"), 0, "/log-1-");

    let (node, _) = world.cluster.add_node().unwrap();
    let plan =
        |node: &str, backup: &str| recover(&world, &format!("plan --config {node}.toml --backup {backup} --reason flood --out plan"));
    expect(&plan("node-1", "backup"), 1, "a new id, name and key");
    expect(&plan("node-2", "backup/archive"), 1, "is not a backup");
    let page = world.plan().root.join("backup").join(logs::backup_page(0));
    let mut changed: proofline_proto::v1::SignaturesPage = prost::Message::decode(&fs::read(&page).unwrap()[..]).unwrap();
    changed.statements[0].signature[7] ^= 1;
    fs::write(&page, prost::Message::encode_to_vec(&changed)).unwrap();
    expect(&plan("node-2", "backup"), 1, "cannot restore");
    expect(&typed(&world, "auditor", "backup backup"), 0, "verified");
    // In the ended log, from which every restore begins.
    for (file, damage, finding, exit_code) in [
        ("archive/tile/entries/000", Damage::Bit(500), "damaged", 3),
        ("archive/tile/entries/000", Damage::Removed, "missing", 4),
        ("genesis.bin", Damage::Removed, "missing", 4),
        ("signatures/0/0/000000", Damage::Bit(200), "damaged", 3),
    ] {
        let path = world.plan().root.join("backup").join(file);
        let intact = fs::read(&path).unwrap();
        damage.apply(&path);
        assert_eq!(backup(&world, " --check", exit_code)[finding], json!([file]));
        assert_eq!(backup(&world, "", 0)["repaired"], json!([file]));
        assert!(fs::read(&path).unwrap() == intact, "{file}");
    }
    assert_eq!(backup(&world, " --check", 0)["logs"], "2");
    expect(&plan("node-2", "backup"), 0, "");

    world.cluster.kill(0).unwrap();
    expect(&typed(&world, "admin", &format!("log sign plan/order --yes {REGISTRARS}")), 0, "");
    world.cluster.plan.new_peer_root(&node).unwrap();
    expect(&recover(&world, "begin --config node-2.toml --plan plan"), 0, "every action is denied");
    world.cluster.start_all().await.unwrap();
    world.plan().add_client("auditor").unwrap();
    expect(&typed(&world, "auditor", "node policy --out all.policy"), 0, "");
    fs::copy(world.plan().root.join("all.policy"), world.plan().policy()).unwrap();
    expect(&typed(&world, "auditor", &format!("evidence export --tenant {TENANT} --session s --purpose case-7 --out s.zip")), 0, "");
    let verified = typed(&world, "auditor", "verify s.zip --policy all.policy --output json");
    expect(&verified, 0, "batch-signatures");
    assert!(!String::from_utf8_lossy(&verified.stdout).contains("signatures-missing"));
    let continued = backup(&world, "", 0);
    assert!(continued["origin"].as_str().unwrap().contains("/log-2-") && continued["repaired"] == json!([]), "{continued}");
    assert_eq!(backup(&world, " --check", 0)["logs"], "3");
}
