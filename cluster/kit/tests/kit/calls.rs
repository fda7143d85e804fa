//! The table of calls, the names in it, and rules about people.

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Console, Kit, Relay, inputs::RULES, prelude::*, told};
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Value, json};

/// More severe than the rules that decide.
const ALERT: &str = r#"
@id("any-call") @containment("alert") @severity("critical")
forbid(principal, action in Action::"intent", resource);"#;

const TOOLS: [&str; 3] = ["search", "drop", "refund"];

/// A call, as the test itself knows it.
#[derive(Clone, Debug)]
struct Planned {
    person: &'static str,
    tool: &'static str,
    table: &'static str,
    /// What is reported, after all calls have their verdicts.
    status: &'static str,
}

impl Planned {
    fn cell(&self, column: &str) -> String {
        match (column, self.tool) {
            ("person", _) => self.person,
            ("tool" | "outline", tool) => tool,
            ("resource", _) => return format!("db://{}", self.table),
            ("verdict", "drop") => "deny",
            ("verdict", "refund") => "require-approval",
            ("verdict", _) => "allow",
            ("rule", "drop") => "no-drop",
            ("rule", "refund") => "refunds",
            ("rule", _) => "",
            (_, "drop" | "refund") if self.status == "succeeded" => "ran-despite-block",
            _ => self.status,
        }
        .to_owned()
    }

    fn matches(&self, filter: &str) -> bool {
        let mut conditions = filter.split('&').filter_map(|it| it.split_once('='));
        conditions.all(|(column, value)| self.cell(column).starts_with(value.trim_end_matches('*')))
    }
}

fn planned() -> impl Strategy<Value = Planned> {
    let choices = (
        select(&["ann", "bo"]),
        select(&TOOLS),
        select(&["prod1", "prod2", "test"]),
        select(&["succeeded", "failed", "none"]),
    );
    choices.prop_map(|(person, tool, table, status)| Planned {
        person,
        tool,
        table,
        status,
    })
}

fn relay_with_issuer(kit: &Kit) -> Relay {
    let planned = kit.plan_relay(RelaySettings::default());
    let config = std::fs::read_to_string(&planned.config).unwrap();
    std::fs::write(&planned.config, config + "issuer = 'https://idp.test'\n").unwrap();
    Relay::start(planned)
}

async fn ask(relay: &Relay, mut request: Value) -> Value {
    request["timeout_ms"] = 30_000.into();
    relay.call("POST", "/v1/ask", &request).await.1
}

