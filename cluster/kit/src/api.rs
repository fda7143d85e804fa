//! Calls the nodes of a ledger over gRPC and HTTP, as any identity of its plan.

use std::{fs, path::PathBuf};

use ed25519_dalek::SigningKey;
use proofline_client::{Client, Profile, RetryPolicy, Signatory, generate_key, read_key};
use proofline_cluster::{ORIGIN, Plan, PlannedNode, TENANT, Tls, http, spiffe};
use proofline_proto::{
    logs::note_size,
    v1::{
        self, audit_client::AuditClient, command::Action, control_client::ControlClient,
        ingest_client::IngestClient, payloads_client::PayloadsClient,
    },
};
use proofline_util::clock;
use prost::Message as _;
use tonic::{
    Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

use crate::{
    collector::Collector,
    fixture::Fixture,
    inputs::{event, random_id},
    status::{definite, metadata, reason},
    wait::{TIMEOUT, eventually},
};

/// How long a signed command is valid: longer than a test repeats it.
const COMMAND_TTL_NS: u64 = 120_000_000_000;

/// The interfaces of a [`Fixture`].
#[allow(async_fn_in_trait)]
pub trait Api: Fixture {
    /// Connects the client library to all nodes. Call it within a runtime.
    fn client(&self, identity: &str) -> Client {
        Client::connect(
            &Profile::load(&self.plan().profile(identity)).unwrap(),
            RetryPolicy::default(),
        )
        .unwrap()
    }

    /// Returns a new connection to one node.
    fn channel(&self, place: usize, identity: &str) -> Channel {
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        let profile = self.plan().profile(identity);
        channel(
            self.plan(),
            self.node(place),
            Some((
                read(profile.with_extension("pem")),
                read(profile.with_extension("key.pem")),
            )),
        )
    }

    fn control(&self, place: usize, identity: &str) -> ControlClient<Channel> {
        ControlClient::new(self.channel(place, identity))
    }

    fn audit(&self, place: usize, identity: &str) -> AuditClient<Channel> {
        AuditClient::new(self.channel(place, identity))
    }

    fn ingest(&self, place: usize, identity: &str) -> IngestClient<Channel> {
        IngestClient::new(self.channel(place, identity)).max_encoding_message_size(64 << 20)
    }

    fn payloads(&self, place: usize, identity: &str) -> PayloadsClient<Channel> {
        PayloadsClient::new(self.channel(place, identity))
    }

    /// Returns the status of the cluster, as a node sees it.
    async fn status(&self, place: usize) -> v1::ClusterStatusResponse {
        definite(async || {
            self.control(place, "admin")
                .cluster_status(v1::ClusterStatusRequest {})
                .await
        })
        .await
        .unwrap()
    }

    /// Returns the text of a node's `/metrics`.
    async fn metrics(&self, place: usize) -> String {
        String::from_utf8(
            http::get(self.plan(), self.node(place), "/metrics")
                .await
                .unwrap()
                .body,
        )
        .unwrap()
    }

    /// Returns the value of one series of them.
    async fn metric(&self, place: usize, series: &str) -> u64 {
        let metrics = self.metrics(place).await;
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value
            .unwrap_or_else(|| panic!("no {series} in {metrics}"))
            .parse()
            .unwrap()
    }

    /// Signs a new command with the keys of these operators.
    fn signed(&self, operators: &[&str], action: Action) -> v1::SignedCommand {
        self.signed_for(ORIGIN, operators, action)
    }

    /// Like [`Self::signed`], for a later log.
    fn signed_for(&self, origin: &str, operators: &[&str], action: Action) -> v1::SignedCommand {
        let mut command = v1::SignedCommand {
            origin: origin.to_owned(),
            nonce: random_id(),
            expires_unix_ns: clock::now_unix_ns() + COMMAND_TTL_NS,
            command: v1::Command {
                action: Some(action),
            }
            .encode_to_vec(),
            signatures: Vec::new(),
        };

        for operator in operators {
            let key = read_key(&self.plan().operator_key(operator)).unwrap();
            Signatory {
                operator_id: (*operator).to_owned(),
                key,
            }
            .sign(&mut command)
            .unwrap();
        }
        command
    }

    /// Submits a command through one node after the other until its answer is definite, and returns
    /// its entry.
    async fn command(&self, operators: &[&str], action: Action) -> Result<u64, Status> {
        let request = v1::SubmitCommandRequest {
            command: Some(self.signed(operators, action)),
        };
        let mut places = (0..self.plan().nodes.len()).cycle();

        match definite(async || {
            self.control(places.next().unwrap(), "admin")
                .submit_command(request.clone())
                .await
        })
        .await
        {
            Ok(answer) => Ok(answer.index),
            // An earlier attempt took effect, and its answer was lost with a leader.
            Err(status) if reason(&status) == "COMMAND_REPLAYED" => {
                Ok(metadata(&status, "entry").unwrap().parse().unwrap())
            }
            Err(status) => Err(status),
        }
    }

    /// Grants a role, and returns the entry.
    async fn grant(&self, identity: &str, role: v1::Role, tenant: &str) -> u64 {
        let grant = v1::RoleGrant {
            spiffe_id: spiffe(identity),
            role: role.into(),
            tenant_id: tenant.to_owned(),
        };
        self.command(
            &["alice"],
            Action::GrantRole(v1::GrantRole { grant: Some(grant) }),
        )
        .await
        .unwrap()
    }

    /// Registers a collector with a certificate of its own, and opens its lane 0.
    async fn collector(&self, name: &str) -> Collector {
        self.plan().add_client(name).unwrap();
        let key: SigningKey = generate_key().unwrap();
        let registration = v1::RegisterCollector {
            collector_id: name.to_owned(),
            public_key: key.verifying_key().to_bytes().to_vec(),
            spiffe_id: spiffe(name),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            ..Default::default()
        };
        self.command(&["alice"], Action::RegisterCollector(registration))
            .await
            .unwrap();

        // A follower refuses a collector whose registration it has not applied yet.
        let head = v1::GetCollectorHeadRequest {
            collector_id: name.to_owned(),
            lane: 0,
        };
        for place in 0..self.plan().nodes.len() {
            eventually("every node that answers knows the collector", async || {
                let answer = self
                    .ingest(place, name)
                    .get_collector_head(head.clone())
                    .await;
                !answer.is_err_and(|status| reason(&status) == "UNKNOWN_COLLECTOR")
            })
            .await;
        }

        Collector::open(self.ingest(0, name), name, key).await
    }

    /// Appends one event through the nodes at `places`, and returns its entry.
    async fn append_through(&self, collector: &mut Collector, places: &[usize]) -> u64 {
        let request = collector.sign(vec![event("s")]);
        self.repeat_through(&collector.id, request, places)
            .await
            .first_index
    }

    /// Sends a batch to the nodes at `places` in turn, until one acknowledges it.
    async fn repeat_through(
        &self,
        collector: &str,
        request: v1::AppendRequest,
        places: &[usize],
    ) -> v1::AppendResponse {
        let mut places = places.iter().cycle();
        definite(async || {
            self.ingest(*places.next().unwrap(), collector)
                .append(request.clone())
                .await
        })
        .await
        .unwrap()
    }

    /// Asks a node for the verdict on an intent.
    async fn propose(
        &self,
        place: usize,
        collector: &mut Collector,
        intent: v1::Event,
    ) -> v1::ProposeResponse {
        let request = v1::ProposeRequest {
            batch: collector.sign(vec![intent.encode_to_vec()]).batch,
        };
        definite(async || {
            self.ingest(place, &collector.id)
                .propose(request.clone())
                .await
        })
        .await
        .unwrap()
    }

    /// Waits until the published checkpoint of a node covers `size` entries.
    async fn published(&self, place: usize, size: u64) {
        let _publishing = self.keep_publishing();
        let mut notes = self
            .audit(place, "auditor")
            .watch_checkpoints(v1::WatchCheckpointsRequest {})
            .await
            .unwrap()
            .into_inner();

        let reached = async {
            while note_size(&notes.message().await.unwrap().unwrap().checkpoint).unwrap() < size {}
        };
        tokio::time::timeout(TIMEOUT, reached)
            .await
            .unwrap_or_else(|_| panic!("node {place} does not publish {size} entries"));
    }
}

impl<F: Fixture> Api for F {}

/// Returns a connection to a node, with a certificate and its key in PEM, or with none.
pub fn channel(plan: &Plan, node: &PlannedNode, identity: Option<(String, String)>) -> Channel {
    if plan.tls == Tls::Off {
        return Endpoint::from_shared(format!("http://{}", node.client))
            .unwrap()
            .connect_lazy();
    }

    let roots = fs::read_to_string(plan.root.join("tls/clients-root.pem")).unwrap();
    let mut tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(roots))
        .domain_name("localhost");
    if let Some((certificate, key)) = identity {
        tls = tls.identity(Identity::from_pem(certificate, key));
    }
    Endpoint::from_shared(format!("https://{}", node.client))
        .unwrap()
        .tls_config(tls)
        .unwrap()
        .connect_lazy()
}
