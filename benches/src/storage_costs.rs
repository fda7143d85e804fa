//! What the nodes' storage does, by their metrics, and how large their directories get.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};
use proofline_cluster::{Plan, http};
use tokio::sync::watch;

use crate::upkeep::CommandRunner;

const SIZE_INTERVAL: Duration = Duration::from_secs(3);

/// The counters of a node's state, as the mean over all nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StorageCosts {
    lookups: f64,
    rows: f64,
    flushed_bytes: f64,
    compacted_bytes: f64,
}

impl StorageCosts {
    pub(crate) const HEADING: &str = "  lookups     rows  flushed B  compacted B";

    /// Returns `None` for releases without these metrics.
    pub(crate) async fn read(plan: &Plan) -> Result<Option<Self>> {
        let mut text = String::new();
        for node in &plan.nodes {
            text += &String::from_utf8(http::get(plan, node, "/metrics").await?.body)?;
        }

        let mean = |name: &str| -> Result<f64> {
            let samples = text.lines().filter(|line| line.starts_with(name));
            let value = |line: &str| {
                Ok(line
                    .rsplit_once(' ')
                    .context("no value")?
                    .1
                    .parse::<f64>()?)
            };
            Ok(samples.map(value).sum::<Result<f64>>()? / plan.nodes.len() as f64)
        };
        let costs = Self {
            lookups: mean("proofline_state_lookups_total")?,
            rows: mean("proofline_state_rows_written_total")?,
            flushed_bytes: mean("proofline_state_flushed_bytes_total")?,
            compacted_bytes: mean("proofline_state_compacted_bytes_total")?,
        };
        Ok(text.contains("proofline_state_lookups").then_some(costs))
    }

    /// Returns the columns under [`Self::HEADING`], for each of the events since `earlier`.
    pub(crate) fn per_event(self, earlier: Self, events: f64) -> String {
        format!(
            "{:>9.2}{:>9.2}{:>11.0}{:>13.0}",
            (self.lookups - earlier.lookups) / events,
            (self.rows - earlier.rows) / events,
            (self.flushed_bytes - earlier.flushed_bytes) / events,
            (self.compacted_bytes - earlier.compacted_bytes) / events
        )
    }
}

/// Samples the size of the first node's directory until the receiver is dropped. It holds the
/// largest so far, in MiB.
pub(crate) fn watch_peak_size(cluster: PathBuf) -> watch::Receiver<u64> {
    let (peak, receiver) = watch::channel(0);
    tokio::spawn(async move {
        let shell = CommandRunner(cluster);
        while !peak.is_closed() {
            if let Ok(mib) = shell.mib("node-1").await {
                peak.send_modify(|peak| *peak = mib.max(*peak));
            }
            tokio::time::sleep(SIZE_INTERVAL).await;
        }
    });
    receiver
}
