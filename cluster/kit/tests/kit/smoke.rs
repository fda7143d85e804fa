//! Real nodes commit, publish and fail over. `make e2e` has the other tests with processes.

use proofline_cluster::{Plan, Tls};
use proofline_kit::{World, inputs::event, prelude::*};
use proofline_proto::v1;
use proofline_verifier::{Policy, TreeHash as _};

#[tokio::test]
async fn nodes_serve_same_checkpoint_and_valid_proofs() {
    let world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let events: Vec<_> = (0..700).map(|n| event(&format!("s{}", n % 5))).collect();
    let first = world
        .repeat_through("gateway", gateway.sign(events), &[1])
        .await
        .first_index;
    let policy = Policy::parse(&std::fs::read(world.plan().policy()).unwrap()).unwrap();
    for place in 0..3 {
        world.published(place, first + 700).await;
        let mut audit = world.audit(place, "auditor");
        for index in [0, first, first + 255, first + 699] {
            let proof = audit
                .get_inclusion_proof(v1::GetInclusionProofRequest { index })
                .await
                .unwrap()
                .into_inner();
            let entry = audit
                .get_entry(v1::GetEntryRequest { index })
                .await
                .unwrap()
                .into_inner()
                .entry;
            let checkpoint = policy.verify_checkpoint(&proof.checkpoint).unwrap();
            let path: Vec<_> = proof
                .log_path
                .iter()
                .map(|hash| {
                    proofline_verifier::LogHash::from_bytes(hash.as_slice().try_into().unwrap())
                })
                .collect();
            checkpoint
                .verify_inclusion(&entry, proofline_verifier::EntryIndex(index), &path)
                .unwrap();
        }
    }
}

#[tokio::test]
async fn stopped_leader_hands_over_appends_continue() {
    // A leader waits for its successor for a multiple of the heartbeat. With five voters the
    // successor needs the vote of another follower, whose lease has not ended.
    let patient = |plan: &Plan| {
        plan.nodes
            .iter()
            .for_each(|node| plan.configure(node, "raft_heartbeat_ms = 1000").unwrap())
    };
    let mut world = World::prepared(5, Tls::Mutual, patient).await;
    let mut gateway = world.collector("gateway").await;
    let stopped = world.leader().await;
    let others: Vec<_> = (0..5).filter(|place| *place != stopped).collect();
    let before = world.append_through(&mut gateway, &others).await;

    world.cluster.stop(stopped).await.unwrap();

    let log = world.log(stopped);
    assert!(log.contains("handed over the leadership"), "{log}");
    assert!(world.append_through(&mut gateway, &others).await > before);
}

#[tokio::test]
async fn killed_leader_is_replaced_and_catches_up() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let before = world.append_through(&mut gateway, &[0, 1, 2]).await;

    let killed = world.leader().await;
    world.cluster.kill(killed).unwrap();
    let after = world.append_through(&mut gateway, &[0, 1, 2]).await;
    assert!(after > before);

    world.cluster.start_all().await.unwrap();
    world.published(killed, after + 1).await;
}
