//! Checks the workloads' histories on real three-node clusters: one without faults, and one whose
//! leader is killed.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use proofline_client::{Client, Link, Profile, RetryPolicy, read_key};
use proofline_cluster::{Binaries, Cluster, ORIGIN, Plan, TENANT, TRUST_DOMAIN, Tls};
use proofline_jepsen::{
    checks::{
        Bounds, CheckpointForger, FinalState, MutationResult, RecordedRun, judge, mutate_all,
        second_opinion, table,
    },
    history::{
        Action, Answer, Fault, FaultEvidence, History, Installed, Mark, Moment, NodeId, Recorder,
        RunHeader,
    },
    offline,
    workload::{self, WorkloadConfig, WorkloadShape, Workloads},
};
use proofline_proto::v1;
use proofline_verifier::Policy;
use tempfile::TempDir;

const SEED: u64 = 7;
const WORKLOAD_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A cluster with workloads, and where their history is.
struct RecordedCluster {
    cluster: Cluster,
    recorder: Recorder,
    workloads: Workloads,
    file: PathBuf,
    _root: TempDir,
}

impl RecordedCluster {
    async fn begin(scheduled: Vec<Fault>) -> Self {
        let root = tempfile::tempdir().unwrap();
        let plan = Plan::create(&root.path().join("cluster"), 3, Tls::Mutual).unwrap();
        plan.commit_every(500).unwrap();
        let cluster = Cluster::found(plan, Binaries::beside_current().unwrap())
            .await
            .unwrap();
        let file = root.path().join("history.jsonl");
        let header = RunHeader::now(SEED, ORIGIN, TENANT, nodes().to_vec(), scheduled, "a test");
        let recorder = Recorder::create(&file, header).unwrap();
        let config =
            WorkloadConfig::from_plan(&cluster.plan, SEED, "a-", WorkloadShape::USUAL).unwrap();
        let workloads = workload::start(config, recorder.clone()).await.unwrap();
        Self {
            cluster,
            recorder,
            workloads,
            file,
            _root: root,
        }
    }

    /// Kills the node that leads, starts it again after a while, and waits until it knows a leader.
    async fn kill_leader(&mut self) {
        let place = usize::try_from(self.leader().await - 1).unwrap();
        let node = nodes()[place];
        self.recorder.mark(Mark::Unstable).await;
        let fault = self
            .recorder
            .fault(Fault::KillLeader, &[node], "SIGKILL")
            .await;
        self.cluster.kill(place).unwrap();
        self.recorder.mark(Mark::Ended { node, code: None }).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.recorder.mark(Mark::Started { node }).await;
        self.cluster.start(place).unwrap();
        self.cluster.ready(place).await.unwrap();
        fault
            .end(
                Installed::Installed,
                FaultEvidence::from([("processes killed".to_owned(), 1)]),
            )
            .await;
        self.recorder.mark(Mark::Stable).await;
    }

    /// Waits until the history is long enough for every predicate to reach a result, with the
    /// cluster stable from now on.
    async fn await_enough_history(&self) {
        let (stable_since, deadline) = (
            self.recorder.now(),
            tokio::time::Instant::now() + WORKLOAD_TIMEOUT,
        );
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let file = self.file.clone();
            // Off this thread, which runs the workloads. A read fails if the last line is completed
            // meanwhile.
            let missing = match tokio::task::spawn_blocking(move || History::read(&file))
                .await
                .unwrap()
            {
                Ok(history) => missing_from(&history, stable_since).map(str::to_owned),
                Err(error) => Some(error.to_string()),
            };
            let Some(missing) = missing else { return };
            assert!(
                tokio::time::Instant::now() < deadline,
                "after {WORKLOAD_TIMEOUT:?}: {missing}"
            );
        }
    }

    /// Records what each node holds in memory.
    async fn measure(&self) {
        for (place, node) in nodes().into_iter().enumerate() {
            let statistics = std::fs::read_to_string(format!(
                "/proc/{}/statm",
                self.cluster.process_id(place).unwrap()
            ))
            .unwrap();
            let pages: u64 = statistics.split(' ').nth(1).unwrap().parse().unwrap();
            self.recorder
                .mark(Mark::Resident {
                    node,
                    bytes: pages * 4_096,
                })
                .await;
        }
    }

    async fn leader(&self) -> u64 {
        let profile = Profile::load(&self.cluster.plan.profile("admin")).unwrap();
        let client = Client::connect(&profile, RetryPolicy::default()).unwrap();
        let status = |link: Link| async move {
            link.control_api()
                .cluster_status(v1::ClusterStatusRequest {})
                .await
        };
        loop {
            let leader = client.call(status).await.unwrap().leader_id;
            if leader > 0 {
                return leader;
            }
        }
    }

    /// Ends the workloads, waits until the nodes agree, stops them, and reads what they left.
    async fn end(mut self) -> (RecordedRun, CheckpointForger) {
        self.workloads.stop().await;
        self.recorder.mark(Mark::Healed).await;
        let (plan, within) = (&self.cluster.plan, Duration::from_secs(20));
        let agreed = workload::await_agreement(
            &plan.profile("admin"),
            &nodes(),
            &nodes(),
            within,
            &self.recorder,
        )
        .await
        .unwrap();
        assert!(agreed.is_some(), "the nodes agree");
        workload::read_everything(&plan.profile("auditor"), &nodes(), within, &self.recorder)
            .await
            .unwrap();
        self.cluster.stop_all().await.unwrap();
        self.recorder.finish().await.unwrap();
        let plan = &self.cluster.plan;
        let finals = FinalState {
            nodes: plan
                .nodes
                .iter()
                .map(|node| offline::read_node(&plan.root.join(&node.name)).unwrap())
                .collect(),
            absent: Vec::new(),
            policies: vec![Policy::parse(&std::fs::read(plan.policy()).unwrap()).unwrap()],
        };
        let case = RecordedRun {
            history: History::read(&self.file).unwrap(),
            finals,
            bounds: Bounds::default(),
        };
        println!(
            "{} operations, {} entries",
            case.history.operations.len(),
            case.finals.nodes[0].log.len()
        );
        (case, forgery(plan))
    }
}

