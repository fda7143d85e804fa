//! Limits are learned from the calls of hooks, and find the call that exceeds one.

use proofline_kit::prelude::*;
use serde_json::json;

use super::{RelayFixture, shell_hook, with};

/// Reads a file in a turn of its own.
async fn read(relayed: &RelayFixture, session: &str, file: usize, bytes: usize) {
    let base = with(
        shell_hook(&format!("call-{file}"), ""),
        &json!({ "session_id": session, "tool_name": "Read", "tool_input": { "file_path": format!("{file}.rs") } }),
    );
    let hooks = [
        json!({ "hook_event_name": "UserPromptSubmit", "prompt": "Go on" }),
        json!({}),
        json!({ "hook_event_name": "PostToolUse", "tool_response": "a".repeat(bytes) }),
    ];
    for members in hooks {
        assert_eq!(relayed.hook(&with(base.clone(), &members)).await.0, "allow");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hooks_teach_all_three_limits() {
    let mut relayed = RelayFixture::for_coding();
    for session in 0..20 {
        for file in 0..2 {
            read(&relayed, &format!("s-{session}"), file, 100).await;
        }
    }
    relayed.restart_when_idle().await;

    let file = relayed.kit.write("usual.cedar", "");
    let learned = relayed.kit.json(&["rules", "learn", "--out", &file]);
    let usual = [0, 1, 2].map(|position| learned["limits"][position]["usual"].clone());
    assert_eq!(usual, ["2", "1", "200"], "{learned}");

    for file in 0..11 {
        read(&relayed, "bulk", file, 100).await;
    }
    let again = relayed
        .kit
        .json(&["rules", "learn", "--to", learned["to"].as_str().unwrap()]);
    assert_eq!(again["rules"], std::fs::read_to_string(&file).unwrap());

    let simulated = relayed.kit.json(&["rules", "simulate", &file]);
    let added = [0, 1, 2].map(|position| {
        let id = learned["limits"][position]["rule_id"].as_str().unwrap();
        simulated["report"]["rules"][id]["added"].clone()
    });
    assert_eq!(added, ["1", "0", "0"], "{simulated}");
}
