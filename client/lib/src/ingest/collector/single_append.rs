//! Appends one event, and keeps what a proof of its entry is compared with.

use bytes::Bytes;
use proofline_proto::v1;
use prost::Message as _;

use super::{Collector, deduplication::name_of};
use crate::{
    connection::client::Client,
    ingest::{append_error::AppendError, source::SourceEvent},
};

/// One event as it was signed, and what a node said of it.
#[derive(Debug, Default)]
pub(crate) struct SingleAppend {
    /// The event after the privacy filter.
    pub(crate) signed: Bytes,
    /// Where the event is in its lane. The entry of an earlier, equal event has another position.
    pub(crate) position: v1::BatchPosition,
    pub(crate) index: u64,
    /// `None` if the event was not sent, because a node found its id at `index`.
    pub(crate) receipt: Option<v1::EventReceipt>,
}

impl SingleAppend {
    /// Takes the event of a batch of one.
    pub(super) fn new(batch: &v1::Batch, receipt: &v1::AppendResponse) -> Self {
        Self {
            signed: batch.events.first().cloned().unwrap_or_default(),
            position: v1::BatchPosition {
                collector_id: batch.collector_id.clone(),
                lane: batch.lane,
                epoch: batch.epoch,
                sequence: batch.sequence,
                offset: 0,
                count: 1,
            },
            index: receipt.first_index,
            receipt: receipt.events.first().cloned(),
        }
    }
}

impl Collector {
    pub(crate) async fn append_single(
        &mut self,
        event: &v1::Event,
    ) -> Result<SingleAppend, AppendError> {
        // Batches that were pending go first, so the last one to be acknowledged has this event.
        self.last_acknowledged = Some(SingleAppend::default());
        let appended = self.append(vec![SourceEvent::once(event)]).await;
        let acknowledged = self.last_acknowledged.take().expect("it was set above");
        if appended?.known == 0 {
            return Ok(acknowledged);
        }

        let mut signed = event.encode_to_vec().into();
        self.filter(&mut signed).await?;
        let filtered = v1::Event::decode(signed.clone()).expect("this process has encoded it");

        // If this node does not know the id after all, entry 0 fails the proof.
        let (_, indexes) = self.find_events(vec![name_of(&filtered)]).await?;
        Ok(SingleAppend {
            signed,
            index: indexes.first().copied().unwrap_or(0),
            ..SingleAppend::default()
        })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn collector_id(&self) -> &str {
        &self.signer.name().collector_id
    }
}
