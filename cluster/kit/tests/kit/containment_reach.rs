//! A containment that can stop nobody says so.

use proofline_kit::{Kit, inputs::run_started, prelude::*};
use prost::Message as _;
use serde_json::Value;

/// Returns the warning of `contain` about a target, which `contain effect` must repeat.
fn warning(kit: &Kit, kind: &str, id: &str) -> Value {
    let began = kit.sign("rita", &["contain", kind, id, "--reason", "test"]);
    let number = began["containment"]["containment_id"].as_str().unwrap();

    let effect = kit.json_for_tenant(&["contain", "effect", number]);
    assert_eq!(effect["target_warning"], began["target_warning"], "{id}");
    began["target_warning"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn target_that_matches_no_agent_gets_a_warning() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let mut of_pod = run_started("run-1");
    let attribution = of_pod.attribution.as_mut().unwrap();
    attribution.agent.as_mut().unwrap().instance_id = "pod-1".to_owned();
    let events = [
        of_pod,
        run_started("target-0123"),
        run_started("thread/billing"),
    ];
    let events = events.map(|event| event.encode_to_vec());
    let batch = gateway.sign(events.into());
    kit.ingest(0, "gateway").append(batch).await.unwrap();

    assert_eq!(warning(&kit, "instance", "agent-1/pod-1"), Value::Null);
    for (kind, id, expected) in [
        (
            "instance",
            "agent-1/pod-2",
            "no event has named this instance",
        ),
        ("instance", "agent-2/pod-1", "no agent with this id"),
        ("revoke", "target-0123", "this stops NO agent"),
        (
            "suspend",
            "thread",
            "this does NOT stop these sessions of the conversation, which are not below it: \
             thread/billing.",
        ),
    ] {
        let said = warning(&kit, kind, id);
        assert!(said.as_str().unwrap().starts_with(expected), "{id}: {said}");
    }

    let list = kit.text(&["contain", "list", "--tenant", "acme"]);
    assert_eq!(list.matches("stops no agent").count(), 1, "{list}");
}
