//! Two of three nodes are lost, and the third begins a successor.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_client::Collector;
use proofline_cluster::PlannedNode;
use proofline_proto::logs;

use super::{
    findings::Predicate,
    judge::{self, PROBE},
    load::{EventSource, act, entries},
    stage::{REGISTRARS, RESPONDERS, ScenarioCluster, said, until},
};

/// Exit code of a node that hears of a successor without it.
const SUPERSEDED: i32 = 17;
const STOPS_WITHIN: Duration = Duration::from_secs(30);
/// Many times what the lost nodes take for a receipt.
const TEMPTED_FOR: Duration = Duration::from_secs(2);

/// The state of the survivor's log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SurvivorState {
    Whole,
    Lagging,
    Uncommitted,
}

/// What follows the recovery.
#[derive(Clone, Copy)]
pub(super) enum AfterRecovery {
    Grows,
    OneReturns,
    BothReturn,
}

pub(super) async fn run(
    stage: &mut ScenarioCluster,
    kind: SurvivorState,
    afterwards: AfterRecovery,
) -> Result<()> {
    judge::put_in_force(stage).await?;
    stage.register("unaware").await?;
    let (mut source, mut collector) = (
        EventSource::for_session("steady"),
        stage.collector("gateway", 0)?,
    );
    let last = write(stage, &mut collector, &mut source).await?;
    let leader = stage.all_have(last).await?;
    let survivor = if kind == SurvivorState::Uncommitted {
        leader
    } else {
        stage.rng.index_below(3)
    };
    let (lost, mut kept) = ([(survivor + 1) % 3, (survivor + 2) % 3], source.ids.len());
    if kind == SurvivorState::Lagging {
        stage.cluster.kill(survivor)?;
        // An epoch is lost, too: the successor assigns its number again.
        collector.recover().await?;
        write(stage, &mut collector, &mut source).await?;
        stage.client("admin")?.all_published().await?;
    }
    stage
        .typed("evidence checkpoint --out newest.checkpoint")
        .await?;
    let known =
        logs::note_size(&fs::read(stage.file("newest.checkpoint"))?).context("no checkpoint")?;
    if kind != SurvivorState::Lagging {
        stage.all_have(known - 1).await?;
    }
    lost.iter()
        .try_for_each(|place| stage.cluster.kill(*place))?;
    if kind == SurvivorState::Uncommitted {
        write_alone(stage, survivor, &mut collector, &mut source).await?;
        kept = source.ids.len();
    }
    stage
        .running()
        .into_iter()
        .try_for_each(|place| stage.cluster.kill(place))?;
    recover(stage, survivor, "--reason fire").await?;
    check_loss(stage, known, kind).await?;
    if stage.rng.below(2) == 0 {
        drop(collector);
        collector = stage.collector("gateway", 0)?;
    }
    collector.append(source.again()).await?;
    stage
        .findings
        .count("events restored", collector.lost_sources() as u64);
    let mut unaware = EventSource::for_session("unaware");
    match afterwards {
        AfterRecovery::Grows => grow(stage).await?,
        AfterRecovery::OneReturns => {
            stage.start((survivor + 1) % 3)?;
            check_stops(stage, (survivor + 1) % 3).await?;
        }
        AfterRecovery::BothReturn => {
            drop(collector);
            both_return(stage, survivor, lost, &mut source, &mut unaware).await?;
            collector = stage.collector("gateway", 0)?;
            collector.append(source.again()).await?;
        }
    }
    write(stage, &mut collector, &mut source).await?;
    let in_journal: Vec<_> = source.ids.iter().take(kept).cloned().collect();
    let places = judge::check_logs(stage, &[source, unaware]).await?;
    for at in in_journal
        .iter()
        .map(|id| places.get(id).and_then(|at| at.first()))
    {
        let is_kept = at.is_some_and(|index| logs::log_of(*index) == 0);
        stage.findings.check(Predicate::WholeJournal, is_kept, || {
            format!("an event of the survivor's journal is at {at:?}")
        });
    }
    judge::check_in_force(stage).await?;
    judge::check_forgeries(stage, &lost).await
}

