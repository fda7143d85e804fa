//! Mistakes in rules and names are reported early, and input is read as people and agents bring it.

use proofline_cluster::TENANT;
use proofline_kit::prelude::*;
use serde_json::{Value, json};

use super::RelayFixture;

const NEVER_MATCHES: &str = "\u{feff}@id(\"typo\") @containment(\"deny\") @severity(\"high\")\r\n\
    forbid(principal, action in Action::\"intent\", resource) when { context.environment == \"Production\" };\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn explain_records_nothing_and_reports_errors() {
    let relayed = RelayFixture::with_rules(&["coding-agents"], "tools = [\"claude-code\"]");

    let explain = |command: &str| {
        let arguments = json!({ "command": command }).to_string();
        relayed.kit.text(&[
            "rules",
            "explain",
            "--tools",
            "claude-code",
            "--tool",
            "Bash",
            "--cwd",
            "/home/ada/shop",
            "--arguments",
            &arguments,
        ])
    };
    let stopped = explain("cd .. && rm -rf shop");
    assert!(
        stopped.contains("DENY") && stopped.contains("code-destroys"),
        "{stopped}"
    );
    assert!(explain("rm -rf build").contains("ALLOW"));
    assert!(
        !relayed
            .kit
            .text(&["session", "list", "--tenant", "example"])
            .contains("example")
    );

    let checked = relayed.kit.text(&[
        "rules",
        "check",
        &relayed.kit.write("rules.cedar", NEVER_MATCHES),
    ]);
    assert!(
        checked.contains(
            "rule typo: `environment` is never \"Production\": its values are development"
        ),
        "{checked}"
    );

    relayed
        .call(
            "POST",
            "/v1/ask",
            &json!({ "session": "s", "tool": "mcp__GitHub__get_me", "timeout_ms": 30_000 }),
        )
        .await;
    let contain = |id| {
        relayed.kit.text(&[
            "contain",
            "server",
            id,
            "--tenant",
            TENANT,
            "--reason",
            "a test",
            "--signer",
            &relayed.kit.signer("rita"),
        ])
    };
    assert!(contain("github").contains("no server with this id"));
    assert!(!contain("GitHub").contains("no server with this id"));
}

#[tokio::test(flavor = "multi_thread")]
async fn text_is_verbatim_and_errors_name_the_cause() {
    let relayed = RelayFixture::without_rules("tools = [\"claude-code\"]\ncontent = \"all\"");
    let ask = async |session: &str| -> Value {
        let request = json!({ "session": session, "tool": "send_letter", "arguments": { "text": "คืนเงินลูกค้า" }, "timeout_ms": 30_000 });
        relayed.call("POST", "/v1/ask", &request).await.1
    };
    let message = ask(&"s".repeat(300)).await["message"].to_string();
    assert!(
        message.contains("session_id") && message.contains("256 bytes"),
        "{message}"
    );

    for session in ["ग्राहक-7", r"CORP\dana"] {
        assert_eq!(ask(session).await["go"], true);
        let listed = relayed.kit.text(&[
            "session",
            "list",
            "--tenant",
            TENANT,
            "--happened-from",
            "yesterday",
        ]);
        assert!(listed.contains(session), "{listed}");
    }
}
