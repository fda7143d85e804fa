//! One node can accept connections but cannot open any. The leader is restarted, and within three
//! seconds the cluster accepts writes again.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use proofline_client::{Client, Profile, RetryPolicy, Signatory, read_key, sign_command};
use proofline_cluster::{Binaries, Cluster, ORIGIN, Plan, PlannedNode, Tls, http, spiffe};
use proofline_jepsen::network::{ConnectionPolicy, LinkConditions, Port};
use proofline_proto::v1::{self, command::Action};

use crate::{
    alone,
    network::{TestNetwork, link},
};

/// Three seconds for an election, and two for a client that first asks a node which does not lead,
/// while other tests run.
const WRITES_WITHIN: Duration = Duration::from_secs(5);
/// Restarts of the leader, unless the environment asks for more.
const RESTARTS: usize = 5;
const MORE: &str = "PROOFLINE_RESTARTS";
const PEER_PORT: u16 = 7500;

/// Why the last node cannot call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// It cannot resolve the names of the others.
    Names,
    /// Its certificate is good for servers only.
    Certificate,
    /// The packets that open its connections are lost.
    Packets,
}

struct ElectionCluster<'a> {
    cluster: Cluster,
    /// Names of all nodes, and of the last one alone.
    hosts: [PathBuf; 2],
    cause: Cause,
    net: &'a TestNetwork,
    client: Client,
    grants: u64,
}

impl<'a> ElectionCluster<'a> {
    /// Founds three nodes, the first with the id `first`, and lets the last one be unable to call.
    async fn found(root: &Path, net: &'a TestNetwork, first: u64, cause: Cause) -> Self {
        let planned = |node_index: usize| {
            let (node_id, at) = (first + node_index as u64, |port| {
                (Port(node_index).address(), port).into()
            });
            PlannedNode {
                node_id,
                name: format!("node-{node_id}"),
                peer: at(PEER_PORT),
                client: at(7443),
                tiles: at(7480),
            }
        };
        let plan = Plan::create_at(
            &root.join("cluster"),
            (0..3).map(planned).collect(),
            Tls::Mutual,
        )
        .unwrap();
        let named = |node: &PlannedNode| format!("{} {}.test\n", node.peer.ip(), node.name);
        let all: String = plan.nodes.iter().map(named).collect();
        let hosts = [("all", all), ("own", named(&plan.nodes[2]))].map(|(name, text)| {
            std::fs::write(root.join(name), format!("127.0.0.1 localhost\n{text}")).unwrap();
            root.join(name)
        });
        for config in plan.nodes.iter().map(|node| plan.config(node)) {
            let mut text = std::fs::read_to_string(&config).unwrap();
            for node in &plan.nodes {
                text = text.replace(
                    &format!("peer_address = \"{}\"", node.peer),
                    &format!("peer_address = \"{}.test:{PEER_PORT}\"", node.name),
                );
            }
            std::fs::write(config, text).unwrap();
        }
        if cause == Cause::Certificate {
            let name = &plan.nodes[2].name;
            let issued = plan
                .peer_authority()
                .unwrap()
                .issue_without_client_use(&spiffe(&format!("node/{name}")))
                .unwrap();
            issued
                .write(&plan.root.join("tls"), &format!("{name}-peer"))
                .unwrap();
        }
        if cause == Cause::Packets {
            let conditions = LinkConditions {
                calls: ConnectionPolicy::NotOpened,
                ..LinkConditions::default()
            };
            net.control
                .set(&[link(2, 0), link(2, 1)], conditions)
                .unwrap();
        }
        let retry = RetryPolicy {
            within: Duration::from_secs(20),
            attempt: Duration::from_secs(1),
        };
        let client =
            Client::connect(&Profile::load(&plan.profile("admin")).unwrap(), retry).unwrap();
        let cluster = Cluster::new(plan, Binaries::beside_current().unwrap());
        let mut world = Self {
            cluster,
            hosts,
            cause,
            net,
            client,
            grants: 0,
        };
        for node_index in 0..3 {
            world
                .cluster
                .initialise(
                    &world.cluster.plan.nodes[node_index].clone(),
                    &["--bootstrap"],
                )
                .unwrap();
            world.start(node_index);
        }

        // The last node votes, but is never ready: it cannot ask the leader to confirm a majority.
        for node_index in 0..2 {
            world.cluster.ready(node_index).await.unwrap();
        }
        world
    }

