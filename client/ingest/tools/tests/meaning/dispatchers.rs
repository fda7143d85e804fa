//! A dispatcher's call is judged as the tool that it runs.

use proofline_proto::v1::{self, ActionVerb};
use proofline_tools::{
    Call, CallClassifier, CallReading, Pseudonyms, ToolMap, draft_map, needs_refusal,
};
use serde_json::{Value, json};

use super::{tags, uris};

const MAP: &str = r#"
[server.bank.tool.refund]
verb = "payment"
amount = { paid = "arguments.euros", minor_units = 100, currency = "EUR" }
resource = [{ uri = "crm://{arguments.customer}" }]

[server.bank.tool.run]
dispatches = { tool = "arguments.step.id", arguments = "arguments.step.with" }
"#;

fn map(more: &str) -> ToolMap {
    let own = format!("{MAP}{more}").parse().unwrap();
    ToolMap::shipped("mcp-servers")
        .unwrap()
        .with(own)
        .for_newest_version()
}

fn classifier(map: &ToolMap) -> CallClassifier<'_> {
    CallClassifier::new(map, "", &Pseudonyms::AsGiven)
}

fn call<'a>(tool: &'a str, arguments: &'a Value) -> Call<'a> {
    Call {
        server: "bank",
        tool,
        arguments,
    }
}

fn read(map: &ToolMap, tool: &str, arguments: &Value) -> CallReading {
    classifier(map).read(&call(tool, arguments))
}

/// Removes what tells a dispatched call from a direct one.
fn without_envelope(mut intent: v1::ActionIntent) -> v1::ActionIntent {
    intent.action_digest.clear();
    intent.tool.as_mut().unwrap().r#type.clear();
    intent
}

#[test]
fn dispatched_call_reads_as_the_direct_one() {
    let map = map("");
    let calls = [
        ("refund", json!({ "customer": "c7", "euros": 5000 })),
        ("refund", json!({ "customer": "c7", "euros": "much" })),
        ("delete_repository", json!({ "repo": "shop" })),
        ("exec", json!({ "command": "rm -rf /" })),
        ("send_mail", json!({ "to": "eve@evil.example" })),
    ];

    for (name, arguments) in calls {
        let direct = read(&map, name, &arguments);
        let effects = classifier(&map).happen(&call(name, &arguments), None);

        for (dispatcher, envelope) in [
            ("call_tool", json!({ "name": name, "arguments": arguments })),
            (
                "call_tool",
                json!({ "name": name, "arguments": arguments.to_string() }),
            ),
            (
                "mcp__bank__call_tool",
                json!({ "tool_name": name, "args": arguments }),
            ),
            ("run", json!({ "step": { "id": name, "with": arguments } })),
        ] {
            let dispatched = read(&map, dispatcher, &envelope);
            assert_eq!(dispatched.targets, direct.targets, "{envelope}");
            assert_eq!(
                without_envelope(dispatched.meaning.intent.clone()),
                without_envelope(direct.meaning.intent.clone()),
                "{envelope}"
            );
            assert_eq!(
                classifier(&map).happen(&call(dispatcher, &envelope), None),
                effects
            );

            // A trial reads the stored arguments again, under the name in the log.
            let tool = dispatched.meaning.intent.tool.clone().unwrap();
            let stored =
                serde_json::from_str(dispatched.meaning.arguments.as_ref().unwrap()).unwrap();
            let again = classifier(&map).read(&Call::from_recorded(&tool, &stored));
            assert_eq!(again.meaning, dispatched.meaning);
        }
    }
}

#[test]
fn approval_binds_the_whole_envelope() {
    let map = map("");
    let digest = |envelope| {
        read(&map, "call_tool", &envelope)
            .meaning
            .intent
            .action_digest
    };
    let first = digest(json!({ "name": "a", "arguments": {}, "account": "test" }));

    assert_ne!(
        first,
        digest(json!({ "name": "b", "arguments": {}, "account": "test" }))
    );
    assert_ne!(
        first,
        digest(json!({ "name": "a", "arguments": {}, "account": "live" }))
    );
}

#[test]
fn call_that_hides_its_tool_is_unreadable() {
    let map = map("");
    let inner = json!({ "name": "refund", "arguments": {} });
    for envelope in [
        json!({}),
        json!({ "name": ["refund"] }),
        json!({ "name": "a text with blanks" }),
        json!({ "name": "search", "Name": "refund", "arguments": {} }),
        json!({ "name": "search", "tool": "refund", "arguments": {} }),
        json!({ "name": "search", "arguments": {}, "args": { "euros": 5 } }),
        json!({ "name": "search", "arguments": "{\"euros\": NaN}" }),
        json!({ "name": "call_tool", "arguments": inner }),
        json!({ "name": "refund", "payload": { "customer": "c7", "euros": 5 } }),
    ] {
        let intent = read(&map, "call_tool", &envelope).meaning.intent;
        assert!(needs_refusal(&intent, &[]), "{envelope}");
    }

    let plain = read(&map, "call_tool", &json!({ "name": "list_accounts" }));
    assert_eq!(plain.unreadable, []);
}

#[test]
fn dispatchers_own_entry_adds_and_hides_nothing() {
    let map = map(
        "[server.bank.tool.call_tool]\ntier = 'write'\ntargets = []\n\
                   resource = [{ uri = 'tool:any', tags = ['untrusted'] }]",
    );
    let envelope = json!({ "name": "refund", "arguments": { "customer": "c7", "euros": 5 } });
    let intent = read(&map, "call_tool", &envelope).meaning.intent;

    assert_eq!(
        (intent.verb(), intent.amount_minor),
        (ActionVerb::Payment, 500)
    );
    assert_eq!(
        (uris(&intent), tags(&intent)),
        (vec!["crm://c7", "tool:any"], ["untrusted"].into())
    );
}

#[test]
fn draft_knows_dispatchers() {
    let schema =
        |tool: &str| json!({ "inputSchema": { "properties": { tool: {}, "arguments": {} } } });
    let (named, with_tool) = (schema("name"), schema("tool_name"));
    let text = draft_map(
        None,
        &[
            ("call_tool", &named),
            ("execute", &with_tool),
            ("create_job", &named),
        ],
    );
    assert_eq!(text.matches("It runs other tools").count(), 2, "{text}");

    let map: ToolMap = text.parse().unwrap();
    let envelope = json!({ "tool_name": "refund", "arguments": {} });
    assert_eq!(
        map.inner_call(&call("execute", &envelope)).unwrap().tool,
        "refund"
    );

    // `call_tool` needs no key that an older relay would refuse.
    let text = draft_map(None, &[("call_tool", &named)]);
    text.parse::<ToolMap>().unwrap().check_keys(7).unwrap();
}
