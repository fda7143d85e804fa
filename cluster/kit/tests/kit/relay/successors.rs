//! Verdicts continue after a log's end and after a restore, by the maps that the ledger then has.
//!
//! The logs are longer than what a successor inherits, so the activation is only in the ended log.

use std::fs;

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{
    Kit, Relay, eventually, expect,
    inputs::{event, random_id, span},
    prelude::*,
    succession::backup,
};
use proofline_ledger::limits::{APPLY_VERSION, APPLY_VERSION_FINAL, RECENT_ENTRIES_INHERITED};
use serde_json::{Value, json};

const LIMIT: &str = r#"@id("limit") @containment("deny") @severity("high")
forbid(principal, action, resource) when { context.amount > 100000 };"#;

/// Activates the limit of 1,000 euros, with a map that reads the amount from this argument.
fn activate(kit: &Kit, argument: &str) {
    let map = format!(
        "[tool.refund]\nverb = 'payment'\n\
         amount = {{ paid = 'arguments.{argument}', minor_units = 100, currency = 'EUR' }}"
    );
    let (rules, map) = (
        kit.write("limit.cedar", LIMIT),
        kit.write("shop.toml", &map),
    );
    kit.activate(&[&rules, "--tools", &map]);
}

/// Starts a ledger whose activation reads `euros`, and is too old for a successor to keep it.
async fn long_log(version: u32) -> Kit {
    let kit = Kit::with_apply_version(version);
    activate(&kit, "euros");

    let mut filler = kit.collector("filler").await;
    for batch in 0..=RECENT_ENTRIES_INHERITED / 1_000 {
        let events = (0..1_000).map(|_| event(&format!("fill-{batch}")));
        let request = filler.sign(events.collect());
        kit.ingest(0, "filler").append(request).await.unwrap();
    }
    kit
}

fn add_relay(kit: &Kit, name: &str) -> Relay {
    kit.add_relay(RelaySettings {
        name,
        ..Default::default()
    })
}

/// Asks for a refund that is above the limit only if the map reads this argument.
async fn refund(relay: &Relay, large_argument: &str) -> Value {
    let mut arguments = json!({ "euros": 5, "total": 5 });
    arguments[large_argument] = 1_500.into();
    let session = hex::encode(random_id());
    let request = json!({ "session": session, "tool": "refund", "arguments": arguments, "timeout_ms": 1_500 });
    relay.call("POST", "/v1/ask", &request).await.1
}

async fn assert_reads_euros(kit: &Kit, relay: &Relay) {
    let _publishing = kit.keep_publishing();
    eventually("a small refund is allowed", async || {
        refund(relay, "total").await["go"] == true
    })
    .await;
    eventually("a large refund is denied", async || {
        let answer = refund(relay, "euros").await;
        assert_eq!(answer["go"], false, "{answer}");
        answer["verdict"] == "deny"
    })
    .await;

    let is_healthy = |status, health: &Value| status == 200 && health["problems"] == json!([]);
    assert_eq!(relay.health_until(is_healthy).await["ledger"], "ok");
}

async fn assert_unhealthy(kit: &Kit, relay: &Relay, remedy: &str) {
    let _publishing = kit.keep_publishing();
    let names_remedy =
        |status, health: &Value| status == 503 && health.to_string().contains(remedy);
    let health = relay.health_until(names_remedy).await;
    assert_eq!(health["ledger"], "refusing");
    assert_eq!(health["problems"][0]["cause"], "no_verdicts");
    assert_eq!(refund(relay, "total").await["go"], false);
}

/// Proposes a call and imports a span with the command line, as a new collector.
fn collect(kit: &Kit, name: &str, exit_code: i32, said: &str) {
    let key = kit.path(&format!("{name}.key"));
    kit.json(&["access", "keys", "generate", &key]);
    let register = format!(
        "access collector register {name} --key {key} --spiffe-id spiffe://proofline.local/admin \
         --vantage self-reported"
    );
    kit.sign("alice", &Vec::from_iter(register.split(' ')));

    let attributes = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "refund"),
        ("gen_ai.agent.id", "agent-1"),
    ];
    let spans =
        json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span(1, 0, &attributes)] }] }] });
    let traces = kit.write("traces.jsonl", &spans.to_string());

    let collector = format!("--tenant {TENANT} --collector {name} --key {key}");
    let call = r#"--agent agent-1 --person you --tool refund --arguments {"euros":5}"#;
    for line in [
        format!("event propose --session {name} {call} {collector} -- true"),
        format!("event import otlp {traces} --issuer https://idp.example {collector}"),
    ] {
        expect(&kit.typed("admin", &line), exit_code, said);
    }
}

