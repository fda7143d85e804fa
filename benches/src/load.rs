//! The load generator: collectors over the public API, against a cluster that it starts and
//! removes.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use ed25519_dalek::SigningKey;
use futures::future::{Either, try_join_all};
pub(crate) use proofline_apply_bench::PACK;
use proofline_apply_bench::SERVER;
use proofline_client::{
    Client, LaneName, LaneSigner, Profile, RetryPolicy, Signatory, VolatileLane, generate_key,
    read_key, sign_command,
};
use proofline_cluster::{Binaries, Cluster, Plan, TENANT, Tls, spiffe};
use proofline_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    batches::{BatchGenerator, KeyDiversity},
    latency::{LatencySamples, Row},
    usage::MeasurementWindow,
};

const WARM_UP: Duration = Duration::from_secs(2);
/// Lanes of one collector.
const LANES: usize = 64;
/// Streams that a pipelined load uses at most.
const STREAMS_MAX: usize = 16;
/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) nodes: u64,
    pub(crate) batch: usize,
    pub(crate) in_flight: usize,
    pub(crate) tls: Tls,
    /// Whether the leader checks the events for secrets and addresses.
    pub(crate) privacy_check: bool,
    pub(crate) rules: RuleMode,
    pub(crate) commitments: CommitmentMode,
    pub(crate) breadth: KeyDiversity,
    /// Events a second that are offered; none: as many as are taken.
    pub(crate) offered: Option<u64>,
}

impl Scenario {
    pub(crate) const USUAL: Self = Self {
        nodes: 3,
        batch: 100,
        in_flight: 64,
        tls: Tls::Off,
        privacy_check: true,
        rules: RuleMode::None,
        commitments: CommitmentMode::AsShipped,
        breadth: KeyDiversity::Narrow,
        offered: None,
    };
}

/// Whether rules decide on what is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RuleMode {
    None,
    /// The shipped pack, of which most rules look at each event of the load, and none matches.
    Pack,
}

/// Whether the cluster commits to its map over all keys meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitmentMode {
    AsShipped,
    /// After so many milliseconds.
    Every(u64),
    None,
}

/// Milliseconds between two commitments where there should be none: longer than what is measured.
const NEVER_MS: u64 = 60_000;

/// The data directory and the duration of a measurement.
#[derive(Clone, Debug)]
pub(crate) struct BenchOptions {
    data: PathBuf,
    pub(crate) over: Duration,
}

impl BenchOptions {
    pub(crate) fn new(data: PathBuf, over: Duration) -> Result<Self> {
        std::fs::create_dir_all(&data)
            .with_context(|| format!("cannot create {}", data.display()))?;
        Ok(Self {
            data: data.canonicalize()?,
            over,
        })
    }

    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    pub(crate) fn span(&self) -> MeasurementWindow {
        let from = Instant::now() + WARM_UP;
        MeasurementWindow {
            from,
            to: from + self.over,
        }
    }

    /// Starts a fresh cluster.
    pub(crate) async fn cluster(&self, nodes: u64, tls: Tls) -> Result<RunningCluster> {
        self.cluster_with(nodes, tls, CommitmentMode::AsShipped)
            .await
    }

    async fn cluster_with(
        &self,
        nodes: u64,
        tls: Tls,
        commitments: CommitmentMode,
    ) -> Result<RunningCluster> {
        let settings = |plan: &Plan| match commitments {
            CommitmentMode::AsShipped => Ok(()),
            CommitmentMode::Every(milliseconds) => plan.commit_every(milliseconds),
            CommitmentMode::None => plan.commit_every(NEVER_MS),
        };
        self.cluster_of(Binaries::beside_current()?, nodes, tls, settings)
            .await
    }

    pub(crate) async fn cluster_of(
        &self,
        build: Binaries,
        nodes: u64,
        tls: Tls,
        settings: impl Fn(&Plan) -> Result<()>,
    ) -> Result<RunningCluster> {
        let directory = tempfile::tempdir_in(&self.data)?;
        let plan = Plan::create(&directory.path().join("cluster"), nodes, tls)?;
        settings(&plan)?;
        Ok(RunningCluster {
            cluster: Cluster::found(plan, build).await?,
            collectors: AtomicUsize::new(0),
            privacy_check: true,
            _directory: directory,
        })
    }

