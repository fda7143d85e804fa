//! Gives retention a time to count from: on a new node, and on a ledger that nobody writes to.

use std::time::Duration;

use proofline_ledger::{PreparedItem, payloads};
use proofline_proto::peer::{Item, item};

use super::NodeContext;
use crate::{
    raft::{clock_guard::ClockVerdict, inbox::Submission, leadership::Leadership},
    time::{nanos, unix_ns},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The committed time of a quiet ledger is at most this old.
const TICK_INTERVAL: Duration = Duration::from_hours(1);

impl NodeContext {
    /// Never returns.
    pub(crate) async fn keep_retention_time(mut self) {
        self.start_retention_clock().await;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.needs_tick() {
                self.tick().await;
            }
        }
    }

    /// A node with an empty directory takes the earliest time of the members, so that it shares
    /// their pause.
    async fn start_retention_clock(&mut self) {
        // An error means that the node is shutting down.
        if self
            .clock
            .wait_for(|clock| clock.now() == ClockVerdict::Agrees)
            .await
            .is_ok()
        {
            let times = self
                .probed_members()
                .into_iter()
                .map(|node| node.retention_unix_ns)
                .filter(|time| *time > 0);
            self.payloads
                .vault()
                .retention_clock()
                .start_at(times.min().unwrap_or_else(unix_ns));
        }
    }

    fn needs_tick(&self) -> bool {
        let clock = self.payloads.vault().retention_clock();
        let is_stale = clock
            .now()
            .saturating_sub(self.progress.borrow().last_committed.0)
            > nanos(TICK_INTERVAL);

        // A tick during a pause would commit a time that may be wrong.
        is_stale
            && clock.pause().is_none()
            && *self.leadership.borrow() == Leadership::Here
            && payloads::retentions(&*self.state.view(), "", 1)
                .is_ok_and(|retentions| !retentions.is_empty())
    }

    /// Proposes an empty checkpoint. Every release refuses it, and a refusal moves the committed
    /// time without adding an entry.
    async fn tick(&self) {
        let item = Item {
            item: Some(item::Item::Checkpoint(Vec::new())),
        };
        if let Ok(ticket) = self.inbox.admit_command(Submission::new(
            item,
            PreparedItem::Checkpoint(Vec::new().into()),
        )) {
            // If it is lost, the time is still stale at the next poll.
            drop(ticket.result().await);
        }
    }
}