/// Returns what a history still lacks for the liveness and non-vacuity predicates, and for the
/// mutation that delays a revocation.
fn missing_from(history: &History, stable_since: Moment) -> Option<&'static str> {
    let bounds = Bounds::default();
    let (mut batches, mut first_stable, mut last_write) =
        (BTreeSet::new(), Moment::NEVER, Moment(0));
    let (mut first_revocation, mut has_read) = (Moment::NEVER, false);
    for operation in &history.operations {
        match (&operation.action, operation.answer()) {
            (Action::Append { batch, .. }, Some(_)) => {
                batches.insert(batch);
                last_write = last_write.max(operation.invoked);
                if operation.returned >= stable_since {
                    first_stable = first_stable.min(operation.returned);
                }
            }
            (Action::Revoke { .. }, Some(_)) => {
                first_revocation = first_revocation.min(operation.returned)
            }
            (_, Some(Answer::Entries(run))) => has_read |= run.count > 0,
            _ => {}
        }
    }
    let has_written_for = |since: Moment, milliseconds: u64| {
        since < last_write && last_write.ms_since(since) > milliseconds
    };
    let conditions = [
        (
            batches.len() >= bounds.acknowledged_min,
            "too few batches were acknowledged",
        ),
        (
            has_written_for(first_stable, bounds.available_ms),
            "the stable cluster has not accepted writes for long enough",
        ),
        (
            has_written_for(first_revocation, bounds.revoked_ms + 1_000),
            "no revocation was followed by enough writes",
        ),
        (has_read, "no entries were read"),
    ];
    conditions
        .into_iter()
        .find(|(is_met, _)| !is_met)
        .map(|(_, missing)| missing)
}

fn nodes() -> [NodeId; 3] {
    [1, 2, 3].map(NodeId)
}

/// The keys of a cluster, so that a mutated checkpoint can be validly signed.
fn forgery(plan: &Plan) -> CheckpointForger {
    let key =
        |name: &str| read_key(&plan.root.join("keys").join(format!("{name}.key.pem"))).unwrap();
    let nodes = plan
        .nodes
        .iter()
        .map(|node| (format!("{TRUST_DOMAIN}/{}", node.name), key(&node.name)));
    CheckpointForger::new(ORIGIN, key("log"), nodes.collect())
}

#[tokio::test]
async fn healthy_run_passes_and_its_mutations_fail() {
    let world = RecordedCluster::begin(Vec::new()).await;
    world.await_enough_history().await;
    let (case, forgery) = world.end().await;
    let report = judge(&case);
    assert!(report.passes(), "{report}");
    let opinion = second_opinion(&case);
    assert!(
        opinion.refuted.is_empty()
            && opinion.linearizable
                == WorkloadShape::USUAL.collectors + WorkloadShape::USUAL.streams,
        "{opinion:?}"
    );

    let mutated = mutate_all(&case, &forgery, SEED);
    let count = |wanted: fn(&MutationResult) -> bool| {
        mutated.iter().filter(|(_, became)| wanted(became)).count()
    };
    assert_eq!(
        count(|became| *became == MutationResult::Missed),
        0,
        "{}",
        table(&mutated)
    );
    assert!(
        count(|became| matches!(became, MutationResult::Caught(_))) > 40,
        "{}",
        table(&mutated)
    );
}

#[tokio::test]
async fn run_with_leader_kill_passes_every_check() {
    let mut world = RecordedCluster::begin(vec![Fault::KillLeader]).await;
    world.recorder.mark(Mark::Stable).await;
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(2)).await;
        world.kill_leader().await;
    }
    world.measure().await;
    world.await_enough_history().await;
    let (case, _) = world.end().await;
    let report = judge(&case);
    assert!(report.passes(), "{report}");
    assert!(second_opinion(&case).refuted.is_empty());
}
