//! A cluster whose nodes all come back at new addresses.

use std::fs;

use proofline_cluster::{Port, Tls};
use proofline_kit::{World, eventually, prelude::*};

#[tokio::test]
async fn nodes_reconnect_at_new_peer_addresses() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let before = world.append_through(&mut gateway, &[0, 1, 2]).await;
    world.cluster.stop_all().await.unwrap();

    let ports = [(); 3].map(|()| Port::any().unwrap());
    for config in world
        .plan()
        .nodes
        .iter()
        .map(|node| world.plan().config(node))
    {
        let mut text = fs::read_to_string(&config).unwrap();
        for (node, port) in world.plan().nodes.iter().zip(&ports) {
            text = text.replace(
                &format!("\"{}\"", node.peer),
                &format!("\"{}\"", port.address()),
            );
        }
        fs::write(config, text).unwrap();
    }

    world.cluster.start_all().await.unwrap();
    assert!(world.append_through(&mut gateway, &[0, 1, 2]).await > before);
    eventually("one node may fail", async || {
        world.status(0).await.failure_tolerance == 1
    })
    .await;
}