    /// Starts a node in its own network, with its own idea of who is called what.
    fn start(&mut self, node_index: usize) {
        let hosts = &self.hosts[usize::from(self.cause == Cause::Names && node_index == 2)];
        let script = format!("mount --bind {} /etc/hosts && exec \"$@\"", hosts.display());
        let cluster = &mut self.cluster;
        let started = self.net.namespaces[node_index].inside(|| {
            cluster.start_by(
                node_index,
                &["unshare", "--mount", "sh", "-c", &script, "sh"],
            )
        });
        started.unwrap().unwrap();
    }

    /// Has a command committed.
    async fn write(&mut self) {
        self.grants += 1;
        let grant = v1::RoleGrant {
            spiffe_id: spiffe(&format!("n{}", self.grants)),
            role: v1::Role::Auditor.into(),
            tenant_id: "t".to_owned(),
        };
        let alice = Signatory {
            operator_id: "alice".to_owned(),
            key: read_key(&self.cluster.plan.operator_key("alice")).unwrap(),
        };
        let action = Action::GrantRole(v1::GrantRole { grant: Some(grant) });
        let command = sign_command(
            ORIGIN,
            action,
            SystemTime::now() + Duration::from_secs(60),
            &[alice],
        )
        .unwrap();
        self.client.submit(command).await.unwrap();
    }

    async fn status(&self) -> v1::ClusterStatusResponse {
        self.client
            .call(|link| async move {
                link.control_api()
                    .cluster_status(v1::ClusterStatusRequest {})
                    .await
            })
            .await
            .unwrap()
    }

    /// Waits until a node that is sound says who cannot call it, and returns the reason.
    async fn told(&self) -> String {
        let deaf = self.cluster.plan.nodes[2].node_id;
        let until = Instant::now() + Duration::from_secs(20);
        loop {
            let status = self.status().await;
            let told = status
                .nodes
                .iter()
                .find(|node| node.node_id == deaf)
                .and_then(|node| node.unreached.first());
            match told {
                Some(told) => return told.reason.clone(),
                None => assert!(Instant::now() < until, "{status:?}"),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

fn restart_the_leader(first: u64, cause: Cause) {
    let _alone = alone();
    let (root, net) = (tempfile::tempdir().unwrap(), TestNetwork::with_places(4));
    let restarts = std::env::var(MORE)
        .ok()
        .and_then(|number| number.parse().ok())
        .unwrap_or(RESTARTS);
    let ended = net.namespaces[3].inside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut world = ElectionCluster::found(root.path(), &net, first, cause).await;
            world.write().await;
            let mut longest = Duration::ZERO;
            for _ in 0..restarts {
                let leader = world.status().await.leader_id;
                let node_index = world
                    .cluster
                    .plan
                    .nodes
                    .iter()
                    .position(|node| node.node_id == leader)
                    .unwrap();
                let began = Instant::now();
                world.cluster.stop(node_index).await.unwrap();
                world.start(node_index);
                world.write().await;
                longest = longest.max(began.elapsed());
                world.cluster.ready(node_index).await.unwrap();
            }
            eprintln!(
                "{cause:?} with {first} first: writes again after {} ms at most, in {restarts} \
                 restarts",
                longest.as_millis()
            );
            assert!(longest < WRITES_WITHIN, "{longest:?}");
            let reason = world.told().await;
            assert!(!reason.is_empty());
            let node = world.cluster.plan.nodes[0].clone();
            let metrics = String::from_utf8(
                http::get(&world.cluster.plan, &node, "/metrics")
                    .await
                    .unwrap()
                    .body,
            )
            .unwrap();
            assert!(metrics.contains("proofline_ready 1"), "{metrics}");
            world.cluster.stop_all().await.unwrap();
        });
    });
    ended.unwrap();
}

#[test]
#[ignore = "needs root"]
fn node_without_dns_does_not_block_elections() {
    restart_the_leader(1, Cause::Names);
    restart_the_leader(2, Cause::Names);
}

#[test]
#[ignore = "needs root"]
fn server_only_cert_does_not_block_elections() {
    restart_the_leader(1, Cause::Certificate);
    restart_the_leader(2, Cause::Certificate);
}

#[test]
#[ignore = "needs root"]
fn failing_connects_do_not_block_elections() {
    restart_the_leader(1, Cause::Packets);
    restart_the_leader(2, Cause::Packets);
}
