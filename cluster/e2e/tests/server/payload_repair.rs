//! Payload repair between nodes: a node that lags, has damaged payloads, or leaves.

use std::{fs, path::Path};

use futures::future::join_all;
use proofline_cluster::Tls;
use proofline_kit::{
    World, eventually, files,
    inputs::noise,
    payloads::{Given, commit, committing, directory, get, holds, put},
    peer::{member, peer_at},
    prelude::*,
    status::reason,
    succession::Damage,
};
use proofline_proto::{
    peer,
    v1::{self, command::Action},
};
use tonic::Code;

/// Flips a bit of a sealed payload in a table of a stopped node.
fn damage(database: &Path, given: &Given) {
    for table in files(database)
        .into_iter()
        .filter(|path| path.extension().is_some_and(|it| it == "sst"))
    {
        let mut bytes = fs::read(&table).unwrap();
        let mut places = bytes
            .windows(32)
            .enumerate()
            .filter(|(_, window)| *window == given.digest)
            .map(|(at, _)| at + 1_000);
        if let Some(at) = places.rfind(|at| at + given.content.len() / 2 < bytes.len()) {
            bytes[at] ^= 1;
            return fs::write(table, bytes).unwrap();
        }
    }
    panic!("no table has the payload");
}

#[tokio::test]
async fn damaged_payload_is_isolated_and_refetched() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.cluster.kill(0).unwrap();
    let mut given = Vec::new();
    for n in 0..3 {
        let one = commit(&world, &mut gateway, &noise(n, 50_000), &[1, 2]).await;
        put(&world, 1, &one).await.unwrap();
        given.push(one);
    }
    for place in [1, 2] {
        holds(&world, place, 3).await;
    }
    // Opened once more, it has the rows in a table.
    world.cluster.kill(1).unwrap();
    start(&mut world, 1).await;
    world.cluster.kill(1).unwrap();
    world.cluster.kill(2).unwrap();
    damage(&directory(&world, 1, "db"), &given[0]);
    start(&mut world, 1).await;
    start(&mut world, 0).await;
    holds(&world, 0, 2).await;
    start(&mut world, 2).await;
    holds(&world, 0, 3).await;
    assert_eq!(
        get(&world, 1, &given[0]).await.unwrap().content,
        given[0].content,
        "another node has it whole"
    );
    let place = peer::PayloadPlace {
        index: given[0].index,
        digest: given[0].digest.clone(),
    };
    let own = peer_at(&world, 1, "node-1")
        .fetch_payload(place)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(own.content, given[0].content, "and it is mended");
}

#[tokio::test]
async fn damaged_key_is_reported_until_repaired() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let given = commit(&world, &mut gateway, b"a prompt", &[0, 1, 2]).await;
    put(&world, 0, &given).await.unwrap();
    for place in 0..3 {
        holds(&world, place, 1).await;
    }

    world.cluster.stop_all().await.unwrap();
    for key in files(&directory(&world, 0, "keys")) {
        Damage::MiddleBit.apply(&key);
    }
    start(&mut world, 0).await;
    eventually("the damage is reported", async || {
        world.metric(0, "proofline_payloads_damaged").await == 1
    })
    .await;

    start(&mut world, 1).await;
    eventually("the damage is repaired", async || {
        world.metric(0, "proofline_payloads_damaged").await == 0
    })
    .await;
    let place = peer::PayloadPlace {
        index: given.index,
        digest: given.digest,
    };
    assert_eq!(
        peer_at(&world, 0, "node-2")
            .fetch_payload(place)
            .await
            .unwrap()
            .into_inner()
            .content,
        given.content
    );
}

/// Starts a node without waiting for a leader: the others may be down.
async fn start(world: &mut World, place: usize) {
    world.cluster.start(place).unwrap();
    world.cluster.alive(place).await.unwrap();
}

#[tokio::test]
async fn replacing_two_nodes_loses_no_payload() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.cluster.kill(2).unwrap();
    let contents: Vec<_> = (0..200).map(|n| noise(n, 2_000)).collect();
    let (events, digests): (Vec<_>, Vec<_>) = contents
        .iter()
        .map(|content| committing("s", content, ""))
        .unzip();
    let first = world
        .repeat_through("gateway", gateway.sign(events), &[0, 1])
        .await
        .first_index;
    let of = (first..).zip(digests).zip(contents);
    let given: Vec<_> = of
        .map(|((index, digest), content)| Given {
            index,
            digest,
            content,
        })
        .collect();
    for some in given.chunks(8) {
        for kept in join_all(some.iter().map(|one| put(&world, 0, one))).await {
            assert_eq!(kept.unwrap().voters_holding, 2);
        }
    }
    let mut add = Vec::new();
    for place in [3, 4] {
        let (node, key) = world.cluster.add_node().unwrap();
        world
            .command(
                &["alice", "bob"],
                Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
            )
            .await
            .unwrap();
        add.push(member(
            node.node_id,
            &node.peer.to_string(),
            &node.client.to_string(),
        ));
        start(&mut world, place).await;
    }
    start(&mut world, 2).await;
    let change = v1::ChangeMembershipRequest {
        add,
        remove: vec![1, 2],
        ..Default::default()
    };
    let leads = world.leader().await;
    let changed = world
        .control(leads, "admin")
        .change_membership(change)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(changed.voters, [3, 4, 5]);
    world.cluster.kill(0).unwrap();
    world.cluster.kill(1).unwrap();
    for some in given.chunks(8) {
        for (one, read) in some
            .iter()
            .zip(join_all(some.iter().map(|one| get(&world, 2, one))).await)
        {
            assert_eq!(read.unwrap().content, one.content, "of entry {}", one.index);
        }
    }
}

#[tokio::test]
async fn voter_removal_waits_for_payload_copies() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.cluster.kill(2).unwrap();
    let given = commit(&world, &mut gateway, b"on two of three", &[0, 1]).await;
    put(&world, 0, &given).await.unwrap();
    let leads = world.leader().await;
    let leaving = world.node(1 - leads).node_id;
    // The node that sleeps is to stay, and its word is missing.
    let change = v1::ChangeMembershipRequest {
        remove: vec![leaving],
        catch_up_within_s: 1,
        ..Default::default()
    };
    let refused = world
        .control(leads, "admin")
        .change_membership(change.clone())
        .await
        .unwrap_err();
    assert_eq!(
        (refused.code(), reason(&refused).as_str()),
        (Code::FailedPrecondition, "PAYLOADS_NOT_REPAIRED"),
        "{refused:?}"
    );
    assert!(
        refused.message().contains("node {3}"),
        "the one that is silent is named: {refused:?}"
    );
    start(&mut world, 2).await;
    let change = v1::ChangeMembershipRequest {
        catch_up_within_s: 0,
        ..change
    };
    let voters = world
        .control(leads, "admin")
        .change_membership(change)
        .await
        .unwrap()
        .into_inner()
        .voters;
    assert!(
        voters.len() == 2 && !voters.contains(&leaving),
        "{voters:?}"
    );
    let forced = v1::ChangeMembershipRequest {
        remove: vec![3],
        lose_payloads: true,
        ..Default::default()
    };
    assert_eq!(
        world
            .control(leads, "admin")
            .change_membership(forced)
            .await
            .unwrap()
            .into_inner()
            .voters
            .len(),
        1
    );
}
