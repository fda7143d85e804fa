//! Readers see an entry only after the kit has published, and then at once.

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, entries, events, inputs::model_calls, model_names, prelude::*};
use serde_json::json;

async fn published_models(kit: &Kit) -> Vec<String> {
    model_names(events(&entries(kit.client("auditor")).await))
}

#[tokio::test]
async fn only_publish_makes_entries_visible() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());

    let mut published = Vec::new();
    for name in ["a", "b", "c"] {
        assert_eq!(
            relay
                .call("POST", "/v1/events?wait=1", &model_calls(&[name]))
                .await
                .0,
            200
        );
        assert_eq!(published_models(&kit).await, published);

        kit.publish();
        published.push(name);
        assert_eq!(published_models(&kit).await, published);
    }
}

#[tokio::test]
async fn lineage_query_is_complete_after_each_write() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());

    for count in 1..=3 {
        let call =
            json!({ "session": format!("s{count}"), "tool": "search", "timeout_ms": 30_000 });
        assert_eq!(relay.call("POST", "/v1/ask", &call).await.1["go"], true);

        // An incomplete answer has another exit code.
        let lines = kit.text(&[
            "--output", "json", "lineage", "--tool", "search", "--tenant", TENANT,
        ]);
        assert_eq!(
            lines.matches("\"action_intent\":").count(),
            count,
            "{lines}"
        );
    }
}
