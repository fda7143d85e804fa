//! A copy of a relay's directory never sends an event twice, and never evicts a relay that has gone
//! on.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output},
    sync::Arc,
    time::Instant,
};

use proofline_client::{Client, LaneName, LaneSigner, Profile, RetryPolicy, read_key};
use proofline_cluster::{Binaries, ORIGIN, PlannedRelay, Port};
use proofline_kit::{Caller, POLL_INTERVAL, TIMEOUT, inputs::model_calls, prelude::*};
use proofline_proto::v1::{GetCollectorHeadRequest, OutcomeStatus};
use serde_json::{Value, json};

use super::{RelayFixture, start};

/// The relay's directory as a snapshot of its machine has it, with an address of its own.
struct Snapshot {
    relay: Caller,
    _port: Port,
}

impl Snapshot {
    fn take(relayed: &RelayFixture) -> Self {
        let original = relayed.relay.config.parent().unwrap();
        let (directory, port): (PathBuf, _) =
            (original.with_file_name("snapshot"), Port::any().unwrap());
        assert!(
            Command::new("cp")
                .arg("-a")
                .arg(original)
                .arg(&directory)
                .status()
                .unwrap()
                .success()
        );
        let mut relay = PlannedRelay::clone(&relayed.relay);
        (relay.config, relay.address) = (directory.join("relay.toml"), port.address());
        let config = fs::read_to_string(&relay.config).unwrap().replace(
            &relayed.relay.address.to_string(),
            &relay.address.to_string(),
        );
        fs::write(&relay.config, config).unwrap();
        Self {
            relay: Caller::new(relay),
            _port: port,
        }
    }
}

fn relay_command(relay: &PlannedRelay, command: &str) -> Output {
    let program = Binaries::beside_current().unwrap().path("proofline-relay");
    Command::new("timeout")
        .arg("90")
        .arg(program)
        .args([command, "--config"])
        .arg(&relay.config)
        .output()
        .unwrap()
}

fn assert_refuses_to_start(relay: &PlannedRelay) {
    let output = relay_command(relay, "run");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(
        said.contains("is out of date") && said.contains("proofline-relay recover"),
        "{said}"
    );
}

