//! The command line for collectors, auditors, responders and operators. `main.rs` is all that the
//! program adds.
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

// First, because the other modules use its macros.
#[macro_use]
mod output;

mod arguments;
mod backup_address;
mod command;
mod connection;
mod exit;
mod file_name;
mod genesis;
mod identity;
mod input;
mod lane;
mod otlp;
mod payload_record;
mod progress;
mod prompt;
mod usage;

use std::{io, process::ExitCode};

use clap::CommandFactory as _;
use proofline_util::clock;
use proofline_verifier::escape;
use proofline_views::error::in_one_line;
use tracing_subscriber::EnvFilter;

pub use self::output::streams::CapturedOutput;
use self::{arguments::OutputFormat, command::Arguments, exit::Exit};

/// Runs the command line of this process. `version` is what `--version` prints.
pub fn main(version: &'static str) -> ExitCode {
    let arguments =
        match Arguments::from_line(Arguments::command().version(version), std::env::args_os()) {
            Ok(arguments) => arguments,
            Err(error) => return usage::report(error).into(),
        };
    let filter = EnvFilter::try_from_env("PROOFLINE_LOG").unwrap_or_else(|_| EnvFilter::new("off"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .init();
    run_and_report(arguments).into()
}

/// Runs a command line on this thread, for tests. Help, usage errors, progress bars and receipts of
/// events are printed as usual.
pub fn capture(line: &[&str]) -> CapturedOutput {
    output::streams::capture(|| {
        Arguments::from_line(Arguments::command(), line)
            .map_or_else(usage::report, run_and_report)
            .number()
    })
}

/// Serves the console of a command line until it is dropped, for tests.
///
/// # Errors
/// If the line is invalid, or the console cannot serve.
pub async fn serve_console(line: &[String]) -> anyhow::Result<()> {
    command::serve_console(Arguments::from_line(Arguments::command(), line)?).await
}

fn run_and_report(arguments: Arguments) -> Exit {
    let format = arguments.global.output;
    match run(arguments) {
        Ok(exit) => exit,
        Err(error) if is_closed_pipe(&error) => Exit::Done,
        Err(error) => {
            report(&error);
            if format == OutputFormat::Json {
                // A failure to print cannot be reported anywhere.
                let _ = output::print_error(
                    exit::code(&error),
                    &in_one_line(&error),
                    exit::hint(&error),
                );
            }
            Exit::from_error(&error)
        }
    }
}

fn run(arguments: Arguments) -> anyhow::Result<Exit> {
    // The console runs commands on the workers, so they need the stack that the main thread has.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder
        .enable_all()
        .thread_stack_size(8 << 20)
        .on_thread_start(clock::inheritance())
        .build()?;

    let (format, details) = (arguments.global.output, arguments.global.details);
    let mut answer = runtime.block_on(command::run(arguments))?;
    if !details {
        answer.shorten_for_terminal();
    }
    answer.print(format)?;
    if let Some(error) = &answer.failure {
        report(error);
    }
    Ok(answer.exit)
}

/// The reader of our output has exited.
fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Prints the error in one line, and its hint in a second.
fn report(error: &anyhow::Error) {
    errln!(
        "\u{1b}[1;31merror:\u{1b}[0m {}",
        escape(&in_one_line(error))
    );
    if let Some(hint) = exit::hint(error) {
        errln!("\u{1b}[1mhint:\u{1b}[0m {hint}");
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;

    #[test]
    fn error_chain_omits_repeated_causes() {
        let inner = io::Error::other("disk full");
        let error = Err::<(), _>(inner)
            .context("cannot write: disk full")
            .context("line 3")
            .unwrap_err();
        assert_eq!(in_one_line(&error), "line 3: cannot write: disk full");
    }
}
