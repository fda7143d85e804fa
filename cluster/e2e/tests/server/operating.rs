//! Operating a cluster with `proofline`: idempotent commands, addressing one node, and the trust
//! policy after a membership change.

use std::fs;

use proofline_client::{Signatory, read_key};
use proofline_cluster::Tls;
use proofline_kit::{World, expect, prelude::*, told};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::Policy;
use prost::Message as _;
use tonic::Code;

const DONE: i32 = 0;
const FAILED: i32 = 1;
const DENIED: i32 = 6;

/// A caller that may submit commands but not read.
async fn clerk(world: &World) {
    world.plan().add_client("clerk").unwrap();
    world.grant("clerk", v1::Role::Operator, "*").await;
}

#[tokio::test]
async fn resubmitted_command_is_proven_without_role() {
    let world = World::start(3, Tls::Mutual).await;
    clerk(&world).await;
    let signer = world.signer("alice");
    let grant = [
        "access",
        "role",
        "grant",
        "spiffe://a.example/b",
        "auditor",
        "--tenant",
        "acme",
        "--signer",
        &signer,
        "--sign-to",
        "grant.command",
    ];
    expect(
        &world.run("clerk", &grant),
        DONE,
        "next: proofline access command submit",
    );
    let first = world.run("clerk", &["access", "command", "submit", "grant.command"]);
    expect(&first, DONE, "proven in the tree");
    let text = told(&first);
    let committed = text.split(", proven").next().unwrap();
    for place in 0..3 {
        let node = world.node(place).client.to_string();
        let again = world.run(
            "clerk",
            &[
                "--node",
                &node,
                "access",
                "command",
                "submit",
                "grant.command",
            ],
        );
        expect(&again, DONE, committed);
    }
    let index = committed.rsplit(' ').next().unwrap();
    expect(
        &world.run("clerk", &["log", "show", index]),
        DENIED,
        "LACKS_ROLE",
    );
}

/// Another command of Alice's, which could be taken for this one.
fn under_the_nonce_of(
    world: &World,
    command: &v1::SignedCommand,
    action: Action,
) -> v1::SignedCommand {
    let action = v1::Command {
        action: Some(action),
    }
    .encode_to_vec();
    let mut other = v1::SignedCommand {
        command: action,
        signatures: Vec::new(),
        ..command.clone()
    };
    let key = read_key(&world.plan().operator_key("alice")).unwrap();
    Signatory {
        operator_id: "alice".to_owned(),
        key,
    }
    .sign(&mut other)
    .unwrap();
    other
}

#[tokio::test]
async fn retry_gets_its_entry_reused_nonce_does_not() {
    let world = World::start(3, Tls::Mutual).await;
    let register = |agent: &str| {
        Action::RegisterAgent(v1::RegisterAgent {
            tenant_id: "acme".to_owned(),
            agent_id: agent.to_owned(),
            business_owner: "finance".to_owned(),
            ..Default::default()
        })
    };
    let command = world.signed(&["alice"], register("billing-01"));
    let submit = |place: usize, command: &v1::SignedCommand| {
        let request = v1::SubmitCommandRequest {
            command: Some(command.clone()),
        };
        let mut control = world.control(place, "admin");
        async move { control.submit_command(request).await }
    };
    let first = submit(0, &command).await.unwrap().into_inner();
    assert!(!first.entry.is_empty());
    for place in 0..3 {
        assert_eq!(
            submit(place, &command).await.unwrap().into_inner(),
            first,
            "node {place}"
        );
    }
    let other = under_the_nonce_of(&world, &command, register("billing-02"));
    let refused = submit(1, &other).await.unwrap_err();
    assert_eq!(refused.code(), Code::AlreadyExists, "{refused:?}");
}

#[tokio::test]
async fn policy_follows_registered_nodes() {
    let mut world = World::start(3, Tls::Mutual).await;
    clerk(&world).await;
    let (_, key) = world.cluster.add_node().unwrap();
    let retire = v1::RetireNode {
        node_id: 3,
        reason: "disk lost".to_owned(),
    };
    world
        .command(&["alice", "bob"], Action::RetireNode(retire))
        .await
        .unwrap();
    let index = world
        .command(
            &["alice", "bob"],
            Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
        )
        .await
        .unwrap();
    world.published(0, index + 1).await;

    let order = ["cluster", "trust-policy", "--out", "now.policy"];
    expect(&world.run("clerk", &order), DENIED, "LACKS_ROLE");
    expect(
        &world.run("auditor", &order),
        DONE,
        "proofline.local/node-1 proofline.local/node-2 proofline.local/node-4",
    );
    let text = fs::read_to_string(world.plan().root.join("now.policy")).unwrap();
    let (current, former) = text.split_once('#').unwrap();
    assert!(
        current.contains("group nodes 2 ")
            && !current.contains("node-3")
            && former.contains("node-3"),
        "{text}"
    );
    expect(&world.run("auditor", &order), FAILED, "now.policy");

    let node = world.node(1).client.to_string();
    expect(
        &world.run(
            "auditor",
            &[
                "evidence",
                "checkpoint",
                "--node",
                &node,
                "--out",
                "now.checkpoint",
            ],
        ),
        DONE,
        "cosigned by",
    );
    let note = fs::read(world.plan().root.join("now.checkpoint")).unwrap();
    Policy::parse(text.as_bytes())
        .unwrap()
        .verify_checkpoint(&note)
        .unwrap();
    expect(
        &world.run("auditor", &["evidence", "checkpoint", "--node", "node-9"]),
        FAILED,
        "0 endpoints of",
    );
}

#[tokio::test]
async fn cli_remembers_the_last_responding_node() {
    let mut world = World::start(3, Tls::Off).await;
    let remembered = world.plan().profile("admin").with_extension("node");
    expect(
        &world.run("admin", &["access", "role", "list"]),
        DONE,
        "IDENTITY",
    );
    assert!(!remembered.exists(), "the first one answered");
    world.cluster.kill(0).unwrap();
    world.cluster.ready(1).await.unwrap();
    expect(
        &world.run("admin", &["access", "role", "list"]),
        DONE,
        "IDENTITY",
    );
    let second = fs::read_to_string(&remembered).unwrap();
    assert!(
        second.ends_with(&world.node(1).client.to_string()),
        "{second}"
    );
}
