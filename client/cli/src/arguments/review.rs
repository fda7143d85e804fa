//! Arguments of `review`.

use clap::{Args, Subcommand};

use super::WindowBound;

/// Default time after an intent within which it explains an access.
pub(crate) const INTENT_WINDOW_S: u64 = 300;

/// Window and purpose of a query.
#[derive(Debug, Args)]
pub(crate) struct WindowArguments {
    /// Start at this entry index, or at this time of commit (RFC 3339)
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) from: Option<WindowBound>,
    /// Stop before this entry index or time [default: the end of the log now; waits until that is provable]
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) to: Option<WindowBound>,
    /// Purpose of the query: recorded in the log with your identity
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub(crate) purpose: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ReviewCommand {
    /// Explain one action: intent, policy decision, credential, session, action, outcome, and what is missing
    #[command(after_help = "Example:\n  proofline review action 4711")]
    Action {
        /// Entry index of an intent, its outcome, a data access or a model call
        index: u64,
        /// Stop before this entry index or time [default: the end of the log now; waits until that is provable]
        #[arg(long, value_name = "INDEX|TIME")]
        to: Option<WindowBound>,
        /// Purpose of the query: recorded in the log with your identity
        #[arg(long, value_name = "TEXT", default_value = "")]
        purpose: String,
    },
    /// Sum up the authority of a session: credentials, scopes, audiences and reach
    #[command(after_help = "Example:\n  proofline review authority run-42 --tenant acme")]
    Authority {
        /// Session id
        session: String,
        /// Tenant of the session
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Compare what an agent was granted with what it used
    #[command(after_help = "\
\"Granted\" is what the purposes of its actions allow, as declared now. \"Used\" is what it called and the ledger allowed.

Example:
  proofline review access bot-7 --tenant acme --from 2026-08-01T00:00:00Z")]
    Access {
        /// Agent id
        agent: String,
        /// Tenant of the agent
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Measure how many of the recorded events can be attributed
    #[command(after_help = "Examples:\n  proofline review coverage --from 2026-11-01T00:00:00Z\n  proofline review coverage --tenant acme")]
    Coverage {
        /// Count only events from collectors of this tenant [default: all, which needs a role for all tenants]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// List accesses that a target reported and that no allowed intent explains
    #[command(after_help = "\
An intent explains an access if it has the same credential or session, names the same resource, and came shortly before it. \
`proofline import ocsf` brings in the reports of targets.

Example:
  proofline review unasked --tenant acme --from 2026-11-01T00:00:00Z")]
    Unasked {
        /// Tenant of the accesses
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// How long after an intent its access may happen
        #[arg(long, value_name = "SECONDS", default_value_t = INTENT_WINDOW_S)]
        within: u64,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Find gaps in the reports of a collector: epochs without an end, dropped events, late heartbeats
    #[command(after_help = "Example:\n  proofline review collector gateway --silence 60")]
    Collector {
        /// Collector id
        collector: String,
        /// Seconds without an entry that count as a gap
        #[arg(long, value_name = "SECONDS", default_value_t = proofline_client::SILENCE_MAX_NS / 1_000_000_000)]
        silence: u64,
        #[command(flatten)]
        window: WindowArguments,
    },
}
