//! A tenant has one set of pseudonym keys, whichever program comes first.

use std::{fs, path::PathBuf, process::Output};

use proofline_cluster::{PlannedRelay, RelaySettings, TENANT};
use proofline_kit::{Kit, Relay, expect, files, prelude::*, program};
use serde_json::{Value, json};

use super::RelayFixture;

const DANA: &str = "dana@acme.example";
const ALICE: &str = "--signer alice=keys/alice.key.pem";

/// Gives a profile an empty directory of tenant keys, as on a machine of its own.
fn separate_keys(kit: &Kit, name: &str) -> PathBuf {
    let keys = kit.plan().root.join(format!("{name}-keys"));
    let profile = kit.plan().profile(name);
    let text = fs::read_to_string(&profile).unwrap();
    let others = text.lines().filter(|line| !line.starts_with("tenant_keys"));
    let others = Vec::from_iter(others).join("\n");
    fs::write(&profile, format!("tenant_keys = {keys:?}\n{others}\n")).unwrap();
    keys
}

fn plan_apart(kit: &Kit, name: &str) -> (PlannedRelay, PathBuf) {
    let planned = kit.plan_relay(RelaySettings {
        name,
        ..Default::default()
    });
    (planned, separate_keys(kit, name))
}

/// Runs a relay that must not start.
fn refusal(kit: &Kit, relay: &PlannedRelay) -> Output {
    let mut relay_program = program("proofline-relay");
    kit.output(relay_program.args(["run", "--config"]).arg(&relay.config))
}

fn key_files(kit: &Kit, identity: &str) -> Vec<PathBuf> {
    let line = format!("access keys tenant --tenant {TENANT} --output json");
    let report: Value = serde_json::from_slice(&kit.typed(identity, &line).stdout).unwrap();
    let files = report["files"].as_array().unwrap().iter();
    files
        .map(|it| it["file"].as_str().unwrap().into())
        .collect()
}

fn copy_keys(kit: &Kit, from: &str, to: &str) {
    for (source, target) in key_files(kit, from).iter().zip(key_files(kit, to)) {
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(source, target).unwrap();
    }
}

fn keys(kit: &Kit, identity: &str, options: &str) -> Output {
    let line = format!("access keys tenant --tenant {TENANT} {options}");
    kit.typed(identity, &line)
}

fn trace_dana(kit: &Kit) -> Output {
    let line = format!("lineage --person {DANA} --tenant {TENANT}");
    kit.typed("admin", &line)
}

/// Serves a call of Dana, and returns the relay's warnings.
async fn serve(relay: &Relay, session: &str) -> String {
    let call = json!({ "session": session, "subject": DANA, "tool": "notes" });
    relay.run(call, &json!({})).await;
    relay.delivered().await["warnings"].to_string()
}

fn pseudonyms(kit: &Kit) -> usize {
    let initiators = kit.events().into_iter();
    let initiators = initiators.filter_map(|event| Some(event.attribution?.initiator?.subject));
    std::collections::BTreeSet::from_iter(initiators).len()
}

#[tokio::test(flavor = "multi_thread")]
async fn second_relay_creates_no_keys_and_serves_with_a_copy() {
    for version in [6, 7] {
        let settings = RelaySettings::default();
        let first = RelayFixture::beside(Kit::with_apply_version(version), settings);
        let kit = &first.kit;
        serve(&first.relay, "a").await;

        let (second, own_keys) = plan_apart(kit, "second");
        expect(&refusal(kit, &second), 1, "pseudonym.key is missing");
        assert!(!own_keys.exists() || files(&own_keys).is_empty());

        copy_keys(kit, "admin", "second");
        serve(&Relay::start(second), "b").await;
        assert_eq!(pseudonyms(kit), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_key_serves_only_once_a_registrar_has_listed_it() {
    let first = RelayFixture::without_rules("");
    let kit = &first.kit;
    serve(&first.relay, "a").await;
    let (second, _) = plan_apart(kit, "second");
    copy_keys(kit, "admin", "second");
    let own_key = key_files(kit, "second").remove(0);
    fs::write(&own_key, "ab".repeat(32)).unwrap();
    expect(&refusal(kit, &second), 1, "does not list the pseudonym key");

    let add = format!("--add {} --register {ALICE}", own_key.display());
    expect(&keys(kit, "admin", &add), 0, "a registrar");
    serve(&Relay::start(second), "b").await;
    assert_eq!(pseudonyms(kit), 2);
    expect(&trace_dana(kit), 0, "entries       4");
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_works_and_a_lacking_key_gives_4_until_it_is_retired() {
    let mut first = RelayFixture::without_rules("");
    serve(&first.relay, "a").await;
    expect(
        &keys(&first.kit, "admin", &format!("--rotate {ALICE}")),
        0,
        "",
    );
    first.restart_when_idle().await;
    serve(&first.relay, "b").await;
    let kit = &first.kit;
    assert_eq!(pseudonyms(kit), 2);
    expect(&trace_dana(kit), 0, "");

    // The older key is lost.
    let file = key_files(kit, "admin").remove(0);
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.lines().find(|it| it.len() == 64).unwrap()).unwrap();
    let listed = kit.json_for_tenant(&["access", "keys", "tenant"])["listed"].clone();
    let lost = listed[0]["fingerprint"].as_str().unwrap();

    let contain = format!(
        "contain person {DANA} --tenant {TENANT} --reason test --signer rita=keys/rita.key.pem"
    );
    let status = format!("payload status --person {DANA} --tenant {TENANT}");
    for output in [
        trace_dana(kit),
        kit.typed("admin", &contain),
        kit.typed("admin", &status),
    ] {
        expect(&output, 4, lost);
    }

    let retire = format!("--retire {lost} {ALICE}");
    expect(&keys(kit, "admin", &retire), 0, "retired");
    expect(&trace_dana(kit), 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn relay_that_has_served_starts_without_the_ledger() {
    let mut relayed = RelayFixture::without_rules("");
    serve(&relayed.relay, "a").await;
    relayed.kit.stop_node();
    relayed.relay.restart();
    relayed.kit.start_node();
    serve(&relayed.relay, "b").await;
    assert_eq!(pseudonyms(&relayed.kit), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_with_two_sets_keeps_running_and_is_told_to_merge_them() {
    let first = RelayFixture::beside(Kit::with_apply_version(6), RelaySettings::default());
    let kit = &first.kit;
    assert!(!serve(&first.relay, "a").await.contains("merge"));
    let (second, _) = plan_apart(kit, "second");
    for file in key_files(kit, "second") {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "ab".repeat(32)).unwrap();
    }

    let mut second = Relay::start(second);
    assert!(serve(&second, "b").await.contains("merge"));
    assert!(serve(&first.relay, "c").await.contains("merge"));
    expect(&trace_dana(kit), 4, "--add FILE");

    first.ask("shared", "notes").await;
    let (status, answer) = second.call("GET", "/v1/ask/shared", &Value::Null).await;
    assert!(
        status == 404 && answer.to_string().contains("cannot share calls"),
        "{answer}"
    );

    assert!(
        kit.upgrade()
            .contains("repeat the erasures and containments")
    );
    second.restart();
    serve(&second, "d").await;
    expect(&trace_dana(kit), 4, "of collector second");
}
