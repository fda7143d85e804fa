//! A damaged backup of several logs, and its restore.

use std::fs;

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    REGISTRARS, World, expect,
    prelude::*,
    succession::{Damage, append_batch, backup, collector, events, signer},
};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backup_is_refused_then_repaired() {
    let mut world = World::start(1, Tls::Mutual).await;
    let mut gateway = collector(&world, &signer(&world, "gateway").await);
    gateway.append(events("s", 1)).await.unwrap();
    append_batch(&world, "bulk", 520).await;

    expect(
        &world.typed("gateway", "cluster backup refused"),
        6,
        "AUDITOR",
    );
    expect(
        &world.typed("auditor", "cluster backup backup"),
        0,
        "verified",
    );
    world.end_log();
    gateway.append(events("s", 2)).await.unwrap();
    expect(
        &world.typed("auditor", "cluster backup backup"),
        0,
        "/log-1-",
    );

    let (node, _) = world.cluster.add_node().unwrap();
    let plan = |node: &str, backup: &str| {
        world.recover(&format!(
            "plan --config {node}.toml --backup {backup} --reason flood --out plan"
        ))
    };
    expect(&plan("node-1", "backup"), 1, "a new id, name and key");
    expect(&plan("node-2", "backup/segments"), 1, "is not a backup");
    let root = world.plan().root.join("backup");
    // The first one of the ended log, from which every restore begins. A repair gives it a new name.
    let segment = || {
        let objects = proofline_backup::Address::parse(&root)
            .unwrap()
            .open()
            .unwrap();
        let manifest = proofline_backup::Manifests::read(&*objects).unwrap().intact;
        manifest.logs[0].segments[0].name.clone()
    };
    Damage::MiddleBit.apply(&root.join(segment()));
    expect(&plan("node-2", "backup"), 1, "is damaged");
    expect(
        &world.typed("auditor", "cluster backup backup"),
        0,
        "verified",
    );
    for (is_genesis, damage, finding, exit_code) in [
        (false, Damage::Bit(500), "damaged", 3),
        (false, Damage::Removed, "missing", 4),
        (true, Damage::Removed, "missing", 4),
    ] {
        let file = if is_genesis {
            "genesis.bin".to_owned()
        } else {
            segment()
        };
        damage.apply(&root.join(&file));
        assert_eq!(
            backup(&world, " --check", exit_code)[finding],
            json!([file])
        );
        assert_eq!(backup(&world, "", 0)["repaired"], json!([file]));
    }
    assert_eq!(backup(&world, " --check", 0)["logs"], "2");
    expect(&plan("node-2", "backup"), 0, "");

    world.cluster.kill(0).unwrap();
    expect(
        &world.typed(
            "admin",
            &format!("cluster logs sign plan/order --yes {REGISTRARS}"),
        ),
        0,
        "",
    );
    world.cluster.plan.new_peer_root(&node).unwrap();
    expect(
        &world.recover("begin --config node-2.toml --plan plan"),
        0,
        "every call is denied",
    );
    world.cluster.start_all().await.unwrap();
    world.plan().add_client("auditor").unwrap();
    expect(
        &world.typed("auditor", "cluster trust-policy --out all.policy"),
        0,
        "",
    );
    fs::copy(world.plan().root.join("all.policy"), world.plan().policy()).unwrap();
    expect(
        &world.typed(
            "auditor",
            &format!("evidence export --tenant {TENANT} --session s --reason case-7 --out s.zip"),
        ),
        4,
        "incomplete",
    );
    let verified = world.typed(
        "auditor",
        "evidence verify s.zip --policy all.policy --output json",
    );
    let restored = "log 1 was restored from a backup";
    expect(&verified, 4, r#""completeness": "incomplete""#);
    expect(&verified, 4, restored);
    expect(&verified, 4, "batch-signatures");
    assert!(!String::from_utf8_lossy(&verified.stdout).contains("signatures-missing"));
    expect(
        &world.typed("auditor", "cluster status"),
        7,
        "UNCONFIRMED: every call",
    );

    // Nothing shows what followed the backup. Windows before and after that are not affected.
    let ask = |line: &str| world.typed("auditor", &format!("{line} --tenant {TENANT}"));
    expect(&ask("log calls --session s"), 4, restored);
    expect(&ask("log query --session s"), 4, restored);
    expect(&ask("session show s"), 0, restored);
    expect(
        &world.typed("auditor", "log show 1000000009999"),
        1,
        "is lost, if it ever existed",
    );
    for window in ["--from 0 --to 100", "--from 2000000000000"] {
        let entries = ask(&format!("log query --session s {window}"));
        expect(&entries, 0, "complete");
    }

    let continued = backup(&world, "", 0);
    assert!(
        continued["origin"].as_str().unwrap().contains("/log-2-")
            && continued["repaired"] == json!([]),
        "{continued}"
    );
    assert_eq!(backup(&world, " --check", 0)["logs"], "3");
}
