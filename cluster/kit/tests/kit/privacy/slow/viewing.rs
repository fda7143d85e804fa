//! People see the prompt, the commands and the results.

use proofline_kit::prelude::*;
use proofline_proto::{
    content::{ARGUMENTS, RESULT, cut_mark},
    v1,
};
use serde_json::{Value, json};

use super::{Ledger, call, event};

const HOSTILE: &str = "<script>alert(1)</script>\u{1b}[2J";

fn with_id(mut event: Value, id: u8) -> Value {
    event["event_id"] = json!(hex::encode([id; 16]));
    event
}

/// Records a prompt, a call with its result, and a call of a sub-agent. Returns the indexes of the
/// two calls.
fn record(ledger: &Ledger) -> [String; 2] {
    ledger.append_with(
        with_id(event("run", "00u1", "intent_declared", json!({})), 1),
        "prompt",
        &format!("Export them\n{HOSTILE}"),
        "",
    );
    let own = ledger.append_with(
        with_id(call("run", "00u1", "Bash"), 2),
        ARGUMENTS,
        r#"{"command":"grep \"a\\b\" customers"}"#,
        "",
    );
    let outcome = json!({ "intent_event_id": hex::encode([2; 16]), "status": "succeeded", "records": 48_112, "amount_minor": 900_000 });
    ledger.append_with(
        event("run", "00u1", "action_outcome", outcome),
        RESULT,
        "the first customer",
        "",
    );
    ledger.append_with(
        event("run", "00u1", "intent_declared", json!({})),
        "prompt",
        "Something else",
        "",
    );
    let mut below = call("below", "00u1", "Bash");
    below["session"] = json!({ "session_id": "below", "parent_session_id": "run", "parent_event_id": hex::encode([1; 16]) });
    [
        own,
        ledger.append_with(
            below,
            ARGUMENTS,
            &format!(
                r#"{{"command":"mysql -p[REDACTED:password] shop{}"#,
                cut_mark(2_000_000)
            ),
            "",
        ),
    ]
}

fn assert_in_order(text: &str, parts: &[&str]) {
    parts.iter().fold(text, |rest, part| {
        rest.split_once(part)
            .unwrap_or_else(|| panic!("{part:?} is not next in\n{text}"))
            .1
    });
}

#[tokio::test]
async fn content_is_shown_in_order_as_one_access() {
    let ledger = Ledger::start();
    record(&ledger);
    let mut dropped = call("run", "00u1", "Write");
    dropped["payloads"] = json!([{ "name": ARGUMENTS, "algorithm": "blake3_keyed", "digest": hex::encode([9; 32]), "location": "dropped:queue_full:77" }]);
    ledger.append(&dropped, "");
    dropped["payloads"] = json!([{ "name": ARGUMENTS, "algorithm": "blake3_keyed", "digest": hex::encode([8; 32]), "size_bytes": 5 }]);
    ledger.append(&dropped, "");
    let shown = ledger.sh("proofline session show run --reason case-4711");
    let expected = [
        "48,112 records, 900,000 minor units paid",
        "│ Export them",
        r#"│ grep "a\b" customers"#,
        "48,112 records",
        "│ the first customer",
        "│ Something else",
        "dropped by the collector, because its queue was full (77 bytes)",
        "never stored",
    ];
    assert_in_order(&shown, &expected);
    assert!(!shown.contains('\u{1b}'));
    assert_eq!(ledger.log().await.matches("case-4711").count(), 1);
    assert!(
        ledger
            .sh("proofline session blast-radius run")
            .starts_with("records           48,112\n")
    );
}

#[tokio::test]
async fn session_omits_content_without_the_role() {
    let ledger = Ledger::start();
    let [own, _] = record(&ledger);
    ledger.0.plan().add_client("responder").unwrap();
    ledger
        .0
        .grant("responder", v1::Role::Responder, proofline_cluster::TENANT)
        .await;
    let (succeeded, shown, errors) = ledger.try_sh(&format!(
        "export PROOFLINE_PROFILE=clients/responder.toml; proofline session show run; proofline \
         review action {own}"
    ));
    assert!(
        succeeded
            && errors.is_empty()
            && shown.contains("Bash")
            && !shown.contains("Export them")
            && !shown.contains("grep"),
        "{shown}{errors}"
    );
}

#[test]
fn approver_sees_prompt_and_truncation_notice() {
    let ledger = Ledger::start();
    ledger.activate("require_approval", "context.depth > 0");
    let [_, below] = record(&ledger);
    let command = [
        "command (incomplete: cut from 2,000,000 bytes) (1 secret redacted)",
        "│ mysql -p[REDACTED:password] shop",
    ];
    for line in [
        "session show below".to_owned(),
        format!("review action {below}"),
    ] {
        let shown = ledger.sh(&format!("proofline {line}"));
        assert_in_order(&shown, &["│ Export them", command[0], command[1]]);
        assert!(!shown.contains("Something else"), "{shown}");
    }
    let request = ledger.sh(&format!("proofline approval show {below}"));
    assert_in_order(
        &request,
        &[
            command[0],
            command[1],
            "│ Export them",
            "INCOMPLETE: only the beginning",
        ],
    );
    assert_eq!(
        ledger.json(&format!("approval show {below}"))["call"]["arguments_cut_from_bytes"],
        "2000000"
    );
}

#[test]
fn report_shows_content_only_if_file_has_it() {
    let ledger = Ledger::start();
    record(&ledger);
    let report = |option: &str| {
        ledger.sh(&format!(
            "proofline evidence export --session run --force --out run.zip {option} >&2; rm -f run.html trusted
            proofline cluster trust-policy --out trusted >&2; proofline-verify --policy trusted --report run.html run.zip >&2; cat run.html"
        ))
    };
    let page = report("--payloads");
    let expected = [
        "48,112 records",
        "<pre>Export them\n&lt;script&gt;",
        r"<pre>grep &quot;a\b&quot; customers</pre>",
        "<pre>the first customer",
    ];
    assert_in_order(&page, &expected);
    assert!(!page.contains("<script") && !page.contains('\u{1b}'));
    assert!(!report("").contains("class=\"content\""));
}
