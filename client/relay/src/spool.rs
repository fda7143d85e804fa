//! The way of events from the relay's disk into the ledger: in their order, each once, over all restarts.
//!
//! The journal of the lane keeps the place up to which events were signed, in the same write as the batch. So a crash between any two steps
//! neither loses an event nor sends one twice.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use proofline_client::{AppendError, Appended, Client, Collector, Link};
use proofline_proto::v1;
use prost::Message as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{answer::Problem, content::Content, event::Prepared, records::Records};

/// A batch of the contract holds more; this many are soon signed.
const EVENTS_MAX: usize = 1_000;
const BYTES_MAX: usize = 3 << 20;
const PAUSE: Duration = Duration::from_secs(1);
/// How often to look whether another process has the lane.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Callers who wait ask at once why theirs was rejected.
const REJECTED_MAX: usize = 1_000;

/// How far the ledger has the events of a tenant.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// The place of the newest event that the log has.
    pub(crate) settled: watch::Receiver<u64>,
    /// The newest event of each session that is on its way.
    sessions: Arc<Mutex<HashMap<String, u64>>>,
    health: Arc<Mutex<Health>>,
    /// What the ledger did not take lately, by the request that brought it.
    rejected: Arc<Mutex<VecDeque<(String, Problem)>>>,
}

/// Whether the ledger answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Reached,
    /// Since then.
    Away(Instant),
}

impl Progress {
    /// Takes note of events that are on the disk, so that questions of their sessions come behind them.
    pub(crate) fn note(&self, events: &[Prepared], newest: u64) {
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        for event in events {
            sessions.insert(event.session.clone(), newest);
        }
    }

    /// Waits until the log has every event of a session that was taken before.
    pub(crate) async fn passed(&self, session: &str) {
        let place = self.sessions.lock().unwrap_or_else(PoisonError::into_inner).get(session).copied();
        if let Some(place) = place {
            // The relay ends: then the question ends, too.
            let _ = self.settled.clone().wait_for(|settled| *settled >= place).await;
        }
    }

    /// Returns why the ledger rejected what a request brought, if it did lately.
    pub(crate) fn rejected(&self, request_id: &str) -> Option<Problem> {
        let rejected = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
        rejected.iter().find(|(of, _)| of == request_id).map(|(_, problem)| problem.clone())
    }

    /// Takes note of what the ledger rejected of a batch.
    fn note_rejected(&self, events: &[(u64, Prepared)], receipt: &v1::AppendResponse) {
        for (((_, prepared), event), index) in events.iter().zip(&receipt.events).zip(receipt.first_index..) {
            if event.rejection == 0 {
                continue;
            }
            let problem = Problem::rejected(index, event);
            tracing::warn!(index, session = prepared.session, "an event has no effect: {}", problem.message);
            let of = v1::Event::decode(prepared.event.clone()).ok().and_then(|event| event.correlation);
            let mut rejected = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
            rejected.push_back((of.map_or_else(String::new, |it| it.request_id), problem));
            if rejected.len() > REJECTED_MAX {
                rejected.pop_front();
            }
        }
    }

    pub(crate) fn health(&self) -> Health {
        *self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes note of whether the ledger answered.
    pub(crate) fn heard(&self, has_answered: bool) {
        let mut health = self.health.lock().unwrap_or_else(PoisonError::into_inner);
        *health = match (has_answered, *health) {
            (true, _) => Health::Reached,
            (false, Health::Away(since)) => Health::Away(since),
            (false, Health::Reached) => Health::Away(Instant::now()),
        };
    }
}

/// Sends events until it is stopped.
pub(crate) struct Forwarder {
    pub(crate) collector: Collector,
    pub(crate) collector_id: String,
    pub(crate) client: Client,
    pub(crate) records: Arc<Records>,
    settled: watch::Sender<u64>,
    progress: Progress,
}

impl Forwarder {
    pub(crate) fn new(collector: Collector, collector_id: String, client: Client, records: Arc<Records>) -> (Self, Progress) {
        let (settled, seen) = watch::channel(collector.read_to().position);
        let progress =
            Progress { settled: seen, sessions: Arc::default(), health: Arc::new(Mutex::new(Health::Reached)), rejected: Arc::default() };
        (Self { collector, collector_id, client, records, settled, progress: progress.clone() }, progress)
    }

