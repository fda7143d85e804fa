//! The state machine's in-memory state between applies.

pub(crate) mod approval_scope;
pub(crate) mod blocked_calls;
pub(crate) mod hand_offs;
pub(crate) mod idle_sessions;
pub(crate) mod intent_cache;
pub(crate) mod live_tokens;
pub(crate) mod log;
pub(crate) mod products;
pub(crate) mod requests;
pub(crate) mod session;

use std::sync::Arc;

use proofline_proto::v1;

use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::index::postings::KeyPostings;
use crate::model::listener::NoticeSubscriber;
use crate::prepare::event_buffer::EventBuffer;
use crate::rules::RuleSet;
use crate::state::intent_cache::IntentCache;
use crate::state::log::Log;
use crate::state::session::SessionCache;
use crate::storage::store::ChangeRef;
use crate::storage::writes::{RowCache, WriteSet};

/// Entries hashed per batch. Sixteen hashes run in parallel, and those of session roots come from
/// several entries.
const HASH_BATCH_ENTRIES: usize = 64;

/// The state machine between two applies.
#[derive(Debug)]
pub struct Ledger {
    pub(crate) log: Log,
    pub(crate) sessions: SessionCache,
    pub(crate) memory: RowCache,
    pub(crate) intents: IntentCache,
    /// Containment changes of the current submission that are not yet recorded as entries.
    pub(crate) changes: Vec<v1::Containment>,
    /// A process-local counter of containment changes, which invalidates cached lookups.
    pub(crate) generation: u64,
    /// A process-local counter of changes to outlets and their queues.
    pub(crate) outlet_generation: u64,
    /// Cached outlets that subscribe to approvals or findings.
    pub(crate) listeners: Option<Arc<[NoticeSubscriber]>>,
    /// A process-local counter of resolved approval requests.
    pub(crate) approval_generation: u64,
    /// The active rules.
    pub(crate) rules: Option<RuleSet>,
    /// The digest of the tool maps that were activated with them.
    pub(crate) tool_maps: Option<Hash>,
    /// The facts of each event, if collection is enabled.
    pub(crate) observed: Option<Vec<(EntryIndex, v1::Facts)>>,
    /// The erasures whose last hold the current submission has ended, and that hold.
    pub(crate) due_erasures: (Vec<v1::StandingErasure>, u64),
    pub(crate) scratch: ScratchBuffers,
}

/// Buffers reused from one event to the next.
#[derive(Debug, Default)]
pub(crate) struct ScratchBuffers {
    pub(crate) events: EventBuffer,
    pub(crate) facts: Option<Box<v1::Facts>>,
    pub(crate) row: Vec<u8>,
    /// What recent events have linked to their subjects.
    pub(crate) recent_links: foldhash::HashSet<Box<[u8]>>,
}

/// What one apply changes: the ledger's memory, and the rows that it is about to write.
pub(crate) struct Tx<'a, 'w> {
    pub(crate) ledger: &'a mut Ledger,
    pub(crate) writes: &'a mut WriteSet<'w>,
}

impl<'a, 'w> Tx<'a, 'w> {
    pub(crate) fn new(ledger: &'a mut Ledger, writes: &'a mut WriteSet<'w>) -> Self {
        Self { ledger, writes }
    }
}

impl Ledger {
    /// Completes the appended entries once they fill a hash batch; waiting longer would evict them
    /// from the CPU cache. Code that appends many entries must call this.
    pub(crate) fn complete_many(&mut self, writes: &mut WriteSet<'_>) {
        if self.log.incomplete() >= HASH_BATCH_ENTRIES {
            self.log.complete(writes, &mut self.sessions);
        }
    }

    /// Empties the caches of rows and intents. With `always_asks`, no intent is cached afterwards, and
    /// lookups go to the store even if the row must be absent. Tests use it to show that no result
    /// changes.
    pub fn evict_rows(&mut self, always_asks: bool) {
        self.memory = RowCache::default();
        self.memory.always_asks = always_asks;

        self.intents = IntentCache::default();
        self.intents.is_off = always_asks;
    }

    /// Starts collecting the keys that new entries carry.
    pub fn collect_keys(&mut self) {
        self.log.keys = Some(KeyPostings::default());
    }

    /// Takes the postings collected since the last call; `None` if collection is off or there are
    /// no new entries.
    pub fn take_keys(&mut self) -> Option<KeyPostings> {
        self.log.keys.as_mut().and_then(KeyPostings::take)
    }

    /// Starts collecting the exact facts of new events.
    pub fn collect_facts(&mut self) {
        self.log.new_facts = Some(Vec::new());
    }

    /// Takes the facts collected since the last call, each with the index of its event.
    pub fn take_facts(&mut self) -> Vec<v1::IndexedEntry> {
        self.log
            .new_facts
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Returns what the last apply wrote, by table and key. No key occurs twice.
    pub fn written(&self) -> impl Iterator<Item = ChangeRef<'_>> + Clone {
        self.memory.written()
    }

    /// Returns the name of the log, empty before genesis.
    pub fn origin(&self) -> &str {
        &self.log.origin
    }

    /// Returns an opaque counter that increases on every containment change.
    pub fn containment_generation(&self) -> u64 {
        self.generation
    }

    /// Returns an opaque counter that increases whenever an outlet or its queue changes.
    pub fn outlet_generation(&self) -> u64 {
        self.outlet_generation
    }

    /// Returns an opaque counter that increases whenever an approval request is resolved.
    pub fn approval_generation(&self) -> u64 {
        self.approval_generation
    }

    /// Returns the active rules.
    pub fn rules(&self) -> Option<&RuleSet> {
        self.rules.as_ref()
    }

    /// Returns the active apply version, 0 before the first entry.
    pub fn apply_version(&self) -> u32 {
        self.log.version
    }

    /// Returns the number of entries.
    pub fn tree_size(&self) -> TreeSize {
        self.log.size()
    }

    /// Returns the root of the log tree over every entry.
    pub fn log_root(&self) -> Hash {
        self.log.root()
    }

    /// Returns the running hash over each entry's writes: equal on every replica of the same size.
    pub fn state_digest(&self) -> Hash {
        self.log.digest()
    }

    /// Returns how many entries the newest state commitment covers, 0 before the first.
    pub fn committed(&self) -> TreeSize {
        TreeSize(self.log.committed)
    }

    /// Returns whether the log is ending and waits for its last state commitment.
    pub fn is_ending(&self) -> bool {
        self.log.end.is_some() && !self.log.has_ended()
    }

    /// Returns how many erasures were granted so far.
    pub fn erasures(&self) -> u64 {
        self.log.erasures
    }

    /// Returns the committed time of the newest entry.
    pub fn last_committed(&self) -> UnixNanos {
        self.log.now()
    }
}
