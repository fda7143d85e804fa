//! Readers of a ledger with several logs.

mod after_loss;

use std::fs;

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    World,
    prelude::*,
    succession::{audit, collector, events, file, policy, signer},
};
use proofline_proto::v1;
use proofline_verifier::{Checkpoint, TreeSize, TrustError};

use crate::former_nodes::{forge, replace};

const DONE: i32 = 0;
const PROVEN_WRONG: i32 = 3;
const UNDECIDED: i32 = 4;

#[tokio::test]
async fn oldest_checkpoint_works_old_keys_cannot_forge() {
    let mut world = World::start(3, Tls::Mutual).await;
    let (first, signer) = (policy(&world), signer(&world, "gateway").await);
    collector(&world, &signer)
        .append(events("s", 1))
        .await
        .unwrap();
    audit(
        &world,
        "evidence export --session s TENANT --out old.zip",
        DONE,
        "",
    );
    audit(
        &world,
        "evidence checkpoint --held away.json --out oldest.checkpoint",
        DONE,
        "",
    );
    // So that neither is the last checkpoint of the first nodes, which needs no path.
    world
        .published(
            0,
            world.grant("somebody", v1::Role::Auditor, TENANT).await + 1,
        )
        .await;
    for place in 0..2 {
        replace(&mut world, place).await;
    }
    audit(
        &world,
        "cluster trust-policy --out between.policy",
        DONE,
        "",
    );
    fs::write(world.plan().policy(), file(&world, "between.policy")).unwrap();
    world.end_log();
    world.end_log();
    collector(&world, &signer)
        .append(events("s", 2))
        .await
        .unwrap();
    audit(
        &world,
        "evidence export --session s TENANT --out new.zip --consistent-with oldest.checkpoint",
        DONE,
        "log 2: 1 of",
    );

    // The first policy knows neither the nodes that ended the first log nor the logs after it.
    fs::write(world.plan().policy(), first.encode()).unwrap();
    audit(
        &world,
        "evidence checkpoint --held away.json",
        DONE,
        "cosigned by  proofline.local/node-3 proofline.local/node-4",
    );
    fs::write(world.plan().policy(), first.encode()).unwrap();
    audit(
        &world,
        "cluster trust-policy --held none.json --out new.policy",
        DONE,
        "later changes of nodes and logs by the registrars",
    );
    let text = String::from_utf8(file(&world, "new.policy")).unwrap();
    let seen_by_others: Vec<_> = text
        .lines()
        .filter(|line| line.starts_with("log "))
        .collect();
    assert!(
        matches!(seen_by_others[..], [only] if only.contains("/log-2-")),
        "{text}"
    );
    fs::write(world.plan().policy(), text).unwrap();
    audit(
        &world,
        "evidence verify new.zip --policy new.policy --consistent-with oldest.checkpoint",
        DONE,
        "one log with the held checkpoint",
    );
    // It extends it, or is still the same if the records of the reads are not published yet.
    audit(
        &world,
        "evidence checkpoint --held away.json",
        DONE,
        " the held checkpoint",
    );
    audit(
        &world,
        "evidence verify old.zip",
        UNDECIDED,
        "does not prove this checkpoint",
    );
    audit(
        &world,
        "cluster trust-policy --out proving.policy --for old.zip oldest.checkpoint",
        DONE,
        "",
    );
    fs::write(world.plan().policy(), file(&world, "proving.policy")).unwrap();
    audit(&world, "cluster trust-policy --out next.policy", DONE, "");
    audit(
        &world,
        "evidence verify old.zip --policy next.policy",
        DONE,
        "says nothing about log 1, log 2",
    );

    let oldest = Checkpoint::parse_note(&file(&world, "oldest.checkpoint")).unwrap();
    let end = policy(&world).ended(&oldest.origin).unwrap().last().size;
    for size in [oldest.size, end, TreeSize(end.0 + 5)] {
        let forged = forge(&world, &first, size);
        first
            .verify_checkpoint(forged.as_bytes())
            .expect("the first policy believes it");
        let refused = if size < end {
            TrustError::EndedLog { size, last: end }
        } else {
            TrustError::BeyondEnd { size, last: end }
        };
        assert_eq!(
            policy(&world).verify_checkpoint(forged.as_bytes()),
            Err(refused)
        );
        fs::write(world.plan().root.join("forged.checkpoint"), &forged).unwrap();
        audit(
            &world,
            "evidence verify new.zip --consistent-with forged.checkpoint",
            UNDECIDED,
            "consistency",
        );
        audit(
            &world,
            "cluster trust-policy --out forged.policy --for forged.checkpoint",
            UNDECIDED,
            "does not begin with",
        );
        // A client that saw it before the change detects the two histories.
        let held = serde_json::json!({ "schema": "proofline.held/v1", "checkpoints": { oldest.origin.as_str(): forged } });
        fs::write(world.plan().root.join("fooled.json"), held.to_string()).unwrap();
        audit(
            &world,
            "evidence checkpoint --held fooled.json",
            PROVEN_WRONG,
            "REWRITTEN",
        );
    }
}
