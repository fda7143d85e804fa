//! The command line refuses or names mistakes in rules, maps and purposes.

use proofline_cluster::RelaySettings;
use proofline_kit::{Kit, REGISTRARS, expect, inputs::RULES, prelude::*, told};
use proofline_ledger::{BundleFile, ENGINE, pack_bundle};
use proofline_proto::v1::{self, command::Action};
use serde_json::{Value, json};

const WITHOUT_UNITS: &str = "tool.pay.amount = { paid = 'arguments.sum', currency = 'EUR' }";

fn activate(kit: &Kit, files: &str) -> std::process::Output {
    let line = format!("rules activate {files} --yes --reason test {REGISTRARS}");
    kit.typed("admin", &line)
}

#[test]
fn map_without_units_and_rule_with_an_address_are_not_activated() {
    let kit = Kit::start();
    kit.write("rules.cedar", RULES);
    kit.write("money.toml", WITHOUT_UNITS);
    let refused = activate(&kit, "rules.cedar --tools money.toml");
    expect(&refused, 1, "minor_units = 100");

    kit.write(
        "person.cedar",
        r#"@id("not-dana") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource)
        when { context has person && context.person == "dana@acme.example" };"#,
    );
    expect(&activate(&kit, "person.cedar"), 1, "pseudonym");
    expect(&kit.typed("admin", "rules check person.cedar"), 1, "line 3");
    assert!(!format!("{:?}", kit.entries()).contains("ActivateRules"));
}

#[test]
fn explain_uses_the_given_map_and_the_tenants_exceptions() {
    let kit = Kit::start();
    kit.activate(&["coding-agents"]);
    let explain = |options: &[&str]| kit.json(&[&["rules", "explain"], options].concat());

    let merge = [
        "--tool=Bash",
        r#"--arguments={"command":"gh pr merge 7"}"#,
        "--tenant",
    ];
    let goes_in = |tenant| explain(&[&merge[..], &[tenant]].concat())["go"] == true;
    assert!(!goes_in("acme"), "the pack has brought its map");
    kit.activate(&["--except", "gh pr merge", "--tenant", "acme", "--days", "1"]);
    assert!(goes_in("acme") && !goes_in("other"));

    let map = |uri: &str| {
        let text = format!("tool.pay.resource = [{{ uri = '{uri}' }}]");
        kit.write("shop.toml", &text)
    };
    kit.activate(&["coding-agents", "--add", "--tools", &map("bank:old")]);
    let edited = explain(&["--tool=pay", "--tools", &map("bank:new")]).to_string();
    assert!(
        edited.contains("bank:new") && !edited.contains("bank:old"),
        "{edited}"
    );
}

#[test]
fn check_names_exceptions_that_cannot_match() {
    let kit = Kit::start();
    kit.activate(&["coding-agents"]);
    let terms = ["--except", "gh pr merge", "--tenant", "acme", "--days", "1"];
    kit.activate(&[&terms[..], &["--repository", "git.example/acme/shop"]].concat());
    let text = kit.text(&["rules", "show", "--text"]);
    let check = |text: &str| {
        kit.write("edited.cedar", text);
        told(&kit.typed("admin", "rules check edited.cedar"))
    };

    assert!(!check(&text).contains("never matches"));
    let as_url = text.replace("git.example/acme/shop", "https://git.example/acme/shop.git");
    assert!(check(&as_url).contains("never matches: write the repository"));

    let (start, rest) = text.split_once("@expires(\"").unwrap();
    let expired = format!("{start}@expires(\"2020{}", rest.get(4..).unwrap());
    assert!(!check(&text).contains("has expired") && check(&expired).contains("has expired"));

    kit.write("endless.cedar", &expired.replace("(\"2020", "(\"2400"));
    expect(
        &activate(&kit, "endless.cedar --add"),
        1,
        "more than 366 days",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn first_purpose_names_those_that_it_stops() {
    let kit = Kit::start();
    kit.activate(&["proofline"]);
    let relay = kit.add_relay(RelaySettings::default());
    let ask = async |purpose: &str| {
        let request = json!({ "session": purpose, "tool": "lookup", "purpose": purpose });
        relay.run(request, &Value::Null).await
    };
    assert_eq!(ask("billing").await["go"], true);

    let line = format!(
        "agent purpose declare support --tenant acme --signer {}",
        kit.signer("alice")
    );
    expect(
        &kit.typed("admin", &line),
        0,
        "stops billing, which 1 session",
    );
    let denied = ask("billing").await;
    assert_eq!(
        denied["why"][0]["rule"], "ASI01-purpose-unknown",
        "{denied}"
    );
    assert_eq!(ask("support").await["go"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_names_maps_without_units_and_collectors_without_maps() {
    let kit = Kit::with_apply_version(6);
    let files = [
        ("money.toml", vec!["money".to_owned()], WITHOUT_UNITS),
        ("rules.cedar", Vec::new(), RULES),
    ];
    let files = files.map(|(name, tool_maps, text)| BundleFile {
        name: name.to_owned(),
        tool_maps,
        text: text.to_owned(),
    });
    let activation = Action::ActivateRules(v1::ActivateRules {
        bundle: Some(pack_bundle(&files).unwrap()),
        engine: ENGINE.to_owned(),
        simulation_digest: vec![5; 32],
        reason: "an earlier release".to_owned(),
        ..Default::default()
    });
    kit.command(&["alice", "bob"], activation).await.unwrap();
    kit.collector("gateway").await;

    let warnings = kit.upgrade();
    for expected in [
        "unreadable by the tool map money.toml",
        "map-exemption gateway on",
    ] {
        assert!(warnings.contains(expected), "{warnings}");
    }
}

/// Registers a collector, and returns a function that has it run `true` as a call.
fn proposer(kit: &Kit) -> impl Fn(&str) -> std::process::Output {
    let key = kit.path("command.key");
    kit.json(&["access", "keys", "generate", &key]);
    let register = format!(
        "access collector register command --key {key} --spiffe-id spiffe://proofline.local/admin \
         --vantage self-reported"
    );
    kit.sign("alice", &Vec::from_iter(register.split(' ')));

    move |call| {
        let line = format!(
            "event propose --collector command --key {key} --tenant acme --session s --agent a \
             --person p {call} -- true"
        );
        kit.typed("admin", &line)
    }
}

#[test]
fn upgrade_names_the_rules_that_fail_to_evaluate() {
    let kit = Kit::with_apply_version(6);
    kit.activate(&[&kit.write(
        "rules.cedar",
        r#"@id("overflows") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource)
        when { context.session_calls * 9223372036854775807 * 2 > 0 };"#,
    )]);
    expect(&proposer(&kit)("--tool pay"), 0, "");

    let warnings = kit.upgrade();
    assert!(
        warnings.contains("rule overflows has failed to evaluate on 1 "),
        "{warnings}"
    );
}

#[test]
fn proposed_read_keeps_its_share_of_a_limit_after_it_succeeds() {
    let kit = Kit::start();
    let rules = kit.write(
        "rules.cedar",
        r#"@id("reads") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource)
        when { context.person_records_day > 100 };"#,
    );
    let map = "tool.list = { records = 'result.rows', requested_records = 'arguments.limit' }";
    kit.activate(&[&rules, "--tools", &kit.write("crm.toml", map)]);

    let propose = proposer(&kit);
    let read = r#"--tool list --arguments {"limit":60}"#;
    expect(&propose(read), 0, "");
    expect(&propose(read), 6, "denied by reads");
}
