//! One tenant: its collector registration, its state and its background tasks.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result};
use proofline_client::{Client, Proposer};
use proofline_daemon::Supervisor;
use proofline_proto::v1;
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::{
    config::{Config, TenantConfig},
    containment::ContainmentCache,
    content::TenantContent,
    context_store::SessionContexts,
    directory::TenantDirectory,
    fault::{Fault, FaultCause},
    forwarder::Forwarder,
    identity::IdentityTeamClient,
    idle_sessions::IdleSessions,
    open_requests::OpenRequests,
    progress::DeliveryProgress,
    prompts::PromptLocks,
    queued_event::QueuedEvent,
    rule_cache::RuleCache,
    session_memory::SessionMemory,
    staleness::StalenessCheck,
    store::{RelayStore, WriteOp},
    telemetry::{DocumentKeys, TelemetryReceiver},
    tool_maps::ToolMaps,
    upgrade::LegacyApprovals,
};

/// How long shutdown waits for in-flight work.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
const CONTENT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a relay that was taken over stays to say so: callers, health checks and one scrape of
/// the metrics get the cause.
const STALE_LINGERS: Duration = Duration::from_secs(15);

/// A tenant that the relay serves.
#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) id: String,
    pub(crate) vantage: v1::Vantage,
    pub(crate) maps: Arc<ToolMaps>,
    pub(crate) rules: Arc<RuleCache>,
    pub(crate) config: TenantConfig,
    pub(crate) client: Client,
    pub(crate) collector_id: String,
    pub(crate) proposer: Proposer,
    pub(crate) store: Arc<RelayStore>,
    pub(crate) progress: Arc<DeliveryProgress>,
    pub(crate) containments: Arc<ContainmentCache>,
    pub(crate) content: TenantContent,
    pub(crate) contexts: SessionContexts,
    pub(crate) memory: SessionMemory,
    pub(crate) mcp_sessions: IdleSessions,
    pub(crate) prompt_locks: PromptLocks,
    pub(crate) legacy_approvals: LegacyApprovals,
    pub(crate) requests: OpenRequests,
    pub(crate) identity_team: Option<IdentityTeamClient>,
    pub(crate) telemetry: TelemetryReceiver,
    pub(crate) document_keys: Arc<DocumentKeys>,
    /// Whether the ledger has confirmed that the directory is current.
    pub(crate) is_admitted: watch::Receiver<bool>,
    forwarding: Mutex<Option<JoinHandle<Option<Fault>>>>,
}

impl Tenant {
    /// Opens the journals, and begins to send what is left. `stop` ends it, and is cancelled when
    /// it has to end.
    pub(crate) async fn open(
        config: &TenantConfig,
        relay: &Config,
        tasks: &Supervisor,
        stop: &CancellationToken,
    ) -> Result<Arc<Self>> {
        let directory = TenantDirectory::open(config, relay)?;
        let collector = directory.open_lane(0)?;
        let records = directory.open_store(&collector).await?;
        let staleness = StalenessCheck::prepare(&directory, &collector, &records)?;
        let (client, signer) = (&directory.client, &directory.signer);
        let forwarder = Forwarder::new(
            collector,
            client.clone(),
            directory.content.clone(),
            Arc::clone(&records),
            staleness,
        )?;
        let (progress, is_admitted, containments) = (
            forwarder.progress(),
            forwarder.is_admitted(),
            Arc::default(),
        );
        let (proposer, left) = Proposer::resume_once_granted(
            client,
            signer,
            &directory.lanes(),
            config.lanes,
            &is_admitted,
            |lane| directory.content.configure(lane),
        )?;
        let maps = ToolMaps::open(config, &records)?;
        let (telemetry, teller) =
            TelemetryReceiver::open(config, &maps, directory.telemetry_stores(&records))?;

        let tenant = Arc::new(Self {
            id: config.id.clone(),
            vantage: config.vantage,
            maps,
            rules: Arc::new(RuleCache::new(
                client.clone(),
                signer.name().collector_id.clone(),
            )),
            config: config.clone(),
            client: client.clone(),
            collector_id: signer.name().collector_id.clone(),
            proposer,
            legacy_approvals: LegacyApprovals::load(&records)?,
            store: records,
            content: directory.content.clone(),
            contexts: SessionContexts::default(),
            memory: SessionMemory::open(
                &directory.path.join("sessions"),
                config.memory_max_mib.saturating_mul(1 << 20),
            )?,
            mcp_sessions: IdleSessions::default(),
            prompt_locks: PromptLocks::default(),
            progress,
            containments,
            requests: OpenRequests::default(),
            telemetry,
            document_keys: Arc::clone(&directory.document_keys),
            identity_team: config
                .identity_team
                .as_ref()
                .map(IdentityTeamClient::new)
                .transpose()?,
            is_admitted,
            forwarding: Mutex::default(),
        });
        tenant.resume(left)?;

        let own = Arc::clone(&tenant);
        tasks.spawn("containments", async move {
            own.containments
                .follow(&own.id, &own.client, &own.progress)
                .await
        });
        if !config.when_away.is_empty() {
            let own = Arc::clone(&tenant);
            tasks.spawn("contained sessions", async move {
                own.containments
                    .refresh(&own.id, &own.client, &own.progress, own.store.newest())
                    .await
            });
        }
        let own = Arc::clone(&tenant);
        tasks.spawn("tool maps", async move {
            own.maps
                .follow(&own.config, &own.client, &own.collector_id)
                .await
        });
        let own = Arc::clone(&tenant);
        tasks.spawn("erasures", async move { own.follow_erasures().await });
        let own = Arc::clone(&tenant);
        tasks.spawn("certificate", async move { own.keep_certificate().await });
        let own = Arc::clone(&tenant);
        tasks.spawn("loss reports", async move { own.report_losses().await });
        let own = Arc::clone(&tenant);
        tasks.spawn(
            "telemetry",
            teller.run(Arc::clone(&tenant.progress), move |events| {
                own.note_queued(events)
            }),
        );
        tasks.spawn_graceful(
            "request expiry",
            Arc::clone(&tenant).expire_requests(stop.clone()),
        );

        let stop = stop.clone();
        let forwarding = tokio::spawn(async move {
            let stale = stop.run_until_cancelled(forwarder.run()).await?;
            stop.run_until_cancelled(tokio::time::sleep(STALE_LINGERS))
                .await;
            stop.cancel();
            Some(stale)
        });
        *tenant
            .forwarding
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(forwarding);
        Ok(tenant)
    }

