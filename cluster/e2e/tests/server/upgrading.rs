//! Operations that must not harm a cluster: upgrading the log, and running `init` on an existing
//! node.

use std::{fs, time::Instant};

use proofline_cluster::{TENANT, Tls, http};
use proofline_kit::{
    POLL_INTERVAL, TIMEOUT, World, expect, prelude::*, program, status::reason, told,
};
use proofline_ledger::limits::APPLY_VERSION;
use proofline_proto::v1::{self, command::Action};
use prost::Message as _;

const REGRESSED: i32 = 11;

fn raise(to: u32) -> Action {
    Action::RaiseApplyVersion(v1::RaiseApplyVersion {
        to,
        reason: "a test".to_owned(),
    })
}

#[tokio::test]
async fn upgrade_needs_two_registrars_and_all_members() {
    let mut world = World::prepared(3, Tls::Off, |plan| plan.begin_under(1).unwrap()).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0]).await;
    expect(
        &world.run("admin", &["cluster", "status"]),
        0,
        "apply version   1; every answering node supports 7",
    );
    let alone = world.command(&["alice"], raise(2)).await.unwrap_err();
    assert_eq!(reason(&alone), "SECOND_OPERATOR_NEEDED");
    let unknown = world
        .command(&["alice", "bob"], raise(APPLY_VERSION + 1))
        .await
        .unwrap_err();
    let known = format!("which knows apply version {APPLY_VERSION}");
    assert!(unknown.message().contains(&known), "{unknown:?}");

    // An unreachable node may run an older release.
    let down = (world.leader().await + 1) % 3;
    world.cluster.stop(down).await.unwrap();
    let asked = (down + 1) % 3;
    let request = v1::SubmitCommandRequest {
        command: Some(world.signed(&["alice", "bob"], raise(2))),
    };
    let refused = world
        .control(asked, "admin")
        .submit_command(request.clone())
        .await
        .unwrap_err();
    assert_eq!(reason(&refused), "NOT_KNOWN_EVERYWHERE", "{refused:?}");
    world.cluster.start_all().await.unwrap();

    let signers = ["alice", "bob"].map(|name| world.signer(name));
    let upgrade = [
        "cluster",
        "upgrade",
        "--yes",
        "--signer",
        &signers[0],
        "--signer",
        &signers[1],
    ];
    let next = (APPLY_VERSION + 1).to_string();
    let unknown = [&upgrade[..], &["--to", &next]].concat();
    expect(&world.run("admin", &unknown), 2, "upgrade `proofline`");
    expect(&world.run("admin", &upgrade), 0, "proven in the tree");
    expect(
        &world.run("admin", &["cluster", "status"]),
        0,
        "apply version   7\n",
    );
    let again = world
        .command(&["alice", "bob"], raise(7))
        .await
        .unwrap_err();
    assert_eq!(reason(&again), "ALREADY_DONE");
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    // What is new is in the log from here on, and everything before replays as it was.
    expect(&world.run("admin", &["evidence", "replay"]), 0, "");
    world.cluster.stop_all().await.unwrap();
    world.cluster.start_all().await.unwrap();
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    expect(
        &world.run("admin", &["cluster", "status"]),
        0,
        "apply version   7\n",
    );
}

/// Entries that say who did something, by kind.
async fn recorded(world: &World, place: usize, kind: v1::AccessKind) -> Vec<v1::AccessRecorded> {
    let mut entries = world
        .audit(place, "auditor")
        .read_entries(v1::ReadEntriesRequest::default())
        .await
        .unwrap()
        .into_inner();
    let mut found = Vec::new();
    while let Some(chunk) = entries.message().await.unwrap() {
        for entry in chunk.entries {
            let core = v1::EntryCore::decode(v1::Entry::decode(entry).unwrap().core).unwrap();
            if let Some(v1::entry_core::Body::AccessRecorded(it)) = core.body {
                found.push(it);
            }
        }
    }
    found.retain(|it| it.kind() == kind);
    found
}

