//! Outlets: while this node leads, it sends the messages that apply put into the outbox, and
//! records the results.
//!
//! Invariants: a message is built from the log alone, so that every leader sends the same one under
//! the same id; it leaves the outbox with an entry that records its result. Delivery is at least
//! once: a receiver gets a duplicate when a leader stops between the response and its record.
//! Redirects are not followed, and responses are read within bounds.

mod answer;
mod chat;
mod delivery;
mod keys;
mod message;
mod notice;
mod passkey_command;
mod schedule;
mod security_event;
mod settings;
mod transmitter;
mod webhook;
mod worker;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ed25519_dalek::SigningKey;
use futures::{StreamExt as _, stream::FuturesUnordered};
use proofline_ledger::{StoreFault, outlets};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::worker::OutletWorker;
pub use self::{
    settings::{OutletSettings, PlaintextPolicy},
    transmitter::{key_set, transmitter},
};
use crate::{
    metrics::Metrics,
    raft::{inbox::Inbox, leadership::Leadership, replica::Progress},
    storage::state::StateStore,
};

/// Delay before a failed read of the state is retried.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Delivers outlet messages; clones are cheap.
#[derive(Clone)]
pub struct OutletDispatcher {
    /// Name of the log.
    pub origin: Arc<str>,
    /// Raft id of this node.
    pub node_id: u64,
    /// Signs this node's delivery results.
    pub node_key: SigningKey,
    /// The replicated state.
    pub state: StateStore,
    /// The apply progress.
    pub progress: watch::Receiver<Progress>,
    /// Whether this node leads.
    pub leadership: watch::Receiver<Leadership>,
    /// The queue for delivery results.
    pub inbox: Inbox,
    /// Keys, timeouts and retry settings.
    pub settings: Arc<OutletSettings>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
}

impl OutletDispatcher {
    /// Sends until shutdown, whenever this node leads. Deliveries in flight are dropped with
    /// leadership: the next leader retries them.
    pub async fn run(self, shutdown: CancellationToken) {
        self.log_config_problems();
        let mut leadership = self.leadership.clone();
        loop {
            let leading = async {
                leadership
                    .wait_for(|seen| *seen == Leadership::Here)
                    .await
                    .map(|_| ())
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                led = leading => if led.is_err() { return },
            }
            let deposed = async {
                leadership
                    .wait_for(|seen| *seen != Leadership::Here)
                    .await
                    .map(|_| ())
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = deposed => (),
                failed = self.lead() => {
                    tracing::error!(fault = %failed, "cannot read the outlets: no messages are sent");
                    self.metrics.outlet_alarm();
                    tokio::select! {
                        () = shutdown.cancelled() => return,
                        () = tokio::time::sleep(RETRY_DELAY) => (),
                    }
                }
            }
        }
    }

    /// Logs at startup what would keep this node from sending, before it becomes the leader.
    fn log_config_problems(&self) {
        let known = match outlets::all(&*self.state.view()) {
            Ok(all) => all
                .into_iter()
                .map(|registered| registered.outlet)
                .collect::<Vec<_>>(),
            Err(fault) => {
                tracing::error!(%fault, "cannot read the outlets to check their configuration");
                self.metrics.outlet_alarm();
                return;
            }
        };
        for (outlet, problem) in self.settings.problems(&known) {
            tracing::error!(
                outlet,
                problem,
                "as leader, this node could not send to an outlet, or receivers would not find \
                 its keys"
            );
            self.metrics.outlet_alarm();
        }
    }

    /// Runs one worker for each outlet, concurrently in this task: one that waits for its receiver
    /// blocks no other.
    async fn lead(&self) -> StoreFault {
        let post = match self.settings.post() {
            Ok(post) => Some(Arc::new(post)),
            Err(reason) => {
                tracing::error!(
                    reason,
                    "outlets have no root certificates: no messages are sent until you correct \
                     this and restart the node"
                );
                None
            }
        };

        let mut workers = FuturesUnordered::new();
        let mut served = BTreeSet::new();
        let mut progress = self.progress.clone();
        loop {
            let seen = progress.borrow_and_update().outlet_generation;
            let known = match outlets::all(&*self.state.view()) {
                Ok(known) => known,
                Err(fault) => return fault,
            };
            for registered in known {
                let id = registered.outlet.outlet_id;
                if served.insert(id.clone()) {
                    workers.push(OutletWorker::new(self.clone(), id, post.clone()).run());
                }
            }

            let changed = async {
                progress
                    .wait_for(|now| now.outlet_generation != seen)
                    .await
                    .map(|_| ())
            };
            let ended = tokio::select! {
                ended = workers.next(), if !workers.is_empty() => ended,
                changed = changed => {
                    if changed.is_err() {
                        // The node is shutting down: wait for the cancellation.
                        std::future::pending::<()>().await;
                    }
                    None
                }
            };

            match ended {
                Some(Ok(id)) => drop(served.remove(&id)),
                Some(Err(fault)) => return fault,
                None => (),
            }
        }
    }
}
