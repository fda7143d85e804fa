//! Builds the node's components from their shared dependencies.

use std::{sync::Arc, time::Duration};

use tokio::sync::{mpsc, watch};

use crate::{
    completeness::{Confirmed, Indexer, Question},
    config::Config,
    context::Context,
    cosigner::Cosigner,
    failure::FailureReporter,
    outlets::Dispatcher,
    publisher::Publisher,
    replica::{Applies, Progress},
    signed_tree::SignedTreeFile,
    store::StateStore,
};

pub(super) fn cosigner(
    config: &Config,
    state: &StateStore,
    progress: &watch::Receiver<Progress>,
    confirmed: &watch::Receiver<Confirmed>,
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
    context: &Context,
    interval: Duration,
    applies: Applies,
    questions: mpsc::Receiver<Question>,
    confirmed: watch::Sender<Confirmed>,
    answers: watch::Sender<()>,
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
        questions,
        confirmed,
        answers,
        interval,
        metrics: Arc::clone(&context.metrics),
        failures: context.failures.clone(),
    }
}

pub(super) fn publishing(context: &Context) -> Publisher {
    Publisher {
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

impl Dispatcher {
    /// Builds the dispatcher from the node's configuration and context.
    #[must_use]
    pub fn of(config: &Config, context: &Context) -> Self {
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
