//! Sessions that match a filter, newest first, paged over all logs.

use std::collections::BTreeMap;

use anyhow::Result;
use proofline_client::Client;
use proofline_proto::{logs, v1};
use proofline_verifier::TreeSize;

use crate::error::is_unserved;

/// A pagination cursor. Like an entry index, it encodes a log and a position in it.
#[derive(Clone, Copy, Debug)]
struct SessionCursor(u64);

impl SessionCursor {
    async fn start(client: &Client) -> Result<Self> {
        Ok(Self(logs::first(
            client
                .selected_log()
                .unwrap_or(client.learn_logs().await?.newest()),
        )))
    }

    /// Reads at most `limit` sessions, and returns where the list continues.
    async fn page(
        self,
        tenant: &str,
        filter: &v1::SessionFilter,
        limit: usize,
        client: &Client,
    ) -> Result<(v1::FindSessionsResponse, Option<Self>)> {
        let log = logs::log_of(self.0);
        let before = logs::within(self.0);
        let page_size = u32::try_from(limit.min(1_000))?;

        let request = v1::FindSessionsRequest {
            tenant_id: tenant.to_owned(),
            filter: Some(filter.clone()),
            before,
            page_size,
            summaries_only: true,
        };
        let page = client.for_log(log).send(&request).await?;

        let next = match page.next_before {
            0 if client.selected_log().is_some() => None,
            0 => log.checked_sub(1).map(logs::first),
            before => Some(logs::first(log).saturating_add(before)),
        };
        Ok((page, next.map(Self)))
    }
}

/// Returns the first `limit` sessions, and the tree size that the result covers. An ended log that
/// nobody serves is left out, if `skips` agrees.
pub async fn newest(
    tenant: &str,
    filter: &v1::SessionFilter,
    limit: usize,
    client: &Client,
    skips: impl Fn(u32) -> bool,
) -> Result<(Vec<v1::SessionSummary>, TreeSize)> {
    let mut found = Vec::<v1::SessionSummary>::new();
    let mut positions = BTreeMap::new();
    let mut size = None;

    let mut next = Some(SessionCursor::start(client).await?);
    while let Some(cursor) = next
        && found.len() < limit
    {
        let log = logs::log_of(cursor.0);
        let (page, following) = match cursor
            .page(tenant, filter, limit - found.len(), client)
            .await
        {
            Err(error) if size.is_some() && is_unserved(&error) && skips(log) => {
                next = log.checked_sub(1).map(logs::first).map(SessionCursor);
                continue;
            }
            page => page?,
        };
        next = following;
        size = size.or(Some(page.size));

        // A session that spans several logs is listed in each, the newest part first.
        for part in page
            .sessions
            .into_iter()
            .filter_map(|listed| listed.session)
        {
            let position = *positions
                .entry(part.session_id.clone())
                .or_insert(found.len());
            match found.get_mut(position) {
                Some(later) => later.entries = later.entries.saturating_add(part.entries),
                None => found.push(part),
            }
        }
    }

    Ok((found, TreeSize(size.unwrap_or_default())))
}