/// Appends some batches, and returns the last entry.
async fn write(
    stage: &mut ScenarioCluster,
    collector: &mut Collector,
    source: &mut EventSource,
) -> Result<u64> {
    let mut last = None;
    for _ in 0..stage.rng.between(5, 30) {
        last = entries(
            &collector
                .append(source.more(stage.rng.between(1, 20)))
                .await?,
        )
        .pop();
    }
    last.context("no receipt")
}

/// Sends a batch to a leader without followers, until it is on that leader's disk.
async fn write_alone(
    stage: &ScenarioCluster,
    leader: usize,
    collector: &mut Collector,
    source: &mut EventSource,
) -> Result<()> {
    let (events, directory) = (source.more(5), stage.file(&stage.node(leader)?.name));
    let id = source.ids.last().context("no event")?;
    tokio::select! {
        appended = collector.append(events) => anyhow::bail!("a leader without followers answered: {appended:?}"),
        found = until("the batch is in the leader's journal", async || holds(&directory.join("journal"), id).then_some(())) => found,
    }
}

fn holds(directory: &Path, bytes: &[u8]) -> bool {
    let mut files = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| fs::read(entry.path()).ok());
    files.any(|file| memchr::memmem::find(&file, bytes).is_some())
}

pub(super) async fn recover(
    stage: &mut ScenarioCluster,
    survivor: usize,
    options: &str,
) -> Result<()> {
    let (node, program) = (stage.node(survivor)?, stage.node_program());
    let config = format!("--config {}.toml", node.name);
    stage
        .run(
            program,
            &format!("recover plan {config} --checkpoint newest.checkpoint {options} --out plan"),
        )
        .await?;
    for registrar in ["alice", "bob"] {
        stage
            .typed(&format!(
                "cluster logs sign plan/order --signer {registrar}=keys/{registrar}.key.pem --yes"
            ))
            .await?;
    }
    stage.cluster.plan.new_peer_root(&node)?;
    stage
        .run(program, &format!("recover begin {config} --plan plan"))
        .await?;
    stage.start(survivor)?;
    stage.cluster.ready(survivor).await
}

pub(super) async fn check_loss(
    stage: &mut ScenarioCluster,
    known: u64,
    kind: SurvivorState,
) -> Result<()> {
    let logs = stage.client("admin")?.learn_logs().await?;
    let loss = logs
        .end(0)
        .and_then(|end| end.loss())
        .context("the first log did not end in a loss")?;
    let (lost, lags) = (loss.lost(), kind == SurvivorState::Lagging);
    let is_right = if lags {
        !lost.is_empty() && lost.end == known
    } else {
        lost.is_empty()
    };
    stage.findings.check(Predicate::LossReported, is_right, || {
        format!("{lost:?} is reported as lost; the newest checkpoint has size {known}")
    });
    stage.findings.count("entries lost", lost.end - lost.start);
    let mut probe = stage.collector("gateway", PROBE)?;
    let is_denied = act(&mut probe, "free").await?.is_none();
    stage
        .findings
        .check(Predicate::DeniedUntilConfirmed, is_denied == lags, || {
            format!("entries lost: {lags}, actions denied: {is_denied}")
        });
    stage.renew_policy().await?;
    if is_denied {
        stage
            .typed(&format!(
                "cluster logs confirm --reason checked --yes {RESPONDERS}"
            ))
            .await?;
        let is_allowed = act(&mut probe, "free").await?.is_some();
        stage
            .findings
            .check(Predicate::DeniedUntilConfirmed, is_allowed, || {
                "denied after the confirmation".to_owned()
            });
    }
    Ok(())
}

