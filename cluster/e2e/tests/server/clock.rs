//! Nodes whose clocks are a year ahead, from their start on or all at once.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant, UNIX_EPOCH},
};

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    Collector, POLL_INTERVAL, TIMEOUT, World, eventually, expect,
    inputs::event,
    payloads::{commit, get, put},
    prelude::*,
    program,
};
use proofline_proto::v1;
use prost::Message as _;
use tonic_health::pb::health_check_response::ServingStatus::NotServing;
use tonic_types::StatusExt as _;

use crate::discovery::health;

const RIGHT: &str = "+0";
const YEAR_AHEAD: &str = "+365d";

/// The wall clocks of a cluster's nodes: `faketime` reads each from a file of its own, so that it
/// can be set while the node runs.
struct WallClocks {
    library: String,
    directory: PathBuf,
}

impl WallClocks {
    fn new(directory: &Path) -> Self {
        let found = std::process::Command::new("sh")
            .args(["-c", "ls /usr/lib/*/faketime/libfaketime.so.1"])
            .output()
            .unwrap();
        let found = String::from_utf8(found.stdout).unwrap();
        let library = found
            .lines()
            .next()
            .expect("libfaketime is installed by make setup")
            .to_owned();
        Self {
            library,
            directory: directory.to_owned(),
        }
    }

    fn set(&self, place: usize, offset: &str) {
        std::fs::write(self.file(place), format!("{offset}\n")).unwrap();
    }

    fn file(&self, place: usize) -> PathBuf {
        self.directory.join(format!("clock-{place}"))
    }

