//! What an access token adds to a decision. One caller alternates between two tools that differ
//! only in the token, so both meet the same disk and the same load.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proofline_client::{Client, TokenSigningKey};
use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, TENANT, Tls};
use proofline_ledger::{BundleFile, pack_bundle};
use proofline_proto::v1::{self, TokenAlgorithm, command::Action};
use serde_json::json;

use crate::{
    latency::{LatencySamples, Row},
    load::{BenchOptions, RunningCluster},
    relay::RelayConnection,
};

const WARM_UP: u64 = 50;
const REGISTRARS: [&str; 2] = ["alice", "bob"];
const TOOLS: [&str; 2] = ["plain", "with_token"];

const RULES: &str = r#"
@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };
"#;
const MAP: &str = r#"
[tool.plain]
resource = [{ uri = "orders:{arguments.customer}" }]

[tool.with_token]
resource = [{ uri = "orders:{arguments.customer}" }]
token = { audience = "vault", scopes = ["orders:read"], agents = ["agent-1"] }
"#;

pub(crate) async fn measure(bench: &BenchOptions, calls: u64, is_rsa: bool) -> Result<[Row; 2]> {
    let running = bench.cluster(3, Tls::Mutual).await?;
    let settings = RelaySettings {
        lines: "tools = ['log:shop']\ntoken_key = 'token-key.pem'",
        ..Default::default()
    };
    let relay = PlannedRelay::add(&running.cluster.plan, settings).await?;
    running.ask_leader_first("relay").await?;

    let algorithm = if is_rsa {
        TokenAlgorithm::Rs256
    } else {
        TokenAlgorithm::Es256
    };
    let key = TokenSigningKey::generate(&relay.config.with_file_name("token-key.pem"), algorithm)?;
    enable_tokens(&running, &running.client("admin")?, key.public()).await?;

    let mut process = relay.start(&Binaries::beside_current()?).await?;
    let rows = alternate(&relay, calls).await;
    process.kill()?;
    process.wait()?;
    rows
}

async fn enable_tokens(running: &RunningCluster, admin: &Client, key: &v1::TokenKey) -> Result<()> {
    let registration = v1::RegisterTokenKey {
        tenant_id: TENANT.to_owned(),
        collector_id: "relay".to_owned(),
        issuer: "https://relay.acme.example/issuers/acme".to_owned(),
        key: Some(key.clone()),
    };
    let map = BundleFile {
        name: "shop.toml".to_owned(),
        tool_maps: vec!["shop".to_owned()],
        text: MAP.to_owned(),
    };
    let activation = v1::ActivateRules {
        bundle: Some(pack_bundle(&[map])?),
        rules: RULES.to_owned(),
        engine: proofline_ledger::ENGINE.to_owned(),
        simulation_digest: vec![0; 32],
        denies_everything: false,
        reason: "a measurement".to_owned(),
    };

    running
        .govern(admin, &REGISTRARS, Action::RegisterTokenKey(registration))
        .await?;
    running
        .govern(admin, &REGISTRARS, Action::ActivateRules(activation))
        .await
}

async fn alternate(relay: &PlannedRelay, calls: u64) -> Result<[Row; 2]> {
    let token = std::fs::read_to_string(&relay.token)?;
    let mut connection = RelayConnection::open(relay.address, token.trim()).await?;
    let mut samples = TOOLS.map(|tool| (tool, LatencySamples::new(), Duration::ZERO));

    for number in 0..WARM_UP + calls {
        for (tool, latencies, total) in &mut samples {
            let id = format!("{tool}-{number}");
            let session = format!("{tool}-{}", number / 20);
            let request = json!({ "id": id, "session": session, "tool": tool, "arguments": { "customer": number }, "timeout_ms": 30_000 });

            let started = Instant::now();
            let answer = connection.post("/v1/ask", &request).await?;
            let taken = started.elapsed();
            ensure!(
                answer.get("token").is_some() == (*tool == "with_token"),
                "{tool}: {answer}"
            );

            if number >= WARM_UP {
                latencies.add(taken, 1);
                *total += taken;
            }
            let outcome = json!({ "status": "succeeded", "result": { "open": 3 } });
            connection
                .post(&format!("/v1/ask/{id}/outcome?wait=1"), &outcome)
                .await?;
        }
    }

    Ok(samples.map(|(tool, latencies, total)| Row {
        note: tool.replace('_', " "),
        ..latencies.row(3, 1, 1, total)
    }))
}
