//! Ends the calls whose outcome never came, and removes what is kept only for retries.

use std::{sync::Arc, time::Duration};

use proofline_client::outcome_event;
use proofline_proto::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{OutcomeRecorder, has_ended_elsewhere};
use crate::sessions::{
    call_record::{CallRecord, LATE_CALL_KEPT_S},
    judged_calls::VIA_HOOK,
};
use crate::{
    authorization::open_requests::{OpenRequest, RequestState},
    clock::now_s,
    storage::{content::UnclaimedSweep, store::WriteOp},
};

const INTERVAL: Duration = Duration::from_secs(1);

impl OutcomeRecorder {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn expire_requests(self: Arc<Self>, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(INTERVAL);
        let mut sweep = UnclaimedSweep::new(&self.storage.content.queue);

        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = ticks.tick() => (),
            }

            let lookups_until = self.logged.brief_deadline();
            for (key, open) in self.requests.all() {
                self.end_if_overdue(&key, &open, lookups_until).await;
            }
            self.expire_records(&mut sweep).await;
        }
    }

    /// Reports the outcome UNKNOWN for a call whose deadline has passed.
    async fn end_if_overdue(&self, key: &str, open: &OpenRequest, lookups_until: Instant) {
        // A request that is locked is being worked on, and the next tick looks again.
        let Ok(mut state) = open.state.try_lock() else {
            return;
        };
        let RequestState::Running(running) = &*state else {
            return;
        };
        if !running.deadline.has_passed() {
            return;
        }

        // After a fault the next tick retries.
        if self
            .has_other_outcome(key, &running.record, lookups_until)
            .await
        {
            drop(self.release(key, &mut state).await);
            return;
        }

        let (caller, _) = key.rsplit_once('/').unwrap_or_default();
        let marking = self
            .sessions
            .mark(caller, running.record.session(), running.result.if_lost);
        if marking.await.is_err() {
            return;
        }

        let unknown = v1::ActionOutcome {
            status: v1::OutcomeStatus::Unknown.into(),
            ..Default::default()
        };
        self.storage
            .store
            .write_best_effort(vec![running.record.write_for(key, LATE_CALL_KEPT_S)])
            .await;
        if running.permit.is_none() {
            let event = outcome_event(running.record.intent.clone(), unknown.clone(), Vec::new());
            if self.queue.enqueue(&[event], Vec::new()).await.is_err() {
                // The call stays open, and the next tick retries.
                return;
            }
        }

        if let Some(permit) = state.end() {
            permit.report_in_background(unknown);
        }
        self.requests.close(key);
    }

    /// Returns whether the ledger confirms that another relay has taken the call's outcome. If it does
    /// not say, an UNKNOWN does no harm: it supersedes nothing.
    async fn has_other_outcome(&self, key: &str, record: &CallRecord, deadline: Instant) -> bool {
        let logged = match record.action() {
            Some(action) if record.intent.request.is_none() && record.via() == VIA_HOOK => {
                let calls = self
                    .logged
                    .for_hook(key, record.session(), action.clone(), deadline)
                    .await;
                calls.map(|calls| {
                    calls
                        .into_iter()
                        .find(|it| Some(it.index) == record.index())
                })
            }
            _ => {
                self.logged
                    .by_key(v1::RequestKind::Call, key, deadline)
                    .await
            }
        };
        logged
            .ok()
            .flatten()
            .is_some_and(|logged| has_ended_elsewhere(record, &logged))
    }

    /// Removes old idempotency records, and content whose event was never sent.
    async fn expire_records(&self, sweep: &mut UnclaimedSweep) {
        let store = &self.storage.store;

        // Until its lane can be opened, an idempotency record is the only durable copy of an
        // outcome.
        let is_delivering = self.queue.is_delivering();

        let newest = *store.newest().borrow();
        let settled = is_delivering.then(|| self.queue.progress().settled());
        sweep.tick(&self.storage.content.queue, newest, settled);

        let cutoff_s = now_s().saturating_sub(self.registration.config.ids_kept_s);
        let expiry = is_delivering.then_some(WriteOp::ExpireBefore(cutoff_s));
        store.write_best_effort(expiry.into_iter().collect()).await;
    }
}
