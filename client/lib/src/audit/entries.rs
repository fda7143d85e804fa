//! Reads the log in order, failing over between nodes.

use bytes::Bytes;
use proofline_proto::{logs, v1};
use proofline_verifier::EntryIndex;
use tonic::Streaming;

use crate::connection::{
    client::{Client, Link, with_timeout},
    fault::Fault,
    retry::CallError,
};

/// Where a reader stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// Up to what the node has published.
    Published,
    /// Up to this entry, exclusive. Fails over from a node that has published less.
    Until(EntryIndex),
    /// Never: follows the log as entries are published.
    Follow,
}

/// Consecutive entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryRun {
    /// Index of the first.
    pub first: EntryIndex,
    /// Exact bytes of each.
    pub entries: Vec<Bytes>,
}

/// Reads entries starting at an index. At the end of a log it continues with the next, unless the
/// client selects one log.
///
/// The end of a log is unverified here: a caller that needs all entries must compare their root
/// with a trusted checkpoint.
#[derive(Debug)]
pub struct EntryReader {
    /// Reads the log that `next` is in.
    client: Client,
    is_one_log: bool,
    /// The newest log that the client knew when the stream was opened.
    newest: u32,
    next: EntryIndex,
    reading: ReadMode,
    stream: Option<(Link, Streaming<v1::ReadEntriesResponse>)>,
}

impl EntryReader {
    /// Starts at `from`, without making a request yet.
    pub fn new(client: Client, from: EntryIndex, reading: ReadMode) -> Self {
        Self {
            is_one_log: client.selected_log().is_some(),
            newest: client.newest_log(),
            client,
            next: from,
            reading,
            stream: None,
        }
    }

    /// Returns the next entries, or `None` at the end.
    ///
    /// # Errors
    /// [`CallError`] when no node continues the stream before the timeout.
    pub async fn next(&mut self) -> Result<Option<EntryRun>, CallError> {
        // The attempts count the endpoints of the selected log.
        self.find_log().await?;
        let mut attempts = match self.reading {
            ReadMode::Follow => self.client.unmonitored_attempts(),
            ReadMode::Published | ReadMode::Until(_) => self.client.attempts(),
        };
        loop {
            if !self.find_log().await? {
                return Ok(None);
            }
            let fault = match self.next_run().await {
                Ok(Some(run)) => return Ok(Some(run)),
                Ok(None) if self.end().is_some_and(|end| self.next.0 >= end) => continue,
                Ok(None) if self.reading == ReadMode::Published && self.end().is_none() => {
                    return Ok(None);
                }
                Ok(None) => {
                    Fault::Connection(format!("the node's entries end before entry {}", self.next))
                }
                Err(fault) => self.client.follow(self.newest, fault).await,
            };
            let link = self
                .stream
                .take()
                .map_or_else(|| self.client.link().clone(), |(link, _)| link);
            self.client.fail_over(&link, &fault);
            attempts.back_off(&link.endpoint(), fault).await?;
        }
    }

    /// Returns where the log of the next entry ends, if it has.
    fn end(&self) -> Option<u64> {
        self.client
            .known_logs()
            .end(logs::log_of(self.next.0))
            .map(|end| end.size)
    }

    /// Skips past the end of a log, and selects the log of the next entry. Returns whether anything
    /// is left to read.
    async fn find_log(&mut self) -> Result<bool, CallError> {
        if self.end().is_some_and(|end| self.next.0 >= end) {
            if self.is_one_log {
                return Ok(false);
            }
            (self.next, self.stream) = (EntryIndex(logs::start(self.next.0) + logs::SPAN), None);
        }
        if matches!(self.reading, ReadMode::Until(end) if self.next >= end) {
            return Ok(false);
        }
        if self.stream.is_none() && !self.is_one_log {
            self.client = self.client.for_entry(self.next).await?;
        }
        Ok(true)
    }

    async fn next_run(&mut self) -> Result<Option<EntryRun>, Fault> {
        let within = self.client.retry().attempt;
        let stream = match &mut self.stream {
            Some((_, stream)) => stream,
            none => {
                let link = self.client.link().clone();
                self.newest = self.client.newest_log();
                let stream = with_timeout(
                    within,
                    link.audit_api()
                        .read_entries(self.reading.request(self.next)),
                )
                .await?
                .into_inner();
                &mut none.insert((link, stream)).1
            }
        };
        let answer = match self.reading {
            // No timeout: the stream is idle while nothing is published.
            ReadMode::Follow => stream
                .message()
                .await
                .map_err(|status| Fault::from_status(&status))?,
            ReadMode::Published | ReadMode::Until(_) => {
                with_timeout(within, stream.message()).await?
            }
        };
        answer.map(|run| self.take(run)).transpose()
    }

    fn take(&mut self, run: v1::ReadEntriesResponse) -> Result<EntryRun, Fault> {
        if run.first_index != self.next.0 || run.entries.is_empty() {
            return Err(Fault::Connection(format!(
                "the node sent entry {} instead of entry {}",
                run.first_index, self.next
            )));
        }
        let first = self.next;
        self.next = EntryIndex(first.0.saturating_add(run.entries.len() as u64));
        Ok(EntryRun {
            first,
            entries: run.entries,
        })
    }
}

impl ReadMode {
    fn request(self, from: EntryIndex) -> v1::ReadEntriesRequest {
        let (limit, follow) = match self {
            Self::Published => (0, false),
            Self::Until(end) if logs::log_of(end.0) > logs::log_of(from.0) => (0, false),
            Self::Until(end) => (end.0.saturating_sub(from.0), false),
            Self::Follow => (0, true),
        };
        v1::ReadEntriesRequest {
            from_index: from.0,
            limit,
            follow,
        }
    }
}
