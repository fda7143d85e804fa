//! Backups under load, then the loss of every node, and a restore. The collectors run through all
//! of it.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result};
use proofline_client::Collector;
use proofline_proto::logs;
use tokio::{sync::watch, task::JoinSet};

use super::{
    findings::Predicate,
    judge,
    load::{EventSource, entries},
    loss::{self, SurvivorState},
    stage::{ScenarioCluster, until},
};

const PURPOSES: [&str; 2] = ["first-drill", "second-drill"];
/// The index of the node that restores.
const RESTORED: usize = 3;
/// Entries in a bundle of an archive.
const BUNDLE: u64 = 256;
const PACE: Duration = Duration::from_millis(40);

pub(super) async fn run(stage: &mut ScenarioCluster, address: &str) -> Result<()> {
    // The profiles name the spare machine from the start.
    stage.cluster.add_node()?;
    stage.cluster.plan.add_client("admin")?;
    judge::put_in_force(stage).await?;
    let (mut writers, (newest, heard)) = (JoinSet::new(), watch::channel(0));
    for lane in 0..2 {
        writers.spawn(send(
            stage.collector("gateway", lane)?,
            EventSource::for_session(&format!("lane-{lane}")),
            newest.clone(),
        ));
    }
    let beyond = async |index| {
        until("the collectors have written more", async || {
            Some(*heard.borrow()).filter(|it| *it > index)
        })
        .await
    };
    let (mut size, mut acknowledged) = (0, 0);
    for purpose in PURPOSES {
        acknowledged = beyond(size + stage.rng.between(BUNDLE, 2 * BUNDLE)).await?;
        size = back_up(stage, address, purpose, size).await?;
    }
    stage.all_have(beyond(size + 20).await?).await?;
    stage
        .typed("evidence checkpoint --out newest.checkpoint")
        .await?;
    let known =
        logs::note_size(&fs::read(stage.file("newest.checkpoint"))?).context("no checkpoint")?;
    let before = judge::read(&stage.client("admin")?, 0).await?;
    for purpose in PURPOSES {
        let is_recorded = before
            .iter()
            .any(|entry| memchr::memmem::find(entry, purpose.as_bytes()).is_some());
        stage
            .findings
            .check(Predicate::BackupRecorded, is_recorded, || {
                format!("no entry names the backup {purpose:?}")
            });
    }
    for place in stage.running() {
        stage.cluster.kill(place)?;
        fs::remove_dir_all(stage.file(&stage.node(place)?.name))?;
    }
    loss::recover(
        stage,
        RESTORED,
        &format!("--backup {address} --reason flood"),
    )
    .await?;
    loss::check_loss(stage, known, SurvivorState::Lagging).await?;
    beyond(logs::first(1)).await?;
    drop(heard);
    let sources = writers
        .join_all()
        .await
        .into_iter()
        .collect::<Result<Vec<_>>>()?;

    let after = judge::read(&stage.client("admin")?, 0).await?;
    let is_whole = after.len() as u64 > acknowledged && before.starts_with(&after);
    stage.findings.check(Predicate::BackupWhole, is_whole, || {
        format!(
            "{} entries, and entry {acknowledged} was acknowledged",
            after.len()
        )
    });
    // A fresh backup verifies every signature that the restored node has.
    let again = stage.typed("cluster backup of-the-restored").await;
    stage
        .findings
        .check(Predicate::BackupWhole, again.is_ok(), || {
            format!("{again:?}")
        });
    judge::check_logs(stage, &sources).await?;
    judge::check_in_force(stage).await?;
    judge::check_forgeries(stage, &[0, 1]).await
}

/// Extends the backup, which has `had` entries, and returns its size.
async fn back_up(
    stage: &mut ScenarioCluster,
    address: &str,
    purpose: &str,
    had: u64,
) -> Result<u64> {
    let told: serde_json::Value = serde_json::from_str(
        &stage
            .typed(&format!(
                "cluster backup {address} --purpose {purpose} --output json"
            ))
            .await?,
    )?;
    let number = |name: &str| {
        told.get(name)
            .and_then(|it| it.as_str()?.parse::<u64>().ok())
            .with_context(|| format!("no {name} in {told}"))
    };
    let (size, fetched) = (number("size")?, number("fetched")?);
    stage.findings.check(
        Predicate::OnlyNewFetched,
        fetched + had < size + BUNDLE,
        || format!("{fetched} fetched, from {had} to {size}"),
    );
    Ok(size)
}

/// Sends until it is stopped, whether or not a node responds. Then it rereads its source, as the
/// manual requires after a loss.
async fn send(
    mut collector: Collector,
    mut source: EventSource,
    newest: watch::Sender<u64>,
) -> Result<EventSource> {
    while !newest.is_closed() {
        if let Some(last) = collector
            .append(source.more(8))
            .await
            .ok()
            .and_then(|appended| entries(&appended).pop())
        {
            newest.send_replace(last);
        }
        tokio::time::sleep(PACE).await;
    }
    collector.append(source.more(1)).await?;
    collector.append(source.again()).await?;
    Ok(source)
}
