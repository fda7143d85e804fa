use serde_json::json;

use super::*;

const MAP: &str = r#"
    [tool.refund]
    amount = { paid = "arguments.items.price", minor_units = 100 }
    [tool.delete]
    resource = [
        { uri = "crm://{arguments.id}", environment = "production", owner = "arguments.user" },
        { uri = "crm://by-name/{arguments.name}", environment = "production" },
    ]
    [tool.notify]
    resource = [{ uri = "mailto:{arguments.cc}", optional = true }]
    [tool.open]
    resource = [{ uri = "file:{path(arguments.path)}" }]
    [tool.mcp__shop__wire]
    verb = "payment"
    [when.payroll]
    of = "resources"
    matches = ['payroll']
    classification = "restricted"
"#;

fn read(tool: &str, arguments: &Value) -> (v1::ActionIntent, Vec<String>) {
    let (read, unreadable) = CallClassifier::new(&MAP.parse().unwrap(), "", &Pseudonyms::AsGiven)
        .intend_checked(&Call {
            server: "",
            tool,
            arguments,
        });
    assert_eq!(needs_refusal(&read.intent, &[]), !unreadable.is_empty());
    (
        read.intent,
        unreadable.iter().map(ToString::to_string).collect(),
    )
}

#[test]
fn long_path_is_judged_whole_or_is_unreadable() {
    let path = |bytes: usize| format!("{:a<bytes$}", "/srv/payroll/");

    for bytes in [256, 257, 4_096] {
        let (intent, problems) = read("open", &json!({ "path": path(bytes) }));
        let file = &intent.resources[0];
        assert_eq!(file.uri, format!("file:{}", path(bytes)));
        assert_eq!(file.classification(), v1::Classification::Restricted);
        assert!(problems.is_empty(), "{problems:?}");
    }

    let (intent, problems) = read("open", &json!({ "path": path(4_092) + "/.env" }));
    assert!(intent.resources[0].uri.ends_with("/.env"));
    assert!(problems[0].starts_with("`arguments.path` cannot be read"));
}

#[test]
fn deep_path_is_judged_whole_or_is_unreadable() {
    for depth in 0..200 {
        let down = "a/".repeat(depth);
        for path in [
            format!("/srv/payroll/{down}may.csv"),
            format!("/srv/payroll/{down}{}may.csv", "../".repeat(depth)),
        ] {
            let (intent, problems) = read("open", &json!({ "path": path }));
            let is_judged = intent.resources[0].uri.starts_with("file:/srv/payroll/");
            assert!(is_judged || !problems.is_empty(), "{path}");
            assert!(intent.resources[0].uri.ends_with("/may.csv"), "{path}");
            assert!(is_judged || depth > 60, "{path}");
        }
    }
}

#[test]
fn missing_or_invalid_amount_is_reported() {
    let cases = [
        (
            json!({ "items": [{ "price": 1 }, { "price": "2.5" }] }),
            350,
            "",
        ),
        (json!({ "items": [] }), 0, ""),
        (
            json!({ "items": [{ "price": 1 }, { "name": "all" }] }),
            100,
            "`arguments.items.price` is missing",
        ),
        (
            json!({ "items": [{ "price": 1 }, { "price": null }] }),
            100,
            "`arguments.items.price` is missing",
        ),
        (
            json!({ "items": [{ "price": [] }] }),
            0,
            "`arguments.items.price` is missing",
        ),
        (
            json!({ "items": [{ "price": "1.200" }] }),
            0,
            "`arguments.items.price` cannot be read: \"1.200\"",
        ),
        (
            json!({ "items": [{ "price": 1 }, { "price": "$9" }] }),
            100,
            "`arguments.items.price` cannot be read: 1, \"$9\"",
        ),
        (
            json!({ "items": [{ "price": 1, "Price": 9 }] }),
            100,
            "`arguments.items.price` is given twice, in different case",
        ),
        (
            json!({ "items": [{ "price": 1 }, { "Price": 9 }] }),
            100,
            "`arguments.items.price` is given twice, in different case",
        ),
        (
            json!({ "kwargs": {} }),
            0,
            "`arguments.items.price` is missing",
        ),
        (json!(null), 0, "`arguments.items.price` is missing"),
    ];
    for (arguments, amount, problem) in cases {
        let (intent, problems) = read("refund", &arguments);
        assert_eq!(
            (intent.amount_minor, problems.concat().as_str()),
            (amount, problem),
            "{arguments}"
        );
    }
}

#[test]
fn list_yields_one_owned_resource_per_item() {
    let (intent, problems) = read("delete", &json!({ "id": [7, "8"], "user": ["ada", "bo"] }));
    let found: Vec<_> = intent
        .resources
        .iter()
        .map(|it| (it.uri.as_str(), it.tags.join(" ")))
        .collect();
    assert_eq!(
        (found, problems.len()),
        (
            vec![
                ("crm://7", "owner:ada".to_owned()),
                ("crm://8", "owner:bo".to_owned())
            ],
            0
        )
    );
}

#[test]
fn unnamed_resource_keeps_its_attributes() {
    for arguments in [
        json!({ "id": "7\n" }),
        json!({ "id": { "value": 7 } }),
        json!({ "id": [7, null] }),
        json!({ "id": "x".repeat(257) }),
        json!({}),
    ] {
        let (intent, problems) = read("delete", &arguments);
        assert!(
            intent
                .resources
                .iter()
                .any(|it| it.uri == "crm://?" && it.environment() == v1::Environment::Production),
            "{arguments}"
        );
        assert!(problems[0].starts_with("`arguments.id`"), "{arguments}");
    }
    assert_eq!(
        [
            read("delete", &json!({ "name": "ada" })).1,
            read("notify", &json!({})).1
        ]
        .concat(),
        [""; 0]
    );
}

#[test]
fn excess_resources_are_judged_and_counted() {
    let ids: Vec<_> = (0..5_000)
        .map(|number| {
            format!(
                "{}-{number}",
                if number < 100 { "payroll" } else { "other" }
            )
        })
        .collect();
    let resources = read("delete", &json!({ "id": ids })).0.resources;
    let last = resources.last().unwrap();
    assert_eq!(
        (resources.len(), last.uri.as_str(), last.classification()),
        (64, "[cut: 4937 more]", v1::Classification::Restricted)
    );
}

#[test]
fn tool_is_found_under_any_server_spelling() {
    for tool in ["mcp__shop__wire", "mcp_shop_wire"] {
        assert_eq!(
            read(tool, &json!({})).0.verb(),
            v1::ActionVerb::Payment,
            "{tool}"
        );
    }
    assert_eq!(
        read("mcp_shop_refund", &json!({ "items": [{ "price": 2 }] }))
            .0
            .amount_minor,
        200
    );
}
