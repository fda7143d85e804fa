//! Which callers a listener accepts, and under which identity.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use futures::StreamExt as _;
use proofline_node::{
    net::tls::{
        Caller, ConnectionLimiter, Credentials, ListenError, Security, TlsFiles, Transport,
        incoming,
    },
    raft::replica::Member,
};
use proofline_testing::assert_error;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SanType,
};
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::mpsc};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

const VALID: (i32, i32) = (2020, 4000);
const EXPIRED: (i32, i32) = (2020, 2021);

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self, spiffe: &str, years: (i32, i32)) -> IssuedCertificate {
        let key = KeyPair::generate().unwrap();
        let certificate = leaf(spiffe, years).signed_by(&key, &self.0).unwrap();
        IssuedCertificate {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }

    fn pem(&self) -> String {
        self.0.pem()
    }
}

struct IssuedCertificate {
    certificate: String,
    key: String,
}

fn leaf(spiffe: &str, (from, to): (i32, i32)) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.subject_alt_names = vec![SanType::URI(spiffe.try_into().unwrap())];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.not_before = rcgen::date_time_ymd(from, 1, 1);
    params.not_after = rcgen::date_time_ymd(to, 1, 1);
    params
}

fn self_signed(spiffe: &str) -> IssuedCertificate {
    let key = KeyPair::generate().unwrap();
    let certificate = leaf(spiffe, VALID).self_signed(&key).unwrap();
    IssuedCertificate {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    }
}

/// Certificate files on the disk.
struct CertificateFiles {
    root: TempDir,
}

impl CertificateFiles {
    fn new(issued: &IssuedCertificate, roots: &Authority) -> Self {
        let files = Self {
            root: tempfile::tempdir().unwrap(),
        };
        files.write(issued);
        fs::write(files.path("roots.pem"), roots.pem()).unwrap();
        files
    }

    fn write(&self, issued: &IssuedCertificate) {
        fs::write(self.path("certificate.pem"), &issued.certificate).unwrap();
        fs::write(self.path("key.pem"), &issued.key).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn credentials(&self) -> Arc<Credentials> {
        let files = TlsFiles {
            certificate: self.path("certificate.pem"),
            key: self.path("key.pem"),
            roots: self.path("roots.pem"),
        };
        Arc::new(Credentials::open(files).unwrap())
    }
}

/// A listener that serves the health protocol and reports its callers.
struct Listener {
    address: String,
    callers: mpsc::UnboundedReceiver<Caller>,
}

impl Listener {
    async fn start(security: Security) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (known, callers) = mpsc::unbounded_channel();
        let accepted = incoming(listener, security, ConnectionLimiter::new(64))
            .unwrap()
            .inspect(move |connection| {
                if let Ok(connection) = connection {
                    known.send(connection.caller().clone()).unwrap();
                }
            });
        let (_, health) = tonic_health::server::health_reporter();
        tokio::spawn(
            tonic::transport::Server::builder()
                .add_service(health)
                .serve_with_incoming(accepted),
        );
        Self { address, callers }
    }

    fn member(&self, name: &str) -> Member {
        Member {
            name: name.to_owned(),
            peer_address: self.address.clone(),
            client_address: String::new(),
        }
    }
}

/// Tries again if the connection's end overtakes the TLS alert that says why.
async fn call(transport: &Transport, member: &Member) -> Result<(), tonic::Status> {
    let attempt = async || {
        let mut client = HealthClient::new(transport.channel(member).unwrap());
        client.check(HealthCheckRequest::default()).await.map(drop)
    };
    let lacks_reason = |error: &str| {
        ["Canceled", "Closed", "BrokenPipe", "ConnectionReset"]
            .iter()
            .any(|end| error.contains(end))
    };

    for _ in 0..20 {
        match attempt().await {
            Err(status) if lacks_reason(&format!("{status:?}")) => (),
            result => return result,
        }
    }
    attempt().await
}

fn node(name: &str) -> String {
    format!("spiffe://example.org/node/{name}")
}

struct Cluster {
    peers: Authority,
    beta: CertificateFiles,
    listener: Listener,
}

