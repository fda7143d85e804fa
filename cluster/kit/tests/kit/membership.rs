//! Changes of membership that must change nothing, and callers that are no members.

use proofline_cluster::Port;
use proofline_kit::{
    Kit,
    peer::{OnlyStatus, adding, member, peer_at},
    prelude::*,
    status::reason,
};
use proofline_proto::{
    peer::{self, peer_server::PeerServer},
    v1,
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;

async fn members(kit: &Kit) -> Vec<u64> {
    let status = kit.status(0).await;
    status.nodes.iter().map(|node| node.node_id).collect()
}

#[tokio::test]
async fn stalled_learner_is_removed() {
    let kit = Kit::without_tls();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let service =
        tonic::transport::Server::builder().add_service(PeerServer::new(OnlyStatus::default()));
    tokio::spawn(service.serve_with_incoming(TcpListenerStream::new(listener)));
    let change = v1::ChangeMembershipRequest {
        add: vec![member(9, &address, "")],
        catch_up_within_s: 1,
        ..Default::default()
    };
    let status = kit
        .control(0, "admin")
        .change_membership(change)
        .await
        .unwrap_err();
    assert_eq!(
        (status.code(), reason(&status).as_str()),
        (Code::DeadlineExceeded, "DID_NOT_CATCH_UP"),
        "{status:?}"
    );
    assert_eq!(members(&kit).await, [1]);
    kit.collector("gateway").await;
}

#[tokio::test]
async fn peer_api_serves_only_members() {
    let kit = Kit::start();
    let status = peer_at(&kit, 0, "node-1")
        .get_status(peer::GetStatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.status.unwrap().node_id, 1);
    // A good certificate under the peers' root, of a node that was removed or never added.
    let mut stranger = peer_at(&kit, 0, "node-9");
    let vote = peer::Vote {
        term: 1_000,
        node_id: 9,
        committed: false,
    };
    let refusals = [
        stranger
            .get_status(peer::GetStatusRequest::default())
            .await
            .map(drop),
        stranger
            .cosign(peer::CosignRequest::default())
            .await
            .map(drop),
        stranger
            .check_commitment(peer::CheckCommitmentRequest::default())
            .await
            .map(drop),
        stranger
            .propose(peer::ProposeRequest::default())
            .await
            .map(drop),
        stranger
            .exchange_checkpoint(peer::PublishedCheckpoint::default())
            .await
            .map(drop),
        stranger
            .fetch_payload(peer::PayloadPlace::default())
            .await
            .map(drop),
        stranger
            .store_payloads(peer::StorePayloadsRequest::default())
            .await
            .map(drop),
        stranger
            .fetch_payloads(peer::FetchPayloadsRequest::default())
            .await
            .map(drop),
        stranger
            .list_payloads(peer::ListPayloadsRequest::default())
            .await
            .map(drop),
        stranger
            .get_node_erasure(v1::GetErasureRequest::default())
            .await
            .map(drop),
        stranger
            .request_vote(peer::VoteRequest {
                vote: Some(vote),
                ..Default::default()
            })
            .await
            .map(drop),
        stranger
            .append_entries(peer::AppendEntriesRequest {
                vote: Some(vote),
                ..Default::default()
            })
            .await
            .map(drop),
    ];
    for refusal in refusals {
        let status = refusal.unwrap_err();
        assert_eq!(
            (status.code(), reason(&status).as_str()),
            (Code::PermissionDenied, "NOT_A_MEMBER"),
            "{status:?}"
        );
    }
    let term = kit.status(0).await.term;
    assert!(term < 1_000, "a stranger does not raise the term");
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn mistyped_address_changes_nothing() {
        let kit = Kit::without_tls();
        let unused = Port::any().unwrap();
        let nobody = unused.address().to_string();
        let known = kit.node(0).peer.to_string();
        let moved = member(1, "127.0.0.1:1", "");
        for (wrong, code, why) in [
            (
                member(9, &nobody, ""),
                Code::Unavailable,
                "MEMBER_UNREACHABLE",
            ),
            (
                member(9, "no address", ""),
                Code::Unavailable,
                "MEMBER_UNREACHABLE",
            ),
            (
                member(9, &known, ""),
                Code::FailedPrecondition,
                "OTHER_NODE",
            ),
            (moved, Code::FailedPrecondition, "OTHER_MEMBER"),
        ] {
            let status = kit
                .control(0, "admin")
                .change_membership(adding(wrong))
                .await
                .unwrap_err();
            assert_eq!(
                (status.code(), reason(&status).as_str()),
                (code, why),
                "{status:?}"
            );
        }
        assert_eq!(members(&kit).await, [1]);
    }
}
