//! What was typed.

mod cluster;
mod containment;
mod deciding;
mod evidence;
mod incident;
mod ingest;
mod joining;
mod lineage;
mod outlet;
mod overview;
mod payload;
mod proposing;
mod registry;
mod review;
mod tool;
mod tool_map;

use std::{path::PathBuf, str::FromStr, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};

pub(crate) use cluster::{CommandFileCommand, GenesisCommand, MembershipCommand, NodeCommand, UpgradeArguments};
pub(crate) use containment::{ContainCommand, ContainmentCommand};
pub(crate) use deciding::{
    ActivateArguments, AnswerArguments, ApprovalCommand, ClassificationName, DecisionCommand, PurposeArguments, PurposeCommand,
    RulesCommand, ServerArguments, ServerCommand, SimulateArguments, UnresolvedArguments,
};
pub(crate) use evidence::{
    ArchiveArguments, ArchiveCheckArguments, EntryArguments, ProveArguments, ReplayArguments, SessionCommand, SessionSelector,
    TailArguments, VerifyArguments,
};
pub(crate) use incident::{HoldCommand, IncidentCommand};
pub(crate) use ingest::{AppendArguments, CollectorArguments, ImportCommand, LaneArguments, OtlpArguments, Subjects};
pub(crate) use joining::{AdmitArguments, JoinCommand, JoinPlace};
pub(crate) use lineage::{
    BlastRadiusArguments, DirectionName, EvidenceArguments, EvidenceCommand, FilterArguments, KeyArguments, LineFormat, LineageArguments,
    ReachArguments, WindowEnd,
};
pub(crate) use outlet::{KeyKind, OutletCommand};
pub(crate) use payload::{CommitArguments, EraseArguments, GetArguments, PayloadCommand, PutArguments, RetentionCommand, SubjectArguments};
pub(crate) use proposing::{OutcomeArguments, PermitName, ProposeArguments};
pub(crate) use registry::{
    AgentCommand, AgentRegistration, AgentStateName, CollectorCommand, CollectorRegistration, KeysCommand, OperatorCommand, PublicKey,
    RoleArguments, RoleCommand, SignerFile, Signing, VantageName,
};
pub(crate) use review::{ReviewCommand, WindowArguments};
pub(crate) use tool::{PinArguments, ToolCommand};
pub(crate) use tool_map::ToolMapArguments;

/// Where the help of each command lists the options that all commands have: last.
const CONNECTION: &str = "Connection and output";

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
    pub(crate) global: Global,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Args)]
pub(crate) struct Global {
    /// Profile (TOML): names the log, its nodes, the policy, and your certificate
    #[arg(long, global = true, env = "PROOFLINE_PROFILE", value_name = "FILE", help_heading = CONNECTION)]
    pub(crate) profile: Option<PathBuf>,

