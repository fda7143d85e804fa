//! `append`, `propose` and both importers pass the privacy filter.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{DANA, ISSUER, Ledger, call, event};

const MAP: &str = r#"tool.lookup = { verb = "resource_read", resource = [{ uri = "crm://customers/{subject(arguments.email)}", owner = "arguments.email" }] }"#;

/// Calls whose arguments hold something that must never be in the log.
fn cases() -> Vec<Value> {
    include_str!("private.jsonl")
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// The argument that holds it.
fn private_argument(case: &Value) -> &str {
    let never = case["never_in_log"].as_str().unwrap();
    case["arguments"]
        .as_object()
        .unwrap()
        .values()
        .filter_map(Value::as_str)
        .find(|it| it.contains(never))
        .unwrap()
}

fn assert_clean(text: &str) {
    for case in cases() {
        assert!(
            !text.contains(case["never_in_log"].as_str().unwrap()),
            "{case}"
        );
    }
    assert!(
        text.contains("db.example/orders/schema") && text.contains("/shop/a.py"),
        "the rest of each resource is recorded"
    );
}

fn trace(number: u8, session: &str, user: &str, tool: &Value, arguments: &Value) -> Value {
    let attributes = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.agent.id", "coder"),
        ("gen_ai.conversation.id", session),
        ("user.id", user),
        ("gen_ai.tool.name", tool.as_str().unwrap()),
        ("gen_ai.tool.call.arguments", &arguments.to_string()),
    ]
    .map(|(key, value)| json!({ "key": key, "value": { "stringValue": value } }));
    let span = json!({
        "traceId": hex::encode([number; 16]), "spanId": hex::encode([number; 8]), "name": "execute_tool", "attributes": attributes,
        "startTimeUnixNano": "1790000000000000000", "endTimeUnixNano": "1790000001000000000",
    });
    json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] })
}

