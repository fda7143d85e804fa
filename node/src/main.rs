//! `proofline-node`: one node of a Proofline ledger.

use std::{
    env,
    io::{self, Write as _},
    num::NonZeroUsize,
    os::unix::process::CommandExt as _,
    process::{self, ExitCode as ProcessExitCode},
    time::Duration,
};

use clap::{CommandFactory as _, FromArgMatches as _};
use proofline_daemon::{log, panic};
use proofline_node::{
    cli::{
        arguments::{Cli, Command, RecoverCommand},
        recover, serve_log, service,
    },
    config::{Config, ConfigError, ConfigSource},
    exit::ExitCode,
    server::{self, InitMode, NodeError},
};
use proofline_workspace_hack as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// What `--version` prints: with the commit, when the build knows it.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};
/// The commit alone.
const COMMIT: &str = match option_env!("PROOFLINE_COMMIT") {
    Some(commit) => commit,
    None => "",
};

/// A node constantly makes small, short-lived allocations on many threads.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The default log filter, unless `PROOFLINE_LOG` is set. openraft's replication logs an
/// unreachable node ten times a second, without its name; the node itself logs it once.
const DEFAULT_LOG_FILTER: &str = "info,openraft=error,openraft::replication=off";

/// The maximum number of malloc arenas, which glibc reads at process start.
const C_ARENAS: &str = "MALLOC_ARENA_MAX";

/// How long an ending process waits for blocking work, which a disk that hangs would hold for ever.
const BLOCKING_WORK_TIMEOUT: Duration = Duration::from_secs(20);

fn main() -> ProcessExitCode {
    let matches = Cli::command().version(VERSION).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());

    if let Err(error) = log::init(DEFAULT_LOG_FILTER) {
        log::write_line(&format!("cannot start the log: {error}"));
        return ExitCode::Generic.into();
    }
    panic::abort_on_panic();

    let code = match cli.command {
        Command::Init {
            source,
            bootstrap,
            start,
        } => {
            let founding = if bootstrap {
                InitMode::Bootstrap
            } else {
                InitMode::Join
            };
            with_config(Config::load(&source), |config| {
                let report = server::initialise(&config, founding);
                finish(report, &config, start.then_some(&source))
            })
        }
        Command::Run { source } => {
            if let Err(error) = reexec_with_one_arena() {
                tracing::warn!(%error, "cannot configure the allocator: this node will use more memory");
            }
            with_config(Config::load(&source), run)
        }
        Command::ServeLog {
            config,
            insecure_loopback,
        } => exit_code(until_signal(async |shutdown| {
            serve_log::run(&config, insecure_loopback, shutdown).await
        })),
        Command::Recover(RecoverCommand::Plan(args)) => {
            with_config(Config::load_to_recover(&args.source), |config| {
                let report = runtime()?.block_on(recover::plan(&config, &args));
                finish(report, &config, None)
            })
        }
        Command::Recover(RecoverCommand::Begin {
            source,
            plan,
            start,
        }) => with_config(Config::load_to_recover(&source), |config| {
            let begun = runtime()?.block_on(recover::begin(&config, &plan));
            finish(begun, &config, start.then_some(&source))
        }),
        Command::Recover(RecoverCommand::Rehearse(args)) => {
            exit_code(recover::rehearse(&args).map(print))
        }
        Command::Recover(RecoverCommand::SharedLog(args)) => {
            exit_code(recover::rebuild_shared_log(&args).map(print))
        }
    };

    log::flush();
    code.into()
}

fn with_config(
    loaded: Result<Config, ConfigError>,
    act: impl FnOnce(Config) -> Result<(), NodeError>,
) -> ExitCode {
    let config = match loaded {
        Ok(config) => config,
        Err(error) => {
            tracing::error!("{error}");
            return ExitCode::Generic;
        }
    };
    exit_code(act(config))
}

/// Ends a step that worked on the node's files, and starts the node if there is a configuration to
/// `start`.
fn finish(
    output: Result<String, NodeError>,
    config: &Config,
    start: Option<&ConfigSource>,
) -> Result<(), NodeError> {
    // The owner is restored even if the step failed, but the step's own error is reported first.
    let restored = service::restore_owner(config);
    print(output?);
    restored?;

    // Starting replaces this process, so buffered log lines would be lost.
    log::flush();
    start.map_or(Ok(()), |source| {
        Err(service::start(source, &config.data_dir))
    })
}

fn print(output: String) {
    // Standard output may be closed.
    drop(writeln!(io::stdout(), "{output}"));
}

fn exit_code(done: Result<(), NodeError>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::Success,
        Err(error) => {
            if let NodeError::PayloadsMissing { report, .. } = &error {
                print(report.clone());
            }
            tracing::error!("{error}");
            ExitCode::from(&error)
        }
    }
}

/// Re-executes this process with one malloc arena, unless the variable is already set. Only RocksDB
/// uses that heap, and it allocates large blocks on some threads and frees them on others: with an
/// arena for each thread, a third of a node's memory was lost to fragmentation
/// (docs/internals/decisions.md, "One heap arena"). Returns only when it does not re-execute.
fn reexec_with_one_arena() -> io::Result<()> {
    let program = env::current_exe()?;
    // When a loader was named on the command line, the current executable is the loader.
    let is_ours = program
        .file_name()
        .is_some_and(|name| name.as_encoded_bytes().starts_with(b"proofline-node"));
    if !is_ours || env::var_os(C_ARENAS).is_some() {
        return Ok(());
    }

    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_else(|| "proofline-node".into());
    Err(process::Command::new(program)
        .arg0(name)
        .args(arguments)
        .env(C_ARENAS, "1")
        .exec())
}

fn run(config: Config) -> Result<(), NodeError> {
    if matches!(
        config.security,
        proofline_node::config::TransportSecurity::Loopback
    ) {
        tracing::warn!(
            "############################################################################"
        );
        tracing::warn!(
            "# INSECURE: no TLS. Every process on this machine has every role.          #"
        );
        tracing::warn!(
            "# For development on loopback addresses only.                              #"
        );
        tracing::warn!(
            "############################################################################"
        );
    }

    until_signal(async |shutdown| server::run(config, COMMIT, shutdown).await)
}

fn until_signal(
    serve: impl AsyncFnOnce(CancellationToken) -> Result<(), NodeError>,
) -> Result<(), NodeError> {
    let runtime =
        runtime().map_err(|error| NodeError::Raft(format!("cannot start the runtime: {error}")))?;

    let ended = runtime.block_on(async {
        let shutdown = CancellationToken::new();
        tokio::spawn(cancel_on_signal(shutdown.clone()));
        serve(shutdown).await
    });

    runtime.shutdown_timeout(BLOCKING_WORK_TIMEOUT);
    ended
}

/// One processor is left to the apply thread and the Raft log's writer thread.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let processors = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(processors.saturating_sub(1).max(1));
    }

    // Run tasks in FIFO order, so that a connection writes the responses of a whole group at once
    // instead of one by one.
    #[cfg(tokio_unstable)]
    builder.disable_lifo_slot();
    builder.enable_all().build()
}

async fn cancel_on_signal(shutdown: CancellationToken) {
    let (Ok(mut terminate), Ok(mut interrupt)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) else {
        tracing::error!("cannot receive signals");
        return;
    };

    tokio::select! {
        _ = terminate.recv() => (),
        _ = interrupt.recv() => (),
    }
    tracing::info!("stopping");
    shutdown.cancel();
}
