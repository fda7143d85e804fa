//! Sessions by a filter, the newest first, over all logs.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proofline_client::{Client, Link};
use proofline_proto::{logs, v1};
use proofline_verifier::TreeSize;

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
    /// List only sessions that were active at this time (RFC 3339) or later, by the collector's clock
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
            verdict: self.verdict.map_or(0, |it| it.verdict().into()),
            from_unix_ns: self.happened_from.unwrap_or_default(),
            to_unix_ns: self.happened_to.unwrap_or_default(),
        };
        (self.newest || filter != v1::SessionFilter::default()).then_some(filter)
    }
}

/// A pagination cursor. Like an entry index, it encodes a log and a position in it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionCursor(pub(crate) u64);

impl SessionCursor {
    pub(crate) async fn start(client: &Client) -> Result<Self> {
        Ok(Self(logs::first(client.selected_log().unwrap_or(client.learn_logs().await?.newest()))))
    }

    /// Reads at most `limit` sessions, and returns where the list continues.
    pub(crate) async fn page(
        self,
        tenant: &str,
        filter: &v1::SessionFilter,
        limit: usize,
        client: &Client,
    ) -> Result<(v1::FindSessionsResponse, Option<Self>)> {
        let (log, before, page_size) = (logs::log_of(self.0), logs::within(self.0), u32::try_from(limit.min(1_000))?);
        let call = |link: Link| {
            let request = v1::FindSessionsRequest { tenant_id: tenant.to_owned(), filter: Some(filter.clone()), before, page_size };
            async move { link.browse_api().find_sessions(request).await }
        };
        let page = client.of_log(log).call(call).await?;
        let next = match page.next_before {
            0 => log.checked_sub(1).filter(|_| client.selected_log().is_none()).map(logs::first),
            before => Some(logs::first(log).saturating_add(before)),
        };
        Ok((page, next.map(Self)))
    }
}

/// Returns the first `limit` sessions, and the tree size that the result covers.
pub(crate) async fn first(
    tenant: &str,
    filter: &v1::SessionFilter,
    limit: usize,
    client: &Client,
) -> Result<(Vec<v1::SessionSummary>, TreeSize)> {
    let (mut found, mut places) = (Vec::<v1::SessionSummary>::new(), BTreeMap::new());
    let (mut cursor, mut size) = (Some(SessionCursor::start(client).await?), None);
    while let Some(at) = cursor.filter(|_| found.len() < limit) {
        let (page, next) = at.page(tenant, filter, limit - found.len(), client).await?;
        (cursor, size) = (next, size.or(Some(page.size)));
        for part in page.sessions.into_iter().filter_map(|it| it.session) {
            let place = *places.entry(part.session_id.clone()).or_insert(found.len());
            match found.get_mut(place) {
                Some(later) => later.entries = later.entries.saturating_add(part.entries),
                None => found.push(part),
            }
        }
    }
    Ok((found, TreeSize(size.unwrap_or_default())))
}
