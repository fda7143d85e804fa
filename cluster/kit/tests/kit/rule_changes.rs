//! Whoever signs an activation sees what it removes.

use std::{fs, process::Command};

use proofline_kit::{Kit, REGISTRARS, expect, inputs::RULES, prelude::*, program};
use serde_json::{Value, json};

const MINE: &str = r#"@id("mine") @containment("deny") @severity("low")
forbid(principal, action in Action::"intent", resource) when { context.tool == "mine" };"#;

/// Has three rules and the map `shop` in force.
fn guarded() -> Kit {
    let kit = Kit::start();
    kit.write("mine.cedar", MINE);
    let map = kit.write("shop.toml", "[tool.refund]\ntier = \"write\"\n");
    kit.activate(&[&kit.write("rules.cedar", RULES), "--tools", &map]);
    kit
}

fn changes(kit: &Kit, arguments: &[&str]) -> Value {
    kit.sign_as_registrars(&[&["rules", "activate", "--yes", "--reason", "x"], arguments].concat())
        ["changes"]
        .take()
}

fn is_in_force(kit: &Kit, name: &str) -> bool {
    kit.text(&["rules", "show"]).contains(name)
}

#[test]
fn script_replaces_the_set_and_is_told_what_went() {
    let kit = guarded();
    let changes = changes(&kit, &[&kit.path("mine.cedar"), "--no-tools"]);

    assert_eq!(
        changes["rules"],
        json!({ "added": ["mine"], "changed": [], "removed": ["no-drop", "payroll", "refunds"] })
    );
    assert_eq!(changes["tool_maps"]["removed"], json!(["shop"]));
    assert!(!is_in_force(&kit, "no-drop"));
}

#[test]
fn adding_keeps_the_rest_and_replaces_by_name() {
    let kit = guarded();
    let map = kit.write("bank.toml", "[tool.pay]\ntier = \"write\"\n");
    let add = || changes(&kit, &[&kit.path("mine.cedar"), "--add", "--tools", &map]);
    let only = |kind: &str, name: &str| {
        let mut names = json!({ "added": [], "changed": [], "removed": [] });
        names[kind] = json!([name]);
        names
    };
    assert_eq!(
        add(),
        json!({ "rules": only("added", "mine"), "tool_maps": only("added", "bank"), "weakened": [], "exceptions_added": [], "exceptions_dropped": [] })
    );

    kit.end_log();
    kit.write("mine.cedar", &MINE.replace("deny", "require_approval"));
    kit.write("bank.toml", "[tool.pay]\ntier = \"read\"\n");
    assert_eq!(
        add(),
        json!({ "rules": only("changed", "mine"), "tool_maps": only("changed", "bank"), "weakened": ["mine"], "exceptions_added": [], "exceptions_dropped": [] })
    );

    for name in ["no-drop", "payroll", "refunds", "mine", "shop", "bank"] {
        assert!(is_in_force(&kit, name), "{name}");
    }
}

#[test]
fn added_maps_may_share_files_with_those_in_force() {
    let kit = Kit::start();
    let mine = kit.write("mine.cedar", MINE);
    kit.activate(&[&mine, "--tools", "claude-code"]);

    let changes = changes(&kit, &[&mine, "--add", "--tools", "codex"]);
    assert_eq!(
        changes["tool_maps"],
        json!({ "added": ["codex"], "changed": [], "removed": [] })
    );
    assert!(is_in_force(&kit, "claude-code") && is_in_force(&kit, "codex"));
}

#[test]
fn observing_never_costs_enforcement() {
    let kit = guarded();
    let line = format!("rules activate mine.cedar --observe --reason x {REGISTRARS}");
    expect(&kit.typed("admin", &line), 1, "no-drop, payroll, refunds");
    expect(
        &kit.typed("admin", &format!("{line} --add --no-tools")),
        1,
        "removed: shop",
    );
    assert!(!is_in_force(&kit, "mine"));

    let changes = changes(&kit, &[&kit.path("mine.cedar"), "--add", "--observe"]);
    assert_eq!(changes["weakened"], json!([]));
    assert_eq!(changes["rules"]["added"], json!(["mine"]));
}

#[test]
fn second_signer_sees_the_removal_or_that_it_is_unchecked() {
    let mut kit = guarded();
    let first =
        "rules activate mine.cedar --yes --reason x --signer alice=keys/alice.key.pem --sign-to a";
    expect(&kit.typed("admin", first), 0, "no-drop, payroll, refunds");
    fs::copy(kit.path("a"), kit.path("b")).unwrap();

    let second = |file| format!("access command sign {file} --signer bob=keys/bob.key.pem --yes");
    expect(
        &kit.typed("admin", "access command show a"),
        0,
        "no-drop, payroll, refunds",
    );
    expect(
        &kit.typed("admin", &second("a")),
        0,
        "no-drop, payroll, refunds",
    );

    kit.stop_node();
    expect(
        &kit.typed("admin", &second("b --timeout 1")),
        0,
        "could not be checked",
    );
}

#[test]
fn script_gives_up_nothing_without_yes() {
    let kit = guarded();
    kit.write("shop.toml", "[tool.other]\nverb = 'tool_call'");
    for options in [
        "mine.cedar",
        "--remove no-drop",
        "mine.cedar --add --no-tools",
        "mine.cedar --add --tools shop.toml",
    ] {
        let line = format!("rules activate {options} --reason x {REGISTRARS}");
        expect(&kit.typed("admin", &line), 1, "give --add");
    }
    assert!(is_in_force(&kit, "no-drop") && !is_in_force(&kit, "mine"));
}

#[test]
fn terminal_asks_before_enforcement_is_lost() {
    let kit = guarded();
    let line = format!(
        "'{}' --profile clients/admin.toml rules activate mine.cedar --reason x {REGISTRARS}",
        program("proofline").get_program().display()
    );

    for (answer, exit_code) in [("\n", 1), ("yes\n", 0)] {
        let typed = fs::File::open(kit.write("typed", answer)).unwrap();
        let mut terminal = Command::new("script");
        terminal.args(["--quiet", "--return", "--command", &line, "/dev/null"]);

        expect(
            &kit.output(terminal.stdin(typed)),
            exit_code,
            "Give up that protection?",
        );
        assert_eq!(is_in_force(&kit, "no-drop"), exit_code != 0);
    }
}
