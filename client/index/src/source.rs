//! Reads the entries of one feed in one log, up to a trusted checkpoint.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use proofline_client::ProvenReader;
use proofline_proto::logs;
use proofline_verifier::{Checkpoint, EntryIndex, LogEntry};
use proofline_views::{Connection, entry::TenantStream};

use crate::model::Feed;

/// A tenant's stream has no timeout of its own, but here the entries that it must bring are already
/// published.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Source<'a> {
    connection: &'a Connection,
    reader: Reader,
    pub(crate) next_index: u64,
    end: u64,
}

enum Reader {
    Verified(Box<ProvenReader>),
    Reported(Box<TenantStream>),
}

impl<'a> Source<'a> {
    pub(crate) async fn open(
        feed: &Feed,
        from_index: u64,
        trusted: &Checkpoint,
        connection: &'a Connection,
    ) -> Result<Self> {
        let reader = match feed {
            Feed::AllTenants => Reader::Verified(Box::new(ProvenReader::new(
                &connection.client,
                EntryIndex(from_index),
                trusted.clone(),
            ))),
            Feed::Tenant(tenant) => Reader::Reported(Box::new(
                TenantStream::open(tenant, from_index, connection).await?,
            )),
        };
        Ok(Self {
            connection,
            reader,
            next_index: from_index,
            end: trusted.size.0,
        })
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.next_index >= self.end
    }

    /// Returns the next entries, which may be none.
    pub(crate) async fn next(&mut self) -> Result<Vec<LogEntry>> {
        let from = self.next_index;
        let ended_early = || {
            format!(
                "the nodes end the log at entry {}, before its checkpoint",
                self.next_index
            )
        };

        match &mut self.reader {
            Reader::Verified(reader) => {
                let run = reader.next().await?.with_context(ended_early)?;
                let parse = |(exact, index): (&[u8], u64)| {
                    LogEntry::parse_at(exact, EntryIndex(index)).with_context(|| {
                        format!("this release cannot read entry {index}: upgrade it")
                    })
                };
                let entries: Vec<_> = run
                    .entries
                    .iter()
                    .map(AsRef::as_ref)
                    .zip(from..self.end)
                    .map(parse)
                    .collect::<Result<_>>()?;

                self.next_index += entries.len() as u64;
                Ok(entries)
            }
            Reader::Reported(stream) => {
                let next = tokio::time::timeout(STREAM_TIMEOUT, stream.next(self.connection)).await;
                let mut entries = next
                    .with_context(|| format!("the node sends nothing from entry {from} on"))??
                    .with_context(ended_early)?;
                ensure!(
                    logs::log_of(stream.next_index) == logs::log_of(from),
                    "the node sent another log than that of entry {from}"
                );

                self.next_index = stream.next_index.clamp(from, self.end);
                entries.retain(|entry| (from..self.next_index).contains(&entry.index.0));
                Ok(entries)
            }
        }
    }
}
