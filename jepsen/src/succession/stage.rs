//! A cluster on loopback, and the commands with which its operators work.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Output,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{
    Client, Collector, LaneName, LaneSigner, Link, Profile, RetryPolicy, generate_key, read_key,
    write_key,
};
use proofline_cluster::{Binaries, Cluster, ORIGIN, Plan, PlannedNode, TENANT, Tls, spiffe};
use proofline_proto::v1;
use tokio::{process::Command, time::Instant};

use super::findings::Findings;
use crate::{planted, random::Random};

pub(super) const REGISTRARS: &str =
    "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem";
pub(super) const RESPONDERS: &str = "--signer rita=keys/rita.key.pem --signer sam=keys/sam.key.pem";
/// For whatever should take a second.
pub(super) const WITHIN: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// Names the file that tells a planted node at which step to wait.
const WAIT_AT: &str = "PROOFLINE_PLANTED_WAIT_AT";

pub(super) struct ScenarioCluster {
    pub(super) cluster: Cluster,
    pub(super) findings: Findings,
    pub(super) rng: Random,
    binaries: Binaries,
    /// With one, the nodes are the planted program.
    bug: Option<String>,
}

/// Waits until `look` finds something.
pub(super) async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let end = Instant::now() + WITHIN;
    loop {
        if let Some(found) = look().await {
            return Ok(found);
        }
        ensure!(
            Instant::now() < end,
            "waited {} s in vain until {what}",
            WITHIN.as_secs()
        );
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

pub(super) fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

impl ScenarioCluster {
    pub(super) async fn found(directory: &Path, seed: u64, bug: Option<&str>) -> Result<Self> {
        let (plan, binaries) = (
            Plan::create(directory, 3, Tls::Mutual)?,
            Binaries::beside_current()?,
        );
        fs::copy(plan.policy(), plan.root.join("first.policy"))?;
        let (cluster, lot) = (
            Cluster::new(plan, binaries.clone()),
            Random::new(seed, "succession"),
        );
        let mut stage = Self {
            cluster,
            findings: Findings::default(),
            rng: lot,
            binaries,
            bug: bug.map(str::to_owned),
        };
        for node_index in 0..3 {
            stage
                .cluster
                .initialise(&stage.node(node_index)?, &["--bootstrap"])?;
            stage.start(node_index)?;
        }
        stage.cluster.start_all().await?;
        Ok(stage)
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.cluster.plan.root.join(name)
    }

    pub(super) fn node(&self, node_index: usize) -> Result<PlannedNode> {
        self.cluster
            .plan
            .nodes
            .get(node_index)
            .cloned()
            .context("no such node")
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.cluster.plan.nodes.len())
            .filter(|node_index| self.cluster.process_id(*node_index).is_some())
            .collect()
    }

    /// Returns the file that names the step at which a node waits. The node removes it when it is
    /// there.
    pub(super) fn wait_file(&self, node_index: usize) -> PathBuf {
        self.file(&format!("wait-at-{node_index}"))
    }

    pub(super) fn node_program(&self) -> &'static str {
        if self.bug.is_some() {
            planted::PROGRAM
        } else {
            "proofline-node"
        }
    }

    pub(super) fn start(&mut self, node_index: usize) -> Result<()> {
        let (file, program) = (
            self.wait_file(node_index).display().to_string(),
            self.node_program(),
        );
        let environment = self
            .bug
            .as_deref()
            .map(|bug| vec![(planted::VARIABLE, bug), (WAIT_AT, file.as_str())]);
        self.cluster
            .start_program(node_index, program, &environment.unwrap_or_default())
    }

    /// Prepares a command line whose words hold no spaces.
    pub(super) fn command(&self, program: &str, line: &str) -> Command {
        let mut command = Command::new(self.binaries.path(program));
        command
            .current_dir(&self.cluster.plan.root)
            .args(line.split(' '))
            .kill_on_drop(true);
        command
            .env("PROOFLINE_PROFILE", self.cluster.plan.profile("admin"))
            .env("PROOFLINE_TENANT", TENANT);
        command.envs(self.bug.iter().map(|bug| (planted::VARIABLE, bug)));
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(super) async fn run(&self, program: &str, line: &str) -> Result<String> {
        let output = self.command(program, line).output().await?;
        ensure!(
            output.status.success(),
            "`{program} {line}` ended with {}: {}",
            output.status,
            said(&output)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) async fn typed(&self, line: &str) -> Result<String> {
        self.run("proofline", line).await
    }

    pub(super) fn client(&self, identity: &str) -> Result<Client> {
        Ok(Client::connect(
            &Profile::load(&self.cluster.plan.profile(identity))?,
            RetryPolicy::default(),
        )?)
    }

    pub(super) async fn register(&self, name: &str) -> Result<()> {
        self.cluster.plan.add_client(name)?;
        write_key(&self.cluster.plan.operator_key(name), &generate_key()?)?;
        let scope = format!(
            "--spiffe-id {} --agent * --vantage gateway-observed",
            spiffe(name)
        );
        self.typed(&format!(
            "access collector register {name} --key keys/{name}.key.pem {scope} {REGISTRARS}"
        ))
        .await
        .map(drop)
    }

    /// Starts a collector as a new process would: it knows only what its profile and its journal
    /// keep.
    pub(super) fn collector(&self, name: &str, lane: u32) -> Result<Collector> {
        let key = Arc::new(read_key(&self.cluster.plan.operator_key(name))?);
        let signer = LaneSigner::new(
            LaneName {
                origin: ORIGIN.to_owned(),
                collector_id: name.to_owned(),
                lane,
            },
            key,
        );
        Ok(Collector::open(
            self.client(name)?,
            signer,
            &self.file(&format!("journals/{name}-{lane}")),
        )?)
    }

    /// Waits until every member responds and has published entry `index`, and returns the leader's
    /// index.
    pub(super) async fn all_have(&self, index: u64) -> Result<usize> {
        let client = self.client("admin")?;
        until(
            &format!("every node has published entry {index}"),
            async || {
                let call = |link: Link| async move {
                    link.control_api()
                        .cluster_status(v1::ClusterStatusRequest {})
                        .await
                };
                let status = client.call(call).await.ok()?;
                let leader = self
                    .cluster
                    .plan
                    .nodes
                    .iter()
                    .position(|node| node.node_id == status.leader_id);
                leader.filter(|_| {
                    status
                        .nodes
                        .iter()
                        .all(|node| node.error.is_empty() && node.checkpoint_size > index)
                })
            },
        )
        .await
    }

    /// Derives the policy over all logs, and gives it to every profile.
    pub(super) async fn renew_policy(&self) -> Result<()> {
        self.typed("cluster trust-policy --out new.policy").await?;
        Ok(fs::rename(
            self.file("new.policy"),
            self.cluster.plan.policy(),
        )?)
    }
}
