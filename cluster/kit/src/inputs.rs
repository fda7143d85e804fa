//! Rules, events, commands, spans and recordings that many tests send.

use std::{fs, path::PathBuf};

use proofline_cluster::TENANT;
use proofline_proto::v1::{self, command::Action, event::Body};
use proofline_util::clock;
use prost::Message as _;
use serde_json::{Value, json};

use crate::fixture::in_checkout;

/// Denies the tool `drop`, holds `refund` for an approval, and `pay_all` for a sign-in.
pub const RULES: &str = r#"
@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

@id("refunds") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };

@id("payroll") @containment("step_up") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "pay_all" && context.step_up_age_s > 300 };
"#;

/// Revokes a session that deletes, and holds a payment above 1,000 minor units for an approval.
pub const PAYMENT_RULES: &str = r#"
@id("drops") @containment("revoke_session") @severity("critical")
forbid(principal, action == Action::"resource_delete", resource);

@id("pays") @containment("require_approval") @severity("high")
forbid(principal, action == Action::"payment", resource) when { context.amount > 1000 };
"#;

/// The trace of every [`span`].
pub const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// Returns the path of a file in `recordings/`.
pub fn recording(name: &str) -> PathBuf {
    in_checkout("cluster/kit/recordings").join(name)
}

/// Returns one list of the recording `outside.json`, whose expected results are model-labelled.
pub fn outside_cases(list: &str) -> Vec<Value> {
    let lists: Value =
        serde_json::from_str(&fs::read_to_string(recording("outside.json")).unwrap()).unwrap();
    lists[list].as_array().unwrap().clone()
}

/// Returns 16 random bytes, for an event's id or a nonce.
pub fn random_id() -> Vec<u8> {
    let mut id = vec![0; 16];
    getrandom::fill(&mut id).unwrap();
    id
}

/// Returns bytes that do not compress.
pub fn noise(seed: u8, bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new_keyed(&[seed; 32])
        .finalize_xof()
        .fill(&mut noise);
    noise
}

/// Returns the start of a run of `agent-1` for the person `u-1`.
pub fn run_started(session: &str) -> v1::Event {
    v1::Event {
        event_id: vec![7; 16],
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: 1,
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: session.to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                subject: "u-1".to_owned(),
                ..Default::default()
            }),
            agent: Some(v1::Agent {
                agent_id: "agent-1".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        body: Some(Body::RunStarted(v1::RunStarted::default())),
        ..Default::default()
    }
}

/// Returns [`run_started`], encoded for a batch.
pub fn event(session: &str) -> Vec<u8> {
    run_started(session).encode_to_vec()
}

/// Returns a new intent of that agent, for the tool `books`.
pub fn intent(session: &str, verb: v1::ActionVerb, amount_minor: u64) -> v1::Event {
    let tool = Some(v1::Tool {
        name: "books".to_owned(),
        ..Default::default()
    });
    let intent = v1::ActionIntent {
        verb: verb.into(),
        tool,
        action_digest: vec![4; 32],
        amount_minor,
        ..Default::default()
    };
    v1::Event {
        event_id: random_id(),
        observed_unix_ns: clock::now_unix_ns(),
        body: Some(Body::ActionIntent(intent)),
        ..run_started(session)
    }
}

/// Returns the command that contains something of the tenant.
pub fn contain(action: v1::ContainmentAction, kind: v1::TargetKind, id: &str) -> Action {
    let target = v1::Target {
        kind: kind.into(),
        tenant_id: TENANT.to_owned(),
        id: id.to_owned(),
    };
    Action::Contain(v1::Contain {
        target: Some(target),
        action: action.into(),
        reason: "a test".to_owned(),
        ..Default::default()
    })
}

/// Returns an event that can be found in the log by its name.
pub fn model_call(name: &str) -> Value {
    json!({ "session": "run-1", "model_call": { "provider": "example", "request_model": name } })
}

/// Returns a request with a [`model_call`] for each name.
pub fn model_calls(names: &[&str]) -> Value {
    json!({ "events": names.iter().map(|name| model_call(name)).collect::<Vec<_>>() })
}

/// Returns a span in OTLP's JSON. A `parent` of 0 makes it a root.
pub fn span(id: u64, parent: u64, attributes: &[(&str, &str)]) -> Value {
    json!({
        "traceId": TRACE,
        "spanId": format!("{id:016x}"),
        "parentSpanId": if parent == 0 { String::new() } else { format!("{parent:016x}") },
        "name": "span",
        "startTimeUnixNano": "1790000000000000000",
        "endTimeUnixNano": "1790000001000000000",
        "attributes": attributes.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect::<Vec<_>>(),
    })
}
