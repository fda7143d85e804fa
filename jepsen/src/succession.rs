//! Logs that end: planned changes under load and `kill -9`, and recoveries from a lost majority.
//!
//! Each scenario founds three real nodes on loopback, operates them with the product's commands,
//! and writes with the library's collectors. At its end it reads every log from every node and
//! judges them by its own predicates. It needs no root.

mod backup;
mod findings;
mod judge;
mod load;
mod loss;
mod planned;
mod stage;

use std::path::Path;

use anyhow::Result;

pub use self::findings::{Findings, Predicate};
pub use self::planned::STEPS;
use self::{
    loss::{AfterRecovery, SurvivorState},
    stage::ScenarioCluster,
};

/// What is done to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Three planned changes under load, without a fault
    Planned,
    /// One planned change under load, with `kill -9` of one node at one step
    OneKill,
    /// A planned change for each step and each victim: the leader, either follower, and all three
    EveryKill,
    /// The survivor has everything; the cluster grows back to three, and ends that log as planned
    WholeSurvivor,
    /// The survivor lags behind the newest checkpoint; one lost node comes back
    LaggingSurvivor,
    /// The end of the survivor's journal was never committed; both lost nodes come back while it is
    /// down
    UncommittedSurvivor,
    /// Two backups, the loss of all nodes and a restore, while collectors keep sending
    Backup,
}

/// A planted bug, the scenario that triggers it, and the predicate that must catch it.
pub type SuccessionBug = (&'static str, Scenario, Predicate);

/// The bugs of `proofline-node-planted` that concern the end of a log.
pub const BUGS: [SuccessionBug; 10] = [
    (
        "lane-heads-left-behind",
        Scenario::Planned,
        Predicate::NoneTwice,
    ),
    (
        "ended-log-acknowledges",
        Scenario::Planned,
        Predicate::NoneLost,
    ),
    (
        "containments-left-behind",
        Scenario::Planned,
        Predicate::StillInForce,
    ),
    (
        "session-begins-anew",
        Scenario::Planned,
        Predicate::SessionsGoOn,
    ),
    (
        "uncommitted-journal-dropped",
        Scenario::UncommittedSurvivor,
        Predicate::WholeJournal,
    ),
    (
        "newer-checkpoint-ignored",
        Scenario::LaggingSurvivor,
        Predicate::LossReported,
    ),
    (
        "recovery-unconfirmed-allows",
        Scenario::LaggingSurvivor,
        Predicate::DeniedUntilConfirmed,
    ),
    (
        "lost-node-runs-on",
        Scenario::LaggingSurvivor,
        Predicate::OldLogFenced,
    ),
    (
        "backup-unrecorded",
        Scenario::Backup,
        Predicate::BackupRecorded,
    ),
    (
        "restored-without-signatures",
        Scenario::Backup,
        Predicate::BackupWhole,
    ),
];

/// Runs a scenario in an empty directory, with a planted bug if one is named.
///
/// # Errors
/// When the cluster cannot be founded. What ends the scenario later is among the findings.
pub async fn run(
    scenario: Scenario,
    seed: u64,
    bug: Option<&str>,
    directory: &Path,
) -> Result<Findings> {
    run_with_backup_at("backup", scenario, seed, bug, directory).await
}

/// Like [`run`], with the address to which the scenario `backup` writes.
pub async fn run_with_backup_at(
    address: &str,
    scenario: Scenario,
    seed: u64,
    bug: Option<&str>,
    directory: &Path,
) -> Result<Findings> {
    // Only the planted program can wait at a step to be killed there.
    let waits = matches!(scenario, Scenario::OneKill | Scenario::EveryKill);
    let mut stage = ScenarioCluster::found(
        directory,
        seed,
        bug.or(waits.then_some(crate::planted::NONE)),
    )
    .await?;
    let ended = match scenario {
        Scenario::Planned => planned::run(&mut stage, &[None; 3]).await,
        Scenario::OneKill | Scenario::EveryKill => {
            let mut kills = planned::every_kill();
            stage.rng.shuffle(&mut kills);
            kills.truncate(if scenario == Scenario::OneKill {
                1
            } else {
                usize::MAX
            });
            planned::run(&mut stage, &kills).await
        }
        Scenario::Backup => backup::run(&mut stage, address).await,
        Scenario::WholeSurvivor => {
            loss::run(&mut stage, SurvivorState::Whole, AfterRecovery::Grows).await
        }
        Scenario::LaggingSurvivor => {
            loss::run(
                &mut stage,
                SurvivorState::Lagging,
                AfterRecovery::OneReturns,
            )
            .await
        }
        Scenario::UncommittedSurvivor => {
            loss::run(
                &mut stage,
                SurvivorState::Uncommitted,
                AfterRecovery::BothReturn,
            )
            .await
        }
    };
    stage.findings.unfinished = ended.err().map(|error| format!("{error:#}"));
    Ok(stage.findings)
}
