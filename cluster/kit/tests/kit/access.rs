//! Roles that are taken away, and every kind of certificate that must not get in.

use proofline_cluster::{
    authority::{Authority, Validity},
    spiffe,
};
use proofline_kit::{Kit, channel, prelude::*};
use proofline_proto::v1::{self, Role};
use tonic::Code;

#[tokio::test]
async fn revoked_role_is_gone_at_once() {
    let kit = Kit::start();
    kit.plan().add_client("temp").unwrap();
    kit.grant("temp", Role::Auditor, "*").await;
    let status = v1::ClusterStatusRequest {};
    kit.control(0, "temp").cluster_status(status).await.unwrap();
    let grant = v1::RoleGrant {
        spiffe_id: spiffe("temp"),
        role: Role::Auditor.into(),
        tenant_id: "*".to_owned(),
    };
    kit.command(
        &["alice"],
        v1::command::Action::RevokeRole(v1::RevokeRole { grant: Some(grant) }),
    )
    .await
    .unwrap();
    assert_eq!(
        kit.control(0, "temp")
            .cluster_status(status)
            .await
            .unwrap_err()
            .code(),
        Code::PermissionDenied
    );
}

#[tokio::test]
async fn revoked_reader_stream_gets_nothing_more() {
    let kit = Kit::start();
    kit.plan().add_client("temp").unwrap();
    kit.grant("temp", Role::Auditor, "*").await;
    let follow = v1::ReadEntriesRequest {
        follow: true,
        ..Default::default()
    };
    let mut entries = kit
        .audit(0, "temp")
        .read_entries(follow)
        .await
        .unwrap()
        .into_inner();
    entries
        .message()
        .await
        .unwrap()
        .expect("the entries so far");
    let grant = v1::RoleGrant {
        spiffe_id: spiffe("temp"),
        role: Role::Auditor.into(),
        tenant_id: "*".to_owned(),
    };
    let revoked = kit
        .command(
            &["alice"],
            v1::command::Action::RevokeRole(v1::RevokeRole { grant: Some(grant) }),
        )
        .await
        .unwrap();
    kit.collector("gateway").await;
    kit.publish();
    let status = loop {
        match entries.message().await {
            Ok(seen) => assert!(
                seen.unwrap().first_index < revoked,
                "nothing behind the revocation is shown"
            ),
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
}

#[tokio::test]
async fn invalid_certificates_are_refused() {
    let kit = Kit::start();
    let (peers, clients) = (
        kit.plan().peer_authority().unwrap(),
        kit.plan().client_authority().unwrap(),
    );
    let stranger = Authority::new("somebody else's root").unwrap();
    let admin = spiffe("admin");
    let bad = [
        (
            "expired",
            Some(clients.issue(&admin, Validity::expired()).unwrap()),
        ),
        (
            "another root",
            Some(stranger.issue(&admin, Validity::development()).unwrap()),
        ),
        (
            "a peer's",
            Some(peers.issue(&admin, Validity::development()).unwrap()),
        ),
        ("none", None),
    ];
    for (kind, issued) in bad {
        let identity = issued.map(|issued| (issued.certificate, issued.key));
        let mut control =
            v1::control_client::ControlClient::new(channel(kit.plan(), kit.node(0), identity));
        let status = control
            .cluster_status(v1::ClusterStatusRequest {})
            .await
            .unwrap_err();
        let is_cut = matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::Unknown
        );
        assert!(
            is_cut,
            "{kind}: the connection itself is refused, not answered with {status:?}"
        );
    }
    let good = clients.issue(&admin, Validity::development()).unwrap();
    let mut control = v1::control_client::ControlClient::new(channel(
        kit.plan(),
        kit.node(0),
        Some((good.certificate, good.key)),
    ));
    control
        .cluster_status(v1::ClusterStatusRequest {})
        .await
        .unwrap();
}

#[tokio::test]
async fn tls_listener_refuses_plaintext() {
    let kit = Kit::start();
    let endpoint =
        tonic::transport::Endpoint::from_shared(format!("http://{}", kit.node(0).client)).unwrap();
    let mut control = v1::control_client::ControlClient::new(endpoint.connect_lazy());
    let status = control
        .cluster_status(v1::ClusterStatusRequest {})
        .await
        .unwrap_err();
    assert!(
        matches!(
            status.code(),
            Code::Unavailable | Code::Unknown | Code::Internal
        ),
        "{status:?}"
    );
}
