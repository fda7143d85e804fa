//! A node that lost its disk never returns under its id, however early that happens.

use std::fs;

use proofline_cluster::Tls;
use proofline_kit::{TIMEOUT, World, prelude::*};

/// Initialises three founders, and starts those at `places`.
async fn start_founders(places: &[usize]) -> World {
    let mut world = World::plan_of(3, Tls::Mutual);
    for node in &world.plan().nodes {
        world.cluster.initialise(node, &["--bootstrap"]).unwrap();
    }

    for &place in places {
        world.cluster.start(place).unwrap();
    }
    for &place in places {
        world.cluster.ready(place).await.unwrap();
    }
    world
}

/// Kills a node, and starts it with a new directory.
async fn assert_cannot_return(world: &mut World, place: usize, init_flags: &[&str]) {
    world.cluster.kill(place).unwrap();
    let node = world.node(place).clone();
    fs::remove_dir_all(world.plan().root.join(&node.name)).unwrap();
    world.cluster.initialise(&node, init_flags).unwrap();

    world.cluster.start(place).unwrap();
    let mut process = world.cluster.take(place).unwrap();
    assert!(!process.ended(TIMEOUT).await.unwrap().success());
    let log = world.log(place);
    assert!(log.contains("had another data directory"), "{log}");
}

#[tokio::test]
async fn follower_is_known_from_its_first_acknowledgement() {
    let mut world = start_founders(&[0, 1]).await;
    world.cluster.start(2).unwrap();
    world.cluster.ready(2).await.unwrap();
    world.published(2, 1).await;

    assert_cannot_return(&mut world, 2, &[]).await;
}

#[tokio::test]
async fn first_leader_is_known_to_its_successor() {
    let mut world = start_founders(&[0, 1, 2]).await;
    let leader = world.leader().await;

    assert_cannot_return(&mut world, leader, &["--bootstrap"]).await;
}

/// To the survivor, the third founder might have acknowledged entries and then lost its disk.
#[tokio::test]
async fn unknown_founder_elects_no_node_with_a_history() {
    let mut world = start_founders(&[0, 1]).await;
    world.published(1, 1).await;
    world.cluster.stop_all().await.unwrap();

    world.cluster.start(1).unwrap();
    world.cluster.start(2).unwrap();
    world.logged(1, "vote does not count").await;

    world.cluster.start_all().await.unwrap();
    world.published(2, 1).await;
}