#[tokio::test]
async fn reads_and_membership_changes_are_logged() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0]).await;
    let listed = v1::ListSessionsRequest {
        tenant_id: TENANT.to_owned(),
        ..Default::default()
    };
    for place in [0, 1, 2, 0] {
        world
            .audit(place, "auditor")
            .list_sessions(listed.clone())
            .await
            .unwrap();
    }
    let mut with_purpose = tonic::Request::new(listed);
    with_purpose
        .metadata_mut()
        .insert("proofline-purpose", "ticket 7".parse().unwrap());
    world
        .audit(1, "auditor")
        .list_sessions(with_purpose)
        .await
        .unwrap();

    let leads = world.leader().await;
    let leaving = world.node((leads + 1) % 3).node_id;
    let change = v1::ChangeMembershipRequest {
        remove: vec![leaving],
        lose_payloads: true,
        ..Default::default()
    };
    world
        .control(leads, "admin")
        .change_membership(change.clone())
        .await
        .unwrap();
    world.cluster.stop((leads + 1) % 3).await.unwrap();

    let until = Instant::now() + TIMEOUT;
    let purposes = loop {
        let mut purposes: Vec<String> = recorded(&world, leads, v1::AccessKind::LogRead)
            .await
            .into_iter()
            .map(|it| it.purpose)
            .collect();
        purposes.sort();
        if purposes.len() >= 2 || Instant::now() > until {
            break purposes;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    assert_eq!(
        purposes,
        ["", "ticket 7"],
        "one entry for each purpose, however many calls and nodes"
    );
    // The change is committed, but readers see only what a checkpoint covers.
    let all = v1::GetCheckpointRequest {
        covering_all: true,
        ..Default::default()
    };
    world
        .audit(leads, "auditor")
        .get_checkpoint(all)
        .await
        .unwrap();
    let changes = recorded(&world, leads, v1::AccessKind::Membership).await;
    let [asked] = changes.as_slice() else {
        panic!("{changes:?}")
    };
    assert_eq!(
        v1::ChangeMembershipRequest::decode(&asked.question[..]).unwrap(),
        change
    );
    assert!(asked.reader.ends_with("/admin"), "{asked:?}");
}

#[tokio::test]
async fn reinitialized_node_is_excluded_without_loss() {
    // No state commitment adds an entry while the test counts.
    let mut world =
        World::prepared(3, Tls::Mutual, |plan| plan.commit_every(60_000).unwrap()).await;
    let mut gateway = world.collector("gateway").await;
    world.append_through(&mut gateway, &[0, 1, 2]).await;
    for (place, node) in world.plan().nodes.iter().enumerate() {
        // Each node knows the others by now, or soon.
        let known = world
            .plan()
            .root
            .join(&node.name)
            .join("directory-ids-of-members");
        let until = Instant::now() + TIMEOUT;
        while fs::read_to_string(&known)
            .unwrap_or_default()
            .matches(':')
            .count()
            < 2
        {
            assert!(
                Instant::now() < until,
                "node {place} does not know the others"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    // One lags, while two others acknowledge what it does not have.
    let (lagging, lost, down) = (0, 1, 2);
    world.cluster.stop(lagging).await.unwrap();
    let mut last = 0;
    for _ in 0..18 {
        last = world.append_through(&mut gateway, &[lost, down]).await;
    }
    // The disk of one of them is lost, and the other is down for maintenance.
    world.cluster.stop(lost).await.unwrap();
    world.cluster.stop(down).await.unwrap();
    let node = world.node(lost).clone();
    fs::remove_dir_all(world.plan().root.join(&node.name)).unwrap();
    let mut init = program("proofline-node");
    let said = init
        .args(["init", "--config"])
        .arg(world.plan().config(&node))
        .output()
        .unwrap();
    expect(&said, 0, "waits to be added to its cluster");
    assert!(told(&said).contains("never run"), "{}", told(&said));
    world.cluster.start(lost).unwrap();
    world.cluster.start(lagging).unwrap();
    let ended = world
        .cluster
        .take(lost)
        .unwrap()
        .ended(TIMEOUT)
        .await
        .unwrap();
    assert_eq!(ended.code(), Some(REGRESSED));
    let log = fs::read_to_string(world.cluster.log(&node)).unwrap();
    assert!(
        log.contains("had another data directory") && log.contains("a new node id"),
        "{log}"
    );

    world.cluster.start(down).unwrap();
    for place in [lagging, down] {
        world.cluster.ready(place).await.unwrap();
    }
    assert_eq!(
        world.append_through(&mut gateway, &[lagging, down]).await,
        last + 1,
        "nothing is gone, and nothing else came"
    );
}

#[tokio::test]
async fn leader_without_a_majority_is_not_ready() {
    let mut world = World::start(3, Tls::Off).await;
    let leads = world.leader().await;
    let node = world.node(leads).clone();
    for place in (0..3).filter(|place| *place != leads) {
        world.cluster.kill(place).unwrap();
    }
    let began = Instant::now();
    loop {
        let answer = http::get(world.plan(), &node, "/readyz").await.unwrap();
        if answer.status == 503 {
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "it still says that it is ready");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    eprintln!("not ready after {} ms", began.elapsed().as_millis());
    let metrics = http::get(world.plan(), &node, "/metrics")
        .await
        .unwrap()
        .body;
    assert!(
        String::from_utf8(metrics)
            .unwrap()
            .contains("\nproofline_ready 0\n")
    );
}
