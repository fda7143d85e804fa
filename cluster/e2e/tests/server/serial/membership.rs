//! Nodes join, leave, lag and crash while a collector keeps appending.

use std::time::{Duration, Instant};

use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::{PlannedNode, TENANT, Tls};
use proofline_kit::{
    POLL_INTERVAL, TIMEOUT, World,
    inputs::{contain, event},
    peer::{adding, member},
    prelude::*,
};
use proofline_proto::v1::{self, command::Action};
use tonic::Code;

/// Waits until the nodes at `places` have published `size` entries and have the same state. One
/// status may catch them between two entries, because the leader appends state commitments by
/// itself; nodes of equal size must never differ.
async fn agree(world: &World, places: &[usize], size: u64) {
    for place in places {
        world.published(*place, size).await;
    }
    let ids: Vec<u64> = places
        .iter()
        .map(|place| world.node(*place).node_id)
        .collect();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let status = world
            .control(places[0], "admin")
            .cluster_status(v1::ClusterStatusRequest {})
            .await
            .unwrap()
            .into_inner();
        let nodes: Vec<_> = status
            .nodes
            .iter()
            .filter(|node| ids.contains(&node.node_id) && node.error.is_empty())
            .collect();
        if nodes.len() == places.len()
            && nodes
                .iter()
                .all(|node| node.tree_size == nodes[0].tree_size)
        {
            assert!(
                nodes.iter().all(|node| (&node.log_root, &node.state_digest)
                    == (&nodes[0].log_root, &nodes[0].state_digest)),
                "{status:?}"
            );
            return;
        }
        assert!(Instant::now() < deadline, "{status:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test]
async fn killed_leader_is_replaced_and_catches_up() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let mut last = 0;
    for _ in 0..3 {
        last = world.append_through(&mut gateway, &[0, 1, 2]).await;
        let killed = world.leader().await;
        world.cluster.kill(killed).unwrap();
        let left: Vec<usize> = (0..3).filter(|place| *place != killed).collect();
        for _ in 0..5 {
            let next = world.append_through(&mut gateway, &left).await;
            assert!(next > last, "indexes only grow");
            last = next;
        }
        world.cluster.start_all().await.unwrap();
    }
    agree(&world, &[0, 1, 2], last + 1).await;
}

#[tokio::test]
async fn no_quorum_acknowledges_and_loses_nothing() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    world.cluster.kill(1).unwrap();
    world.cluster.kill(2).unwrap();
    let request = gateway.sign(vec![event("s")]);
    let answer = tokio::time::timeout(
        Duration::from_secs(5),
        world.ingest(0, "gateway").append(request.clone()),
    )
    .await;
    assert!(
        !matches!(answer, Ok(Ok(_))),
        "acknowledged by one node of three"
    );
    world.cluster.start_all().await.unwrap();
    // The first leader after the restart may be deposed by a node that was still campaigning.
    let index = world
        .repeat_through("gateway", request, &[1])
        .await
        .first_index;
    agree(&world, &[0, 1, 2], index + 1).await;
}

/// The client library with a node before all others.
fn asking_first(world: &World, node: &PlannedNode) -> Client {
    let text = std::fs::read_to_string(world.plan().profile("admin")).unwrap();
    let first = text.replacen(
        "endpoints = [",
        &format!("endpoints = [\"https://{}\", ", node.client),
        1,
    );
    assert_ne!(first, text);
    let path = world.plan().profile("admin").with_file_name("first.toml");
    std::fs::write(&path, first).unwrap();
    Client::connect(&Profile::load(&path).unwrap(), RetryPolicy::default()).unwrap()
}

#[tokio::test]
async fn new_node_joins_and_old_node_leaves() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    for _ in 0..50 {
        world.append_through(&mut gateway, &[0, 1, 2]).await;
    }
    let revoke = contain(
        v1::ContainmentAction::RevokeSession,
        v1::TargetKind::Session,
        "run-42",
    );
    let began = world.command(&["rita"], revoke).await.unwrap() + 1;
    let (node, key) = world.cluster.add_node().unwrap();
    let register = Action::RegisterNode(v1::RegisterNode {
        node: Some(key.clone()),
    });
    let alone = world
        .command(&["alice"], register.clone())
        .await
        .unwrap_err();
    assert_eq!(
        alone.code(),
        Code::PermissionDenied,
        "one person registers no node: {alone:?}"
    );
    world.command(&["alice", "bob"], register).await.unwrap();
    world.cluster.start(3).unwrap();
    let leads = world.leader().await;
    let change = adding(member(
        node.node_id,
        &node.peer.to_string(),
        &node.client.to_string(),
    ));
    let elsewhere = world
        .control((leads + 1) % 3, "admin")
        .change_membership(change.clone())
        .await
        .unwrap_err();
    assert_eq!(
        elsewhere.code(),
        Code::FailedPrecondition,
        "a follower says where to go: {elsewhere:?}"
    );
    // The node that is to join is asked first, and knows no leader.
    let voters = asking_first(&world, &node)
        .change_membership(change, Duration::from_secs(30))
        .await
        .unwrap();
    assert_eq!(voters, [1, 2, 3, 4]);
    let last = world.append_through(&mut gateway, &[3]).await;
    agree(&world, &[0, 1, 2, 3], last + 1).await;
    cosigned_by(&world, &key.name).await;
    // A watcher resumes from long before the node was there: no change is ever pruned.
    let watch = v1::WatchContainmentRequest {
        tenant_id: TENANT.to_owned(),
        from_index: 1,
    };
    let mut watched = world
        .control(3, "auditor")
        .watch_containment(watch)
        .await
        .unwrap()
        .into_inner();
    let first = tokio::time::timeout(TIMEOUT, watched.message())
        .await
        .expect("in time")
        .unwrap()
        .unwrap();
    assert_eq!((first.index, first.containment.is_some()), (began, true));

    let leaving = (0..3).find(|place| *place != leads).unwrap();
    let gone = world.node(leaving).node_id;
    let change = v1::ChangeMembershipRequest {
        remove: vec![gone],
        ..Default::default()
    };
    let leads = world.leader().await;
    let voters = world
        .control(leads, "admin")
        .change_membership(change)
        .await
        .unwrap()
        .into_inner()
        .voters;
    assert!(!voters.contains(&gone) && voters.len() == 3, "{voters:?}");
    world.cluster.kill(leaving).unwrap();
    let left: Vec<usize> = (0..4).filter(|place| *place != leaving).collect();
    let last = world.append_through(&mut gateway, &left).await;
    agree(&world, &left, last + 1).await;
}

async fn cosigned_by(world: &World, name: &str) {
    let mut notes = world
        .audit(0, "auditor")
        .watch_checkpoints(v1::WatchCheckpointsRequest {})
        .await
        .unwrap()
        .into_inner();
    let mut gateway = world.collector("late-gateway").await;
    for _ in 0..50 {
        world.append_through(&mut gateway, &[0]).await;
        let note = String::from_utf8(notes.message().await.unwrap().unwrap().checkpoint).unwrap();
        if note.contains(&format!("— {name} ")) {
            return;
        }
    }
    panic!("{name} never cosigned");
}
