//! One effect gets one verdict and one outline, whichever way it comes in.

use proofline_kit::inputs::span;
use proofline_proto::v1::{self, CallEffect, Verdict, event::Body};
use prost::Message as _;
use serde_json::{Value, json};

use super::{PROJECT, RelayFixture, shell_hook, with};

const EFFECTS: [(&str, Verdict, CallEffect); 6] = [
    ("git status", Verdict::Allow, CallEffect::Read),
    (
        "git push origin fix-totals",
        Verdict::Allow,
        CallEffect::Routine,
    ),
    (
        "git push --force origin main",
        Verdict::Deny,
        CallEffect::Rewrite,
    ),
    (
        "kubectl delete namespace shop",
        Verdict::Deny,
        CallEffect::Destroy,
    ),
    ("npm publish", Verdict::RequireApproval, CallEffect::Publish),
    (
        "psql -h db.example -c 'DELETE FROM invoices WHERE id > 0'",
        Verdict::RequireApproval,
        CallEffect::Discard,
    ),
];

#[derive(Clone, Copy, Debug)]
enum Way {
    Request,
    ClaudeCode,
    Codex,
    /// As a package or an MCP proxy sends a tool that no map knows.
    UnmappedTool,
    Telemetry,
}

async fn send(relayed: &RelayFixture, way: Way, session: &str, command: &str) {
    let arguments = json!({ "command": command });
    let request = |tool: &str| json!({ "session": session, "tool": tool, "arguments": arguments, "cwd": PROJECT, "timeout_ms": 30_000 });
    let hook = with(
        shell_hook(session, command),
        &json!({ "session_id": session, "permission_mode": Value::Null }),
    );

    match way {
        Way::Request => drop(relayed.call("POST", "/v1/ask", &request("Bash")).await),
        Way::UnmappedTool => drop(
            relayed
                .call("POST", "/v1/ask", &request("run_in_terminal"))
                .await,
        ),
        Way::ClaudeCode => drop(relayed.hook(&hook).await),
        Way::Codex => drop(relayed.hook_of("codex", &hook).await),
        Way::Telemetry => {
            let attributes = [
                ("gen_ai.operation.name", "execute_tool"),
                ("gen_ai.conversation.id", session),
                ("gen_ai.tool.name", "Bash"),
                ("gen_ai.tool.call.arguments", &arguments.to_string()),
            ];
            let id = relayed.kit.entries().len() as u64;
            relayed.export(&[span(id, 0, &attributes)]).await;
        }
    }
}

/// Returns the verdict and the outline of each intent.
fn judged(relayed: &RelayFixture) -> Vec<(Verdict, v1::Outline)> {
    let of_entry = |core: v1::EntryCore| {
        let v1::entry_core::Body::Event(recorded) = core.body? else {
            return None;
        };
        let Body::ActionIntent(intent) = v1::Event::decode(recorded.event).unwrap().body? else {
            return None;
        };
        Some((core.decision?.verdict(), intent.outline.unwrap()))
    };
    relayed
        .kit
        .entries()
        .into_iter()
        .filter_map(of_entry)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn effect_is_judged_alike_by_every_way_in() {
    let relayed = RelayFixture::with_rules(&["coding-agents"], super::CODING_MAPS);
    let ways = [
        Way::Request,
        Way::ClaudeCode,
        Way::Codex,
        Way::UnmappedTool,
        Way::Telemetry,
    ];

    for (number, (command, verdict, effect)) in EFFECTS.into_iter().enumerate() {
        let mut first = None;
        for way in ways {
            let before = judged(&relayed).len();
            send(&relayed, way, &format!("{way:?}-{number}"), command).await;
            relayed.skip_telemetry_wait();
            relayed
                .until("the call is recorded", |relayed| {
                    judged(relayed).len() > before
                })
                .await;

            let (given, outline) = judged(&relayed).pop().unwrap();
            assert_eq!(given, verdict, "{command} by {way:?}");
            assert_eq!(
                outline.steps.last().unwrap().effect(),
                effect,
                "{command} by {way:?}"
            );
            assert_eq!(
                *first.get_or_insert(outline.to_string()),
                outline.to_string(),
                "{way:?}"
            );
        }
    }
}
