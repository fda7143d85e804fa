//! The filters of `proofline session list`.

use anyhow::Result;
use clap::Args;
use proofline_proto::v1;
use proofline_views::Connection;

use crate::arguments::{FILTERS, NameArguments, VerdictName, unix_ns};

#[derive(Debug, Args)]
pub(crate) struct SessionFilterArguments {
    /// List the newest first; every filter does so too [default: by id]
    #[arg(long)]
    newest: bool,
    /// List only sessions of this agent
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    agent: Option<String>,
    /// List only sessions for this person, repeatable: SUBJECT of any issuer, or "ISSUER SUBJECT"
    #[arg(long, help_heading = FILTERS)]
    person: Vec<String>,
    /// List only sessions that name this tool: NAME, or SERVER/NAME
    #[arg(long, help_heading = FILTERS)]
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
    #[command(flatten)]
    names: NameArguments,
}

impl SessionFilterArguments {
    /// Returns `None` if the list by id is wanted.
    pub(crate) async fn filter(
        mut self,
        tenant: &str,
        connection: &Connection,
    ) -> Result<Option<v1::SessionFilter>> {
        for (kind, typed) in [
            (v1::Dimension::Tool, &mut self.tool),
            (v1::Dimension::Resource, &mut self.resource),
        ] {
            if let Some(typed) = typed {
                *typed = self
                    .names
                    .resolve(tenant, kind, typed, connection)
                    .await?
                    .into_key()?;
            }
        }

        let filter = v1::SessionFilter {
            agent_id: self.agent.unwrap_or_default(),
            subjects: self.person.iter().map(|it| self.names.person(it)).collect(),
            tool: self.tool.unwrap_or_default(),
            resource: self.resource.unwrap_or_default(),
            verdict: self.verdict.map_or(0, |name| name.verdict().into()),
            from_unix_ns: self.happened_from.unwrap_or_default(),
            to_unix_ns: self.happened_to.unwrap_or_default(),
        };
        Ok((self.newest || filter != v1::SessionFilter::default()).then_some(filter))
    }
}
