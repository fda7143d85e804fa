//! Nodes behind slow links: one that breaks before a whole snapshot has passed, and ones with a
//! long round trip.

use std::{fs, net::SocketAddr, time::Duration};

use proofline_cluster::Tls;
use proofline_kit::{World, peer::member, prelude::*};
use proofline_proto::v1;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    time::Instant,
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
async fn snapshot_resumes_over_a_slow_link() {
    let mut world = World::prepared(1, Tls::Off, |plan| {
        plan.configure(&plan.nodes[0], "snapshot_entries = 100")
            .unwrap()
    })
    .await;
    let mut gateway = world.collector("gateway").await;
    for _ in 0..350 {
        world.append_through(&mut gateway, &[0]).await;
    }
    let (node, _) = world.cluster.add_node().unwrap();
    let place = world.plan().nodes.len() - 1;
    world.cluster.start(place).unwrap();
    world.cluster.alive(place).await.unwrap();
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let add = vec![member(
        node.node_id,
        &link.local_addr().unwrap().to_string(),
        &node.client.to_string(),
    )];
    tokio::spawn(async move {
        // The budget grows, so that the largest file passes in the end.
        for budget in std::iter::successors(Some(20_000_u64), |budget| {
            Some(budget.saturating_add(budget / 3))
        }) {
            tokio::spawn(pass(link.accept().await.unwrap().0, node.peer, budget));
        }
    });
    let mut control = world.control(0, "admin");
    let change = v1::ChangeMembershipRequest {
        add,
        catch_up_within_s: 240,
        ..Default::default()
    };
    let adding = tokio::spawn(async move { control.change_membership(change).await });
    let mut last = 0;
    for _ in 0..300 {
        last = world.append_through(&mut gateway, &[0]).await;
    }
    assert!(
        adding
            .await
            .unwrap()
            .unwrap()
            .into_inner()
            .voters
            .contains(&node.node_id)
    );
    world.published(place, last + 1).await;
    let said = world.log(0);
    let transfers: Vec<_> = said
        .lines()
        .filter(|line| line.contains("sending a snapshot"))
        .collect();
    assert!(
        transfers
            .iter()
            .any(|line| line.contains("arrived_before=") && !line.contains("arrived_before=0")),
        "{transfers:#?}"
    );
}

/// Half of a round trip that the default append timeout does not allow.
const DELAY: Duration = Duration::from_millis(200);

/// Passes on each piece after [`DELAY`], while later ones arrive.
async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
    let (sender, mut pieces) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut piece = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut piece).await
            && sender
                .send((Instant::now() + DELAY, piece[..length].to_vec()))
                .is_ok()
        {}
    });

    while let Some((due, piece)) = pieces.recv().await {
        tokio::time::sleep_until(due).await;
        to.write_all(&piece).await?;
    }
    Ok(())
}

/// Returns an address that leads to a node, with a delay in each direction.
async fn distant(node: SocketAddr) -> SocketAddr {
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = link.local_addr().unwrap();

    tokio::spawn(async move {
        while let Ok((near, _)) = link.accept().await {
            // The node may be stopped.
            let Ok(far) = TcpStream::connect(node).await else {
                continue;
            };
            let ((near_read, near_write), (far_read, far_write)) =
                (near.into_split(), far.into_split());
            tokio::spawn(delay(near_read, far_write));
            tokio::spawn(delay(far_read, near_write));
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn longer_heartbeat_suits_a_long_round_trip() {
    let world = World::plan_of(3, Tls::Mutual);
    let plan = world.plan();
    for node in &plan.nodes {
        plan.configure(node, "raft_heartbeat_ms = 1000").unwrap();
    }
    for peer in &plan.nodes {
        let [direct, delayed] = [peer.peer, distant(peer.peer).await]
            .map(|address| format!("peer_address = \"{address}\""));
        for config in plan.nodes.iter().map(|node| plan.config(node)) {
            let text = fs::read_to_string(&config).unwrap();
            assert!(text.contains(&direct), "{text}");
            fs::write(&config, text.replace(&direct, &delayed)).unwrap();
        }
    }

    let mut world = world.found().await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;

    let failed = world.leader().await;
    world.cluster.kill(failed).unwrap();
    let survivors: Vec<_> = (0..3).filter(|node| *node != failed).collect();
    let index = world.append_through(&mut gateway, &survivors).await;
    world.published(survivors[0], index + 1).await;
}
