//! Uploads payloads, and reads them back through every node at the end.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use proofline_client::{
    Client, Collector, LaneName, LaneSigner, PayloadState, PayloadUpload, Profile, RetryPolicy,
    SourceEvent, commit_to, generate_key,
};
use proofline_cluster::{ORIGIN, TENANT, spiffe};
use proofline_proto::{
    content::{self, ContentKind},
    v1::{self, command::Action},
};
use proofline_verifier::{EntryIndex, LogEntry};
use prost::Message as _;
use tokio::{
    sync::oneshot,
    task::JoinHandle,
    time::{Instant, sleep},
};

use crate::{
    history::{Mark, NodeId, PAYLOAD_COLLECTOR, Recorder},
    nodes::{ClusterObserver, Fleet},
};

const UPLOAD_INTERVAL: Duration = Duration::from_millis(250);
const RETRY: RetryPolicy = RetryPolicy {
    within: Duration::from_secs(10),
    attempt: Duration::from_secs(3),
};
/// How long a node may take to return every payload.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const SALT: [u8; 32] = [5; 32];
const CONTENT_BYTES: usize = 2_000;

/// The task that uploads.
#[derive(Debug)]
pub struct PayloadWorkload {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Vec<PayloadUpload>>,
}

impl PayloadWorkload {
    /// Registers the collector, and starts.
    ///
    /// # Errors
    /// When the cluster refuses that.
    pub async fn start(fleet: &Fleet, observer: &ClusterObserver) -> Result<Self> {
        let key = generate_key()?;
        let registration = v1::RegisterCollector {
            collector_id: PAYLOAD_COLLECTOR.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(PAYLOAD_COLLECTOR),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            ..Default::default()
        };
        fleet
            .govern(
                observer,
                "register the collector of payloads",
                Action::RegisterCollector(registration),
                &[],
            )
            .await?;

        let client = Client::connect(
            &Profile::load(&fleet.plan.add_client(PAYLOAD_COLLECTOR)?)?,
            RETRY,
        )?;
        let lane = LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: PAYLOAD_COLLECTOR.to_owned(),
            lane: 0,
        };
        let collector = Collector::open(
            client.clone(),
            LaneSigner::new(lane, Arc::new(key)),
            &fleet.directory().join("payload-journal"),
        )?;

        let (stop, stopped) = oneshot::channel();
        Ok(Self {
            stop,
            task: tokio::spawn(upload(collector, client, fleet.recorder().clone(), stopped)),
        })
    }

    /// Stops, and returns the acknowledged uploads.
    ///
    /// # Errors
    /// When the task has failed.
    pub async fn stop(self) -> Result<Vec<PayloadUpload>> {
        drop(self.stop);
        self.task.await.context("the uploads ended early")
    }
}

/// A failed attempt is skipped: only acknowledged uploads are judged.
async fn upload(
    mut collector: Collector,
    client: Client,
    recorder: Recorder,
    mut stopped: oneshot::Receiver<()>,
) -> Vec<PayloadUpload> {
    let mut stored = Vec::new();
    for number in 0_u64.. {
        tokio::select! {
            _ = &mut stopped => break,
            () = sleep(UPLOAD_INTERVAL) => (),
        }

        let mut content = vec![0; CONTENT_BYTES];
        blake3::Hasher::new()
            .update(&number.to_be_bytes())
            .finalize_xof()
            .fill(&mut content);
        let commitment = commit_to(
            content::ARGUMENTS,
            "application/octet-stream",
            &SALT,
            &content,
        );
        let digest = commitment.digest.clone();
        let appended = collector
            .append(vec![SourceEvent {
                event: event(number, commitment).encode_to_vec().into(),
                source: None,
            }])
            .await;
        let Some(index) = appended
            .ok()
            .and_then(|report| Some(report.receipts.last()?.first_index))
        else {
            continue;
        };

        let upload = PayloadUpload {
            index,
            digest,
            salt: SALT.to_vec(),
            content,
        };
        if client
            .put_payloads(PAYLOAD_COLLECTOR, vec![upload.clone()])
            .await
            .is_ok_and(|results| results.iter().all(Result::is_ok))
        {
            recorder.mark(Mark::PayloadStored { index }).await;
            stored.push(upload);
        }
    }
    stored
}

/// Three people take turns, so that a node has several keys.
fn event(number: u64, commitment: v1::Commitment) -> v1::Event {
    let person = v1::Principal {
        kind: v1::PrincipalKind::Human.into(),
        subject: format!("person-{}", number % 3),
        ..Default::default()
    };
    let agent = v1::Agent {
        agent_id: "uploader".to_owned(),
        ..Default::default()
    };
    let tool = v1::Tool {
        name: "upload".to_owned(),
        ..Default::default()
    };
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool: Some(tool),
        ..Default::default()
    };

    v1::Event {
        event_id: [*b"payloads", number.to_be_bytes()].concat(),
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: proofline_util::clock::now_unix_ns(),
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: format!("upload-{number}"),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(person),
            agent: Some(agent),
            ..Default::default()
        }),
        payloads: vec![commitment],
        body: Some(v1::event::Body::ActionIntent(intent)),
        ..Default::default()
    }
}

/// Records which uploads each node returns, and which nodes report damage.
///
/// # Errors
/// When the entries or the status cannot be read.
pub async fn read_payloads(
    fleet: &Fleet,
    observer: &ClusterObserver,
    uploads: &[PayloadUpload],
) -> Result<()> {
    let auditor = Client::connect(&Profile::load(&fleet.plan.profile("auditor"))?, RETRY)?;
    auditor.all_published().await?;
    let mut entries = Vec::new();
    for upload in uploads {
        entries.push(LogEntry::parse(
            &auditor.entry(EntryIndex(upload.index)).await?,
        )?);
    }

    for (place, node) in fleet.nodes().into_iter().enumerate() {
        let client = auditor.pinned(place).context("the profile lacks a node")?;
        for index in intact(&client, node, &entries, uploads).await {
            fleet
                .recorder()
                .mark(Mark::PayloadRead { node, index })
                .await;
        }
    }

    let view = observer.view().await.context("no node gives the status")?;
    for node in view.reporting("payloads_damaged").collect::<Vec<_>>() {
        fleet
            .recorder()
            .mark(Mark::PayloadLossReported { node })
            .await;
    }
    Ok(())
}

/// Returns the entries whose payloads a node returns as they were uploaded. It gets time to fetch
/// what it lacks.
async fn intact(
    client: &Client,
    node: NodeId,
    entries: &[LogEntry],
    uploads: &[PayloadUpload],
) -> Vec<u64> {
    let until = Instant::now() + READ_TIMEOUT;
    loop {
        let items = client
            .read_content(entries, &[ContentKind::Arguments], "the end of a run")
            .await
            .unwrap_or_else(|error| {
                eprintln!("  node {} returns no payloads: {error}", node.0);
                Vec::new()
            });
        let is_intact = |state: &PayloadState, upload: &PayloadUpload| matches!(state, PayloadState::Given { content, .. } if *content == upload.content);
        let found: Vec<_> = items
            .iter()
            .zip(uploads)
            .filter(|(item, upload)| is_intact(&item.state, upload))
            .map(|(_, upload)| upload.index)
            .collect();

        if found.len() == uploads.len() || Instant::now() > until {
            return found;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
