//! One tenant: builds its parts, starts their background tasks, and shuts them down.
//!
//! Each part owns its state. Request handlers call the part that they need.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use proofline_client::Proposer;
use proofline_daemon::Supervisor;
use tokio::{task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    authorization::{
        Authorizer, Dependencies, OutcomeRecorder, ShellTokens, intents_with_stored_outcome,
    },
    config::{Config, TenantConfig},
    delivery::{forwarder::Forwarder, registration::Registration, staleness::StalenessCheck},
    issuing::TokenIssuer,
    policy::Policy,
    protocol::body_budget::BodyBudget,
    recording::{
        Recorder,
        queue::EventQueue,
        sign_in::SignInRecorder,
        telemetry::{TelemetryReceiver, TelemetryRecorder},
    },
    sessions::Sessions,
    storage::{TenantStorage, directory::TenantDirectory, fault::Fault},
};

/// How long shutdown waits for in-flight work.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
const CONTENT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a relay that was taken over stays to say so: callers, health checks and one scrape of
/// the metrics get the cause.
const STALE_LINGERS: Duration = Duration::from_secs(15);
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A tenant that the relay serves.
#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) registration: Arc<Registration>,
    pub(crate) storage: TenantStorage,
    pub(crate) policy: Arc<Policy>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) queue: Arc<EventQueue>,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) sign_ins: SignInRecorder,
    pub(crate) telemetry: Arc<TelemetryReceiver>,
    pub(crate) issuer: Arc<TokenIssuer>,
    pub(crate) authorizer: Authorizer,
    pub(crate) shell_tokens: ShellTokens,
    pub(crate) outcomes: Arc<OutcomeRecorder>,
    /// Of all tenants.
    pub(crate) bodies: BodyBudget,
    /// Ends with a fault if another relay has taken over.
    forwarding: Mutex<Option<JoinHandle<Option<Fault>>>>,
}

impl Tenant {
    /// Opens the journals, and begins to send what is left. `stop` ends it, and is cancelled when
    /// it has to end.
    pub(crate) async fn open(
        config: &TenantConfig,
        relay: &Config,
        bodies: &BodyBudget,
        tasks: &Supervisor,
        stop: &CancellationToken,
    ) -> Result<Arc<Self>> {
        let directory = TenantDirectory::open(config, relay)?;
        let registration = Arc::new(Registration::new(config, &directory));

        // Lane 0 carries the queue.
        let collector = directory.open_lane(0)?;
        directory.load_keys(&collector).await?;
        let store = directory.open_store(&collector).await?;
        let storage = directory.storage(&store);

        // The other journals are read before the proposer locks them.
        let lanes = directory.authorization_lanes()?;
        let stored_outcomes = intents_with_stored_outcome(&store, &lanes)?;
        let staleness = StalenessCheck::prepare(
            &directory,
            &collector,
            &store,
            lanes,
            stored_outcomes.clone(),
        )?;
        let gaps = directory.gap_policy(&collector);
        let forwarder = Forwarder::new(
            collector,
            directory.client.clone(),
            directory.content.clone(),
            Arc::clone(&store),
            staleness,
            gaps,
        )?;

        // The other lanes carry authorization requests. They send nothing until the directory is
        // known to be current.
        let (proposer, unfinished) = Proposer::resume_once_granted(
            &directory.client,
            &directory.signer,
            &directory.lanes(),
            config.lanes,
            &forwarder.is_admitted(),
            |lane| {
                directory
                    .content
                    .configure(lane)
                    .with_stored_outcomes(&stored_outcomes)
            },
        )?;

        let policy = Arc::new(Policy::open(&registration, &store)?);
        let (telemetry, telemetry_recorder) =
            TelemetryReceiver::open(config, &policy.maps, storage.clone())?;
        let sessions = Arc::new(Sessions::open(
            &directory.path.join("sessions"),
            &registration,
            &storage,
            &policy.maps,
            forwarder.progress(),
        )?);
        let queue = Arc::new(EventQueue::new(&store, &forwarder, &policy));
        let recorder = Arc::new(Recorder::new(&registration, &storage, &sessions, &queue));
        let sign_ins = SignInRecorder::new(&registration, &queue)?;

        let parts = Dependencies {
            issuer: Arc::new(TokenIssuer::open(&registration, &store)?),
            registration,
            storage,
            policy,
            sessions,
            queue,
            recorder,
            telemetry: Arc::new(telemetry),
        };
        let (authorizer, outcomes) = Authorizer::open(&parts, proposer)?;
        outcomes.resume(unfinished).await?;

        let tenant = Arc::new(Self {
            shell_tokens: ShellTokens::new(&parts),
            registration: parts.registration,
            storage: parts.storage,
            policy: parts.policy,
            sessions: parts.sessions,
            queue: parts.queue,
            recorder: parts.recorder,
            sign_ins,
            telemetry: parts.telemetry,
            issuer: parts.issuer,
            authorizer,
            outcomes,
            bodies: bodies.clone(),
            forwarding: Mutex::new(Some(tokio::spawn(forward(forwarder, stop.clone())))),
        });
        tenant.spawn_tasks(tasks, telemetry_recorder, stop);
        Ok(tenant)
    }

    pub(crate) fn id(&self) -> &str {
        self.registration.tenant_id()
    }

