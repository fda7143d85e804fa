//! `proofline-relay recover`: makes a stale data directory the current one, so that each of its
//! events reaches the log once.
//!
//! It fences the lanes, asks the ledger what they recorded after the journals end, and keeps in the
//! queue only what the log lacks. Then it replaces the journals with new ones. A run that is
//! interrupted at any step can be repeated.

use std::{
    collections::{HashMap, HashSet},
    fs,
};

use anyhow::{Context as _, Result};
use proofline_client::{
    JournalBacklog, LaneEventReader, LaneName, is_outcome_redundant, outcome_event,
};
use proofline_proto::v1::{self, event::Body};
use proofline_util::durable;
use prost::Message as _;

use crate::delivery::lost_directory;
use crate::{
    authorization::stored_outcome,
    config::{Config, TenantConfig},
    delivery::forwarder::BATCH_MAX,
    recording::telemetry,
    sessions::recall,
    storage::{
        content::TenantContent,
        directory::TenantDirectory,
        queued_event::QueuedEvent,
        store::{RelayStore, WriteOp},
    },
};

/// Recovers every tenant's directory, and prints what it found. The relay must be stopped.
///
/// # Errors
/// When the directory is in use, or the ledger cannot say which events it has.
pub async fn recover(config: &Config) -> Result<()> {
    for tenant in &config.tenants {
        let directory = TenantDirectory::open(tenant, config)?;
        let (delivered, waiting) = recover_tenant(tenant, &directory)
            .await
            .with_context(|| format!("tenant {:?}", tenant.id))?;
        println!(
            "tenant {}: events that were in the log already: {delivered}; events that wait for \
             delivery: {waiting}",
            tenant.id
        );
    }
    println!(
        "Start the relay now. Every other copy of {} is out of date.",
        config.data_dir.display()
    );
    Ok(())
}

/// Returns how many events were dropped because the log has them, and how many stay.
async fn recover_tenant(
    config: &TenantConfig,
    directory: &TenantDirectory,
) -> Result<(usize, u64)> {
    let collector = directory.open_lane(0).context("stop the relay first")?;
    let records = directory.open_store(&collector).await?;
    // The events of a span have the same ids wherever they are made.
    telemetry::drain(config, directory.storage(&records)).await?;

    let queue_backlog = collector.backlog();
    let authorization_lanes = directory.authorization_lanes()?;
    let mut undelivered = UndeliveredEvents::default();
    let mut writes =
        undelivered.add_queue(&records, &queue_backlog, collector.read_to().position)?;
    for (_, backlog) in &authorization_lanes {
        undelivered.add_outcomes(&records, backlog)?;
    }

    let client = &directory.client;
    let mut delivered = 0;
    for (lane, backlog) in [(directory.signer.name().clone(), queue_backlog)]
        .iter()
        .chain(&authorization_lanes)
    {
        // Opening the lane fences every other relay, so nothing follows its newest batch.
        let newest = directory
            .signer
            .on_lane(lane.lane)
            .open(client)
            .await?
            .last();

        let mut reader = LaneEventReader::new(client, lane, backlog.acknowledged);
        let unlisted = "cannot list the events that the ledger has; each ended log needs a server, \
                        and every node release 0.3.0 or later";
        while let Some(page) = reader.next_page_until(newest).await.context(unlisted)? {
            for event in page {
                delivered += usize::from(undelivered.mark_delivered(
                    &event,
                    &directory.content,
                    lane,
                    &records,
                    &mut writes,
                )?);
            }
        }
    }

    writes.extend(
        undelivered
            .outcomes
            .values()
            .map(|outcome| WriteOp::event(&QueuedEvent::new(outcome))),
    );
    writes.push(recall::new_generation()?);
    directory.content.queue.sync().await?;
    records.write(writes).await?;

    let collector_id = &directory.signer.name().collector_id;
    let gaps = directory.gap_policy(&collector);
    lost_directory::report(
        client,
        collector_id,
        collector.backlog().signed,
        &records,
        &gaps,
    )
    .await?;

    // Until the journals are gone the directory is still stale, and a second run finds the outcomes
    // in the queue.
    drop(collector);
    let lanes = directory.lanes();
    let retired = directory.path.join("lanes.stale");
    let context = || format!("cannot replace {}", lanes.display());
    if retired.exists() {
        fs::remove_dir_all(&retired).with_context(context)?;
    }
    durable::rename(&lanes, &retired).with_context(context)?;
    fs::remove_dir_all(&retired).with_context(context)?;

    directory.open_lane(0)?.claim_lane().await?;
    Ok((delivered, records.waiting_events()))
}

