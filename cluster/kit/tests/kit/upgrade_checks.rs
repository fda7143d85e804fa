//! `cluster upgrade` warns of what is left to do, and still upgrades.

use std::{fs, process::Output};

use proofline_kit::{Kit, REGISTRARS, expect, in_checkout, inputs::RULES, prelude::*, told};
use serde_json::Value;

const UPGRADE: &str = "cluster upgrade --to 6 --yes";

const VOLUME: &str = r#"@id("volume") @containment("deny") @severity("low")
forbid(principal, action in Action::"intent", resource)
when { context.session_bytes_read > 1000 || context.turn_calls > 9 };"#;

fn upgrade(kit: &Kit, options: &str) -> Output {
    kit.typed("admin", &format!("{UPGRADE} {REGISTRARS} {options}"))
}

/// Writes the pack `proofline` with one rule changed, and one under another id.
fn stale_pack(kit: &Kit) -> String {
    let shipped = fs::read_to_string(in_checkout("client/rules/proofline.cedar")).unwrap();
    let stale = shipped
        .replace("agent_tokens_hour > ", "agent_tokens_hour > 1")
        .replace("D08-loop", "mine");
    kit.write("stale.cedar", &stale)
}

#[test]
fn open_duties_warn_and_stop_nothing() {
    let kit = Kit::with_apply_version(4);
    let map = kit.write("codex.toml", "[tool.refund]\ntier = \"write\"\n");
    let volume = kit.write("volume.cedar", VOLUME);
    kit.activate(&[&stale_pack(&kit), &volume, "--tools", &map]);

    let upgraded = upgrade(&kit, "--output json");
    for warning in [
        "no backup in the last 24 hours",
        "D08-tokens",
        "D08-loop",
        "rules activate proofline --add --reason",
        "--add --tools codex",
        "`session_bytes_read` may begin to fire",
        "`turn_calls` may fire less often",
        "may not read apply version 6",
        "auditor (auditor): no call seen",
    ] {
        expect(&upgraded, 0, warning);
    }
    assert_eq!(
        told(&upgraded).matches("warning:").count(),
        6,
        "{upgraded:?}"
    );

    let document: Value = serde_json::from_slice(&upgraded.stdout).unwrap();
    assert!(document["index"].is_string(), "{document}");

    let again = told(&upgrade(&kit, ""));
    assert!(!again.contains("may not read"), "{again}");
}

#[test]
fn remedies_end_the_warnings() {
    let kit = Kit::with_apply_version(4);
    // One of these rules has an id of the pack `airline`.
    let own = kit.write("own.cedar", RULES);
    let stale = stale_pack(&kit);
    kit.activate(&[&own, &stale, "coding-agents", &format!("--observe={stale}")]);
    let signed = upgrade(&kit, "--sign-to upgrade.command");
    expect(&signed, 0, "rules activate proofline --add --observe");

    kit.activate(&["proofline", "--add", "--observe", "--tools", "codex"]);
    expect(&kit.typed("auditor", "cluster backup copy"), 0, "verified");

    let upgraded = upgrade(&kit, "--reason test");
    expect(&upgraded, 0, "not checked: the auditors' verifiers");
    assert!(!told(&upgraded).contains("warning:"), "{upgraded:?}");
}

#[test]
fn checks_that_cannot_run_say_so() {
    let mut kit = Kit::with_apply_version(4);
    kit.stop_node();

    let signed = upgrade(&kit, "--sign-to upgrade.command --timeout 1");
    expect(&signed, 0, "could not check the cluster's health");
    expect(&signed, 0, "could not check the rules and tool maps");
    expect(&signed, 0, "could not check the releases of the clients");
}
