//! The commands, and their dispatch.

mod admit;
mod agent;
mod append;
mod approval;
mod archive;
mod backup;
mod checkpoint;
mod collector;
mod command_file;
mod completions;
mod console;
mod containment;
mod decision;
mod effect;
mod entry;
mod evidence;
mod findings;
mod genesis;
mod import;
mod incident;
mod join;
mod keys;
mod lineage;
mod log;
mod membership;
mod node;
mod operator;
mod outlet;
mod overview;
mod payload;
mod propose;
mod prove;
mod purpose;
mod query;
mod replay;
mod review;
mod role;
mod rules;
mod sealed;
mod session;
mod session_state;
mod signing;
mod status;
mod suggestion;
mod summary;
mod tail;
mod tool;
mod unasked;
mod upgrade;
mod verify;

use std::{cell::OnceCell, path::PathBuf};

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::{
    arguments::{
        AdmitArguments, AppendArguments, ArchiveArguments, ArchiveCheckArguments, BlastRadiusArguments, CommandFileCommand, EntryArguments,
        EvidenceCommand, GenesisCommand, GlobalOptions, ImportCommand, JoinCommand, LineageArguments, MembershipCommand, OutcomeArguments,
        ProposeArguments, ProveArguments, ReplayArguments, ReviewCommand, TailArguments, VerifyArguments,
    },
    connection::{Connection, renew_certificate_if_due},
    output::CommandOutput,
};

const AFTER_HELP: &str = "\
Examples:
  export PROOFLINE_PROFILE=~/.config/proofline/prod.toml
  proofline status
  proofline import otlp traces.jsonl.gz --collector gateway --key gateway.key.pem --tenant acme --issuer https://idp.acme.example
  proofline prove --session run-42 --tenant acme --out run-42.session-evidence
  proofline verify run-42.session-evidence --policy ledger.policy

Exit codes:
  0  done               3  proven wrong          6  not allowed
  1  failed             4  could not be decided  7  degraded (status)
  2  wrong arguments    5  unreachable, or no quorum
  8  needs an approval  9  needs a new sign-in   (propose)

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
    /// Request access to a ledger as a person, a collector or a node, and install the answer
    #[command(subcommand)]
    Join(JoinCommand),
    /// Admit people, collectors and nodes that requested access
    Admit(AdmitArguments),
    /// Make and show key files
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Register, revoke and list collectors
    #[command(subcommand)]
    Collector(collector::CollectorCommand),
    /// Register, revoke and list agents
    #[command(subcommand)]
    Agent(agent::AgentCommand),
    /// Register and revoke the signing keys of operators; takes two registrars
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Grant and revoke roles of client certificates
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Stop a session, an agent, a credential, a server, or everything
    #[command(subcommand)]
    Contain(containment::ContainCommand),
    /// List, follow and release containments
    #[command(subcommand)]
    Containment(containment::ContainmentCommand),
    /// Notify identity providers, gateways and pagers of containments, and show the deliveries
    #[command(subcommand)]
    Outlet(outlet::OutletCommand),
    /// Check, test, simulate, activate and show rules
    #[command(subcommand)]
    Rules(rules::RulesCommand),
    /// Export one decision, and recompute it offline
    #[command(subcommand)]
    Decision(decision::DecisionCommand),
    /// List, grant, deny and withdraw approvals
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// List intents that were allowed and have no outcome
    #[command(after_help = "Example:\n  proofline unresolved --tenant acme --older-than 600")]
    Unresolved(approval::UnresolvedArguments),
    /// Open, advance and list incidents
    #[command(subcommand)]
    Incident(incident::IncidentCommand),
    /// Protect evidence from erasure
    #[command(subcommand)]
    Hold(incident::HoldCommand),
    /// Commit to payloads, upload and read them, and erase those of a person
    #[command(subcommand)]
    Payload(payload::PayloadCommand),
    /// Set and show how long payloads are kept
    #[command(subcommand)]
    Retention(payload::RetentionCommand),
    /// Declare what agents are meant to do
    #[command(subcommand)]
    Purpose(purpose::PurposeCommand),
    /// Register and list MCP servers
    #[command(subcommand)]
    Server(purpose::ServerCommand),
    /// List tools, and approve their definitions
    #[command(subcommand)]
    Tool(tool::ToolCommand),
    /// Register and retire the keys of nodes (two registrars), and write the new trust policy
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Add nodes to the cluster and remove them
    #[command(subcommand)]
    Membership(MembershipCommand),
    /// List the logs, end one so that a successor continues, and confirm a recovery
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Enable the log features of a new release, once every node runs it; takes two registrars
    #[command(
        after_help = "This cannot be undone: older releases cannot open the log afterwards. `proofline status` shows the version in force.\n\n\
        Example:\n  proofline upgrade --reason 'release 0.2' --signer alice=alice.key.pem --signer bob=bob.key.pem"
    )]
    Upgrade(upgrade::UpgradeArguments),
    /// Show, sign and submit command files that need a second signature
    #[command(subcommand, name = "command")]
    Signed(CommandFileCommand),
    /// Make and show the genesis file, the first entry of a new ledger
    #[command(subcommand)]
    Genesis(GenesisCommand),
    /// Append events from a file of JSON
    Append(AppendArguments),
    /// Request authorization for an action, and run it if it is allowed
    Propose(ProposeArguments),
    /// Report the outcome of an action that `propose` allowed but did not run
    Outcome(OutcomeArguments),
    /// Import traces and logs of other systems
    #[command(subcommand)]
    Import(ImportCommand),
    /// Open the console in your browser: see what happened, decide, and export the proof
    Console(console::ConsoleArguments),
    /// List, show and seal sessions
    #[command(subcommand)]
    Session(session::SessionCommand),
    /// Show one entry
    Entry(EntryArguments),
    /// Trace a session, agent, resource or other key: on whose authority, and what it touched
    Lineage(LineageArguments),
    /// Count what a session reached: systems, resources, sessions, agents
    BlastRadius(BlastRadiusArguments),
    /// Explain an action, and review authority, access, coverage, collectors and unasked accesses
    #[command(subcommand)]
    Review(ReviewCommand),
    /// Export the result of a query as evidence that anyone can verify offline
    #[command(subcommand)]
    Evidence(EvidenceCommand),
    /// Write the proof of an entry or a session, for offline verification
    Prove(ProveArguments),
    /// Verify evidence files offline, as proofline-verify does
    Verify(VerifyArguments),
    /// Fetch and verify the newest checkpoint, and compare it with the last one seen
    #[command(
        after_help = "Examples:\n  proofline checkpoint\n  proofline checkpoint --node node-2.example\n  proofline checkpoint --out may.checkpoint"
    )]
    Checkpoint {
        /// Write the signed checkpoint to this new file, for --consistent-with later
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Show the nodes; exit code 7 if one does not respond
    #[command(after_help = "Example:\n  proofline status --output json")]
    Status,
    /// Follow the log as it grows, or write it into files for a SIEM
    Tail(TailArguments),
    /// Copy the verified log into a directory as C2SP tlog-tiles; a later run adds the new entries
    Archive(ArchiveArguments),
    /// Write a verified backup into a directory; a later run adds what is new
    Backup(backup::BackupArguments),
    /// Verify every file of an archive against its checkpoint, offline
    ArchiveCheck(ArchiveCheckArguments),
    /// Recompute the log from its entries, and compare it with the verified checkpoint
    Replay(ReplayArguments),
    /// Print a completion script for a shell
    #[command(after_help = "Example:\n  proofline completions bash > /etc/bash_completion.d/proofline")]
    Completions {
        /// Shell
        shell: clap_complete::Shell,
    },
}

