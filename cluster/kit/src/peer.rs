//! Stands in for another node: calls a peer listener, or serves one.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use proofline_cluster::{authority::Validity, spiffe};
use proofline_node::{
    net::tls::{Credentials, TlsFiles, Transport},
    raft::replica::Member,
};
use proofline_proto::{
    peer::{self, peer_client::PeerClient, peer_server::Peer},
    v1,
};
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use crate::prelude::*;

pub fn member(node_id: u64, peer_address: &str, client_address: &str) -> v1::Member {
    v1::Member {
        node_id,
        peer_address: peer_address.to_owned(),
        client_address: client_address.to_owned(),
        name: format!("node-{node_id}"),
    }
}

pub fn adding(member: v1::Member) -> v1::ChangeMembershipRequest {
    v1::ChangeMembershipRequest {
        add: vec![member],
        ..Default::default()
    }
}

/// A fake node that reports its identity, sends a checkpoint to the node with this id, and does
/// nothing else.
#[derive(Debug, Default)]
pub struct OnlyStatus {
    pub shows: Option<(u64, Vec<u8>)>,
    /// How often that one showed its own.
    pub shown: Arc<AtomicUsize>,
}

#[tonic::async_trait]
impl Peer for OnlyStatus {
    type FetchEndedLogStream = futures::stream::Empty<Result<peer::SnapshotChunk, Status>>;
    type AppendStreamStream = futures::stream::Empty<Result<peer::AppendEntriesResponse, Status>>;
    type ProposeStreamStream = futures::stream::Empty<Result<peer::ProposeResponse, Status>>;

    async fn append_entries(
        &self,
        _: Request<peer::AppendEntriesRequest>,
    ) -> Result<Response<peer::AppendEntriesResponse>, Status> {
        nothing()
    }

    async fn append_stream(
        &self,
        _: Request<Streaming<peer::AppendEntriesRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        nothing()
    }

    async fn fetch_ended_log(
        &self,
        _: Request<peer::FetchEndedLogRequest>,
    ) -> Result<Response<Self::FetchEndedLogStream>, Status> {
        nothing()
    }

    async fn request_vote(
        &self,
        _: Request<peer::VoteRequest>,
    ) -> Result<Response<peer::VoteResponse>, Status> {
        nothing()
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<peer::SnapshotChunk>>,
    ) -> Result<Response<peer::InstallSnapshotResponse>, Status> {
        nothing()
    }

    async fn take_over(
        &self,
        _: Request<peer::TakeOverRequest>,
    ) -> Result<Response<peer::TakeOverResponse>, Status> {
        nothing()
    }

    async fn propose(
        &self,
        _: Request<peer::ProposeRequest>,
    ) -> Result<Response<peer::ProposeResponse>, Status> {
        nothing()
    }

    async fn propose_stream(
        &self,
        _: Request<Streaming<peer::ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStreamStream>, Status> {
        nothing()
    }

    async fn cosign(
        &self,
        _: Request<peer::CosignRequest>,
    ) -> Result<Response<peer::CosignResponse>, Status> {
        nothing()
    }

    async fn check_commitment(
        &self,
        _: Request<peer::CheckCommitmentRequest>,
    ) -> Result<Response<peer::CheckCommitmentResponse>, Status> {
        nothing()
    }

    async fn get_status(
        &self,
        _: Request<peer::GetStatusRequest>,
    ) -> Result<Response<peer::GetStatusResponse>, Status> {
        let status = v1::NodeStatus {
            node_id: 9,
            apply_version_known: proofline_ledger::limits::APPLY_VERSION,
            ..Default::default()
        };
        Ok(Response::new(peer::GetStatusResponse {
            status: Some(status),
            clock_unix_ns: 0,
            ..Default::default()
        }))
    }

    async fn accept_clock(
        &self,
        _: Request<v1::AcceptClockRequest>,
    ) -> Result<Response<v1::NodeClock>, Status> {
        nothing()
    }

    async fn get_read_index(
        &self,
        _: Request<proofline_proto::peer::GetReadIndexRequest>,
    ) -> Result<Response<proofline_proto::peer::GetReadIndexResponse>, Status> {
        nothing()
    }

    async fn exchange_checkpoint(
        &self,
        request: Request<peer::PublishedCheckpoint>,
    ) -> Result<Response<peer::PublishedCheckpoint>, Status> {
        match &self.shows {
            Some((to, checkpoint)) if *to == request.get_ref().node_id => {
                self.shown.fetch_add(1, Ordering::SeqCst);
                Ok(Response::new(peer::PublishedCheckpoint {
                    checkpoint: checkpoint.clone(),
                    node_id: 0,
                }))
            }
            Some(_) | None => nothing(),
        }
    }

    async fn fetch_payload(
        &self,
        _: Request<peer::PayloadPlace>,
    ) -> Result<Response<peer::HeldPayload>, Status> {
        nothing()
    }

    async fn store_payloads(
        &self,
        _: Request<peer::StorePayloadsRequest>,
    ) -> Result<Response<v1::PutPayloadsResponse>, Status> {
        nothing()
    }

    async fn fetch_payloads(
        &self,
        _: Request<peer::FetchPayloadsRequest>,
    ) -> Result<Response<v1::ReadPayloadsResponse>, Status> {
        nothing()
    }

    async fn list_payloads(
        &self,
        _: Request<peer::ListPayloadsRequest>,
    ) -> Result<Response<peer::ListPayloadsResponse>, Status> {
        nothing()
    }

    async fn get_node_erasure(
        &self,
        _: Request<v1::GetErasureRequest>,
    ) -> Result<Response<v1::NodeErasure>, Status> {
        nothing()
    }

    async fn prepare_log(
        &self,
        _: Request<proofline_proto::peer::PrepareLogRequest>,
    ) -> Result<Response<v1::Readiness>, Status> {
        Err(Status::unimplemented("no such node"))
    }

    async fn get_arrivals(
        &self,
        _: Request<proofline_proto::peer::GetArrivalsRequest>,
    ) -> Result<Response<proofline_proto::peer::GetArrivalsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_shared_keys(
        &self,
        _: Request<peer::GetSharedKeysRequest>,
    ) -> Result<Response<peer::GetSharedKeysResponse>, Status> {
        nothing()
    }
}

fn nothing<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("this node only says who it is"))
}

/// Calls a node over its peer listener, as the node of that name.
pub fn peer_at(fixture: &impl Fixture, place: usize, name: &str) -> PeerClient<Channel> {
    let tls = fixture.plan().root.join("tls");
    let peers = fixture.plan().peer_authority().unwrap();
    peers
        .issue(&spiffe(&format!("node/{name}")), Validity::development())
        .unwrap()
        .write(&tls, &format!("{name}-test"))
        .unwrap();
    let file = |ending: &str| tls.join(format!("{name}-test{ending}"));
    let files = TlsFiles {
        certificate: file(".pem"),
        key: file(".key.pem"),
        roots: tls.join("peers-root.pem"),
    };
    let transport = Transport::mutual(Arc::new(Credentials::open(files).unwrap())).unwrap();
    let node = fixture.node(place);
    let callee = Member {
        name: node.name.clone(),
        peer_address: node.peer.to_string(),
        client_address: String::new(),
    };
    PeerClient::new(transport.channel(&callee).unwrap())
}
