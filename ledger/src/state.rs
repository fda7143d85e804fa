//! What the state machine holds between two applies.

use std::sync::Arc;

use proofline_proto::v1;

use crate::carried::Carried;
use crate::contents::Contents;
use crate::hash::Hash;
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::listener::Listener;
use crate::log::Log;
use crate::rules::RuleSet;
use crate::session::Sessions;
use crate::store::{ChangeRef, Changes, Store};
use crate::writes::{Memory, Writes};

/// Entries that are completed at once. Sixteen hashes go side by side, and those of a session's roots come from several entries.
const COMPLETED_TOGETHER: usize = 64;

/// The state machine between two applies.
#[derive(Debug)]
pub struct Ledger {
    pub(crate) log: Log,
    pub(crate) sessions: Sessions,
    pub(crate) memory: Memory,
    /// Changes of what is contained that the submission under way caused, until their entries are made.
    pub(crate) changes: Vec<v1::Containment>,
    /// Rises whenever what is contained changes, in this process: what was looked up before may hold no longer.
    pub(crate) generation: u64,
    /// Rises whenever an outlet or what waits for it changes, in this process.
    pub(crate) outlet_generation: u64,
    /// Outlets that name approvals and findings, once they were looked up.
    pub(crate) listeners: Option<Arc<[Listener]>>,
    /// Rises whenever somebody answers a request for an approval, in this process.
    pub(crate) approval_generation: u64,
    /// The active rules.
    pub(crate) rules: Option<RuleSet>,
    /// Facts of each event, for who asks for them.
    pub(crate) observed: Option<Vec<(EntryIndex, v1::Facts)>>,
    pub(crate) room: Room,
}

/// What is made for every event, and whose memory the next one uses again.
#[derive(Debug, Default)]
pub(crate) struct Room {
    pub(crate) events: Contents,
    pub(crate) facts: Option<Box<v1::Facts>>,
    pub(crate) row: Vec<u8>,
}

impl Ledger {
    /// Completes what was appended once it is as much as is hashed well together; what waits longer grows cold in the processor.
    /// Whatever appends many entries calls it.
    pub(crate) fn complete_many<S: Store>(&mut self, writes: &mut Writes<'_, S>) {
        if self.log.incomplete() >= COMPLETED_TOGETHER {
            self.log.complete(writes, &mut self.sessions);
        }
    }

    /// Finds out from now on which keys the entries carry.
    pub fn note_keys(&mut self) {
        self.log.keys = Some(Carried::default());
    }

    /// Takes what was found of keys since it was taken last; `None` when it was not asked for, or no entry came.
    pub fn take_keys(&mut self) -> Option<Carried> {
        self.log.keys.as_mut().and_then(Carried::take)
    }

    /// Frees changes that were committed. [`Self::apply_in_place`] spares making them.
    pub fn recycle(&mut self, changes: Changes) {
        drop(changes);
    }

    /// Returns what the last apply wrote, by table and key. No key occurs twice.
    pub fn written(&self) -> impl Iterator<Item = ChangeRef<'_>> + Clone {
        self.memory.written()
    }

    /// Returns the name of the log, empty before genesis.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.log.origin
    }

    /// Returns a number that rises whenever what is contained changes, and says nothing else.
    #[must_use]
    pub fn containment_generation(&self) -> u64 {
        self.generation
    }

    /// Returns a number that rises whenever an outlet or what waits for it changes, and says nothing else.
    #[must_use]
    pub fn outlet_generation(&self) -> u64 {
        self.outlet_generation
    }

    /// Returns a number that rises whenever somebody answers a request for an approval, and says nothing else.
    #[must_use]
    pub fn approval_generation(&self) -> u64 {
        self.approval_generation
    }

    /// Returns the active rules.
    #[must_use]
    pub fn rules(&self) -> Option<&RuleSet> {
        self.rules.as_ref()
    }

    /// Returns the apply version in force, 0 before the first entry.
    #[must_use]
    pub fn apply_version(&self) -> u32 {
        self.log.version
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn tree_size(&self) -> TreeSize {
        self.log.size()
    }

    /// Returns the root of the log tree over every entry.
    #[must_use]
    pub fn log_root(&self) -> Hash {
        self.log.root()
    }

    /// Returns the running hash over each entry's writes: equal on every replica of the same size.
    #[must_use]
    pub fn state_digest(&self) -> Hash {
        self.log.digest()
    }

    /// Returns how many entries the newest state commitment covers, 0 before the first.
    #[must_use]
    pub fn committed(&self) -> TreeSize {
        TreeSize(self.log.committed)
    }

    /// Tells whether the end of the log is ordered, and waits for the last state commitment.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.log.end.is_some() && !self.log.has_ended()
    }

    /// Returns how many erasures were granted so far.
    #[must_use]
    pub fn erasures(&self) -> u64 {
        self.log.erasures
    }

    /// Returns the committed time of the newest entry.
    #[must_use]
    pub fn last_committed(&self) -> UnixNanos {
        self.log.now()
    }
}
