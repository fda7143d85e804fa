//! Gates Raft's outgoing messages. No other node learns of a commit before this node has synced the
//! entry, and nothing is sent under a superseded vote.
//!
//! openraft 0.9.25 leaves the replication tasks of a deposed leader running. Such a task may read
//! the Raft log after the next leader has rewritten it, and send those entries after one of its
//! own: the receiver's log would then end like the new leader's and differ before that, which Raft
//! never checks again. A task reads before it calls the network, and Raft saves the newer vote
//! before it changes the log. So if the vote is still the task's here, what it read is its own log.

use openraft::{
    OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot, Vote,
    error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use tokio::sync::watch;

use crate::{
    member::Member,
    raft::{log::UnsyncedIndex, types::TypeConfig},
};

type RaftRpcError = RPCError<u64, Member, RaftError<u64>>;

/// Wraps Raft's network, and each of its connections.
#[derive(Debug)]
pub struct GatedNetwork<N> {
    /// The wrapped network or connection.
    pub network: N,
    /// The unsynced entries of this node's Raft log.
    pub unsynced: UnsyncedIndex,
    /// The latest vote saved to the Raft log.
    pub vote: watch::Receiver<Option<Vote<u64>>>,
}

impl<N> GatedNetwork<N> {
    /// Returns this node's vote if it is for a later leader than `vote`. Returned as a response, it
    /// stops the replication task.
    fn superseding(&self, vote: Vote<u64>) -> Option<Vote<u64>> {
        self.vote
            .borrow()
            .filter(|own| own.leader_id > vote.leader_id)
    }
}

impl<F: RaftNetworkFactory<TypeConfig>> RaftNetworkFactory<TypeConfig> for GatedNetwork<F> {
    type Network = GatedNetwork<F::Network>;

    async fn new_client(&mut self, target: u64, member: &Member) -> Self::Network {
        GatedNetwork {
            network: self.network.new_client(target, member).await,
            unsynced: self.unsynced.clone(),
            vote: self.vote.clone(),
        }
    }
}

impl<N: RaftNetwork<TypeConfig>> RaftNetwork<TypeConfig> for GatedNetwork<N> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RaftRpcError> {
        if let Some(higher) = self.superseding(rpc.vote) {
            return Ok(AppendEntriesResponse::HigherVote(higher));
        }
        // The wait counts towards Raft's append timeout. If that passes, the next heartbeat carries
        // the commit.
        self.unsynced
            .wait_for(rpc.leader_commit)
            .await
            .map_err(|error| Unreachable::new(&error))?;
        self.network.append_entries(rpc, option).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RaftRpcError> {
        self.network.vote(rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        if let Some(higher) = self.superseding(vote) {
            return Ok(SnapshotResponse::new(higher));
        }
        self.network
            .full_snapshot(vote, snapshot, cancel, option)
            .await
    }

    fn backoff(&self) -> Backoff {
        self.network.backoff()
    }
}
