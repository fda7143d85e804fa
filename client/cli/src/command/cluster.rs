//! `proofline cluster`: the nodes, their logs, and their upkeep.

pub(super) mod backup;
mod clock;
pub(super) mod genesis;
pub(super) mod logs;
pub(super) mod membership;
pub(super) mod node;
pub(super) mod outlet;
pub(super) mod status;
pub(super) mod trust_policy;
pub(super) mod upgrade;

use anyhow::Result;
use clap::Subcommand;
use proofline_views::Connection;

use crate::{arguments::GlobalOptions, output::CommandOutput};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the nodes; exit code 7 if one does not respond, or has a problem
    #[command(after_help = "Example:\n  proofline cluster status --output json")]
    Status,
    /// Add and remove nodes, and register and retire their keys
    #[command(subcommand)]
    Node(NodeCommand),
    /// Write the trust policy for the current and all former nodes and logs, derived from the
    /// verified entries
    TrustPolicy(trust_policy::TrustPolicyArguments),
    /// Write a verified backup into a directory; a later run adds what is new
    Backup(backup::BackupArguments),
    /// Enable the log features of a new release, once every node runs it; takes two registrars
    Upgrade(upgrade::UpgradeArguments),
    /// List the logs, end one so that a successor continues, and confirm a recovery
    #[command(subcommand)]
    Logs(logs::LogsCommand),
    /// Accept a step of the clocks
    #[command(subcommand)]
    Clock(clock::ClockCommand),
    /// Notify identity providers, gateways and pagers of containments, and show the deliveries
    #[command(subcommand)]
    Outlet(outlet::OutletCommand),
    /// Make and show the genesis file, the first entry of a new ledger
    #[command(subcommand)]
    Genesis(genesis::GenesisCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    #[command(flatten)]
    Membership(membership::MembershipCommand),
    #[command(flatten)]
    Key(node::NodeKeyCommand),
}

pub(super) async fn run(
    command: ClusterCommand,
    global: &GlobalOptions,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        ClusterCommand::Status => status::run(&connect()?).await,
        ClusterCommand::Node(NodeCommand::Membership(arguments)) => {
            membership::run(arguments, &connect()?).await
        }
        ClusterCommand::Node(NodeCommand::Key(arguments)) => {
            node::run(arguments, &connect()?).await
        }
        ClusterCommand::TrustPolicy(arguments) => trust_policy::run(&arguments, &connect()?).await,
        ClusterCommand::Backup(arguments) => backup::run(&arguments, global, connect).await,
        ClusterCommand::Upgrade(arguments) => upgrade::run(arguments, &connect()?).await,
        ClusterCommand::Logs(arguments) => logs::run(arguments, connect).await,
        ClusterCommand::Clock(arguments) => clock::run(arguments, &connect()?).await,
        ClusterCommand::Outlet(arguments) => outlet::run(arguments, connect).await,
        ClusterCommand::Genesis(arguments) => genesis::run(arguments),
    }
}