fn recover(relay: &PlannedRelay) -> String {
    let output = relay_command(relay, "recover");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn old_copy_is_refused_until_recovered() {
    let mut relayed = RelayFixture::with_one_node("").await;
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );
    for id in ["reported", "abandoned"] {
        assert_eq!(relayed.ask(id, "search").await.1["go"], true);
    }
    relayed.kill_node();
    for names in [&["a"][..], &["b", "c"], &["d"]] {
        assert_eq!(
            relayed
                .call("POST", "/v1/events", &model_calls(names))
                .await
                .0,
            202
        );
    }
    relayed.kill();
    let snapshot = Snapshot::take(&relayed);
    relayed.start_node().await;
    relayed.restart().await;
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/reported/outcome?wait=1",
                &json!({ "status": "succeeded" })
            )
            .await
            .0,
        200
    );
    relayed.delivered().await;

    // Beside the original, which is not disturbed.
    assert_refuses_to_start(&snapshot.relay);
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["e"]))
            .await
            .0,
        200
    );
    assert_eq!(relayed.delivered().await["lane_conflicts"], 0);

    // In its place, and at first without the ledger, so that it takes an event.
    relayed.kill();
    relayed.kill_node();
    let mut copy = start(&snapshot.relay).await;
    assert_eq!(
        snapshot
            .relay
            .call("POST", "/v1/events", &model_calls(&["only-in-the-copy"]))
            .await
            .0,
        202
    );
    relayed.start_node().await;
    let original = std::mem::replace(&mut relayed.relay, snapshot.relay.clone());
    relayed
        .health_until(|status, health| {
            status == 503 && health["problems"][0]["cause"] == "stale_directory"
        })
        .await;
    assert_eq!(
        relayed
            .metric("problem", ",cause=\"stale_directory\"")
            .await,
        1
    );
    let (status, refused) = relayed.ask_within("late", "search", 3_000).await;
    assert_eq!(
        (status, &refused["go"], &refused["error"]),
        (503, &false.into(), &"stale_directory".into()),
        "{refused}"
    );
    assert_eq!(
        relayed
            .call("POST", "/v1/events", &model_calls(&["refused"]))
            .await
            .0,
        503
    );
    assert!(
        !relay_command(&snapshot.relay, "recover").status.success(),
        "the directory is in use"
    );
    proofline_cluster::terminate(copy.0.id()).unwrap();
    assert_eq!(copy.0.wait().unwrap().code(), Some(1));

    // One of them is the gap for the directory that this copy replaces.
    let said = recover(&snapshot.relay);
    assert!(
        said.contains("in the log already: 5; events that wait for delivery: 3"),
        "{said}"
    );
    assert!(
        recover(&snapshot.relay)
            .contains("in the log already: 0; events that wait for delivery: 3"),
        "it can be repeated"
    );
    relayed.restart().await;
    relayed.delivered().await;
    assert_eq!(
        relayed.logged_models().await,
        ["before", "a", "b", "c", "d", "e", "only-in-the-copy"]
    );
    let outcomes: Vec<_> = relayed
        .logged_outcomes()
        .await
        .iter()
        .map(|it| it.status())
        .collect();
    assert_eq!(
        (outcomes, relayed.world.unresolved()),
        (vec![OutcomeStatus::Succeeded, OutcomeStatus::Unknown], 0)
    );
    assert_refuses_to_start(&original);
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_racing_clone_continues() {
    let mut relayed = RelayFixture::with_one_node("").await;
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );
    relayed.kill_node();
    for name in ["a", "b", "c"] {
        assert_eq!(
            relayed
                .call("POST", "/v1/events", &model_calls(&[name]))
                .await
                .0,
            202
        );
    }
    relayed.kill();
    let snapshot = Snapshot::take(&relayed);
    let (_clone, ()) = tokio::join!(start(&snapshot.relay), relayed.restart());
    relayed.start_node().await;

    let until = Instant::now() + TIMEOUT;
    let (winner, loser) = 'race: loop {
        for (one, other) in [
            (&relayed.relay, &snapshot.relay),
            (&snapshot.relay, &relayed.relay),
        ] {
            if other.call("GET", "/v1/health", &Value::Null).await.1["problems"][0]["cause"]
                == "stale_directory"
            {
                break 'race (one.clone(), other.clone());
            }
        }
        assert!(Instant::now() < until, "both clones go on");
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    assert_eq!(
        loser
            .call("POST", "/v1/events", &model_calls(&["refused"]))
            .await
            .0,
        503
    );
    assert_eq!(
        winner
            .call("POST", "/v1/events?wait=1", &model_calls(&["d"]))
            .await
            .0,
        200
    );
    assert_eq!(
        relayed.logged_models().await,
        ["before", "a", "b", "c", "d"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn later_outcome_alone_makes_a_copy_stale() {
    let relayed = RelayFixture::with_one_node("").await;
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    // A confirmed write, after which the files are at rest.
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["last"]))
            .await
            .0,
        200
    );
    let snapshot = Snapshot::take(&relayed);
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/a/outcome?wait=1",
                &json!({ "status": "failed" })
            )
            .await
            .0,
        200
    );
    assert_refuses_to_start(&snapshot.relay);
}