    pub(crate) async fn run(&self, scenario: Scenario) -> Result<Row> {
        let mut running = self
            .cluster_with(scenario.nodes, scenario.tls, scenario.commitments)
            .await?;
        running.privacy_check = scenario.privacy_check;
        let client = running.client("admin")?;
        if scenario.rules == RuleMode::Pack {
            running.activate(&client, PACK).await?;
        }
        let mut row = self.load(&running, scenario).await?;
        if scenario.tls == Tls::Mutual {
            "mutual TLS".clone_into(&mut row.note);
        }
        if scenario.rules == RuleMode::Pack {
            "rules".clone_into(&mut row.note);
        }
        if scenario.breadth == KeyDiversity::Wide {
            row.note.push_str(if row.note.is_empty() {
                "wide"
            } else {
                ", wide"
            });
        }
        if scenario.commitments == CommitmentMode::None {
            row.note.push_str(if row.note.is_empty() {
                "no commitments"
            } else {
                ", no commitments"
            });
        } else if scenario.nodes > 1 {
            let (behind, caught_up) = running.catch_up(&client).await?;
            eprintln!(
                "state commitments: {behind} entries behind at the end, caught up {:.1} s later",
                caught_up.as_secs_f64()
            );
        }
        Ok(row)
    }

    /// Puts the load of a scenario on a cluster that is set up.
    pub(crate) async fn load(&self, running: &RunningCluster, scenario: Scenario) -> Result<Row> {
        let client = running.client("admin")?;
        let lanes_needed = if scenario.batch == 1 {
            scenario.in_flight
        } else {
            scenario.in_flight.min(STREAMS_MAX)
        };
        let lanes = running.lanes(&client, lanes_needed).await?;
        let window = if scenario.offered.is_some() {
            1
        } else {
            scenario.in_flight / lanes.len()
        };
        let every = scenario.offered.map(|offered| {
            Duration::from_secs((scenario.batch * lanes.len()) as u64)
                .div_f64(offered.max(1) as f64)
        });
        let count = lanes.len();
        let signing = lanes
            .into_iter()
            .enumerate()
            .map(|(number, (client, lane))| {
                let batches =
                    BatchGenerator::new(lane, number, count, scenario.batch, scenario.breadth);
                tokio::task::spawn_blocking(move || Ok((client, batches.sign_ahead(count)?)))
            });
        let signed: Vec<(Client, BatchGenerator)> = try_join_all(signing)
            .await?
            .into_iter()
            .collect::<Result<_>>()?;
        let span = self.span();
        let loads: Vec<_> = signed
            .into_iter()
            .map(|(client, batches)| {
                let load = LaneLoad {
                    client,
                    batches,
                    batch: scenario.batch,
                    window,
                    every,
                    span,
                };
                tokio::spawn(if scenario.batch == 1 {
                    Either::Left(load.unary())
                } else {
                    Either::Right(load.stream())
                })
            })
            .collect();
        let used = span.processor_time(&running.processes()).await?;
        let mut total = LatencySamples::new();
        for load in loads {
            total.merge(&load.await??);
        }
        Ok(Row {
            processor_us: total.micros_each(used),
            ..total.row(
                scenario.nodes,
                scenario.batch,
                scenario.in_flight,
                self.over,
            )
        })
    }
}

/// A cluster and its directory. Both are removed on drop.
pub(crate) struct RunningCluster {
    pub(crate) cluster: Cluster,
    /// Registered so far.
    collectors: AtomicUsize,
    privacy_check: bool,
    _directory: tempfile::TempDir,
}

impl RunningCluster {
    pub(crate) fn processes(&self) -> Vec<u32> {
        (0..self.cluster.plan.nodes.len())
            .filter_map(|place| self.cluster.process_id(place))
            .collect()
    }

    /// Stops all nodes, and starts those of another build on their directories.
    pub(crate) async fn restart_as(&mut self, build: &Binaries) -> Result<()> {
        let program = build.path("proofline-node");
        self.cluster.stop_all().await?;
        for place in 0..self.cluster.plan.nodes.len() {
            self.cluster.start_program(
                place,
                program
                    .to_str()
                    .context("the path of the build is not UTF-8")?,
                &[],
            )?;
        }
        self.cluster.start_all().await
    }

