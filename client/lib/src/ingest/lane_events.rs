//! Reads back which events a collector's own lane has recorded, across successor logs.

use std::time::Duration;

use proofline_proto::{Reason, v1};
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::{
    connection::{client::Client, fault::Fault, retry::CallError},
    ingest::lane::{Epoch, LaneName, Sequence},
};

const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// A position in a lane: after this batch of this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaneCursor {
    /// Number of the log.
    pub log: u32,
    /// Epoch and sequence of the batch.
    pub batch: (Epoch, Sequence),
}

impl LaneCursor {
    /// Before the first batch of the first log.
    pub const START: Self = Self {
        log: 0,
        batch: (Epoch(0), Sequence(0)),
    };
}

/// Pages through the events of one lane.
#[derive(Debug)]
pub struct LaneEventReader {
    client: Client,
    lane: LaneName,
    cursor: LaneCursor,
    last_batch: (Epoch, Sequence),
}

impl Client {
    /// Returns the epoch and sequence of a lane's newest batch, as far as the responding node has
    /// applied the log; zeros before the first.
    pub async fn newest_batch(&self, lane: &LaneName) -> Result<(Epoch, Sequence), CallError> {
        let request = v1::GetCollectorHeadRequest {
            collector_id: lane.collector_id.clone(),
            lane: lane.lane,
        };
        Ok(self
            .send(&request)
            .await?
            .last
            .map_or(LaneCursor::START.batch, |last| {
                (Epoch(last.epoch), Sequence(last.sequence))
            }))
    }
}

impl LaneEventReader {
    /// Begins after `cursor`.
    pub fn new(client: &Client, lane: &LaneName, cursor: LaneCursor) -> Self {
        Self {
            client: client.clone(),
            lane: lane.clone(),
            cursor,
            last_batch: cursor.batch,
        }
    }

    /// Returns the next page, which may be empty, or `None` at the end of what the responding node
    /// has applied.
    pub async fn next_page(&mut self) -> Result<Option<Vec<v1::LaneEvent>>, CallError> {
        let LaneCursor {
            log,
            batch: (epoch, sequence),
        } = self.cursor;
        let request = v1::ListLaneEventsRequest {
            collector_id: self.lane.collector_id.clone(),
            lane: self.lane.lane,
            after_epoch: epoch.0,
            after_sequence: sequence.0,
        };
        let page = self.client.for_log(log).send(&request).await?;

        match page.last {
            Some(last) => {
                self.last_batch = (Epoch(last.epoch), Sequence(last.sequence));
                self.cursor.batch = self.last_batch;
            }
            // After a loss a successor may use epochs again, so each log is read from its start.
            None if log < self.client.newest_log() => {
                self.cursor = LaneCursor {
                    log: log + 1,
                    ..LaneCursor::START
                }
            }
            None => return Ok(None),
        }
        Ok(Some(page.events))
    }

    /// Like [`Self::next_page`], but returns `None` only once the batch `last` was read: it waits
    /// for a lagging node.
    pub async fn next_page_until(
        &mut self,
        last: (Epoch, Sequence),
    ) -> Result<Option<Vec<v1::LaneEvent>>, CallError> {
        let began = Instant::now();
        let within = self.client.retry().within;
        let mut attempts = 0;
        let mut is_applied = false;

        loop {
            attempts += 1;
            let page = self.next_page().await?;
            // A batch that the node has applied and does not list is in a log before the first
            // cursor.
            if page.is_some() || self.last_batch >= last || is_applied {
                return Ok(page);
            }

            is_applied = self.client.newest_batch(&self.lane).await? >= last;
            if began.elapsed() >= within {
                let last = Box::new(Fault::Connection(format!(
                    "the node does not list batch {} of epoch {}",
                    last.1, last.0
                )));
                return Err(CallError::GaveUp {
                    within,
                    attempts,
                    endpoint: self.client.link().endpoint().to_owned(),
                    last,
                });
            }

            sleep(CATCH_UP_PAUSE).await;
        }
    }

    /// Returns whether an error means that the list is unavailable: no node has the ended log, and a log
    /// server does not list lanes.
    pub fn is_unlistable(error: &CallError) -> bool {
        error.refusal().is_some_and(|refusal| {
            refusal.code == Code::Unimplemented || refusal.reason == Reason::LogNotHere
        })
    }
}
