//! A relay and `proofline event append` take each other's events, and protobuf's standard JSON.

use proofline_kit::prelude::*;
use serde_json::{Value, json};

use super::{RelayFixture, with};

fn forms() -> [Value; 4] {
    let short = json!({ "session": "s", "parent_session": "p", "agent": "bot", "subject": "dana", "credential": "key" });
    [
        with(
            short.clone(),
            &json!({ "model_call": { "input_tokens": 9 } }),
        ),
        with(
            short,
            &json!({ "id": "e", "modelCall": { "inputTokens": "9" } }),
        ),
        json!({
            "session": { "session_id": "s", "parent_session_id": "p" },
            "attribution": { "initiator": { "kind": "human", "subject": "dana" }, "agent": { "agent_id": "bot" }, "credential": { "credential_id": "key" } },
            "model_call": { "input_tokens": 9 },
        }),
        json!({
            "eventId": "AAECAwQFBgcICQoLDA0ODw==", "tenantId": "acme", "vantage": 1,
            "session": { "sessionId": "s", "parentSessionId": "p" },
            "attribution": { "initiator": { "kind": "PRINCIPAL_KIND_HUMAN", "subject": "dana" }, "agent": { "agentId": "bot" }, "credential": { "credentialId": "key" } },
            "modelCall": { "inputTokens": "9" },
        }),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn every_form_gives_the_same_event_through_both_ways() {
    let fixture = RelayFixture::without_rules("");
    let body = json!({ "events": forms() });
    let (status, answer) = fixture.call("POST", "/v1/events?wait=1", &body).await;
    assert_eq!(status, 200, "{answer}");

    let (file, journal) = (
        fixture.kit.write("events.json", &format!("{body:#}")),
        fixture.kit.path("journal"),
    );
    let appended = fixture.kit.proofline_as(
        "relay",
        &["event", "append", &file, "--lane=1", "--journals", &journal],
    );
    assert_eq!(
        appended.exit_code, 0,
        "{}{}",
        appended.stdout, appended.stderr
    );

    let events: Vec<_> = fixture
        .kit
        .events()
        .into_iter()
        .map(|it| (it.session, it.attribution, it.body))
        .collect();
    assert_eq!(events, vec![events[0].clone(); 8]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_form_claims_what_the_relay_sets() {
    let fixture = RelayFixture::without_rules("");
    let [short, _, full, _] = forms();
    for claim in [
        json!({ "tenantId": "globex" }),
        json!({ "vantage": "target_observed" }),
        json!({ "history": true }),
        json!({ "unasked": true }),
        json!({ "correlation": { "protocol": "otlp" } }),
        json!({ "request": { "kind": "call" } }),
        json!({ "attribution": { "initiator": { "subject": "dana", "issuer": "https://idp.example" } } }),
        json!({ "attribution": { "delegation": [{ "proof": "asserted" }] } }),
        json!({ "modelCall": { "inputTokens": 1 } }),
    ] {
        for event in [&short, &full] {
            let (status, answer) = fixture
                .call(
                    "POST",
                    "/v1/events?wait=1",
                    &json!({ "events": [with(event.clone(), &claim)] }),
                )
                .await;
            assert!(matches!(status, 400 | 403), "{claim}: {answer}");
        }
    }
    assert_eq!(fixture.kit.events(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn outcome_names_its_intent_by_the_callers_event_id() {
    let fixture = RelayFixture::ruled("");
    let (id, session) = ("01".repeat(16), json!({ "session_id": "s" }));
    fixture.record(json!({ "event_id": id, "session": session, "action_intent": { "verb": "tool_call", "tool": { "name": "drop" } } })).await;
    fixture.record(json!({ "session": session, "action_outcome": { "intent_event_id": id, "status": "succeeded" } })).await;

    fixture.delivered().await;
    assert_eq!(
        fixture.findings(&["built-in/ran-despite-block"]),
        ["no-drop", "built-in/ran-despite-block"]
    );
}
