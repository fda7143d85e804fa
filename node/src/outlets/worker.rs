//! The worker of one outlet: the oldest message that is due, one at a time, while this node leads.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_ledger::{
    Direction, OutletAt, QueuedMessage, StoreFault, UnixNanos, limits::OUTBOX_MAX, outlets,
};
use proofline_proto::v1::{DeliveryResult, OutletState, SignalKind};

use super::{
    OutletDispatcher,
    delivery::{DeliveryReport, RecordDeliveryOutcome},
    message::ComposeError,
    schedule::{self, AttemptOutcome, OutletProtocol, RetryPolicy, RetryState, classify},
};
use crate::{
    net::http_client::{HttpClient, HttpError, HttpRequest, HttpResponse},
    raft::clock_guard::unix_ns,
};

/// Messages read from each end of a longer outbox.
const WINDOW: usize = 128;
/// How often a blocked worker checks again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a message is held back after the ledger refused its result.
const REFUSED_RESULT_BACKOFF: Duration = Duration::from_secs(3_600);

/// This leader's attempts for a message: lost with leadership.
#[derive(Clone, Debug)]
struct DeliveryAttempts {
    attempts: u32,
    key_failures: u32,
    first_unix_ns: u64,
    due: Instant,
    held_until: Option<Instant>,
}

pub(super) struct OutletWorker {
    dispatcher: OutletDispatcher,
    outlet_id: String,
    post: Option<Arc<HttpClient>>,
    attempts: HashMap<String, DeliveryAttempts>,
    /// From the receiver's `Retry-After`, which holds for all messages until an operator resumes or
    /// changes the outlet.
    throttle: Option<Throttle>,
    /// An attempt failed since the last success.
    failing: bool,
    /// The last configuration problem that was logged.
    logged_problem: Option<String>,
}

/// A time in which the receiver wants no request.
#[derive(Clone, Copy)]
struct Throttle {
    until: Instant,
    outlet_active_since: UnixNanos,
}

/// What a worker does next.
enum WorkerStep {
    Escalate(Vec<QueuedMessage>),
    Send(Box<QueuedMessage>),
    Wait(Duration),
}

impl OutletWorker {
    pub(super) fn new(
        dispatcher: OutletDispatcher,
        outlet_id: String,
        post: Option<Arc<HttpClient>>,
    ) -> Self {
        Self {
            dispatcher,
            outlet_id,
            post,
            attempts: HashMap::new(),
            throttle: None,
            failing: false,
            logged_problem: None,
        }
    }

    /// Works until the outlet is removed, and returns its id.
    pub(super) async fn run(mut self) -> Result<String, StoreFault> {
        let mut progress = self.dispatcher.progress.clone();
        loop {
            let seen = progress.borrow_and_update().outlet_generation;
            let known = outlets::all(&*self.dispatcher.state.view())?
                .into_iter()
                .find(|registered| registered.outlet.outlet_id == self.outlet_id);
            let Some(at) = known else {
                return Ok(self.outlet_id);
            };

            let waiting = self.window(&at)?;
            match self.next(&at, waiting) {
                WorkerStep::Escalate(late) => {
                    for message in late {
                        self.escalate(&at, &message).await;
                    }
                }
                WorkerStep::Send(message) => self.send(&at, &message).await?,
                WorkerStep::Wait(pause) => {
                    let changed = async {
                        progress
                            .wait_for(|now| now.outlet_generation != seen)
                            .await
                            .map(|_| ())
                    };
                    if let Ok(Err(_)) = tokio::time::timeout(pause, changed).await {
                        // The node shuts down, and drops this.
                        std::future::pending::<()>().await;
                    }
                }
            }
        }
    }

    fn window(&self, at: &OutletAt) -> Result<Vec<QueuedMessage>, StoreFault> {
        let state = self.dispatcher.state.view();
        let from =
            |end, limit| outlets::waiting(&*state, &self.dispatcher.origin, &at.outlet, end, limit);
        if at.update_waits || !at.outlet.escalate_to.is_empty() {
            // Read all: any of them may be the `stream-updated`, which can be queued beyond the
            // limit, or be due for escalation to another outlet.
            return from(
                Direction::Ascending,
                usize::try_from(OUTBOX_MAX + 1).unwrap_or(usize::MAX),
            );
        }

        let mut found = from(Direction::Ascending, WINDOW)?;
        if found.len() == WINDOW {
            let oldest: BTreeSet<String> =
                found.iter().map(|message| message.jti.clone()).collect();
            found.extend(
                from(Direction::Descending, WINDOW)?
                    .into_iter()
                    .filter(|message| !oldest.contains(&message.jti)),
            );
        }
        Ok(found)
    }

