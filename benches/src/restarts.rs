//! A rolling restart under a steady collector: the longest pause between two receipts, for each
//! node that is stopped.

use std::{
    cell::Cell,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use proofline_client::{Collector, LaneName, LaneSigner, SourceEvent};
use proofline_cluster::{ORIGIN, Tls};

use crate::{
    events::EventTemplate,
    load::{BenchOptions, RunningCluster},
};

const NAME: &str = "steady";
/// Long enough for an election that follows a stop.
const SETTLING: Duration = Duration::from_secs(2);

/// Appends one event at a time.
pub(crate) struct SteadyCollector {
    collector: Collector,
    template: EventTemplate,
    sent: u128,
}

impl SteadyCollector {
    pub(crate) async fn open(running: &RunningCluster) -> Result<Self> {
        let key = running.register(&running.client("admin")?, NAME).await?;
        let name = LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: NAME.to_owned(),
            lane: 0,
        };

        let mut collector = Collector::open(
            running.client(NAME)?,
            LaneSigner::new(name, Arc::new(key)),
            &running.cluster.plan.root.join(NAME),
        )?;
        collector.recover().await?;

        Ok(Self {
            collector,
            template: EventTemplate::new(NAME),
            sent: 0,
        })
    }

    /// Restarts a node, and returns the longest append meanwhile.
    pub(crate) async fn longest_pause(
        &mut self,
        running: &mut RunningCluster,
        node: usize,
    ) -> Result<Duration> {
        let is_over = Cell::new(false);
        let restarting = async {
            running.cluster.stop(node).await?;
            running.cluster.start(node)?;
            running.cluster.ready(node).await?;
            tokio::time::sleep(SETTLING).await;
            is_over.set(true);
            anyhow::Ok(())
        };

        let sending = async {
            let mut longest = Duration::ZERO;
            while !is_over.get() {
                self.sent += 1;
                let event = SourceEvent {
                    event: self.template.event(self.sent),
                    source: None,
                };

                let began = Instant::now();
                self.collector.append(vec![event]).await?;
                longest = longest.max(began.elapsed());
            }
            Ok(longest)
        };
        Ok(tokio::try_join!(sending, restarting)?.0)
    }
}

pub(crate) async fn measure(bench: &BenchOptions, nodes: u64, rounds: usize) -> Result<()> {
    let mut running = bench.cluster(nodes, Tls::Mutual).await?;
    let mut collector = SteadyCollector::open(&running).await?;
    let count = running.cluster.plan.nodes.len();

    println!("rolling restart of {nodes} nodes\n  node  was       longest pause");
    for node in (0..count).cycle().take(rounds * count) {
        let was_leader = running.leader().await? == node;
        let longest = collector.longest_pause(&mut running, node).await?;
        println!(
            "  {:<4}  {:<8}  {:>5} ms",
            node + 1,
            if was_leader { "leader" } else { "follower" },
            longest.as_millis()
        );
    }
    Ok(())
}
