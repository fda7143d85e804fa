//! Builds the node's components from their shared dependencies.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::{
    checkpoint::{publisher::Publisher, quorum::Quorum},
    config::Config,
    context::NodeContext,
    index::{CommitmentCheckRequest, ConfirmedCommitment, Indexer},
    outlets::OutletDispatcher,
    raft::replica::ApplyFeed,
    schedule::Schedule,
};

pub(super) fn indexing(
    context: &NodeContext,
    quorum: Quorum,
    schedule: Schedule,
    applies: ApplyFeed,
    check_requests: mpsc::Receiver<CommitmentCheckRequest>,
    confirmed: watch::Sender<ConfirmedCommitment>,
    index_updates: watch::Sender<()>,
) -> Indexer {
    Indexer {
        quorum,
        state: context.state.clone(),
        progress: context.progress.clone(),
        published: context.published.clone(),
        leadership: context.leadership.clone(),
        states: applies.states,
        keys: applies.keys,
        inbox: context.inbox.clone(),
        voters: Arc::new(context.peers.clone()),
        check_requests,
        confirmed,
        index_updates,
        schedule,
        metrics: Arc::clone(&context.metrics),
        failures: context.failures.clone(),
    }
}

pub(super) fn publisher(context: &NodeContext, schedule: Schedule) -> Publisher {
    Publisher {
        schedule,
        log_keys: context.log_keys.clone(),
        state: context.state.clone(),
        progress: context.progress.clone(),
        leadership: context.leadership.clone(),
        peers: context.peers.clone(),
        cosigner: context.cosigner.clone(),
        witnesses: Arc::clone(&context.witnesses),
        metrics: Arc::clone(&context.metrics),
        inbox: context.inbox.clone(),
    }
}

impl OutletDispatcher {
    /// Builds the dispatcher from the node's configuration and context.
    pub fn new(config: &Config, context: &NodeContext) -> Self {
        Self {
            origin: Arc::clone(&context.origin),
            node_id: config.node_id,
            node_key: config.node_key.clone(),
            state: context.state.clone(),
            progress: context.progress.clone(),
            leadership: context.leadership.clone(),
            inbox: context.inbox.clone(),
            settings: Arc::clone(&context.outlets),
            metrics: Arc::clone(&context.metrics),
        }
    }
}
