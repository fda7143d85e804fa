//! A minority promises nothing about the present, even while it has a leader and hears its
//! heartbeats.

use proofline_cluster::{TENANT, Tls, http};
use proofline_kit::{World, eventually, prelude::*};
use proofline_proto::v1;
use tonic::Code;

async fn key_set(world: &World, node: usize) -> Result<(), Code> {
    let request = v1::ListTokenKeysRequest {
        tenant_id: TENANT.to_owned(),
        ..Default::default()
    };
    let response = world
        .control(node, "auditor")
        .list_token_keys(request)
        .await;
    response.map(drop).map_err(|status| status.code())
}

/// It must fail to open, because only then does a client ask another node.
async fn watch(world: &World, node: usize) -> Result<(), Code> {
    let request = v1::WatchContainmentRequest::default();
    let response = world
        .control(node, "auditor")
        .watch_containment(request)
        .await;
    response.map(drop).map_err(|status| status.code())
}

async fn readiness(world: &World, node: usize) -> u16 {
    let response = http::get(world.plan(), world.node(node), "/readyz").await;
    response.unwrap().status
}

async fn wait_until_current(world: &World, node: usize) {
    eventually("the node is current", async || {
        key_set(world, node).await.is_ok()
            && watch(world, node).await.is_ok()
            && readiness(world, node).await == 200
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_and_follower_of_five_serve_only_the_past() {
    let mut world = World::start(5, Tls::Mutual).await;
    let leader = world.leader().await;
    let minority = [(leader + 1) % 5, leader];
    for node in minority {
        wait_until_current(&world, node).await;
    }

    let request = v1::WatchContainmentRequest::default();
    let mut control = world.control(minority[0], "auditor");
    let mut open_watch = control
        .watch_containment(request)
        .await
        .unwrap()
        .into_inner();

    for node in (0..5).filter(|node| !minority.contains(node)) {
        world.cluster.kill(node).unwrap();
    }
    let answers = tokio::join!(
        key_set(&world, minority[0]),
        key_set(&world, minority[1]),
        watch(&world, minority[0]),
        watch(&world, minority[1]),
    );
    assert_eq!(<[_; 4]>::from(answers), [Err(Code::Unavailable); 4]);
    eventually("the open watch ends", async || {
        open_watch
            .message()
            .await
            .is_err_and(|status| status.code() == Code::Unavailable)
    })
    .await;

    for node in minority {
        eventually("the node is not ready", async || {
            readiness(&world, node).await == 503
        })
        .await;
        let address = world.node(node).client.to_string();
        world.text(&["--node", &address, "log", "show", "0"]);
    }

    let silent = "this node is the leader, but no majority answers it";
    let mut control = world.control(leader, "admin");
    let removal = v1::ChangeMembershipRequest {
        remove: vec![9],
        ..Default::default()
    };
    let refusal = control.change_membership(removal).await.unwrap_err();
    assert!(refusal.message().contains(silent), "{refusal}");
    world.logged(leader, silent).await;

    world.cluster.start((leader + 2) % 5).unwrap();
    for node in minority {
        wait_until_current(&world, node).await;
    }
}
