//! Delivers the queue to the ledger: in order, each event once, over all restarts.
//!
//! The lane's journal stores the queue position up to which events were signed, in the same write
//! as the batch. So a crash between any two steps neither loses an event nor sends one twice. No
//! event can block the queue: what exceeds a limit of the ledger is truncated here. Every failure
//! is retried, except a stale directory.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use proofline_client::LaneCursor;
use proofline_client::{
    AppendError, AppendReport, Client, Collector, Epoch, Link, exceeded_limit, truncate_event,
};
use proofline_ledger::limits::{EVENTS_PER_HOUR_DEFAULT, SESSIONS_PER_HOUR_DEFAULT};
use proofline_proto::v1;
use proofline_util::backoff::Backoff;
use prost::Message as _;
use tokio::sync::watch;

use super::lost_directory;
use crate::storage::store::GapPolicy;
use crate::{
    delivery::{progress::DeliveryProgress, staleness::StalenessCheck},
    storage::{
        content::TenantContent,
        fault::{Fault, FaultCause},
        queued_event::QueuedEvent,
        store::{BatchLimit, RelayStore, WriteOp},
    },
};

/// The contract allows larger batches; these are soon signed.
pub(crate) const BATCH_MAX: BatchLimit = BatchLimit {
    events: 1_000,
    event_bytes: 3 << 20,
};
/// A batch takes at most this part of an hourly quota. The ledger refuses a batch whole, and
/// authorization requests use the same quota.
const QUOTA_PARTS: u64 = 10;
/// Below this much free space the journal is compacted before each batch.
const LOW_DISK_BYTES: u64 = 32 << 20;
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The longest backoff after a refusal. Each retry may open the lane, which is an entry in the log.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// How often an idle relay looks whether another one has taken over.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Conflicts in a row after which the other process wins, even if the lane's head does not show its
/// batches.
const CONFLICTS_MAX: u32 = 3;

pub(crate) struct Forwarder {
    collector: Collector,
    collector_id: String,
    client: Client,
    content: TenantContent,
    records: Arc<RelayStore>,
    progress: Arc<DeliveryProgress>,
    settled: watch::Sender<u64>,
    /// Becomes true once the directory is known to be current. Until then no other lane is opened.
    is_admitted: watch::Sender<bool>,
    staleness: StalenessCheck,
    gaps: GapPolicy,
    /// The journal's epoch when the process started.
    first_epoch: Epoch,
    /// This process has signed a batch, so copies of the directory are stale.
    has_claimed: bool,
    /// The newest batch, until it is settled.
    in_flight: Vec<(u64, QueuedEvent)>,
    limit: BatchLimit,
    /// The queue position of the last event that was counted as truncated.
    counted: u64,
}

enum DeliveryFailure {
    /// Another process has used one of the relay's lanes.
    Conflict,
    Fault(Fault),
}

impl<E: Into<Fault>> From<E> for DeliveryFailure {
    fn from(error: E) -> Self {
        Self::Fault(error.into())
    }
}

impl DeliveryFailure {
    fn from_append_error(error: AppendError) -> Self {
        if matches!(error, AppendError::TakenOver { .. }) {
            Self::Conflict
        } else {
            error.into()
        }
    }
}

impl Forwarder {
    pub(crate) fn new(
        collector: Collector,
        client: Client,
        content: TenantContent,
        records: Arc<RelayStore>,
        staleness: StalenessCheck,
        gaps: GapPolicy,
    ) -> Result<Self, Fault> {
        let (settled, seen) = watch::channel(0);
        Ok(Self {
            collector_id: staleness.collector_id().to_owned(),
            in_flight: records.last_until(collector.read_to().position, BATCH_MAX.events)?,
            first_epoch: collector.epoch(),
            collector: collector.exclusive(),
            client,
            content,
            records,
            progress: Arc::new(DeliveryProgress::new(seen)),
            settled,
            is_admitted: watch::Sender::new(false),
            staleness,
            gaps,
            has_claimed: false,
            limit: BATCH_MAX,
            counted: 0,
        })
    }

    pub(crate) fn progress(&self) -> Arc<DeliveryProgress> {
        Arc::clone(&self.progress)
    }

    pub(crate) fn is_admitted(&self) -> watch::Receiver<bool> {
        self.is_admitted.subscribe()
    }

