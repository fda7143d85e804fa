//! The relay as a process beside a real cluster: crashes, copies, full disks, lost quorums, and the
//! programs that agents start.

mod acceptance;
mod airline;
mod connecting;
mod containment;
mod content;
mod copies;
mod faults;
mod full_disk;
mod gateway;
mod hooks;
mod mcp;
mod removed_callers;
mod stopped_calls;
mod telemetry;

use std::{ops::Deref, process::Child};

use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, TENANT, Tls};
use proofline_kit::{Caller, World, eventually, inputs::RULES, prelude::*};
use proofline_proto::v1;
use serde_json::{Value, json};

/// A cluster with a relay. The constructors take more lines for the tenant's configuration.
struct RelayFixture {
    world: World,
    relay: Caller,
    process: Running,
}

impl Deref for RelayFixture {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.relay
    }
}

/// A relay's process, which ends with its test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn start(relay: &PlannedRelay) -> Running {
    Running(
        relay
            .start(&Binaries::beside_current().unwrap())
            .await
            .unwrap(),
    )
}

impl RelayFixture {
    /// With the usual [`RULES`].
    async fn ruled(nodes: u64, lines: &str) -> Self {
        let world = World::start(nodes, Tls::Mutual).await;
        world.activate(&[&world.write("rules.cedar", RULES)]);
        Self::beside(world, lines).await
    }

    /// One node without rules.
    async fn with_one_node(lines: &str) -> Self {
        Self::beside(World::start(1, Tls::Mutual).await, lines).await
    }

    async fn beside(world: World, lines: &str) -> Self {
        let relay = PlannedRelay::add(
            world.plan(),
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
        .await
        .unwrap();
        let process = start(&relay).await;
        Self {
            world,
            relay: Caller::new(relay),
            process,
        }
    }

    fn kill(&mut self) {
        self.process.0.kill().unwrap();
        self.process.0.wait().unwrap();
    }

    async fn restart(&mut self) {
        self.kill();
        self.process = start(&self.relay).await;
    }

    fn kill_node(&mut self) {
        self.world.cluster.kill(0).unwrap();
    }

    async fn start_node(&mut self) {
        self.world.cluster.start(0).unwrap();
        self.world.cluster.ready(0).await.unwrap();
    }

    /// Returns every event in the log. Fails if it holds a rejection.
    async fn logged(&self) -> Vec<v1::Event> {
        let world = &self.world;
        world
            .audit(0, "auditor")
            .get_checkpoint(v1::GetCheckpointRequest {
                covering_all: true,
                ..Default::default()
            })
            .await
            .unwrap();

        let auditor = world.client("auditor");
        proofline_kit::events(&proofline_kit::entries(auditor).await)
    }

    async fn logged_models(&self) -> Vec<String> {
        proofline_kit::model_names(self.logged().await)
    }

    async fn logged_outcomes(&self) -> Vec<v1::ActionOutcome> {
        proofline_kit::outcomes(self.logged().await)
    }

    async fn until(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        eventually(what, async || is_so(self)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_gets_the_same_response_after_a_crash() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let (status, allowed) = relayed.ask("a", "search").await;
    assert_eq!(
        (status, &allowed["go"], &allowed["verdict"]),
        (200, &true.into(), &"allow".into()),
        "{allowed}"
    );
    let (status, denied) = relayed.ask("d", "drop").await;
    assert_eq!(
        (status, &denied["go"], &denied["why"][0]["rule"]),
        (200, &false.into(), &"no-drop".into()),
        "{denied}"
    );
    relayed.restart().await;
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    assert_eq!(relayed.ask("d", "drop").await.1, denied);
    let (status, other) = relayed.ask("a", "drop").await;
    assert_eq!(
        (status, &other["go"], &other["error"]),
        (409, &false.into(), &"id_reused".into())
    );

    assert_eq!(
        relayed.world.unresolved(),
        1,
        "one call may run, and was asked for once"
    );
    let report = |status: &'static str| json!({ "status": status });
    assert_eq!(
        relayed
            .call("POST", "/v1/ask/a/outcome", &report("succeeded"))
            .await
            .0,
        202
    );
    relayed.restart().await;
    assert_eq!(
        relayed
            .call("POST", "/v1/ask/a/outcome", &report("succeeded"))
            .await
            .0,
        202,
        "the same again is fine"
    );
    assert_eq!(
        relayed
            .call("POST", "/v1/ask/a/outcome", &report("failed"))
            .await
            .0,
        409
    );
    relayed
        .until("the outcome is in the log", |it| it.world.unresolved() == 0)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_request_resolves_under_the_same_id() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let (_, waiting) = relayed.ask("r", "refund").await;
    assert_eq!(
        (&waiting["go"], &waiting["verdict"]),
        (&false.into(), &"require_approval".into()),
        "{waiting}"
    );
    relayed.restart().await;
    assert_eq!(
        relayed.ask("r", "refund").await.1["verdict"],
        "require_approval"
    );
    let signer = relayed.world.signer("rita");
    let grant = [
        "approval",
        "grant",
        waiting["index"].as_str().unwrap(),
        "--tenant",
        TENANT,
        "--reason",
        "a test",
        "--signer",
        &signer,
    ];
    let nothing = Value::Null;
    let (answered, _) = tokio::join!(
        relayed.call("GET", "/v1/ask/r?wait_s=60", &nothing),
        async { relayed.world.json(&grant) }
    );
    assert_eq!(
        (answered.0, &answered.1["go"]),
        (200, &true.into()),
        "{}",
        answered.1
    );
    assert_eq!(
        relayed.ask("r", "refund").await.1["go"],
        true,
        "one call, however often it is asked for"
    );
    assert_eq!(
        relayed.ask("again", "refund").await.1["verdict"],
        "require_approval",
        "another one needs another yes"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_relay_queues_and_runs_chosen_tools() {
    let mut relayed = RelayFixture::ruled(3, "when_away = [\"read_*\"]").await;
    let event = |id: &str| json!({ "events": [{ "id": id, "session": "run-2", "model_call": { "provider": "x" } }] });
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &event("1"))
            .await
            .0,
        200
    );
    relayed
        .health_until(|_, health| health["knows_stopped"] == true)
        .await;
    let led = relayed.world.leader().await;
    let others: Vec<usize> = (0..3).filter(|place| *place != led).collect();
    for place in &others {
        relayed.world.cluster.kill(*place).unwrap();
    }
    assert_eq!(relayed.call("POST", "/v1/events", &event("2")).await.0, 202);
    assert_eq!(
        relayed.call("POST", "/v1/events", &event("2")).await.0,
        202,
        "the same again"
    );
    let (status, refused) = relayed.ask_within("x", "search", 3_000).await;
    assert_eq!(
        (status, &refused["go"], &refused["retry"]),
        (503, &false.into(), &true.into()),
        "{refused}"
    );
    let (status, let_through) = relayed.ask_within("y", "read_file", 3_000).await;
    assert_eq!(
        (status, &let_through["go"], &let_through["verdict"]),
        (200, &true.into(), &"unavailable".into()),
        "{let_through}"
    );
    relayed.restart().await;
    for place in others {
        relayed.world.cluster.start(place).unwrap();
    }
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &event("3"))
            .await
            .0,
        200
    );
    let shown = |it: &RelayFixture| it.world.session("run-2").to_string();
    relayed
        .until("a checkpoint covers the last event", |it| {
            shown(it).contains("\"you/3\"")
        })
        .await;
    assert_eq!(
        shown(&relayed).matches("\"model_call\"").count(),
        3,
        "each event once: {}",
        shown(&relayed)
    );
}
