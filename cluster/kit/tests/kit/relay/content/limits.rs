//! A full queue or quota costs content, never an event or a verdict.

use std::fs;

use proofline_cluster::{RelaySettings, TENANT};
use proofline_proto::content::{ContentKind, DropReason, DroppedPayload};
use serde_json::{Value, json};

use super::{super::ruled, ALL, LoggedEvent, RelayFixture, text};

fn prompt(session: &str, kib: usize) -> Value {
    json!({ "events": [{ "session": session, "intent_declared": {}, "prompt": "x ".repeat(kib * 512) }] })
}

fn drop_reasons(logged: &[LoggedEvent]) -> Vec<Option<DropReason>> {
    logged
        .iter()
        .flat_map(|entry| &entry.event.payloads)
        .map(|it| DroppedPayload::from_commitment(it).map(|dropped| dropped.reason))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn verdicts_and_approvals_work_over_quota() {
    let relayed = RelayFixture::beside(
        ruled(),
        RelaySettings {
            lines: ALL,
            payload_bytes_per_hour: 1_000,
            ..Default::default()
        },
    );
    let arguments = json!(["x ".repeat(600)]);
    let ask = async |tool: &str| {
        relayed.post("/v1/ask", json!({ "session": "s", "tool": tool, "arguments": arguments, "timeout_ms": 30_000 })).await
    };
    assert_eq!(ask("search").await["verdict"], "allow");
    assert_eq!(ask("refund").await["verdict"], "require_approval");
    relayed.post("/v1/events?wait=1", prompt("s", 2)).await;

    let logged = relayed.settled().await;
    assert_eq!(drop_reasons(&logged), [Some(DropReason::QuotaExceeded); 3]);
    let expected = [
        (ContentKind::Arguments, None),
        text(ContentKind::Arguments, &arguments.to_string()),
        (ContentKind::Prompt, None),
    ];
    assert_eq!(relayed.stored(&logged).await, expected);
    assert_eq!(
        relayed
            .metric("content_dropped_total", ",reason=\"quota_exceeded\"")
            .await,
        3
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn verdict_does_not_wait_for_earlier_content() {
    let relayed = RelayFixture::without_rules(ALL);
    let events: Vec<_> =
        (0..1_000).map(|number| json!({ "session": "s", "intent_declared": {}, "prompt": format!("prompt {number}") })).collect();
    relayed
        .post("/v1/events", json!({ "events": events }))
        .await;
    let answer = relayed
        .post(
            "/v1/ask",
            json!({ "session": "s", "tool": "search", "timeout_ms": 30_000 }),
        )
        .await;
    assert_eq!(answer["verdict"], "allow");
    assert_eq!(relayed.settled().await.len(), 1_001);
    assert_eq!(relayed.metric("content_delivered_total", "").await, 1_000);
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn flood_fills_only_own_share_survives_restart() {
        let mut relayed = RelayFixture::without_rules(&format!("{ALL}\ncontent_max_mib = 1"));
        let token = relayed.relay.token.with_file_name("quiet.token");
        fs::copy(&relayed.relay.token, &token).unwrap();
        fs::write(&token, "q".repeat(32)).unwrap();
        let quiet = format!(
            "[[caller]]\n\
         name = \"quiet\"\n\
         tenant = \"{TENANT}\"\n\
         token_file = {token:?}\n\
         agents = [\"a\"]\n\
         subjects = [\"u\"]\n"
        );
        fs::write(
            &relayed.relay.config,
            fs::read_to_string(&relayed.relay.config).unwrap() + &quiet,
        )
        .unwrap();
        relayed.relay.restart();
        relayed.kit.stop_node();
        for _ in 0..5 {
            relayed.post("/v1/events", prompt("flood", 250)).await;
        }
        let authorization = format!("Authorization: Bearer {}\r\n", "q".repeat(32));
        assert_eq!(
            relayed
                .call_as("POST", "/v1/events", &prompt("quiet", 250), &authorization)
                .await
                .0,
            202
        );
        assert_eq!(
            relayed
                .metric("content_dropped_total", ",reason=\"queue_full\"")
                .await,
            2
        );
        relayed.relay.restart();
        relayed.kit.start_node();

        let (logged, full) = (relayed.settled().await, Some(DropReason::QueueFull));
        assert_eq!(drop_reasons(&logged), [None, None, None, full, full, None]);
        let stored: Vec<_> = relayed
            .stored(&logged)
            .await
            .into_iter()
            .map(|(_, text)| text.is_some())
            .collect();
        assert_eq!(stored, [true, true, true, false, false, true]);
    }
}
