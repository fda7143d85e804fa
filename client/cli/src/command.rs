//! The commands, one file or folder for each, and their dispatch.

mod access;
mod agent;
mod approval;
mod audit;
mod ca;
mod cluster;
mod completions;
mod connect;
mod console;
mod contain;
mod event;
mod evidence;
mod findings;
mod incident;
mod lineage;
mod log;
mod older_clients;
mod overview;
mod payload;
mod profile_policy;
mod query;
mod query_result;
mod recovery_order;
mod review;
mod rules;
mod search;
mod session;
mod signing;
mod suggestion;
mod targets;

use std::{cell::RefCell, ffi::OsString};

use anyhow::Result;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use proofline_views::{Connection, error::is_unserved};

use crate::{
    arguments::GlobalOptions,
    exit::{Exit, MissingLog},
    output::CommandOutput,
};

const AFTER_HELP: &str = "\
Examples:
  export PROOFLINE_PROFILE=~/.config/proofline/prod.toml
  proofline cluster status
  proofline event import otlp traces.jsonl.gz --collector gateway --key gateway.key.pem \\
      --tenant acme --issuer https://idp.acme.example
  proofline evidence prove --session run-42 --tenant acme --out run-42.session-evidence
  proofline evidence verify run-42.session-evidence --policy ledger.policy

Exit codes:
  0  done               3  proven wrong          6  not allowed
  1  failed             4  could not be decided  7  degraded (status)
  2  wrong arguments    5  unreachable, or no quorum
  8  needs approval     9  needs a new sign-in   (propose)

Data goes to standard output, everything else to standard error. NO_COLOR is honoured.";

/// Records what AI agents did, and proves it: the command line of a Proofline ledger.
#[derive(Debug, Parser)]
#[command(name = "proofline", version, help_template = overview::template(), after_help = AFTER_HELP, propagate_version = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) global: GlobalOptions,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Open the console in your browser: see what happened, decide, and export the proof
    Console(console::ConsoleArguments),
    /// List, show and seal sessions, and count what one reached
    #[command(subcommand)]
    Session(session::SessionCommand),
    /// List calls, query the log, show one entry, and follow new ones
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Find prompts and tool calls by their content
    Search(search::SearchArguments),
    /// Trace a session, agent or resource: on whose authority, and what it touched
    Lineage(lineage::LineageArguments),
    /// Explain a call, and review authority, access, coverage and missing outcomes
    #[command(subcommand)]
    Review(review::ReviewCommand),
    /// Stop a session, an agent, a credential or everything; list and release containments
    #[command(subcommand)]
    Contain(contain::ContainCommand),
    /// Open, advance and list incidents
    #[command(subcommand)]
    Incident(incident::IncidentCommand),
    /// List approval requests; grant, deny and withdraw approvals
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// Check, test, simulate, activate and show rules
    #[command(subcommand)]
    Rules(rules::RulesCommand),
    /// Register and list agents, with their purposes, MCP servers and tools
    #[command(subcommand)]
    Agent(agent::AgentCommand),
    /// Connect Claude Code, Codex or Gemini CLI on this machine, and test the connection
    Connect(connect::ConnectArguments),
    /// Check the hooks, the relay and the rules that guard your coding agents
    Doctor(connect::DoctorArguments),
    /// Append and import events; propose a call, and report its outcome
    #[command(subcommand)]
    Event(event::EventCommand),
    /// Upload, read and erase payloads; set their retention and legal holds
    #[command(subcommand)]
    Payload(payload::PayloadCommand),
    /// Write the audit pack of a period: tables, a sample, and the evidence behind them
    Audit(Box<audit::AuditArguments>),
    /// Export, prove and verify: query results, sessions, decisions, checkpoints, archives
    #[command(subcommand)]
    Evidence(evidence::EvidenceCommand),
    /// Join and admit; manage roles, signing keys, collectors and second signatures
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Certificate authority: make the root keys; sign, renew and list certificates
    #[command(subcommand)]
    Ca(proofline_joining::CaCommand),
    /// Status, nodes, trust policy, backup, upgrade, successor logs, outlets and genesis
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArguments),
}