    /// Connects as an identity, to the leader: a collector that was told where it is.
    pub(crate) fn client(&self, identity: &str) -> Result<Client> {
        Ok(Client::connect(
            &Profile::load(&self.cluster.plan.profile(identity))?,
            RetryPolicy::default(),
        )?)
    }

    pub(crate) async fn leader(&self) -> Result<usize> {
        let status = self
            .client("admin")?
            .control_api()
            .cluster_status(v1::ClusterStatusRequest {})
            .await?
            .into_inner();
        self.cluster
            .plan
            .nodes
            .iter()
            .position(|node| node.node_id == status.leader_id)
            .context("no leader")
    }

    async fn at_leader(&self, identity: &str) -> Result<Client> {
        self.client(identity)?
            .pinned(self.leader().await?)
            .context("the leader is not in the profile")
    }

    /// Puts the leader first in the profile of an identity, so that it is asked as
    /// [`Self::at_leader`] asks it. Returns its address.
    pub(crate) async fn ask_leader_first(&self, identity: &str) -> Result<SocketAddr> {
        let (path, nodes) = (
            self.cluster.plan.profile(identity),
            &self.cluster.plan.nodes,
        );
        let leader = nodes.get(self.leader().await?).context("no leader")?.client;
        let first = nodes.first().context("no nodes")?.client.to_string();

        let profile = std::fs::read_to_string(&path)?
            .replace(&leader.to_string(), "?")
            .replace(&first, &leader.to_string())
            .replace('?', &first);
        std::fs::write(&path, profile)?;
        Ok(leader)
    }

    /// Registers as many collectors as `count` lanes need and opens the lanes, each collector on a
    /// connection of its own.
    pub(crate) async fn lanes(
        &self,
        admin: &Client,
        count: usize,
    ) -> Result<Vec<(Client, VolatileLane)>> {
        let mut lanes = Vec::with_capacity(count);
        for _ in 0..count.div_ceil(LANES) {
            let name = format!("bench-{}", self.collectors.fetch_add(1, Ordering::Relaxed));
            let key = Arc::new(self.register(admin, &name).await?);
            let client = self.at_leader(&name).await?;
            for lane in 0..LANES.min(count - lanes.len()) {
                let lane = LaneName {
                    collector_id: name.clone(),
                    lane: u32::try_from(lane)?,
                    origin: proofline_cluster::ORIGIN.to_owned(),
                };
                lanes.push((
                    client.clone(),
                    VolatileLane::open(&client, LaneSigner::new(lane, Arc::clone(&key))).await?,
                ));
            }
        }
        Ok(lanes)
    }

