//! Reads back which events a collector's own lane has recorded, across successor logs.

use proofline_proto::v1;

use crate::{
    call::CallError,
    client::{Client, Link},
    lane::{Epoch, LaneName, Sequence},
};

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
    pub const START: Self = Self { log: 0, batch: (Epoch(0), Sequence(0)) };
}

/// Pages through the events of one lane.
#[derive(Debug)]
pub struct LaneEventReader {
    client: Client,
    lane: LaneName,
    cursor: LaneCursor,
    last_batch: (Epoch, Sequence),
}

impl LaneEventReader {
    /// Begins after `cursor`.
    #[must_use]
    pub fn new(client: &Client, lane: &LaneName, cursor: LaneCursor) -> Self {
        Self { client: client.clone(), lane: lane.clone(), cursor, last_batch: cursor.batch }
    }

    /// Returns the next page, which may be empty, or `None` at the end of what the answering node has applied.
    ///
    /// # Errors
    /// [`CallError`]. Nodes of release 0.2.0 and earlier refuse with the code UNIMPLEMENTED.
    pub async fn next_page(&mut self) -> Result<Option<Vec<v1::LaneEvent>>, CallError> {
        let LaneCursor { log, batch: (epoch, sequence) } = self.cursor;
        let call = |link: Link| {
            let (collector_id, lane) = (self.lane.collector_id.clone(), self.lane.lane);
            let request = v1::ListLaneEventsRequest { collector_id, lane, after_epoch: epoch.0, after_sequence: sequence.0 };
            async move { link.browse_api().list_lane_events(request).await }
        };
        let page = self.client.of_log(log).call(call).await?;
        match page.last {
            Some(last) => {
                self.last_batch = (Epoch(last.epoch), Sequence(last.sequence));
                self.cursor.batch = self.last_batch;
            }
            // After a loss a successor may use epochs again, so each log is read from its start.
            None if log < self.client.newest_log() => self.cursor = LaneCursor { log: log + 1, ..LaneCursor::START },
            None => return Ok(None),
        }
        Ok(Some(page.events))
    }

    /// Returns epoch and sequence of the last batch that was read, or those of the first cursor.
    #[must_use]
    pub fn last_batch(&self) -> (Epoch, Sequence) {
        self.last_batch
    }
}
