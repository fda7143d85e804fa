//! A relay denies agents its own files, and no folder that only has a similar name.

use std::fs;

use proofline_kit::eventually;
use serde_json::json;

use super::{PROJECT, RelayFixture, shell_hook, token_file, with};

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

#[tokio::test(flavor = "multi_thread")]
async fn token_of_a_new_caller_is_denied_without_a_restart() {
    let relayed = RelayFixture::for_coding();
    let token = token_file(&relayed.kit, "newcomer-0123456789abcdef");
    let mut sessions = 0..;
    let mut read_token = async || {
        let session = json!({ "session_id": format!("s-{}", sessions.next().unwrap()) });
        let hook = with(shell_hook("read", &format!("cat {token}")), &session);
        relayed.hook(&hook).await.0
    };
    assert_eq!(read_token().await, "allow");

    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    let caller = format!(
        "\n[[caller]]\nname = 'newcomer'\ntenant = 'acme'\ntoken_file = '{token}'\n\
         agents = ['a']\nsubjects = ['s']\n"
    );
    fs::write(&relayed.relay.config, config + &caller).unwrap();
    eventually("the token is denied", async || read_token().await == "deny").await;
}
