//! Arguments that queries share: start keys, scope, window and filters.

use super::names::NameArguments;

use clap::{Args, ValueEnum};
use proofline_proto::v1::{Dimension, LineageDirection, Verdict};
use proofline_views::{
    self as views,
    lineage::{Window, WindowBound},
};

/// Help heading of the options that limit a query. It follows the start keys.
const SCOPE: &str = "Scope";
pub(crate) const FILTERS: &str = "Filters";

/// Start keys of a query; each is repeatable.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct KeyArguments {
    /// Start from a session; each of these keys is repeatable
    #[arg(long, value_name = "ID")]
    pub(crate) session: Vec<String>,
    /// Start from an agent
    #[arg(long, value_name = "ID")]
    pub(crate) agent: Vec<String>,
    /// Start from a person or a service: SUBJECT, or "ISSUER SUBJECT"
    #[arg(long = "person", value_name = "PERSON")]
    pub(crate) principal: Vec<String>,
    /// Start from a resource
    #[arg(long, value_name = "URI")]
    pub(crate) resource: Vec<String>,
    /// Start from a tool: NAME, or SERVER/NAME
    #[arg(long, value_name = "TOOL")]
    pub(crate) tool: Vec<String>,
    /// Start from an MCP server
    #[arg(long, value_name = "ID")]
    pub(crate) server: Vec<String>,
    /// Start from a system, such as a database
    #[arg(long, value_name = "NAME")]
    pub(crate) system: Vec<String>,
    /// Start from a credential
    #[arg(long, value_name = "ID")]
    pub(crate) credential: Vec<String>,
    /// Start from a collector; needs no --tenant
    #[arg(long, value_name = "ID")]
    pub(crate) collector: Vec<String>,
    /// Start from the findings of a rule
    #[arg(long, value_name = "ID")]
    pub(crate) rule: Vec<String>,
    #[command(flatten)]
    pub(crate) names: NameArguments,
    /// Tenant of the keys
    #[arg(long, env = "PROOFLINE_TENANT", value_name = "TENANT")]
    pub(crate) tenant: Option<String>,
}

/// Direction, depth and window of a query.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScopeArguments {
    /// On whose authority it acted (up), what it touched (down), or both [default: both; an export of
    /// sessions goes down]
    #[arg(long, value_enum, help_heading = SCOPE)]
    pub(crate) direction: Option<DirectionName>,
    /// Steps to follow from key to key; 32 is no limit, and 0 shows only the entries of the keys themselves
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u32).range(0..=32), help_heading = SCOPE)]
    pub(crate) depth: u32,
    /// Follow only keys of this kind, repeatable [default: all]
    #[arg(long, value_enum, value_name = "KIND", help_heading = SCOPE)]
    pub(crate) kind: Vec<KindName>,
    /// Stored data to follow: none, memory records (and name the later readers of other resources), or
    /// all [default: memory; none in an export]
    #[arg(long, value_enum, help_heading = SCOPE)]
    pub(crate) data: Option<DataName>,
    /// Also go down from one instance of an agent, repeatable
    #[arg(long, value_name = "AGENT/INSTANCE", help_heading = SCOPE)]
    pub(crate) instance: Vec<String>,
    /// Start at this entry index, or at this time of commit (RFC 3339, a date, yesterday, 24h)
    #[arg(long, value_name = "INDEX|TIME", help_heading = SCOPE)]
    pub(crate) from: Option<WindowBound>,
    /// Stop before this entry index or time [default: the end of the log now; waits until that is
    /// provable]
    #[arg(long, value_name = "INDEX|TIME", help_heading = SCOPE)]
    pub(crate) to: Option<WindowBound>,
    /// Reason for the query: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    pub(crate) purpose: String,
}

/// Filters on the entries that are shown. The proof covers the whole result, including hidden
/// entries.
#[derive(Debug, Args)]
pub(crate) struct FilterArguments {
    /// Show only entries with this verdict
    #[arg(long, value_enum, help_heading = FILTERS)]
    pub(crate) verdict: Option<VerdictName>,
    /// Show only what happened at this time (RFC 3339, a date, yesterday, 24h) or later, by the
    /// collector's clock
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    pub(crate) happened_from: Option<u64>,
    /// Show only what happened before this time, by the collector's clock
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    pub(crate) happened_to: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DataName {
    None,
    Memory,
    All,
}

impl DataName {
    pub(crate) fn links(self) -> proofline_proto::v1::DataLinks {
        use proofline_proto::v1::DataLinks;

        match self {
            Self::None => DataLinks::Unspecified,
            Self::Memory => DataLinks::Memory,
            Self::All => DataLinks::All,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DirectionName {
    Up,
    Down,
    Both,
    None,
}

/// Window and purpose of a query.
#[derive(Debug, Args)]
pub(crate) struct WindowArguments {
    /// Start at this entry index, or at this time of commit (RFC 3339, a date, yesterday, 24h)
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) from: Option<WindowBound>,
    /// Stop before this entry index or time [default: the end of the log now; waits until that is
    /// provable]
    #[arg(long, value_name = "INDEX|TIME")]
    pub(crate) to: Option<WindowBound>,
    /// Reason for the query: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    pub(crate) purpose: String,
}

impl DirectionName {
    pub(crate) fn direction(self) -> LineageDirection {
        match self {
            Self::Up => LineageDirection::Up,
            Self::Down => LineageDirection::Down,
            Self::Both => LineageDirection::Both,
            Self::None => LineageDirection::Unspecified,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KindName {
    Session,
    Agent,
    Principal,
    Resource,
    Tool,
    Server,
    System,
    Credential,
}

impl KindName {
    pub(crate) fn dimension(self) -> Dimension {
        match self {
            Self::Session => Dimension::Session,
            Self::Agent => Dimension::Agent,
            Self::Principal => Dimension::Principal,
            Self::Resource => Dimension::Resource,
            Self::Tool => Dimension::Tool,
            Self::Server => Dimension::Server,
            Self::System => Dimension::System,
            Self::Credential => Dimension::Credential,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum VerdictName {
    Allow,
    Deny,
    RequireApproval,
    StepUp,
}

impl VerdictName {
    pub(crate) fn verdict(self) -> Verdict {
        match self {
            Self::Allow => Verdict::Allow,
            Self::Deny => Verdict::Deny,
            Self::RequireApproval => Verdict::RequireApproval,
            Self::StepUp => Verdict::StepUp,
        }
    }
}

/// Parses a time into nanoseconds since the Unix epoch.
pub(crate) fn unix_ns(text: &str) -> Result<u64, &'static str> {
    views::clock::parse_time(text)
        .ok_or("expected a time, such as 2026-07-01T00:00:00Z, 2026-07-01, yesterday or 24h")
}

impl From<WindowArguments> for Window {
    fn from(WindowArguments { from, to, purpose }: WindowArguments) -> Self {
        Self { from, to, purpose }
    }
}