impl Cluster {
    /// The node beta listens; what calls it is up to the test.
    async fn new() -> Self {
        let peers = Authority::new("peers");
        let beta = CertificateFiles::new(&peers.issue(&node("beta"), VALID), &peers);
        let listener = Listener::start(Security::Mutual(beta.credentials())).await;
        Self {
            peers,
            beta,
            listener,
        }
    }

    async fn called_by(&self, issued: &IssuedCertificate) -> Result<(), tonic::Status> {
        let transport =
            Transport::mutual(CertificateFiles::new(issued, &self.peers).credentials()).unwrap();
        call(&transport, &self.listener.member("beta")).await
    }
}

#[tokio::test]
async fn valid_certificate_authenticates_its_node() {
    let mut cluster = Cluster::new().await;
    cluster
        .called_by(&cluster.peers.issue(&node("alpha"), VALID))
        .await
        .unwrap();
    let caller = cluster.listener.callers.recv().await.unwrap();
    assert_eq!(caller.identity.unwrap().node_name(), Some("alpha"));
}

#[tokio::test]
async fn expired_certificate_is_refused() {
    let cluster = Cluster::new().await;
    assert_error(
        cluster
            .called_by(&cluster.peers.issue(&node("alpha"), EXPIRED))
            .await,
        "CertificateExpired",
    );
}

#[tokio::test]
async fn certificate_under_another_root_is_refused() {
    let cluster = Cluster::new().await;
    assert_error(
        cluster
            .called_by(&Authority::new("others").issue(&node("alpha"), VALID))
            .await,
        "UnknownCA",
    );
}

#[tokio::test]
async fn certificate_under_same_named_root_is_refused() {
    let cluster = Cluster::new().await;
    assert_error(
        cluster
            .called_by(&Authority::new("peers").issue(&node("alpha"), VALID))
            .await,
        "DecryptError",
    );
}

#[tokio::test]
async fn self_signed_certificate_is_refused() {
    let cluster = Cluster::new().await;
    assert_error(
        cluster.called_by(&self_signed(&node("alpha"))).await,
        "UnknownCA",
    );
}

#[tokio::test]
async fn caller_without_a_certificate_is_refused() {
    let cluster = Cluster::new().await;
    assert_error(
        call(&Transport::Plaintext, &cluster.listener.member("beta")).await,
        "FRAME_SIZE_ERROR",
    );
}

#[tokio::test]
async fn client_and_peer_certificates_do_not_mix() {
    let (peers, clients) = (Authority::new("peers"), Authority::new("clients"));
    let (peer, client) = (
        peers.issue(&node("alpha"), VALID),
        clients.issue("spiffe://example.org/collector/a", VALID),
    );
    let server = peers.issue(&node("beta"), VALID);
    for (accepted, sent) in [(&peers, &client), (&clients, &peer)] {
        // The server proves itself with a certificate that the caller accepts; the caller's own is
        // the one in question.
        let listener = Listener::start(Security::Mutual(
            CertificateFiles::new(&server, accepted).credentials(),
        ))
        .await;
        let transport =
            Transport::mutual(CertificateFiles::new(sent, &peers).credentials()).unwrap();
        assert_error(
            call(&transport, &listener.member("beta")).await,
            "UnknownCA",
        );
    }
}

#[tokio::test]
async fn server_with_the_wrong_name_is_refused() {
    let cluster = Cluster::new().await;
    let transport = Transport::mutual(
        CertificateFiles::new(&cluster.peers.issue(&node("alpha"), VALID), &cluster.peers)
            .credentials(),
    )
    .unwrap();
    assert_error(
        call(&transport, &cluster.listener.member("gamma")).await,
        "NotValidForName",
    );
}

#[tokio::test]
async fn foreign_or_expired_server_is_refused() {
    let peers = Authority::new("peers");
    for server in [
        Authority::new("others").issue(&node("beta"), VALID),
        peers.issue(&node("beta"), EXPIRED),
        self_signed(&node("beta")),
    ] {
        let listener = Listener::start(Security::Mutual(
            CertificateFiles::new(&server, &peers).credentials(),
        ))
        .await;
        let transport = Transport::mutual(
            CertificateFiles::new(&peers.issue(&node("alpha"), VALID), &peers).credentials(),
        )
        .unwrap();
        assert_error(
            call(&transport, &listener.member("beta")).await,
            "UnknownIssuer|certificate expired",
        );
    }
}