/// An operator empties a directory once nothing waits in it.
#[tokio::test(flavor = "multi_thread")]
async fn outcome_counts_as_pending_until_logged() {
    let mut relayed = RelayFixture::with_one_node("").await;
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    relayed.delivered().await;
    relayed.kill_node();
    assert_eq!(
        relayed
            .call("POST", "/v1/ask/a/outcome", &json!({ "status": "failed" }))
            .await
            .0,
        202
    );
    for when in ["before a restart", "after a restart"] {
        assert_eq!(
            relayed.call("GET", "/v1/health", &Value::Null).await.1["waiting"],
            1,
            "{when}"
        );
        assert_eq!(relayed.metric("waiting_events", "").await, 1, "{when}");
        relayed.restart().await;
    }
    relayed.start_node().await;
    relayed.delivered().await;
    relayed.kill();
    assert_eq!(
        relayed
            .logged_outcomes()
            .await
            .iter()
            .map(|it| it.status())
            .collect::<Vec<_>>(),
        [OutcomeStatus::Failed]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn request_lane_conflict_makes_copies_stale() {
    let relayed = RelayFixture::with_one_node("lanes = 1").await;
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );
    let profile = relayed.world.plan().profile("relay");
    let client =
        Client::connect(&Profile::load(&profile).unwrap(), RetryPolicy::default()).unwrap();
    let key = Arc::new(read_key(&profile.with_file_name("relay.signing-key.pem")).unwrap());
    let queue_head = async || {
        let request = GetCollectorHeadRequest {
            collector_id: "relay".to_owned(),
            lane: 0,
        };
        client
            .ingest_api()
            .get_collector_head(request)
            .await
            .unwrap()
            .into_inner()
            .last
    };
    let before = queue_head().await;
    // What a clone of the running machine does when it is asked.
    LaneSigner::new(
        LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: "relay".to_owned(),
            lane: 63,
        },
        key,
    )
    .open(&client)
    .await
    .unwrap();

    assert_eq!(
        relayed.ask_within("b", "search", 3_000).await.1["go"],
        false
    );
    let until = Instant::now() + TIMEOUT;
    while queue_head().await == before {
        assert!(
            Instant::now() < until,
            "the relay does not claim its queue's lane"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert_eq!(relayed.delivered().await["lane_conflicts"], 1);
    assert_eq!(relayed.ask("c", "search").await.1["go"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_relays_report_an_intent_once() {
    let relayed = RelayFixture::with_one_node("lanes = 1").await;
    for id in ["same", "given-up", "reported-late"] {
        assert_eq!(relayed.ask(id, "search").await.1["go"], true);
    }
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );
    // The copy is current, so it takes over. Until the original notices, both have the same three
    // calls.
    let snapshot = Snapshot::take(&relayed);
    let _clone = start(&snapshot.relay).await;
    assert_eq!(
        snapshot
            .relay
            .call("POST", "/v1/events?wait=1", &model_calls(&["taken-over"]))
            .await
            .0,
        200
    );
    let report = async |relay: &Caller, id: &str, status: &str| {
        let (code, said) = relay
            .call(
                "POST",
                &format!("/v1/ask/{id}/outcome?wait=1"),
                &json!({ "status": status }),
            )
            .await;
        assert!(matches!(code, 200 | 202), "{said}");
    };
    for (id, status) in [
        ("same", "failed"),
        ("given-up", "cancelled"),
        ("reported-late", "unknown"),
    ] {
        report(&relayed.relay, id, status).await;
    }
    relayed
        .until("the original's outcomes are in the log", |it| {
            it.world.unresolved() == 0
        })
        .await;
    for (id, status) in [
        ("same", "failed"),
        ("given-up", "unknown"),
        ("reported-late", "succeeded"),
    ] {
        report(&snapshot.relay, id, status).await;
    }
    let mut outcomes: Vec<_> = relayed
        .logged_outcomes()
        .await
        .iter()
        .map(|it| it.status())
        .collect();
    outcomes.sort_unstable();
    assert_eq!(
        outcomes,
        [
            OutcomeStatus::Succeeded,
            OutcomeStatus::Failed,
            OutcomeStatus::Cancelled,
            OutcomeStatus::Unknown
        ]
    );
}
