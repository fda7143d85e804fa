//! `proofline search` on a node that writes its log to a file.

use std::fs;

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    REGISTRARS, World,
    batches::{accesses, append_drafts, call, draft, dropped, for_tenant, upload},
    expect, files,
    prelude::*,
};
use proofline_proto::{content, v1};
use serde_json::{Value, json};

fn search(world: &World, arguments: &[&str]) -> Value {
    let output = world.run(
        "auditor",
        &[
            &["search", "--tenant", TENANT, "--output", "json"],
            arguments,
        ]
        .concat(),
    );
    expect(&output, 0, "");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn found(result: &Value) -> Vec<u64> {
    result["matches"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["index"].as_str().unwrap().parse().unwrap())
        .collect()
}

#[tokio::test]
async fn search_counts_skips_and_never_stores_query() {
    let world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let outcome = v1::ActionOutcome {
        intent_event_id: vec![7; 16],
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let drafts = vec![
        draft(
            "s",
            v1::event::Body::IntentDeclared(v1::IntentDeclared::default()),
            content::PROMPT,
            b"Remove the Zebra42 folder",
        ),
        call("s", "Bash", r#"{"command":"rm -rf \"zebra42\""}"#),
        draft(
            "s",
            v1::event::Body::ActionOutcome(outcome),
            content::RESULT,
            b"removed zebra42",
        ),
        call(
            "t",
            "Bash",
            format!("{{\"command\":\"ls{}", content::cut_mark(9_000)),
        ),
        call("t", "Bash", "zebra42, erased"),
        call("t", "Bash", "zebra42, never uploaded"),
        dropped(call("t", "Bash", "zebra42, dropped")),
    ];
    let uploads = append_drafts(&world, &mut gateway, drafts, &[0]).await;
    assert_eq!(upload(&world, 0, &uploads[..5]).await, [None; 5]);
    expect(
        &for_tenant(
            &world,
            "admin",
            &format!(
                "payload erase --entry {} --ground secret {REGISTRARS}",
                uploads[4].index
            ),
        ),
        0,
        "",
    );
    let [prompt, arguments, result] = [0, 1, 2].map(|at| uploads[at].index);

    let all = search(&world, &["ZEBRA42", "--reason", "case 7"]);
    assert_eq!(
        (found(&all), &all["proven"], &all["end"]),
        (
            vec![arguments, prompt],
            &json!(false),
            &json!("period_searched")
        )
    );
    let skipped = json!({ "cut": "1", "dropped": "1", "erased": "1", "expired": "0", "missing": "1", "ended_logs": false });
    assert_eq!(
        (&all["searched"], &all["not_searched"]),
        (&json!("3"), &skipped)
    );
    let newest = ["session", "agent", "tool", "verdict", "excerpt"]
        .map(|field| all["matches"][0][field].as_str().unwrap());
    assert_eq!(
        newest,
        [
            "s",
            "agent-1",
            "Bash",
            "ALLOW",
            r#"{"command":"rm -rf "zebra42""}"#
        ]
    );
    let [access] = &accesses(&world).await[..] else {
        panic!("not one access")
    };
    assert_eq!(
        (access.kind(), access.purpose.as_str()),
        (v1::AccessKind::PayloadSearch, "case 7")
    );

    let first = search(&world, &["zebra42", "--results", "--limit", "1"]);
    assert_eq!(
        (found(&first), &first["matches"][0]["tool"], &first["end"]),
        (vec![result], &json!("Bash"), &json!("limit_reached"))
    );
    assert_eq!(
        found(&search(
            &world,
            &[
                "zebra42",
                "--results",
                "--before",
                first["continue_before"].as_str().unwrap()
            ]
        )),
        [arguments, prompt]
    );
    assert_eq!(
        found(&search(&world, &["Zebra42", "--case-sensitive"])),
        [prompt]
    );
    assert_eq!(
        found(&search(
            &world,
            &["zebra42", "--to", "2020-01-01T00:00:00Z"]
        )),
        [0; 0]
    );
    expect(
        &for_tenant(&world, "auditor", "search zebra42"),
        0,
        "Not searched: 1 dropped, 1 erased, 1 missing on this node, the end of 1",
    );

    for file in files(&world.plan().root) {
        let bytes = fs::read(&file).unwrap_or_default().to_ascii_lowercase();
        assert!(
            !bytes.windows(7).any(|it| it == b"zebra42"),
            "{} has the text",
            file.display()
        );
    }
}

#[tokio::test]
async fn payloads_are_searched_whatever_their_names() {
    use v1::event::Body;

    let world = World::start(1, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let renamed = |name: &str| {
        let (mut event, content) = call("s", "Bash", format!("zebra42 in {name}"));
        name.clone_into(&mut event.payloads[0].name);
        (event, content)
    };
    let outcome = v1::ActionOutcome {
        intent_event_id: vec![7; 16],
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let model_call = Body::ModelCall(v1::ModelCall::default());
    let drafts = vec![
        draft("s", model_call, content::PROMPT, b"zebra42, asked"),
        renamed("arguments"),
        draft("s", Body::ActionOutcome(outcome), "output", b"zebra42"),
        renamed(content::UNTRUSTED_TARGETS),
    ];
    let uploads = append_drafts(&world, &mut gateway, drafts, &[0]).await;
    assert_eq!(upload(&world, 0, &uploads).await, [None; 4]);
    let [prompt, arguments, result, quote] = [0, 1, 2, 3].map(|at| uploads[at].index);

    assert_eq!(
        found(&search(&world, &["zebra42"])),
        [quote, arguments, prompt]
    );

    let all = search(&world, &["zebra42", "--results"]);
    assert_eq!(found(&all), [quote, result, arguments, prompt]);
    assert_eq!(
        [1, 2, 3].map(|at| all["matches"][at]["kind"].as_str().unwrap()),
        ["result", "arguments", "prompt"]
    );
}
