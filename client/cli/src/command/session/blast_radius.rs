//! `proofline session blast-radius`

use anyhow::Result;
use clap::Args;
use proofline_proto::v1;
use proofline_views::{
    self as views, Connection,
    lineage::{Window, WindowBound},
};

use crate::{
    arguments::KeyArguments,
    command::{query, query_result},
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline session blast-radius run-42 --tenant acme")]
pub(crate) struct BlastRadiusArguments {
    /// Session id
    #[arg(value_name = "SESSION")]
    session: String,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: String,
    /// Stop before this entry index or time [default: the end of the log now; waits until that is
    /// provable]
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) to: Option<WindowBound>,
    /// Reason for the query: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    pub(crate) purpose: String,
}

impl BlastRadiusArguments {
    /// Returns the start keys: one session.
    pub(crate) fn keys(&self) -> KeyArguments {
        KeyArguments {
            session: vec![self.session.clone()],
            tenant: Some(self.tenant.clone()),
            ..KeyArguments::default()
        }
    }
}

pub(super) async fn run(
    arguments: BlastRadiusArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let starts = query::starts(&arguments.keys())?;
    let window = Window {
        from: None,
        to: arguments.to,
        purpose: arguments.purpose,
    };

    let radius =
        views::lineage::blast_radius(starts, v1::LineageDirection::Down, &window, connection)
            .await?
            .value;
    let exit = query_result::exit_of(radius.summary.completeness());
    Ok(CommandOutput::new(query_result::blast_radius(&radius), radius).with_exit(exit))
}
