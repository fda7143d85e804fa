//! Arguments of `propose` and `outcome`.

use std::{ffi::OsString, fmt, str::FromStr, time::Duration};

use clap::{Args, ValueEnum};
use proofline_proto::v1;

use super::{CollectorArguments, ToolMapArguments, VantageName, seconds};

const PROPOSE_HELP: &str = "\
The command runs only if the verdict is ALLOW. Its output and exit code are passed on, and its outcome is recorded. Otherwise nothing \
runs, and the exit code says why: 6 denied by a rule or a containment, 8 needs an approval, 9 the person must sign in again, \
1 the ledger rejected the description of the call, 5 no verdict in time.

An approval covers exactly this tool, server and arguments in this session. With --wait the command runs as soon as it is approved. \
Each call uses a free lane, from 63 down to 1; `append` and `import` use lane 0 unless you give another.

Examples:
  proofline propose --session run-42 --agent billing-01 --subject 00u1 --tool refund --arguments '{\"customer\": 7}' --tenant acme --wait 600 -- ./refund 7
  proofline propose --session run-42 --agent billing-01 --subject 00u1 --tool refund --tenant acme --output json";

#[derive(Debug, Args)]
#[command(after_help = PROPOSE_HELP)]
pub(crate) struct ProposeArguments {
    #[command(flatten)]
    pub(crate) of: CollectorArguments,
    /// Tenant of the session [default: the profile's]
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: Option<String>,
    /// Where the collector observes the action [default: the profile's, else self-reported]
    #[arg(long, value_enum)]
    pub(crate) vantage: Option<VantageName>,
    /// Session of the agent
    #[arg(long, value_name = "ID")]
    pub(crate) session: String,
    /// Agent that is about to act
    #[arg(long, value_name = "ID")]
    pub(crate) agent: String,
    /// Person for whom it acts: the subject at the identity provider, or a pseudonym
    #[arg(long)]
    pub(crate) subject: String,
    /// Identity provider of the subject
    #[arg(long, value_name = "URI", default_value = "")]
    pub(crate) issuer: String,
    /// Tool that it is about to call
    #[arg(long, value_name = "NAME")]
    pub(crate) tool: String,
    /// MCP server of the tool
    #[arg(long, value_name = "ID", default_value = "")]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) map: ToolMapArguments,
    /// Arguments of the call: JSON, @FILE, or - for standard input. A call without them cannot be approved
    #[arg(long, value_name = "JSON")]
    pub(crate) arguments: Option<String>,
    /// Seconds to wait for the verdict
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
    pub(crate) within: Duration,
    /// Seconds to wait for an approval, if the call needs one
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = seconds)]
    pub(crate) wait: Duration,
    /// Without COMMAND: seconds until the outcome counts as unknown, unless `proofline outcome` reports it
    #[arg(long, value_name = "SECONDS", default_value = "900", value_parser = seconds, conflicts_with = "command")]
    pub(crate) outcome_within: Duration,
    /// Command to run if the call is allowed [default: print a permit for `proofline outcome`]
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

const OUTCOME_HELP: &str = "\
Example:
  proofline outcome 63-0197f6a2c5d07c3e8a4b1f2e3d4c5b6a succeeded";

#[derive(Debug, Args)]
#[command(after_help = OUTCOME_HELP)]
pub(crate) struct OutcomeArguments {
    /// Permit that `proofline propose` printed
    pub(crate) permit: PermitName,
    /// Outcome of the action
    #[arg(value_enum)]
    pub(crate) status: StatusName,
    #[command(flatten)]
    pub(crate) of: CollectorArguments,
}

/// Names an action that was allowed: its lane, and the id of its intent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PermitName {
    pub(crate) lane: u32,
    pub(crate) event_id: Vec<u8>,
}

impl fmt::Display for PermitName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.lane, hex::encode(&self.event_id))
    }
}

impl FromStr for PermitName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('-').and_then(|(lane, id)| Some((lane.parse().ok()?, hex::decode(id).ok()?)));
        match parts {
            Some((lane @ 1..64, event_id)) if event_id.len() == 16 => Ok(Self { lane, event_id }),
            _ => Err("expected a permit, as `proofline propose` prints it"),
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
