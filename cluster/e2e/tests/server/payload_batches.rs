//! Payloads in batches on real nodes: uploads, reads as one access, and repair.

mod erasure;
mod search;

use std::{fs, time::Instant};

use proofline_client::{PayloadState, Reason};
use proofline_cluster::Tls;
use proofline_kit::{
    POLL_INTERVAL, TIMEOUT, World,
    batches::{accesses, append_drafts, call, dropped, given, read, upload},
    expect,
    payloads::{directory, holds},
    peer::peer_at,
    prelude::*,
};
use proofline_proto::{
    content::{DropReason, DroppedPayload},
    v1,
};
use prost::Message as _;

use crate::standstill::Standstill;

#[tokio::test]
async fn session_uploads_in_batches_reads_as_one() {
    let world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let uploads = append_drafts(
        &world,
        &mut gateway,
        (0..1_000)
            .map(|n| call("s", "Bash", format!("{n:01024}")))
            .collect(),
        &[0],
    )
    .await;
    assert_eq!(upload(&world, 1, &uploads).await, [None; 1_000]);
    assert_eq!(
        read(&world, 2, &uploads).await,
        uploads.iter().map(given).collect::<Vec<_>>()
    );
    let [access] = &accesses(&world).await[..] else {
        panic!("not one access")
    };
    let selection = v1::PayloadSelection::decode(&access.question[..]).unwrap();
    assert_eq!(
        (access.kind(), access.purpose.as_str()),
        (v1::AccessKind::PayloadBatchRead, "case 7")
    );
    assert_eq!(
        (
            selection.session_ids,
            selection.first_index,
            selection.index_gaps
        ),
        (vec!["s".to_owned()], uploads[0].index, vec![1; 999])
    );
}

#[tokio::test]
async fn hung_node_blocks_no_batch_and_is_repaired() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let leads = world.leader().await;
    let hung = (leads + 1) % 3;
    let mut uploads = append_drafts(
        &world,
        &mut gateway,
        (0..601)
            .map(|n| call("s", "Bash", format!("call {n}")))
            .collect(),
        &[leads],
    )
    .await;
    let never = [uploads.pop().unwrap()];
    let stopped = Standstill::begin(&world, [hung].into_iter()).await;
    // More batches than may be in flight to one node.
    for batch in uploads.chunks(15) {
        assert_eq!(upload(&world, leads, batch).await, [None; 15]);
    }
    let states = read(&world, leads, &never).await;
    assert!(
        matches!(&states[..], [PayloadState::Unavailable(refusal)] if refusal.reason == Reason::PayloadNotAtHand),
        "{states:?}"
    );
    drop(stopped);
    holds(&world, hung, 600).await;

    world.cluster.stop(hung).await.unwrap();
    fs::remove_dir_all(directory(&world, hung, "keys")).unwrap();
    world.cluster.start_all().await.unwrap();
    let last = proofline_proto::peer::PayloadPlace {
        index: uploads[599].index,
        digest: uploads[599].digest.clone(),
    };
    let until = Instant::now() + TIMEOUT;
    while peer_at(&world, hung, "node-1")
        .fetch_payload(last.clone())
        .await
        .is_err()
    {
        assert!(
            Instant::now() < until,
            "the node does not fetch its payloads again"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test]
async fn dropped_payload_is_accepted_only_for_approval() {
    let world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let rule = r#"@id("refunds") @containment("require_approval") @severity("high")
        forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };"#;
    let rules = v1::ActivateRules {
        bundle: None,
        rules: rule.to_owned(),
        engine: proofline_ledger::ENGINE.to_owned(),
        simulation_digest: vec![1; 32],
        reason: "a test".to_owned(),
        ..Default::default()
    };
    world
        .command(&["alice", "bob"], v1::command::Action::ActivateRules(rules))
        .await
        .unwrap();
    let uploads = append_drafts(
        &world,
        &mut gateway,
        vec![
            dropped(call("s", "refund", "{\"eur\":9}")),
            dropped(call("s", "query", "{}")),
        ],
        &[0],
    )
    .await;
    assert_eq!(
        upload(&world, 0, &uploads).await,
        [None, Some(Reason::PayloadDropped)]
    );
    let mark = DroppedPayload {
        reason: DropReason::QueueFull,
        bytes: 2,
    };
    assert_eq!(
        read(&world, 1, &uploads).await,
        [given(&uploads[0]), PayloadState::Dropped(mark)]
    );
    let get = [
        "payload",
        "get",
        &uploads[1].index.to_string(),
        "--out",
        "none.txt",
    ];
    expect(
        &world.run("auditor", &get),
        1,
        "dropped the payload of 2 bytes (queue_full)",
    );
}
