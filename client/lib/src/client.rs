//! The connection to a ledger: several nodes, any of which answers everything.

mod following;
mod link;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use proofline_proto::v1::{audit_client::AuditClient, control_client::ControlClient, ingest_client::IngestClient};
use tokio::{task::JoinSet, time::Instant};
use tonic::{Response, Status, transport::Channel};

pub use self::link::{Link, LogChannel, LogMetadata};
use crate::{
    call::{Attempts, CallError, RetryPolicy},
    certificate::Renewal,
    fault::Fault,
    known_logs::Memory,
    profile::{Endpoint, Profile},
    slow::{Listener, Slow},
    transport::{TlsError, channel},
};

/// Several nodes of one ledger. Cheap to clone; clones share which node is asked first.
#[derive(Clone, Debug)]
pub struct Client {
    links: Arc<[Link]>,
    current: Arc<AtomicUsize>,
    retry: RetryPolicy,
    listener: Option<Listener>,
    /// `None` without TLS.
    renewal: Option<Arc<Renewal>>,
    ledger: Arc<Ledger>,
    is_pinned: bool,
}

/// What all clients share that came from one profile.
#[derive(Debug)]
struct Ledger {
    nodes: Arc<[Link]>,
    current: Arc<AtomicUsize>,
    /// Servers of ended logs, by the number of the log.
    servers: BTreeMap<u32, Vec<Link>>,
    logs: Arc<Memory>,
    /// When the last survey of the nodes began. Held during a survey, so that many calls wait for one.
    surveyed: tokio::sync::Mutex<Option<Instant>>,
}

impl Client {
    /// Prepares connections to every endpoint of a profile; they are made on first use.
    ///
    /// # Errors
    /// [`TlsError`] when the certificate files cannot be used.
    pub fn connect(profile: &Profile, retry: RetryPolicy) -> Result<Self, TlsError> {
        // Each endpoint has its share of the time: one that hangs leaves the others theirs.
        let share = retry.within / u32::try_from(profile.endpoints.len()).unwrap_or(u32::MAX).max(1);
        let mut logs = Memory::open(&profile.origin, &profile.path);
        // A collector needs no policy, so one that cannot be read is no error here.
        let policy = profile.policy.is_file().then(|| profile.load_policy().ok()).flatten();
        logs.of_policy = policy.and_then(|policy| policy.newest_log(&profile.origin)).unwrap_or(0);
        let logs = Arc::new(logs);
        let link = |(place, endpoint): (usize, &Endpoint)| {
            Ok(Link::new(endpoint, channel(endpoint, profile.tls.as_ref(), share)?, place, Arc::clone(&logs)))
        };
        let links_to = |endpoints: &[Endpoint]| endpoints.iter().enumerate().map(link).collect::<Result<Vec<_>, TlsError>>();
        let (links, current): (Arc<[Link]>, Arc<AtomicUsize>) = (links_to(&profile.endpoints)?.into(), Arc::default());
        let mut servers = BTreeMap::<u32, Vec<Link>>::new();
        // `Profile::load` has reported what is wrong with them.
        for log in profile.ended_logs().unwrap_or_default() {
            servers.entry(log.number).or_default().extend(links_to(&log.endpoints)?);
        }
        let ledger =
            Ledger { nodes: Arc::clone(&links), current: Arc::clone(&current), servers, logs, surveyed: tokio::sync::Mutex::default() };
        let renewal = profile.tls.as_ref().map(|files| Arc::new(Renewal::of(files)));
        Ok(Self { links, current, retry, listener: None, renewal, ledger: Arc::new(ledger), is_pinned: false })
    }

    /// Returns a client that tells of each call which has no answer after three seconds, once, and goes on: also where the node waits
    /// so long by its own rules. Readers that follow the log are not told of, nor calls to one node alone ([`Self::pinned`]).
    #[must_use]
    pub fn telling_slow(self, told: impl Fn(Slow) + Send + Sync + 'static) -> Self {
        Self { listener: Some(Listener::new(told)), ..self }
    }

    /// Returns a client that talks to one node only, by its place in the profile; `None` when there is no such place.
    #[must_use]
    pub fn pinned(&self, place: usize) -> Option<Self> {
        let link = self.links.get(place)?.at(0, self.selected_log());
        Some(Self { links: vec![link].into(), current: Arc::default(), listener: None, is_pinned: true, ..self.clone() })
    }

    /// Has a node asked before the others, by its address as [`Link::endpoint`] has it. One that is not in the profile changes nothing.
    #[must_use]
    pub fn asking_first(self, endpoint: &str) -> Self {
        if let Some(link) = self.links.iter().find(|link| link.endpoint() == endpoint) {
            self.current.store(link.place, Ordering::Relaxed);
        }
        self
    }

    /// Returns a client that keeps trying for another time.
    #[must_use]
    pub fn with_retry(&self, retry: RetryPolicy) -> Self {
        Self { retry, ..self.clone() }
    }

    /// Returns a client whose calls may be silent for long.
    pub(crate) fn quiet(&self) -> Self {
        Self { listener: None, ..self.clone() }
    }

    /// Returns how long calls keep trying.
    #[must_use]
    pub fn retry(&self) -> RetryPolicy {
        self.retry
    }

    /// Returns every node, in the order of the profile.
    #[must_use]
    pub fn links(&self) -> &[Link] {
        &self.links
    }

    /// Returns the node that is asked next.
    #[must_use]
    pub fn link(&self) -> &Link {
        let place = self.current.load(Ordering::Relaxed) % self.links.len().max(1);
        #[expect(clippy::indexing_slicing, reason = "a profile has at least one endpoint, and the place is taken modulo their number")]
        &self.links[place]
    }

