//! Crowds and backlogs that take long to make: memory stays bounded, and other callers are served.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use proofline_cluster::Tls;
use proofline_kit::{Collector, POLL_INTERVAL, World, inputs::run_started, prelude::*};
use proofline_proto::v1;
use prost::Message as _;
use tokio::net::TcpStream;

use crate::{
    flood::{BEFORE_KEEP_ALIVE, check_growth, connect, honest},
    standstill::Standstill,
};

const CROWD: usize = 10_000;

/// Connections of clients that a node holds unless its configuration says otherwise.
const CONNECTIONS_MAX: usize = 2_048;

/// Lets this process, and the nodes that it starts, open as many files as a crowd needs.
fn may_open_many_files() {
    let this = std::process::id().to_string();
    let raised = Command::new("prlimit")
        .args(["--pid", &this, "--nofile=16384:"])
        .status()
        .unwrap();
    assert!(
        raised.success(),
        "this test needs 16,384 open files: raise the hard limit"
    );
}

/// Tells whether the other end has closed a connection, without waiting.
fn is_closed(stream: &TcpStream) -> bool {
    let mut bytes = [0; 4_096];
    loop {
        match stream.try_read(&mut bytes) {
            Ok(0) => return true,
            Ok(_) => (),
            Err(error) => return error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }
}

/// Waits until at most so many of a crowd are still connected.
async fn thinned_out(crowd: &[TcpStream], to: usize) {
    let thinned = async {
        while crowd.iter().filter(|stream| !is_closed(stream)).count() > to {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(BEFORE_KEEP_ALIVE, thinned)
        .await
        .expect("connections beyond the limit are closed");
}

/// Opens ten thousand connections while well-behaved callers continue, each on a new connection.
async fn crowded(tls: Tls, caller: impl AsyncFn(&World) -> TcpStream) {
    may_open_many_files();
    let world = World::start(1, tls).await;
    let mut gateway = world.collector("gateway").await;
    honest(&world, &mut gateway).await;
    let before = world.resident(0);
    let mut crowd = Vec::with_capacity(CROWD);
    for n in 0..CROWD {
        crowd.push(caller(&world).await);
        if n % 1_000 == 999 {
            honest(&world, &mut gateway).await;
        }
    }
    thinned_out(&crowd, CONNECTIONS_MAX).await;
    honest(&world, &mut gateway).await;
    check_growth(&world, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_lock_no_client_out() {
    crowded(Tls::Mutual, async |world| {
        TcpStream::connect(world.node(0).client).await.unwrap()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_held_up_to_the_limit() {
    crowded(Tls::Off, connect).await;
}

/// Batches of a mebibyte that a node misses: many small events, which take longer to apply than to
/// send.
const MISSED: usize = 200;

/// What it may hold beyond what it held, while it catches up.
const CATCH_UP_MIB: u64 = 280;

fn many_small(collector: &mut Collector) -> v1::AppendRequest {
    let mut event = run_started(&collector.id);
    event.body = Some(v1::event::Body::RunStarted(v1::RunStarted {
        workflow: "x".repeat(850),
        ..Default::default()
    }));
    collector.sign(vec![event.encode_to_vec(); 1_000])
}

#[tokio::test(flavor = "multi_thread")]
async fn node_catches_up_with_bounded_memory() {
    let world = World::start(3, Tls::Off).await;
    let mut sender = world.collector("sender").await;
    let led = world.leader().await;
    let away = (0..3).find(|place| *place != led).unwrap();

    let before = world.resident(away) >> 20;
    let standstill = Standstill::begin(&world, [away].into_iter()).await;
    let mut ingest = world.ingest(led, "sender");
    for _ in 0..MISSED {
        ingest.append(many_small(&mut sender)).await.unwrap();
    }
    let size = world.status(led).await;
    let size = size.nodes.iter().map(|node| node.tree_size).max().unwrap();
    drop(standstill);
    let (mut most, until) = (0, Instant::now() + Duration::from_secs(120));
    loop {
        most = most.max(world.resident(away) >> 20);
        let status = world.status(led).await;
        let node = status
            .nodes
            .iter()
            .find(|node| node.node_id == away as u64 + 1)
            .unwrap();
        if node.error.is_empty() && node.tree_size >= size {
            break;
        }
        assert!(Instant::now() < until, "the node does not catch up");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    println!("resident: {before} MiB before, {most} MiB at most, {MISSED} MiB behind");
    assert!(
        most < before + CATCH_UP_MIB,
        "{before} MiB became {most} MiB"
    );
}
