//! An approved push sends the commits that were approved.

use proofline_kit::{prelude::*, program, told};
use serde_json::{Value, json};

use super::{RelayFixture, shell_hook, with};

#[tokio::test(flavor = "multi_thread")]
async fn approval_of_a_push_ends_with_the_next_commit() {
    let relayed = RelayFixture::for_coding();
    let kit = &relayed.kit;
    let root = kit.path("shop");
    let git = |line: &str| {
        let mut git = std::process::Command::new("git");
        git.args(["-c", "user.name=Dana", "-c", "user.email=dana@acme.example"]);
        let ran = kit.output(git.args(line.split(' ')));
        assert!(ran.status.success(), "{ran:?}");
        String::from_utf8(ran.stdout).unwrap().trim().to_owned()
    };
    let commit = || {
        git("-C shop commit --allow-empty --no-gpg-sign -m work");
        git("-C shop rev-parse HEAD")
    };
    let mut calls = 0..;
    let mut is_held = |command: &str| {
        let hook = shell_hook(&calls.next().unwrap().to_string(), command);
        let input = kit.write(
            "hook.json",
            &with(hook, &json!({ "cwd": root })).to_string(),
        );
        let mut guard = program("proofline-guard");
        guard.args([
            "hook",
            "claude-code",
            "--relay",
            &format!("http://{}", relayed.address),
        ]);
        guard.arg("--token-file").arg(&relayed.token);
        guard.stdin(std::fs::File::open(input).unwrap());
        let answer = told(&kit.output(&mut guard));
        let is_held = answer.contains("needs approval");
        assert!(is_held || !answer.contains("deny"), "{answer}");
        is_held
    };
    let approve_shown = || {
        let pending: Value = kit.json_for_tenant(&["approval", "list"]);
        let request = pending["approvals"].as_array().unwrap().last().unwrap();
        let index = request["intent_index"].as_str().unwrap();
        let shown = kit.text(&["approval", "show", index, "--tenant", "acme"]);
        kit.approve(&json!({ "index": index }));
        shown
    };
    git("init -b main shop");
    let push = "git push origin main";

    let first = commit();
    assert!(is_held(push));
    assert!(approve_shown().contains(&first));

    let second = commit();
    assert!(is_held(push));
    assert!(approve_shown().contains(&second));
    assert!(!is_held(push));

    assert!(is_held(&format!("git commit -am more && {push}")));
    assert!(approve_shown().contains("not known beforehand"));
}
