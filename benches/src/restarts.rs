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

use crate::{events::EventTemplate, load::BenchOptions};

/// Long enough for an election that follows a stop.
const SETTLING: Duration = Duration::from_secs(2);

pub(crate) async fn measure(bench: &BenchOptions, nodes: u64, rounds: usize) -> Result<()> {
    let mut running = bench.cluster(nodes, Tls::Mutual).await?;
    let name = LaneName {
        origin: ORIGIN.to_owned(),
        collector_id: "steady".to_owned(),
        lane: 0,
    };
    let signer = LaneSigner::new(
        name,
        Arc::new(
            running
                .register(&running.client("admin")?, "steady")
                .await?,
        ),
    );
    let mut collector = Collector::open(
        running.client("steady")?,
        signer,
        &running.cluster.plan.root.join("steady"),
    )?;
    let (template, mut sent) = (EventTemplate::new("steady"), 0);
    collector.recover().await?;
    println!("rolling restart of {nodes} nodes\n  node  was       longest pause");
    for node in (0..running.cluster.plan.nodes.len())
        .cycle()
        .take(rounds * running.cluster.plan.nodes.len())
    {
        let (was_leader, is_over, mut longest) = (
            running.leader().await? == node,
            Cell::new(false),
            Duration::ZERO,
        );
        let restarting = async {
            running.cluster.stop(node).await?;
            running.cluster.start(node)?;
            running.cluster.ready(node).await?;
            tokio::time::sleep(SETTLING).await;
            is_over.set(true);
            anyhow::Ok(())
        };
        let sending = async {
            while !is_over.get() {
                let began = Instant::now();
                sent += 1;
                collector
                    .append(vec![SourceEvent {
                        event: template.event(sent),
                        source: None,
                    }])
                    .await?;
                longest = longest.max(began.elapsed());
            }
            Ok(())
        };
        tokio::try_join!(sending, restarting)?;
        println!(
            "  {:<4}  {:<8}  {:>5} ms",
            node + 1,
            if was_leader { "leader" } else { "follower" },
            longest.as_millis()
        );
    }
    Ok(())
}
