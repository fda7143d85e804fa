//! A newcomer behind a link that is slow, and that breaks before a whole snapshot has passed.

use std::{fs, net::SocketAddr, time::Duration};

use proofline_cluster::Tls;
use proofline_proto::v1;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::{
    membership::member,
    world::{World, append_through},
};

/// Passes 200 kB a second to a node, and cuts the connection after `budget` bytes.
async fn pass(mut near: TcpStream, node: SocketAddr, budget: u64) -> std::io::Result<()> {
    let mut far = TcpStream::connect(node).await?;
    let ((from, mut back), (mut answers, mut to)) = (near.split(), far.split());
    let slowly = async {
        let (mut from, mut piece) = (from.take(budget), [0; 4096]);
        while let length @ 1.. = from.read(&mut piece).await? {
            to.write_all(&piece[..length]).await?;
            tokio::time::sleep(Duration::from_micros(5 * length as u64)).await;
        }
        Ok(())
    };
    tokio::select! {
        ended = slowly => ended,
        ended = tokio::io::copy(&mut answers, &mut back) => ended.map(drop),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_resumes_over_a_slow_link_while_the_log_grows() {
    let mut world = World::found_with("snapshot_entries = 100", Tls::Off).await;
    let mut gateway = world.collector("gateway").await;
    for _ in 0..350 {
        append_through(&world, &mut gateway, &[0]).await;
    }
    let (node, _) = world.cluster.add_node().unwrap();
    let place = world.plan().nodes.len() - 1;
    world.cluster.start(place).unwrap();
    world.cluster.alive(place).await.unwrap();
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let add = vec![member(node.node_id, &link.local_addr().unwrap().to_string(), &node.client.to_string())];
    tokio::spawn(async move {
        // The budget grows, so that the largest file passes in the end.
        for budget in std::iter::successors(Some(20_000_u64), |budget| Some(budget.saturating_add(budget / 3))) {
            tokio::spawn(pass(link.accept().await.unwrap().0, node.peer, budget));
        }
    });
    let mut control = world.control(0, "admin");
    let change = v1::ChangeMembershipRequest { add, catch_up_within_s: 240, ..Default::default() };
    let adding = tokio::spawn(async move { control.change_membership(change).await });
    let mut last = 0;
    for _ in 0..300 {
        last = append_through(&world, &mut gateway, &[0]).await;
    }
    assert!(adding.await.unwrap().unwrap().into_inner().voters.contains(&node.node_id));
    world.published(place, last + 1).await;
    let said = fs::read_to_string(world.cluster.log(world.node(0))).unwrap();
    let transfers: Vec<_> = said.lines().filter(|line| line.contains("sending a snapshot")).collect();
    assert!(transfers.iter().any(|line| line.contains("arrived_before=") && !line.contains("arrived_before=0")), "{transfers:#?}");
}
