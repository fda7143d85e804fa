//! A collector writes each event once, and proves its own entries without a role.

use std::fs;

use proofline_client::{Collector, ProofError, SourceEvent, SourceKey, VerifiedAppendError};
use proofline_kit::{
    Kit, expect,
    inputs::{intent, span},
    prelude::*,
    program,
    succession::{collector, policy, signer},
    told,
};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::EntryIndex;
use serde_json::{Value, json};

const COLLECTOR: &str = "--collector gateway --key gateway.key.pem";

fn payment(session: &str) -> v1::Event {
    v1::Event {
        deduplicate: true,
        ..intent(session, v1::ActionVerb::Payment, 100)
    }
}

async fn open(kit: &Kit, name: &str) -> Collector {
    collector(kit, &signer(kit, name).await)
}

/// Registers a collector for the administrator's certificate, and writes an event with an id.
fn with_command_line_collector(kit: &Kit) {
    expect(
        &kit.typed("admin", "access keys generate gateway.key.pem"),
        0,
        "",
    );
    let register = "access collector register gateway --key gateway.key.pem --tenant acme \
                    --spiffe-id spiffe://proofline.local/admin --signer alice=keys/alice.key.pem";
    expect(&kit.typed("admin", register), 0, "");
    write_event(kit);
}

fn write_event(kit: &Kit) {
    let event = json!({
        "event_id": "0193a0a1a2a3a4a5a6a7a8a9aaabacad",
        "session": { "session_id": "once" },
        "attribution": { "initiator": { "kind": "human", "subject": "00u1" }, "agent": { "agent_id": "billing-01" } },
        "action_intent": { "verb": "payment", "tool": { "name": "refund" }, "amount_minor": 120_050 },
    });
    kit.write("event.json", &event.to_string());
}

/// Runs a command that appends, and returns how many events were new and how many known.
fn counts(kit: &Kit, line: &str) -> (String, String) {
    let output = kit.typed(
        "admin",
        &format!("{line} {COLLECTOR} --tenant acme --output json"),
    );
    expect(&output, 0, "");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let count = |name: &str| report["summary"][name].as_str().unwrap().to_owned();
    (count("appended"), count("known"))
}

#[tokio::test]
async fn verified_append_proves_event_and_verdict() {
    let kit = Kit::start();
    let rules = kit.write(
        "rules.cedar",
        r#"@id("cap") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource) when { context.amount > 500 };"#,
    );
    kit.activate(&[&rules]);
    let mut gateway = open(&kit, "gateway").await;
    let _publishing = kit.keep_publishing();

    for (amount, verdict) in [(100, v1::Verdict::Allow), (900, v1::Verdict::Deny)] {
        let event = intent("s", v1::ActionVerb::Payment, amount);
        let verified = gateway
            .append_verified(&event, &policy(&kit))
            .await
            .unwrap();

        assert_eq!(
            (verified.decision.verdict(), verified.is_duplicate),
            (verdict, false)
        );
        assert_eq!(
            verified.proven.entry.event.unwrap().event_id,
            event.event_id
        );
    }
}

