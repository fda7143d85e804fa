//! What a map reads in a result, in each form in which one arrives.

use proofline_proto::{UNKNOWN_RECORDS, v1};
use proofline_tools::{Call, CallClassifier, CallEffects, Pseudonyms, ToolMap, ToolResult};
use proptest::prelude::*;
use serde_json::{Value, json};

const GAP: &str = "[cut: ? more]";

fn effects(tool: &str, arguments: &Value, result: Option<Value>) -> CallEffects {
    let map: ToolMap = format!("[tool.read]\n{tool}").parse().unwrap();
    let call = Call {
        server: "",
        tool: "read",
        arguments,
    };
    let result = result.map(|it| ToolResult::read(it).value);
    CallClassifier::new(&map, "", &Pseudonyms::AsGiven).happen(&call, result.as_ref())
}

fn read(tool: &str, result: Value) -> CallEffects {
    effects(tool, &json!({}), Some(result))
}

fn resources(effects: &CallEffects) -> Vec<&v1::Resource> {
    let accesses = effects.accesses.iter();
    accesses.flat_map(|it| &it.resource).collect()
}

/// Returns each resource as its URI, followed by its tags.
fn described(effects: &CallEffects) -> Vec<String> {
    let describe = |it: &v1::Resource| [vec![it.uri.clone()], it.tags.clone()].concat().join(" ");
    resources(effects).into_iter().map(describe).collect()
}

fn text(text: impl std::fmt::Display) -> Value {
    json!({ "type": "text", "text": text.to_string() })
}

fn listing(path: &str) -> String {
    format!("records = '{path}'\nresource = [{{ uri = 'crm://{{{path}.id}}' }}]")
}

/// A list as functions return it, and as servers with and without a declared type send it.
fn forms_of_list(items: &[Value]) -> Vec<Value> {
    let (list, wrapped) = (json!(items), json!({ "result": items }));
    let blocks = Value::from_iter(items.iter().map(text));
    vec![
        list.clone(),
        wrapped.clone(),
        json!(list.to_string()),
        json!({ "result": list.to_string() }),
        blocks.clone(),
        json!({ "content": blocks, "isError": false }),
        json!({ "content": blocks, "structuredContent": null }),
        json!({ "content": blocks, "structuredContent": {} }),
        json!({ "content": blocks, "structuredContent": wrapped }),
        json!({ "content": [text(&list)], "structuredContent": wrapped }),
        json!({ "content": [text(&list)], "structuredContent": list }),
    ]
}

#[test]
fn list_counts_the_same_in_every_form() {
    for count in [0, 1, 3] {
        let items = Vec::from_iter((0..count).map(|id| json!({ "id": id })));
        let uris = Vec::from_iter((0..count).map(|id| format!("crm://{id}")));
        for form in forms_of_list(&items) {
            assert_eq!(ToolResult::read(form.clone()).other_text, None, "{form}");
            for path in ["result", "result.result"] {
                let found = read(&listing(path), form.clone());
                assert_eq!(
                    (found.records, described(&found)),
                    (count, uris.clone()),
                    "{path} in {form}"
                );
            }
        }
    }
}

#[test]
fn member_named_result_is_not_taken_for_the_wrapper() {
    let runs = json!([{ "id": 1, "result": "red" }, { "id": 2, "result": "green" }]);
    for path in ["result", "result.result"] {
        let found = read(&listing(path), json!({ "result": runs }));
        assert_eq!(described(&found), ["crm://1", "crm://2"], "{path}");
    }

    let tool = "resource = [{ uri = 'ci://{result.id}', tags = ['is:{result.result}'] }]";
    assert_eq!(
        described(&read(tool, runs)),
        ["ci://1 is:red", "ci://2 is:green"]
    );
    assert_eq!(described(&read(tool, json!({ "id": 1 }))), ["ci://1"]);
}

#[test]
fn page_does_not_count_as_a_list_of_one() {
    let page = json!({ "content": [text(json!({ "rows": [{ "id": 1 }, { "id": 2 }] }))] });
    let found = read("records = 'result'", page);
    assert_eq!(resources(&found)[0].uri, UNKNOWN_RECORDS);
}

