//! The node of a test, its clock, and its publication of checkpoints.

use std::{path::Path, process::Command, time::Duration};

use proofline::CapturedOutput;
use proofline_cluster::{Plan, PlannedNode, PlannedRelay, RelaySettings, Tls};
use proofline_node::{
    config::{Config, ConfigSource},
    schedule::{Schedule, Trigger},
    server::{self, InitMode},
};
use proofline_proto::{
    test_limits::{SmallLimits, enter_small_limits},
    v1,
};
use proofline_util::clock::TestClock;
use tempfile::TempDir;

use crate::{
    api::Api as _,
    command_line::{CommandLine as _, REGISTRARS, expect},
    fixture::Fixture,
    log,
    publisher::{PublishGuard, publish},
    relay::Relay,
    service::{Service, block_on, outside_runtime},
};

/// A ledger of one node, with the operators and identities of a development cluster.
///
/// Use it on the thread that started it, which has its clock.
#[derive(Debug)]
pub struct Kit {
    node: Option<Node>,
    plan: Plan,
    clock: TestClock,
    _directory: TempDir,
}

#[derive(Debug)]
struct Node {
    service: Service,
    publisher: Trigger,
}

impl Kit {
    /// Founds a ledger, and publishes its first checkpoint.
    pub fn start() -> Self {
        Self::prepared(Tls::Mutual, |_| ())
    }

    /// Like [`Self::start`], for a ledger that begins under an earlier apply version.
    pub fn with_apply_version(version: u32) -> Self {
        Self::prepared(Tls::Mutual, |plan| plan.begin_under(version).unwrap())
    }

    /// Like [`Self::start`], with small limits for everything that runs within this test. The built
    /// programs keep the shipped ones, so they cannot replay this ledger.
    pub fn with_limits(limits: SmallLimits) -> Self {
        Self::prepared(Tls::Mutual, |_| enter_small_limits(limits))
    }

    /// Like [`Self::with_limits`], under an apply version.
    pub fn with_version_and_limits(version: u32, limits: SmallLimits) -> Self {
        Self::prepared(Tls::Mutual, |plan| {
            plan.begin_under(version).unwrap();
            enter_small_limits(limits);
        })
    }

    /// Like [`Self::start`], for a test that speaks to the node without TLS.
    pub fn without_tls() -> Self {
        Self::prepared(Tls::Off, |_| ())
    }

    fn prepared(tls: Tls, prepare: impl FnOnce(&Plan)) -> Self {
        Self::with_files(tls, Duration::ZERO, |plan| {
            prepare(plan);
            server::initialise(&node_config(plan), InitMode::Bootstrap).unwrap();
        })
    }

    /// Continues a development cluster of one node. The archive has its keys, genesis, policy and
    /// data, and it gets new certificates.
    pub fn open(archive: &Path) -> Self {
        Self::open_ahead(archive, Duration::ZERO)
    }

    /// Like [`Self::open`], with a clock that is ahead from the start.
    pub fn open_ahead(archive: &Path, ahead: Duration) -> Self {
        Self::with_files(Tls::Mutual, ahead, |plan| {
            let mut tar = Command::new("tar");
            tar.args(["--extract", "--no-same-owner", "--touch", "--file"])
                .arg(archive)
                .arg("--directory")
                .arg(&plan.root);
            assert!(
                tar.status().unwrap().success(),
                "cannot unpack {}",
                archive.display()
            );
        })
    }

    fn with_files(tls: Tls, ahead: Duration, write: impl FnOnce(&Plan)) -> Self {
        let clock = TestClock::default();
        clock.enter();
        enter_small_limits(&[]);

        let directory = tempfile::tempdir().unwrap();
        let plan = Plan::create(directory.path(), 1, tls).unwrap();
        write(&plan);
        clock.advance(ahead);

        let mut kit = Self {
            node: None,
            plan,
            clock,
            _directory: directory,
        };
        kit.start_node();
        kit
    }

    /// Moves the clock of the node, its relays and the command line ahead.
    ///
    /// Timeouts of requests, the periods of background tasks, and the TLS handshake stay on the
    /// system's clock.
    pub fn advance(&self, by: Duration) {
        self.clock.advance(by);
    }

    /// Restarts the node with a clock that is further ahead, by a time that it has not seen pass.
    pub fn restart_ahead(&mut self, by: Duration) {
        self.stop_node();
        self.clock.advance(by);
        self.start_node();
    }

