//! The filters of `proofline session list`.

use clap::Args;
use proofline_proto::v1;

use crate::arguments::{FILTERS, VerdictName, unix_ns};

#[derive(Debug, Args)]
pub(crate) struct SessionFilterArguments {
    /// List the newest first; every filter does so too [default: by id]
    #[arg(long)]
    newest: bool,
    /// List only sessions of this agent
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    agent: Option<String>,
    /// List only sessions for this person, repeatable
    #[arg(long, value_name = "SUBJECT", help_heading = FILTERS)]
    person: Vec<String>,
    /// List only sessions that name this tool
    #[arg(long, value_name = "SERVER/NAME", help_heading = FILTERS)]
    tool: Option<String>,
    /// List only sessions that name this resource
    #[arg(long, value_name = "URI", help_heading = FILTERS)]
    resource: Option<String>,
    /// List only sessions in which an event got this verdict
    #[arg(long, value_enum, help_heading = FILTERS)]
    verdict: Option<VerdictName>,
    /// List only sessions that were active at this time (RFC 3339, a date, yesterday, 24h) or
    /// later, by the collector's clock
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    happened_from: Option<u64>,
    /// List only sessions that began before this time, by the collector's clock
    #[arg(long, value_name = "TIME", value_parser = unix_ns, help_heading = FILTERS)]
    happened_to: Option<u64>,
}

impl SessionFilterArguments {
    /// Returns `None` if the list by id is wanted.
    pub(crate) fn filter(self) -> Option<v1::SessionFilter> {
        let filter = v1::SessionFilter {
            agent_id: self.agent.unwrap_or_default(),
            subjects: self.person,
            tool: self.tool.unwrap_or_default(),
            resource: self.resource.unwrap_or_default(),
            verdict: self.verdict.map_or(0, |name| name.verdict().into()),
            from_unix_ns: self.happened_from.unwrap_or_default(),
            to_unix_ns: self.happened_to.unwrap_or_default(),
        };
        (self.newest || filter != v1::SessionFilter::default()).then_some(filter)
    }
}
