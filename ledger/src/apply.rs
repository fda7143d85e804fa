//! The replicated state machine.
//!
//! [`Ledger::apply_in_place`] is the only mutation of replicated state. It reads no clock, no file
//! and no random number, and its outcome does not depend on how submissions were grouped: the same
//! submissions in the same order, at the same times, give the same entries, the same trees and the
//! same state digest.

use crate::state::Tx;
use proofline_proto::{logs, v1};

use crate::commands::access;
use crate::commands::activation;
use crate::commands::commitment;
use crate::commands::containment;
use crate::commands::ending;
use crate::commands::erasure::standing;
use crate::commands::outbox;
use crate::commands::registry;
use crate::commands::{self, genesis};
use crate::events::batch;
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::limits::{ENTRY_BYTES_MAX, LAST_CHECKPOINT_BYTES_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::versions;
use crate::prepare::{PreparedGroup, PreparedItem};
use crate::rules;
use crate::signed::note::Note;
use crate::state::intent_cache::IntentCache;
use crate::state::log::{EntryDraft, Log};
use crate::state::session::SessionCache;
use crate::state::{Ledger, ScratchBuffers};
use crate::storage::key;
use crate::storage::store::{Changes, Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// The result of one apply. `changes` must be committed before the next apply.
#[derive(Debug)]
pub struct ApplyOutput {
    /// Rows to commit atomically.
    pub changes: Changes,
    /// One outcome for each item of the group, in order.
    pub outcomes: Vec<Outcome>,
    /// The note that this apply published, if it did.
    pub checkpoint: Option<Vec<u8>>,
}

/// The result of one submission.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The batch is in the log, from this submission or an earlier attempt.
    Appended(v1::AppendResponse),
    /// The lane is open.
    Opened(v1::OpenLaneResponse),
    /// The command is in the log.
    Commanded(EntryIndex),
    /// The genesis entry was written.
    Began,
    /// The checkpoint was published.
    Published,
    /// The delivery result is in the log.
    Delivered(EntryIndex),
    /// The state commitment is in the log.
    Committed(EntryIndex),
    /// The access is in the log.
    Recorded(EntryIndex),
    /// The submission was refused.
    Refused(Refusal),
}

impl Ledger {
    /// Reads the state machine's head from a store; an empty store is a ledger before its genesis.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows.
    pub fn open(store: &impl Store) -> Result<Self, StoreFault> {
        let log = Log::open(store)?;
        let (rules, tool_maps) = activation::active(store)?.unzip();
        Ok(Self {
            sessions: SessionCache::for_log(log.size().log()),
            log,
            memory: RowCache::default(),
            intents: IntentCache::default(),
            changes: Vec::new(),
            due_erasures: Default::default(),
            generation: 0,
            outlet_generation: 0,
            listeners: None,
            approval_generation: 0,
            rules,
            tool_maps: tool_maps.flatten(),
            observed: None,
            scratch: ScratchBuffers::default(),
        })
    }

    /// Applies one group. Total over its input: every replicated item gets an outcome.
    ///
    /// # Errors
    /// [`StoreFault`] when the local store fails. The replica must stop: its memory may be ahead of
    /// its store.
    pub fn apply(
        &mut self,
        store: &impl Store,
        group: &PreparedGroup,
    ) -> Result<ApplyOutput, StoreFault> {
        let outcomes = self.apply_in_place(store, group)?;
        let checkpoint =
            group
                .items
                .iter()
                .zip(&outcomes)
                .rev()
                .find_map(|applied| match applied {
                    (PreparedItem::Checkpoint(note), Outcome::Published) => Some(note.to_vec()),
                    _ => None,
                });

        Ok(ApplyOutput {
            changes: self.written().collect(),
            outcomes,
            checkpoint,
        })
    }

    /// Applies one group like [`Self::apply`] and returns its outcomes. The rows to commit are not
    /// copied: borrow them with [`Self::written`].
    pub fn apply_in_place(
        &mut self,
        store: &impl Store,
        group: &PreparedGroup,
    ) -> Result<Vec<Outcome>, StoreFault> {
        let mut memory = std::mem::take(&mut self.memory);
        let outcomes = rules::on_deep_stack(|| self.apply_items(store, group, &mut memory));
        self.memory = memory;
        outcomes
    }

    fn apply_items(
        &mut self,
        store: &dyn Store,
        group: &PreparedGroup,
        memory: &mut RowCache,
    ) -> Result<Vec<Outcome>, StoreFault> {
        let mut writes = WriteSet::for_apply(store, memory, self.log.next())?;
        let mut outcomes = Vec::with_capacity(group.items.len());
        self.sessions.trim();

        for item in &group.items {
            let outcome = self.apply_item(&mut writes, group.proposed, item)?;
            outcomes.push(outcome);
            self.complete_many(&mut writes);
        }

        self.log.complete(&mut writes, &mut self.sessions);
        self.sessions.save(&mut writes);
        self.log.save(&mut writes);
        writes.finish();
        Ok(outcomes)
    }

    /// Applies one item. Its containment changes are recorded after it, even if it is refused, and
    /// then the erasures that it has made due.
    fn apply_item(
        &mut self,
        writes: &mut WriteSet<'_>,
        proposed: UnixNanos,
        item: &PreparedItem,
    ) -> Result<Outcome, StoreFault> {
        let outcome = match self.execute_item(writes, proposed, item) {
            Ok(outcome) => outcome,
            Err(ApplyError::Refused(refusal)) => Outcome::Refused(refusal),
            Err(ApplyError::Store(fault)) => return Err(fault),
        };
        containment::record_changes(&mut Tx::new(self, writes))?;
        standing::carry_out_due(&mut Tx::new(self, writes))?;
        Ok(outcome)
    }

    fn execute_item(
        &mut self,
        writes: &mut WriteSet<'_>,
        proposed: UnixNanos,
        item: &PreparedItem,
    ) -> Result<Outcome, ApplyError> {
        if let PreparedItem::Genesis(genesis) = item {
            return self.begin(writes, proposed, genesis);
        }

        if self.log.size() == TreeSize(0) {
            return Err(Refusal::NotBegun.into());
        }

        // Time advances even if the item is refused below.
        self.log.advance(proposed);
        versions::check(item, self.log.version)?;
        ending::check_open(&self.log, item)?;

        match item {
            PreparedItem::Batch(batch) => {
                batch::apply(&mut Tx::new(self, writes), batch).map(Outcome::Appended)
            }
            PreparedItem::OpenLane(open) => {
                batch::open_lane(&mut Tx::new(self, writes), open).map(Outcome::Opened)
            }
            PreparedItem::Command(command) => {
                commands::apply(&mut Tx::new(self, writes), command).map(Outcome::Commanded)
            }
            PreparedItem::Checkpoint(note) => self.publish(writes, note),
            PreparedItem::Commitment(prepared) => {
                commitment::commit(&mut Tx::new(self, writes), prepared).map(Outcome::Committed)
            }
            PreparedItem::Access(access) => {
                access::record(&mut Tx::new(self, writes), access).map(Outcome::Recorded)
            }
            PreparedItem::Delivery(delivery) => {
                outbox::deliver(&mut Tx::new(self, writes), delivery).map(Outcome::Delivered)
            }
            PreparedItem::Genesis(_) => Err(Refusal::AlreadyBegun {
                origin: self.log.origin.clone(),
            }
            .into()),
            PreparedItem::Refused(refusal) => Err(refusal.clone().into()),
        }
    }

    fn begin(
        &mut self,
        writes: &mut WriteSet<'_>,
        proposed: UnixNanos,
        genesis: &v1::Genesis,
    ) -> Result<Outcome, ApplyError> {
        if self.log.size() != TreeSize(0) {
            return Err(Refusal::AlreadyBegun {
                origin: self.log.origin.clone(),
            }
            .into());
        }
        genesis::check_genesis(genesis)?;

        self.log.advance(proposed);
        self.log.origin.clone_from(&genesis.origin);
        self.log.version = genesis.apply_version;
        genesis::write(writes, genesis);

        self.log.append(
            writes,
            EntryDraft::from_body(v1::entry_core::Body::Genesis(genesis.clone())),
        );
        Ok(Outcome::Began)
    }

    /// Stores a note cosigned by a majority of the registered nodes. The root is checked by the
    /// node that serves it: a replica with a different root has diverged, and must not continue as
    /// if the note did not exist.
    fn publish(&self, writes: &mut WriteSet<'_>, note: &[u8]) -> Result<Outcome, ApplyError> {
        let parsed = Note::parse(note)
            .filter(|parsed| parsed.origin == self.log.origin && parsed.size <= self.log.size().0);
        let Some(parsed) = parsed else {
            return Err(Refusal::Malformed("checkpoint").into());
        };

        if self.log.has_ended() && note.len() > LAST_CHECKPOINT_BYTES_MAX {
            return Err(Refusal::Malformed(
                "the last checkpoint does not fit into the next genesis",
            )
            .into());
        }

        let stored = writes.bytes(Table::Checkpoint, key::SINGLE)?;
        let published = stored
            .as_deref()
            .map_or(Some(0), note_size)
            .ok_or_else(|| Table::Checkpoint.damaged(&[]))?;
        if parsed.size <= published {
            return Err(Refusal::CheckpointNotNewer { published }.into());
        }

        let nodes = registry::cosigners_now(writes)?;
        let cosigned = nodes
            .iter()
            .filter(|node| parsed.is_cosigned_by(node))
            .count();
        if cosigned <= nodes.len() / 2 {
            return Err(Refusal::CheckpointNotCosigned {
                cosigned,
                nodes: nodes.len(),
            }
            .into());
        }

        writes.put_bytes(Table::Checkpoint, key::SINGLE, note);
        Ok(Outcome::Published)
    }
}

/// Reads the tree size from a stored checkpoint.
pub fn note_size(note: &[u8]) -> Option<u64> {
    logs::note_size(note)
}

const _: () = assert!(
    crate::limits::EVENT_BYTES_MAX + 5_120 < ENTRY_BYTES_MAX,
    "an event and its frame fit an entry"
);
