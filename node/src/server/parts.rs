//! Builds the node's components from their shared dependencies.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::{
    checkpoint::{cosigner::Cosigner, publisher::Publisher},
    config::Config,
    context::NodeContext,
    failure::FailureReporter,
    index::{CommitmentCheckRequest, ConfirmedCommitment, Indexer},
    outlets::OutletDispatcher,
    raft::replica::{ApplyFeed, Progress},
    schedule::Schedule,
    storage::{signed_tree::SignedTreeFile, state::StateStore},
};

pub(super) fn cosigner(
    config: &Config,
    state: &StateStore,
    progress: &watch::Receiver<Progress>,
    confirmed: &watch::Receiver<ConfirmedCommitment>,
    signed: SignedTreeFile,
    failures: &FailureReporter,
) -> Cosigner {
    Cosigner {
        genesis: config.genesis.clone(),
        key: config.node_key.clone(),
        state: state.clone(),
        progress: progress.clone(),
        confirmed: confirmed.clone(),
        signed,
        failures: failures.clone(),
    }
}

pub(super) fn indexing(
    context: &NodeContext,
    schedule: Schedule,
    applies: ApplyFeed,
    check_requests: mpsc::Receiver<CommitmentCheckRequest>,
    confirmed: watch::Sender<ConfirmedCommitment>,
    index_updates: watch::Sender<()>,
) -> Indexer {
    Indexer {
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
    #[must_use]
    pub fn of(config: &Config, context: &NodeContext) -> Self {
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
