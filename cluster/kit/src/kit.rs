//! The node of a test, its clock, and its publication of checkpoints.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::{Plan, PlannedRelay, RelaySettings, Tls};
use proofline_node::{
    config::{Config, ConfigSource},
    schedule::{Schedule, Trigger},
    server::{self, InitMode},
};
use proofline_proto::{clock::TestClock, v1};
use tempfile::TempDir;

use crate::{
    log,
    relay::Relay,
    service::{Service, block_on, outside_runtime},
    wait::{POLL_INTERVAL, TIMEOUT},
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
    #[must_use]
    pub fn start() -> Self {
        Self::prepared_by(|plan| drop(server::initialise(&node_config(plan), InitMode::Bootstrap).unwrap()))
    }

    /// Continues a development cluster of one node. The archive has its keys, genesis, policy and data, and it gets new certificates.
    #[must_use]
    pub fn open(archive: &Path) -> Self {
        Self::prepared_by(|plan| {
            let mut tar = Command::new("tar");
            tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).arg("--directory").arg(&plan.root);
            assert!(tar.status().unwrap().success(), "cannot unpack {}", archive.display());
        })
    }

    fn prepared_by(prepare: impl FnOnce(&Plan)) -> Self {
        let clock = TestClock::default();
        clock.enter();

        let directory = tempfile::tempdir().unwrap();
        let plan = Plan::create(directory.path(), 1, Tls::Mutual).unwrap();
        prepare(&plan);

        let mut kit = Self { node: None, plan, clock, _directory: directory };
        kit.start_node();
        kit
    }

    /// Returns its files: keys, profiles and the trust policy.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns a path in its directory, which is removed with it.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        self.plan.root.join(name).display().to_string()
    }

    /// Writes a file in its directory, and returns the path.
    pub fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    /// Moves the clock of the node, its relays and the command line ahead.
    ///
    /// Timeouts of requests, the periods of background tasks, and the TLS handshake stay on the system's clock.
    pub fn advance(&self, by: Duration) {
        self.clock.advance(by);
    }

    /// Publishes a checkpoint and a state commitment over every entry so far. Until then no reader sees those entries.
    pub fn publish(&self) {
        let node = self.node.as_ref().expect("the node is stopped");
        assert!(node.publish(), "the node has ended");
    }

    /// Publishes, and continues to while a function runs that may wait for a checkpoint over its own entries.
    pub fn while_publishing<T: Send>(&self, run: impl FnOnce() -> T + Send) -> T {
        let Some(node) = &self.node else { return outside_runtime(run) };
        self.publish();

        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) && node.publish() {
                    thread::sleep(POLL_INTERVAL);
                }
            });

            let _also_on_panic = SetOnDrop(&is_over);
            outside_runtime(run)
        })
    }

    /// Drops the node's tasks wherever they are. Unlike after `kill -9`, destructors close its databases.
    pub fn stop_node(&mut self) {
        self.node.take().expect("the node is stopped").service.stop().unwrap();
    }

    /// Starts the node from its directory, and publishes.
    pub fn start_node(&mut self) {
        assert!(self.node.is_none(), "the node is running");
        let config = node_config(&self.plan);
        let (schedule, publisher) = Schedule::on_request();
        let service = Service::start(|runtime, stop| Ok(server::run_in_test(config, runtime, schedule, &stop)?));

        let mut node = Node { service, publisher };
        if !node.publish() {
            panic!("the node has ended: {:?}", node.service.stop());
        }
        self.node = Some(node);
    }

    /// Connects as an identity of the plan, such as `admin` or `auditor`. Call it within a runtime.
    #[must_use]
    pub fn client(&self, identity: &str) -> Client {
        Client::connect(&Profile::load(&self.plan.profile(identity)).unwrap(), RetryPolicy::default()).unwrap()
    }

    /// Registers a relay and writes its configuration, which a test may edit before it starts the relay.
    #[must_use]
    pub fn plan_relay(&self, settings: RelaySettings<'_>) -> PlannedRelay {
        self.while_publishing(|| block_on(async || PlannedRelay::add(&self.plan, settings).await.unwrap()))
    }

    /// Registers a relay and starts it.
    #[must_use]
    pub fn add_relay(&self, settings: RelaySettings<'_>) -> Relay {
        Relay::start(self.plan_relay(settings))
    }

    /// Publishes, and returns the entries of all logs. Fails if the ledger has rejected an event.
    #[must_use]
    pub fn entries(&self) -> Vec<v1::EntryCore> {
        self.while_publishing(|| block_on(async || log::entries(self.client("auditor")).await))
    }

    /// Returns the events among [`Self::entries`].
    #[must_use]
    pub fn events(&self) -> Vec<v1::Event> {
        log::events(&self.entries())
    }
}

impl Node {
    /// Returns `false` if the node has ended.
    fn publish(&self) -> bool {
        block_on(async || tokio::time::timeout(TIMEOUT, self.publisher.run()).await.expect("the node publishes"))
    }
}

fn node_config(plan: &Plan) -> Config {
    let config = plan.config(&plan.nodes[0]);
    Config::load(&ConfigSource { config, data_dir: None, outlet_keys: None, insecure_loopback: false }).unwrap()
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
