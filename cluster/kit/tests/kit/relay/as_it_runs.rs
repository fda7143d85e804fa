//! A call is judged as what it runs: behind a dispatcher, and with every digit of its numbers.

use std::fs;

use proofline_cluster::RelaySettings;
use proofline_kit::{Kit, http, inputs::span, prelude::*};
use proofline_proto::v1::{self, event::Body};
use serde_json::{Value, json};

use super::{RelayFixture, shell_hook, with};

const RULES: &str = r#"
@id("limit") @containment("deny") @severity("high")
forbid(principal, action == Action::"payment", resource) when { context.amount > 100000 };
@id("cards") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource)
when { context has tool && context.tool == "block_card" };
"#;
const MAP: &str = r#"
[tool.refund]
verb = "payment"
amount = { paid = "arguments.euros", minor_units = 100, currency = "EUR" }
resource = [{ uri = "crm://{arguments.customer}" }]

[tool.block_card]
resource = [{ uri = "card:{arguments.card}" }]
"#;
const ROUTER: &str =
    "[tool.route]\ndispatches = { tool = 'arguments.id', arguments = 'arguments.with' }";

fn bank(kit: Kit, rules: &str, map: &str) -> RelayFixture {
    let (rules, map) = (kit.write("bank.cedar", rules), kit.write("bank.toml", map));
    kit.activate(&[&rules, "--tools", &map]);
    RelayFixture::beside(kit, RelaySettings::default())
}

fn refund(euros: u64) -> Value {
    json!({ "name": "refund", "arguments": { "customer": "c7", "euros": euros } })
}

fn request(tool: &str, arguments: &Value) -> Value {
    json!({ "session": "s", "server": "bank", "tool": tool, "arguments": arguments })
}

fn intents(relayed: &RelayFixture) -> Vec<v1::ActionIntent> {
    let intent = |event: v1::Event| match event.body {
        Some(Body::ActionIntent(intent)) => Some(intent),
        _ => None,
    };
    relayed
        .kit
        .events()
        .into_iter()
        .filter_map(intent)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn call_tool_is_its_inner_tool_under_version_7() {
    let relayed = bank(Kit::with_apply_version(7), RULES, MAP);

    let done = json!("paid");
    let denied = relayed
        .run(request("call_tool", &refund(5_000)), &done)
        .await;
    assert_eq!(denied["why"][0]["rule"], "limit", "{denied}");
    let hook = json!({ "tool_name": "mcp__bank__call_tool", "tool_input": refund(5_000) });
    let (decision, reason) = relayed.hook(&with(shell_hook("a", ""), &hook)).await;
    assert!(decision == "deny" && reason.contains("limit"), "{reason}");

    assert_eq!(
        relayed.run(request("call_tool", &refund(7)), &done).await["go"],
        true
    );
    let arguments = refund(9).to_string();
    let attributes = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "call_tool"),
        ("gen_ai.tool.call.arguments", &arguments),
    ];
    assert_eq!(relayed.export(&[span(1, 0, &attributes)]).await.0, 200);

    let paid =
        |it: &RelayFixture| Vec::from_iter(it.logged_outcomes().iter().map(|it| it.amount_minor));
    relayed
        .until("both outcomes have their amounts", |it| {
            it.skip_telemetry_wait();
            paid(it).contains(&700) && paid(it).contains(&900)
        })
        .await;

    let tools = intents(&relayed).into_iter().filter_map(|it| it.tool);
    let tools: Vec<_> = tools
        .map(|it| format!("{} {}", it.name, it.r#type))
        .collect();
    assert_eq!(tools, ["refund dispatched:call_tool"; 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_on_the_dispatchers_name_does_not_lapse() {
    let relayed = bank(Kit::start(), &RULES.replace("block_card", "call_tool"), MAP);
    let answer = relayed
        .run(request("call_tool", &refund(7)), &Value::Null)
        .await;

    assert_eq!(answer["go"], false);
    assert!(answer.to_string().contains("rule cards"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn map_of_a_dispatcher_needs_version_8() {
    let old = Kit::with_apply_version(7);
    let (rules, map) = (
        old.write("bank.cedar", RULES),
        old.write("bank.toml", ROUTER),
    );
    let refused = old.proofline_as(
        "admin",
        &[
            "rules", "activate", &rules, "--tools", &map, "--reason", "a test",
        ],
    );
    let expected = "bank.toml cannot be activated: the key `dispatches` needs apply version 8";
    assert!(refused.stderr.contains(expected), "{refused:?}");

    let relayed = bank(Kit::with_apply_version(8), RULES, &format!("{MAP}{ROUTER}"));
    let routed = json!({ "id": "refund", "with": { "customer": "c7", "euros": 5_000 } });
    let denied = relayed.run(request("route", &routed), &Value::Null).await;
    assert_eq!(denied["why"][0]["rule"], "limit", "{denied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_of_a_long_number_covers_no_other() {
    const CARD: &str = "89490200001234567891";
    let relayed = bank(Kit::with_apply_version(7), RULES, MAP);
    let token = fs::read_to_string(&relayed.relay.token).unwrap();
    let head =
        format!("POST /v1/ask HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n");
    let block = async |card: &str| -> Value {
        let body = format!(
            r#"{{"session": "s", "tool": "block_card", "arguments": {{"card": {card}}}, "timeout_ms": 30000}}"#
        );
        serde_json::from_str(&http(relayed.relay.address, &head, &body).await.1).unwrap()
    };

    let held = block(CARD).await;
    assert_eq!(
        intents(&relayed)[0].resources[0].uri,
        format!("card:{CARD}")
    );
    let index = held["index"].as_str().unwrap();
    relayed
        .until("the approver sees the digits", |it| {
            let shown = it.kit.json_for_tenant(&["approval", "show", index]);
            shown
                .to_string()
                .contains(&format!(r#"{{"card":"{CARD}"}}"#))
        })
        .await;

    relayed.kit.approve(&held);
    assert_eq!(block("89490200001234567892").await["go"], false);
    assert_eq!(block(CARD).await["go"], true);
}
