//! Planned changes under load, with `kill -9` at chosen steps.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_client::Link;
use proofline_proto::{logs, v1};
use tokio::{sync::watch, task::JoinSet};

use super::{
    findings::Predicate,
    judge,
    load::{self, EventSource, WriteMode},
    stage::{REGISTRARS, ScenarioCluster, said, until},
};

/// The steps of a change at which the planted program can wait, in their order.
pub const STEPS: [&str; 7] = [
    "key-stored",
    "end-ordered",
    "last-entry-written",
    "last-checkpoint-published",
    "old-log-kept",
    "next-state-written",
    "next-log-begun",
];
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The lane of a collector that crashes before the first change, and starts again after the last.
const ASLEEP: u32 = 8;

/// Which nodes are killed at which step.
#[derive(Clone, Copy, Debug)]
pub(super) struct KillPoint {
    step: &'static str,
    /// Counted from the leader. All die when the first of them is at the step.
    victims: &'static [usize],
}

pub(super) fn every_kill() -> Vec<Option<KillPoint>> {
    let victims: [&[usize]; 4] = [&[0], &[1], &[2], &[0, 1, 2]];
    STEPS
        .into_iter()
        .flat_map(|step| victims.map(|victims| Some(KillPoint { step, victims })))
        .collect()
}

/// Ends one log for each of `changes`.
pub(super) async fn run(stage: &mut ScenarioCluster, changes: &[Option<KillPoint>]) -> Result<()> {
    judge::put_in_force(stage).await?;
    let mut sources = vec![crash_before_a_receipt(stage).await?];
    let (mut writers, mut progress) = (JoinSet::new(), Vec::new());
    for (lane, style) in (0..).zip([WriteMode::Appends, WriteMode::Streams, WriteMode::Proposes]) {
        let (newest, heard) = watch::channel(0);
        writers.spawn(load::write(
            stage.collector("gateway", lane)?,
            style,
            newest,
        ));
        progress.push(heard);
    }
    for (log, kill) in (0..).zip(changes.iter().map(Some).chain([None])) {
        let busy = logs::first(log) + stage.rng.between(50, 300);
        let is_busy = async || {
            progress
                .iter()
                .all(|newest| *newest.borrow() > busy)
                .then_some(())
        };
        until(&format!("every writer has written to log {log}"), is_busy).await?;
        let leader = stage.all_have(busy).await?;
        match kill {
            Some(Some(kill)) => end_with(stage, log, leader, *kill)
                .await
                .with_context(|| format!("log {log}, {kill:?}"))?,
            Some(None) => drop(
                stage
                    .typed(&format!("cluster logs end --reason drill {REGISTRARS}"))
                    .await?,
            ),
            None => (),
        }
    }
    drop(progress);
    let written = writers.join_all().await;
    let pause = written.iter().map(|it| it.pause).max().unwrap_or_default();
    stage
        .findings
        .count("longest pause in ms", u64::try_from(pause.as_millis())?);
    let errors: Vec<_> = written
        .iter()
        .filter_map(|it| it.errors.first().cloned())
        .collect();
    if changes.iter().all(Option::is_none) {
        stage.findings.check(
            Predicate::ShortPause,
            pause <= PAUSE_MAX && errors.is_empty(),
            || format!("{pause:.1?}, {errors:?}"),
        );
    }
    stage.collector("gateway", ASLEEP)?.close().await?;
    sources.extend(written.into_iter().map(|it| it.source));
    judge::check_logs(stage, &sources).await?;
    judge::check_in_force(stage).await?;
    ensure!(errors.is_empty(), "writers met errors: {errors:?}");
    stage.renew_policy().await?;
    judge::check_forgeries(stage, &[0, 1]).await
}

/// Leaves a journal with a batch that the log has taken, and without its receipt.
async fn crash_before_a_receipt(stage: &ScenarioCluster) -> Result<EventSource> {
    let (mut source, mut collector, client) = (
        EventSource::for_session("asleep"),
        stage.collector("gateway", ASLEEP)?,
        stage.client("gateway")?,
    );
    collector.enqueue(source.more(3)).await?;
    let head = |link: Link| async move {
        link.ingest_api()
            .get_collector_head(v1::GetCollectorHeadRequest {
                collector_id: "gateway".to_owned(),
                lane: ASLEEP,
            })
            .await
    };
    until("the log has the batch", async || {
        client
            .call(head)
            .await
            .ok()?
            .last
            .filter(|last| last.sequence == 1)
    })
    .await?;
    ensure!(
        collector.waiting() == 1,
        "the collector has its receipt already"
    );
    Ok(source)
}

async fn end_with(
    stage: &mut ScenarioCluster,
    log: u32,
    leader: usize,
    kill: KillPoint,
) -> Result<()> {
    let victims: Vec<_> = kill
        .victims
        .iter()
        .map(|offset| (leader + offset) % 3)
        .collect();
    let files: Vec<_> = victims
        .iter()
        .map(|place| stage.wait_file(*place))
        .collect();
    files
        .iter()
        .try_for_each(|file| fs::write(file, kill.step))?;
    let line = format!("cluster logs end --reason drill {REGISTRARS}");
    let ending = tokio::spawn(stage.command("proofline", &line).output());
    until("a node is at the step", async || {
        files.iter().find(|file| !file.exists())
    })
    .await?;
    victims
        .iter()
        .try_for_each(|place| stage.cluster.kill(*place))?;
    files
        .iter()
        .filter(|file| file.exists())
        .try_for_each(fs::remove_file)?;
    stage.findings.count("kills", victims.len() as u64);
    // Half of the single victims stay down until the others have finished without them.
    if victims.len() == 1 && stage.rng.below(2) == 0 {
        until("the command has ended", async || {
            ending.is_finished().then_some(())
        })
        .await?;
    }
    victims.iter().try_for_each(|place| stage.start(*place))?;
    let output = ending.await??;
    stage.cluster.start_all().await?;
    if !output.status.success() {
        // Only a kill before the order is committed may leave the operator to repeat the command.
        let has_ended = stage.client("admin")?.learn_logs().await?.newest() > log;
        ensure!(
            !has_ended,
            "the log has ended, and the command says: {}",
            said(&output)
        );
        stage.findings.count("commands repeated", 1);
        stage.all_have(logs::first(log)).await?;
        stage.typed(&line).await?;
    }
    Ok(())
}