fn initiator(ledger: &Ledger, session: &str) -> String {
    ledger.json(&format!("session show {session} --no-content"))["session"]["initiator"]["subject"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[tokio::test]
async fn append_filters_by_default() {
    let ledger = Ledger::without_leader_check();
    let access = |case: &Value| {
        event(
            "run-dana@acme.example",
            DANA,
            "data_access",
            json!({ "resource": { "uri": private_argument(case) } }),
        )
    };
    cases()
        .iter()
        .for_each(|case| drop(ledger.append(&access(case), "")));
    assert_clean(&ledger.log().await);
    assert_eq!(
        initiator(&ledger, "run-dana@acme.example"),
        ledger.pseudonym(DANA)
    );
    ledger.append(&access(&cases()[0]), "--no-privacy-filter");
    assert!(ledger.log().await.contains("madeup-pw-1"));
}

#[tokio::test]
async fn importer_filters_redacts_and_matches_dry_run() {
    let ledger = Ledger::start();
    ledger.write("map.toml", MAP);
    let lines = (1..).zip(cases()).map(|(number, case)| {
        trace(number, "run", DANA, &case["tool"], &case["arguments"]).to_string() + "\n"
    });
    ledger.write("traces.json", lines.collect::<String>());
    let import = format!(
        "proofline event import otlp traces.json $gateway --issuer {ISSUER} --tools claude-code \
         --tools map.toml"
    );
    assert_clean(&ledger.sh(&format!(
        "{import} --dry-run; test ! -e clients/tenant-keys"
    )));
    let kept = ledger.sh(&format!("{import} --payloads content >&2; cat content/*"));
    assert!(
        kept.contains("postgres://app:[REDACTED:password]@db.example") && !kept.contains("madeup-"),
        "{kept}"
    );
    assert_clean(&ledger.log().await);
    assert_eq!(
        initiator(&ledger, "run"),
        ledger.pseudonym(DANA),
        "an address is one person at every entry point"
    );
    let entries = ledger.json("session show run --no-content").to_string();
    let shown: Vec<Value> = ledger
        .sh(&format!("{import} --dry-run"))
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let digests: Vec<_> = shown
        .iter()
        .filter_map(|event| event["action_intent"]["action_digest"].as_str())
        .collect();
    assert!(
        digests.len() == 6 && digests.iter().all(|digest| entries.contains(digest)),
        "{digests:?}"
    );
    assert!(!entries.contains(&hex::encode(Sha256::digest(
        cases()[5]["arguments"].to_string()
    ))));
}

#[tokio::test]
async fn ocsf_importer_filters() {
    let ledger = Ledger::start();
    let record = |(number, case): (u64, Value)| {
        let actor = json!({ "user": { "email_addr": DANA }, "session": { "uid": DANA }, "app_uid": "coder" });
        let record = json!({
            "class_uid": 6003, "activity_id": 2, "time": 1_790_000_000_000 + number, "metadata": { "uid": number.to_string() },
            "actor": actor, "api": { "operation": "Get" }, "resources": [{ "uid": private_argument(&case) }],
        });
        record.to_string() + "\n"
    };
    ledger.write(
        "records.json",
        (1..).zip(cases()).map(record).collect::<String>(),
    );
    ledger.sh(&format!(
        "proofline event import audit records.json $gateway --issuer {ISSUER}"
    ));
    let log = ledger.log().await;
    assert_clean(&log);
    assert!(log.contains(&ledger.pseudonym(DANA)));
}

#[test]
fn running_session_keeps_its_names_and_its_owner() {
    let ledger = Ledger::without_leader_check();
    ledger.activate("deny", "context.foreign_owner");
    let read = |session: &str, owner: &str| {
        let resource = json!({ "uri": "crm://orders/7", "tags": [format!("owner:{owner}")] });
        event(
            session,
            DANA,
            "action_intent",
            json!({ "verb": "resource_read", "resources": [resource] }),
        )
    };
    ledger.append(
        &call("of-dana@acme.example", DANA, "ls"),
        "--no-privacy-filter",
    );
    let next = ledger.append(&read("of-dana@acme.example", DANA), "");
    assert_eq!(
        (&next["session_position"], &next["verdict"]),
        (&json!("1"), &json!("allow")),
        "{next}"
    );
    assert_eq!(ledger.append(&read("new", DANA), "")["verdict"], "allow");
    assert_eq!(
        ledger.append(&read("new", "kim@acme.example"), "")["verdict"],
        "deny"
    );
    let before = initiator(&ledger, "new");
    ledger.sh("proofline access keys tenant --rotate --force $alice");
    assert_eq!(
        ledger.append(&read("new", DANA), "")["verdict"],
        "allow",
        "also after a rotation"
    );
    assert!(before.starts_with("p-") && before != ledger.pseudonym(DANA));
}

#[test]
fn reimported_session_keeps_its_pseudonym() {
    let ledger = Ledger::start();
    let earlier = proofline_traces::Pseudonyms::Keyed(Box::new([7; 32])).subject(ISSUER, DANA);
    ledger.sh(&format!(
        "mkdir -p clients/journals; echo {} > clients/journals/pseudonym.key",
        hex::encode([7; 32])
    ));
    ledger.append(&call("earlier", &earlier, "ls"), "--lane 2");
    let traces = [(1, "earlier"), (2, "later")].map(|(number, session)| {
        trace(number, session, DANA, &json!("ls"), &json!({})).to_string()
    });
    ledger.write("traces.json", traces.join("\n"));
    ledger.sh(&format!(
        "proofline event import otlp traces.json $gateway --issuer {ISSUER}"
    ));
    assert_eq!(
        ledger.json("session show earlier --no-content")["session"]["entries"],
        "3"
    );
    assert_eq!(initiator(&ledger, "later"), ledger.pseudonym(DANA));
    assert_eq!(
        ledger.json(&format!("session list --person {DANA}"))["sessions"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
}

fn call_of_agent(session: &str, agent: &str) -> Value {
    let mut call = call(session, "00u1", "ls");
    call["attribution"]["agent"] = json!({ "agent_id": agent, "name": agent });
    call
}

const RESPONDER: &str = "--reason test --signer rita=keys/rita.key.pem";

#[tokio::test(flavor = "multi_thread")]
async fn agent_is_registered_and_contained_by_its_address() {
    let ledger = Ledger::start();
    ledger.append(&call_of_agent("first", DANA), "");
    ledger.sh(&format!(
        "proofline access keys tenant --rotate $alice
         proofline agent register {DANA} --business-owner a --technical-owner b --revocation-path c $alice
         proofline contain agent {DANA} {RESPONDER}"
    ));

    assert_eq!(
        ledger.append(&call_of_agent("second", DANA), "")["verdict"],
        "deny"
    );
    assert_eq!(
        ledger.json("agent list")["agents"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert!(!ledger.log().await.contains(DANA));
}

#[test]
fn agent_that_is_contained_in_clear_stays_contained() {
    let ledger = Ledger::without_leader_check();
    ledger.append(&call_of_agent("first", DANA), "--no-privacy-filter");
    ledger.sh(&format!("proofline contain agent {DANA} {RESPONDER}"));

    assert_eq!(
        ledger.append(&call_of_agent("second", DANA), "")["verdict"],
        "deny"
    );
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn propose_and_importer_key_operand_digests() {
        let ledger = Ledger::start();
        let arguments = json!({ "command": "cargo publish --token madeup-token" });
        ledger.write("arguments.json", arguments.to_string());
        ledger.write(
            "traces.json",
            trace(1, "imported", DANA, &json!("Bash"), &arguments).to_string(),
        );

        let import = format!(
            "proofline event import otlp traces.json $gateway --issuer {ISSUER} --tools claude-code"
        );
        ledger.sh(&import);
        ledger.sh(
        "proofline event propose $gateway --session run --agent coder --person dana --tool Bash \
         --arguments @arguments.json --tools claude-code -- true",
    );

        let shown: Value = ledger
            .sh(&format!("{import} --dry-run"))
            .lines()
            .find_map(|line| {
                serde_json::from_str::<Value>(line)
                    .unwrap()
                    .pointer("/action_intent/resources/1/uri")
                    .cloned()
            })
            .unwrap();
        let digest = shown
            .as_str()
            .unwrap()
            .strip_prefix("command:cargo publish #")
            .unwrap();

        let log = ledger.log().await;
        assert_eq!(
            (digest.len(), log.matches(digest).count()),
            (16, 2),
            "{digest}"
        );
        assert!(!log.contains("madeup-token"));
    }

    #[tokio::test]
    async fn propose_filters_and_keys_its_digest() {
        let ledger = Ledger::start();
        ledger.write("map.toml", MAP);
        for case in cases() {
            ledger.write("arguments.json", case["arguments"].to_string());
            ledger.sh(&format!(
            "proofline event propose $gateway --session run --agent coder --person {DANA} --tool \
             {} --arguments @arguments.json --tools claude-code --tools map.toml -- true",
            case["tool"]
        ));
        }
        assert_clean(&ledger.log().await);
        let plain = hex::encode(Sha256::digest(cases()[5]["arguments"].to_string()));
        let entries = ledger.json("session show run --no-content").to_string();
        assert!(entries.contains("action_digest") && !entries.contains(&plain));
    }
}

#[test]
fn person_who_is_contained_in_clear_stays_contained() {
    let ledger = Ledger::without_leader_check();
    ledger.append(&call("first", DANA, "ls"), "--no-privacy-filter");
    let contain = format!("proofline contain person {DANA} --issuer {ISSUER} {RESPONDER}");
    ledger.try_sh(&contain);

    assert_eq!(
        ledger.append(&call("second", DANA, "ls"), "")["verdict"],
        "deny"
    );
    let other = ledger.append(&call("third", "kim@acme.example", "ls"), "");
    assert_eq!(other["verdict"], "allow");

    // With the keys, the same command also covers the pseudonym, which events then get.
    ledger.try_sh(&contain);
    assert_eq!(
        ledger.append(&call("fourth", DANA, "ls"), "")["verdict"],
        "deny"
    );
    assert_eq!(initiator(&ledger, "fourth"), ledger.pseudonym(DANA));
}
