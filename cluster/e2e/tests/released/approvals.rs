//! A relay's directory with calls that wait for an approval, a running session, and queued content.
//! `cluster/kit/releases/record-approvals.sh` made the archives.

use std::{fs, time::Duration};

use proofline_cluster::{PlannedRelay, RelaySettings};
use proofline_kit::{Kit, Relay, eventually, prelude::*};
use proofline_util::clock;
use serde_json::{Value, json};

use crate::Version;

/// A minute after the recording began, in the year 2100.
const RECORDED: Duration = Duration::from_secs(4_102_444_860);

fn open(version: Version) -> Kit {
    let ahead = RECORDED.saturating_sub(clock::system_since_epoch());
    Kit::open_ahead(&version.recording("approvals"), ahead)
}

fn start_relay(kit: &Kit) -> Relay {
    let settings = RelaySettings {
        lines: "tools = ['claude-code']\ncontent = 'all'",
        ..RelaySettings::default()
    };
    Relay::start(PlannedRelay::configure(kit.plan(), settings).unwrap())
}

async fn ask(relay: &Relay, mut request: Value) -> Value {
    request["timeout_ms"] = 30_000.into();
    relay.call("POST", "/v1/ask", &request).await.1
}

for_each_release!(async approvals_cover_calls_from_before_the_upgrade, since 0.2);
async fn approvals_cover_calls_from_before_the_upgrade(version: Version) {
    let kit = open(version);
    let relay = start_relay(&kit);

    let pending = kit.json_for_tenant(&["approval", "list"])["approvals"].take();
    assert_eq!(pending.as_array().unwrap().len(), 3, "{pending}");
    for request in pending.as_array().unwrap() {
        kit.approve(&json!({ "index": request["intent_index"] }));
    }

    let arguments = json!({ "command": "npm publish --tag quince" });
    for (id, session) in [("same", "upgraded"), ("second", "renamed")] {
        let request =
            json!({ "id": id, "session": session, "tool": "Bash", "arguments": arguments });
        assert_eq!(ask(&relay, request).await["verdict"], "allow", "{session}");
    }

    let hook = json!({
        "hook_event_name": "PreToolUse", "session_id": "hooked", "tool_use_id": "2",
        "tool_name": "Bash", "tool_input": arguments,
    });
    let answer = relay.call("POST", "/v1/hooks/claude-code", &hook).await;
    assert_eq!(answer, (200, json!({})));
}

for_each_release!(async running_session_keeps_its_name, since 0.2);
async fn running_session_keeps_its_name(version: Version) {
    let kit = open(version);
    let last_session = || {
        let mut events = kit.events().into_iter().rev();
        let is_intent = |event: &proofline_proto::v1::Event| {
            matches!(
                event.body,
                Some(proofline_proto::v1::event::Body::ActionIntent(_))
            )
        };
        events.find(is_intent).unwrap().session.unwrap().session_id
    };
    let before = last_session();

    let request = json!({ "session": "kim@acme.example", "tool": "Read", "arguments": { "file_path": "/srv/a" } });
    assert_eq!(ask(&start_relay(&kit), request).await["go"], true);
    assert_eq!(last_session(), before);
}

for_each_release!(async queued_content_arrives_and_leaves_no_cleartext, since 0.2);
async fn queued_content_arrives_and_leaves_no_cleartext(version: Version) {
    let kit = open(version);
    let store = kit.plan().root.join("relay/data/acme/records.redb");

    // Release 0.3.0 encrypts content, but keeps the operands of a command in its resources.
    let secret = if version == Version::V0_2 {
        "quince"
    } else {
        "a quince"
    };
    let has_cleartext = || String::from_utf8_lossy(&fs::read(&store).unwrap()).contains(secret);
    assert_eq!(has_cleartext(), version == Version::V0_2);

    let _relay = start_relay(&kit);
    assert!(!has_cleartext() && !store.with_extension("old").exists());
    eventually("the queued content arrives", async || {
        kit.session("late").to_string().contains("Peel a quince")
    })
    .await;
}