    /// Runs until it is stopped.
    ///
    /// # Errors
    /// When another process uses the registration, or the journal fails.
    pub(crate) async fn run(mut self, stop: CancellationToken) -> Result<()> {
        let forwarding = async {
            self.begin().await?;
            let mut newest = self.records.newest();
            loop {
                if self.forward().await? {
                    continue;
                }
                if tokio::time::timeout(LOOK_EVERY, newest.changed()).await.is_err() {
                    self.look().await?;
                }
            }
        };
        tokio::select! {
            ended = forwarding => ended,
            () = stop.cancelled() => Ok(()),
        }
    }

    /// Opens the lane, and hands over what was left.
    async fn begin(&mut self) -> Result<()> {
        loop {
            let recovered = self.collector.recover().await;
            if self.answered(recovered)?.is_some() {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        let position = self.collector.read_to().position;
        let left: Vec<_> = self.records.behind(0, EVENTS_MAX, usize::MAX)?.into_iter().filter(|(place, _)| *place <= position).collect();
        self.hand_over(&left).await;
        self.settle(position).await;
        Ok(())
    }

    /// Sends the next events. Returns whether there were any.
    async fn forward(&mut self) -> Result<bool> {
        let next = self.records.behind(self.collector.read_to().position, EVENTS_MAX, BYTES_MAX)?;
        let Some(position) = next.last().map(|(place, _)| *place) else { return Ok(false) };
        let events = next.iter().map(|(_, event)| event.event.clone()).collect();
        let mut sent = self.collector.append_read(events, position).await;
        let appended = loop {
            if let Some(appended) = self.answered(sent)? {
                break appended;
            }
            tokio::time::sleep(PAUSE).await;
            if self.collector.read_to().position < position {
                // Nothing was signed: they are read again.
                return Ok(true);
            }
            sent = self.collector.flush().await;
        };
        if let Some(receipt) = appended.receipts.last() {
            self.progress.note_rejected(&next, receipt);
        }
        self.hand_over(&next).await;
        self.settle(position).await;
        Ok(true)
    }

    /// Returns what the ledger answered, if it did; what no waiting mends ends the relay.
    fn answered(&self, answer: Result<Appended, AppendError>) -> Result<Option<Appended>> {
        match answer {
            Ok(appended) => {
                self.progress.heard(true);
                Ok(Some(appended))
            }
            Err(AppendError::TakenOver { .. }) => Err(self.taken_over()),
            Err(error @ AppendError::Journal(_)) => Err(error.into()),
            Err(error) => {
                tracing::warn!(%error, collector = self.collector_id, "events wait for the ledger");
                self.progress.heard(false);
                Ok(None)
            }
        }
    }

    fn taken_over(&self) -> anyhow::Error {
        anyhow!("another process uses the registration of collector {:?}: each relay needs its own", self.collector_id)
    }

    async fn settle(&self, position: u64) {
        self.records.settled(position).await;
        self.progress.sessions.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, place| *place > position);
        self.settled.send_replace(position);
    }

    /// Hands over to the ledger what events of the newest batch commit to, now that they have entries.
    async fn hand_over(&self, events: &[(u64, Prepared)]) {
        let read = self.collector.read_to();
        let Some(last_index) = read.last_index else { return };
        for (place, event) in events {
            let index = last_index.saturating_sub(read.position.saturating_sub(*place));
            for Content { digest, salt, content } in event.contents.clone() {
                let collector_id = self.collector_id.clone();
                let request = v1::PutPayloadRequest { collector_id, index, digest, salt, content };
                while let Err(error) = self.client.put_payload(request.clone()).await {
                    tracing::warn!(%error, index, "content could not be kept");
                    if !error.is_retryable() {
                        break;
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    async fn epoch(&self) -> Option<u64> {
        let call = |link: Link| {
            let request = v1::GetCollectorHeadRequest { collector_id: self.collector_id.clone(), lane: 0 };
            async move { link.ingest_api().get_collector_head(request).await }
        };
        self.client.call(call).await.ok().map(|head| head.epoch)
    }

    /// Looks whether another process has opened the lane meanwhile, and whether the log has a successor: a relay that knows of it
    /// takes no verdict from lost machines that come back.
    async fn look(&self) -> Result<()> {
        match self.epoch().await {
            Some(now) if now > self.collector.epoch().0 => return Err(self.taken_over()),
            now => self.progress.heard(now.is_some() && self.client.learn_logs().await.is_ok()),
        }
        Ok(())
    }
}
