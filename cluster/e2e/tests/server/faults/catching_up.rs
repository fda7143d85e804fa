//! A node that gets a snapshot cosigns from the quorum's checkpoint, and checks the rest later.

use proofline_cluster::{Plan, Tls};
use proofline_kit::{World, eventually, inputs::event, prelude::*};

const STAGES: [&str; 3] = [
    "starting from a checkpoint that a quorum has cosigned",
    "the snapshot's key index matches its commitment",
    "the history before the snapshot is checked",
];

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_keeps_the_index_and_cosigns_after_each_snapshot() {
    let often = |plan: &Plan| {
        for node in &plan.nodes {
            plan.configure(node, "snapshot_entries = 100").unwrap();
        }
    };
    let mut world = World::prepared(3, Tls::Off, often).await;
    let mut gateway = world.collector("gateway").await;

    for round in 1..=2 {
        world.cluster.kill(2).unwrap();
        let mut last = 0;
        for batch in 0..20 {
            let events = (0..100).map(|n| event(&format!("s-{round}-{batch}-{}", n % 9)));
            let request = gateway.sign(events.collect());
            let appended = world.repeat_through(&gateway.id, request, &[0, 1]).await;
            last = appended.first_index + 100;
        }
        // Later snapshots have a checkpoint and a commitment over all of that.
        world.published(0, last).await;
        for _ in 0..330 {
            world.append_through(&mut gateway, &[0, 1]).await;
        }

        // A leader keeps the Raft log for a follower that it has lately seen, unless it restarts.
        world.cluster.stop_all().await.unwrap();
        (0..2).for_each(|place| world.cluster.start(place).unwrap());
        let last = world.append_through(&mut gateway, &[0, 1]).await;

        world.cluster.start_all().await.unwrap();
        for stage in STAGES {
            eventually(stage, async || world.log(2).matches(stage).count() >= round).await;
        }
        world.published(2, last).await;
    }

    // Now no checkpoint has a quorum without it.
    world.cluster.kill(0).unwrap();
    let last = world.append_through(&mut gateway, &[1, 2]).await;
    world.published(2, last + 1).await;
}
