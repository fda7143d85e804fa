//! A relay denies agents its own files, and no folder that only has a similar name.

use serde_json::json;

use super::{PROJECT, RelayFixture, shell_hook, with};

#[tokio::test(flavor = "multi_thread")]
async fn only_the_real_directory_is_denied() {
    let relayed = RelayFixture::for_coding();
    let own = relayed.relay.config.parent().unwrap().display().to_string();
    let similar = format!("{PROJECT}/packages/relay");

    for (number, (path, expected)) in [
        (format!("{similar}/data/schema.json"), "allow"),
        (format!("{similar}/data/acme/content/1"), "allow"),
        (format!("{PROJECT}/tests/server.key.pem"), "ask"),
        (format!("{own}/data"), "deny"),
        (format!("{own}/data/acme/content/1"), "deny"),
        (format!("{own}/token"), "deny"),
    ]
    .into_iter()
    .enumerate()
    {
        let session = json!({ "session_id": format!("s-{number}") });
        let shell = with(shell_hook("shell", &format!("cat {path}")), &session);
        let read = json!({ "tool_name": "Read", "tool_use_id": "read", "tool_input": { "file_path": path } });

        for hook in [with(shell.clone(), &read), shell] {
            let (decision, reason) = relayed.hook(&hook).await;
            assert_eq!(decision, expected, "{path}: {reason}");
            assert_eq!(
                reason.contains("code-credentials"),
                expected == "deny",
                "{path}: {reason}"
            );
        }
    }
}
