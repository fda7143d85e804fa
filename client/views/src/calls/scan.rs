//! Reads every entry of a tenant, for a query without a key.

use anyhow::{Context as _, Result};
use proofline_client::ErrorKind;
use proofline_proto::logs;
use proofline_verifier::LogEntry;

use crate::{
    connection::Connection,
    entry::TenantStream,
    error,
    lineage::{self, QueryResult, Window},
};

/// Passes on each entry of the log, or of one tenant for a caller who may read no others. Returns the
/// proof, which only the former gets, and the ended logs that nobody serves.
pub(crate) async fn scan_tenant(
    tenant: &str,
    purpose: &str,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<(Option<QueryResult>, Vec<u32>)> {
    let mut each = |entry: &LogEntry, _: &[u8]| {
        each(entry);
        Ok(())
    };

    let mut unserved = Vec::new();
    connection.client.learn_logs().await?;
    match read_served_logs(purpose, &mut unserved, connection, &mut each).await {
        Err(refusal) if error::kind(&refusal) == ErrorKind::Denied => {
            Ok((None, read_unproven(tenant, 0, connection, each).await?))
        }
        result => Ok((Some(result?), unserved)),
    }
}

/// Reads each log that is served, and returns the result of the newest.
pub(super) async fn read_served_logs(
    purpose: &str,
    unserved: &mut Vec<u32>,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry, &[u8]) -> Result<()>,
) -> Result<QueryResult> {
    let newest = connection.client.newest_log();
    let mut log = 0;
    loop {
        let mut query = Window::default().entries_of(Vec::new());
        query.from_index = logs::first(log);
        if log < newest {
            query.to_index = logs::first(log + 1);
        }

        let walk = lineage::walk_of(query);
        let traced = lineage::trace(walk, purpose.to_owned(), connection, |page| {
            page.for_each(&mut each)
        });
        match Box::pin(traced).await {
            traced if log == newest => return traced,
            Err(error) if error::is_unserved(&error) => unserved.push(log),
            traced => drop(traced?),
        }
        log += 1;
    }
}

/// Reads a tenant's entries from an index on, by one node's word. Returns the logs that nobody serves.
pub(super) async fn read_unproven(
    tenant: &str,
    mut next_index: u64,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry, &[u8]) -> Result<()>,
) -> Result<Vec<u32>> {
    connection.catch_up().await;
    let end = connection.published_size().await?;

    let mut unserved = Vec::new();
    while next_index < end {
        let log = logs::log_of(next_index);
        let mut stream = match TenantStream::open(tenant, next_index, connection).await {
            Err(error) if error::is_unserved(&error) => {
                unserved.push(log);
                next_index = logs::first(log + 1);
                continue;
            }
            opened => opened?,
        };

        while stream.next_index < end {
            let timeout = connection.client.retry().within;
            let next = tokio::time::timeout(timeout, stream.next_exact(connection));
            let Some(entries) = next.await.context("the node stopped sending entries")?? else {
                break;
            };
            for exact in entries {
                each(&LogEntry::parse(&exact)?, &exact)?;
            }
        }
        next_index = stream.next_index;
    }
    Ok(unserved)
}
