//! Finds out at the start whether the data directory is an old copy, without disturbing the relay
//! that has the current one.
//!
//! The collector of lane 0 guards itself at each opening. This covers what it cannot see: the
//! authorization lanes, and a queue that was copied before its journal had signed anything.

use std::collections::HashSet;

use anyhow::Result;
use futures::future::try_join_all;
use proofline_client::{
    CallError, Client, Collector, Epoch, JournalBacklog, LaneCursor, LaneEventReader, LaneName,
    Sequence,
};
use proofline_proto::{logs, v1};
use prost::Message as _;

use crate::storage::{
    directory::TenantDirectory,
    fault::Fault,
    store::{BatchLimit, RelayStore},
};

/// What the directory held when the process started.
pub(crate) struct StalenessCheck {
    queue_lane: LaneName,
    /// The id of the first event in the queue, if the journal of lane 0 is new.
    first_unsigned_event: Option<Vec<u8>>,
    /// Each authorization lane, with the newest batch in its journal.
    authorization_lanes: Vec<(LaneName, LaneCursor)>,
    /// The ids of the intents whose outcomes only the store has.
    stored_outcomes: HashSet<Vec<u8>>,
}

impl StalenessCheck {
    pub(crate) fn prepare(
        directory: &TenantDirectory,
        collector: &Collector,
        records: &RelayStore,
        lanes: Vec<(LaneName, JournalBacklog)>,
        stored_outcomes: HashSet<Vec<u8>>,
    ) -> Result<Self> {
        let one_event = BatchLimit {
            events: 1,
            event_bytes: 0,
        };
        let first_unsigned_event = match records.after(0, one_event)?.pop() {
            Some((_, queued)) if collector.epoch() == Epoch(0) => {
                Some(v1::Event::decode(queued.event)?.event_id)
            }
            _ => None,
        };

        Ok(Self {
            queue_lane: directory.signer.name().clone(),
            first_unsigned_event,
            stored_outcomes,
            authorization_lanes: lanes
                .into_iter()
                .map(|(lane, backlog)| (lane, backlog.signed))
                .collect(),
        })
    }

    pub(crate) fn collector_id(&self) -> &str {
        &self.queue_lane.collector_id
    }

    pub(crate) async fn run(&self, client: &Client) -> Result<(), Fault> {
        let lanes = self
            .authorization_lanes
            .iter()
            .map(|(lane, signed)| self.has_foreign_batches(client, lane, *signed));
        let is_stale =
            try_join_all(lanes).await?.contains(&true) || self.is_queue_in_log(client).await?;
        if is_stale {
            Err(Fault::stale_directory(self.collector_id()))
        } else {
            Ok(())
        }
    }

    /// The queue is delivered in order, so its first event tells.
    async fn is_queue_in_log(&self, client: &Client) -> Result<bool, CallError> {
        let Some(first) = &self.first_unsigned_event else {
            return Ok(false);
        };
        if client.newest_batch(&self.queue_lane).await? == LaneCursor::START.batch {
            return Ok(false);
        }

        let mut reader = LaneEventReader::new(client, &self.queue_lane, LaneCursor::START);
        loop {
            match reader.next_page().await {
                Ok(Some(page)) if page.iter().any(|event| event.event_id == *first) => {
                    return Ok(true);
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(false),
                Err(error) if LaneEventReader::is_unlistable(&error) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
    }

    /// After a power cut the ledger may have batches that the journal lacks: those of stored
    /// outcomes, which are not synced, and a last one of intents, which is sent while it is being
    /// synced. Anything else came from another directory.
    async fn has_foreign_batches(
        &self,
        client: &Client,
        lane: &LaneName,
        signed: LaneCursor,
    ) -> Result<bool, CallError> {
        let newest = client.newest_batch(lane).await?;
        if newest <= signed.batch {
            return Ok(false);
        }

        match self.first_unknown_event(client, lane, signed).await {
            Ok(None) => Ok(false),
            Ok(Some(event)) if !event.intent_event_id.is_empty() => Ok(true),
            Ok(Some(intent)) => Ok(!is_in_batch(client, lane, &intent, newest.0, newest.1).await?),
            Err(error) if LaneEventReader::is_unlistable(&error) => {
                // The events cannot be read, so only the very next batch counts as our own.
                let (epoch, sequence) = signed.batch;
                Ok(newest != (epoch, Sequence(sequence.0 + 1))
                    && newest != (Epoch(epoch.0 + 1), Sequence(1)))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the first event after `signed` that is not a stored outcome.
    async fn first_unknown_event(
        &self,
        client: &Client,
        lane: &LaneName,
        signed: LaneCursor,
    ) -> Result<Option<v1::LaneEvent>, CallError> {
        let is_unknown =
            |event: &v1::LaneEvent| !self.stored_outcomes.contains(&event.intent_event_id);

        let mut reader = LaneEventReader::new(client, lane, signed);
        while let Some(page) = reader.next_page().await? {
            if let Some(event) = page.into_iter().find(is_unknown) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }
}

async fn is_in_batch(
    client: &Client,
    lane: &LaneName,
    event: &v1::LaneEvent,
    epoch: Epoch,
    sequence: Sequence,
) -> Result<bool, CallError> {
    let before = LaneCursor {
        log: logs::log_of(event.index),
        batch: (epoch, Sequence(sequence.0.saturating_sub(1))),
    };

    let mut reader = LaneEventReader::new(client, lane, before);
    let page = reader.next_page_until((epoch, sequence)).await?;
    Ok(page.is_some_and(|events| events.contains(event)))
}
