//! Payloads on three real nodes: handed over, read, repaired, and forgotten everywhere.

use std::{
    fs,
    path::{Path, PathBuf},
};

use proofline_cluster::Tls;
use proofline_kit::{
    World, files,
    inputs::noise,
    payloads::{SALT, commit, destroyed_everywhere, directory, erase, erasure, get, holds, put},
    prelude::*,
    status::{definite, is_transient, metadata, reason},
};
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogHash, Policy, TreeHash as _};
use tonic::Code;

fn bytes_in(directory: &Path) -> u64 {
    files(directory)
        .iter()
        .map(|path| fs::metadata(path).map_or(0, |it| it.len()))
        .sum()
}

#[tokio::test]
async fn payload_replicates_to_a_node_that_was_down() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let first = commit(&world, &mut gateway, &noise(1, 100_000), &[0]).await;
    let held = put(&world, 1, &first).await.unwrap();
    assert!(held.voters == 3 && held.voters_holding >= 2, "{held:?}");
    put(&world, 0, &first).await.expect("again is safe");
    for place in 0..3 {
        let got = get(&world, place, &first).await.unwrap();
        assert_eq!(
            (
                got.content == first.content,
                &got.salt[..],
                got.media_type.as_str()
            ),
            (true, &SALT[..], "text/plain")
        );
    }
    world.cluster.kill(2).unwrap();
    let second = commit(&world, &mut gateway, b"while one is away", &[0, 1]).await;
    assert_eq!(put(&world, 0, &second).await.unwrap().voters_holding, 2);
    world.cluster.kill(1).unwrap();
    let alone = world
        .payloads(0, "gateway")
        .put_payload(second.request())
        .await
        .unwrap_err();
    assert_eq!(
        (alone.code(), reason(&alone).as_str()),
        (Code::Unavailable, "PAYLOAD_NOT_DURABLE"),
        "{alone:?}"
    );
    let unrecorded = world
        .payloads(0, "auditor")
        .get_payload(second.read())
        .await
        .unwrap_err();
    assert!(
        is_transient(&unrecorded),
        "without a majority nothing is recorded, and nothing answered: {unrecorded:?}"
    );
    world.cluster.start_all().await.unwrap();
    put(&world, 1, &second).await.unwrap();
    holds(&world, 2, 2).await;
    assert_eq!(
        get(&world, 2, &second).await.unwrap().content,
        second.content
    );
}

#[tokio::test]
async fn erasure_reaches_a_node_that_was_down() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let given = commit(&world, &mut gateway, &noise(1, 900_000), &[0]).await;
    put(&world, 0, &given).await.unwrap();
    for place in 0..3 {
        holds(&world, place, 1).await;
        assert_eq!(files(&directory(&world, place, "keys")).len(), 1);
        assert!(bytes_in(&directory(&world, place, "db")) > 900_000);
    }
    world.published(0, given.index + 1).await;
    let proof = world
        .audit(0, "auditor")
        .get_inclusion_proof(v1::GetInclusionProofRequest { index: given.index })
        .await
        .unwrap()
        .into_inner();
    let entry = world
        .audit(0, "auditor")
        .get_entry(v1::GetEntryRequest { index: given.index })
        .await
        .unwrap()
        .into_inner()
        .entry;

    world.cluster.kill(2).unwrap();
    // The former leader may be the node that is down.
    let command = |operators: &[&str]| v1::SubmitCommandRequest {
        command: Some(world.signed(operators, erase())),
    };
    let alone = definite(async || {
        world
            .control(0, "admin")
            .submit_command(command(&["alice"]))
            .await
    })
    .await
    .unwrap_err();
    assert_eq!(reason(&alone), "SECOND_OPERATOR_NEEDED");
    let by = definite(async || {
        world
            .control(0, "admin")
            .submit_command(command(&["alice", "bob"]))
            .await
    });
    let by = by.await.unwrap().index;
    for place in [0, 1] {
        let refused = get(&world, place, &given).await.unwrap_err();
        assert_eq!(
            (refused.code(), reason(&refused).as_str()),
            (Code::NotFound, "PAYLOAD_ERASED")
        );
        assert_eq!(
            (metadata(&refused, "entry"), refused.message()),
            (
                Some(by.to_string()),
                format!("payload erased at index {by}").as_str()
            )
        );
    }
    let down = erasure(&world, 0).await;
    assert!(
        down.nodes.iter().any(|node| !node.error.is_empty()) && down.erased_by == by,
        "the one that is down is named: {down:?}"
    );
    assert_eq!(
        files(&directory(&world, 2, "keys")).len(),
        1,
        "it still has its key"
    );

    world.cluster.start_all().await.unwrap();
    assert_eq!(
        reason(&get(&world, 2, &given).await.unwrap_err()),
        "PAYLOAD_ERASED"
    );
    let answer = destroyed_everywhere(&world, by).await;
    assert!(
        answer.nodes.len() == 3
            && answer
                .nodes
                .iter()
                .all(|node| node.keys == 0 && node.destroyed_unix_ns > 0),
        "{answer:?}"
    );
    for place in 0..3 {
        assert_eq!(
            files(&directory(&world, place, "keys")),
            Vec::<PathBuf>::new()
        );
        let left = bytes_in(&directory(&world, place, "db"));
        assert!(left < 500_000, "node {place} has {left} bytes");
        holds(&world, place, 0).await;
    }
    for place in 0..3 {
        assert_eq!(
            reason(&put(&world, place, &given).await.unwrap_err()),
            "PAYLOAD_ERASED",
            "nobody brings it back"
        );
    }

    let policy = Policy::parse(&fs::read(world.plan().policy()).unwrap()).unwrap();
    let path: Vec<_> = proof
        .log_path
        .iter()
        .map(|hash| LogHash::from_bytes(hash.as_slice().try_into().unwrap()))
        .collect();
    policy
        .verify_checkpoint(&proof.checkpoint)
        .unwrap()
        .verify_inclusion(&entry, EntryIndex(given.index), &path)
        .unwrap();
    let again = world
        .audit(2, "auditor")
        .get_entry(v1::GetEntryRequest { index: given.index })
        .await
        .unwrap()
        .into_inner()
        .entry;
    assert_eq!(again, entry, "the log is as it was");
    let later = commit(&world, &mut gateway, b"of a later contract", &[0]).await;
    put(&world, 1, &later).await.unwrap();
    assert_eq!(
        get(&world, 0, &later).await.unwrap().content,
        later.content,
        "an entry behind the erasure is another matter"
    );
}
