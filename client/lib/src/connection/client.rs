//! The client of a ledger. It connects to several nodes, any of which can serve every request.

mod link;
mod log_discovery;
mod member_discovery;
mod rpc;
mod topology;

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use proofline_proto::v1::{
    audit_client::AuditClient, control_client::ControlClient, ingest_client::IngestClient,
};
use tokio::{task::JoinSet, time::Instant};
use tonic::{Response, Status};

pub use self::link::{Link, LogChannel, LogMetadata};
pub use self::rpc::RpcRequest;
use self::topology::{LinkList, Topology};
use crate::connection::{
    certificate::RenewalSchedule,
    fault::Fault,
    followed_policy::FollowedPolicy,
    known_logs::KnownLogsCache,
    profile::Profile,
    refusal::Reason,
    retry::{CallError, RetryPolicy, RetryState},
    slow_call::{SlowCall, SlowCallListener},
    transport::TlsError,
};

/// A client for the nodes of one ledger. Cheap to clone; clones share the preferred node.
#[derive(Clone, Debug)]
pub struct Client {
    links: Arc<LinkList>,
    current: Arc<AtomicUsize>,
    retry: RetryPolicy,
    listener: Option<SlowCallListener>,
    /// `None` without TLS.
    renewal: Option<Arc<RenewalSchedule>>,
    ledger: Arc<SharedState>,
    is_pinned: bool,
    followed: Option<Arc<FollowedPolicy>>,
}

/// State shared by all clients created from one profile.
#[derive(Debug)]
struct SharedState {
    profile_path: PathBuf,
    topology: Topology,
    current: Arc<AtomicUsize>,
    member_checks: member_discovery::MemberChecks,
    logs: Arc<KnownLogsCache>,
    /// When the last survey of the nodes began. Held during a survey, so that many calls wait for
    /// one.
    surveyed: tokio::sync::Mutex<Option<Instant>>,
}

impl Client {
    /// Creates a client for every endpoint of a profile. Connections are opened on first use. It
    /// then follows the members, as [`Self::learn_members`] describes.
    ///
    /// # Errors
    /// [`TlsError`] when the certificate files cannot be used.
    pub fn connect(profile: &Profile, retry: RetryPolicy) -> Result<Self, TlsError> {
        // Each endpoint gets a share of the timeout, so that one that hangs leaves time for the
        // others.
        let share = retry.within
            / u32::try_from(profile.endpoints.len())
                .unwrap_or(u32::MAX)
                .max(1);

        let mut logs = KnownLogsCache::open(&profile.origin, &profile.path);
        // A collector needs no policy, so an unreadable one is not an error here.
        let policy = profile
            .policy
            .is_file()
            .then(|| profile.load_policy().ok())
            .flatten();
        logs.of_policy = policy
            .and_then(|policy| policy.newest_log(&profile.origin))
            .unwrap_or(0);

        let logs = Arc::new(logs);
        let topology = Topology::open(profile, share, Arc::clone(&logs))?;
        let links = Arc::new(topology.links(&link::Selection::default()));
        let current = Arc::<AtomicUsize>::default();
        let ledger = SharedState {
            profile_path: profile.path.clone(),
            topology,
            current: Arc::clone(&current),
            member_checks: member_discovery::MemberChecks::default(),
            logs,
            surveyed: tokio::sync::Mutex::default(),
        };

        let renewal = profile
            .tls
            .as_ref()
            .map(|files| Arc::new(RenewalSchedule::from_files(files)));
        Ok(Self {
            links,
            current,
            retry,
            listener: None,
            renewal,
            ledger: Arc::new(ledger),
            is_pinned: false,
            followed: None,
        })
    }

    /// Returns a client that follows changes of nodes by proof when it verifies a checkpoint under
    /// this profile's trust policy.
    pub fn following_node_changes(self, policy: Arc<FollowedPolicy>) -> Self {
        Self {
            followed: Some(policy),
            ..self
        }
    }

    pub(crate) fn followed_policy(&self) -> Option<&FollowedPolicy> {
        self.followed.as_deref()
    }

    /// Returns a client that invokes a callback once for each call without a response after three
    /// seconds, even if the node is waiting by design. The call continues. Readers that follow the
    /// log and calls to a single node ([`Self::pinned`]) are not reported.
    pub fn telling_slow(self, on_slow: impl Fn(SlowCall) + Send + Sync + 'static) -> Self {
        Self {
            listener: Some(SlowCallListener::new(on_slow)),
            ..self
        }
    }

