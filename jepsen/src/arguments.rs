//! The command-line arguments.

use std::{ops::Range, path::PathBuf, time::Duration};

use anyhow::{Result, bail};
use clap::{Args, Parser, Subcommand, ValueEnum as _};
use proofline_jepsen::{
    planted::{BUGS, Campaign},
    run::RunOptions,
    schedule::{Fault, FaultGroup},
    succession::Scenario,
};

#[derive(Debug, Parser)]
#[command(
    name = "proofline-jepsen",
    version,
    about = "Injects faults into a cluster of real processes, and checks whether it kept its \
             promises",
    after_help = "Examples:\n  \
        proofline-jepsen run --seed 7 --for 5m                       # every fault\n  \
        proofline-jepsen run --seed 7 --for 15m --nodes 5            # five voters; or three and a --learner\n  \
        proofline-jepsen run --seed 7 --for 60s --faults process,isolate-leader\n  \
        proofline-jepsen schedule --seed 7 --for 5m                  # prints the faults and their times\n  \
        proofline-jepsen planted --bug cascade-one-level             # runs nodes with a planted bug: is it detected?\n  \
        proofline-jepsen simulate --seeds 0..100 --twice 5           # without processes or real time; needs no root\n  \
        proofline-jepsen clean                                       # after a run that was killed\n\n\
        Exit codes: 0 every promise was kept, 1 failed, 2 usage, 3 a promise was broken, 4 unknown: the run proves nothing.\n\
        A run needs root for its network namespaces, mounts and loop devices. It removes them at the end, and sends nothing off the machine."
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a cluster with a workload, inject the faults of a seed, and check the result
    Run(RunArguments),
    /// Run nodes with planted bugs, and report which are detected
    Planted(PlantedArguments),
    /// End logs as planned under kill -9, and after a lost majority; needs no root
    Succession(SuccessionArguments),
    /// Print the faults of a seed without a run
    Schedule(ScheduleArguments),
    /// Simulate the replicated core once for each seed, and check the result
    Simulate(SimulateArguments),
    /// Remove what killed runs left
    Clean {
        /// First wait until this process has ended: each run starts such a guard
        #[arg(long, value_name = "PROCESS", hide = true)]
        when_gone: Option<u32>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SuccessionArguments {
    /// Seed of all random choices
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Comma-separated scenarios [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) scenario: Vec<Scenario>,
    /// Run the scenarios with their planted bugs, and report which are detected
    #[arg(long)]
    pub(crate) planted: bool,
    /// Where the scenario `backup` writes: an empty s3://BUCKET/PREFIX, or a directory in the
    /// cluster's
    #[arg(long, value_name = "ADDRESS", default_value = "backup")]
    pub(crate) backup_to: String,
    /// Directory that keeps the clusters of failed runs [default:
    /// jepsen-results/succession-SEED-TIME]
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}

/// The arguments that determine a schedule.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScheduleArguments {
    /// Seed of all random choices
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Duration of the faults: 90s, 5m, 1h
    #[arg(long = "for", value_name = "DURATION", default_value = "60s", value_parser = duration)]
    length: Duration,
    /// Comma-separated faults, or groups of them: all, network, process, disk, clock, corruption,
    /// membership, relay, none
    #[arg(
        long,
        value_name = "LIST",
        default_value = "all",
        value_delimiter = ','
    )]
    faults: Vec<String>,
    /// Number of voters
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Add a member that stays a learner
    #[arg(long)]
    learner: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RunArguments {
    #[command(flatten)]
    chosen: ScheduleArguments,
    /// Directory for the results [default: a new one in jepsen-results]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Keep disks and keys even if every promise was kept
    #[arg(long)]
    pub(crate) keep: bool,
    /// Size of the disk of each node, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 512)]
    disk_mib: u64,
    /// Raft entries between two snapshots of a node; few, so that a short run has some
    #[arg(long, value_name = "N", default_value_t = 150)]
    snapshot_entries: u64,
    /// Directory with the programs of an earlier release, which run until the fault `upgrade`
    /// replaces them
    #[arg(long, value_name = "DIR", conflicts_with = "planted")]
    from: Option<PathBuf>,
    /// Run the test build of the nodes, with this planted bug or with `none`
    #[arg(long, value_name = "NAME")]
    planted: Option<String>,
}