    fn next(&self, at: &OutletAt, waiting: Vec<QueuedMessage>) -> WorkerStep {
        let now = Instant::now();
        let unix_now = UnixNanos(unix_ns());

        let (late, waiting): (Vec<_>, Vec<_>) = waiting
            .into_iter()
            .filter(|message| {
                self.attempts
                    .get(&message.jti)
                    .and_then(|tried| tried.held_until)
                    .is_none_or(|until| until <= now)
            })
            .partition(|message| message.escalates_at.is_some_and(|at| at <= unix_now));
        if !late.is_empty() {
            return WorkerStep::Escalate(late);
        }

        let escalation = waiting
            .iter()
            .filter_map(|message| message.escalates_at)
            .min();
        let pause = escalation.map_or(RECHECK_INTERVAL, |at| {
            Duration::from_nanos(at.0 - unix_now.0).min(RECHECK_INTERVAL)
        });
        if at.state != OutletState::Active {
            return WorkerStep::Wait(pause);
        }
        if let Some(throttle) = self.throttle.filter(|throttle| {
            throttle.until > now && throttle.outlet_active_since == at.active_since
        }) {
            return WorkerStep::Wait(pause.min(throttle.until - now));
        }

        // Messages without an attempt come first: the receiver may accept them even if it rejected
        // the others.
        let due = |message: &QueuedMessage| self.attempts.get(&message.jti).map(|tried| tried.due);
        // A receiver learns that its stream is enabled before it gets the backlog. If that fails,
        // no revocation waits for it.
        match waiting.into_iter().min_by_key(|message| {
            (
                due(message),
                message.signal.kind() != SignalKind::StreamEnabled,
            )
        }) {
            None => WorkerStep::Wait(pause),
            Some(message) => match due(&message)
                .map(|due| due.saturating_duration_since(now))
                .filter(|until| !until.is_zero())
            {
                Some(until) => WorkerStep::Wait(pause.min(until)),
                None => WorkerStep::Send(Box::new(message)),
            },
        }
    }

    async fn escalate(&mut self, at: &OutletAt, message: &QueuedMessage) {
        tracing::error!(
            outlet = self.outlet_id,
            jti = message.jti,
            to = at.outlet.escalate_to,
            "a message was not acknowledged in time, and is escalated"
        );
        let tried = self.attempts.get(&message.jti);
        let report = DeliveryReport {
            result: DeliveryResult::Escalated,
            http_status: 0,
            error: String::new(),
            attempts: tried.map_or(0, |tried| tried.attempts),
            first_attempt_unix_ns: tried.map_or(0, |tried| tried.first_unix_ns),
            answered_unix_ns: unix_ns(),
        };
        self.record(at, message, report).await;
    }

    async fn send(&mut self, at: &OutletAt, message: &QueuedMessage) -> Result<(), StoreFault> {
        let Some(post) = self.post.clone() else {
            self.wait(message, RECHECK_INTERVAL, |_| ());
            return Ok(());
        };

        let store = self.dispatcher.state.view();
        let began = unix_ns();
        let composed = HttpRequest::compose(
            &*store,
            &self.dispatcher.origin,
            &self.dispatcher.settings,
            &at.outlet,
            message,
            began / 1_000_000_000,
        );
        drop(store);
        let composed = match composed {
            Ok(composed) => composed,
            Err(ComposeError::Store(fault)) => return Err(fault),
            Err(ComposeError::Unable(reason)) => {
                self.log_problem(reason);
                self.wait(message, RECHECK_INTERVAL, |_| ());
                return Ok(());
            }
        };
        self.logged_problem = None;

        let sent = post.send(&composed, |status| status == 400).await;
        self.wait(message, Duration::ZERO, |tried| {
            tried.attempts += 1;
            tried.first_unix_ns = if tried.attempts == 1 {
                began
            } else {
                tried.first_unix_ns
            };
        });

        self.conclude(at, message, &sent).await;
        Ok(())
    }

    /// Logs why this node cannot send: once, and again when the reason changes.
    fn log_problem(&mut self, reason: String) {
        if self.logged_problem.as_ref() != Some(&reason) {
            tracing::error!(
                outlet = self.outlet_id,
                reason,
                "this node is the leader, but cannot send to an outlet"
            );
            self.dispatcher.metrics.outlet_alarm();
            self.logged_problem = Some(reason);
        }
    }

