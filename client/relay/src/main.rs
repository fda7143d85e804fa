//! `proofline-relay`: runs the relay, and the commands that agents start next to it: hooks, and a
//! proxy for an MCP server.

// The futures of the MCP proxy nest deeper than the default permits.
#![recursion_limit = "256"]

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use clap::{Parser, Subcommand};
use proofline_daemon::{log, panic};
use proofline_relay::{
    Config, HookArguments, McpArguments, SetupArguments, check, hook, mcp, recover, run, setup,
};
use proofline_workspace_hack as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

#[derive(Debug, Parser)]
#[command(
    name = "proofline-relay",
    about = "Runs next to your agents, which ask it for verdicts and report to it",
    version
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Args)]
struct ConfigFile {
    /// Configuration file, see docs/reference/configuration.md#relay
    #[arg(
        long,
        value_name = "FILE",
        env = "PROOFLINE_RELAY_CONFIG",
        default_value = "/etc/proofline/relay.toml"
    )]
    config: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve until SIGTERM
    #[command(after_help = "Example:\n  \
                            proofline-relay run --config /etc/proofline-relay/relay.toml")]
    Run(ConfigFile),
    /// Check the configuration, and say what it does not record
    #[command(after_help = "Example:\n  proofline-relay check --config relay.toml")]
    Check(ConfigFile),
    /// Take over with a data directory that is out of date, and keep only the events that the
    /// ledger lacks
    ///
    /// For a relay that was restored from a snapshot or a backup, and refuses to start. Stop every
    /// relay that uses the same registration first: afterwards this directory is the current one.
    /// The ledger must be reachable.
    #[command(after_help = "Example:\n  \
                      sudo -u proofline-relay proofline-relay recover --config \
                      /etc/proofline-relay/relay.toml")]
    Recover(ConfigFile),
    /// Print the hook settings for a coding agent, and what they do not cover. `proofline connect`
    /// installs them
    #[command(after_help = "Example:\n  \
                            proofline-relay setup codex --relay \
                            unix:/run/proofline-relay/relay.sock")]
    Setup(SetupArguments),
    /// Answer a hook of a coding agent, as JSON on standard input. `setup` prints the settings for
    /// it
    #[command(after_help = "Exit codes:\n  \
                      0  answered\n  \
                      1  a prompt or the outcome of a call could not be reported\n  \
                      2  the call must not run")]
    Hook(HookArguments),
    /// Run an MCP server, and ask for a verdict before each tool call
    Mcp(McpArguments),
}

/// Authorization requests make many small allocations on many threads.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let ended = match Arguments::parse().command {
        Command::Run(ConfigFile { config }) => serve(&config).map(|()| ExitCode::SUCCESS),
        Command::Check(ConfigFile { config }) => check_file(&config).map(|()| ExitCode::SUCCESS),
        Command::Recover(ConfigFile { config }) => take_over(&config).map(|()| ExitCode::SUCCESS),
        Command::Setup(arguments) => setup(&arguments).map(|()| ExitCode::SUCCESS),
        Command::Hook(arguments) => Ok(run_hook(&arguments)),
        Command::Mcp(arguments) => run_mcp_proxy(arguments),
    };
    let code = ended.unwrap_or_else(|error| {
        log::write_line(&format!("error: {error:#}"));
        ExitCode::FAILURE
    });
    log::flush();
    code
}

/// More threads than processors: a write to a journal holds one up while the disk takes another.
#[tokio::main(worker_threads = 8)]
async fn serve(config: &Path) -> Result<()> {
    start_logging()?;
    let config = Config::load_with_faulty_callers(config)?;

    let stop = CancellationToken::new();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let on_signal = stop.clone();
    tokio::spawn(async move {
        tokio::select! { _ = terminate.recv() => (), _ = interrupt.recv() => () }
        on_signal.cancel();
    });
    run(config, stop).await
}

fn check_file(config: &Path) -> Result<()> {
    let config = Config::load(config)?;
    let notes = check(&config)?;
    let count = |number: usize, noun: &str| {
        format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
    };
    println!(
        "{}, {}, to listen at {}",
        count(config.tenants.len(), "tenant"),
        count(config.callers.len(), "caller"),
        config.listen.http
    );
    notes.iter().for_each(|note| eprintln!("{note}"));
    Ok(())
}

#[tokio::main]
async fn take_over(config: &Path) -> Result<()> {
    start_logging()?;
    recover(&Config::load_with_faulty_callers(config)?).await
}

/// The agent waits for it: neither threads nor a log.
#[tokio::main(flavor = "current_thread")]
async fn run_hook(arguments: &HookArguments) -> ExitCode {
    hook(arguments).await
}

#[tokio::main]
async fn run_mcp_proxy(arguments: McpArguments) -> Result<ExitCode> {
    start_logging()?;
    mcp(arguments).await
}

fn start_logging() -> Result<()> {
    log::init("info")?;
    panic::abort_on_panic();
    Ok(())
}
