//! The demo's collector. It appends events, and stores their prompts, arguments and results as
//! payloads.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{
    Client, Collector, ContentLimits, ContentPolicy, ContentQueue, LaneName, LaneSigner, Privacy,
    Profile, RetryPolicy, SourceEvent, generate_key, read_key, write_key,
};
use proofline_cluster::{ORIGIN, Plan, TENANT, spiffe};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::EntryIndex;
use prost::Message as _;
use serde_json::Value;

use crate::admin::Admin;

pub(super) const COLLECTOR: &str = "mcp-gateway";
const KEY_FILE: &str = "collector.key.pem";
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// An event with its content.
#[derive(Clone)]
pub(super) struct Report {
    pub(super) event: v1::Event,
    pub(super) content: Option<Content>,
}

#[derive(Clone)]
pub(super) enum Content {
    Prompt(String),
    /// As JSON.
    Arguments(String),
    Result(Value),
}

pub(super) struct Gateway {
    collector: Collector,
    policy: ContentPolicy,
    queue: ContentQueue,
}

impl Gateway {
    /// Registers the collector, whose key and journal are in `work`.
    pub(super) async fn register(admin: &Admin, work: &Path) -> Result<EntryIndex> {
        let key = generate_key()?;
        write_key(&work.join(KEY_FILE), &key)?;
        admin.plan.add_client(COLLECTOR)?;

        let registration = v1::RegisterCollector {
            collector_id: COLLECTOR.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(COLLECTOR),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            ..Default::default()
        };
        admin
            .submit(&["alice"], Action::RegisterCollector(registration))
            .await
    }

    /// Exempts the collector from the activated tool maps, since it states its intents itself.
    pub(super) async fn exempt(admin: &Admin) -> Result<EntryIndex> {
        let exemption = v1::SetMapExemption {
            tenant_id: TENANT.to_owned(),
            collector_id: COLLECTOR.to_owned(),
            exempt: true,
            reason: "it has its own tool maps".to_owned(),
        };
        admin
            .submit(&["alice"], Action::SetMapExemption(exemption))
            .await
    }

    pub(super) fn open(plan: &Plan, work: &Path) -> Result<Self> {
        let client = Client::connect(
            &Profile::load(&plan.profile(COLLECTOR))?,
            RetryPolicy::default(),
        )?;

        let lane = LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: COLLECTOR.to_owned(),
            lane: 0,
        };
        let signer = LaneSigner::new(lane, Arc::new(read_key(&work.join(KEY_FILE))?));
        let queue = ContentQueue::open(
            &client,
            COLLECTOR,
            &work.join("content"),
            ContentLimits::default(),
        )?;
        let policy = ContentPolicy::new(Privacy::new(&client, work));

        Ok(Self {
            collector: Collector::open(client, signer, &work.join("journal"))?
                .with_content(queue.clone()),
            policy,
            queue,
        })
    }

    /// Returns each event's entry and verdict.
    pub(super) async fn append(
        &mut self,
        reports: Vec<Report>,
    ) -> Result<Vec<(EntryIndex, v1::EventReceipt)>> {
        let events = reports
            .into_iter()
            .map(|report| self.with_content(report))
            .collect::<Result<Vec<_>>>()?;
        let count = events.len();

        let mut decided = Vec::new();
        for receipt in self.collector.append(events).await?.receipts {
            for (index, event) in (receipt.first_index..).zip(receipt.events) {
                ensure!(
                    event.verdict() != v1::Verdict::Unspecified,
                    "the ledger rejected an event: {:?}",
                    event.rejection()
                );
                decided.push((EntryIndex(index), event));
            }
        }

        ensure!(
            decided.len() == count,
            "{count} events got {} receipts",
            decided.len()
        );
        Ok(decided)
    }

    pub(super) async fn append_one(
        &mut self,
        report: Report,
    ) -> Result<(EntryIndex, v1::EventReceipt)> {
        self.append(vec![report]).await?.pop().context("no receipt")
    }

    /// Waits until the nodes have all content.
    pub(super) async fn close(self) -> Result<()> {
        tokio::time::timeout(UPLOAD_TIMEOUT, self.queue.flush())
            .await
            .context("the nodes do not take the payloads")?;

        let stats = self.queue.stats();
        ensure!(
            stats.refused == 0 && stats.dropped.values().all(|count| *count == 0),
            "payloads were lost: {stats:?}"
        );

        self.collector.close().await?;
        Ok(())
    }

    fn with_content(&self, Report { mut event, content }: Report) -> Result<SourceEvent> {
        let content = content.map(|content| match content {
            Content::Prompt(text) => self.policy.prompt(&text),
            Content::Arguments(text) => self.policy.bind_arguments(&mut event, &text),
            Content::Result(result) => self.policy.result(&result),
        });
        if let Some(content) = content.transpose()? {
            self.queue.attach(COLLECTOR, &mut event, content);
        }

        Ok(SourceEvent {
            event: event.encode_to_vec().into(),
            source: None,
        })
    }
}
