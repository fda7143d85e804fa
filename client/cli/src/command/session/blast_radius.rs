//! `proofline session blast-radius`

use anyhow::Result;
use clap::Args;

use crate::{
    arguments::{DirectionName, KeyArguments, WindowBound},
    command::lineage::reached_from,
    connection::Connection,
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline session blast-radius run-42 --tenant acme")]
pub(crate) struct BlastRadiusArguments {
    /// Session id
    #[arg(value_name = "SESSION", required_unless_present = "named")]
    session: Option<String>,
    /// Session id, as an option
    #[arg(long = "session", value_name = "SESSION", conflicts_with = "session", hide = true)]
    named: Option<String>,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: String,
    /// Stop before this entry index or time [default: the end of the log now; waits until that is provable]
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) to: Option<WindowBound>,
    /// Purpose of the query: recorded in the log with your identity
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub(crate) purpose: String,
}

impl BlastRadiusArguments {
    /// Returns the start keys: one session.
    pub(crate) fn keys(&self) -> KeyArguments {
        let session = self.session.iter().chain(&self.named).cloned().collect();
        KeyArguments { session, tenant: Some(self.tenant.clone()), ..KeyArguments::default() }
    }
}

pub(super) async fn run(arguments: BlastRadiusArguments, connection: &Connection) -> Result<CommandOutput> {
    reached_from(&arguments.keys(), DirectionName::Down, arguments.to, arguments.purpose, "proofline.blast-radius/v1", connection).await
}
