//! No other node hears of a commit before this node has synced the entry.

use openraft::{
    OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot, Vote,
    error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};

use crate::{journal::Unsynced, member::Member, raft_types::TypeConfig};

type Failed = RPCError<u64, Member, RaftError<u64>>;

/// Wraps Raft's network, and each of its connections.
#[derive(Debug)]
pub struct Gated<N> {
    /// What carries the messages.
    pub network: N,
    /// Of this node's journal.
    pub unsynced: Unsynced,
}

impl<F: RaftNetworkFactory<TypeConfig>> RaftNetworkFactory<TypeConfig> for Gated<F> {
    type Network = Gated<F::Network>;

    async fn new_client(&mut self, target: u64, member: &Member) -> Self::Network {
        Gated { network: self.network.new_client(target, member).await, unsynced: self.unsynced.clone() }
    }
}

impl<N: RaftNetwork<TypeConfig>> RaftNetwork<TypeConfig> for Gated<N> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failed> {
        // The wait counts towards Raft's append timeout. If that passes, the next heartbeat carries the commit.
        self.unsynced.wait_for(rpc.leader_commit).await.map_err(|error| Unreachable::new(&error))?;
        self.network.append_entries(rpc, option).await
    }

    async fn vote(&mut self, rpc: VoteRequest<u64>, option: RPCOption) -> Result<VoteResponse<u64>, Failed> {
        self.network.vote(rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        self.network.full_snapshot(vote, snapshot, cancel, option).await
    }

    fn backoff(&self) -> Backoff {
        self.network.backoff()
    }
}