    /// Returns the environment in which a program runs by a node's clock.
    fn environment(&self, place: usize) -> [(&'static str, String); 4] {
        [
            ("LD_PRELOAD", self.library.clone()),
            (
                "FAKETIME_TIMESTAMP_FILE",
                self.file(place).display().to_string(),
            ),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
    }

    fn start(&self, world: &mut World, place: usize) {
        let environment = self.environment(place);
        world
            .cluster
            .start_with(
                place,
                &environment
                    .each_ref()
                    .map(|(name, value)| (*name, value.as_str())),
            )
            .unwrap();
    }
}

/// Founds a cluster whose nodes run by clocks that the test sets, with one batch in it.
async fn clocked(offsets: [&str; 3]) -> (World, Collector, WallClocks) {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    let clocks = WallClocks::new(world.directory.path());
    world.cluster.stop_all().await.unwrap();
    for (place, offset) in offsets.into_iter().enumerate() {
        clocks.set(place, offset);
    }
    (world, gateway, clocks)
}

/// Waits until a node says that its clock is not to be trusted, and gRPC health agrees.
async fn distrusted(world: &World, place: usize) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let answer = proofline_cluster::http::get(world.plan(), world.node(place), "/readyz").await;
        if answer.is_ok_and(|answer| String::from_utf8_lossy(&answer.body).contains("clock"))
            && health(world.channel(place, "admin"), "").await == NotServing
        {
            return;
        }
        assert!(Instant::now() < until, "node {place} trusts its clock");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test]
async fn two_nodes_a_year_apart_refuse_writes() {
    let (mut world, mut gateway, clocks) = clocked([YEAR_AHEAD, RIGHT, RIGHT]).await;
    clocks.start(&mut world, 0);
    clocks.start(&mut world, 1);
    for place in [0, 1] {
        distrusted(&world, place).await;
    }
    // It is unknown which of the two clocks is right.
    let request = gateway.sign(vec![event("s")]);
    for place in [0, 1, 0, 1] {
        let status = world
            .ingest(place, "gateway")
            .append(request.clone())
            .await
            .expect_err("no clock is to be trusted");
        let reason = status
            .get_error_details()
            .error_info()
            .map_or_else(String::new, |info| info.reason.clone());
        assert!(
            ["CLOCK_NOT_TRUSTED", "NO_LEADER", "FATE_UNKNOWN"].contains(&reason.as_str()),
            "{status:?}"
        );
    }
    // Under a right clock the same batch goes through: nothing of it was appended before.
    clocks.set(0, RIGHT);
    world.repeat_through("gateway", request, &[0, 1]).await;
}

/// Appends an event, and returns how far its commit time is ahead of the true time, in days.
async fn days_ahead(world: &World, gateway: &mut Collector) -> u64 {
    let index = world.append_through(gateway, &[0, 1, 2]).await;
    world.published(0, index + 1).await;

    let entry = world
        .audit(0, "auditor")
        .get_entry(v1::GetEntryRequest { index })
        .await
        .unwrap()
        .into_inner();
    let core =
        v1::EntryCore::decode(v1::Entry::decode(entry.entry.as_slice()).unwrap().core).unwrap();
    (Duration::from_nanos(core.committed_unix_ns) + Duration::from_secs(60))
        .checked_sub(UNIX_EPOCH.elapsed().unwrap())
        .unwrap()
        .as_secs()
        / 86_400
}

/// Waits until so many nodes report a kind of problem.
async fn reported_by(world: &World, kind: &str, nodes: usize) {
    eventually(&format!("{nodes} nodes report {kind}"), async || {
        let status = world.status(0).await;
        let answering = || status.nodes.iter().filter(|node| node.error.is_empty());
        answering().count() == 3
            && answering()
                .filter(|node| node.problems.iter().any(|problem| problem.kind == kind))
                .count()
                == nodes
    })
    .await;
}

#[tokio::test]
async fn clock_step_needs_operator_acceptance() {
    let (mut world, mut gateway, clocks) = clocked([RIGHT; 3]).await;
    for place in 0..3 {
        clocks.start(&mut world, place);
    }

    let leader = world.leader().await;
    for stepped in 1..=3 {
        clocks.set((leader + stepped - 1) % 3, YEAR_AHEAD);
        reported_by(&world, "clock_step", stepped).await;
        assert_eq!(days_ahead(&world, &mut gateway).await, 0);
        expect(
            &world.typed("admin", "cluster status"),
            7,
            "set ahead by 365 days",
        );
    }

    // The operator's own clock must agree.
    expect(
        &world.typed("admin", "cluster clock accept"),
        7,
        "NOT ACCEPTED",
    );
    assert_eq!(days_ahead(&world, &mut gateway).await, 0);

    let mut accept = program("proofline");
    accept
        .envs(clocks.environment(0))
        .arg("--profile")
        .arg(world.plan().profile("admin"))
        .args(["cluster", "clock", "accept"]);
    expect(&world.output(&mut accept), 0, "accepted a step");
    reported_by(&world, "clock_step", 0).await;
    assert_eq!(days_ahead(&world, &mut gateway).await, 365);
}

#[tokio::test]
async fn wrong_clocks_keep_payloads_and_are_repaired() {
    let (mut world, mut gateway, clocks) = clocked([YEAR_AHEAD; 3]).await;
    world.cluster.start_all().await.unwrap();
    world.sign_as_registrars(&[
        "payload",
        "retention",
        "set",
        "30",
        "--tenant",
        TENANT,
        "--reason",
        "law",
    ]);
    let given = commit(&world, &mut gateway, b"a prompt", &[0, 1, 2]).await;
    put(&world, 0, &given).await.unwrap();
    world.cluster.stop_all().await.unwrap();

    for place in 0..3 {
        clocks.start(&mut world, place);
    }
    assert_eq!(days_ahead(&world, &mut gateway).await, 365);
    reported_by(&world, "retention_paused", 3).await;
    world.sign(
        "rita",
        &["contain", "revoke", "while-wrong", "--reason", "a test"],
    );

    world.cluster.stop_all().await.unwrap();
    world.cluster.start_all().await.unwrap();
    reported_by(&world, "time_ahead", 3).await;
    world.sign(
        "rita",
        &["contain", "revoke", "once-right", "--reason", "a test"],
    );

    world.sign_as_registrars(&[
        "cluster",
        "clock",
        "repair",
        "--reason",
        "a bad time server",
    ]);
    reported_by(&world, "time_ahead", 0).await;
    for place in 0..3 {
        assert_eq!(
            get(&world, place, &given).await.unwrap().content,
            given.content
        );
    }
    assert_eq!(
        world.json_for_tenant(&["contain", "list"])["containments"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    world.text(&["evidence", "replay"]);
}