    /// Restarts the node with a clock that is less far ahead.
    pub fn restart_back(&mut self, by: Duration) {
        self.stop_node();
        self.clock.rewind(by);
        self.start_node();
    }

    /// Publishes a checkpoint and a state commitment over every entry so far. Until then no reader
    /// sees those entries.
    pub fn publish(&self) {
        let node = self.node.as_ref().expect("the node is stopped");
        assert!(publish(&node.publisher), "the node has ended");
    }

    /// Runs `proofline` within this process, with the profile of an identity.
    pub fn proofline_as(&self, identity: &str, arguments: &[&str]) -> CapturedOutput {
        let profile = self.plan.profile(identity).display().to_string();
        let line = [&["proofline", "--profile", &profile], arguments].concat();
        self.while_publishing(|| proofline::capture(&line))
    }

    fn while_publishing<T: Send>(&self, run: impl FnOnce() -> T + Send) -> T {
        let _publishing = self.keep_publishing();
        outside_runtime(run)
    }

    /// Drops the node's tasks wherever they are. Unlike after `kill -9`, destructors close its
    /// databases.
    pub fn stop_node(&mut self) {
        self.node
            .take()
            .expect("the node is stopped")
            .service
            .stop()
            .unwrap();
    }

    /// Starts the node from its directory, and publishes.
    pub fn start_node(&mut self) {
        assert!(self.node.is_none(), "the node is running");
        let config = node_config(&self.plan);
        let (schedule, publisher) = Schedule::on_request();
        let service = Service::start(|runtime, stop| {
            Ok(server::run_in_test(config, runtime, schedule, &stop)?)
        });

        let mut node = Node { service, publisher };
        if !publish(&node.publisher) {
            panic!("the node has ended: {:?}", node.service.stop());
        }
        self.node = Some(node);
    }

    /// Replaces the node with a new one at its addresses, which begins a successor from the directory
    /// `backup`. The trust policy is not renewed, and the recovery is not confirmed.
    pub fn restore(&mut self) {
        self.stop_node();
        let node_id = self.plan.nodes.len() as u64 + 1;
        let name = format!("node-{node_id}");
        let node = PlannedNode {
            node_id,
            name: name.clone(),
            ..self.plan.nodes[0].clone()
        };
        self.plan.add_node_at(&node).unwrap();

        let files = format!("--config {name}.toml");
        let plan = format!("plan {files} --backup backup --reason flood --out {name}-plan");
        expect(&self.recover(&plan), 0, "");
        let sign = format!("cluster logs sign {name}-plan/order --yes {REGISTRARS}");
        expect(&self.typed("admin", &sign), 0, "");

        self.plan.new_peer_root(&node).unwrap();
        let begin = format!("begin {files} --plan {name}-plan");
        expect(&self.recover(&begin), 0, "");
        self.start_node();
    }

    /// Registers a relay and writes its configuration, which a test may edit before it starts the
    /// relay.
    pub fn plan_relay(&self, settings: RelaySettings<'_>) -> PlannedRelay {
        self.while_publishing(|| {
            block_on(async || PlannedRelay::add(&self.plan, settings).await.unwrap())
        })
    }

    /// Registers a relay and starts it.
    pub fn add_relay(&self, settings: RelaySettings<'_>) -> Relay {
        Relay::start(self.plan_relay(settings))
    }

    /// Publishes, and returns the entries of all logs. Fails if the ledger has rejected an event.
    pub fn entries(&self) -> Vec<v1::EntryCore> {
        self.while_publishing(|| block_on(async || log::entries(self.client("auditor")).await))
    }

    /// Returns the events among [`Self::entries`].
    pub fn events(&self) -> Vec<v1::Event> {
        log::events(&self.entries())
    }
}

impl Fixture for Kit {
    fn plan(&self) -> &Plan {
        &self.plan
    }

    fn keep_publishing(&self) -> PublishGuard {
        let Some(node) = &self.node else {
            return PublishGuard::default();
        };
        self.publish();
        PublishGuard::start(node.publisher.clone())
    }

    fn proofline(&self, arguments: &[&str]) -> CapturedOutput {
        self.proofline_as("admin", arguments)
    }
}

fn node_config(plan: &Plan) -> Config {
    let config = plan.config(plan.nodes.last().unwrap());
    Config::load(&ConfigSource {
        config,
        data_dir: None,
        outlet_keys: None,
        insecure_loopback: plan.tls == Tls::Off,
    })
    .unwrap()
}
