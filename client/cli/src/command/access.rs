//! `proofline access`: who may call the ledger, and who may sign its commands.

pub(super) mod admit;
pub(super) mod collector;
pub(super) mod command_file;
mod holders;
pub(super) mod join;
pub(super) mod keys;
pub(super) mod operator;
pub(super) mod role;
mod tenant_keys;
mod token_key;

use anyhow::Result;
use clap::Subcommand;
use proofline_views::Connection;

use crate::output::CommandOutput;

#[derive(Debug, Subcommand)]
pub(crate) enum AccessCommand {
    /// Request access to a ledger as a person, a collector or a node, and install the answer
    #[command(subcommand)]
    Join(join::arguments::JoinCommand),
    /// Admit people, collectors and nodes that requested access
    Admit(admit::AdmitArguments),
    /// List everybody who may call the ledger or sign for it
    #[command(after_help = "Example:\n  proofline access list")]
    List,
    /// Undo an admission: revoke the roles and keys of a person or collector, and stop renewing the
    /// certificate
    Remove(holders::RemoveArguments),
    /// Grant, revoke and list the roles of client certificates: what their holders may call
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Register, revoke and list the signing keys of operators: what they may sign
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Register, revoke and list collectors
    #[command(subcommand)]
    Collector(collector::CollectorCommand),
    /// Make, encrypt and show key files
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Make, register, revoke and list the keys with which relays sign access tokens
    #[command(subcommand)]
    TokenKey(token_key::TokenKeyCommand),
    /// Show, sign and submit command files that need a second signature
    #[command(subcommand, name = "command")]
    CommandFile(command_file::CommandFileCommand),
}

pub(super) async fn run(
    command: AccessCommand,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        AccessCommand::Join(arguments) => join::run(arguments),
        AccessCommand::Admit(arguments) => admit::run(arguments, connect).await,
        AccessCommand::List => holders::list(&connect()?).await,
        AccessCommand::Remove(arguments) => holders::remove(arguments, &connect()?).await,
        AccessCommand::Role(arguments) => role::run(arguments, &connect()?).await,
        AccessCommand::Operator(arguments) => operator::run(arguments, &connect()?).await,
        AccessCommand::Collector(arguments) => collector::run(arguments, &connect()?).await,
        AccessCommand::Keys(arguments) => keys::run(arguments, connect).await,
        AccessCommand::TokenKey(arguments) => token_key::run(arguments, connect).await,
        AccessCommand::CommandFile(arguments) => command_file::run(arguments, connect).await,
    }
}