const ON_NODE: &str = "node-1/logs/0";
const ELSEWHERE: &str = "cold-storage";

fn move_first_log(kit: &mut Kit, from: &str, to: &str) {
    kit.stop_node();
    fs::rename(kit.path(from), kit.path(to)).unwrap();
    kit.start_node();
}

fn install_policy_and_confirm(kit: &Kit) {
    expect(
        &kit.typed("admin", "cluster trust-policy --out all.policy"),
        0,
        "",
    );
    fs::copy(kit.path("all.policy"), kit.plan().policy()).unwrap();

    let (rita, sam) = (kit.signer("rita"), kit.signer("sam"));
    let confirm =
        format!("cluster logs confirm --yes --reason checked --signer {rita} --signer {sam}");
    expect(&kit.typed("admin", &confirm), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn activation_is_read_from_the_ended_log() {
    let mut kit = long_log(APPLY_VERSION_FINAL).await;
    let [first, second] = ["first", "second"].map(|name| {
        kit.plan_relay(RelaySettings {
            name,
            ..Default::default()
        })
    });
    kit.end_log();
    assert_reads_euros(&kit, &Relay::start(first)).await;
    collect(&kit, "with-log", 0, "");

    // Under this version, nothing else has the entry.
    move_first_log(&mut kit, ON_NODE, ELSEWHERE);
    let relay = Relay::start(second);
    assert_unhealthy(&kit, &relay, "activate the rules again").await;
    collect(&kit, "without-log", 1, "the entry is unavailable");

    move_first_log(&mut kit, ELSEWHERE, ON_NODE);
    assert_reads_euros(&kit, &relay).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inherited_activation_outlasts_its_log() {
    let mut kit = long_log(APPLY_VERSION).await;
    let planned = kit.plan_relay(RelaySettings::default());
    kit.end_log();
    kit.end_log();
    collect(&kit, "with-log", 0, "");

    move_first_log(&mut kit, ON_NODE, ELSEWHERE);
    assert_reads_euros(&kit, &Relay::start(planned)).await;
    collect(&kit, "without-log", 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_lowers_maps_and_version_only_with_the_trust_policy() {
    let mut kit = long_log(APPLY_VERSION_FINAL).await;
    let [running, mut stopped] = ["running", "stopped"].map(|name| add_relay(&kit, name));
    backup(&kit, "", 0);

    kit.upgrade();
    activate(&kit, "total");
    for relay in [&running, &stopped] {
        let _publishing = kit.keep_publishing();
        eventually("the relay has the new map", async || {
            refund(relay, "total").await["verdict"] == "deny"
        })
        .await;
    }
    stopped.stop();

    kit.restore();
    assert_unhealthy(&kit, &running, "give the relay the new policy").await;

    install_policy_and_confirm(&kit);
    assert_reads_euros(&kit, &running).await;
    collect(&kit, "restored", 0, "");

    // This one hears of the loss only after the next log has ended too.
    kit.end_log();
    stopped.restart();
    assert_reads_euros(&kit, &stopped).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_to_an_earlier_version_leaves_no_malformed_calls() {
    let mut kit = Kit::with_apply_version(APPLY_VERSION_FINAL - 1);
    activate(&kit, "euros");
    let planned = kit.plan_relay(RelaySettings::default());
    let config = fs::read_to_string(&planned.config).unwrap();
    fs::write(
        &planned.config,
        format!("activated_tool_maps = true\n{config}"),
    )
    .unwrap();
    let mut relay = Relay::start(planned);
    backup(&kit, "", 0);

    kit.upgrade();
    relay.restart();
    assert_reads_euros(&kit, &relay).await;

    kit.restore();
    install_policy_and_confirm(&kit);
    assert_reads_euros(&kit, &relay).await;
    relay.restart();
    assert_reads_euros(&kit, &relay).await;
}
