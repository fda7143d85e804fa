//! State commitments of a real cluster: every node gives the same answers about lineage.

use std::time::Instant;

use proofline_cluster::{Tls, spiffe};
use proofline_kit::{
    POLL_INTERVAL, TIMEOUT, World,
    lineage::{about, ask, fill, session},
    payloads::all_entries,
    prelude::*,
};
use proofline_proto::v1::{self, AccessKind, entry_core::Body};
use prost::Message as _;
use tonic::Code;

/// Waits until every node found commitments over `size` entries to be true, and published what
/// covers them.
async fn committed(world: &World, size: u64) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let status = world
            .control(0, "admin")
            .cluster_status(v1::ClusterStatusRequest {})
            .await;
        let nodes = status
            .map(|status| status.into_inner().nodes)
            .unwrap_or_default();
        let is_there = |node: &v1::NodeStatus| node.answered_size >= size;
        if nodes.len() == world.plan().nodes.len() && nodes.iter().all(is_there) {
            return;
        }
        assert!(Instant::now() < until, "{nodes:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Asks until the node has written the map of a commitment over `size` entries.
async fn answered(world: &World, place: usize, size: u64) -> Vec<v1::LineagePage> {
    let until = Instant::now() + TIMEOUT;
    loop {
        match ask(world, place, "auditor", about(vec![session("s-1")])).await {
            Ok(pages) if pages[0].question.as_ref().unwrap().to_index >= size => return pages,
            Ok(_) => (),
            Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status:?}"),
        }
        assert!(Instant::now() < until, "no answer over {size} entries");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The answer without what moves on between two questions: the checkpoint and the paths to it.
fn lasting(pages: &[v1::LineagePage]) -> Vec<Vec<u8>> {
    let strip = |page: &v1::LineagePage| v1::LineagePage {
        checkpoint: Vec::new(),
        log_path: Vec::new(),
        ..page.clone()
    };
    pages
        .iter()
        .map(|page| strip(page).encode_to_vec())
        .collect()
}

#[tokio::test]
async fn nodes_agree_and_queries_are_logged() {
    let world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let size = fill(&world, &mut gateway).await;
    committed(&world, size).await;
    let mut answers = Vec::new();
    for place in 0..3 {
        answers.push(lasting(&answered(&world, place, size).await));
    }
    assert!(
        answers.len() == 3 && answers.iter().all(|answer| *answer == answers[0]),
        "the same pages from every node"
    );
    let pages = ask(&world, 1, "auditor", about(vec![session("s-1")]))
        .await
        .unwrap();
    assert!(
        pages.len() >= 3 && pages.iter().all(|page| page.entries.len() <= 41),
        "{} pages",
        pages.len()
    );
    let given: usize = pages.iter().map(|page| page.entries.len() - 1).sum();
    assert_eq!(
        given, 100,
        "the entries of the session, and on each page that of the commitment"
    );

    let status = world.status(0).await;
    let end = status
        .nodes
        .iter()
        .map(|node| node.tree_size)
        .max()
        .unwrap();

    let lineage_read = |core: v1::EntryCore| match core.body {
        Some(Body::AccessRecorded(access)) if access.kind() == AccessKind::Lineage => Some(access),
        _ => None,
    };
    let access = all_entries(&world, end)
        .await
        .into_iter()
        .filter_map(lineage_read)
        .next_back()
        .unwrap();
    assert_eq!(
        (access.reader, access.purpose.as_str(), access.node_id),
        (spiffe("auditor"), "case 7", 2)
    );
    let asked = v1::LineageQuestion::decode(&access.question[..]).unwrap();
    assert_eq!(Some(asked), pages[0].question, "as it stands on the pages");
}

#[tokio::test]
async fn open_ended_query_covers_all_earlier_entries() {
    // As shipped: a commitment comes up to a second behind what it covers.
    let world = World::prepared(3, Tls::Mutual, |plan| plan.commit_every(1_000).unwrap()).await;
    let mut gateway = world.collector("gateway").await;
    committed(&world, 1).await;
    for round in 1..=6 {
        // At the node that took the events, and at the others, which may have applied less.
        let size = fill(&world, &mut gateway).await;
        let pages = ask(&world, round % 3, "auditor", about(vec![session("s-1")]))
            .await
            .unwrap();
        let reach = pages[0].question.as_ref().unwrap().to_index;
        assert!(
            reach >= size,
            "asked right behind entry {}, answered up to {reach}",
            size - 1
        );
        let given: usize = pages.iter().map(|page| page.entries.len() - 1).sum();
        assert_eq!(
            given,
            100 * round,
            "each entry of the session, and on each page that of the commitment"
        );
        // Nothing with a key came since: there is nothing to wait for.
        let again = ask(&world, round % 3, "auditor", about(vec![session("s-1")]))
            .await
            .unwrap();
        assert_eq!(again[0].question, pages[0].question);
        let everything = ask(&world, round % 3, "auditor", about(Vec::new()))
            .await
            .unwrap();
        assert!(
            everything[0].question.as_ref().unwrap().to_index > reach,
            "the records of who asked, too"
        );
    }
}

#[tokio::test]
async fn commitments_resume_after_all_nodes_die() {
    let mut world = World::start(3, Tls::Mutual).await;
    let mut gateway = world.collector("gateway").await;
    let size = fill(&world, &mut gateway).await;
    committed(&world, size).await;

    // The first to die misses an event, and must catch up too.
    world.cluster.kill(0).unwrap();
    world.append_through(&mut gateway, &[1, 2]).await;
    for place in 1..3 {
        world.cluster.kill(place).unwrap();
    }

    world.cluster.start_all().await.unwrap();
    let size = world.append_through(&mut gateway, &[0, 1, 2]).await + 1;
    committed(&world, size).await;
    for place in 0..3 {
        answered(&world, place, size).await;
    }
}