    /// Delivers until the directory turns out to be stale, and returns that fault.
    pub(crate) async fn run(mut self) -> Fault {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        let mut conflicts = 0;
        loop {
            let fault = match self.step(conflicts).await {
                Ok(()) => {
                    backoff.reset();
                    conflicts = 0;
                    continue;
                }
                Err(DeliveryFailure::Fault(fault)) => fault,
                Err(DeliveryFailure::Conflict) => {
                    conflicts += 1;
                    self.progress
                        .counters
                        .lane_conflicts
                        .fetch_add(1, Ordering::Relaxed);

                    if conflicts < CONFLICTS_MAX
                        && self.collector.is_behind_its_lane().await != Ok(true)
                    {
                        tracing::warn!(
                            collector = self.collector_id,
                            "another process used a lane of this relay, which takes it back"
                        );

                        // Jitter: two clones that retry in step would fence each other every time.
                        let random_byte = uuid::Uuid::now_v7().as_bytes()[15];
                        let delay = Duration::from_millis(100 + u64::from(random_byte) * 3);
                        tokio::time::sleep(delay).await;
                        continue;
                    }
                    Fault::stale_directory(&self.collector_id)
                }
            };

            self.progress.set_fault(Some(fault.clone()));
            match fault.cause {
                FaultCause::StaleDirectory => return fault,
                FaultCause::LedgerUnreachable => self.progress.mark_unreachable(),
                FaultCause::QuotaExceeded | FaultCause::LedgerRefuses | FaultCause::NoVerdicts => {
                    self.progress.mark_reachable()
                }
                FaultCause::DiskFull | FaultCause::DiskError | FaultCause::QueueFull => {}
            }
            tracing::warn!(
                collector = self.collector_id,
                cause = fault.cause.name(),
                "events wait: {fault}"
            );

            // The delay grows only while the ledger refuses: see `BACKOFF_MAX`.
            tokio::time::sleep(backoff.next_delay()).await;
            if !matches!(
                fault.cause,
                FaultCause::QuotaExceeded | FaultCause::LedgerRefuses
            ) {
                backoff.reset();
            }
        }
    }

    /// Finishes whatever the last step left, then sends one batch or waits for events.
    async fn step(&mut self, conflicts: u32) -> Result<(), DeliveryFailure> {
        let free = match self.records.free_bytes() {
            Ok(free) => free.unwrap_or(u64::MAX),
            // `check_disk` reports the error and stops intake. What is queued is still delivered,
            // as on a nearly full disk.
            Err(_) => LOW_DISK_BYTES - 1,
        };

        let fault = self.progress.fault();
        let has_failed = fault.is_some();
        if has_failed || free < LOW_DISK_BYTES {
            self.collector.repair_journal()?;
            // The relay takes events again from here on, even if the next call waits for the
            // ledger.
            self.progress
                .set_fault(fault.filter(|fault| !fault.cause.stops_intake()));
        }

        if has_failed || !self.has_claimed {
            self.read_quotas().await?;
        }
        if conflicts > 0 || !*self.is_admitted.borrow() {
            self.open_lane().await?;
        }

        let flushed = self
            .collector
            .flush()
            .await
            .map_err(DeliveryFailure::from_append_error)?;
        self.finish(&flushed).await;

        if !self.has_claimed {
            self.collector
                .claim_lane()
                .await
                .map_err(DeliveryFailure::from_append_error)?;
            self.has_claimed = true;
            self.progress.set_fault(None);
            return Ok(());
        }

        // Marked before the queue is read, so that an event that arrives in between ends the wait.
        let mut newest = self.records.newest();
        newest.mark_unchanged();

        // The batch must fit into the journal, and once more while that is compacted.
        let event_bytes = self
            .limit
            .event_bytes
            .min(usize::try_from(free / 4).unwrap_or(usize::MAX));
        let limit = BatchLimit {
            event_bytes,
            ..self.limit
        };
        let mut batch = self
            .records
            .after(self.collector.read_to().position, limit)?;

        let Some(position) = batch.last().map(|(position, _)| *position) else {
            self.progress.set_fault(None);
            let progress = self.progress();
            let poll_delay = if has_failed {
                Duration::ZERO
            } else {
                POLL_INTERVAL
            };
            return tokio::select! {
                _ = newest.changed() => Ok(()),
                () = progress.lane_conflict.notified() => Err(DeliveryFailure::Conflict),
                () = tokio::time::sleep(poll_delay) => self.poll().await,
            };
        };

        for (position, event) in &mut batch {
            // A batch that could not be signed is read again, and must not be counted again.
            if Self::truncate_to_limits(event) && *position > self.counted {
                self.counted = *position;
                self.progress.counters.cut.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(
                    session = event.session,
                    "an event exceeds a limit of the ledger, and is recorded truncated"
                );
            }
        }

        let events = batch.iter().map(|(_, event)| event.event.clone()).collect();
        self.in_flight = batch;
        let appended = self
            .collector
            .append_read(events, position)
            .await
            .map_err(DeliveryFailure::from_append_error)?;

        self.progress.mark_reachable();
        self.progress.set_fault(None);
        self.finish(&appended).await;
        Ok(())
    }