    /// Returns a client for a single node, by its index in the profile, or `None` if the index is
    /// out of range.
    pub fn pinned(&self, index: usize) -> Option<Self> {
        self.links().get(index).map(|link| self.pinned_to(link))
    }

    /// Returns a client for each of [`Self::current_links`], which calls that node alone.
    pub fn each_node(&self) -> impl Iterator<Item = Self> {
        self.current_links().iter().map(|link| self.pinned_to(link))
    }

    fn pinned_to(&self, link: &Link) -> Self {
        let links = LinkList::fixed(link.at(0, &self.link().selection)).into();
        Self {
            links,
            current: Arc::default(),
            listener: None,
            is_pinned: true,
            ..self.clone()
        }
    }

    /// Makes a node the preferred one, by its [`Link::endpoint`]. An unknown endpoint is ignored.
    pub fn asking_first(self, endpoint: &str) -> Self {
        if let Some(link) = self
            .current_links()
            .iter()
            .find(|link| link.endpoint() == endpoint)
        {
            self.current.store(link.index, Ordering::Relaxed);
        }
        self
    }

    /// Returns a client with a different retry policy.
    pub fn with_retry(&self, retry: RetryPolicy) -> Self {
        Self {
            retry,
            ..self.clone()
        }
    }

    /// Returns a client that does not report slow calls.
    pub(crate) fn quiet(&self) -> Self {
        Self {
            listener: None,
            ..self.clone()
        }
    }

    /// Returns the file of the profile that the client was created from.
    pub fn profile_path(&self) -> &Path {
        &self.ledger.profile_path
    }

    /// Returns the retry policy.
    pub fn retry(&self) -> RetryPolicy {
        self.retry
    }

