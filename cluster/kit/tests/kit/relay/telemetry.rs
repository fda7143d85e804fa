//! The relay records each call in telemetry under the agent that made it.

use std::fs;

use proofline_kit::{inputs::span, prelude::*};
use serde_json::json;

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn sub_agent_joins_hook_session_foreign_refused() {
    let mut relayed = RelayFixture::ruled("agent_within_s = 1\n");
    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    fs::write(
        &relayed.relay.config,
        config.replace(r#"["agent-1", "*"]"#, r#"["dana-code"]"#),
    )
    .unwrap();
    relayed.relay.restart();
    let heard = json!({ "hook_event_name": "PreToolUse", "session_id": "s", "agent_id": "a1", "tool_name": "search", "tool_use_id": "t" });
    assert_eq!(
        relayed.call("POST", "/v1/hooks/claude-code", &heard).await,
        (200, json!({}))
    );

    let mut call = span(
        2,
        1,
        &[
            ("session.id", "s"),
            ("agent_id", "a1"),
            ("tool_name", "search"),
            ("tool_use_id", "t"),
            ("success", "true"),
        ],
    );
    call["name"] = "claude_code.tool".into();
    let foreign = span(
        3,
        0,
        &[
            ("gen_ai.operation.name", "invoke_agent"),
            ("gen_ai.agent.name", "payer"),
        ],
    );
    let (status, answer) = relayed.export(&[call, foreign]).await;
    assert_eq!(
        (status, &answer["partialSuccess"]["rejectedSpans"]),
        (200, &"1".into()),
        "{answer}"
    );
    relayed
        .until("telemetry names the hook's report", |it| {
            it.kit.session("s/a1").to_string().contains("same_call_as")
        })
        .await;
}
