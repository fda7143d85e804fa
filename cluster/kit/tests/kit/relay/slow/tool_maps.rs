//! Tool maps that are activated in the log reach a running relay.

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, eventually, inputs::RULES, prelude::*};
use proofline_proto::v1::event::Body;
use serde_json::{Value, json};

use super::RelayFixture;

/// Activates the rules with every shipped map, and a map that gives resources this prefix. Returns
/// the entry.
fn activate(relayed: &RelayFixture, rules: &str, prefix: &str) -> String {
    let tool = |name| {
        format!("[tool.{name}]\nresource = [{{ uri = \"{prefix}:{{arguments.customer}}\" }}]\n")
    };
    let map = relayed
        .kit
        .write("shop.toml", &(tool("refund") + &tool("lookup")));
    let rules = relayed.kit.write("rules.cedar", rules);

    let maps = ["claude-code", "codex", "gemini-cli", "mcp-servers", &map]
        .map(|map| ["--tools", map])
        .concat();
    relayed
        .kit
        .activate(&[&[rules.as_str()], &maps[..]].concat())
}

async fn wait_for_map(relayed: &RelayFixture, index: &str) {
    let source = format!("shop entry:{index}");
    let mut attempts = 0..;
    eventually(&format!("an event names {source}"), async || {
        relayed
            .ask(
                &format!("probe-{index}-{}", attempts.next().unwrap()),
                "probe",
            )
            .await;
        relayed
            .kit
            .events()
            .iter()
            .flat_map(|event| &event.correlation)
            .any(|it| it.tool_maps.contains(&source))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn below_version_7_a_map_change_voids_no_approval_retry_or_outcome() {
    let settings = RelaySettings {
        lines: "tools = [\"claude-code\", \"log:shop\"]",
        ..Default::default()
    };
    let relayed = RelayFixture::beside(Kit::with_apply_version(6), settings);
    let (status, refused) = relayed.ask_within("early", "lookup", 3_000).await;
    assert!(
        status == 503
            && refused["message"]
                .as_str()
                .unwrap()
                .contains("no tool map \"shop\""),
        "{refused}"
    );
    wait_for_map(&relayed, &activate(&relayed, RULES, "old")).await;

    let hook = async |id: &str| {
        let input = json!({ "hook_event_name": "PreToolUse", "session_id": "s", "tool_use_id": id, "tool_name": "refund", "tool_input": { "customer": 8 } });
        relayed
            .call("POST", "/v1/hooks/claude-code", &input)
            .await
            .1
    };
    assert_eq!(relayed.ask("running", "lookup").await.1["go"], true);
    assert_eq!(
        relayed.ask("waiting", "refund").await.1["verdict"],
        "require_approval"
    );
    assert_ne!(hook("first").await, json!({}));
    wait_for_map(&relayed, &activate(&relayed, RULES, "new")).await;

    for approval in relayed.kit.json(&["approval", "list", "--tenant", TENANT])["approvals"]
        .as_array()
        .unwrap()
    {
        let (index, signer) = (
            approval["intent_index"].as_str().unwrap(),
            relayed.kit.signer("rita"),
        );
        relayed.kit.json(&[
            "approval", "grant", index, "--tenant", TENANT, "--reason", "a test", "--signer",
            &signer,
        ]);
    }
    assert_eq!(hook("retry").await, json!({}));
    assert_ne!(hook("again").await, json!({}), "the approval is used");
    for (id, tool) in [("running", "lookup"), ("waiting", "refund")] {
        assert_eq!(relayed.ask(id, tool).await.1["go"], true, "{id}");
    }
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/running/outcome?wait=1",
                &json!({ "status": "succeeded" })
            )
            .await
            .0
            / 100,
        2
    );
    relayed
        .until("the outcome is in the log", |it| {
            !it.logged_outcomes().is_empty()
        })
        .await;
    assert_eq!(
        relayed.logged_outcomes()[0].accesses[0]
            .resource
            .as_ref()
            .unwrap()
            .uri,
        "old:7"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn large_rule_set_and_maps_activate_and_cache() {
    let mut relayed =
        RelayFixture::without_rules("tools = [\"log:shop\"]\nwhen_away = [\"lookup\"]");
    let noise = |number: u32| blake3::hash(&number.to_be_bytes()).to_hex();
    let rule = |n: u32| {
        let tool = format!("{}{}", noise(2 * n), noise(2 * n + 1));
        format!(
            "@id(\"r{n}\") @containment(\"deny\") @severity(\"low\") forbid(principal, action, \
             resource) when {{ context.tool == \"{tool}\" }};\n"
        )
    };
    wait_for_map(
        &relayed,
        &activate(
            &relayed,
            &(0..500).map(rule).collect::<String>(),
            "customer",
        ),
    )
    .await;
    let shown: Value = relayed.kit.json(&["rules", "show"]);
    assert_eq!(
        (
            shown["rules"].as_str().unwrap().lines().count(),
            shown["tool_map_files"].as_array().unwrap().len()
        ),
        (500, 8)
    );

    relayed.kit.stop_node();
    relayed.relay.restart();
    let refused = relayed.ask_within("offline", "refund", 3_000).await.1;
    assert!(
        refused["message"]
            .as_str()
            .unwrap()
            .contains("no verdict in time"),
        "the map is there, the ledger is not: {refused}"
    );
    relayed.kit.start_node();
    relayed.health_until(|status, _| status == 200).await;
    assert_eq!(relayed.ask("late", "lookup").await.1["go"], true);
    relayed.delivered().await;
    let names_it = |body: &Body| matches!(body, Body::ActionIntent(it) if it.resources.iter().any(|it| it.uri == "customer:7"));
    assert!(
        relayed
            .kit
            .events()
            .iter()
            .flat_map(|event| &event.body)
            .any(names_it)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_is_decided_before_the_activated_maps_are_read() {
    let kit = Kit::with_apply_version(6);
    kit.activate(&["coding-agents", "--tools", "claude-code"]);
    let settings = RelaySettings {
        lines: "when_away = [\"lookup\"]",
        ..Default::default()
    };
    let mut relayed = RelayFixture::beside(kit, settings);
    let config = std::fs::read_to_string(&relayed.relay.config).unwrap();
    let config = format!("activated_tool_maps = true\n{config}");
    std::fs::write(&relayed.relay.config, config).unwrap();
    relayed.kit.stop_node();
    relayed.relay.restart();

    let (status, refused) = relayed.ask_within("early", "lookup", 300).await;
    let message = refused["message"].as_str().unwrap_or_default();
    assert!(
        status == 503 && message.contains("not yet read the activated tool maps"),
        "{refused}"
    );

    relayed.kit.start_node();
    let answer = relayed.ask_shell("s", "git push --force origin main").await;
    assert_eq!(answer["go"], false, "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_lasts_while_the_maps_read_its_call_alike() {
    let relayed = RelayFixture::without_rules("");
    let _publishing = relayed.kit.keep_publishing();
    activate(&relayed, RULES, "old");
    let ask = async |id: &str, tool: &str| relayed.ask(id, tool).await.1;
    assert_eq!(ask("running", "lookup").await["go"], true);
    relayed.kit.approve(&ask("first", "refund").await);

    // Only another map changes.
    let other = relayed.kit.write("other.toml", "[tool.note]");
    let rules = relayed.kit.write("rules.cedar", RULES);
    relayed.kit.activate(&[&rules, "--add", "--tools", &other]);
    assert_eq!(ask("first", "refund").await["go"], true);

    relayed.kit.approve(&ask("second", "refund").await);
    activate(&relayed, RULES, "new");
    assert_eq!(ask("second", "refund").await["verdict"], "require_approval");
    assert_eq!(ask("running", "lookup").await["go"], true);
}