/// The events that the directory would still send.
#[derive(Default)]
struct UndeliveredEvents {
    /// Queue positions by event id.
    queued: HashMap<Vec<u8>, u64>,
    /// Queue positions of outcomes, by the id of their intent: another copy may have reported on
    /// the same intent with an event of its own.
    queued_outcomes: HashMap<Vec<u8>, (u64, v1::OutcomeStatus)>,
    /// Outcomes that the authorization lanes owe, by the id of their intent.
    outcomes: HashMap<Vec<u8>, v1::Event>,
}

impl UndeliveredEvents {
    /// Reads the queue. Returns the removals of the events for which the journal has a receipt.
    fn add_queue(
        &mut self,
        records: &RelayStore,
        backlog: &JournalBacklog,
        signed_to: u64,
    ) -> Result<Vec<WriteOp>> {
        let unacknowledged = backlog
            .unacknowledged
            .iter()
            .map(|event| Ok(v1::Event::decode(event.clone())?.event_id));
        let unacknowledged = unacknowledged.collect::<Result<HashSet<_>>>()?;

        let mut acknowledged = Vec::new();
        let mut after = 0;
        loop {
            let batch = records.after(after, BATCH_MAX)?;
            let Some((last, _)) = batch.last() else {
                return Ok(acknowledged);
            };
            after = *last;

            for (position, queued) in batch {
                let event = v1::Event::decode(queued.event)?;
                if position <= signed_to && !unacknowledged.contains(&event.event_id) {
                    acknowledged.push(WriteOp::Delivered(position));
                    continue;
                }

                if let Some(outcome) = outcome_of(&event) {
                    self.queued_outcomes.insert(
                        outcome.intent_event_id.clone(),
                        (position, outcome.status()),
                    );
                }
                self.queued.insert(event.event_id, position);
            }
        }
    }

    fn add_outcomes(&mut self, records: &RelayStore, backlog: &JournalBacklog) -> Result<()> {
        let mut outcomes = backlog
            .unacknowledged
            .iter()
            .map(|event| v1::Event::decode(event.clone()))
            .collect::<Result<Vec<_>, _>>()?;

        // The store may have the outcome that the caller reported, where the journal has none.
        for mut event in backlog.missing_outcomes.iter().cloned() {
            let stored = stored_outcome(records, &event)?;
            if let (Some(Body::ActionOutcome(outcome)), Some((stored, result))) =
                (&mut event.body, stored)
            {
                event.payloads.extend(result);
                *outcome = v1::ActionOutcome {
                    intent_event_id: std::mem::take(&mut outcome.intent_event_id),
                    ..stored
                };
            }
            outcomes.push(event);
        }

        // A power cut may have taken the verdict too.
        for intent in &backlog.unanswered {
            let stored = stored_outcome(records, intent)?;
            if let Some((outcome, result)) =
                stored.filter(|(outcome, _)| outcome.intent_event_id == intent.event_id)
            {
                outcomes.push(outcome_event(
                    intent.clone(),
                    outcome,
                    Vec::from_iter(result),
                ));
            }
        }

        for event in outcomes {
            if let Some(outcome) = outcome_of(&event)
                && !self.queued_outcomes.contains_key(&outcome.intent_event_id)
            {
                self.outcomes.insert(outcome.intent_event_id.clone(), event);
            }
        }
        Ok(())
    }

    /// Strikes off an event that the log has. Returns whether the directory would have sent it
    /// again.
    fn mark_delivered(
        &mut self,
        logged: &v1::LaneEvent,
        content: &TenantContent,
        lane: &LaneName,
        records: &RelayStore,
        writes: &mut Vec<WriteOp>,
    ) -> Result<bool> {
        if let Some(position) = self.queued.remove(&logged.event_id) {
            self.queued_outcomes.remove(&logged.intent_event_id);
            // The other relay may have ended between the event and its payloads.
            for (_, queued) in records.last_until(position, 1)? {
                content.claim(&queued.event, logged.index);
            }
            writes.push(WriteOp::Delivered(position));
            return Ok(true);
        }

        // Callers may report twice on an intent of their own, which goes through lane 0. The
        // authorization lanes allow one outcome.
        let is_redundant = |status| is_outcome_redundant(status, logged.status());
        if let Some((position, _)) = self
            .queued_outcomes
            .get(&logged.intent_event_id)
            .filter(|(_, status)| lane.lane > 0 && is_redundant(*status))
        {
            writes.push(WriteOp::Delivered(*position));
            return Ok(true);
        }

        let owed = self
            .outcomes
            .get(&logged.intent_event_id)
            .and_then(outcome_of);
        Ok(owed.is_some_and(|owed| is_redundant(owed.status()))
            && self.outcomes.remove(&logged.intent_event_id).is_some())
    }
}

fn outcome_of(event: &v1::Event) -> Option<&v1::ActionOutcome> {
    match &event.body {
        Some(Body::ActionOutcome(outcome)) if !outcome.intent_event_id.is_empty() => Some(outcome),
        _ => None,
    }
}
