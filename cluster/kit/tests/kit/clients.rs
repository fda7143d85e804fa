//! What the cluster knows of its clients, and what a client with an expired certificate can do.

use std::fs;

use proofline_cluster::{
    authority::{Authority, Validity},
    spiffe,
};
use proofline_kit::{Kit, channel, eventually, expect, prelude::*, status::reason};
use proofline_node::api::access::Rpc;
use proofline_proto::{
    DESCRIPTORS,
    feature::Feature,
    peer::{self, peer_client::PeerClient},
    v1::{self, Role, command::Action, control_client::ControlClient},
};
use prost::Message as _;
use serde_json::Value;
use time::{Duration, OffsetDateTime};
use tonic::{
    Request, Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

/// A period of 90 days that ends in this many days.
fn ending_in(days: i64) -> Validity {
    let to = OffsetDateTime::now_utc() + Duration::days(days);
    let from = to - Duration::days(90);
    Validity { from, to }
}

/// A client with a key of its own, and the role auditor.
struct Holder<'a> {
    kit: &'a Kit,
    name: &'a str,
}

impl<'a> Holder<'a> {
    async fn admit(kit: &'a Kit, name: &'a str, ends_in_days: i64) -> Self {
        kit.plan().add_client(name).unwrap();
        kit.grant(name, Role::Auditor, "*").await;

        let holder = Self { kit, name };
        fs::write(holder.file("pem"), holder.certificate(ends_in_days)).unwrap();
        holder
    }

    fn file(&self, extension: &str) -> std::path::PathBuf {
        self.kit.plan().profile(self.name).with_extension(extension)
    }

    fn certificate(&self, ends_in_days: i64) -> String {
        let key = fs::read_to_string(self.file("key.pem")).unwrap();
        let root = self.kit.plan().client_authority().unwrap();
        let issued = root.reissue(&key, &spiffe(self.name), ending_in(ends_in_days));
        issued.unwrap().certificate
    }

    async fn upload_renewal(&self) -> String {
        let renewal = self.certificate(80);
        let admin = self.kit.client("admin");
        let uploaded = admin.publish_certificates(vec![renewal.clone().into()]);
        assert_eq!(uploaded.await[0].taken, 1);
        renewal
    }

    /// Opens a connection that does not tell its release, and never renews.
    fn channel(&self) -> Channel {
        let [certificate, key] = ["pem", "key.pem"].map(|it| fs::read_to_string(self.file(it)));
        let identity = (certificate.unwrap(), key.unwrap());
        channel(self.kit.plan(), self.kit.node(0), Some(identity))
    }

    fn row(&self) -> Value {
        let status = self.kit.json(&["cluster", "status"]);
        let rows = status["status"]["clients"].as_array().unwrap().iter();
        let mut own = rows.filter(|row| row["spiffe_id"] == spiffe(self.name));
        own.next().cloned().unwrap_or_default()
    }
}

async fn call(channel: Channel, path: &str) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let response = grpc.unary(Request::new(()), path.parse().unwrap(), codec);
    response.await.map(drop)
}

