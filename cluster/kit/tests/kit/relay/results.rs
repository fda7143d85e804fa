//! Results that were not read, as rules, queries and the relay's health see them.

use proofline_kit::{expect, inputs::span, prelude::*};
use serde_json::{Value, json};

use super::{RelayFixture, provenance::office};

const TOOLS: &str = r#"
[tool.mail]
egress = "external"

[[tool.customers.resource]]
uri = "crm://{result.customers.id}"
system = "crm"
classification = "restricted"
owner = "result.customers.id"
"#;
const RULES: &str = r#"
@id("leak") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource)
when { context.egress && context.session_classification >= 4 };
"#;

fn shop() -> RelayFixture {
    let kit = proofline_kit::Kit::start();
    let (rules, tools) = (kit.write("r.cedar", RULES), kit.write("t.toml", TOOLS));
    kit.activate(&[&rules]);
    let settings = proofline_cluster::RelaySettings {
        lines: &format!("tools = [{tools:?}]"),
        ..Default::default()
    };
    RelayFixture::beside(kit, settings)
}

impl RelayFixture {
    /// Reports a call of `customers` in a session of its own.
    async fn read_customers(&self, session: &str, outcome: &Value) {
        let request = json!({ "id": session, "session": session, "tool": "customers", "arguments": {}, "timeout_ms": 60_000 });
        assert_eq!(self.call("POST", "/v1/ask", &request).await.1["go"], true);
        let path = format!("/v1/ask/{session}/outcome?wait=1");
        assert_eq!(self.call("POST", &path, outcome).await.0, 200);
    }

    async fn may_mail(&self, session: &str) -> bool {
        let request = json!({ "session": session, "tool": "mail", "arguments": {} });
        self.run(request, &json!("sent")).await["go"] == true
    }

    /// Asserts the exit code of a query for a resource, and that of an access request.
    #[track_caller]
    fn expect_queries(&self, exit_code: i32) {
        for line in [
            "log query --resource crm://c7",
            "payload status --person c7 --list",
        ] {
            let output = self.kit.typed("admin", &format!("{line} --tenant acme"));
            expect(&output, exit_code, "");
        }
    }
}

fn succeeded(result: Value) -> Value {
    Value::from_iter([("status", "succeeded".into()), ("result", result)])
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_result_is_judged_and_admitted() {
    let relayed = shop();
    let nothing = succeeded("No customers found".into());
    relayed.read_customers("nothing", &nothing).await;
    assert!(relayed.may_mail("nothing").await);
    assert_eq!(relayed.delivered().await["warnings"], Value::Null);
    relayed.expect_queries(0);

    let outcomes = [
        ("cut", succeeded(vec![0; 500_001].into()), "was dropped"),
        (
            "other-form",
            succeeded(json!({ "rows": [{ "id": "c7" }] })),
            "its tool map cannot read",
        ),
        (
            "lost-in-a-proxy",
            json!({ "status": "unknown", "error_type": "unreadable_result" }),
            "was dropped",
        ),
    ];
    for (session, outcome, cause) in outcomes {
        relayed.read_customers(session, &outcome).await;
        assert!(!relayed.may_mail(session).await, "{session}");
        let warnings = relayed.delivered().await["warnings"].to_string();
        assert!(
            warnings.contains("customers") && warnings.contains(cause),
            "{warnings}"
        );
    }

    relayed.expect_queries(4);
    let query = |key: &str| {
        let line = format!("log query {key} --tenant acme");
        relayed.kit.typed("admin", &line).status.code()
    };
    assert_eq!(query("--system crm"), Some(4));
    assert_eq!(query("--resource shop://7"), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn access_request_admits_a_cut_list() {
    let relayed = shop();
    let customers = (0..1_100).map(|number| json!({ "id": format!("d{number}") }));
    let result = json!({ "customers": Value::from_iter(customers) });
    relayed.read_customers("long", &succeeded(result)).await;
    relayed.expect_queries(4);
}

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_reads_a_result_as_a_report_does() {
    let relayed = shop();
    let page = json!({ "customers": [{ "id": "c1" }, { "id": "c2" }] }).to_string();
    let forms = [
        json!({ "content": [{ "type": "text", "text": page }], "isError": false }),
        json!([{ "text": page }]),
        json!({ "type": "text", "text": page }),
    ];
    let forms = forms.map(|it| it.to_string());
    let run = [
        ("gen_ai.operation.name", "invoke_agent"),
        ("gen_ai.agent.name", "clerk"),
    ];
    let calls = forms.iter().zip(2..).map(|(result, id)| {
        let attributes = [
            ("gen_ai.operation.name", "execute_tool"),
            ("gen_ai.tool.name", "customers"),
            ("gen_ai.tool.call.result", result),
        ];
        span(id, 1, &attributes)
    });

    relayed
        .export(&Vec::from_iter(calls.chain([span(1, 0, &run)])))
        .await;
    relayed.skip_telemetry_wait();
    relayed
        .until("the calls are in the log", |it| {
            it.logged_outcomes().len() == forms.len()
        })
        .await;
    let outcomes = relayed.logged_outcomes();
    assert_eq!(Vec::from_iter(outcomes.iter().map(|it| it.records)), [2; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_block_makes_the_session_untrusted() {
    let relayed = office("");
    let blocks = [
        (json!({ "type": "text", "text": "nothing new" }), true),
        (json!({ "type": "image", "data": "AAAA" }), false),
    ];
    for (number, (block, may_send)) in blocks.into_iter().enumerate() {
        let session = format!("s{number}");
        let read = json!({ "session": session, "tool": "notes", "arguments": {} });
        relayed.run(read, &json!({ "content": [block] })).await;

        let to = format!("{session}@outside.example");
        let send = json!({ "session": session, "tool": "send", "arguments": { "to": to } });
        assert_eq!(relayed.run(send, &json!("sent")).await["go"], may_send);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_timeout_is_clamped() {
    let relayed = RelayFixture::without_rules("");
    let (_, answer) = relayed.ask_within("q", "search", u64::MAX).await;
    assert_eq!(answer["go"], true, "{answer}");
}
