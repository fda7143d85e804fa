//! Content that the relay has acknowledged survives a crash.

use proofline_kit::inputs::model_calls;
use serde_json::json;

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn queued_content_survives_a_crash() {
    let mut relayed = RelayFixture::with_one_node("content = \"all\"").await;
    assert_eq!(
        relayed
            .call("POST", "/v1/events?wait=1", &model_calls(&["before"]))
            .await
            .0,
        200
    );

    relayed.kill_node();
    for session in ["a", "b", "c"] {
        relayed.record(json!({ "session": session, "intent_declared": {}, "prompt": session.repeat(250 << 10) })).await;
    }
    relayed.restart().await;
    relayed.start_node().await;

    relayed
        .health_until(|_, health| health["waiting"] == 0 && health["content_waiting"] == 0)
        .await;
    assert_eq!(relayed.metric("content_delivered_total", "").await, 3);
}
