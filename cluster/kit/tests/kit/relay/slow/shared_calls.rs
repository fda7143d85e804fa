//! Any relay continues any call, and the log is that of one relay.

mod histories;

use std::{fs, time::Duration};

use proofline_cluster::RelaySettings;
use proofline_kit::{
    AuditFile, Kit, Relay, eventually,
    inputs::{RULES, recording},
    prelude::*,
};
use serde_json::{Value, json};

use super::{shell_hook, with};

const MORE_RULES: &str = r#"
@id("deploys") @containment("require_approval") @approver("initiator") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "deploy" };

@id("bulk") @containment("suspend_session") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.session_records > 3 };

@id("busy") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.session_calls > 11 };
"#;
const OVERDUE: Duration = Duration::from_secs(1_000);

struct Pair {
    relays: [Relay; 2],
    kit: Kit,
}

impl Pair {
    /// Both relays have a second caller, `stranger`.
    fn on(kit: Kit) -> Self {
        kit.activate(&[&kit.write("rules.cedar", &format!("{RULES}{MORE_RULES}"))]);
        let lines = format!("tools = [{:?}, 'claude-code']", recording("office.toml"));
        let token = super::token_file(&kit, &"x".repeat(32));
        let relays = ["first", "second"].map(|name| {
            let relay = kit.plan_relay(RelaySettings { name, lines: &lines, ..Default::default() });
            let table = format!("[[caller]]\nname = 'stranger'\ntenant = 'acme'\ntoken_file = {token:?}\nagents = ['agent-1']\nsubjects = ['you']\n");
            fs::write(&relay.config, fs::read_to_string(&relay.config).unwrap() + &table).unwrap();
            Relay::start(relay)
        });
        Self { relays, kit }
    }

    fn wipe(&mut self, relay: usize) {
        let relay = &mut self.relays[relay];
        relay.stop();
        fs::remove_dir_all(relay.config.with_file_name("data")).unwrap();
        relay.restart();
    }

    /// Returns `allow`, `ask` or `deny`.
    async fn hook(&self, relay: usize, input: &Value) -> String {
        let (status, answer) = self.relays[relay]
            .call("POST", "/v1/hooks/claude-code", input)
            .await;
        assert_eq!(status, 200, "{input}: {answer}");
        answer["hookSpecificOutput"]["permissionDecision"]
            .as_str()
            .unwrap_or("allow")
            .to_owned()
    }

    async fn after(&self, relay: usize, call: &Value) {
        self.hook(
            relay,
            &with(
                call.clone(),
                &json!({ "hook_event_name": "PostToolUse", "tool_response": "ok" }),
            ),
        )
        .await;
        self.relays[relay].delivered().await;
    }

    async fn report(&self, relay: usize, id: &str, status: &str) -> u16 {
        self.relays[relay]
            .call(
                "POST",
                &format!("/v1/ask/{id}/outcome?wait=1"),
                &json!({ "status": status, "result": "ok" }),
            )
            .await
            .0
    }

    /// Describes the calls, outcomes and other events of a session, without repeated reports.
    fn log(&self, session: &str) -> Vec<String> {
        self.kit.publish();
        let shown = self.kit.session(session);
        shown["entries"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|entry| describe(&entry["core"]))
            .collect()
    }
}

fn describe(core: &Value) -> Option<String> {
    let (event, decision) = (&core["event"]["event"], &core["decision"]);
    let (outcome, verdict) = (&event["action_outcome"], decision["verdict"].as_str()?);
    let mut words = match (
        event["action_intent"]["tool"]["name"].as_str(),
        outcome["status"].as_str(),
    ) {
        (Some(_), _) if !decision["same_call_as"].is_null() => return None,
        (Some(tool), _) => vec![tool, verdict],
        (_, Some(status)) => vec![status],
        // The relay's own notes on telemetry.
        _ if !event["annotation"].is_null() => return None,
        _ => vec!["event"],
    };

    words.extend(outcome["accesses"][0]["resource"]["uri"].as_str());
    let findings = decision["findings"].to_string();
    words.extend(
        [
            "ran-despite-block",
            "confirmed-in-agent",
            "unmatched-outcome",
        ]
        .into_iter()
        .filter(|id| findings.contains(id)),
    );
    Some(words.join(" "))
}