    /// Records an attempt, and when the next one is due.
    fn wait(
        &mut self,
        message: &QueuedMessage,
        pause: Duration,
        note: impl FnOnce(&mut DeliveryAttempts),
    ) {
        let now = Instant::now();
        let new = || DeliveryAttempts {
            attempts: 0,
            key_failures: 0,
            first_unix_ns: 0,
            due: now,
            held_until: None,
        };
        let tried = self.attempts.entry(message.jti.clone()).or_insert_with(new);
        note(tried);
        tried.due = now + pause;
    }

    async fn conclude(
        &mut self,
        at: &OutletAt,
        message: &QueuedMessage,
        sent: &Result<HttpResponse, HttpError>,
    ) {
        let protocol = OutletProtocol::from_outlet(&at.outlet);
        let Some(tried) = self.attempts.get(&message.jti).cloned() else {
            return;
        };

        let verdict = classify(protocol, sent, tried.key_failures);
        let (result, error) = match verdict {
            AttemptOutcome::Delivered => {
                self.recover();
                (DeliveryResult::Delivered, String::new())
            }
            AttemptOutcome::DeadLetter { error } => (DeliveryResult::DeadLetter, error),
            AttemptOutcome::Pause { error } => (DeliveryResult::Paused, error),
            AttemptOutcome::Disable { error } => (DeliveryResult::Disabled, error),
            AttemptOutcome::Retry { error, not_before } => {
                self.throttle = not_before.map(|delay| Throttle {
                    until: Instant::now() + delay,
                    outlet_active_since: at.active_since,
                });

                let since = message.committed.max(at.active_since).0;
                let age = Duration::from_nanos(unix_ns().saturating_sub(since));
                let state = RetryState {
                    jti: &message.jti,
                    attempts: tried.attempts,
                    age,
                };
                let settings = &self.dispatcher.settings;
                let policy = RetryPolicy {
                    first: settings.retry_first,
                    give_up_after: settings.give_up_after,
                };

                match schedule::backoff(protocol, state, policy, not_before) {
                    Some(pause) => {
                        let reason = sent
                            .as_ref()
                            .map_or_else(ToString::to_string, |_| String::new());
                        tracing::warn!(
                            outlet = self.outlet_id,
                            jti = message.jti,
                            error,
                            reason,
                            ?pause,
                            "a message was not accepted, and will be retried"
                        );
                        self.dispatcher.metrics.outlet_attempt_failed();
                        self.failing = true;
                        return self.wait(message, pause, |tried| {
                            tried.key_failures += u32::from(error == "invalid_key")
                        });
                    }
                    None => (DeliveryResult::DeadLetter, error),
                }
            }
        };

        let report = DeliveryReport {
            result,
            http_status: sent.as_ref().map_or(0, |response| response.status.into()),
            error,
            attempts: tried.attempts,
            first_attempt_unix_ns: tried.first_unix_ns,
            answered_unix_ns: unix_ns(),
        };
        if result != DeliveryResult::Delivered {
            tracing::error!(
                outlet = self.outlet_id,
                jti = message.jti,
                result = result.as_str_name(),
                error = report.error,
                status = report.http_status,
                "a message was not delivered"
            );
        }
        self.record(at, message, report).await;
    }

    /// When a receiver recovers, retries the failed messages at once instead of after their
    /// backoff.
    fn recover(&mut self) {
        if std::mem::take(&mut self.failing) {
            let now = Instant::now();
            self.attempts
                .values_mut()
                .for_each(|tried| tried.due = tried.due.min(now));
        }
    }

    async fn record(&mut self, at: &OutletAt, message: &QueuedMessage, report: DeliveryReport) {
        let result = report.result;
        match self.dispatcher.record(&at.outlet, message, report).await {
            RecordDeliveryOutcome::Settled => {
                self.dispatcher.metrics.outlet_delivery(result);
                if matches!(
                    result,
                    DeliveryResult::Delivered | DeliveryResult::DeadLetter
                ) {
                    self.attempts.remove(&message.jti);
                }
            }
            // The worker is dropped with leadership.
            RecordDeliveryOutcome::Lost => self.wait(message, RECHECK_INTERVAL, |_| ()),
            RecordDeliveryOutcome::Refused(refusal) => {
                tracing::error!(outlet = self.outlet_id, jti = message.jti, %refusal, "cannot record the result of a message");
                self.dispatcher.metrics.outlet_alarm();
                self.wait(message, RECHECK_INTERVAL, |tried| {
                    tried.held_until = Some(Instant::now() + REFUSED_RESULT_BACKOFF)
                });
            }
        }
    }
}