    /// Tells how far the newest commitment is behind the log now, and how long it takes to reach
    /// it.
    pub(crate) async fn catch_up(&self, admin: &Client) -> Result<(u64, Duration)> {
        let began = Instant::now();
        let mut target = None;
        loop {
            let status = admin
                .control_api()
                .cluster_status(v1::ClusterStatusRequest {})
                .await?
                .into_inner();
            let nodes = || status.nodes.iter().filter(|node| node.error.is_empty());
            let size = nodes().map(|node| node.tree_size).max().unwrap_or_default();
            let committed = nodes()
                .map(|node| node.commitment_size)
                .min()
                .unwrap_or_default();
            let (at, behind) = *target.get_or_insert((size, size.saturating_sub(committed)));
            // What follows the load are commitments and publications, which carry no keys.
            if committed + 64 >= at || began.elapsed() > Duration::from_secs(120) {
                return Ok((behind, began.elapsed()));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Puts rules in force, and registers the server that the load's events name.
    pub(crate) async fn activate(&self, admin: &Client, rules: &str) -> Result<()> {
        let server = v1::RegisterServer {
            tenant_id: TENANT.to_owned(),
            server_id: SERVER.to_owned(),
            approved: true,
            ..Default::default()
        };
        self.govern(
            admin,
            &["alice"],
            v1::command::Action::RegisterServer(server),
        )
        .await?;
        let activation = v1::ActivateRules {
            bundle: None,
            // No benchmark confirms a call, and the first releases do not know the annotation.
            rules: rules.replace(r#"@approver("initiator")"#, ""),
            engine: proofline_ledger::ENGINE.to_owned(),
            simulation_digest: vec![0; 32],
            denies_everything: false,
            reason: "a measurement".to_owned(),
        };
        self.govern(
            admin,
            &["alice", "bob"],
            v1::command::Action::ActivateRules(activation),
        )
        .await
    }

    pub(crate) async fn govern(
        &self,
        admin: &Client,
        operators: &[&str],
        action: v1::command::Action,
    ) -> Result<()> {
        let signer = |name: &&str| -> Result<Signatory> {
            Ok(Signatory {
                operator_id: (*name).to_owned(),
                key: read_key(&self.cluster.plan.operator_key(name))?,
            })
        };
        let signers = operators.iter().map(signer).collect::<Result<Vec<_>>>()?;
        let expires = SystemTime::now() + Duration::from_secs(60);
        admin
            .submit(sign_command(
                proofline_cluster::ORIGIN,
                action,
                expires,
                &signers,
            )?)
            .await?;
        Ok(())
    }

    pub(crate) async fn register(&self, admin: &Client, name: &str) -> Result<SigningKey> {
        self.cluster.plan.add_client(name)?;
        let key = generate_key()?;
        let action = v1::command::Action::RegisterCollector(v1::RegisterCollector {
            collector_id: name.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(name),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            events_per_hour: u64::MAX / 2,
            sessions_per_hour: u64::MAX / 2,
            payload_bytes_per_hour: u64::MAX / 2,
            no_history: false,
        });
        self.govern(admin, &["alice"], action).await?;

        if !self.privacy_check {
            let action = v1::command::Action::SetPrivacyCheck(v1::SetPrivacyCheck {
                tenant_id: TENANT.to_owned(),
                collector_id: name.to_owned(),
                enabled: false,
                reason: "a benchmark".to_owned(),
            });
            self.govern(admin, &["alice"], action).await?;
        }
        Ok(key)
    }
}

/// One lane under load.
struct LaneLoad {
    client: Client,
    batches: BatchGenerator,
    batch: usize,
    window: usize,
    /// Between two batches, when they are not to come as fast as they are taken.
    every: Option<Duration>,
    span: MeasurementWindow,
}

impl LaneLoad {
    /// One batch at a time; the next is sent when the last is acknowledged.
    async fn unary(mut self) -> Result<LatencySamples> {
        let (mut tally, mut ingest) = (LatencySamples::new(), self.client.ingest_api());
        loop {
            let batch = self.batches.next()?;
            let sent = Instant::now();
            let receipt = ingest
                .append(v1::AppendRequest { batch: Some(batch) })
                .await?
                .into_inner();
            ensure!(
                receipt.events.iter().all(is_allowed),
                "an event was not allowed"
            );
            let now = Instant::now();
            if now >= self.span.to {
                return Ok(tally);
            }
            if now >= self.span.from {
                tally.add(now - sent, self.batch as u64);
            }
        }
    }

    /// As many batches on their way as the window holds.
    async fn stream(mut self) -> Result<LatencySamples> {
        let mut tally = LatencySamples::new();
        let (sender, requests) = mpsc::channel(self.window.max(1));
        let mut receipts = self
            .client
            .ingest_api()
            .append_stream(ReceiverStream::new(requests))
            .await?
            .into_inner();
        let mut under_way = VecDeque::new();
        let mut beats = self.every.map(tokio::time::interval);
        loop {
            while under_way.len() < self.window {
                if let Some(beats) = &mut beats {
                    beats.tick().await;
                }
                let batch = self.batches.next()?;
                under_way.push_back(Instant::now());
                // If the stream has ended, its answers say why.
                drop(sender.send(v1::AppendRequest { batch: Some(batch) }).await);
            }
            let receipt = receipts.message().await?.context("the stream ended")?;
            ensure!(
                receipt.events.iter().all(is_allowed),
                "an event was not allowed"
            );
            let sent = under_way.pop_front().context("a receipt too many")?;
            let now = Instant::now();
            if now >= self.span.to {
                return Ok(tally);
            }
            if now >= self.span.from {
                tally.add(now - sent, self.batch as u64);
            }
        }
    }
}

/// A load that is denied would measure something else.
fn is_allowed(event: &v1::EventReceipt) -> bool {
    event.rejection == 0 && event.verdict() == v1::Verdict::Allow
}
