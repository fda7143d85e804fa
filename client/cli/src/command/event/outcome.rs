//! `proofline event outcome`

use std::{
    str::FromStr,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Error, Result, bail};
use clap::{Args, ValueEnum};
use proofline_client::{
    Collector, JournalError, ProposeError, SourceEvent, SourceKey, outcome_event,
};
use proofline_proto::v1::{self, OutcomeStatus};
use proofline_views::{Connection, report::ingest::OutcomeReport};

use super::propose::{PermitName, StoppedName};
use crate::{arguments::CollectorArguments, output::CommandOutput};

const OUTCOME_HELP: &str = "\
Example:
  proofline event outcome 63-0197f6a2c5d07c3e8a4b1f2e3d4c5b6a succeeded";
const NOT_IN_LOG: &str = "the outcome is not in the log yet";
/// Retry interval for a lane that another process has locked briefly.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
#[command(after_help = OUTCOME_HELP)]
pub(crate) struct OutcomeArguments {
    /// Permit that `proofline event propose` printed, or the `stopped` of its JSON output if a
    /// call ran although it was not allowed
    pub(crate) permit: ActionName,
    /// Outcome of the call
    #[arg(value_enum)]
    pub(crate) status: StatusName,
    /// Number of records that the call touched [default for a success: those that it requested]
    #[arg(long, value_name = "COUNT")]
    pub(crate) records: Option<u64>,
    #[command(flatten)]
    pub(crate) identity: CollectorArguments,
}

/// An action, as `proofline event propose` names it.
#[derive(Clone, Debug, derive_more::Display)]
pub(crate) enum ActionName {
    Allowed(PermitName),
    Stopped(StoppedName),
}

impl ActionName {
    fn lane(&self) -> u32 {
        match self {
            Self::Allowed(permit) => permit.lane,
            Self::Stopped(stopped) => stopped.lane,
        }
    }
}

impl FromStr for ActionName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.starts_with(StoppedName::PREFIX) {
            text.parse().map(Self::Stopped)
        } else {
            text.parse().map(Self::Allowed)
        }
    }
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

pub(super) async fn run(
    arguments: OutcomeArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let OutcomeArguments {
        records,
        permit,
        status,
        identity,
    } = arguments;

    let deadline = Instant::now() + connection.client.retry().within;
    let mut collector: Collector = loop {
        match identity.open(permit.lane(), connection) {
            // Another `propose` briefly locks each lane.
            Err(error) if is_in_use(&error) && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_INTERVAL).await
            }
            opened => break opened?,
        }
    };

    let mut outcome = v1::ActionOutcome {
        status: OutcomeStatus::from(status).into(),
        ..Default::default()
    };

    // Nobody has read the result, and a count of 0 would free the call's share of a limit.
    if let ActionName::Allowed(permit) = &permit
        && status == StatusName::Succeeded
        && let Some(intent) = collector.open_intent(&permit.event_id)
        && let Some(v1::event::Body::ActionIntent(asked)) = intent.body
    {
        outcome.records = asked.requested_records;
        outcome.amount_minor = asked.amount_minor;
    }
    outcome.records = records.unwrap_or(outcome.records);

    match &permit {
        ActionName::Allowed(permit) => match collector.report_on(&permit.event_id, outcome).await {
            Ok(()) => {}
            Err(ProposeError::Append(error)) => return Err(Error::from(error).context(NOT_IN_LOG)),
            Err(error) => return Err(error.into()),
        },
        ActionName::Stopped(stopped) => {
            report_stopped(&mut collector, &stopped.intent, outcome).await?
        }
    }
    collector.close().await?;

    let text = format!("reported {}\n", OutcomeStatus::from(status).label());
    let report = OutcomeReport {
        permit: permit.to_string(),
    };
    Ok(CommandOutput::new(text, report))
}

/// Appends the outcome of an action that was not allowed. Repeating a report is idempotent.
async fn report_stopped(
    collector: &mut Collector,
    intent: &v1::Event,
    outcome: v1::ActionOutcome,
) -> Result<()> {
    let source = SourceKey::new(
        "stopped outcome",
        &[&intent.event_id, &outcome.status.to_be_bytes()],
    );
    let event = outcome_event(intent.clone(), outcome, Vec::new());

    let report = collector
        .append(vec![SourceEvent::read_from(source, &event)])
        .await
        .context(NOT_IN_LOG)?;
    if let Some(receipt) = report
        .receipts
        .iter()
        .flat_map(|batch| &batch.events)
        .find(|receipt| receipt.rejection != 0)
    {
        bail!(
            "the ledger rejected the outcome: {}",
            receipt.rejection().label().to_ascii_lowercase()
        );
    }
    Ok(())
}

fn is_in_use(error: &Error) -> bool {
    matches!(error.downcast_ref(), Some(JournalError::InUse { .. }))
}
