//! The relay takes OpenTelemetry as exporters send it, and records each call under the agent that
//! made it.

use proofline_kit::{
    inputs::{TRACE, span},
    prelude::*,
};
use serde_json::json;

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn call_awaiting_its_agent_survives_a_crash() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let call = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "pay"),
        ("user.id", "dana@acme.example"),
    ];
    assert_eq!(relayed.export(&[span(2, 1, &call)]).await, (200, json!({})));
    relayed.restart().await;
    assert_eq!(
        relayed.export(&[span(2, 1, &call)]).await.0,
        200,
        "an exporter that heard nothing sends it again"
    );
    let run = [
        ("gen_ai.operation.name", "invoke_agent"),
        ("gen_ai.agent.name", "payer"),
    ];
    assert_eq!(relayed.export(&[span(1, 0, &run)]).await.0, 200);

    let session = format!("{TRACE}/payer");
    relayed
        .until("the run is in the log", |it| {
            it.world.session(&session).to_string().contains("run_ended")
        })
        .await;
    let shown = relayed.world.session(&session).to_string();
    assert_eq!(shown.matches("\"action_intent\":{").count(), 1, "{shown}");
    assert!(
        shown.contains("\"subject\":\"you\"") && !shown.contains("acme.example"),
        "the configuration says who it is for: {shown}"
    );

    let headers = "Content-Type: application/json\r\nAuthorization: none\r\n";
    let (status, refused) = relayed
        .call_as(
            "POST",
            "/otlp/nobody-has-this-token/v1/traces",
            &json!({}),
            headers,
        )
        .await;
    assert_eq!((status, &refused["code"]), (401, &16.into()), "{refused}");
}