    /// Waits until the ledger has said whether the directory is current, and returns that. If it
    /// is, also waits for the log's maps.
    pub(crate) async fn admission(&self) -> bool {
        let is_admitted = self
            .is_admitted
            .clone()
            .wait_for(|is_admitted| *is_admitted)
            .await
            .is_ok();
        if is_admitted {
            self.maps.refreshed().await;
        }
        is_admitted
    }

    /// Checks that the relay could record the outcome of a call that it allows now.
    pub(crate) fn check_recording(&self) -> Result<(), Fault> {
        self.store.check_disk(0)?;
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

    /// Queues events, in one write with `more`. On return: all of it is on the disk.
    pub(crate) async fn enqueue(
        &self,
        events: &[v1::Event],
        more: Vec<WriteOp>,
    ) -> Result<(), Fault> {
        self.store
            .write(
                events
                    .iter()
                    .map(|event| WriteOp::event(&QueuedEvent::new(event)))
                    .chain(more)
                    .collect(),
            )
            .await?;
        self.note_queued(events);
        Ok(())
    }

    /// Takes note of events that are on the disk now.
    pub(crate) fn note_queued(&self, events: &[v1::Event]) {
        self.progress
            .note_queued(events, *self.store.newest().borrow());
        self.observe(events);
    }

    /// Takes note of events that may change which sessions are contained.
    pub(crate) fn observe(&self, events: &[v1::Event]) {
        if !self.config.when_away.is_empty() {
            self.containments.observe(events);
        }
    }

    /// Ends what is under way; what is left stays on the disk for the next start.
    ///
    /// # Errors
    /// Why the tenant had to end by itself.
    pub(crate) async fn close(&self) -> Result<()> {
        let forwarding = self
            .forwarding
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(forwarding) = forwarding
            && let Some(stale) = forwarding.await?
        {
            // The lanes are another relay's now.
            return Err(stale).with_context(|| format!("tenant {:?}", self.id));
        }
        // Lanes with running calls are left alone: the next start resumes them.
        if !matches!(
            tokio::time::timeout(SHUTDOWN_TIMEOUT, self.proposer.clone().close()).await,
            Ok(Ok(()))
        ) {
            tracing::warn!(
                tenant = self.id,
                "some events are not in the ledger yet; the next start sends them"
            );
        }
        if !matches!(
            tokio::time::timeout(CONTENT_SHUTDOWN_TIMEOUT, self.content.queue.flush()).await,
            Ok(())
        ) {
            tracing::warn!(
                tenant = self.id,
                "some content is not in the ledger yet; the next start sends it"
            );
        }
        self.content
            .queue
            .sync()
            .await
            .with_context(|| format!("tenant {:?}: cannot write its content", self.id))?;
        self.memory.sync().await.with_context(|| {
            format!(
                "tenant {:?}: cannot write the memory of its sessions",
                self.id
            )
        })?;
        Ok(())
    }
}
