//! The rate of the Rust client's collector, with its journal. `client/go/bench.sh` prints it beside
//! that of the Go package, for the same events.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clap::Args;
use proofline_client::{
    Client, Collector, LaneName, LaneSigner, Profile, RetryPolicy, SourceEvent, read_key,
};
use proofline_proto::v1::{self, event::Body};
use proofline_util::clock;

#[derive(Debug, Args)]
pub(crate) struct CollectorBench {
    /// Profile of a collector for the tenant acme, on a cluster that may be filled with test events
    #[arg(long, value_name = "FILE")]
    profile: PathBuf,
    /// Id of that collector
    #[arg(long, value_name = "ID")]
    collector: String,
    /// Its signing key
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Directory for the journal
    #[arg(long, value_name = "DIR")]
    journal: PathBuf,
    /// Events in each call
    #[arg(long, default_value_t = 100)]
    batch: u32,
    /// Seconds to measure
    #[arg(long, default_value_t = 5)]
    seconds: u64,
}

impl CollectorBench {
    pub(crate) async fn run(self) -> Result<()> {
        let profile = Profile::load(&self.profile)?;
        let name = LaneName {
            origin: profile.origin.clone(),
            collector_id: self.collector,
            lane: 1,
        };
        let signer = LaneSigner::new(name, Arc::new(read_key(&self.key)?));
        let client = Client::connect(&profile, RetryPolicy::default())?;
        let mut collector =
            Collector::open(client, signer, &self.journal)?.without_privacy_filter();

        // The first call connects, and opens the lane.
        collector.append(vec![event()?]).await?;
        let began = Instant::now();
        let mut appended = 0.0;
        while began.elapsed() < Duration::from_secs(self.seconds) {
            let events = (0..self.batch).map(|_| event()).collect::<Result<_>>()?;
            let report = collector.append(events).await?;

            let mut receipts = report.receipts.iter().flat_map(|batch| &batch.events);
            ensure!(
                receipts.all(|receipt| receipt.rejection == 0),
                "the ledger rejects the events"
            );
            appended += f64::from(self.batch);
        }

        println!("{:.0} events/s", appended / began.elapsed().as_secs_f64());
        collector.close().await?;
        Ok(())
    }
}

fn event() -> Result<SourceEvent> {
    let now_ns = clock::since_epoch().as_nanos();
    let attribution = v1::Attribution {
        initiator: Some(v1::Principal {
            kind: v1::PrincipalKind::Human.into(),
            subject: "00u1".to_owned(),
            ..Default::default()
        }),
        agent: Some(v1::Agent {
            agent_id: "billing-01".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };

    Ok(SourceEvent::once(&v1::Event {
        event_id: now_ns.to_be_bytes().to_vec(),
        tenant_id: "acme".to_owned(),
        observed_unix_ns: now_ns.try_into()?,
        vantage: v1::Vantage::SelfReported.into(),
        session: Some(v1::SessionRef {
            session_id: "run-42".to_owned(),
            ..Default::default()
        }),
        attribution: Some(attribution),
        body: Some(Body::Annotation(v1::Annotation {
            key: "note".to_owned(),
            value: "benchmark".to_owned(),
        })),
        ..Default::default()
    }))
}
