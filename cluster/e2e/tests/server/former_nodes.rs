//! A reader who was away while every node was replaced.

use std::fs;

use ed25519_dalek::{Signer as _, SigningKey};
use proofline_client::read_key;
use proofline_cluster::{TENANT, Tls};
use proofline_kit::{World, expect, prelude::*};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::{
    Checkpoint, KeyName, LogHash, NoteSignature, Policy, SignatureType, SignedNote, TreeHash as _,
    TreeSize, VerifierKey, cosignature_signed_bytes,
};

use crate::governing::change_membership;

const DONE: i32 = 0;
const FAILED: i32 = 1;
const UNDECIDED: i32 = 4;

/// Replaces a live node, in the order of the manual.
pub(crate) async fn replace(world: &mut World, place: usize) {
    let (node, key) = world.cluster.add_node().unwrap();
    let (new, node_id) = (world.plan().nodes.len() - 1, world.node(place).node_id);
    // Profiles learn the new address.
    world
        .plan()
        .add_client("admin")
        .and_then(|_| world.plan().add_client("auditor"))
        .unwrap();
    world
        .command(
            &["alice", "bob"],
            Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
        )
        .await
        .unwrap();
    world.cluster.start(new).unwrap();
    world.cluster.alive(new).await.unwrap();
    let (peer, client) = (node.peer.to_string(), node.client.to_string());
    change_membership(
        world,
        &[
            "add",
            &node.node_id.to_string(),
            "--peer-address",
            &peer,
            "--client-address",
            &client,
        ],
    );
    change_membership(world, &["remove", &node_id.to_string()]);
    world.cluster.kill(place).unwrap();
    let retire = Action::RetireNode(v1::RetireNode {
        node_id,
        reason: "replaced".to_owned(),
    });
    world
        .published(
            new,
            world.command(&["alice", "bob"], retire).await.unwrap() + 1,
        )
        .await;
}

/// Signatures by an attacker with the log key and the keys of two founding nodes.
pub(crate) fn forge(world: &World, first: &Policy, size: TreeSize) -> String {
    let key =
        |name: &str| read_key(&world.plan().root.join(format!("keys/{name}.key.pem"))).unwrap();
    let log = &first.logs()[0].key;
    let text = Checkpoint {
        origin: log.name().clone(),
        size,
        root: LogHash::leaf(b"another past"),
    }
    .note_text();
    let mut lines = vec![NoteSignature::by_log(
        log,
        &key("log").sign(text.as_bytes()).to_bytes(),
    )];
    for ((_, node), name) in first.witnesses().zip(["node-1", "node-2"]) {
        lines.push(NoteSignature::by_cosigner(
            &node.key,
            1,
            &key(name)
                .sign(&cosignature_signed_bytes(1, &text))
                .to_bytes(),
        ));
    }
    SignedNote::new(text, lines).unwrap().encode()
}

#[tokio::test]
async fn oldest_checkpoint_outlives_all_nodes() {
    let mut world = World::start(3, Tls::Mutual).await;
    let root = world.plan().root.clone();
    let first = Policy::parse(&fs::read(world.plan().policy()).unwrap()).unwrap();
    let export = format!("evidence export --session s --tenant {TENANT} --out");
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    expect(
        &world.typed(
            "auditor",
            "evidence checkpoint --held away.json --out oldest.checkpoint",
        ),
        DONE,
        "",
    );
    expect(
        &world.typed("auditor", &format!("{export} old.evidence.zip")),
        DONE,
        "",
    );
    world
        .published(0, world.append_through(&mut gateway, &[0, 1, 2]).await + 1)
        .await;
    for place in 0..3 {
        replace(&mut world, place).await;
    }
    let auditor = |line: &str| world.typed("auditor", line);
    expect(
        &auditor("evidence checkpoint"),
        DONE,
        "this profile now trusts proofline.local/node-4",
    );
    fs::write(world.plan().policy(), first.encode()).unwrap();

    // The first policy alone is enough: the new nodes kept the last checkpoint of the first ones.
    expect(
        &auditor("cluster trust-policy --held none.json --out new.policy"),
        DONE,
        "later changes of nodes by the registrars' signatures",
    );
    fs::copy(root.join("new.policy"), world.plan().policy()).unwrap();
    expect(
        &auditor("evidence checkpoint --held away.json --out newest.checkpoint"),
        DONE,
        "extends the held checkpoint",
    );
    expect(
        &auditor(&format!(
            "{export} new.evidence.zip --consistent-with oldest.checkpoint"
        )),
        DONE,
        "",
    );
    expect(
        &auditor("evidence verify new.evidence.zip --consistent-with oldest.checkpoint"),
        DONE,
        "one log with the held checkpoint",
    );

    expect(
        &auditor("evidence verify old.evidence.zip"),
        UNDECIDED,
        "former nodes cosigned",
    );
    expect(
        &auditor("cluster trust-policy --out proving.policy --for new.policy"),
        FAILED,
        "neither a checkpoint nor",
    );
    expect(
        &auditor(
            "cluster trust-policy --out proving.policy --for old.evidence.zip oldest.checkpoint",
        ),
        DONE,
        "",
    );
    fs::copy(root.join("proving.policy"), world.plan().policy()).unwrap();
    // The next policy keeps the proofs.
    expect(&auditor("cluster trust-policy --out next.policy"), DONE, "");
    expect(
        &auditor("evidence verify old.evidence.zip --policy next.policy"),
        DONE,
        "former nodes cosigned",
    );

    for true_one in ["oldest.checkpoint", "newest.checkpoint"] {
        let forged = forge(
            &world,
            &first,
            Checkpoint::parse_note(&fs::read(root.join(true_one)).unwrap())
                .unwrap()
                .size,
        );
        first
            .verify_checkpoint(forged.as_bytes())
            .expect("the first policy believes it");
        fs::write(root.join("forged.checkpoint"), forged).unwrap();
        expect(
            &auditor("evidence verify new.evidence.zip --consistent-with forged.checkpoint"),
            UNDECIDED,
            "the other checkpoint",
        );
        expect(
            &auditor("cluster trust-policy --out forged.policy --for forged.checkpoint"),
            UNDECIDED,
            "does not begin with",
        );
    }
}

#[tokio::test]
async fn node_of_an_ended_log_is_no_external_witness() {
    let mut world = World::start(3, Tls::Mutual).await;
    let first = fs::read_to_string(world.plan().policy()).unwrap();
    replace(&mut world, 2).await;
    world.end_log();

    let key = SigningKey::from_bytes(&[2; 32]).verifying_key();
    let name = KeyName::parse("witness.example/w1").unwrap();
    let key = VerifierKey::new(name, SignatureType::CosignatureV1, key.as_bytes()).unwrap();
    let with_witness = first.replacen("witness ", &format!("witness w1 {key}\nwitness "), 1);

    for (policy, exit_code, said) in [
        (with_witness, FAILED, "no longer require w1:"),
        (first, DONE, ""),
    ] {
        fs::write(world.plan().policy(), policy).unwrap();
        let installed = world.typed("auditor", "cluster trust-policy --install");
        expect(&installed, exit_code, said);
    }
}
