//! Routine work on a log that is too long to be read for it.

use std::{cell::Cell, fs};

use proofline_cluster::Tls;
use proofline_kit::{World, expect, inputs::event, prelude::*};
use proofline_ledger::limits::RECENT_EVENTS_MAX;
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::Policy;
use serde_json::Value;

const EVERY_EVENT: &str = "@id(\"every-event\") @severity(\"low\") @containment(\"alert\")\n\
                           forbid (principal, action, resource);\n";

async fn append(world: &World, events: usize) {
    let mut gateway = world.collector("gateway").await;
    for batch in 0..events.div_ceil(1_000) {
        let request = gateway.sign((0..1_000).map(|_| event(&format!("s-{batch}"))).collect());
        world.ingest(0, "gateway").append(request).await.unwrap();
    }
}

fn simulate(world: &World, options: &str) -> Value {
    let output = world.run(
        "auditor",
        &format!("rules simulate rules.cedar {options} --output json")
            .split(' ')
            .collect::<Vec<_>>(),
    );
    expect(&output, 0, "");
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["report"].clone()
}

#[tokio::test]
async fn simulation_and_policy_need_no_log_scan() {
    let mut world = World::start(1, Tls::Mutual).await;
    let present = Policy::parse(&fs::read(world.plan().policy()).unwrap()).unwrap();
    append(&world, RECENT_EVENTS_MAX + 1_000).await;
    fs::write(world.plan().root.join("rules.cedar"), EVERY_EVENT).unwrap();
    world.cluster.stop(0).await.unwrap();
    world.cluster.start_all().await.unwrap();

    let recent = simulate(&world, "--recent");
    assert_eq!(
        (&recent["events"], &recent["rules"]["every-event"]["added"]),
        (&"20000".into(), &"20000".into())
    );
    let (from, to) = (
        recent["from"].as_str().unwrap(),
        recent["to"].as_str().unwrap(),
    );
    assert!(from.parse::<u64>().unwrap() > 1_000);
    assert_eq!(
        simulate(&world, &format!("--from {from} --to {to}"))["rules"],
        recent["rules"]
    );
    let signers = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem";
    let activated = world.run(
        "admin",
        &format!("rules activate rules.cedar --reason test {signers}")
            .split(' ')
            .collect::<Vec<_>>(),
    );
    expect(
        &activated,
        0,
        &format!(
            "20000 events judged, each by itself: only those from entry {from} until before {to}"
        ),
    );

    // A second node is registered and retired, so the log has former sets of nodes, and the first
    // policy still trusts it.
    let (node, key) = world.cluster.add_node().unwrap();
    world
        .command(
            &["alice", "bob"],
            Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
        )
        .await
        .unwrap();
    let retire = Action::RetireNode(v1::RetireNode {
        node_id: node.node_id,
        reason: "a test".to_owned(),
    });
    world
        .published(
            0,
            world.command(&["alice", "bob"], retire).await.unwrap() + 1,
        )
        .await;
    let client = world.client("auditor");
    let (newest, read) = (client.checkpoint().await.unwrap(), Cell::new(0));
    let derived = client
        .policy_over_time(&present, &newest, &[], |entries| {
            read.set(read.get() + entries)
        })
        .await
        .unwrap()
        .policy;
    assert_eq!(
        (
            read.get(),
            derived.former().len(),
            derived.witnesses().count()
        ),
        (1, 2, 1)
    );
    assert!(derived.verify_checkpoint(&newest).is_ok());
}