impl Arguments {
    /// Parses a command line. `program` is [`Self::command`], with its version.
    pub(crate) fn from_line(
        program: clap::Command,
        line: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<Self, clap::Error> {
        let matches = program.try_get_matches_from(line.into_iter().map(Into::into))?;

        crate::arguments::empty_window::check(&matches)?;
        Self::from_arg_matches(&matches)
    }
}

/// Returns all commands.
pub(crate) fn program() -> clap::Command {
    Arguments::command()
}

/// Runs a command.
pub(crate) async fn run(arguments: Arguments) -> Result<CommandOutput> {
    let Arguments { global, command } = arguments;

    let connected = RefCell::new(Vec::new());
    let connect = || {
        let connection = crate::connection::open(&global)?;
        connected.borrow_mut().push(connection.clone());
        Ok(connection)
    };

    // A backup or an append that has failed must be retried, as exit code 5 asks.
    let is_retried = matches!(command, Command::Cluster(_) | Command::Event(_));
    let output = match command {
        Command::Console(arguments) => console::run(arguments, connect).await,
        Command::Session(arguments) => session::run(arguments, &connect()?).await,
        Command::Log(arguments) => log::run(arguments, &connect()?, global.output).await,
        Command::Search(arguments) => search::run(arguments, connect).await,
        Command::Lineage(arguments) => lineage::run(arguments, &connect()?, global.output).await,
        Command::Review(arguments) => review::run(arguments, &connect()?).await,
        Command::Contain(arguments) => contain::run(arguments, &connect()?, global.output).await,
        Command::Incident(arguments) => incident::run(arguments, &connect()?).await,
        Command::Approval(arguments) => approval::run(arguments, &connect()?).await,
        Command::Rules(arguments) => rules::run(arguments, connect).await,
        Command::Agent(arguments) => agent::run(arguments, connect).await,
        Command::Connect(arguments) => self::connect::run(arguments, &global).await,
        Command::Doctor(arguments) => self::connect::doctor(arguments).await,
        Command::Event(arguments) => event::run(arguments, connect).await,
        Command::Payload(arguments) => payload::run(arguments, connect).await,
        Command::Audit(arguments) => audit::run(*arguments, connect).await,
        Command::Evidence(arguments) => evidence::run(arguments, &global, connect).await,
        Command::Access(arguments) => access::run(arguments, connect).await,
        Command::Ca(arguments) => ca::run(arguments, connect).await,
        Command::Cluster(arguments) => cluster::run(arguments, &global, connect).await,
        Command::Completions(arguments) => completions::run(arguments.shell),
    };

    let connected = connected.into_inner();
    if let Some(connection) = connected.first() {
        connection.finish().await;
    }

    // Whatever the command, a result that may lack something is no success.
    let is_incomplete = connected.iter().any(Connection::is_incomplete);
    let output = output.map_err(|error| {
        if is_unserved(&error) && !is_retried {
            error.context(MissingLog)
        } else {
            error
        }
    });
    output.map(|output| match output.exit {
        Exit::Done if is_incomplete => output.with_exit(Exit::Undecided),
        Exit::Unreachable if !is_retried && output.failure.as_ref().is_some_and(is_unserved) => {
            output.with_exit(Exit::Undecided)
        }
        _ => output,
    })
}

/// Serves `proofline console` until it is dropped, without catching signals.
pub(crate) async fn serve_console(Arguments { global, command }: Arguments) -> Result<()> {
    let Command::Console(arguments) = command else {
        anyhow::bail!("the command is not `console`");
    };
    console::serve(arguments, || crate::connection::open(&global)).await
}

#[cfg(test)]
mod tests;
