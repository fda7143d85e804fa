//! Calls that a map could misread: JSON in a text, amounts without units, and missing names or lists.

use std::path::Path;

use proofline_format::{BundleFile, pack_bundle};
use proofline_proto::UNKNOWN_RECORDS;
use proofline_tools::{
    Call, CallClassifier, MapChoice, MapSelection, Pseudonyms, ToolMap, needs_refusal,
};
use serde_json::{Value, json};

use super::{hook_intent, uris};

const QUERY: &str = "[[tool.query.resource]]\nuri = 'db://{arguments.filter.tables}'";

/// Returns the maps of a collector with a local file, while `activated` is in force.
fn in_force(activated: &str, local: &str, apply_version: u32) -> MapSelection {
    let bundle = pack_bundle(&[BundleFile {
        name: "shop.toml".to_owned(),
        tool_maps: vec!["shop".to_owned()],
        text: activated.to_owned(),
    }]);
    let choices = [
        MapChoice::named("log:shop").unwrap(),
        MapChoice::from_file(Path::new("local.toml"), local).unwrap(),
    ];
    MapSelection::in_force(&choices, Some(&bundle.unwrap()), 9, apply_version).unwrap()
}

#[test]
fn json_in_a_text_is_also_read_as_its_value() {
    let map = QUERY.parse().unwrap();
    let forms = [
        json!({ "filter": { "tables": ["orders", "salaries"] } }),
        json!({ "filter": { "tables": " [\"orders\", \"salaries\"]" } }),
        json!({ "filter": r#"{"tables": ["orders", "salaries"]}"# }),
        json!({ "filter": r#"{"tables": "[\"orders\", \"salaries\"]"}"# }),
    ];
    for arguments in forms {
        let intent = hook_intent(&map, "query", &arguments);
        assert!(uris(&intent).contains(&"db://salaries"), "{arguments}");
    }
}

#[test]
fn text_that_only_looks_like_json_is_unreadable() {
    let map = QUERY.parse().unwrap();
    let is_refused = |tables: &str| {
        let arguments = json!({ "filter": { "tables": tables } });
        needs_refusal(&hook_intent(&map, "query", &arguments), &[])
    };
    assert!(is_refused(r#"["salaries", NaN]"#));
    assert!(!is_refused("[dbo].[orders]"));
}

#[test]
fn currency_without_units_is_unreadable_from_version_7() {
    let cases = [
        ("currency = 'EUR'", 7, true),
        ("currency = 'EUR'", 6, false),
        ("currency = 'EUR', minor_units = 1", 7, false),
        ("currency = 'EUR', minor_units = 100", 7, false),
    ];
    for (members, version, is_refused) in cases {
        let map = format!("tool.pay.amount = {{ paid = 'arguments.sum', {members} }}");
        let tools = in_force(&map, "", version).tools;
        let intent = hook_intent(&tools, "pay", &json!({ "sum": 1_200 }));
        assert_eq!(needs_refusal(&intent, &[]), is_refused, "{map} {version}");
    }
}

#[test]
fn call_without_its_server_is_unreadable() {
    let map: ToolMap = "[server.crm.tool.wipe]\ntier = 'destructive'"
        .parse()
        .unwrap();
    let is_refused = |tool| needs_refusal(&hook_intent(&map, tool, &json!({})), &[]);
    assert!(is_refused("wipe"));
    assert!(!is_refused("mcp__crm__wipe"));
}

#[test]
fn map_under_the_name_that_the_model_saw_is_not_ignored() {
    let call = Call {
        server: "crm",
        tool: "wipe",
        arguments: &Value::Null,
    };
    let is_refused = |map: &str, rule| {
        let map: ToolMap = map.parse().unwrap();
        let classifier = CallClassifier::new(&map, "", &Pseudonyms::AsGiven);
        let reading = classifier.with_alias(&call, "crm_wipe", rule).read(&call);
        needs_refusal(&reading.meaning.intent, &[])
    };
    assert!(is_refused("[tool.crm_wipe]", None));
    assert!(is_refused("[tool.wipe]", Some("no-wipes")));
    assert!(!is_refused("[tool.crm_wipe]\n[tool.wipe]", None));
}

#[test]
fn records_path_without_a_list_gives_unknown() {
    let map: ToolMap = "tool.search.records = 'result.rows'".parse().unwrap();
    let call = Call {
        server: "",
        tool: "search",
        arguments: &Value::Null,
    };
    let cases = [
        (json!({ "rows": [1, 2, 3] }), Some(3)),
        (json!({ "rows": [] }), Some(0)),
        (json!({ "rows": { "a": 1 } }), None),
        (json!({ "items": [1, 2, 3] }), None),
        (json!("three rows"), None),
    ];
    for (result, records) in cases {
        let mut classifier = CallClassifier::new(&map, "", &Pseudonyms::AsGiven);
        let effects = classifier.happen(&call, Some(&result));
        let mut accessed = effects.accesses.iter().flat_map(|it| &it.resource);
        let is_known = accessed.all(|it| it.uri != UNKNOWN_RECORDS);
        assert_eq!(is_known.then_some(effects.records), records, "{result}");
    }
}

#[test]
fn local_map_describes_only_the_other_tools() {
    let map = |tool, uri| format!("tool.{tool}.resource = [{{ uri = '{uri}' }}]\n");
    let local = map("pay", "local:pay") + &map("note", "local:note");
    let selection = in_force(&map("pay", "logged:pay"), &local, 7);

    for (tool, uri) in [("pay", "logged:pay"), ("note", "local:note")] {
        let intent = hook_intent(&selection.tools, tool, &json!({}));
        assert_eq!(uris(&intent), [uri]);
    }
    assert_eq!(selection.overruled, ["pay"]);
}