/// Runs a command.
pub(crate) async fn run(arguments: Arguments) -> Result<CommandOutput> {
    let Arguments { global, command } = arguments;
    let connected = OnceCell::new();
    let connect = || {
        let connection = Connection::new(&global)?;
        connected.get_or_init(|| connection.client.clone());
        Ok(connection)
    };
    let answer = match command {
        Command::Join(it) => join::run(it),
        Command::Admit(it) => admit::run(it, connect).await,
        Command::Keys(it) => keys::run(it),
        Command::Verify(it) => verify::run(&it, &global),
        Command::Genesis(it) => genesis::run(it),
        Command::Signed(it) => command_file::run(it, connect).await,
        Command::Node(it) => node::run(it, &connect()?).await,
        Command::Membership(it) => membership::run(it, &connect()?).await,
        Command::Log(it) => log::run(it, connect).await,
        Command::Upgrade(it) => upgrade::run(it, &connect()?).await,
        Command::Completions { shell } => completions::run(shell),
        Command::Collector(it) => collector::run(it, &connect()?).await,
        Command::Agent(it) => agent::run(it, &connect()?).await,
        Command::Operator(it) => operator::run(it, &connect()?).await,
        Command::Role(it) => role::run(it, &connect()?).await,
        Command::Contain(it) => containment::contain(it, &connect()?).await,
        Command::Containment(it) => containment::run(it, &connect()?, global.output).await,
        Command::Outlet(it) => outlet::run(it, connect).await,
        Command::Rules(it) => rules::run(it, connect).await,
        Command::Decision(it) => decision::run(it, connect).await,
        Command::Approval(it) => approval::run(it, &connect()?).await,
        Command::Unresolved(it) => approval::unresolved(it, &connect()?).await,
        Command::Incident(it) => incident::run(it, &connect()?).await,
        Command::Hold(it) => incident::hold(it, &connect()?).await,
        Command::Payload(it) => payload::run(it, connect).await,
        Command::Retention(it) => payload::retention(it, &connect()?).await,
        Command::Purpose(it) => purpose::purpose(it, &connect()?).await,
        Command::Server(it) => purpose::server(it, &connect()?).await,
        Command::Tool(it) => tool::run(it, &connect()?).await,
        Command::Append(it) => append::run(it, &connect()?).await,
        Command::Propose(it) => propose::run(it, &connect()?).await,
        Command::Outcome(it) => propose::outcome(it, &connect()?).await,
        Command::Import(it) => import::run(it, connect).await,
        Command::Console(it) => console::run(it, connect).await,
        Command::Session(it) => session::run(it, &connect()?).await,
        Command::Entry(it) => entry::run(&it, &connect()?).await,
        Command::Lineage(it) => lineage::run(it, &connect()?, global.output).await,
        Command::BlastRadius(it) => lineage::blast_radius(it, &connect()?).await,
        Command::Review(it) => review::run(it, &connect()?).await,
        Command::Evidence(it) => evidence::run(it, connect).await,
        Command::Prove(it) => prove::run(it, &connect()?).await,
        Command::Checkpoint { out } => checkpoint::run(out.as_deref(), &connect()?).await,
        Command::Status => status::run(&connect()?).await,
        Command::Tail(it) => tail::run(it, &connect()?, global.output).await,
        Command::Archive(it) => archive::run(&it, &connect()?).await,
        Command::Backup(it) => backup::run(&it, &global, connect).await,
        Command::ArchiveCheck(it) => archive::check(&it, &global),
        Command::Replay(it) => replay::run(&it, &global, connect).await,
    };
    if let Some(client) = connected.get() {
        renew_certificate_if_due(client).await;
    }
    answer
}

#[cfg(test)]
mod tests;