    /// Returns the service for collectors of the node that is asked next.
    #[must_use]
    pub fn ingest_api(&self) -> IngestClient<LogChannel> {
        self.link().ingest_api()
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `ingest_api`")]
    #[expect(deprecated, reason = "deprecated together")]
    #[must_use]
    pub fn ingest(&self) -> IngestClient<Channel> {
        self.link().ingest()
    }

    /// Returns the service for auditors of the node that is asked next.
    #[must_use]
    pub fn audit_api(&self) -> AuditClient<LogChannel> {
        self.link().audit_api()
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `audit_api`")]
    #[expect(deprecated, reason = "deprecated together")]
    #[must_use]
    pub fn audit(&self) -> AuditClient<Channel> {
        self.link().audit()
    }

    /// Returns the service for operators of the node that is asked next.
    #[must_use]
    pub fn control_api(&self) -> ControlClient<LogChannel> {
        self.link().control_api()
    }

    /// The same without the metadata that names a log.
    #[deprecated(note = "knows nothing of successor logs: use `control_api`")]
    #[expect(deprecated, reason = "deprecated together")]
    #[must_use]
    pub fn control(&self) -> ControlClient<Channel> {
        self.link().control()
    }

    /// Calls until a node answers: another node after each fault of a node, with pauses, for as long as the policy says.
    ///
    /// Only for requests that are safe to send again; every request of the contract but `ChangeMembership` is.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call<T, F, Fut>(&self, mut call: F) -> Result<T, CallError>
    where
        F: FnMut(Link) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempts = self.attempts();
        loop {
            let (link, newest) = (self.link().clone(), self.newest_log());
            let fault = match timed(self.retry.attempt, call(link.clone())).await {
                Ok(answer) => {
                    self.look_after_certificate();
                    return Ok(answer.into_inner());
                }
                Err(fault) => fault,
            };
            let fault = self.follow(newest, fault).await;
            self.leave(&link, &fault);
            attempts.pause(&link.endpoint, fault).await?;
        }
    }

    /// Calls one node, and the next one, too, each time that none has answered for `patience`. The first definite answer counts: a node
    /// that hangs costs that much, and not the whole time.
    ///
    /// # Errors
    /// [`CallError`].
    pub(crate) async fn call_widely<T, F, Fut>(&self, within: Duration, patience: Duration, mut call: F) -> Result<T, CallError>
    where
        T: Send + 'static,
        F: FnMut(Link) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let until = Instant::now() + within;
        let mut attempts = Attempts::begin(RetryPolicy { within, attempt: within }, self.links.len(), None);
        let mut last = (self.link().endpoint.clone(), Fault::TimedOut(within));
        let (mut under_way, mut next, mut asked) = (JoinSet::new(), Instant::now(), None::<Link>);
        loop {
            tokio::select! {
                biased;
                Some(answered) = under_way.join_next() => match answered {
                    Ok((_, Ok(answer))) => {
                        self.look_after_certificate();
                        return Ok(answer);
                    }
                    Ok((link, Err(fault))) => {
                        self.leave(&link, &fault);
                        last = (link.endpoint.clone(), fault.clone());
                        match attempts.pause_after(&link.endpoint, fault) {
                            Ok(pause) => next = next.min(Instant::now() + pause),
                            // Another node may still answer.
                            Err(CallError::GaveUp { .. }) if !under_way.is_empty() => next = until,
                            Err(error) => return Err(error),
                        }
                    }
                    // The runtime ends.
                    Err(_) => next = until,
                },
                () = reached(next), if next < until => {
                    if let Some(silent) = &asked {
                        self.leave(silent, &Fault::TimedOut(patience));
                    }
                    let link = asked.insert(self.link().clone()).clone();
                    let answer = timed(within, call(link.clone()));
                    let (client, newest) = (self.clone(), self.newest_log());
                    under_way.spawn(async move {
                        match answer.await {
                            Ok(answer) => (link, Ok(answer.into_inner())),
                            Err(fault) => (link, Err(client.follow(newest, fault).await)),
                        }
                    });
                    next = Instant::now() + patience;
                }
                () = tokio::time::sleep_until(until) => return Err(attempts.gave_up(&last.0, last.1)),
            }
        }
    }

    /// Returns what the certificate is renewed by.
    pub(crate) fn renewal(&self) -> Option<&Renewal> {
        self.renewal.as_deref()
    }

    fn ended_log(&self) -> Option<u32> {
        self.selected_log().filter(|log| *log < self.newest_log())
    }

    /// Begins the attempts of one call.
    pub(crate) fn attempts(&self) -> Attempts {
        Attempts::begin(self.retry, self.links.len(), self.listener.as_ref()).of_ended_log(self.ended_log())
    }

    /// Begins the attempts of a call that may be silent for long.
    pub(crate) fn patient_attempts(&self) -> Attempts {
        Attempts::begin(self.retry, self.links.len(), None).of_ended_log(self.ended_log())
    }

    /// Asks the next node from now on, if the fault was one of the node and nobody moved on before.
    pub(crate) fn leave(&self, link: &Link, fault: &Fault) {
        if fault.is_of_the_node() {
            let next = (link.place + 1) % self.links.len().max(1);
            // Somebody else moved on already: fine.
            let _ = self.current.compare_exchange(link.place, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Waits until a time, and not for the timer's next tick where that has come.
async fn reached(time: Instant) {
    if time > Instant::now() {
        tokio::time::sleep_until(time).await;
    }
}

/// Waits for an answer, but not for ever.
pub(crate) async fn timed<T>(within: Duration, answer: impl Future<Output = Result<T, Status>>) -> Result<T, Fault> {
    match tokio::time::timeout(within, answer).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) => Err(Fault::of(&status)),
        Err(_) => Err(Fault::TimedOut(within)),
    }
}
