//! Stores the context of each session, and what has happened in its tree. It holds no content.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    clock::now_s,
    storage::{
        fault::Fault,
        store::{RelayStore, WriteOp},
    },
};

/// A context is kept for this long after the session's first request.
const KEPT_S: u64 = 30 * 24 * 3_600;
/// More than the store's queue and one of its commits hold.
const RECENT_MAX: usize = 8_192;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SessionContext {
    /// `None` while only other sessions have named it.
    pub(crate) first: Option<FirstRequest>,
    /// The session that it names as its parent, or that spawned it.
    pub(crate) spawner: Option<String>,
    pub(crate) purpose: Option<String>,
    /// Only that of a root counts.
    pub(crate) state: TreeState,
    /// Names this memory of the session to the ledger. Release 0.3.0 wrote none.
    #[serde(default)]
    pub(crate) memory_id: Option<u64>,
    /// The ledger has said whether the session has a past.
    #[serde(default)]
    pub(crate) is_checked: bool,
    /// The digest of the project that the session named before this relay met it. Empty if it may
    /// have named one, and the ledger does not know which.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) logged_project: Option<Vec<u8>>,
    /// The digests of that project's path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) logged_path: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FirstRequest {
    pub(crate) parent: String,
    pub(crate) agent: String,
    /// A pseudonym in place of an address. `None` for the caller's default.
    pub(crate) subject: Option<String>,
}

/// What has happened in a tree of sessions. Nothing here is ever taken back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct TreeState {
    /// It has read untrusted or free text, or the relay cannot rule that out.
    pub(crate) read_free_text: bool,
    /// An agent has written text that a tool may return later.
    pub(crate) has_written: bool,
    /// Some of that text is forgotten.
    pub(crate) has_gap: bool,
    /// It may have read a text from outside that the relay has not seen.
    #[serde(default)]
    pub(crate) has_unseen_text: bool,
    /// A part of it was served elsewhere, or is forgotten.
    #[serde(default)]
    pub(crate) is_partial: bool,
    /// A result is forgotten, cut or never came, so it cannot be searched. Earlier releases did not note that.
    #[serde(default = "is_possible")]
    pub(crate) has_lost_text: bool,
}

fn is_possible() -> bool {
    true
}

impl TreeState {
    /// After a call that the relay no longer remembers.
    pub(crate) const UNKNOWN: Self = Self {
        read_free_text: true,
        has_written: true,
        has_gap: true,
        has_unseen_text: true,
        has_lost_text: true,
        is_partial: false,
    };

    /// After calls that the relay has never seen.
    pub(crate) const PARTIAL: Self = Self {
        is_partial: true,
        ..Self::UNKNOWN
    };

    /// The same, for as long as the ledger accepts that none of them has read text from outside.
    pub(crate) const LOCAL_PAST: Self = Self {
        has_unseen_text: false,
        ..Self::PARTIAL
    };

    pub(crate) const FREE_TEXT: Self = Self {
        read_free_text: true,
        has_written: false,
        has_gap: false,
        has_lost_text: false,
        has_unseen_text: false,
        is_partial: false,
    };

    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            read_free_text: self.read_free_text || other.read_free_text,
            has_written: self.has_written || other.has_written,
            has_gap: self.has_gap || other.has_gap,
            has_unseen_text: self.has_unseen_text || other.has_unseen_text,
            has_lost_text: self.has_lost_text || other.has_lost_text,
            is_partial: self.is_partial || other.is_partial,
        }
    }
}

/// The contexts that were written last, since no request waits for the disk to take one.
#[derive(Debug, Default)]
pub(crate) struct SessionContexts {
    recent: Mutex<RecentContexts>,
    /// Keeps the writes of one context in order.
    pub(crate) writing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct RecentContexts {
    by_key: HashMap<String, SessionContext>,
    order: VecDeque<String>,
}

impl SessionContexts {
    pub(crate) fn read(&self, store: &RelayStore, key: &str) -> Result<SessionContext, Fault> {
        if let Some(context) = self.recent.lock().by_key.get(key) {
            return Ok(context.clone());
        }
        Ok(store.json_record(key)?.unwrap_or_default())
    }

    pub(crate) fn write(&self, key: String, context: SessionContext) -> WriteOp {
        let record = serde_json::to_vec(&context).expect("a context has no maps");

        let recent = &mut *self.recent.lock();
        if recent.by_key.insert(key.clone(), context).is_none() {
            recent.order.push_back(key.clone());
        }
        if recent.order.len() > RECENT_MAX
            && let Some(oldest) = recent.order.pop_front()
        {
            recent.by_key.remove(&oldest);
        }

        WriteOp::PutIdempotencyRecord {
            key,
            record,
            at_s: now_s() + KEPT_S,
        }
    }
}
