//! A company's own map: its trial on recorded calls, long lists, and a customer's access request.

use std::{collections::BTreeSet, time::Duration};

use proofline_cluster::RelaySettings;
use proofline_kit::{Kit, expect, prelude::*};
use proofline_proto::test_limits::Limit;
use serde_json::{Value, json};

use super::RelayFixture;

const MAP: &str = r#"
    [server.crm.tool.refund]
    verb = "payment"
    amount = { paid = "arguments.euros", minor_units = 100, currency = "EUR" }
    resource = [{ uri = "crm://customers/{arguments.id}", owner = "arguments.id" }]

    [server.crm.tool.list]
    verb = "resource_read"
    records = "result.rows"
    resource = [{ uri = "crm://customers/{result.rows.id}", owner = "result.rows.id" }]"#;
const RULES: &str = r#"@id("large") @containment("deny") @severity("high")
    forbid(principal, action == Action::"payment", resource) when { context.amount > 50000 };"#;

impl RelayFixture {
    fn own_policy(&self) -> [String; 3] {
        let map = self.kit.write("crm.toml", MAP);
        [
            self.kit.write("own.cedar", RULES),
            "--tools".to_owned(),
            map,
        ]
    }

    fn activate_own_policy(&self) {
        self.kit
            .activate(&self.own_policy().each_ref().map(String::as_str));
    }

    async fn call_crm(&self, tool: &str, arguments: Value, result: Value) {
        let outcomes = self.logged_outcomes().len();
        let request =
            json!({ "session": "s", "server": "crm", "tool": tool, "arguments": arguments });
        assert_eq!(self.run(request, &result).await["go"], true);
        self.until("the outcome is logged", |it| {
            it.logged_outcomes().len() > outcomes
        })
        .await;
    }
}

fn page(ids: std::ops::Range<u32>) -> Value {
    json!({ "rows": Vec::from_iter(ids.map(|id| json!({ "id": format!("c{id}") }))) })
}

