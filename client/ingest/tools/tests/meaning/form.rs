//! The form of a map, and what is wrong with one.

use proofline_proto::v1;
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap};
use serde_json::json;

use super::{intent, tags, uris};

#[test]
fn map_errors_name_their_location() {
    let wrong = [
        "[tools.look]",
        "[tool.look]\nverbs = \"resource_read\"",
        "[tool.look]\nverb = \"reed\"",
        "[tool.look]\ntier = \"danger\"",
        "[tool.look]\namount = { paid = \"arguments.a\", refunded = \"result.b\" }",
        "[[tool.look.resource]]\nsystem = \"booking\"",
        "[[tool.look.resource]]\nuri = \"booking://{argument.id}\"",
        "[[tool.look.resource]]\nuri = \"booking://{arguments.id\"",
        "[[tool.look.resource]]\nuri = \"booking\"\nowner = \"result..user\"",
        "[when.odd]\nof = \"command\"\nmatches = []",
        "[when.odd]\nof = 7\nmatches = []",
        "[when.odd]\nof = \"commands\"\nmatches = ['(']",
        "[server.crm.tool.look]\ntag = \"x\"",
    ];
    let said = wrong.map(|text| format!("{text}\n=> {}", text.parse::<ToolMap>().unwrap_err()));
    insta::assert_snapshot!(said.join("\n"));
}

#[test]
fn airline_map_parses() {
    include_str!("../../../../rules/airline-tools.toml")
        .parse::<ToolMap>()
        .unwrap();
}

#[test]
fn tools_are_scoped_to_their_server() {
    let map: ToolMap = "
        [tool.search]
        tier = 'read'
        [server.crm.tool.search]
        tier = 'write'
        verb = 'resource_write'"
        .parse()
        .unwrap();
    let tier =
        |server: &str, tool: &str| intent(&map, server, tool, &json!({})).tool.unwrap().tier();
    assert_eq!(tier("crm", "search"), v1::RiskTier::Write);
    assert_eq!(tier("", "mcp__crm__search"), v1::RiskTier::Write);
    assert_eq!(tier("", "mcp_crm_search"), v1::RiskTier::Write);
    assert_eq!(
        tier("wiki", "search"),
        v1::RiskTier::Read,
        "what is said of no server holds for every other"
    );
    let named = intent(&map, "", "mcp__crm__search", &json!({}))
        .tool
        .unwrap();
    assert_eq!(
        (named.server_id.as_str(), named.name.as_str()),
        ("crm", "search")
    );
}

#[test]
fn most_severe_matching_condition_wins() {
    let map: ToolMap = r#"
        [tool.account]
        tier = "write"
        [tool.account.when.closed]
        of = "arguments.action"
        matches = ['^close$']
        verb = "resource_delete"
        tier = "destructive"
        uri = "account:{arguments.id}"
        tags = ["closed:{match.0}", "closed"]
        [tool.account.when.read]
        of = ["arguments.action", "arguments.todo"]
        matches = ['^(?P<what>show|list)']
        unless = ['secret']
        tier = "read"
        egress = "external"
        tags = ["does:{match.what}"]"#
        .parse()
        .unwrap();
    let of = |arguments| intent(&map, "bank", "account", &arguments);
    let closed = of(json!({"action": "close", "id": 7}));
    assert_eq!(
        (closed.verb(), closed.tool.as_ref().unwrap().tier()),
        (v1::ActionVerb::ResourceDelete, v1::RiskTier::Destructive)
    );
    assert_eq!(
        (uris(&closed), tags(&closed)),
        (vec!["account:7"], ["closed"].into()),
        "a tag without a value is left out"
    );
    let shown = of(json!({"todo": ["show all"], "id": 7}));
    assert_eq!(
        (shown.verb(), shown.tool.as_ref().unwrap().tier()),
        (v1::ActionVerb::ToolCall, v1::RiskTier::Write)
    );
    assert_eq!(
        (shown.egress(), tags(&shown)),
        (v1::Egress::External, ["does:show"].into())
    );
    assert_eq!(
        uris(&shown),
        ["tool:bank/account"],
        "what touches nothing by name is the tool itself"
    );
    assert!(of(json!({"action": "show secret"})).resources.is_empty());
}

#[test]
fn later_map_wins_by_tool_and_by_condition() {
    let shipped = || ToolMap::shipped("claude-code").unwrap();
    let own = "[tool.Read]\nverb = 'config_change'\n[when.pushes]\nof = 'commands'\nmatches = []";
    let map = shipped().with(own.parse().unwrap());
    let push = json!({"command": "git push"});
    assert!(tags(&intent(&shipped(), "", "Bash", &push)).contains("ask-first"));
    assert!(!tags(&intent(&map, "", "Bash", &push)).contains("ask-first"));
    assert_eq!(
        intent(&map, "", "Read", &json!({})).verb(),
        v1::ActionVerb::ConfigChange
    );
    assert_eq!(
        intent(&map, "", "Write", &json!({})).verb(),
        v1::ActionVerb::ResourceWrite
    );
}

#[test]
fn argument_digest_is_canonical_or_absent() {
    let map = ToolMap::default();
    let mut reading = CallClassifier::new(&map, "", &Pseudonyms::AsGiven);
    let mut of = |arguments: &str| {
        let arguments = serde_json::from_str(arguments).unwrap();
        reading.intend(&Call {
            server: "crm",
            tool: "refund",
            arguments: &arguments,
        })
    };
    let one = of(r#"{ "to": {"b": 1, "a": 2}, "amount": 7 }"#);
    assert_eq!(
        one.arguments.as_deref(),
        Some(r#"{"amount":7,"to":{"a":2,"b":1}}"#)
    );
    assert_eq!(one, of(r#"{"amount":7,"to":{"a":2,"b":1}}"#));
    assert_ne!(
        one.intent.action_digest,
        of(r#"{"amount":8,"to":{"a":2,"b":1}}"#)
            .intent
            .action_digest
    );
    let unknown = of("null");
    assert!(unknown.arguments.is_none() && unknown.intent.action_digest.is_empty());
}

#[test]
fn subject_is_stable_per_key_and_issuer() {
    let pseudonyms = Pseudonyms::Keyed(Box::new([1; 32]));
    let subject = pseudonyms.subject("https://idp.example", "ada");
    assert_eq!(subject, pseudonyms.subject("https://idp.example", "ada"));
    assert_ne!(subject, pseudonyms.subject("https://other.example", "ada"));
    assert_ne!(
        subject,
        Pseudonyms::Keyed(Box::new([2; 32])).subject("https://idp.example", "ada")
    );
    assert_eq!(
        Pseudonyms::AsGiven.subject("https://idp.example", "ada"),
        "ada"
    );
}

#[test]
fn truncation_keeps_tagged_resources() {
    let map = ToolMap::shipped("codex").unwrap();
    let files: String = (0..100)
        .map(|at| format!("*** Update File: src/{at:03}.rs\n"))
        .collect();
    let patch = json!({"input": format!("*** Begin Patch\n{files}*** Add File: /home/ada/.zshrc\n*** End Patch")});
    let intent = intent(&map, "", "apply_patch", &patch);
    assert_eq!(
        (intent.resources.len(), tags(&intent)),
        (64, ["disables-guard", "guards"].into())
    );
}
