//! The short part of `proofline-jepsen succession`.

use proofline_jepsen::succession::{Findings, Predicate, Scenario, run};

async fn findings(scenario: Scenario, bug: Option<&str>) -> Findings {
    let directory = tempfile::tempdir().unwrap();
    Box::pin(run(scenario, 1, bug, directory.path()))
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn log_ends_under_load_while_a_node_is_killed() {
    let found = findings(Scenario::OneKill, None).await;
    assert!(found.holds() && found.figures["kills"] > 0, "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_survivor_loss_is_reported_restored() {
    let found = findings(Scenario::LaggingSurvivor, None).await;
    assert!(
        found.holds() && found.figures["events restored"] > 0,
        "{found}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn successor_without_lane_heads_is_detected() {
    let found = findings(Scenario::Planned, Some("lane-heads-left-behind")).await;
    assert!(found.broken.contains_key(&Predicate::NoneTwice), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_under_load_outlives_all_nodes() {
    let found = findings(Scenario::Backup, None).await;
    assert!(
        found.holds() && found.figures["entries lost"] > 0,
        "{found}"
    );
}