    /// Table for people, or versioned JSON for scripts (64-bit numbers are strings)
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        env = "PROOFLINE_OUTPUT",
        default_value_t = OutputFormat::Table,
        help_heading = CONNECTION
    )]
    pub(crate) output: OutputFormat,

    /// File that remembers the newest verified checkpoint [default: next to the profile]
    #[arg(long, global = true, env = "PROOFLINE_HELD", value_name = "FILE", help_heading = CONNECTION)]
    pub(crate) held: Option<PathBuf>,

    /// Ask only this node of the profile: host or host:port of its endpoint
    #[arg(long, global = true, value_name = "NODE", help_heading = CONNECTION)]
    pub(crate) node: Option<String>,

    /// Seconds to keep trying when nodes do not answer
    #[arg(long, global = true, value_name = "SECONDS", default_value = "30", value_parser = seconds, help_heading = CONNECTION)]
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Table,
    Json,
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
    Keys(KeysCommand),
    /// Register, revoke and list collectors
    #[command(subcommand)]
    Collector(CollectorCommand),
    /// Register, revoke and list agents
    #[command(subcommand)]
    Agent(AgentCommand),
    /// Register and revoke operators; takes two signers
    #[command(subcommand)]
    Operator(OperatorCommand),
    /// Grant and revoke roles of client certificates
    #[command(subcommand)]
    Role(RoleCommand),
    /// Stop a session, an agent, a credential, a server, or everything
    #[command(subcommand)]
    Contain(ContainCommand),
    /// List, follow and release containments
    #[command(subcommand)]
    Containment(ContainmentCommand),
    /// Notify identity providers, gateways and pagers of containments, and show the deliveries
    #[command(subcommand)]
    Outlet(OutletCommand),
    /// Check, test, simulate, activate and show rules
    #[command(subcommand)]
    Rules(RulesCommand),
    /// Export one decision, and recompute it offline
    #[command(subcommand)]
    Decision(DecisionCommand),
    /// List, grant, deny and withdraw approvals
    #[command(subcommand)]
    Approval(ApprovalCommand),
    /// List intents that were allowed and have no outcome
    #[command(after_help = "Example:\n  proofline unresolved --tenant acme --older-than 600")]
    Unresolved(UnresolvedArguments),
    /// Open, advance and list incidents
    #[command(subcommand)]
    Incident(IncidentCommand),
    /// Protect evidence from erasure
    #[command(subcommand)]
    Hold(HoldCommand),
    /// Commit to payloads, upload and read them, and erase those of a person
    #[command(subcommand)]
    Payload(PayloadCommand),
    /// Set and show how long payloads are kept
    #[command(subcommand)]
    Retention(RetentionCommand),
    /// Declare what agents are meant to do
    #[command(subcommand)]
    Purpose(PurposeCommand),
    /// Register and list MCP servers
    #[command(subcommand)]
    Server(ServerCommand),
    /// List tools, and approve their definitions
    #[command(subcommand)]
    Tool(ToolCommand),
    /// Register and retire the keys of nodes (two signers), and write the new policy file
    #[command(subcommand)]
    Node(NodeCommand),
    /// Add nodes to the cluster and remove them
    #[command(subcommand)]
    Membership(MembershipCommand),
    /// Enable the log features of a new release, once every node runs it; takes two registrars
    #[command(
        after_help = "This cannot be undone: older releases cannot open the log afterwards. `proofline status` shows the version in force.\n\n\
        Example:\n  proofline upgrade --reason 'release 0.2' --signer alice=alice.key.pem --signer bob=bob.key.pem"
    )]
    Upgrade(UpgradeArguments),
    /// Show, sign and submit command files that need a second operator
    #[command(subcommand, name = "command")]
    Signed(CommandFileCommand),
    /// Make and show the genesis file, the first entry of a new ledger
    #[command(subcommand)]
    Genesis(GenesisCommand),
    /// Append events from a file of JSON
    Append(AppendArguments),
    /// Ask for a verdict before an action, and run it if it is allowed
    Propose(ProposeArguments),
    /// Report the outcome of an action that `propose` allowed but did not run
    Outcome(OutcomeArguments),
    /// Import traces and logs of other systems
    #[command(subcommand)]
    Import(ImportCommand),
    /// List, show and seal sessions
    #[command(subcommand)]
    Session(SessionCommand),
    /// Show one entry
    Entry(EntryArguments),
    /// Trace a session, agent, resource or other key: on whose authority, and what it touched
    Lineage(LineageArguments),
    /// Count what a session reached: systems, resources, sessions, agents
    BlastRadius(BlastRadiusArguments),
    /// Explain an action, and review authority, access, coverage and collectors
    #[command(subcommand)]
    Review(ReviewCommand),
    /// Export the answer to a question as evidence that anyone can verify offline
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
    /// Show the nodes; exit code 7 if one does not answer
    #[command(after_help = "Example:\n  proofline status --output json")]
    Status,
    /// Follow the log as it grows
    Tail(TailArguments),
    /// Copy the verified log into a directory as C2SP tlog-tiles; a later run adds the new entries
    Archive(ArchiveArguments),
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

fn seconds(text: &str) -> Result<Duration, String> {
    u64::from_str(text).map(Duration::from_secs).map_err(|_| "expected a whole number of seconds".to_owned())
}

#[cfg(test)]
mod tests;
