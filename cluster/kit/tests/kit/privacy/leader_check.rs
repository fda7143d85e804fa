//! The leader keeps the secrets and addresses of other people's collectors out of Raft.

use std::fs;

use proofline_kit::{Collector, Kit, files, inputs::run_started, prelude::*};
use proofline_proto::v1::{self, RejectionReason, event::Body};
use prost::Message as _;

const ADDRESS: &str = "erika@acme.example";

fn token() -> String {
    format!("ghp_{}", "a1B2c3D4e".repeat(4))
}

fn reading(resource: &str) -> v1::Event {
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        resources: vec![v1::Resource {
            uri: resource.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    };
    v1::Event {
        body: Some(Body::ActionIntent(intent)),
        ..run_started("s")
    }
}

async fn append(kit: &Kit, gateway: &mut Collector, events: &[v1::Event]) -> v1::AppendResponse {
    let batch = gateway.sign(events.iter().map(v1::Event::encode_to_vec).collect());
    let first = kit.repeat_through("gateway", batch.clone(), &[0]).await;
    let repeated = kit.repeat_through("gateway", batch, &[0]).await;
    assert_eq!(repeated.first_index, first.first_index);
    first
}

async fn accepts_address(kit: &Kit, gateway: &mut Collector) -> bool {
    let receipt = append(kit, gateway, &[reading(&format!("mailto:{ADDRESS}"))]).await;
    receipt.events[0].rejection() != RejectionReason::PrivateData
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_offending_events_are_rejected_and_no_file_has_their_text() {
    let mut kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let events = [
        reading("https://git.example/first"),
        reading(&format!("https://git.example/?token={}", token())),
        run_started(ADDRESS),
        reading("https://git.example/last"),
    ];
    let receipt = append(&kit, &mut gateway, &events).await;

    let reasons = receipt.events.iter().map(v1::EventReceipt::rejection);
    let rejected = reasons.map(|it| it == RejectionReason::PrivateData);
    assert_eq!(Vec::from_iter(rejected), [false, true, true, false]);
    for (offset, field) in [(1, "resources.uri"), (2, "session.session_id")] {
        let shown = kit.text(&["log", "show", &(receipt.first_index + offset).to_string()]);
        assert!(shown.contains(field), "{shown}");
    }

    kit.text(&["evidence", "replay"]);
    let proof = kit.path("s.session-evidence");
    kit.json_for_tenant(&["evidence", "prove", "--session", "s", "--out", &proof]);
    kit.text(&["evidence", "verify", &proof]);

    kit.stop_node();
    let stored = files(&kit.plan().root).into_iter().map(fs::read);
    let stored: Vec<_> = stored.map(Result::unwrap).collect();
    let is_stored = |text: &str| {
        let mut windows = stored.iter().flat_map(|file| file.windows(text.len()));
        windows.any(|window| window == text.as_bytes())
    };
    assert!(is_stored("git.example/first"));
    assert!(!is_stored(&token()) && !is_stored(ADDRESS));
}

#[tokio::test(flavor = "multi_thread")]
async fn registrar_switches_the_check_for_an_existing_collector() {
    let kit = Kit::with_apply_version(6);
    let mut gateway = kit.collector("gateway").await;
    kit.upgrade();
    assert!(accepts_address(&kit, &mut gateway).await);

    for (state, accepts) in [("on", false), ("off", true)] {
        let switch = ["access", "collector", "privacy-check", "gateway", state];
        kit.sign("alice", &[&switch[..], &["--reason", "a test"]].concat());
        assert_eq!(accepts_address(&kit, &mut gateway).await, accepts);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_with_the_filters_mark_is_not_checked() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let marked = v1::Event {
        filtered: Some(v1::FilterMark::default()),
        ..run_started("s")
    };
    let known_in_clear = reading(&format!("mailto:{ADDRESS}"));
    let receipt = append(&kit, &mut gateway, &[marked, known_in_clear]).await;
    assert_eq!(receipt.events[1].rejection(), RejectionReason::Unspecified);
    assert!(!accepts_address(&kit, &mut gateway).await);
}