fn tool_hook(id: Option<&str>, tool: &str) -> Value {
    with(
        shell_hook("", ""),
        &json!({ "tool_use_id": id, "tool_name": tool, "tool_input": { "table": "t" } }),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn hooks_are_finished_by_either_relay_on_an_older_log_too() {
    let pair = Pair::on(Kit::with_apply_version(4));
    for call in [
        tool_hook(Some("a"), "drop"),
        tool_hook(Some("b"), "deploy"),
        tool_hook(None, "query"),
    ] {
        pair.hook(0, &call).await;
        pair.after(1, &call).await;
        if call["tool_use_id"].is_string() {
            pair.after(0, &call).await;
        }
    }
    assert_eq!(
        pair.log("s"),
        [
            "drop deny",
            "succeeded ran-despite-block",
            "deploy require_approval",
            "succeeded confirmed-in-agent",
            "query allow",
            "succeeded db://t"
        ]
    );

    pair.relays[0].ask("c", "notes").await;
    let (_, answer) = pair.relays[1].call("GET", "/v1/ask/c", &Value::Null).await;
    assert!(answer.to_string().contains("apply version 5"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn late_outcome_follows_unknown_and_no_unknown_follows_an_outcome() {
    for (version, late_relay) in [(4, 0), (5, 1)] {
        let pair = Pair::on(Kit::with_version_and_limits(version, histories::NO_TAIL));
        let moved = tool_hook(Some("a"), "notes");
        pair.hook(0, &moved).await;
        pair.after(1, &moved).await;
        pair.relays[0].ask("slow", "notes").await;

        pair.kit.advance(OVERDUE);
        eventually("the call is given up", async || pair.kit.unresolved() == 0).await;
        if version == 5 {
            pair.kit.end_log();
        }
        assert_eq!(pair.report(late_relay, "slow", "succeeded").await, 200);
        assert_eq!(
            (
                pair.report(0, "slow", "succeeded").await,
                pair.report(0, "slow", "failed").await
            ),
            (200, 409)
        );
        assert_eq!(pair.log("run-1"), ["notes allow", "unknown", "succeeded"]);
        assert_eq!(pair.log("s"), ["notes allow", "succeeded"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_outcome_is_recorded_if_it_says_more_than_the_other_relays() {
    let pair = Pair::on(Kit::start());
    let ended = |status: &str| json!({ "status": status });
    let ran = |status: &str| json!({ "status": status, "records": 1 });
    let cases = [
        (ended("failed"), ran("succeeded"), true),
        (ended("timed_out"), ended("succeeded"), true),
        (ran("failed"), ended("succeeded"), true),
        (ended("cancelled"), ran("failed"), true),
        (ended("cancelled"), ran("unknown"), true),
        (ran("failed"), ended("cancelled"), false),
        (ended("succeeded"), ran("succeeded"), true),
        (ran("succeeded"), ran("failed"), false),
        (ran("succeeded"), ended("succeeded"), false),
    ];

    for (number, (first, second, says_more)) in cases.into_iter().enumerate() {
        let id = format!("call-{number}");
        let call = json!({ "id": id, "session": id, "tool": "notes", "timeout_ms": 30_000 });
        let (_, answer) = pair.relays[0].call("POST", "/v1/ask", &call).await;
        assert_eq!(answer["go"], true, "{answer}");

        // The relay that gave the verdict does not ask the ledger before it accepts an outcome.
        let path = format!("/v1/ask/{id}/outcome?wait=1");
        for (relay, outcome) in [(1, &first), (0, &second), (0, &second)] {
            let (status, answer) = pair.relays[relay].call("POST", &path, outcome).await;
            assert_eq!(status, 200, "{outcome} at {relay}: {answer}");
        }

        let mut expected = vec![json!("notes allow"), first["status"].clone()];
        expected.extend(says_more.then(|| second["status"].clone()));
        assert_eq!(json!(pair.log(&id)), json!(expected), "{first}, {second}");
    }

    assert_eq!(pair.kit.unresolved(), 0);
    pair.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn payment_with_an_outcome_at_each_relay_is_paid_once() {
    let pair = Pair::on(Kit::start());
    let call = json!({ "id": "a", "session": "run", "tool": "notes", "timeout_ms": 30_000 });
    pair.relays[0].call("POST", "/v1/ask", &call).await;

    for (relay, status, records) in [(1, "timed_out", 1), (0, "succeeded", 2)] {
        let outcome = json!({ "status": status, "records": records, "amount_minor": 5_000 });
        let (status, answer) = pair.relays[relay]
            .call("POST", "/v1/ask/a/outcome?wait=1", &outcome)
            .await;
        assert_eq!(status, 200, "{answer}");
    }
    assert_eq!(pair.log("run"), ["notes allow", "timed_out", "succeeded"]);

    let radius = pair
        .kit
        .json_for_tenant(&["session", "blast-radius", "run"]);
    assert_eq!([&radius["records"], &radius["amount_minor"]], ["2", "5000"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeat_rechecks_containment_and_the_first_permission_raises_no_alarm() {
    let pair = Pair::on(Kit::start());
    pair.relays[0].ask("a", "notes").await;
    assert_eq!(
        pair.relays[1].ask("a", "save").await.1["error"],
        "id_reused"
    );
    pair.kit
        .sign("rita", &["contain", "suspend", "run-1", "--reason=test"]);

    for relay in &pair.relays {
        assert_eq!(relay.ask("a", "notes").await.1["verdict"], "deny");
        assert_eq!(
            relay.call("GET", "/v1/ask/a", &Value::Null).await.1["go"],
            false
        );
    }
    assert_eq!(pair.report(1, "a", "succeeded").await, 200);
    assert_eq!(pair.log("run-1"), ["notes allow", "succeeded"]);

    let table = pair
        .kit
        .json_for_tenant(&["log", "calls", "--session", "run-1"]);
    assert_eq!(table["calls"][0]["outcome"], "succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn id_is_free_again_after_its_time() {
    let pair = Pair::on(Kit::start());
    let event = json!({ "events": [{ "id": "nightly", "session": "run-1", "run_started": {} }] });
    for (relay, hours) in [(0, 2), (1, 8 * 24)] {
        assert_eq!(
            pair.relays[relay]
                .call("POST", "/v1/events?wait=1", &event)
                .await
                .0,
            200
        );
        assert_eq!(
            pair.relays[relay].ask("nightly", "notes").await.1["go"],
            true
        );
        assert_eq!(pair.report(relay, "nightly", "succeeded").await, 200);
        pair.kit.advance(Duration::from_hours(hours));
    }

    assert_eq!(pair.relays[0].ask("later", "drop").await.0, 200);
    assert_eq!(
        pair.log("run-1")[..6],
        ["event", "notes allow", "succeeded"].repeat(2)
    );
    assert_eq!(
        pair.relays[0]
            .call("GET", "/v1/events/nightly/proof", &Value::Null)
            .await
            .0,
        404
    );
    pair.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_caller_reads_finishes_or_proves_a_call() {
    let pair = Pair::on(Kit::start());
    let hook = tool_hook(Some("h"), "drop");
    pair.hook(0, &hook).await;
    pair.relays[0].ask("a", "notes").await;

    let stranger = format!("Authorization: Bearer {}\r\n", "x".repeat(32));
    for (method, path, body) in [
        ("GET", "/v1/ask/a", Value::Null),
        ("GET", "/v1/ask/a/proof", Value::Null),
        ("POST", "/v1/ask/a/outcome", json!({ "status": "failed" })),
        (
            "POST",
            "/v1/hooks/claude-code",
            with(hook, &json!({ "hook_event_name": "PostToolUse" })),
        ),
    ] {
        assert_eq!(
            pair.relays[1]
                .call_as(method, path, &body, &stranger)
                .await
                .0,
            404,
            "{path}"
        );
    }

    pair.report(0, "a", "succeeded").await;
    let event = json!({ "events": [{ "id": "a", "session": "run-1", "run_ended": {} }] });
    pair.relays[0]
        .call("POST", "/v1/events?wait=1", &event)
        .await;
    pair.kit.publish();

    let token = fs::read_to_string(&pair.relays[1].token).unwrap();
    let entries = pair.kit.session("run-1");
    for (position, path) in ["ask/a", "ask/a/outcome", "events/a"]
        .into_iter()
        .enumerate()
    {
        let head = format!(
            "GET /v1/{path}/proof HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
        );
        let (_, proof) = proofline_kit::http(pair.relays[1].address, &head, "").await;
        let index = entries["entries"][position]["core"]["index"]
            .as_str()
            .unwrap();
        assert!(proof.contains(&format!("\nindex {index}\n")), "{proof}");
        pair.kit.text(&[
            "evidence",
            "verify",
            &pair.kit.write("own.tlog-proof", &proof),
            "--policy",
            pair.kit.plan().policy().to_str().unwrap(),
        ]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rewritten_call_is_recorded_as_what_ran() {
    let pair = Pair::on(Kit::start());
    pair.hook(0, &shell_hook("a", "git status")).await;
    for relay in [1, 0] {
        pair.after(relay, &shell_hook("a", "git stash clear")).await;
    }

    assert_eq!(
        pair.log("s"),
        [
            "Bash allow",
            "Bash allow",
            "succeeded shell:Bash",
            "cancelled"
        ]
    );
    let ran = pair
        .kit
        .events()
        .into_iter()
        .find(|event| event.unasked)
        .unwrap();
    assert!(format!("{ran:?}").contains("stash"), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_lists_open_calls_and_its_effect_begins_with_those_that_ran() {
    let pair = Pair::on(Kit::start());
    let calls = [
        tool_hook(Some("a"), "deploy"),
        tool_hook(Some("b"), "notes"),
        tool_hook(Some("c"), "deploy"),
    ];
    for call in &calls {
        pair.hook(0, call).await;
    }
    pair.after(0, &calls[0]).await;
    pair.relays[0].ask("elsewhere", "save").await;

    let began = pair
        .kit
        .sign("rita", &["contain", "suspend", "s", "--reason=test"]);
    let open = began["open_calls"]["calls"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| json!([it["tool"], it["awaits_confirmation"]]));
    assert_eq!(
        Value::from_iter(open),
        json!([["notes", null], ["deploy", true]])
    );
    assert_eq!(pair.hook(1, &calls[2]).await, "deny");

    pair.after(1, &calls[2]).await;
    let effect = pair.kit.text(&["contain", "effect", "1", "--tenant=acme"]);
    assert!(
        effect.starts_with("1 earlier call was reported as run afterwards")
            && effect.contains("(deploy"),
        "{effect}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_at_the_other_relay_hides_no_run_after_a_containment() {
    let pair = Pair::on(Kit::start());
    pair.relays[0].ask("a", "notes").await;
    pair.kit
        .sign("rita", &["contain", "suspend", "run-1", "--reason=test"]);

    pair.report(1, "a", "cancelled").await;
    pair.report(0, "a", "succeeded").await;

    pair.kit.publish();
    let effect = pair.kit.text(&["contain", "effect", "1", "--tenant=acme"]);
    assert!(
        effect.starts_with("1 earlier call was reported as run afterwards"),
        "{effect}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_directory_is_a_gap_and_a_restart_is_none() {
    for version in [4, 5] {
        let mut pair = Pair::on(Kit::with_apply_version(version));
        let event = json!({ "events": [{ "session": "s", "run_started": {} }] });
        for relay in &pair.relays {
            relay.call("POST", "/v1/events?wait=1", &event).await;
        }
        pair.wipe(1);
        for relay in &mut pair.relays {
            relay.restart();
            relay.call("POST", "/v1/events?wait=1", &event).await;
        }

        let pack = pair.kit.path("pack.zip");
        let export = ["audit", "--from=0", "--allow-incomplete", "--out", &pack];
        pair.kit.json_for_tenant(&export);
        let mut gaps = AuditFile::read(pack.as_ref()).table("gaps", "gap|subject|count");
        gaps.retain(|gap| gap.contains("collector"));
        assert_eq!(gaps, ["events dropped|collector second|"]);
        assert!(
            pair.kit
                .text(&["review", "collector", "second"])
                .contains("directory was replaced")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn report_that_another_relay_gets_in_an_outage_still_raises_the_alarm() {
    let mut pair = Pair::on(Kit::start());
    let call = tool_hook(Some("a"), "drop");
    pair.hook(0, &call).await;

    pair.kit.stop_node();
    pair.hook(
        1,
        &with(
            call,
            &json!({ "hook_event_name": "PostToolUse", "tool_response": "ok" }),
        ),
    )
    .await;
    pair.kit.start_node();
    pair.relays[1].delivered().await;
    assert_eq!(pair.log("s"), ["drop deny", "succeeded ran-despite-block"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn outcome_in_an_outage_ends_the_call_that_another_relay_saw_approved() {
    let mut pair = Pair::on(Kit::start());
    let (_, held) = pair.relays[0].ask("a", "deploy").await;
    pair.kit.approve(&held);
    assert_eq!(pair.relays[1].ask("a", "deploy").await.1["go"], true);

    pair.kit.stop_node();
    let outcome = json!({ "status": "succeeded" });
    pair.relays[0]
        .call("POST", "/v1/ask/a/outcome", &outcome)
        .await;
    pair.kit.start_node();
    pair.relays[0].delivered().await;

    assert_eq!(
        pair.log("run-1"),
        ["deploy require_approval", "deploy allow", "succeeded"]
    );
    assert_eq!(pair.kit.unresolved(), 0);
    pair.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn confirmation_is_not_open_once_its_person_has_typed_again() {
    let pair = Pair::on(Kit::start());
    let prompt =
        json!({ "hook_event_name": "UserPromptSubmit", "session_id": "s", "prompt": "no" });
    pair.hook(0, &tool_hook(Some("a"), "deploy")).await;
    pair.hook(0, &prompt).await;
    pair.relays[0].delivered().await;
    pair.hook(0, &tool_hook(Some("b"), "deploy")).await;

    let began = pair
        .kit
        .sign("rita", &["contain", "suspend", "s", "--reason=test"]);
    assert_eq!(began["open_calls"]["calls"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn explanation_prefers_a_run_to_an_earlier_cancellation() {
    let pair = Pair::on(Kit::start());
    let (_, denied) = pair.relays[0].ask("a", "drop").await;
    pair.report(0, "a", "cancelled").await;
    pair.report(1, "a", "succeeded").await;

    let chain = pair
        .kit
        .text(&["review", "action", denied["index"].as_str().unwrap()]);
    assert!(
        chain.to_lowercase().contains("succeeded, 0 records"),
        "{chain}"
    );
}
