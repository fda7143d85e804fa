//! Signed commands in files, and a genesis from public keys.

use std::fs;

use proofline_cluster::{Plan, Tls};
use proofline_kit::{Kit, expect, prelude::*, program, told};
use proofline_proto::v1;
use prost::Message as _;

#[test]
fn signing_needs_consent_and_matching_ledger() {
    let kit = Kit::start();
    let begin = "cluster node retire 1 --reason trial --signer alice=keys/alice.key.pem --sign-to retire.command";
    expect(&kit.typed("admin", begin), 0, "");
    let before = fs::read(kit.path("retire.command")).unwrap();

    // No terminal, and no --yes.
    let unasked = kit.output(program("proofline").args([
        "access",
        "command",
        "sign",
        "retire.command",
        "--signer",
        &kit.signer("bob"),
    ]));
    assert!(
        !unasked.status.success() && fs::read(kit.path("retire.command")).unwrap() == before,
        "{}",
        told(&unasked)
    );

    let profile = fs::read_to_string(kit.plan().profile("admin")).unwrap();
    fs::write(
        kit.plan().profile("elsewhere"),
        profile.replace("proofline.local/agents", "elsewhere.example/agents"),
    )
    .unwrap();
    let refused = kit.typed("elsewhere", "access command submit retire.command");
    assert!(
        !refused.status.success() && told(&refused).contains("elsewhere.example"),
        "{}",
        told(&refused)
    );
}

#[test]
fn genesis_from_public_keys_matches_cluster() {
    let root = tempfile::tempdir().unwrap();
    let plan = Plan::create(&root.path().join("cluster"), 3, Tls::Mutual).unwrap();
    plan.begin_under(proofline_ledger::limits::APPLY_VERSION_FINAL)
        .unwrap();
    let founded = fs::read(plan.root.join("genesis.bin")).unwrap();
    let [file, out, policy] =
        ["genesis.toml", "made.bin", "made.policy"].map(|name| root.path().join(name));
    fs::write(
        &file,
        written(&v1::Genesis::decode(founded.as_slice()).unwrap()),
    )
    .unwrap();
    expect(
        &program("proofline")
            .args(["cluster", "genesis", "create"])
            .arg(&file)
            .arg("--out")
            .arg(&out)
            .arg("--policy")
            .arg(&policy)
            .output()
            .unwrap(),
        0,
        "",
    );
    assert_eq!(fs::read(&out).unwrap(), founded);
    assert_eq!(fs::read(&policy).unwrap(), fs::read(plan.policy()).unwrap());
    expect(
        &program("proofline")
            .args(["cluster", "genesis", "show"])
            .arg(&out)
            .output()
            .unwrap(),
        0,
        "proofline.local/node-3",
    );
}

/// The plan that a person would have written for this genesis.
fn written(genesis: &v1::Genesis) -> String {
    let mut plan = format!(
        "origin = {:?}\nlog_public_key = \"{}\"\n",
        genesis.origin,
        hex::encode(&genesis.log_public_key)
    );
    for operator in &genesis.operators {
        let roles: Vec<String> = operator
            .roles()
            .map(|role| short(role.as_str_name(), "OPERATOR_ROLE_"))
            .collect();
        let key = hex::encode(&operator.public_key);
        plan += &format!(
            "[[operators]]\nid = {:?}\npublic_key = \"{key}\"\nroles = {roles:?}\n",
            operator.operator_id
        );
        plan += &format!("subject = {:?}\n", operator.subject);
    }
    for node in &genesis.nodes {
        plan += &format!(
            "[[nodes]]\nid = {}\nname = {:?}\npublic_key = \"{}\"\n",
            node.node_id,
            node.name,
            hex::encode(&node.public_key)
        );
    }
    for grant in &genesis.grants {
        let role = short(grant.role().as_str_name(), "ROLE_");
        plan += &format!(
            "[[grants]]\nspiffe_id = {:?}\nrole = {role:?}\ntenant = {:?}\n",
            grant.spiffe_id, grant.tenant_id
        );
    }
    plan
}

fn short(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).to_ascii_lowercase()
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_says_what_it_could_not_check() {
    let kit = Kit::start();
    kit.plan().add_client("courier").unwrap();
    kit.grant("courier", v1::Role::Operator, "*").await;

    // That role submits commands, and reads no session.
    let line = "contain suspend typo --tenant acme --reason x --signer rita=keys/rita.key.pem";
    let contained = kit.typed("courier", line);
    for unknown in ["this id stops what you mean", "work that it handed on"] {
        expect(&contained, 4, &format!("could not check whether {unknown}"));
    }
}