    /// Waits until the ledger has said whether the directory is current, and returns that. If it
    /// is, also waits for the log's maps and token keys.
    pub(crate) async fn admission(&self) -> bool {
        let is_admitted = self.queue.admission().await;
        if is_admitted {
            self.policy.maps.refreshed().await;
            self.issuer.keyring.refreshed().await;
        }
        is_admitted
    }

    /// Returns how many acknowledged events the log does not have yet: those in the queue, and the
    /// outcomes of allowed calls.
    pub(crate) fn waiting_events(&self) -> u64 {
        self.storage.store.waiting_events() + self.authorizer.proposer().waiting_outcomes()
    }

    /// Returns what is wrong now, one fault for each cause.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        let mut faults = self.queue.faults();
        let is_new = |fault: &Fault| faults.iter().all(|it| it.cause != fault.cause);
        let of_calls = self.policy.fault().filter(is_new);
        faults.extend(of_calls);
        faults
    }

    /// Returns how many records the disk has damaged, in all of the tenant's files.
    pub(crate) fn damaged_records(&self) -> u64 {
        self.storage.damaged_records() + self.sessions.memory().damaged_records()
    }

    /// Ends what is under way; what is left stays on the disk for the next start.
    ///
    /// # Errors
    /// Why the tenant had to end by itself.
    pub(crate) async fn close(&self) -> Result<()> {
        let id = self.id();

        let forwarding = self.forwarding.lock().take();
        if let Some(forwarding) = forwarding
            && let Some(stale) = forwarding.await?
        {
            // The lanes are another relay's now.
            return Err(stale).with_context(|| format!("tenant {id:?}"));
        }

        // Lanes with running calls are left alone: the next start resumes them.
        let closing = self.authorizer.proposer().clone().close();
        if !matches!(timeout(SHUTDOWN_TIMEOUT, closing).await, Ok(Ok(()))) {
            tracing::warn!(
                tenant = id,
                "some events are not in the ledger yet; the next start sends them"
            );
        }

        let content = &self.storage.content.queue;
        if timeout(CONTENT_SHUTDOWN_TIMEOUT, content.flush())
            .await
            .is_err()
        {
            tracing::warn!(
                tenant = id,
                "some content is not in the ledger yet; the next start sends it"
            );
        }

        content
            .sync()
            .await
            .with_context(|| format!("tenant {id:?}: cannot write its content"))?;
        self.sessions
            .memory()
            .sync()
            .await
            .with_context(|| format!("tenant {id:?}: cannot write the memory of its sessions"))
    }

    fn spawn_tasks(
        self: &Arc<Self>,
        tasks: &Supervisor,
        telemetry: TelemetryRecorder,
        stop: &CancellationToken,
    ) {
        let tenant = || Arc::clone(self);

        tasks.spawn("containments", tenant().follow_containments());
        if self.policy.can_fail_open() {
            tasks.spawn("contained sessions", tenant().refresh_contained_sessions());
        }
        tasks.spawn("approvals", self.authorizer.watch_approvals());
        tasks.spawn("tool maps", tenant().follow_tool_maps());
        if let Some(file) = self.registration.config.token_key.clone() {
            let issuer = Arc::clone(&self.issuer);
            tasks.spawn(
                "token keys",
                async move { issuer.keyring.follow(&file).await },
            );
        }
        tasks.spawn("loss reports", tenant().report_losses());
        tasks.spawn("erasures", Arc::clone(&self.sessions).follow_erasures());
        tasks.spawn(
            "certificate",
            Arc::clone(&self.registration).keep_certificate(),
        );

        let queue = Arc::clone(&self.queue);
        let progress = Arc::clone(queue.progress());
        tasks.spawn(
            "telemetry",
            telemetry.run(progress, move |events| queue.mark_queued(events)),
        );

        tasks.spawn_graceful(
            "request expiry",
            Arc::clone(&self.outcomes).expire_requests(stop.clone()),
        );
    }

    async fn follow_containments(self: Arc<Self>) {
        self.policy
            .containments
            .follow(self.id(), &self.registration.client, self.queue.progress())
            .await;
    }

    async fn refresh_contained_sessions(self: Arc<Self>) {
        let newest = self.storage.store.newest();
        self.policy
            .containments
            .refresh(
                self.id(),
                &self.registration.client,
                self.queue.progress(),
                newest,
            )
            .await;
    }

    async fn follow_tool_maps(self: Arc<Self>) {
        let Registration {
            config,
            client,
            collector_id,
        } = &*self.registration;
        self.policy.maps.follow(config, client, collector_id).await;
    }

    /// Reports the events of the authorization lanes that the ledger lost. The forwarder does this
    /// for the queue's lane.
    async fn report_losses(self: Arc<Self>) {
        while self.queue.admission().await {
            if let Err(error) = self.authorizer.proposer().report_losses().await {
                tracing::warn!(tenant = self.id(), %error, "cannot check for lost events; will retry");
            }
            tokio::time::sleep(LOSS_CHECK_INTERVAL).await;
        }

        // The directory is stale. The forwarder ends the relay, once callers have been told.
        std::future::pending().await
    }
}

/// Delivers the queue until shutdown. If the directory turns out to be stale, stops the relay and
/// returns why.
async fn forward(forwarder: Forwarder, stop: CancellationToken) -> Option<Fault> {
    let stale = stop.run_until_cancelled(forwarder.run()).await?;

    stop.run_until_cancelled(tokio::time::sleep(STALE_LINGERS))
        .await;
    stop.cancel();
    Some(stale)
}