/// The arguments of a campaign against planted bugs.
#[derive(Debug, Args)]
pub(crate) struct PlantedArguments {
    /// Bug to plant, repeatable [default: all]
    #[arg(long = "bug", value_name = "NAME")]
    bugs: Vec<String>,
    /// Seeds to try for each bug until it is detected
    #[arg(long, value_name = "N", default_value_t = 5)]
    seeds: u64,
    /// Duration of the faults in each run: 90s, 5m [default: depends on the bug]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    length: Option<Duration>,
    /// Directory for the results [default: a new one in jepsen-results]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl PlantedArguments {
    pub(crate) fn campaign(&self, now: u64) -> Result<Campaign> {
        let known = |name: &String| match BUGS.iter().find(|bug| bug.name == name) {
            Some(bug) => Ok(*bug),
            None => bail!(
                "there is no bug {name:?}; bugs: {}",
                BUGS.map(|bug| bug.name).join(", ")
            ),
        };
        let bugs = if self.bugs.is_empty() {
            BUGS.to_vec()
        } else {
            self.bugs.iter().map(known).collect::<Result<_>>()?
        };
        let directory = self
            .out
            .clone()
            .unwrap_or_else(|| PathBuf::from("jepsen-results").join(format!("planted-{now}")));
        Ok(Campaign {
            bugs,
            seeds: self.seeds,
            seconds: self.length.map(|length| length.as_secs()),
            directory,
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct SimulateArguments {
    /// Range of seeds, without the last one: 0..100
    #[arg(long, value_name = "A..B", default_value = "0..100", value_parser = seeds)]
    pub(crate) seeds: Range<u64>,
    /// Number of seeds to run twice: both runs must be identical
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) twice: u64,
    /// Write everything that happened with the first seed to this file
    #[arg(long, value_name = "FILE")]
    pub(crate) trace: Option<PathBuf>,
}

impl ScheduleArguments {
    /// Returns the number of nodes, with the learner.
    pub(crate) fn nodes(&self) -> usize {
        self.nodes + usize::from(self.learner)
    }

    pub(crate) fn length(&self) -> Duration {
        self.length
    }

    /// Returns the chosen faults, in a fixed order and once each.
    pub(crate) fn faults(&self) -> Result<Vec<Fault>> {
        let mut chosen = Vec::new();
        if self.faults == ["none"] {
            return Ok(chosen);
        }
        for word in &self.faults {
            match (
                FaultGroup::from_str(word, true),
                Fault::from_str(word, true),
            ) {
                (Ok(group), _) => chosen.extend(FaultGroup::faults(&[group])),
                (_, Ok(fault)) => chosen.push(fault),
                _ => bail!("there is no fault or group {word:?}; faults: {}", names()),
            }
        }
        chosen.sort_unstable();
        chosen.dedup();
        Ok(chosen)
    }
}

fn names() -> String {
    let names = Fault::value_variants()
        .iter()
        .filter_map(|fault| Some(fault.to_possible_value()?.get_name().to_owned()));
    names.collect::<Vec<_>>().join(", ")
}

impl RunArguments {
    pub(crate) fn order(&self) -> Result<RunOptions> {
        let command = std::env::args().collect::<Vec<_>>().join(" ");
        Ok(RunOptions {
            seed: self.chosen.seed,
            length: self.chosen.length(),
            faults: self.chosen.faults()?,
            nodes: self.chosen.nodes(),
            learners: self.chosen.learner.into(),
            disk_mebibytes: self.disk_mib,
            snapshot_entries: self.snapshot_entries,
            planted: self.planted.clone(),
            earlier: self.from.clone(),
            command,
        })
    }

    pub(crate) fn directory(&self, now: u64) -> PathBuf {
        self.out.clone().unwrap_or_else(|| {
            PathBuf::from("jepsen-results").join(format!("seed-{}-{now}", self.chosen.seed))
        })
    }
}

/// Reads `0..100`.
fn seeds(text: &str) -> Result<Range<u64>, String> {
    let bad = || format!("{text:?} is not a range of seeds, such as 0..100");
    let (from, to) = text.split_once("..").ok_or_else(bad)?;
    let seeds = from.parse().map_err(|_| bad())?..to.parse().map_err(|_| bad())?;
    if seeds.is_empty() {
        Err(bad())
    } else {
        Ok(seeds)
    }
}

/// Reads `90s`, `5m` or `1h`.
fn duration(text: &str) -> Result<Duration, String> {
    let bad = || format!("{text:?} is not a duration, such as 90s, 5m or 1h");
    let (number, unit) = text
        .split_at_checked(text.len().saturating_sub(1))
        .ok_or_else(bad)?;
    let number: u64 = number.parse().map_err(|_| bad())?;
    let seconds = match unit {
        "s" => Some(number),
        "m" => number.checked_mul(60),
        "h" => number.checked_mul(3_600),
        _ => None,
    };
    seconds
        .filter(|seconds| *seconds > 0)
        .map(Duration::from_secs)
        .ok_or_else(bad)
}
