//! `proofline event outcome`

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use clap::{Args, ValueEnum};
use proofline_client::{Collector, JournalError, ProposeError};
use proofline_proto::v1::{self, OutcomeStatus};
use proofline_views::{Connection, report::ingest::OutcomeReport};

use super::propose::PermitName;
use crate::{arguments::CollectorArguments, output::CommandOutput};

const OUTCOME_HELP: &str = "\
Example:
  proofline event outcome 63-0197f6a2c5d07c3e8a4b1f2e3d4c5b6a succeeded";
/// Retry interval for a lane that another process has locked briefly.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
#[command(after_help = OUTCOME_HELP)]
pub(crate) struct OutcomeArguments {
    /// Permit that `proofline event propose` printed
    pub(crate) permit: PermitName,
    /// Outcome of the action
    #[arg(value_enum)]
    pub(crate) status: StatusName,
    #[command(flatten)]
    pub(crate) identity: CollectorArguments,
}

/// Outcome of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StatusName {
    Succeeded,
    Failed,
    // The action did not run.
    Cancelled,
    TimedOut,
    Unknown,
}

impl From<StatusName> for v1::OutcomeStatus {
    fn from(name: StatusName) -> Self {
        match name {
            StatusName::Succeeded => Self::Succeeded,
            StatusName::Failed => Self::Failed,
            StatusName::Cancelled => Self::Cancelled,
            StatusName::TimedOut => Self::TimedOut,
            StatusName::Unknown => Self::Unknown,
        }
    }
}

pub(super) async fn run(arguments: OutcomeArguments, connection: &Connection) -> Result<CommandOutput> {
    let OutcomeArguments { permit, status, identity } = arguments;
    let until = Instant::now() + connection.client.retry().within;
    let mut collector: Collector = loop {
        match identity.open(permit.lane, connection) {
            // Another `propose` briefly locks each lane.
            Err(error) if is_in_use(&error) && Instant::now() < until => tokio::time::sleep(RETRY_INTERVAL).await,
            opened => break opened?,
        }
    };
    let outcome = v1::ActionOutcome { status: OutcomeStatus::from(status).into(), ..Default::default() };
    match collector.report_on(&permit.event_id, outcome).await {
        Ok(()) => {}
        Err(ProposeError::Append(error)) => return Err(Error::from(error).context("the outcome is not in the log yet")),
        Err(error) => return Err(error.into()),
    }
    collector.close().await?;
    let text = format!("reported {}\n", OutcomeStatus::from(status).label());
    Ok(CommandOutput::new(text, OutcomeReport { permit: permit.to_string() }))
}

fn is_in_use(error: &Error) -> bool {
    matches!(error.downcast_ref(), Some(JournalError::InUse { .. }))
}