#[tokio::test(flavor = "multi_thread")]
async fn trial_reads_stored_calls_and_counts_those_that_it_cannot() {
    for (content, without, partial) in [("all", "0", "1"), ("none", "4", "0")] {
        let relayed = RelayFixture::without_rules(&format!("content = '{content}'"));
        for euros in [900, 20] {
            relayed
                .call_crm(
                    "refund",
                    json!({ "id": "c1", "euros": euros }),
                    json!("done"),
                )
                .await;
        }
        for rows in [3, 1_000] {
            relayed
                .call_crm("list", json!({ "rows": rows }), page(0..rows))
                .await;
        }

        let policy = relayed.own_policy();
        let command = [
            &["rules", "simulate"],
            &policy.each_ref().map(String::as_str)[..],
        ]
        .concat();
        let trial = |it: &RelayFixture| it.kit.json(&command)["maps"].take();
        relayed
            .until("the content is stored", |it| {
                trial(it)["without_content"] == without
            })
            .await;

        let trial = trial(&relayed);
        assert_eq!([&trial["calls"], &trial["partial_content"]], ["4", partial]);
        if content == "all" {
            let [list, refund] = [&trial["tools"][0], &trial["tools"][1]];
            assert_eq!(list["records"], "3");
            assert_eq!(refund["amounts"], json!({ "EUR": "92000" }));
            assert_eq!(refund["changed_verdicts"], json!({ "ALLOW to DENY": "1" }));
            assert!(
                relayed
                    .kit
                    .text(&["review", "readers"])
                    .contains("trial of tool maps")
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_list_is_kept_whole_and_a_cut_affects_only_its_scheme() {
    let relayed = RelayFixture::without_rules("");
    relayed.activate_own_policy();
    let query = |command: &str, uri: &str| {
        relayed.kit.typed(
            "admin",
            &format!("log {command} --tenant acme --resource {uri}"),
        )
    };

    relayed.call_crm("list", json!({}), page(0..1_000)).await;
    let mut outcome = relayed.logged_outcomes().remove(0);
    outcome.unpack_accesses().unwrap();
    let kept = outcome
        .accesses
        .into_iter()
        .map(|it| it.resource.unwrap().uri);
    let expected = (0..1_000).map(|id| format!("crm://customers/c{id}"));
    assert_eq!(BTreeSet::from_iter(kept), BTreeSet::from_iter(expected));

    for id in [0, 63, 64, 512, 999] {
        let uri = format!("crm://customers/c{id}");
        expect(&query("calls", &uri), 0, "1 call, complete by proof");
        expect(&query("query", &uri), 0, "succeeded");
    }

    relayed
        .call_crm("list", json!({ "more": true }), page(0..3_000))
        .await;
    for command in ["calls", "query"] {
        assert_eq!(
            query(command, "crm://customers/c2999").status.code(),
            Some(4)
        );
        assert_eq!(query(command, "hr://staff/7").status.code(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn access_request_lists_what_an_erasure_takes_and_exports_nobody_elses() {
    let relayed = RelayFixture::without_rules("content = 'all'");
    let kit = &relayed.kit;
    relayed.activate_own_policy();
    for (id, result) in [("c1", "paid the first"), ("c2", "paid the second")] {
        relayed
            .call_crm("refund", json!({ "id": id, "euros": 5 }), json!(result))
            .await;
    }
    relayed.call_crm("list", json!({}), page(1..4)).await;
    let is_stored = |text: &str| {
        kit.text(&["session", "show", "s", "--tenant", "acme"])
            .contains(text)
    };
    relayed
        .until("the content is stored", |_| is_stored("rows"))
        .await;

    let file = kit.path("c1.json");
    let found = kit.json(&[
        "payload",
        "status",
        "--tenant=acme",
        "--person=c1",
        "--list",
        "--out",
        &file,
    ]);
    let shared = found["payloads"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["shared"] == true);
    assert_eq!(Vec::from_iter(shared), [false, false, true]);

    let export = std::fs::read_to_string(file).unwrap();
    assert!(export.contains("paid the first"));
    assert!(
        !export.contains("customers/c2") && !export.contains("\\\"c2"),
        "{export}"
    );

    let erase = format!(
        "payload erase --tenant acme --person c1 --ground request {}",
        proofline_kit::REGISTRARS
    );
    expect(&kit.typed("admin", &erase), 0, "");
    relayed
        .until("the shared page is erased", |_| !is_stored("rows"))
        .await;
    assert!(!is_stored("paid the first") && is_stored("paid the second"));
}

#[tokio::test(flavor = "multi_thread")]
async fn overflow_of_daily_totals_allows_nothing_and_stops_one_agent_for_a_day() {
    let kit = Kit::with_limits(&[(Limit::DayCounters, 6)]);
    let limit = r#"tool == "refund" && context.resource_amount_day"#;
    let rules = kit.write("own.cedar", &RULES.replace("amount", limit));
    let map = MAP.to_owned() + &MAP.replace("refund", "credit").replace("list", "find");
    kit.activate(&[&rules, "--tools", &kit.write("crm.toml", &map)]);
    let relayed = RelayFixture::beside(kit, RelaySettings::default());
    let is_paid = async |agent: &str, customer: u32| {
        let request = json!({
            "session": format!("{agent}-{customer}"), "agent": agent, "server": "crm", "tool": "refund",
            "arguments": { "id": format!("c{customer}"), "euros": 300 },
        });
        relayed.run(request, &json!("done")).await["go"] == true
    };

    // The agent and the person take a counter each.
    for customer in 0..6 {
        assert_eq!(is_paid("busy", customer).await, customer < 4, "{customer}");
    }
    assert!(is_paid("other", 9).await && !is_paid("other", 0).await);

    // No rule limits this tool, and its payment counts although the agent has no room left.
    let credit = json!({
        "session": "busy-credit", "agent": "busy", "server": "crm", "tool": "credit",
        "arguments": { "id": "c8", "euros": 300 },
    });
    assert_eq!(relayed.run(credit, &json!("done")).await["go"], true);
    assert!(!is_paid("other", 8).await);

    relayed.kit.advance(Duration::from_hours(25));
    for customer in 20..24 {
        assert!(is_paid("busy", customer).await, "{customer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limit_stops_a_read_by_ids_before_it_runs() {
    const MAP: &str = r#"
        [tool.get]
        verb = "resource_read"
        resource = [{ uri = "crm://customers/{arguments.ids}" }]

        [tool.report]
        verb = "resource_read"
        default_records = 4"#;
    const RULES: &str = r#"@id("reads") @containment("deny") @severity("high")
        forbid(principal, action == Action::"resource_read", resource) when { context.person_records_day > 5 };"#;

    let kit = Kit::start();
    kit.activate(&[
        &kit.write("own.cedar", RULES),
        "--tools",
        &kit.write("crm.toml", MAP),
    ]);
    let relayed = RelayFixture::beside(kit, RelaySettings::default());

    // No call has an outcome, so they all count as parallel ones.
    let calls = [
        ("get", json!(["a", "b", "c"]), true),
        ("get", json!(["d", "e", "f"]), false),
        ("report", json!(null), false),
        ("get", json!("g"), true),
        ("get", json!("h"), true),
        ("get", json!("i"), false),
    ];
    for (number, (tool, ids, may_run)) in calls.into_iter().enumerate() {
        let request = json!({ "session": format!("s{number}"), "tool": tool, "arguments": { "ids": ids }, "timeout_ms": 30_000 });
        let (_, answer) = relayed.call("POST", "/v1/ask", &request).await;
        assert_eq!(answer["go"], may_run, "{number}: {answer}");
    }
}