#[tokio::test]
async fn new_connection_uses_replaced_certificate() {
    let mut cluster = Cluster::new().await;
    let caller = CertificateFiles::new(
        &cluster.peers.issue(&node("alpha"), EXPIRED),
        &cluster.peers,
    );
    let transport = Transport::mutual(caller.credentials()).unwrap();
    assert_error(
        call(&transport, &cluster.listener.member("beta")).await,
        "CertificateExpired",
    );

    caller.write(&cluster.peers.issue(&node("renamed-alpha"), VALID));
    cluster
        .beta
        .write(&cluster.peers.issue(&node("beta"), VALID));
    call(&transport, &cluster.listener.member("beta"))
        .await
        .unwrap();
    let caller = cluster.listener.callers.recv().await.unwrap();
    assert_eq!(caller.identity.unwrap().node_name(), Some("renamed-alpha"));
}

#[tokio::test]
async fn half_replaced_pair_keeps_current_certificate() {
    let cluster = Cluster::new().await;
    let alpha = CertificateFiles::new(&cluster.peers.issue(&node("alpha"), VALID), &cluster.peers);

    // A caller accepts only the certificate with the name that it expects.
    let served_names = async || {
        let mut names = Vec::new();
        for name in ["beta", "renamed-beta"] {
            let transport = Transport::mutual(alpha.credentials()).unwrap();
            let is_served = call(&transport, &cluster.listener.member(name))
                .await
                .is_ok();
            names.extend(is_served.then_some(name));
        }
        names
    };

    let fresh = cluster.peers.issue(&node("renamed-beta"), VALID);
    fs::write(cluster.beta.path("certificate.pem"), &fresh.certificate).unwrap();
    assert_eq!(served_names().await, ["beta"]);

    fs::write(cluster.beta.path("key.pem"), &fresh.key).unwrap();
    assert_eq!(served_names().await, ["renamed-beta"]);
}

#[tokio::test]
async fn stalled_handshake_blocks_no_other_caller() {
    let cluster = Cluster::new().await;
    let _silent = tokio::net::TcpStream::connect(&cluster.listener.address)
        .await
        .unwrap();
    let alpha = cluster.peers.issue(&node("alpha"), VALID);
    tokio::time::timeout(Duration::from_secs(4), cluster.called_by(&alpha))
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn plaintext_serves_loopback_addresses_only() {
    let mut listener = Listener::start(Security::Plaintext).await;
    call(&Transport::Plaintext, &listener.member("beta"))
        .await
        .unwrap();
    assert_eq!(listener.callers.recv().await.unwrap().identity, None);

    let everywhere = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let refused = incoming(everywhere, Security::Plaintext, ConnectionLimiter::new(64))
        .err()
        .unwrap();
    assert!(
        matches!(refused, ListenError::PlaintextBeyondLoopback { .. }),
        "{refused}"
    );
}

#[tokio::test]
async fn non_node_certificate_cannot_call_nodes() {
    let peers = Authority::new("peers");
    let mut params = leaf(&node("alpha"), VALID);
    params.subject_alt_names = vec![SanType::DnsName("alpha.example.org".try_into().unwrap())];
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &peers.0).unwrap();
    let nameless = IssuedCertificate {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    };
    assert_error(
        Transport::mutual(CertificateFiles::new(&nameless, &peers).credentials()),
        "Nameless",
    );
}

#[test]
fn trust_domain_and_ca_certs_have_no_identity() {
    use KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
    let named = |id: &str, usage| {
        let mut params = leaf(id, VALID);
        params.key_usages = vec![DigitalSignature, usage];
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        proofline_node::net::tls::SpiffeId::from_certificate(certificate.der())
            .map_or_else(|error| error.to_string(), |id| id.to_string())
    };
    assert_eq!(named(&node("alpha"), DigitalSignature), node("alpha"));
    assert!(named("spiffe://example.org", DigitalSignature).contains("needs a path"));
    for usage in [KeyCertSign, CrlSign] {
        assert!(named(&node("alpha"), usage).contains("keyCertSign or cRLSign"));
    }
}
