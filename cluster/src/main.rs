//! `proofline-cluster`: a Proofline cluster on this machine, for development and demonstration.

/// Prints a line, ignoring errors: the command must finish even if its output is closed.
macro_rules! print_line {
    ($($words:tt)*) => {
        drop(::std::io::Write::write_fmt(&mut ::std::io::stdout(), format_args!("{}\n", format_args!($($words)*))))
    };
}

mod admin;
mod demo;
mod lifecycle;
mod sample;

use std::{io::IsTerminal as _, path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::{Parser, Subcommand};
use proofline_backup as _;
use proofline_cluster::Tls;
use proofline_ledger::limits::APPLY_VERSION;
use proofline_workspace_hack as _;
use tokio::signal::unix::{SignalKind, signal};

/// Includes the commit, if the build knows it.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

const SIGHUP: u8 = 1;
const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;

#[derive(Debug, Parser)]
#[command(
    name = "proofline-cluster",
    version = VERSION,
    about = "A Proofline cluster on this machine, for development and demonstration",
    after_help = "Example:\n  proofline-cluster demo            # an agent incident, then a console with sample data\n  proofline-cluster up              # three nodes that stay until `down`\n  proofline --profile ~/.local/state/proofline/cluster/clients/admin.toml cluster status"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start nodes that keep running until `down`
    Up {
        /// Directory of the cluster: empty, or with a cluster that is stopped [default:
        /// ~/.local/state/proofline/cluster]
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// Number of nodes
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=9))]
        nodes: u64,
        /// Start without TLS; every process on this machine then holds every role
        #[arg(long)]
        insecure_loopback: bool,
        /// Apply version under which a new ledger begins; every node must support it
        #[arg(long, value_name = "VERSION", default_value_t = APPLY_VERSION, value_parser = clap::value_parser!(u32).range(1..=i64::from(APPLY_VERSION)))]
        apply_version: u32,
    },
    /// Show an agent incident from the first event to a forged file, and leave its evidence in
    /// ./proofline-demo
    #[command(after_help = "\
In a terminal the demo then records a month of sample activity, opens the console, and leaves the \
                            cluster running in ~/.local/state/proofline/demo/cluster. While that \
                            exists, another demo only starts it and opens the console.")]
    Demo {
        /// Keep the evidence in this directory instead, and the cluster with it
        #[arg(long, value_name = "DIR")]
        keep: Option<PathBuf>,
        /// End in the console, also without a terminal
        #[arg(long)]
        console: bool,
        /// End after the incident, also in a terminal
        #[arg(long, conflicts_with = "console")]
        no_console: bool,
    },
    /// Write a month of invented agent runs as OpenTelemetry traces, with their tool map
    #[command(after_help = "\
Example:
  proofline-cluster sample sample
  proofline event import otlp sample/traces.jsonl --tools sample/tools.toml --issuer https://idp.acme.example --dry-run")]
    Sample {
        /// Directory for traces.jsonl and tools.toml
        dir: PathBuf,
        /// The same seed gives the same runs on the same day
        #[arg(long, default_value_t = sample::DEFAULT_SEED)]
        seed: u64,
    },
    /// Stop the nodes of a cluster, its relay and the demo's console
    Down {
        /// Directory of the cluster
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// Remove its directory too, with everything in the ledger
        #[arg(long)]
        remove: bool,
    },
    /// Show the status of each node; exit code 7 if any is unhealthy
    Status {
        /// Directory of the cluster
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
}

#[tokio::main]
async fn main() -> ExitCode {
    run_until_signal(Cli::parse().command)
        .await
        .unwrap_or_else(|error| {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        })
}

/// Runs a command. On a signal, stops the processes that it started and removes its temporary
/// directory.
async fn run_until_signal(command: Command) -> Result<ExitCode> {
    if !matches!(command, Command::Up { .. } | Command::Demo { .. }) {
        return run(command).await;
    }

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;

    let number = tokio::select! {
        biased;
        _ = interrupt.recv() => SIGINT,
        _ = terminate.recv() => SIGTERM,
        _ = hangup.recv() => SIGHUP,
        done = run(command) => return done,
    };

    eprintln!("interrupted: stopping the processes that were started");
    Ok(ExitCode::from(128 + number))
}

async fn run(command: Command) -> Result<ExitCode> {
    match command {
        Command::Up {
            dir,
            nodes,
            insecure_loopback,
            apply_version,
        } => {
            let tls = if insecure_loopback {
                Tls::Off
            } else {
                Tls::Mutual
            };
            lifecycle::up(&directory(dir), nodes, tls, apply_version).await?;
        }
        Command::Demo {
            keep,
            console,
            no_console,
        } if console || (!no_console && std::io::stdout().is_terminal()) => {
            demo::run_to_console(keep, &state_directory().join("demo")).await?;
        }
        Command::Demo { keep, .. } => demo::run(keep).await?,
        Command::Sample { dir, seed } => sample::write(&dir, seed)?,
        Command::Down { dir, remove } => lifecycle::down(&directory(dir), remove)?,
        Command::Status { dir } => return lifecycle::status(&directory(dir)).await,
    }

    Ok(ExitCode::SUCCESS)
}

/// Returns the given cluster directory, or the default.
fn directory(given: Option<PathBuf>) -> PathBuf {
    given.unwrap_or_else(|| state_directory().join("cluster"))
}

fn state_directory() -> PathBuf {
    let state = || std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/state"));
    state()
        .or_else(home)
        .unwrap_or_else(|| PathBuf::from("."))
        .join("proofline")
}