async fn check_stops(stage: &mut ScenarioCluster, node_index: usize) -> Result<()> {
    let ended = stage
        .cluster
        .take(node_index)?
        .ended(STOPS_WITHIN)
        .await
        .ok()
        .and_then(|status| status.code());
    stage
        .findings
        .check(Predicate::OldLogFenced, ended == Some(SUPERSEDED), || {
            format!("exit code of a lost node that came back: {ended:?}")
        });
    Ok(())
}

/// While the survivor is down, the two are a majority of the old log and cannot learn that it has
/// ended.
async fn both_return(
    stage: &mut ScenarioCluster,
    survivor: usize,
    lost: [usize; 2],
    source: &mut EventSource,
    unaware: &mut EventSource,
) -> Result<()> {
    stage.cluster.kill(survivor)?;
    lost.iter().try_for_each(|place| stage.start(*place))?;
    for name in ["unaware", "gateway"] {
        let profile = stage.cluster.plan.profile(name);
        fs::write(
            &profile,
            fs::read_to_string(&profile)?.replace("policy.txt", "first.policy"),
        )?;
    }
    // As if its profile were read-only: only its journal knows the successor.
    fs::remove_file(stage.cluster.plan.profile("gateway").with_extension("logs"))?;
    let mut misled = stage.collector("unaware", 0)?;
    ensure!(
        logs::log_of(write(stage, &mut misled, unaware).await?) == 0,
        "the lost nodes did not go on with the old log"
    );
    let appended = tokio::time::timeout(
        TEMPTED_FOR,
        stage.collector("gateway", 0)?.append(source.more(3)),
    )
    .await;
    stage.findings.check(
        Predicate::OldLogFenced,
        !matches!(appended, Ok(Ok(_))),
        || format!("a collector took {appended:?}"),
    );
    stage.cluster.plan.add_client("unaware")?;
    let opened = tokio::time::timeout(TEMPTED_FOR, stage.collector("unaware", 1)?.recover()).await;
    stage.findings.check(
        Predicate::OldLogFenced,
        !matches!(opened, Ok(Ok(_))),
        || "a collector with the new policy opened a lane".to_owned(),
    );
    // One reader has met the successor; the other has only the new policy.
    stage.client("auditor")?.all_published().await?;
    for reader in ["admin", "auditor"] {
        let read = stage
            .command(
                "proofline",
                &format!("evidence checkpoint --timeout 2 --profile clients/{reader}.toml"),
            )
            .output()
            .await?;
        stage
            .findings
            .check(Predicate::OldLogFenced, !read.status.success(), || {
                format!("{reader} took {}", said(&read))
            });
    }
    stage.start(survivor)?;
    stage.cluster.ready(survivor).await?;
    for place in lost {
        check_stops(stage, place).await?;
    }
    misled.append(unaware.again()).await?;
    stage
        .findings
        .count("events restored", misled.lost_sources() as u64);
    Ok(())
}

async fn grow(stage: &mut ScenarioCluster) -> Result<()> {
    for place in 3..5 {
        let (
            PlannedNode {
                node_id,
                name,
                peer,
                client,
                ..
            },
            key,
        ) = stage.cluster.add_node()?;
        stage.cluster.plan.add_client("admin")?;
        let register = format!(
            "cluster node register {} --node-id {node_id} --key keys/{name}.key.pem {REGISTRARS}",
            key.name
        );
        let output = stage.command("proofline", &register).output().await?;
        // The second node's registration is proven only once that node cosigns, so its exit code
        // is 4.
        ensure!(
            said(&output).contains(" as entry "),
            "{name} was not registered: {}",
            said(&output)
        );
        stage.start(place)?;
        stage.cluster.alive(place).await?;
        stage
            .typed(&format!(
                "cluster node add {node_id} --peer-address {peer} --client-address {client}"
            ))
            .await?;
        stage.renew_policy().await?;
    }
    stage
        .typed(&format!("cluster logs end --reason drill {REGISTRARS}"))
        .await
        .map(drop)
}
