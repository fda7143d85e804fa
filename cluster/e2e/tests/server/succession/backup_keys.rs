//! After a restore the nodes may lack payloads, and the backup then has their only copy.

use std::{fs, process::Command};

use proofline_cluster::Tls;
use proofline_kit::{
    Collector, REGISTRARS, World,
    batches::{append_drafts, draft, erase, upload},
    expect,
    inputs::event,
    prelude::*,
    succession::backup,
};
use proofline_ledger::limits::RECENT_ENTRIES_INHERITED;
use proofline_proto::v1;

async fn store_three(world: &World, gateway: &mut Collector, session: &str) {
    // Unlike a call that awaits its outcome, such an event is not carried into later logs.
    let body = || v1::event::Body::ModelCall(v1::ModelCall::default());
    let drafts = (0..3).map(|number| draft(session, body(), "prompt", &[number]));
    let uploads = append_drafts(world, gateway, drafts.collect(), &[0]).await;
    assert_eq!(upload(world, 0, &uploads).await, [None; 3]);
}

/// Runs the backup, and returns how many payloads are destroyed, missing, and of lost entries.
fn nightly(world: &World, option: &str) -> [u64; 3] {
    nightly_with_exit(world, option, 0)
}

fn nightly_with_exit(world: &World, option: &str, code: i32) -> [u64; 3] {
    let report = backup(world, &format!(" --payloads --keys keys{option}"), code);
    ["destroyed", "missing", "of_lost_entries"].map(|name| {
        let count = report["payloads"][name].as_str();
        count.unwrap_or_else(|| panic!("{report}")).parse().unwrap()
    })
}

fn assert_restorable(world: &World, payloads: u64) {
    let rehearsal = world.recover("rehearse --backup backup --payload-keys keys --temp-dir .");
    expect(&rehearsal, 0, &format!("{payloads} payloads are restored"));
}

/// Replaces the only node with one that is restored from a backup.
pub(super) async fn restore(world: &mut World, source: &str) {
    world.cluster.kill(0).unwrap();
    let (node, _) = world.cluster.add_node().unwrap();
    let plan = format!("plan --config node-2.toml --backup {source} --reason flood --out plan");
    expect(&world.recover(&plan), 0, "");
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
        "",
    );
    world.cluster.start_all().await.unwrap();

    for identity in ["admin", "auditor"] {
        world.plan().add_client(identity).unwrap();
    }
    expect(
        &world.typed("auditor", "cluster trust-policy --out all.policy"),
        0,
        "",
    );
    fs::copy(world.path("all.policy"), world.plan().policy()).unwrap();
    let confirm = "cluster logs confirm --yes --reason checked --signer rita=keys/rita.key.pem --signer sam=keys/sam.key.pem";
    expect(&world.typed("admin", confirm), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn payloads_that_a_restore_left_out_stay_until_they_are_erased() {
    restore_last_log_and_erase("", 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_the_last_log_has_the_payloads_of_the_others() {
    restore_last_log_and_erase(" --payload-keys keys", 0).await;
}

/// `missing` is how many of the ended log's six payloads the restored node lacks.
async fn restore_last_log_and_erase(options: &str, missing: u64) {
    let mut world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    store_three(&world, &mut gateway, "ann").await;
    store_three(&world, &mut gateway, "ben").await;

    // The last log would inherit recent entries.
    for _ in 0..RECENT_ENTRIES_INHERITED.div_ceil(1_000) {
        let batch = gateway.sign(vec![event("filler"); 1_000]);
        world.repeat_through("gateway", batch, &[0]).await;
    }
    world.end_log();
    assert_eq!(nightly(&world, ""), [0, 0, 0]);

    let source = format!("backup --last-log{options} --archive backup/archive --archive backup");
    restore(&mut world, &source).await;
    assert_eq!(nightly(&world, " --destroy-lost-payloads"), [0, missing, 0]);

    erase(&world, "--session ann");
    assert_eq!(nightly(&world, ""), [3, missing / 2, 0]);
    assert_restorable(&world, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn payloads_of_lost_entries_go_only_on_request() {
    let mut world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    store_three(&world, &mut gateway, "ann").await;
    nightly(&world, "");
    expect(
        &world.output(Command::new("cp").args(["-r", "backup", "yesterday"])),
        0,
        "",
    );
    store_three(&world, &mut gateway, "ben").await;
    nightly(&world, "");

    restore(&mut world, "yesterday --payload-keys keys").await;
    assert_eq!(nightly_with_exit(&world, "", 4), [0, 0, 3]);
    assert_eq!(nightly_with_exit(&world, "", 4), [0, 0, 3]);
    assert_eq!(nightly(&world, " --destroy-lost-payloads"), [3, 0, 0]);
    assert_restorable(&world, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_continues_with_newer_keys() {
    let mut world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    store_three(&world, &mut gateway, "ann").await;
    nightly(&world, "");
    let copy = world.output(Command::new("cp").args(["-r", "backup", "yesterday"]));
    expect(&copy, 0, "");
    store_three(&world, &mut gateway, "ben").await;
    nightly(&world, "");

    fs::remove_dir_all(world.path("backup")).unwrap();
    fs::rename(world.path("yesterday"), world.path("backup")).unwrap();
    restore(&mut world, "backup --payload-keys keys").await;
    for _ in 0..2 {
        assert_eq!(nightly_with_exit(&world, "", 4), [0, 0, 3]);
        let check = world.typed("auditor", "cluster backup backup --check --keys keys");
        expect(&check, 0, "VERIFIED");
    }
    assert_restorable(&world, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_without_payloads_is_reported_by_the_next_run() {
    let mut world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    store_three(&world, &mut gateway, "ann").await;
    assert_eq!(nightly(&world, ""), [0, 0, 0]);

    restore(&mut world, "backup").await;
    assert_eq!(nightly(&world, ""), [0, 3, 0]);
    assert_restorable(&world, 3);
}