#[tokio::test]
async fn expired_certificate_can_call_nothing_else() {
    let kit = Kit::start();
    let holder = Holder::admit(&kit, "idle", -1).await;
    for role in [Role::Operator, Role::Responder] {
        kit.grant("idle", role, "*").await;
    }
    holder.upload_renewal().await;

    let files = prost_types::FileDescriptorSet::decode(DESCRIPTORS).unwrap();
    let mut paths = vec![
        "/grpc.health.v1.Health/Check".to_owned(),
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo".to_owned(),
    ];
    for service in files.file.iter().flat_map(|file| &file.service) {
        let names = service.method.iter().map(|method| method.name());
        paths.extend(names.map(|name| format!("/proofline.v1.{}/{name}", service.name())));
    }
    assert!(paths.len() > Rpc::ALL.iter().filter(|it| it.0 != "Other").count());

    // Without a key in the request, even `GetCertificates` has nothing to give.
    for path in paths {
        eventually(&path, async || {
            // A slow call may outlast its connection.
            let reason = reason(&call(holder.channel(), &path).await.unwrap_err());
            assert!(
                ["CERTIFICATE_EXPIRED", ""].contains(&reason.as_str()),
                "{path}: {reason}"
            );
            !reason.is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn other_listeners_refuse_an_expired_certificate() {
    let kit = Kit::start();
    let connect = |address, root: &Authority, name: &str, days| {
        let issued = root.issue(&spiffe(name), ending_in(days)).unwrap();
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(root.pem()))
            .identity(Identity::from_pem(issued.certificate, issued.key))
            .domain_name("localhost");
        let endpoint = Endpoint::from_shared(format!("https://{address}")).unwrap();
        endpoint.tls_config(tls).unwrap().connect_lazy()
    };
    let (peers, clients) = (kit.plan().peer_authority(), kit.plan().client_authority());
    let (peers, clients) = (peers.unwrap(), clients.unwrap());

    for (days, is_served) in [(1, true), (-1, false)] {
        let mut node = PeerClient::new(connect(kit.node(0).peer, &peers, "node/node-1", days));
        let status = node.get_status(peer::GetStatusRequest::default()).await;
        assert_eq!(status.is_ok(), is_served, "{status:?}");

        // Tiles are no gRPC, so a connection shows in the answer that the path is unknown.
        let tiles = connect(kit.node(0).tiles, &clients, "auditor", days);
        let status = call(tiles, "/unknown/Path").await.unwrap_err();
        assert_eq!(
            std::error::Error::source(&status).is_none(),
            is_served,
            "{status:?}"
        );
    }
}

#[tokio::test]
async fn expired_holder_fetches_its_renewal_and_no_other() {
    let kit = Kit::start();
    let (idle, other) = (
        Holder::admit(&kit, "idle", -399),
        Holder::admit(&kit, "other", 5),
    );
    let (idle, other) = (idle.await, other.await);
    let renewal = idle.upload_renewal().await;
    other.upload_renewal().await;

    let hash = |holder: &Holder<'_>| {
        hex::decode(holder.row()["public_key_sha256"].as_str().unwrap()).unwrap()
    };
    for holder in [&idle, &other] {
        drop(call(holder.channel(), "/proofline.v1.Cluster/ListMembers").await);
    }
    let public_keys = vec![hash(&idle), hash(&other)];
    let mut node = ControlClient::new(idle.channel());
    let given = node.get_certificates(v1::GetCertificatesRequest { public_keys });
    let given = given.await.unwrap().into_inner().certificates;
    assert_eq!(
        Vec::from_iter(given.iter().map(|it| &it.spiffe_id)),
        [&spiffe("idle")]
    );

    expect(&kit.typed("idle", "cluster status"), 0, "leader");
    assert_eq!(fs::read_to_string(idle.file("pem")).unwrap(), renewal);
}

#[tokio::test]
async fn holder_without_a_role_gets_no_renewal() {
    let kit = Kit::start();
    for (name, days) in [("leaving", 5), ("gone", -1)] {
        let holder = Holder::admit(&kit, name, days).await;
        let before = fs::read(holder.file("pem")).unwrap();
        holder.upload_renewal().await;
        let grant = Some(v1::RoleGrant {
            spiffe_id: spiffe(name),
            role: Role::Auditor.into(),
            tenant_id: "*".to_owned(),
        });
        let revocation = Action::RevokeRole(v1::RevokeRole { grant });
        kit.command(&["alice"], revocation).await.unwrap();

        match kit.client(name).renew_certificate().await {
            Ok(renewed) => assert_eq!((name, renewed), ("leaving", None)),
            Err(error) => assert!(error.to_string().contains("has no role"), "{error}"),
        }
        assert_eq!(fs::read(holder.file("pem")).unwrap(), before);
        assert_eq!(holder.row(), Value::Null);
    }
}

#[tokio::test]
async fn command_behind_a_refused_certificate_reached_no_node() {
    let kit = Kit::start();
    let late = Holder::admit(&kit, "late", -401).await;
    late.upload_renewal().await;
    let foreign = Holder::admit(&kit, "foreign", 30).await;
    let key = fs::read_to_string(foreign.file("key.pem")).unwrap();
    let root = Authority::new("another root").unwrap();
    let issued = root.reissue(&key, &spiffe("foreign"), ending_in(30));
    fs::write(foreign.file("pem"), issued.unwrap().certificate).unwrap();

    let action = Action::ConfirmRecovery(v1::ConfirmRecovery::default());
    let within = std::time::Duration::from_millis(100);
    let retry = proofline_client::RetryPolicy {
        within,
        ..Default::default()
    };
    for name in ["late", "foreign"] {
        let client = kit.client(name).with_retry(retry);
        let submitted = client.submit(kit.signed(&["alice"], action.clone())).await;
        let error = submitted.unwrap_err();
        assert!(
            matches!(error, proofline_client::CommandError::Call(_)),
            "{name}: {error}"
        );
    }
}

#[tokio::test]
async fn status_warns_until_a_renewal_can_be_fetched() {
    let kit = Kit::start();
    let (old, new) = (Holder::admit(&kit, "old", 5), Holder::admit(&kit, "new", 5));
    let (old, new) = (old.await, new.await);
    assert_eq!(new.row().get("last_call_unix_ns"), None);

    let members = "/proofline.v1.Cluster/ListMembers";
    call(old.channel(), members).await.unwrap();
    expect(&kit.typed("new", "cluster status"), 0, "leader");
    assert_eq!(new.row()["apply_version_known"], Feature::NEWEST_VERSION);
    let warnings = || {
        let status = kit.json(&["cluster", "status"]);
        let all = status["warnings"].as_array().unwrap().iter();
        let mut about: Vec<_> = all
            .filter_map(|it| it.as_str()?.split_once(" (auditor) will be shut out"))
            .map(|(holder, _)| holder.to_owned())
            .collect();
        about.sort();
        about
    };
    assert_eq!(warnings(), [spiffe("new"), spiffe("old")]);
    let problem = "proofline_health_problem{kind=\"clients_at_risk\"}";
    assert_eq!(kit.metric(0, problem).await, 1);

    old.upload_renewal().await;
    new.upload_renewal().await;
    assert_eq!(warnings(), [spiffe("old")]);

    fs::write(old.file("pem"), old.certificate(80)).unwrap();
    call(old.channel(), members).await.unwrap();
    assert_eq!(warnings(), [""; 0]);
    assert_eq!(kit.metric(0, problem).await, 0);
}

#[test]
fn collectors_tell_this_release() {
    let told = format!(
        "/{} (apply {})\"",
        env!("CARGO_PKG_VERSION"),
        Feature::NEWEST_VERSION
    );
    for path in [
        "client/go/collector/nodes.go",
        "client/python/src/proofline/collector/_nodes.py",
    ] {
        let source = fs::read_to_string(proofline_kit::in_checkout(path)).unwrap();
        assert!(source.contains(&told), "{path} must tell {told}");
    }
}
