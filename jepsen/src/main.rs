//! `proofline-jepsen`: injects faults into a Proofline cluster, and reports whether it kept its
//! guarantees.

mod arguments;

use std::{
    io::{ErrorKind, Write as _},
    path::Path,
    process::ExitCode,
    time::Instant,
};

use anyhow::{Context as _, Result, bail};
use clap::{Parser as _, ValueEnum as _};
use proofline_jepsen::{
    guard::{self, CleanupGuard},
    leftovers::{self, CleanupReport},
    planted::{Finding, campaign, table},
    run::{Ruling, RunEnvironment, RunOptions, Verdict, run},
    schedule::Schedule,
    simulation::{simulate, simulate_all},
    succession::{self, Scenario},
    world::RunNetwork,
};
use proofline_util::clock;
use tokio::signal::unix::{SignalKind, signal};

use crate::arguments::{
    Cli, Command, PlantedArguments, RunArguments, ScheduleArguments, SimulateArguments,
    SuccessionArguments,
};

/// A promise was broken.
const BROKEN: u8 = 3;
/// Seeds between two words of progress.
const PROGRESS_EVERY: u64 = 25;
/// The run proves nothing.
const UNKNOWN: u8 = 4;

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Run(arguments) => start(&arguments),
        Command::Succession(arguments) => end_logs(&arguments),
        Command::Schedule(chosen) => show(&chosen),
        Command::Planted(arguments) => hunt(&arguments),
        Command::Simulate(arguments) => simulate_seeds(&arguments),
        Command::Clean { when_gone } => clean(when_gone),
    };
    done.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn show(chosen: &ScheduleArguments) -> Result<ExitCode> {
    let schedule = Schedule::draw(
        chosen.seed,
        chosen.length(),
        &chosen.faults()?,
        chosen.nodes(),
    );
    // The schedule is long, and `head` may close the pipe before its end.
    writeln!(
        std::io::stdout(),
        "{}",
        serde_json::to_string_pretty(&schedule)?
    )
    .or_else(|error| {
        if error.kind() == ErrorKind::BrokenPipe {
            Ok(())
        } else {
            Err(error)
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

fn hunt(arguments: &PlantedArguments) -> Result<ExitCode> {
    let order = arguments.campaign(seconds_now())?;
    let tell = |it: &Finding| {
        let word = if it.is_caught {
            "noticed"
        } else {
            "NOT NOTICED"
        };
        eprintln!(
            "{}: {word} after {} seeds, {} s: {}",
            it.bug,
            it.seeds,
            it.took_s,
            it.noticed.broken.join(", ")
        );
    };
    let findings = campaign(&order, tell)?;
    println!("{}", table(&findings));
    Ok(if findings.iter().all(|it| it.is_caught) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(BROKEN)
    })
}

fn end_logs(arguments: &SuccessionArguments) -> Result<ExitCode> {
    let SuccessionArguments {
        seed,
        scenario: chosen,
        planted,
        backup_to,
        out,
    } = arguments;
    let out = out
        .clone()
        .unwrap_or_else(|| format!("jepsen-results/succession-{seed}-{}", seconds_now()).into());
    let runs: Vec<_> = if *planted {
        succession::BUGS
            .iter()
            .map(|(name, scenario, breaks)| (*scenario, Some((*name, breaks))))
            .collect()
    } else {
        Scenario::value_variants()
            .iter()
            .map(|scenario| (*scenario, None))
            .collect()
    };
    let (runtime, mut failures) = (tokio::runtime::Runtime::new()?, Vec::new());
    for (scenario, bug) in runs
        .into_iter()
        .filter(|(scenario, _)| chosen.is_empty() || chosen.contains(scenario))
    {
        let (value, (bug, breaks)) = (
            scenario
                .to_possible_value()
                .context("a scenario without a name")?,
            bug.unzip(),
        );
        let name = bug.unwrap_or(value.get_name());
        let (directory, began) = (out.join(name), Instant::now());
        let findings = runtime.block_on(until_interrupted(succession::run_with_backup_at(
            backup_to, scenario, *seed, bug, &directory,
        )))?;
        let (word, failure) = match breaks {
            Some(predicate) if findings.broken.contains_key(predicate) => ("noticed", None),
            Some(_) => ("NOT NOTICED", Some(BROKEN)),
            None if findings.holds() => ("holds", None),
            None if findings.broken.is_empty() => ("UNKNOWN", Some(UNKNOWN)),
            None => ("BROKEN", Some(BROKEN)),
        };
        print!(
            "{name}: {word}, {} s\n{findings}",
            began.elapsed().as_secs()
        );
        match failure {
            Some(_) => println!("  kept: {}", directory.display()),
            None => std::fs::remove_dir_all(&directory)?,
        }
        failures.extend(failure);
    }
    Ok(ExitCode::from(failures.into_iter().min().unwrap_or(0)))
}

fn simulate_seeds(arguments: &SimulateArguments) -> Result<ExitCode> {
    let seeds = arguments.seeds.clone();
    if let Some(file) = &arguments.trace {
        let run = simulate(seeds.start, None, true)?;
        std::fs::write(file, run.trace.join("\n"))
            .with_context(|| format!("cannot write {}", file.display()))?;
        println!(
            "seed {}: hash {}, trace in {}",
            run.seed,
            run.hash,
            file.display()
        );
    }
    let began = Instant::now();
    let all = seeds.end - seeds.start;
    let summary = simulate_all(seeds, arguments.twice, None, |summary| {
        if summary.seeds.is_multiple_of(PROGRESS_EVERY) {
            eprintln!(
                "{} of {all} seeds, {} with violations, {:.0?}",
                summary.seeds,
                summary.failed.len(),
                began.elapsed()
            );
        }
    })?;
    println!(
        "{summary}{:<28}{:>14.1}",
        "seconds",
        began.elapsed().as_secs_f64()
    );
    for (seed, found) in &summary.failed {
        println!("seed {seed}: {}", found.join("; "));
        println!(
            "  repeat it: proofline-jepsen simulate --seeds {seed}..{} --trace seed-{seed}.txt",
            seed + 1
        );
    }
    Ok(if summary.failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(BROKEN)
    })
}

fn clean(when_gone: Option<u32>) -> Result<ExitCode> {
    when_gone
        .map(guard::wait_until_gone)
        .transpose()
        .context("cannot wait for the harness")?;
    let removed = leftovers::sweep()?;
    say_removed(&removed);
    if removed.is_empty() {
        println!("nothing is left over");
    }
    Ok(ExitCode::SUCCESS)
}

fn say_removed(removed: &[CleanupReport]) {
    for run in removed {
        eprintln!(
            "removed what run {} left behind: {} processes, {} mounts, {} loop devices, {} \
             namespaces",
            run.run, run.processes, run.mounts, run.loop_devices, run.namespaces
        );
    }
}

/// The network is made on this thread, which then goes to where the clients are: so does every
/// thread that it starts.
fn start(arguments: &RunArguments) -> Result<ExitCode> {
    let order = arguments.order()?;
    let directory = arguments.directory(seconds_now());
    let (mut world, removed) = RunNetwork::raise(&directory, order.nodes, order.seed)?;
    say_removed(&removed);
    // Made before this thread goes to where the clients are, and dropped when all is removed.
    let guard =
        CleanupGuard::post().context("cannot start the process that cleans up after a crash")?;
    let namespaces = world.take_nodes();
    let ground = RunEnvironment {
        name: world.name().to_owned(),
        directory: world.directory().to_owned(),
        namespaces,
        control: world.control()?,
    };
    world.enter()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let verdict = runtime.block_on(until_interrupted(run(&order, ground)));
    runtime.shutdown_background();
    let directory = world.directory().to_owned();
    drop(world);
    drop(guard);
    finish(&order, &directory, verdict, arguments.keep)
}

async fn until_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    tokio::select! {
        done = work => done,
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("told to stop"),
    }
}

fn finish(
    order: &RunOptions,
    directory: &Path,
    verdict: Result<Verdict>,
    keep: bool,
) -> Result<ExitCode> {
    let repeat = || {
        eprintln!(
            "kept: {}\nrepeat it: {}",
            directory.display(),
            order.command
        )
    };
    let verdict = verdict.inspect_err(|_| repeat())?;
    for reason in &verdict.reasons {
        println!("  {reason}");
    }
    println!("{}", serde_json::to_string(&verdict.measures)?);
    println!(
        "verdict: {:?}; {}",
        verdict.ruling,
        directory.join("verdict.json").display()
    );
    match verdict.ruling {
        Ruling::Holds => {
            if !keep {
                remove_data(directory)?;
            }
            Ok(ExitCode::SUCCESS)
        }
        Ruling::Broken | Ruling::Unknown => {
            repeat();
            Ok(ExitCode::from(if verdict.ruling == Ruling::Broken {
                BROKEN
            } else {
                UNKNOWN
            }))
        }
    }
}

/// History, schedule, logs and verdict stay; disks and keys go.
fn remove_data(directory: &Path) -> Result<()> {
    for part in ["cluster", "disks", "clocks"] {
        let path = directory.join(part);
        std::fs::remove_dir_all(&path)
            .with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

fn seconds_now() -> u64 {
    clock::since_epoch().as_secs()
}