async fn check(version: u32, plan: Vec<Planned>) {
    let kit = Kit::with_apply_version(version);
    kit.activate(&[&kit.write("rules.cedar", &format!("{RULES}{ALERT}"))]);
    let map = TOOLS
        .map(|tool| format!("tool.{tool}.resource = [{{ uri = 'db://{{arguments.table}}' }}]\n"));
    let lines = format!("tools = [{:?}]", kit.write("shop.toml", &map.concat()));
    let relay = kit.add_relay(RelaySettings {
        lines: &lines,
        ..Default::default()
    });

    let mut truth = Vec::new();
    for (number, call) in plan.iter().enumerate() {
        let request = json!({
            "id": format!("c{number}"), "session": format!("s{number}"), "subject": call.person,
            "server": "shop", "tool": call.tool, "arguments": { "table": call.table },
        });
        truth.insert(
            0,
            (
                ask(&relay, request).await["index"]
                    .as_str()
                    .unwrap()
                    .to_owned(),
                call,
            ),
        );
    }

    // The outcomes reach the index in another log, and after a restart.
    Console::start(&kit, TENANT)
        .await
        .indexed_page("/calls")
        .await;
    kit.end_log();
    for (number, call) in plan
        .iter()
        .enumerate()
        .filter(|(_, it)| it.status != "none")
    {
        let path = format!("/v1/ask/c{number}/outcome?wait=1");
        let (status, answer) = relay
            .call("POST", &path, &json!({ "status": call.status }))
            .await;
        assert_eq!(status / 100, 2, "{answer}");
    }
    relay.delivered().await;

    let console = Console::start(&kit, TENANT).await;
    for filter in [
        "",
        "person=ann&outcome=ran-despite-block",
        "tool=search",
        "resource=db://prod*&verdict=deny",
        "resource=db://test&rule=refunds",
        "outline=ref&outcome=none",
    ] {
        let expected: Vec<_> = truth
            .iter()
            .filter(|(_, call)| call.matches(filter))
            .collect();

        let options: Vec<_> = filter
            .split_terminator('&')
            .map(|it| format!("--{it}"))
            .collect();
        let line: Vec<_> = ["log", "calls"]
            .into_iter()
            .chain(options.iter().map(String::as_str))
            .collect();
        let table = kit.json_for_tenant(&line);
        let listed = table["calls"].as_array().unwrap().iter().map(|it| {
            json!([
                it["index"],
                it["verdict"],
                it["deciding_rules"],
                it["outcome"]
            ])
        });
        let rows = expected.iter().map(|(index, call)| {
            json!([
                index,
                call.cell("verdict"),
                Vec::from_iter(call.cell("rule").split_whitespace()),
                call.cell("outcome")
            ])
        });
        assert_eq!(Value::from_iter(listed), Value::from_iter(rows), "{filter}");

        let page = console.indexed_page(&format!("/calls?{filter}")).await;
        let shown = page
            .split("href=\"/entry?index=")
            .skip(1)
            .map(|it| it.split('&').next().unwrap());
        assert_eq!(
            Vec::from_iter(shown),
            Vec::from_iter(expected.iter().map(|it| &it.0)),
            "{filter}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_match_is_taken_two_are_listed_and_an_exact_name_wins() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());
    let list = |more: &[&str]| {
        kit.proofline(&[&["log", "calls", "--tenant=acme", "--tool=pay"], more].concat())
    };

    for (server, options, exit_code, rows, said) in [
        ("bank", &[][..], 0, 1, r#"is taken as "bank/pay""#),
        ("bank", &["--exact"], 0, 0, r#"and not "bank/pay""#),
        ("shop", &[], 1, 0, r#"one of "bank/pay", "shop/pay""#),
        ("", &[], 0, 1, r#"covers exactly "pay""#),
    ] {
        ask(
            &relay,
            json!({ "session": "s", "server": server, "tool": "pay" }),
        )
        .await;
        let listed = list(options);
        assert_eq!(
            (listed.exit_code, listed.stdout.lines().skip(1).count()),
            (exit_code, rows),
            "{listed:?}"
        );
        assert!(listed.stderr.contains(said), "{listed:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subject_alone_contains_its_person_and_erases_nothing() {
    let kit = Kit::start();
    let relay = relay_with_issuer(&kit);
    relay.ask("before", "search").await;

    let [alice, bob, rita] =
        ["alice", "bob", "rita"].map(|it| format!("--signer={}", kit.signer(it)));
    let erased = kit.proofline(&[
        "payload",
        "erase",
        "--person=you",
        "--tenant=acme",
        "--ground=test",
        &alice,
        &bob,
    ]);
    assert!(
        erased.exit_code == 1 && erased.stderr.contains("you of https://idp.test"),
        "{erased:?}"
    );

    let contain = |who, signer: &[&str]| {
        kit.proofline(
            &[
                &["contain", "person", who, "--tenant=acme", "--reason=test"],
                signer,
            ]
            .concat(),
        )
    };
    assert!(contain("you", &[]).stderr.contains("no signer"));
    assert!(
        contain("yuo", &[&rita])
            .stdout
            .starts_with("no person with this name")
    );

    let contained = contain("you", &[&rita]);
    assert!(
        contained.stdout.starts_with("committed")
            && contained
                .stderr
                .contains("target: person acme/https://idp.test you"),
        "{contained:?}"
    );
    assert_eq!(relay.ask("after", "search").await.1["verdict"], "deny");
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_result_warns_of_a_tenant_without_collectors() {
    let kit = Kit::start();
    let _registered = kit.plan_relay(RelaySettings::default());
    for [noun, verb] in [["log", "calls"], ["agent", "list"], ["contain", "list"]] {
        let warns = |tenant| {
            told(&kit.run("admin", &[noun, verb, "--tenant", tenant])).contains("has no collector")
        };
        assert!(warns("Acme"), "{noun}");
        assert!(!warns("acme"), "{noun}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn below_version_7_an_activated_map_needs_the_setting() {
    let kit = Kit::with_apply_version(6);
    let rule = r#"@id("limit") @containment("deny") @severity("high")
        forbid(principal, action, resource) when { context.amount > 100 && context.person == "you" };"#;
    let map = "tool.pay.amount = { paid = 'arguments.customer', minor_units = 100 }";
    kit.activate(&[
        &kit.write("mine.cedar", rule),
        "--tools",
        &kit.write("money.toml", map),
    ]);

    let explain = |person| {
        kit.json(&[
            "rules",
            "explain",
            "--tool=pay",
            r#"--arguments={"customer":7}"#,
            person,
        ])
    };
    assert_eq!(explain("--person=you")["go"], false);
    assert_eq!(explain("--person=another")["go"], true);

    let mut relay = kit.add_relay(RelaySettings::default());
    relay
        .health_until(|_, health| health["warnings"].to_string().contains("maps: money"))
        .await;
    assert_eq!(relay.ask("ignored", "pay").await.1["go"], true);

    let config = std::fs::read_to_string(&relay.config).unwrap();
    std::fs::write(
        &relay.config,
        format!("activated_tool_maps = true\n{config}"),
    )
    .unwrap();
    let _publishing = kit.keep_publishing();
    relay.restart();
    assert_eq!(relay.ask("applied", "pay").await.1["verdict"], "deny");
}

#[tokio::test(flavor = "multi_thread")]
async fn resource_that_only_an_outcome_names_finds_its_call() {
    let kit = Kit::start();
    let relay = kit.add_relay(RelaySettings::default());
    let id = "ab".repeat(16);
    let session = json!({ "session_id": "s" });
    let intent = json!({ "verb": "tool_call", "tool": { "name": "search" } });
    let accesses = json!([{ "resource": { "uri": "db://found" } }]);
    let outcome = json!({ "intent_event_id": id, "status": "succeeded", "accesses": accesses });
    relay
        .record(json!({ "session": session, "event_id": id, "action_intent": intent }))
        .await;
    relay
        .record(json!({ "session": session, "action_outcome": outcome }))
        .await;
    relay.delivered().await;

    let table = kit.json_for_tenant(&["log", "calls", "--resource=db://found"]);
    assert_eq!(table["calls"][0]["outcome"], "succeeded", "{table}");
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_in_advance_does_not_hide_the_person_who_comes() {
    let kit = Kit::start();
    kit.sign("rita", &["contain", "person", "you", "--reason=test"]);
    relay_with_issuer(&kit).ask("a", "search").await;

    let listed = kit.proofline(&["log", "calls", "--tenant=acme", "--person=you"]);
    assert!(
        listed.exit_code == 1 && listed.stderr.contains("https://idp.test you"),
        "{listed:?}"
    );
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: quick_or_full(1, 8), max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn table_has_exactly_the_matching_calls(plan in vec(planned(), 20..30)) {
            for version in [3, 5] {
                tokio::runtime::Runtime::new().unwrap().block_on(check(version, plan.clone()));
            }
        }
    }
}
