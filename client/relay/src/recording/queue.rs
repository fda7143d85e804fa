//! The intake of a tenant's on-disk queue, from which the forwarder delivers events to the ledger.

use std::sync::Arc;

use proofline_proto::v1;
use tokio::sync::watch;

use crate::{
    delivery::{forwarder::Forwarder, progress::DeliveryProgress},
    policy::Policy,
    storage::{
        fault::{Fault, FaultCause},
        queued_event::QueuedEvent,
        store::{RelayStore, WriteOp},
    },
};

/// The queue counts as full when it has no room for one event of the largest size.
const HEADROOM_BYTES: usize = proofline_client::EVENT_BYTES_MAX;

/// Accepts events for delivery, and knows how far delivery has come.
#[derive(Debug)]
pub(crate) struct EventQueue {
    store: Arc<RelayStore>,
    progress: Arc<DeliveryProgress>,
    /// Whether the ledger has confirmed that the data directory is current.
    is_admitted: watch::Receiver<bool>,
    policy: Arc<Policy>,
}

impl EventQueue {
    pub(crate) fn new(
        store: &Arc<RelayStore>,
        forwarder: &Forwarder,
        policy: &Arc<Policy>,
    ) -> Self {
        Self {
            store: Arc::clone(store),
            progress: forwarder.progress(),
            is_admitted: forwarder.is_admitted(),
            policy: Arc::clone(policy),
        }
    }

    pub(crate) fn progress(&self) -> &Arc<DeliveryProgress> {
        &self.progress
    }

    /// Checks that the relay could record the outcome of a call that it allows now.
    pub(crate) fn check_recording(&self) -> Result<(), Fault> {
        self.store.check_disk(0)?;

        // Faults on the ledger's side only delay the outcome.
        let is_own = |fault: &Fault| {
            matches!(
                fault.cause,
                FaultCause::StaleDirectory | FaultCause::DiskFull | FaultCause::DiskError
            )
        };
        self.progress.fault().filter(is_own).map_or(Ok(()), Err)
    }

    /// Checks that the relay can take `bytes` of new events.
    pub(crate) fn check_intake(&self, bytes: usize) -> Result<(), Fault> {
        self.check_recording()?;
        self.store.check_disk(bytes)?;
        self.store.check_queue(bytes)
    }

    /// Queues events, in one write with `more`. All of it is on disk on return.
    pub(crate) async fn enqueue(
        &self,
        events: &[v1::Event],
        more: Vec<WriteOp>,
    ) -> Result<(), Fault> {
        let writes = events
            .iter()
            .map(|event| WriteOp::event(&QueuedEvent::new(event)))
            .chain(more);
        self.store.write(writes.collect()).await?;

        self.mark_queued(events);
        Ok(())
    }

    /// Takes note of events that another writer has put into the store.
    pub(crate) fn mark_queued(&self, events: &[v1::Event]) {
        self.progress
            .mark_queued(events, *self.store.newest().borrow());
        self.policy.observe(events);
    }

    /// Waits until the log has everything that is queued now. Returns false if delivery is blocked.
    pub(crate) async fn wait_until_delivered(&self) -> bool {
        let newest = *self.store.newest().borrow();
        self.progress.wait_for_position(newest).await
    }

    /// Waits until the ledger has said whether the data directory is current, and returns that.
    pub(crate) async fn admission(&self) -> bool {
        self.is_admitted
            .clone()
            .wait_for(|is_admitted| *is_admitted)
            .await
            .is_ok()
    }

    pub(crate) fn is_delivering(&self) -> bool {
        *self.is_admitted.borrow()
            && self.progress.fault().is_none()
            && self.progress.unreachable_for().is_none()
    }

    /// Returns what is wrong now, one fault for each cause.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        let unreachable_for = self.progress.unreachable_for();
        let unreachable = unreachable_for.map(|duration| {
            let message = format!("the ledger has not answered for {} s", duration.as_secs());
            Fault::new(FaultCause::LedgerUnreachable, message)
        });

        // An authorization request may have succeeded since the last delivery attempt.
        let delivery = self.progress.fault().filter(|fault| {
            fault.cause != FaultCause::LedgerUnreachable || unreachable_for.is_some()
        });

        let found = [
            self.store.check_disk(0).err(),
            self.store.check_queue(HEADROOM_BYTES).err(),
            delivery,
            unreachable,
        ];
        let first_with = |cause: &FaultCause| {
            found
                .iter()
                .flatten()
                .find(|fault| fault.cause == *cause)
                .cloned()
        };
        FaultCause::ALL.iter().filter_map(first_with).collect()
    }
}
