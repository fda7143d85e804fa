//! `proofline log`: reads the entries of the log.

mod calls;
mod query;
pub(super) mod show;
pub(super) mod tail;

use anyhow::Result;
use clap::Subcommand;
use proofline_views::Connection;

use super::lineage;
use crate::{arguments::OutputFormat, output::CommandOutput};

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// List calls with their person, verdict, deciding rule and outcome
    Calls(Box<calls::CallsArguments>),
    /// List the entries of an agent, a resource, a person or another key, with proof that none is
    /// missing
    Query(Box<query::QueryArguments>),
    /// Show one entry
    Show(show::EntryArguments),
    /// Follow the log as it grows, or write it into files for a SIEM
    Tail(tail::arguments::TailArguments),
}

pub(super) async fn run(
    command: LogCommand,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    match command {
        LogCommand::Calls(arguments) => calls::run(*arguments, connection, format).await,
        LogCommand::Query(arguments) => match arguments.as_calls() {
            Some(arguments) => calls::run(arguments, connection, format).await,
            None => lineage::run((*arguments).into(), connection, format).await,
        },
        LogCommand::Show(arguments) => show::run(&arguments, connection).await,
        LogCommand::Tail(arguments) => tail::run(arguments, connection, format).await,
    }
}
