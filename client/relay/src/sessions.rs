//! Session state: what the relay remembers between the calls of a session.
//!
//! A session's *context* is its person, purpose and parent, and holds no content. Its *memory* has
//! the prompts and results that show where the targets of later calls came from; erasures destroy
//! it.

pub(crate) mod call_record;
pub(crate) mod context;
pub(crate) mod context_store;
mod erasures;
pub(crate) mod judged_calls;
pub(crate) mod memory;
pub(crate) mod missing_results;
pub(crate) mod prompt_author;
pub(crate) mod prompts;
pub(crate) mod recall;
pub(crate) mod remembering;
pub(crate) mod request_keys;
mod series;
pub(crate) mod tool_call;
pub(crate) mod workspaces;

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use anyhow::Result;
use proofline_tools::{Call, CallClassifier, Pseudonyms, Workspace};

use self::{
    context::{ContextUpdate, SessionTree},
    context_store::SessionContexts,
    memory::SessionMemory,
    missing_results::MissingResults,
    series::KnownSeries,
};
use crate::{
    delivery::{
        circuit_breaker::CircuitBreaker, progress::DeliveryProgress, registration::Registration,
    },
    policy::tool_maps::{ActiveMaps, ToolMaps},
    storage::{TenantStorage, fault::Fault},
};

/// The state of one tenant's sessions.
#[derive(Debug)]
pub(crate) struct Sessions {
    contexts: SessionContexts,
    memory: SessionMemory,
    pub(crate) missing_results: MissingResults,
    series: KnownSeries,
    generation: u64,
    /// Keys do not change while the relay runs.
    keys_fingerprint: OnceLock<Vec<u8>>,
    breaker: CircuitBreaker,
    progress: Arc<DeliveryProgress>,
    registration: Arc<Registration>,
    storage: TenantStorage,
    maps: Arc<ToolMaps>,
}

impl Sessions {
    pub(crate) fn open(
        directory: &Path,
        registration: &Arc<Registration>,
        storage: &TenantStorage,
        maps: &Arc<ToolMaps>,
        progress: Arc<DeliveryProgress>,
    ) -> Result<Self> {
        let memory_bytes_max = registration.config.memory_max_mib.saturating_mul(1 << 20);

        Ok(Self {
            contexts: SessionContexts::default(),
            memory: SessionMemory::open(directory, memory_bytes_max)?,
            missing_results: MissingResults::default(),
            series: KnownSeries::default(),
            generation: recall::generation(&storage.store)?,
            keys_fingerprint: OnceLock::new(),
            breaker: CircuitBreaker::default(),
            progress,
            registration: Arc::clone(registration),
            storage: storage.clone(),
            maps: Arc::clone(maps),
        })
    }

    pub(crate) fn memory(&self) -> &SessionMemory {
        &self.memory
    }

    /// Begins a change to the contexts of a caller's sessions.
    pub(crate) fn update<'a>(&'a self, caller: &'a str) -> ContextUpdate<'a> {
        ContextUpdate::new(self, caller)
    }

    /// Returns a session's tree as it is stored.
    pub(crate) fn tree(&self, caller: &str, session: &str) -> Result<SessionTree, Fault> {
        self.update(caller).tree(session)
    }

    /// Returns a classifier that knows the records which earlier results showed of the call's
    /// resources.
    pub(crate) async fn classifier<'a>(
        &self,
        maps: &'a ActiveMaps,
        call: &Call<'_>,
        workspace: &Workspace,
        tree: &SessionTree,
    ) -> CallClassifier<'a> {
        // The privacy filter gives people their pseudonyms afterwards.
        let classifier = CallClassifier::new(&maps.tools, "", &Pseudonyms::AsGiven)
            .in_workspace(workspace.clone());

        let records = self
            .memory
            .records(&tree.key, &classifier.record_uris(call))
            .await;
        let classifier = classifier.with_records(records);
        if tree.state.is_partial {
            classifier.lacking_records()
        } else {
            classifier
        }
    }
}
