//! Packs that only observe record what they would stop, say so, and teach no baseline.

use proofline_kit::{Kit, eventually, prelude::*};
use serde_json::{Value, json};

use super::{CODING_MAPS, RelayFixture};

const OBSERVED_PACKS: [&str; 3] = ["proofline", "coding-agents", "--observe"];
const FORCED_PUSH: &str = "git push --force origin main";

#[tokio::test(flavor = "multi_thread")]
async fn observing_packs_stop_nothing_and_say_so() {
    let relayed = RelayFixture::with_rules(&OBSERVED_PACKS, CODING_MAPS);
    for (session, command) in [
        ("a", FORCED_PUSH),
        ("b", FORCED_PUSH),
        ("b", "git reset --hard"),
        ("c", "ls"),
    ] {
        assert_eq!(
            relayed.ask_shell(session, command).await["verdict"],
            "allow"
        );
    }

    let observed = relayed.kit.json_for_tenant(&["rules", "observed"]);
    assert_eq!(
        (&observed["events"], &observed["sessions"]),
        (&json!("3"), &json!("2"))
    );
    let rule = |id: &str| {
        let rule = observed["rules"]
            .as_array()
            .unwrap()
            .iter()
            .find(|rule| rule["id"] == id)
            .unwrap();
        json!([rule["events"], rule["examples"][0]["summary"]])
    };
    assert_eq!(rule("code-rewrites"), json!(["2", FORCED_PUSH]));
    assert_eq!(rule("code-discards"), json!(["1", "git reset --hard"]));

    let status = relayed.kit.proofline(&["cluster", "status"]).stdout;
    assert!(
        status.contains("the rules only observe, and stop no call"),
        "{status}"
    );
    let (_, hooks) = relayed
        .call("GET", "/v1/hooks/claude-code", &Value::Null)
        .await;
    assert!(hooks["observing"].is_string(), "{hooks}");
    let (printed, _) = relayed.audit_pack();
    assert!(
        printed.contains("only observed") && printed.contains("let 3 matching events pass"),
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_applies_while_rules_observe() {
    let relayed = RelayFixture::with_rules(&OBSERVED_PACKS, CODING_MAPS);
    relayed.ask_shell("s", "ls").await;

    relayed
        .kit
        .sign("rita", &["contain", "suspend", "s", "--reason", "odd"]);
    assert_eq!(relayed.ask_shell("s", "ls").await["verdict"], "deny");
}

#[test]
fn enforced_rule_is_demoted_only_on_request() {
    let kit = Kit::start();
    kit.activate(&["proofline"]);

    let signers = [
        "--signer",
        &kit.signer("alice"),
        "--signer",
        &kit.signer("bob"),
    ];
    let refused = kit.proofline(
        &[
            &["rules", "activate", "--reason", "trial"],
            &OBSERVED_PACKS[..],
            &signers,
        ]
        .concat(),
    );
    assert!(
        refused.exit_code != 0 && refused.stderr.contains("--demote"),
        "{refused:?}"
    );

    kit.activate(&["proofline", "coding-agents", "--observe=coding-agents"]);
    let mode = |id| kit.json(&["rules", "show", id])["mode"].clone();
    assert_eq!(
        [mode("D09-hammering"), mode("code-destroys")],
        ["enforce", "observe"]
    );

    kit.activate(&["proofline", "coding-agents", "--observe", "--demote"]);
    assert_eq!(mode("D09-hammering"), "observe");
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_would_have_been_stopped_teaches_no_baseline() {
    let rules = r#"
        @id("new-tool") @containment("deny") @severity("low")
        forbid(principal, action in Action::"intent", resource) when { context.first_seen_tool && context.tool == "Bash" };
        @id("new-target") @containment("require_approval") @severity("low")
        forbid(principal, action in Action::"intent", resource) when { context has untrusted_target && context.untrusted_target };
        @id("any") @containment("alert") @severity("low")
        forbid(principal, action in Action::"intent", resource) when { context.first_seen_tool };"#;
    let relayed = RelayFixture::without_rules(CODING_MAPS);
    let file = relayed.kit.write("rules.cedar", rules);
    let verdicts = async |session: &str| {
        let write = json!({
            "session": session, "tool": "Write", "cwd": "/home/dana/shop", "timeout_ms": 30_000,
            "arguments": { "file_path": "/home/dana/elsewhere/a.txt", "content": "x" },
        });
        let shell = relayed.ask_shell(session, "ls").await;
        [
            shell["verdict"].clone(),
            relayed.call("POST", "/v1/ask", &write).await.1["verdict"].clone(),
        ]
    };

    relayed.kit.activate(&[&file, "--observe"]);
    assert_eq!(verdicts("observed").await, ["allow", "allow"]);
    eventually("both rules have matched", async || {
        let findings = relayed.findings(&[]);
        ["new-tool", "new-target"]
            .iter()
            .all(|id| findings.iter().any(|found| found == id))
    })
    .await;

    relayed.kit.activate(&[&file]);
    assert_eq!(verdicts("enforced").await, ["deny", "require_approval"]);
}
