//! Lies of a leader: in what it proposes, and in what it acknowledges.

use std::time::{Duration, Instant};

use super::world::{EVIL, EvilCluster, HONEST};

#[tokio::test(flavor = "multi_thread")]
async fn dropped_revocation_cannot_be_proven() {
    let mut world = EvilCluster::found("evil-dropped-revoke").await;
    world.lead().await;
    world.append(HONEST, "run-1", &["look"]).expect(0, "ALLOW");
    let dropped = world.suspend(EVIL, "run-3");
    // Proven wrong if another entry has taken the index by now, else without a proof.
    assert!(
        [3, 4].contains(&dropped.code) && dropped.out.contains("NOT PROVEN: do not rely on it"),
        "{dropped:?}"
    );
    world
        .suspend(HONEST, "run-4")
        .expect(5, "acknowledged what is not in this node's log");
    world
        .logged(
            HONEST,
            "the leader acknowledged what is not in this node's log",
        )
        .await;
    // Without the liar the same commands are taken and proven.
    world.cluster.kill(EVIL).unwrap();
    world.suspend_with_proof(HONEST, "run-3");
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_detects_dropped_events_at_restart() {
    let mut world = EvilCluster::found("evil-dropped-batch").await;
    world.lead().await;
    // The liar gives receipts; the lane is opened by the ledger, and says where it ends.
    world.append(EVIL, "run-1", &["pay"]).expect(0, "ALLOW");
    let lost =
        "LOST: batch 2 of epoch 1 was acknowledged, but the lane ends with batch 0 of epoch 0";
    world.append(HONEST, "run-1", &["read"]).expect(3, lost);
    // Said once. No honest follower passes the lie on.
    world
        .append(HONEST, "run-1", &["read"])
        .expect(5, "acknowledged what is not in this node's log");
    world.cluster.kill(EVIL).unwrap();
    world.append(HONEST, "run-1", &["leave"]).expect(0, "ALLOW");
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_contradict_unapplied_revocation() {
    let mut world = EvilCluster::found("evil-unapplied-revoke").await;
    world.lead().await;
    world.append(EVIL, "run-1", &["look"]).expect(0, "ALLOW");
    world.suspend_with_proof(EVIL, "run-1");
    // Only one node's claim: no other node cosigns it.
    world.append(EVIL, "run-1", &["pay"]).expect(0, "ALLOW");
    world
        .logged(HONEST, "this node and the leader do not agree on the log")
        .await;
    world
        .ask(HONEST, &["cluster", "status"])
        .expect(3, "DIVERGED: node-1 differs from node-2, node-3");
    world
        .append(HONEST, "run-1", &["pay again"])
        .expect(5, "acknowledged what is not in this node's log");
    // The followers' own comparison needs no answer of the liar any more.
    world
        .has_metric(HONEST, "proofline_members_diverged 1")
        .await;
    world.cluster.kill(EVIL).unwrap();
    world
        .ask(HONEST, &["cluster", "status", "-o", "json"])
        .expect(3, r#""state": "diverged""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_refuse_altered_or_reordered_input() {
    for behaviour in ["evil-forged-event", "evil-swapped-events"] {
        let mut world = EvilCluster::found(behaviour).await;
        world.lead().await;
        // An acknowledgement that no follower passes on: the batch is only in the leader's log.
        world
            .append(HONEST, "run-1", &["look", "pay"])
            .expect(5, "acknowledged what is not in this node's log");
        for place in [HONEST, 2] {
            world
                .logged(
                    place,
                    "the leader proposed what nobody signed; it was refused here",
                )
                .await;
        }
        // Every later entry has another root there, which no other node cosigns.
        world.suspend(EVIL, "run-2").expect(4, "NOT PROVEN");
        // The followers' trees are shorter, so they may never reach a size that they are asked to
        // cosign.
        world
            .logged(HONEST, "a member's state differs from this node's")
            .await;
        // Without the liar the collector appends what it signed.
        world.cluster.kill(EVIL).unwrap();
        world.append(HONEST, "run-1", &["leave"]).expect(0, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn receiver_stops_on_false_history_in_a_snapshot() {
    let mut world = EvilCluster::found("evil-forged-history").await;
    let sender = world.node(EVIL).clone();
    world
        .plan()
        .configure(&sender, "snapshot_entries = 100")
        .unwrap();
    world.become_evil("evil-forged-history").await;
    world.lead().await;

    world.cluster.kill(2).unwrap();
    world.append(EVIL, "run-1", &["look"; 1_500]).expect(0, "");

    // Enough Raft entries for a snapshot, after which the first ones are purged. A leader keeps them
    // for ten seconds after a follower's last progress.
    let until = Instant::now() + Duration::from_secs(20);
    for _ in (0..).take_while(|count| *count < 120 || Instant::now() < until) {
        world.append(EVIL, "run-2", &["look"]).expect(0, "ALLOW");
    }

    world.cluster.start(2).unwrap();
    world
        .logged(2, "starting from a checkpoint that a quorum")
        .await;
    world
        .logged(2, "the history that came in a snapshot is false")
        .await;
}