    /// Opens the lane, unless the directory is stale, and settles what was signed before.
    async fn open_lane(&mut self) -> Result<(), DeliveryFailure> {
        if !*self.is_admitted.borrow() {
            self.staleness.run(&self.client).await?;
            if self.first_epoch == Epoch(0) {
                lost_directory::report(
                    &self.client,
                    &self.collector_id,
                    LaneCursor::START,
                    &self.records,
                    &self.gaps,
                )
                .await?;
            }
        }

        self.has_claimed = false;
        let recovered = self.collector.recover().await;
        // Authorization requests need not wait for an old batch that the ledger refuses.
        if recovered.is_ok() || self.collector.epoch() != self.first_epoch {
            self.is_admitted.send_replace(true);
        }

        let recovered = recovered.map_err(DeliveryFailure::from_append_error)?;
        self.finish(&recovered).await;
        Ok(())
    }

    /// Completes the newest batch, which the ledger has: takes it out of the queue.
    async fn finish(&mut self, appended: &AppendReport) {
        let read = self.collector.read_to();
        // A batch that was never signed is read again.
        self.in_flight
            .retain(|(position, _)| *position <= read.position);

        let mut receipts = appended.receipts.iter().chain(&appended.earlier);
        if let Some(receipt) = receipts.find(|receipt| {
            !receipt.events.is_empty() && receipt.events.len() == self.in_flight.len()
        }) {
            self.progress.record_rejected(&self.in_flight, receipt);
        }

        if let Some(last_index) = read.last_index {
            self.progress.record_entry(last_index);
            // The collector has done this with the receipt, unless that was in an earlier process.
            for ((_, event), index) in self.in_flight.iter().rev().zip((0..=last_index).rev()) {
                self.content.claim(&event.event, index);
            }
        }
        self.in_flight.clear();

        if read.position > *self.settled.borrow() {
            self.records
                .write_best_effort(vec![WriteOp::Settled(read.position)])
                .await;
            self.progress.mark_settled(read.position);
            self.settled.send_replace(read.position);
        }
    }

    /// Truncates an event that exceeds the ledger's limits. Returns whether it did.
    fn truncate_to_limits(queued: &mut QueuedEvent) -> bool {
        // What cannot be decoded is left to the ledger, which records a rejection.
        let Some(event) = v1::Event::decode(queued.event.clone())
            .ok()
            .filter(|event| exceeded_limit(event).is_some())
        else {
            return false;
        };

        queued.event = truncate_event(event).encode_to_vec().into();
        true
    }

    /// Sizes batches so that the ledger can take them under the collector's quotas.
    async fn read_quotas(&mut self) -> Result<(), DeliveryFailure> {
        let call = |link: Link| {
            let request = v1::GetCollectorHeadRequest {
                collector_id: self.collector_id.clone(),
                lane: 0,
            };
            async move { link.ingest_api().get_collector_head(request).await }
        };
        let head = self.client.call(call).await?;
        self.progress.mark_reachable();
        self.content.queue.set_quota(&head);

        // Nodes of the first release do not send it.
        let Some(registration) = head.registration else {
            return Ok(());
        };
        let quota = |registered, default| if registered == 0 { default } else { registered };
        let part = |quota: u64, max: usize| {
            usize::try_from(quota / QUOTA_PARTS).map_or(max, |part| part.clamp(1, max))
        };
        let events = quota(registration.events_per_hour, EVENTS_PER_HOUR_DEFAULT);
        let sessions = quota(registration.sessions_per_hour, SESSIONS_PER_HOUR_DEFAULT);
        self.limit.events = part(
            events.min(sessions.saturating_mul(QUOTA_PARTS)),
            BATCH_MAX.events,
        );
        Ok(())
    }

    /// Looks whether another relay has taken over, and whether the log has a successor: a relay
    /// that knows of one takes no verdict from lost machines that come back.
    async fn poll(&mut self) -> Result<(), DeliveryFailure> {
        if self.collector.is_behind_its_lane().await? {
            self.progress
                .counters
                .lane_conflicts
                .fetch_add(1, Ordering::Relaxed);
            return Err(Fault::stale_directory(&self.collector_id).into());
        }

        self.client.learn_logs().await?;
        self.collector
            .report_losses()
            .await
            .map_err(DeliveryFailure::from_append_error)?;
        self.read_quotas().await
    }
}