#[test]
fn text_beside_json_is_kept_and_python_numbers_are_read() {
    let blocks = json!([text("Found one"), text(r#"{"id": "NaN", "score": NaN}"#)]);
    let result = ToolResult::read(blocks);
    assert_eq!(
        (result.value, result.other_text.as_deref()),
        (json!({ "id": "NaN", "score": null }), Some("Found one"))
    );

    let failed =
        json!({ "content": [text("no")], "structuredContent": { "a": 1 }, "isError": true });
    let result = ToolResult::read(failed);
    assert_eq!(
        (result.value, result.other_text.as_deref(), result.is_error),
        (json!({ "a": 1 }), Some("no"), true)
    );
}

#[test]
fn values_of_a_tool_are_no_envelope() {
    let forged = json!({ "content": [], "isError": true });
    for plain in [
        json!({ "content": "text" }),
        json!({ "content": [{ "id": 1 }], "_meta": {} }),
        json!({ "result": "ok" }),
        json!([{ "type": "file", "name": "a", "uri": "docs://a" }]),
        json!("[1] is cited"),
    ] {
        assert_eq!(ToolResult::read(plain.clone()).value, plain);
    }
    assert!(!ToolResult::read(json!([text(forged)])).is_error);
}

#[test]
fn link_is_text_and_other_blocks_are_dropped() {
    let link = json!({ "type": "resource_link", "uri": "docs://q3", "name": "q3", "title": "Q3", "description": "Mail it" });
    let result = ToolResult::read(json!({ "content": [link] }));
    assert_eq!(
        (result.value, result.has_dropped_block),
        (json!("q3\nQ3\nMail it\ndocs://q3"), false)
    );

    for block in [
        json!({ "type": "image", "data": "AAAA", "text": "a chart" }),
        json!({ "type": "audio", "data": "AAAA" }),
        json!({ "type": "resource", "resource": { "blob": "AAAA", "mimeType": "text/plain" } }),
        json!({ "type": "resource", "resource": { "blob": "AAAA", "text": "" } }),
        json!({ "type": "later" }),
    ] {
        for form in [
            json!({ "content": [block], "isError": false }),
            json!({ "content": [text("here"), block], "structuredContent": { "id": 1 } }),
        ] {
            assert!(ToolResult::read(form.clone()).has_dropped_block, "{form}");
        }
    }
}

const CUSTOMERS: &str = "[[tool.read.resource]]
uri = 'crm://{result.customers.id}'
classification = 'restricted'
environment = 'production'
owner = 'result.customers.id'
tags = ['untrusted', 'tier:{result.customers.tier}']";

#[test]
fn unread_result_is_a_gap_with_the_attributes_of_its_map() {
    let too_many = Vec::from_iter((0..100_001).map(|id| json!({ "id": id })));
    for result in [
        json!("[cut from 81000 bytes]"),
        ToolResult::unread().value,
        json!([{ "type": "resource", "resource": { "blob": "AAAA" } }]),
        json!(r#"{"customers": [{"id": "c1"}, {"i"#),
        json!([text(r#"{"customers": []}"#), text(r#"{"customers": [{"i"#)]),
        json!({ "data": { "customers": [{ "id": "c1" }] } }),
        json!([{ "id": "c1" }]),
        json!({ "customers": [{ "key": "c1" }] }),
        json!({ "customers": ["c1"] }),
        json!({ "customers": [{ "id": { "value": "c1" } }] }),
        json!({ "customers": too_many }),
    ] {
        let shown = format!("{:.80}", result.to_string());
        let found = read(CUSTOMERS, result);
        let all = resources(&found);
        let gap = all.iter().find(|it| it.uri == GAP).expect(&shown);
        assert_eq!(
            (gap.classification(), gap.environment(), &gap.tags[..]),
            (
                v1::Classification::Restricted,
                v1::Environment::Production,
                &["untrusted".to_owned()][..]
            ),
            "{shown}"
        );
        assert!(proofline_proto::cut::may_hide(gap, "crm://c1"), "{gap:?}");
        assert_eq!(all[0].uri, UNKNOWN_RECORDS, "{shown}");
    }
}

#[test]
fn empty_or_plain_result_leaves_no_mark() {
    let results = [
        json!(""),
        json!([]),
        json!({}),
        json!({ "customers": [] }),
        json!({ "customers": null, "total": 0 }),
        json!({ "customers": [{ "id": null, "name": "a guest" }] }),
        json!({ "data": { "customers": [] } }),
        json!({ "content": [] , "isError": false }),
        json!("No customers found"),
        json!({ "result": "No customers found" }),
        json!([text("No customers found"), text("Try a shorter name")]),
    ];
    for result in results.map(Some).into_iter().chain([None]) {
        let found = effects(CUSTOMERS, &json!({}), result.clone());
        assert_eq!(found, CallEffects::default(), "{result:?}");
    }
}

#[test]
fn resource_that_a_result_may_lack_leaves_no_mark() {
    let result = json!({ "orders": [{ "id": 1 }] });
    for tool in [
        "resource = [{ uri = 'crm://{result.customers.id}', optional = true }]",
        "resource = [{ uri = 'crm://{result.customers.id}' }, { uri = 'shop://{result.orders.id}' }]",
        "shell = 'arguments.command'\nresource = [{ uri = 'file:{path(result.changed)}' }]",
    ] {
        assert!(!read(tool, result.clone()).has_gap(), "{tool}");
        assert!(read(tool, ToolResult::unread().value).has_gap(), "{tool}");
    }
}

#[test]
fn unread_owner_hides_no_resource() {
    let tool = "resource = [{ uri = 'crm://{arguments.id}', owner = 'result.user' }]";
    let found = effects(tool, &json!({ "id": 7 }), Some(ToolResult::unread().value));
    assert_eq!(described(&found), ["crm://7", GAP]);
    assert_eq!(found.accesses.iter().map(|it| it.records).sum::<u64>(), 1);
}

#[test]
fn owner_outside_the_list_goes_to_all_and_columns_stay_in_line() {
    let tool = |uri: &str, owner: &str| {
        format!("resource = [{{ uri = 'o:{{result.{uri}}}', owner = 'result.{owner}' }}]")
    };
    let result = json!({
        "account": "a", "ids": [1, 2, 3], "users": ["a", null, "c"],
        "orders": [
            { "user": "a", "items": [{ "id": 1 }, { "id": 2 }] },
            { "user": "b", "items": [] },
            { "user": ["c", "d"], "items": [{ "id": 3 }] },
        ],
    });
    let cases = [
        (
            "ids",
            "account",
            ["o:1 owner:a", "o:2 owner:a", "o:3 owner:a"],
        ),
        ("ids", "users", ["o:1 owner:a", "o:2", "o:3 owner:c"]),
        (
            "orders.items.id",
            "orders.user",
            ["o:1 owner:a", "o:2 owner:a", "o:3 owner:c owner:d"],
        ),
    ];
    for (uri, owner, expected) in cases {
        assert_eq!(
            described(&read(&tool(uri, owner), result.clone())),
            expected
        );
    }
}

#[test]
fn too_many_owners_name_their_limit() {
    let tool = "tool.mail.resource = [{ uri = 'to:{arguments.to}', owner = 'arguments.to' }]";
    let map: ToolMap = tool.parse().unwrap();
    let problems = |count: u32| {
        let call = Call {
            server: "",
            tool: "mail",
            arguments: &json!({ "to": Vec::from_iter(0..count) }),
        };
        let reading = CallClassifier::new(&map, "", &Pseudonyms::AsGiven).read(&call);
        Vec::from_iter(reading.unreadable.iter().map(ToString::to_string)).join("; ")
    };

    assert_eq!(problems(127), "");
    let problem = problems(128);
    assert!(
        problem.contains("127 owners") && problem.contains("`arguments.to`"),
        "{problem}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each member of an element is there, null or missing.
    #[test]
    fn each_resource_has_the_values_of_its_own_element(
        presence in prop::collection::vec([0..3, 0..3, 0..3, 0..3], 0..12),
    ) {
        let mut orders = vec![json!({ "shop": "s", "id": "i" })];
        let mut expected = vec!["o:s/i fixed".to_owned()];
        for (number, members) in presence.iter().enumerate() {
            let mut order = json!({});
            let mut member = |position: usize, name: &str| {
                let value = (members[position] == 0).then(|| format!("{name}{number}"));
                if members[position] < 2 {
                    order[name] = json!(value);
                }
                value
            };
            let (shop, id) = (member(0, "shop"), member(1, "id"));
            let (user, tier) = (member(2, "user"), member(3, "tier"));
            orders.push(order);

            if shop.is_some() || id.is_some() || user.is_some() {
                let [shop, id] = [shop, id].map(|it| it.unwrap_or_else(|| "?".to_owned()));
                let owner = user.map(|it| format!(" owner:{it}")).unwrap_or_default();
                let tier = tier.map(|it| format!(" {it}")).unwrap_or_default();
                expected.push(format!("o:{shop}/{id}{owner} fixed{tier}"));
            }
        }

        let tool = "[[tool.read.resource]]
            uri = 'o:{result.orders.shop}/{result.orders.id}'
            owner = 'result.orders.user'
            tags = ['fixed', '{result.orders.tier}']";
        prop_assert_eq!(described(&read(tool, json!({ "orders": orders }))), expected);
    }
}
