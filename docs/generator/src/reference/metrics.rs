//! Metrics, scraped from a development cluster.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use ed25519_dalek::SigningKey;
use proofline_cluster::{Binaries, Cluster, Plan, PlannedRelay, Port, RelaySettings, Tls, http};
use proofline_verifier::{KeyName, SignatureType, VerifierKey};

use crate::markdown;

/// The OpenMetrics text of a node and of a relay.
#[derive(Debug)]
pub(super) struct MetricScrapes {
    pub(super) node: String,
    pub(super) relay: String,
}

impl MetricScrapes {
    /// Starts one node and a relay on loopback. The node has TLS and an unreachable witness, so
    /// that it exports every metric but that of ended logs, which the template describes.
    pub(super) async fn collect() -> Result<Self> {
        let (directory, binaries, closed_port) = (
            tempfile::tempdir()?,
            Binaries::beside_current()?,
            Port::any()?,
        );
        let plan = Plan::create(&directory.path().join("cluster"), 1, Tls::Mutual)?;
        let public_key = SigningKey::from_bytes(&[1; 32]).verifying_key();
        let witness = VerifierKey::new(
            KeyName::parse("witness.example")?,
            SignatureType::CosignatureV1,
            public_key.as_bytes(),
        )?;
        plan.configure_outlets(&format!(
            "\n[[witnesses]]\nkey = \"{witness}\"\nurl = \"https://{}/\"\n",
            closed_port.address()
        ))?;
        let cluster = Cluster::found(plan, binaries.clone()).await?;
        let relay = PlannedRelay::add(&cluster.plan, RelaySettings::default()).await?;
        let mut process = relay.start(&binaries).await?;
        let of_relay = http::call(relay.address, "GET", "/metrics", "", "").await;
        process.kill()?;
        process.wait()?;
        let of_node = http::get(
            &cluster.plan,
            cluster.plan.nodes.first().context("the plan has no node")?,
            "/metrics",
        )
        .await;
        Ok(Self {
            node: body(of_node?)?,
            relay: body(of_relay?)?,
        })
    }
}

fn body(response: http::Response) -> Result<String> {
    ensure!(
        response.status == 200,
        "/metrics responded with status {}",
        response.status
    );
    Ok(String::from_utf8(response.body)?)
}

pub(super) fn table(scrape: &str) -> String {
    let metadata = |prefix| {
        scrape
            .lines()
            .filter_map(|line| line.strip_prefix(prefix)?.split_once(' '))
            .collect::<BTreeMap<_, _>>()
    };
    let help = metadata("# HELP ");
    let row = |(name, kind)| {
        let suffix = if kind == "counter" { "_total" } else { "" };
        Some([
            format!("`{name}{suffix}`"),
            String::from(kind),
            String::from(*help.get(name)?),
        ])
    };
    markdown::table(
        ["metric", "type", "meaning"],
        metadata("# TYPE ").into_iter().filter_map(row),
    )
}