#[tokio::test]
async fn verified_append_needs_a_trusted_checkpoint() {
    let kit = Kit::start();
    let foreign_policy = policy(&Kit::start());
    let mut gateway = open(&kit, "gateway").await;
    let _publishing = kit.keep_publishing();

    let error = gateway
        .append_verified(&payment("s"), &foreign_policy)
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            VerifiedAppendError::Unproven {
                source: ProofError::Untrusted { .. },
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn verified_repeat_proves_the_first_entry() {
    let kit = Kit::start();
    let signer = signer(&kit, "gateway").await;
    let event = payment("s");
    let policy = policy(&kit);

    let publishing = kit.keep_publishing();
    let first = collector(&kit, &signer)
        .append_verified(&event, &policy)
        .await
        .unwrap();
    drop(publishing);

    // A new container, after the log has ended.
    kit.end_log();
    fs::remove_dir_all(kit.path("journals")).unwrap();
    let _publishing = kit.keep_publishing();
    let mut gateway = collector(&kit, &signer);

    let later = v1::Event {
        observed_unix_ns: event.observed_unix_ns + 1,
        ..event.clone()
    };
    let repeat = gateway.append_verified(&later, &policy).await.unwrap();
    assert_eq!(
        (repeat.proven.entry.index, repeat.is_duplicate),
        (first.proven.entry.index, true)
    );

    let other = v1::Event {
        event_id: event.event_id,
        ..v1::Event {
            deduplicate: true,
            ..intent("s", v1::ActionVerb::Payment, 99_000)
        }
    };
    let error = gateway.append_verified(&other, &policy).await.unwrap_err();
    assert!(
        matches!(error, VerifiedAppendError::IdReused { .. }),
        "{error}"
    );

    let new = gateway
        .append_verified(&payment("s"), &policy)
        .await
        .unwrap();
    assert_eq!(proofline_proto::logs::log_of(new.proven.entry.index.0), 1);
}

#[tokio::test]
async fn rejected_event_is_not_verified() {
    let kit = Kit::start();
    let mut gateway = open(&kit, "gateway").await;
    let _publishing = kit.keep_publishing();

    let event = v1::Event {
        tenant_id: "other".to_owned(),
        ..payment("s")
    };
    let error = gateway
        .append_verified(&event, &policy(&kit))
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            VerifiedAppendError::Rejected {
                reason: v1::RejectionReason::TenantOutOfScope,
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn collector_proves_only_its_own_entries() {
    let kit = Kit::start();
    let mut appended = Vec::new();
    for name in ["gateway", "neighbour"] {
        let report = open(&kit, name)
            .await
            .append(vec![SourceEvent::once(&payment("s"))])
            .await
            .unwrap();
        appended.push(report.receipts[0].first_index);
    }

    let client = kit.client("gateway");
    let mut proven = Vec::new();
    for entry in kit.entries() {
        match client
            .proven_own_entry(&policy(&kit), EntryIndex(entry.index))
            .await
        {
            Ok(_) => proven.push(entry.index),
            Err(error) => assert!(matches!(error, ProofError::NotAllowed { .. }), "{error}"),
        }
    }
    assert_eq!(
        proven,
        [appended[0] - 2, appended[0] - 1, appended[0]],
        "its two lane openings and its event"
    );

    let error = client
        .proven_own_entry(&policy(&kit), EntryIndex(999_999))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("BEYOND_LOG"), "{error}");

    let revoke = v1::RevokeCollector {
        collector_id: "gateway".to_owned(),
        reason: "stolen".to_owned(),
    };
    kit.command(&["alice"], Action::RevokeCollector(revoke))
        .await
        .unwrap();
    let error = client
        .proven_own_entry(&policy(&kit), EntryIndex(appended[0]))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("COLLECTOR_REVOKED"), "{error}");
}

#[tokio::test]
async fn duplicate_in_a_batch_is_no_gap() {
    let kit = Kit::start();
    let event = SourceEvent::once(&payment("s"));
    let mut gateway = open(&kit, "gateway").await;
    let receipt = gateway
        .append(vec![event.clone(), event])
        .await
        .unwrap()
        .receipts
        .remove(0);
    assert_eq!(receipt.events[1].duplicate_of, receipt.first_index);

    // The verifier derives each entry's kinds by itself, so the pack verifies only if it agrees.
    let pack = kit.typed("auditor", "audit --tenant acme --from 0 --out pack.zip");
    expect(&pack, 0, "bytes, verified");
    assert!(
        !told(&pack).to_lowercase().contains("duplicate"),
        "{}",
        told(&pack)
    );
}

#[test]
fn only_a_development_profile_admits_with_practice_keys() {
    let kit = Kit::start();
    for request in [
        "collector gateway --tenant acme --vantage gateway-observed --dir gateway",
        "person ann --signs responder --person 00u7 --dir ann",
    ] {
        let mut join = program("proofline");
        join.args(["access", "join"]).args(request.split(' '));
        expect(
            &kit.output(join.env_clear().env("HOME", kit.path("home"))),
            0,
            "",
        );
    }

    let admit = "access admit gateway.request ann.request --roots tls --yes";
    expect(&kit.typed("admin", admit), 2, "no signer");

    kit.write("clients/admin.development", "");
    let admitted = kit.typed("admin", admit);
    expect(&admitted, 0, "gateway.answer");
    expect(&admitted, 0, "ann.answer");
}

#[test]
fn development_profile_ends_a_log_with_practice_keys() {
    let kit = Kit::start();
    kit.write("clients/admin.development", "");

    let end = "cluster logs end --reason yearly --sign-to end.command";
    expect(&kit.typed("admin", end), 0, "alice");

    let sign = "access command sign end.command --yes --submit";
    expect(&kit.typed("admin", sign), 0, "log 1 has begun");
}

#[test]
fn development_nodes_do_not_fail_a_renewal() {
    let kit = Kit::start();
    expect(&kit.typed("admin", "ca renew --roots tls"), 0, "");
}

#[test]
fn admitted_collector_proves_its_entry() {
    let kit = Kit::start();
    write_event(&kit);
    let as_gateway = |line: &str| {
        let mut command = program("proofline");
        kit.output(
            command
                .args(line.split(' '))
                .env_clear()
                .env("HOME", kit.path("home")),
        )
    };

    expect(
        &as_gateway("access join collector gateway --tenant acme --vantage gateway-observed"),
        0,
        "",
    );
    let admitted = kit.typed("admin", "access admit gateway.request --roots tls --yes --signer alice=keys/alice.key.pem --output json");
    expect(&admitted, 0, "");
    let report: Value = serde_json::from_slice(&admitted.stdout).unwrap();
    let fingerprint = report["requests"][0]["fingerprint"]
        .as_str()
        .unwrap()
        .replace(' ', "");
    expect(
        &as_gateway(&format!("access join answer --fingerprint {fingerprint}")),
        0,
        "",
    );

    let appended = as_gateway("event append event.json --output json");
    expect(&appended, 0, "");
    let report: Value = serde_json::from_slice(&appended.stdout).unwrap();
    let index = report["receipts"][0]["index"].as_str().unwrap();

    expect(
        &as_gateway(&format!(
            "evidence prove --index {index} --out own.tlog-proof"
        )),
        0,
        "VERIFIED",
    );
    let genesis = as_gateway("evidence prove --index 0 --out genesis.tlog-proof");
    assert!(
        !genesis.status.success() && told(&genesis).contains("LACKS_ROLE"),
        "{}",
        told(&genesis)
    );
}

#[test]
fn event_append_counts_an_id_once() {
    let kit = Kit::start();
    with_command_line_collector(&kit);

    let runs = [
        "--journals first",
        "--journals first --lane 7",
        "--journals second",
    ];
    let results = runs.map(|options| counts(&kit, &format!("event append event.json {options}")));

    assert_eq!(
        results.map(|(appended, known)| format!("{appended} {known}")),
        ["1 0", "0 1", "0 1"]
    );
    assert_eq!(kit.events().len(), 1, "and the kit finds no rejection");
}

#[test]
fn event_append_counts_an_id_in_each_session() {
    let kit = Kit::start();
    with_command_line_collector(&kit);
    let first = fs::read_to_string(kit.path("event.json")).unwrap();
    let second = first.replace(r#""once""#, r#""again""#);
    kit.write("events.jsonl", &format!("{first}\n{second}\n"));

    let append = || counts(&kit, "event append events.jsonl --journals first");

    assert_eq!(append(), ("2".to_owned(), "0".to_owned()));
    assert_eq!(append(), ("0".to_owned(), "2".to_owned()));
}

#[tokio::test]
async fn new_journal_learns_what_the_log_has() {
    let kit = Kit::start();
    let signer = signer(&kit, "gateway").await;
    let event = payment("s");
    let [first, found, repeated] =
        ["first", "found", "repeated"].map(|name| SourceKey::new(name, &[]));
    collector(&kit, &signer)
        .append(vec![SourceEvent::read_from(first, &event)])
        .await
        .unwrap();
    fs::remove_dir_all(kit.path("journals")).unwrap();

    // One is found by its id, and the last is rejected as a duplicate in the commit.
    let new = payment("s");
    let events = [(found, &event), (first, &new), (repeated, &new)];
    let events = events.map(|(source, event)| SourceEvent::read_from(source, event));
    let report = collector(&kit, &signer)
        .append(events.into())
        .await
        .unwrap();
    assert_eq!((report.known, report.events()), (1, 2));

    let reopened = collector(&kit, &signer);
    assert!(reopened.knows(&found) && reopened.knows(&repeated));
}

#[test]
fn import_with_a_new_journal_adds_nothing() {
    let kit = Kit::start();
    with_command_line_collector(&kit);
    let call = span(
        1,
        0,
        &[
            ("gen_ai.operation.name", "execute_tool"),
            ("gen_ai.tool.name", "search"),
            ("gen_ai.agent.id", "helper"),
            ("gen_ai.tool.call.result", "three hits"),
            ("user.id", "00u1"),
        ],
    );
    kit.write(
        "traces.json",
        &json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [call] }] }] }).to_string(),
    );

    let import = |journals: &str| {
        counts(
            &kit,
            &format!(
                "event import otlp traces.json --issuer https://idp.example --journals {journals} \
                 --payloads {journals}-payloads"
            ),
        )
    };
    let (imported, _) = import("first");
    assert_ne!(imported, "0");

    assert_eq!(import("second"), ("0".to_owned(), imported.clone()));
    assert_eq!(kit.events().len().to_string(), imported);

    let files = |directory: &str| fs::read_dir(kit.path(directory)).unwrap().count();
    assert_eq!((files("first-payloads"), files("second-payloads")), (1, 0));
}

#[tokio::test]
async fn older_log_says_that_it_needs_the_upgrade() {
    let kit = Kit::with_apply_version(3);
    with_command_line_collector(&kit);

    let appended = kit.typed(
        "admin",
        &format!("event append event.json {COLLECTOR} --tenant acme --journals first"),
    );
    expect(&appended, 0, "apply version 4");
    assert_eq!(kit.events().len(), 1);

    let error = open(&kit, "library")
        .await
        .append_verified(&payment("s"), &policy(&kit))
        .await
        .unwrap_err();
    assert!(
        matches!(error, VerifiedAppendError::NeedsUpgrade),
        "{error}"
    );
}
