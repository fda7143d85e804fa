//! Everything that a tenant keeps on disk, except the memory of its sessions.

pub(crate) mod content;
pub(crate) mod directory;
pub(crate) mod fault;
pub(crate) mod queued_event;
pub(crate) mod spool;
pub(crate) mod store;
pub(crate) mod upgrade;

use std::sync::Arc;

use self::{content::TenantContent, spool::DocumentKeys, store::RelayStore};

/// Handles to one tenant's open files.
#[derive(Clone, Debug)]
pub(crate) struct TenantStorage {
    /// The queue of events, and the idempotency records.
    pub(crate) store: Arc<RelayStore>,
    pub(crate) content: TenantContent,
    pub(crate) document_keys: Arc<DocumentKeys>,
}

impl TenantStorage {
    /// Returns how many records the disk has damaged.
    pub(crate) fn damaged_records(&self) -> u64 {
        self.store.damaged_records()
            + self.content.queue.stats().damaged
            + self.document_keys.damaged_records()
    }
}
