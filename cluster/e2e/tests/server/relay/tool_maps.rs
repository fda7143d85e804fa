//! Tool maps that are activated in the log reach a running relay.

use std::{fs, time::Instant};

use proofline_cluster::TENANT;
use proofline_proto::v1::event::Body;
use serde_json::{Value, json};

use super::{LOOK_AGAIN, RULES, Relayed, WITHIN};

/// Activates the rules with every shipped map, and a map that gives resources this prefix. Returns the entry.
fn activate(relayed: &Relayed, rules: &str, prefix: &str) -> String {
    let (governed, map) = (&relayed.governed, relayed.governed.world.plan().root.join("shop.toml"));
    let tool = |name| format!("[tool.{name}]\nresource = [{{ uri = \"{prefix}:{{arguments.customer}}\" }}]\n");
    fs::write(&map, tool("refund") + &tool("lookup")).unwrap();
    fs::write(&governed.rules, rules).unwrap();
    let maps = ["claude-code", "codex", "gemini-cli", "mcp-servers", map.to_str().unwrap()].map(|map| ["--tools", map]).concat();
    let signers = ["--signer", &governed.signer("alice"), "--signer", &governed.signer("bob")];
    let command = ["rules", "activate", governed.rules.to_str().unwrap(), "--reason", "a test"];
    governed.done(&[&command[..], &maps, &signers].concat())["index"].as_str().unwrap().to_owned()
}

async fn wait_for_map(relayed: &Relayed, index: &str) {
    let (until, source) = (Instant::now() + WITHIN, format!("shop entry:{index}"));
    for attempt in 0.. {
        relayed.ask(&format!("probe-{index}-{attempt}"), "probe").await;
        if relayed.logged().await.iter().flat_map(|event| &event.correlation).any(|it| it.tool_maps.contains(&source)) {
            return;
        }
        assert!(Instant::now() < until, "no event names {source}");
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_map_voids_no_approval_retry_or_outcome() {
    let relayed = Relayed::with_one_node("tools = [\"claude-code\", \"log:shop\"]").await;
    let (status, refused) = relayed.ask("early", "lookup").await;
    assert!(status == 503 && refused["message"].as_str().unwrap().contains("no tool map \"shop\""), "{refused}");
    wait_for_map(&relayed, &activate(&relayed, RULES, "old")).await;

    let hook = async |id: &str| {
        let input = json!({ "hook_event_name": "PreToolUse", "session_id": "s", "tool_use_id": id, "tool_name": "refund", "tool_input": { "customer": 8 } });
        relayed.call("POST", "/v1/hooks/claude-code", &input).await.1
    };
    assert_eq!(relayed.ask("running", "lookup").await.1["go"], true);
    assert_eq!(relayed.ask("waiting", "refund").await.1["verdict"], "require_approval");
    assert_ne!(hook("first").await, json!({}));
    wait_for_map(&relayed, &activate(&relayed, RULES, "new")).await;

    for approval in relayed.governed.done(&["approval", "list", "--tenant", TENANT])["approvals"].as_array().unwrap() {
        let (index, signer) = (approval["intent_index"].as_str().unwrap(), relayed.governed.signer("rita"));
        relayed.governed.done(&["approval", "grant", index, "--tenant", TENANT, "--reason", "a test", "--signer", &signer]);
    }
    assert_eq!(hook("retry").await, json!({}));
    assert_ne!(hook("again").await, json!({}), "the approval is used");
    for (id, tool) in [("running", "lookup"), ("waiting", "refund")] {
        assert_eq!(relayed.ask(id, tool).await.1["go"], true, "{id}");
    }
    assert_eq!(relayed.call("POST", "/v1/ask/running/outcome?wait=1", &json!({ "status": "succeeded" })).await.0 / 100, 2);
    let until = Instant::now() + WITHIN;
    while relayed.logged_outcomes().await.is_empty() && Instant::now() < until {
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    assert_eq!(relayed.logged_outcomes().await[0].accesses[0].resource.as_ref().unwrap().uri, "old:7");
}

#[tokio::test(flavor = "multi_thread")]
async fn five_hundred_rules_and_all_maps_are_activated_and_cached() {
    let mut relayed = Relayed::with_one_node("tools = [\"log:shop\"]\nwhen_away = [\"lookup\"]").await;
    let noise = |number: u32| blake3::hash(&number.to_be_bytes()).to_hex();
    let rule = |n: u32| {
        let tool = format!("{}{}", noise(2 * n), noise(2 * n + 1));
        format!(
            "@id(\"r{n}\") @containment(\"deny\") @severity(\"low\") forbid(principal, action, resource) when {{ context.tool == \"{tool}\" }};\n"
        )
    };
    wait_for_map(&relayed, &activate(&relayed, &(0..500).map(rule).collect::<String>(), "customer")).await;
    let shown: Value = relayed.governed.done(&["rules", "show"]);
    assert_eq!((shown["rules"].as_str().unwrap().lines().count(), shown["tool_map_files"].as_array().unwrap().len()), (500, 8));

    relayed.kill_node();
    relayed.restart().await;
    let refused = relayed.ask("offline", "refund").await.1;
    assert!(refused["message"].as_str().unwrap().contains("no verdict in time"), "the map is there, the ledger is not: {refused}");
    relayed.start_node().await;
    relayed.health_until(|status, _| status == 200).await;
    assert_eq!(relayed.ask("late", "lookup").await.1["go"], true);
    relayed.delivered().await;
    let names_it = |body: &Body| matches!(body, Body::ActionIntent(it) if it.resources.iter().any(|it| it.uri == "customer:7"));
    assert!(relayed.logged().await.iter().flat_map(|event| &event.body).any(names_it));
}
