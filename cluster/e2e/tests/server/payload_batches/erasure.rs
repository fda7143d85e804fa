//! Erasing an owner, an entry and a session on real nodes, with the command line.

use std::fs;

use proofline_client::{PayloadUpload, Reason};
use proofline_cluster::Tls;
use proofline_kit::{
    World,
    batches::{accesses, append_drafts, call, carried_out, erase, for_tenant, given, read, upload},
    expect, files,
    inputs::noise,
    payloads::{directory, holds},
    prelude::*,
};
use proofline_proto::content;

fn database(world: &World, place: usize) -> Vec<Vec<u8>> {
    files(&directory(world, place, "db"))
        .iter()
        .filter_map(|path| fs::read(path).ok())
        .collect()
}

/// Returns a piece of a payload's ciphertext, which follows its key in the write-ahead log.
fn ciphertext(world: &World, place: usize, upload: &PayloadUpload) -> Vec<u8> {
    let key = [&upload.index.to_be_bytes()[..], &upload.digest].concat();
    let piece = |file: &Vec<u8>| {
        file.windows(key.len())
            .position(|it| it == key)
            .map(|at| file[at + 100..at + 132].to_vec())
    };
    database(world, place).iter().find_map(piece).unwrap()
}

#[tokio::test]
async fn erasures_reach_all_nodes_and_are_proven() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let mut drafts: Vec<_> = [
        ("s", 0),
        ("s", 1),
        ("s", 1),
        ("t", 2),
        ("child", 3),
        ("s", 4),
    ]
    .map(|(session, seed)| call(session, "Bash", noise(seed, 500)))
    .into();
    drafts[0].0.payloads[0].key_ref = content::owners_ref(["customer-7"]);
    drafts[4].0.session.as_mut().unwrap().parent_session_id = "t".to_owned();
    let uploads = append_drafts(&world, &mut gateway, drafts, &[0]).await;
    assert_eq!(upload(&world, 0, &uploads).await, [None; 6]);
    let mut pieces = Vec::new();
    for place in 0..3 {
        holds(&world, place, 6).await;
        pieces.push(
            uploads
                .iter()
                .map(|upload| ciphertext(&world, place, upload))
                .collect::<Vec<_>>(),
        );
    }

    world.cluster.kill(2).unwrap();
    let targets = [
        "--person customer-7".to_owned(),
        format!("--entry {}", uploads[1].index),
        "--session t".to_owned(),
    ];
    let [owner, entry, session] = targets.each_ref().map(|target| erase(&world, target));
    expect(
        &for_tenant(&world, "auditor", "payload status --session child"),
        7,
        "no answer",
    );
    world.cluster.start_all().await.unwrap();
    for target in targets
        .iter()
        .map(String::as_str)
        .chain(["--session child"])
    {
        assert!(
            carried_out(&world, target)
                .await
                .contains("may exist until"),
            "relays have time left"
        );
    }
    for (place, pieces) in pieces.iter().enumerate() {
        let files = database(&world, place);
        let on_disk: Vec<_> = pieces
            .iter()
            .map(|piece| {
                files
                    .iter()
                    .any(|file| file.windows(32).any(|it| it == piece))
            })
            .collect();
        assert_eq!(
            on_disk,
            [false, false, false, false, false, true],
            "node {place}"
        );
    }
    expect(
        &for_tenant(
            &world,
            "auditor",
            &format!("payload status --entry {}", uploads[5].index),
        ),
        7,
        "never erased",
    );
    assert_eq!(
        read(&world, 2, &uploads).await,
        [
            owner,
            entry.clone(),
            entry,
            session.clone(),
            session,
            given(&uploads[5])
        ]
    );
    let repeated = append_drafts(
        &world,
        &mut gateway,
        vec![call("s", "Bash", noise(1, 500))],
        &[0, 1, 2],
    )
    .await;
    assert_eq!(
        upload(&world, 2, &[&uploads[..5], &repeated].concat()).await,
        [Some(Reason::PayloadErased); 6]
    );

    let before = accesses(&world).await.len();
    expect(
        &for_tenant(
            &world,
            "auditor",
            "evidence export --agent agent-1 --depth 0 --payloads --out all.evidence.zip",
        ),
        0,
        "",
    );
    assert_eq!(
        accesses(&world).await.len(),
        before + 3,
        "one for the entries, one for their outcomes, one for all payloads"
    );
    let verify = [
        "evidence",
        "verify",
        "all.evidence.zip",
        "--policy",
        "policy.txt",
    ];
    expect(
        &world.run("auditor", &verify),
        0,
        "1 given as committed, 6 erased, 0 not included",
    );
}
