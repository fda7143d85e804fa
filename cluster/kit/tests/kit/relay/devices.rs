//! Reports of the coding agents on people's machines.

use std::time::Duration;

use proofline_cluster::TENANT;
use proofline_kit::{Console, prelude::*};
use serde_json::{Value, json};

use super::RelayFixture;

async fn report(relayed: &RelayFixture, id: &str, agents: Value) -> u16 {
    let report = json!({ "id": id, "system": "macos", "agents": agents });
    relayed.call("POST", "/v1/devices", &report).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn unguarded_agents_and_silent_devices_are_listed() {
    let relayed = RelayFixture::for_coding();
    report(&relayed, "retired", json!({ "codex": "guarded" })).await;
    report(&relayed, "fixed", json!({ "codex": "unguarded" })).await;
    relayed.delivered().await;

    relayed.kit.advance(Duration::from_hours(8 * 24));
    report(&relayed, "fixed", json!({ "codex": "guarded" })).await;
    report(
        &relayed,
        "mixed",
        json!({ "codex": "guarded", "aider": "unguarded", "cursor": "later" }),
    )
    .await;
    assert_eq!(
        report(
            &relayed,
            "wordy",
            json!({ "/home/dana/bin/aider": "unguarded" })
        )
        .await,
        400
    );
    relayed.delivered().await;
    relayed.kit.publish();

    let devices = &relayed.kit.json_for_tenant(&["review", "coverage"])["devices"];
    let summary = |device: &Value| {
        json!([
            device["id"],
            device["is_silent"],
            device["unguarded"],
            device["unknown"]
        ])
    };
    let found: Vec<_> = devices.as_array().unwrap().iter().map(summary).collect();
    assert_eq!(
        json!(found),
        json!([
            ["fixed", false, [], []],
            ["mixed", false, ["aider"], ["cursor"]],
            ["retired", true, [], []]
        ])
    );

    let text = relayed.kit.text(&["review", "coverage"]);
    assert!(
        text.contains("mixed") && text.contains("retired") && !text.contains("fixed"),
        "{text}"
    );

    let page = Console::start(&relayed.kit, TENANT)
        .await
        .page("/devices")
        .await;
    assert!(
        page.contains("2 of 3") && page.contains("aider") && page.contains("silent"),
        "{page}"
    );
    assert_eq!(relayed.findings(&[]), [""; 0]);
}
