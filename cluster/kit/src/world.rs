//! A cluster of real processes, for the tests that need elections, signals, exit codes or disks.

use std::{fs, process::Output, time::Instant};

use proofline::CapturedOutput;
use proofline_cluster::{Binaries, Cluster, Plan, Tls};
use proofline_proto::v1;
use tempfile::TempDir;

use crate::{
    api::Api as _,
    command_line::CommandLine as _,
    fixture::Fixture,
    publisher::PublishGuard,
    wait::{POLL_INTERVAL, TIMEOUT, eventually},
};

/// Shorter than in production, because many commands wait for a state commitment.
const COMMITMENT_INTERVAL_MS: u64 = 200;

/// A development cluster, whose nodes are killed when it is dropped.
#[derive(Debug)]
pub struct World {
    pub cluster: Cluster,
    /// Holds the cluster's directory.
    pub directory: TempDir,
}

impl World {
    /// Founds a cluster, and waits until every node answers readers.
    pub async fn start(nodes: u64, tls: Tls) -> Self {
        Self::plan_of(nodes, tls).found().await
    }

    /// Like [`Self::start`], after a change to the cluster's files.
    pub async fn prepared(nodes: u64, tls: Tls, prepare: impl FnOnce(&Plan)) -> Self {
        let world = Self::plan_of(nodes, tls);
        prepare(world.plan());
        world.found().await
    }

    /// Writes the files of a cluster, and starts nothing.
    pub fn plan_of(nodes: u64, tls: Tls) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let plan = Plan::create(&directory.path().join("cluster"), nodes, tls).unwrap();
        Self {
            cluster: Cluster::new(plan, Binaries::beside_current().unwrap()),
            directory,
        }
    }

    /// Founds the cluster of [`Self::plan_of`], and waits until every node answers readers.
    pub async fn found(mut self) -> Self {
        let plan = self.plan();
        if !fs::read_to_string(plan.config(self.node(0)))
            .unwrap()
            .contains("commitment_interval_ms")
        {
            plan.commit_every(COMMITMENT_INTERVAL_MS).unwrap();
        }
        self.cluster = self.cluster.bootstrap().await.unwrap();

        // A node is ready before its first checkpoint.
        for place in 0..self.plan().nodes.len() {
            self.published(place, 1).await;
        }
        self
    }

    /// Waits until a running node names a running leader, and returns the leader's place.
    pub async fn leader(&self) -> usize {
        let nodes = &self.plan().nodes;
        let is_running = |place: &usize| self.cluster.process_id(*place).is_some();
        let deadline = Instant::now() + TIMEOUT;

        loop {
            for asked in (0..nodes.len()).filter(is_running) {
                let Ok(status) = self
                    .control(asked, "admin")
                    .cluster_status(v1::ClusterStatusRequest {})
                    .await
                else {
                    continue;
                };
                if let Some(leader) = nodes
                    .iter()
                    .position(|node| node.node_id == status.get_ref().leader_id)
                    .filter(is_running)
                {
                    return leader;
                }
            }

            assert!(Instant::now() < deadline, "no leader is known");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns what a node has logged since its first start.
    pub fn log(&self, place: usize) -> String {
        fs::read_to_string(self.cluster.log(self.node(place))).unwrap()
    }

    /// Waits until a node has logged a text.
    pub async fn logged(&self, place: usize, text: &str) {
        eventually(&format!("node {place} logs {text:?}"), async || {
            self.log(place).contains(text)
        })
        .await;
    }

    /// Returns the resident memory of a node, in bytes.
    pub fn resident(&self, place: usize) -> u64 {
        let status = fs::read_to_string(format!(
            "/proc/{}/status",
            self.cluster.process_id(place).unwrap()
        ))
        .unwrap();
        let kib = status
            .lines()
            .find_map(|line| line.strip_prefix("VmRSS:"))
            .unwrap();
        kib.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    }
}

impl Fixture for World {
    fn plan(&self) -> &Plan {
        &self.cluster.plan
    }

    fn keep_publishing(&self) -> PublishGuard {
        PublishGuard::default()
    }

    fn proofline(&self, arguments: &[&str]) -> CapturedOutput {
        let Output {
            status,
            stdout,
            stderr,
        } = self.run("admin", arguments);
        let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        CapturedOutput {
            exit_code: status.code().unwrap().try_into().unwrap(),
            stdout,
            stderr,
        }
    }
}