    /// Returns the nodes of the profile, in its order, whether or not they are still members.
    #[must_use]
    #[expect(
        clippy::misnamed_getters,
        reason = "the field also holds the nodes that were learned"
    )]
    pub fn links(&self) -> &[Link] {
        &self.links.configured
    }

    /// Returns the nodes that calls go to: the members among those of the profile, then those that
    /// were learned.
    pub fn current_links(&self) -> &[Link] {
        self.links.newest(&self.ledger.topology)
    }

    /// Returns the node for the next attempt.
    pub fn link(&self) -> &Link {
        let links = self.current_links();
        let index = self.current.load(Ordering::Relaxed) % links.len().max(1);
        #[expect(
            clippy::indexing_slicing,
            reason = "a profile has at least one endpoint, and the place is taken modulo their \
                      number"
        )]
        &links[index]
    }

    /// Returns the `Ingest` client of the node for the next attempt.
    pub fn ingest_api(&self) -> IngestClient<LogChannel> {
        self.link().ingest_api()
    }

    /// Returns the `Audit` client of the node for the next attempt.
    pub fn audit_api(&self) -> AuditClient<LogChannel> {
        self.link().audit_api()
    }

    /// Returns the `Control` client of the node for the next attempt.
    pub fn control_api(&self) -> ControlClient<LogChannel> {
        self.link().control_api()
    }

    /// Sends a request, with the retries of [`Self::call`].
    pub async fn send<R: RpcRequest>(&self, request: &R) -> Result<R::Response, CallError> {
        self.call(|link| request.clone().send_to(link)).await
    }

    /// Retries a call until a node responds or the retry policy's timeout passes. Backs off between
    /// attempts, and fails over to the next node after each node-specific fault.
    ///
    /// Use it only for idempotent requests. Every request except `ChangeMembership` is idempotent.
    pub async fn call<T, F, Fut>(&self, mut call: F) -> Result<T, CallError>
    where
        F: FnMut(Link) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempts = self.attempts();
        let mut has_searched = self.is_pinned;

        loop {
            let link = self.link().clone();
            let newest = self.newest_log();
            let fault = match with_timeout(self.retry.attempt, call(link.clone())).await {
                Ok(answer) => {
                    self.maintain_in_background();
                    return Ok(answer.into_inner());
                }
                Err(fault) => fault,
            };

            let fault = self.follow(newest, fault).await;
            // The nodes may know a server of that log.
            if fault.is(Reason::LogNotHere) && !std::mem::replace(&mut has_searched, true) {
                Box::pin(self.learn_members()).await;
                attempts = self.attempts();
            }

            self.fail_over(&link, &fault);
            attempts.back_off(&link.endpoint, fault).await?;
        }
    }

    /// Sends a hedged request: calls one node, and one more each time `hedge_delay` passes without
    /// a response. The first definite response wins, so a hanging node costs only that delay.
    pub(crate) async fn call_hedged<T, F, Fut>(
        &self,
        within: Duration,
        hedge_delay: Duration,
        mut call: F,
    ) -> Result<T, CallError>
    where
        T: Send + 'static,
        F: FnMut(Link) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let until = Instant::now() + within;
        let policy = RetryPolicy {
            within,
            attempt: within,
        };
        let mut attempts = RetryState::begin(policy, self.current_links().len(), None);
        let mut last_failure = (self.link().endpoint.clone(), Fault::TimedOut(within));

        let mut in_flight = JoinSet::new();
        // When the next node is called. At `until`, no further node is.
        let mut next = Instant::now();
        let mut last_called = None::<Link>;
        loop {
            tokio::select! {
                biased;
                Some(joined) = in_flight.join_next() => match joined {
                    Ok((_, Ok(response))) => {
                        self.maintain_in_background();
                        return Ok(response);
                    }
                    Ok((link, Err(fault))) => {
                        self.fail_over(&link, &fault);
                        last_failure = (link.endpoint.clone(), fault.clone());
                        match attempts.next_backoff(&link.endpoint, fault) {
                            Ok(pause) => next = next.min(Instant::now() + pause),
                            // Another node may still respond.
                            Err(CallError::GaveUp { .. }) if !in_flight.is_empty() => next = until,
                            Err(error) => return Err(error),
                        }
                    }
                    // The runtime is shutting down.
                    Err(_) => next = until,
                },
                () = reached(next), if next < until => {
                    if let Some(silent) = &last_called {
                        self.fail_over(silent, &Fault::TimedOut(hedge_delay));
                    }

                    let link = last_called.insert(self.link().clone()).clone();
                    let response = with_timeout(within, call(link.clone()));
                    let client = self.clone();
                    let newest = self.newest_log();
                    in_flight.spawn(async move {
                        match response.await {
                            Ok(response) => (link, Ok(response.into_inner())),
                            Err(fault) => (link, Err(client.follow(newest, fault).await)),
                        }
                    });
                    next = Instant::now() + hedge_delay;
                }
                () = tokio::time::sleep_until(until) => return Err(attempts.gave_up(&last_failure.0, last_failure.1)),
            }
        }
    }

    /// Runs after each successful call.
    fn maintain_in_background(&self) {
        self.renew_in_background();
        self.ledger.member_checks.mark_answered();
        self.learn_members_in_background();
    }

    /// Returns the certificate renewal schedule.
    pub(crate) fn renewal(&self) -> Option<&RenewalSchedule> {
        self.renewal.as_deref()
    }

    fn ended_log(&self) -> Option<u32> {
        self.selected_log().filter(|log| *log < self.newest_log())
    }

    /// Creates the retry state for one call.
    pub(crate) fn attempts(&self) -> RetryState {
        RetryState::begin(
            self.retry,
            self.current_links().len(),
            self.listener.as_ref(),
        )
        .for_ended_log(self.ended_log())
    }

    /// Creates the retry state for a call that is not reported when it is slow.
    pub(crate) fn unmonitored_attempts(&self) -> RetryState {
        RetryState::begin(self.retry, self.current_links().len(), None)
            .for_ended_log(self.ended_log())
    }

    /// Fails over to the next node, if the fault is node-specific and no other call has done so
    /// already.
    pub(crate) fn fail_over(&self, link: &Link, fault: &Fault) {
        if fault.is_node_specific() {
            let count = self.current_links().len().max(1);
            let next = |current: usize| {
                (current % count == link.index).then_some((link.index + 1) % count)
            };
            // Failure means that another call has failed over already.
            let _ = self
                .current
                .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
            self.learn_members_in_background();
        }
    }
}

/// Sleeps until a time. If it has passed, returns without waiting for the timer's next tick.
async fn reached(time: Instant) {
    if time > Instant::now() {
        tokio::time::sleep_until(time).await;
    }
}

/// Waits for a response, with a timeout.
pub(crate) async fn with_timeout<T>(
    within: Duration,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Fault> {
    match tokio::time::timeout(within, answer).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) => Err(Fault::from_status(&status)),
        Err(_) => Err(Fault::TimedOut(within)),
    }
}
