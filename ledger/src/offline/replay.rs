//! Re-derives the whole state from the entries alone, and reports the first entry that this ledger
//! would not have written.

mod inputs;
mod states;

use std::collections::VecDeque;

use proofline_proto::{logs, v1};
use prost::bytes::Bytes;
use thiserror::Error;
use v1::entry_core::Body;

use self::inputs::Signature;
pub use self::inputs::{CheckedSignatures, ReplayEntry};
pub use self::states::MapCheck;
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::index::postings::RecentKeys;
use crate::model::event::EventRejection;
use crate::model::refusal::Refusal;
use crate::offline::replay::states::StateDigests;
use crate::prepare::{
    PreparedAccess, PreparedBatch, PreparedCommand, PreparedCommitment, PreparedDelivery,
    PreparedEvent, PreparedGroup, PreparedItem, PreparedOpenLane, events_root,
};
use crate::reads::completeness::KeyIndex;
use crate::reads::listing;
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::store::{Change, Changes, MapStore, StoreFault, Table, WritableStore};
use crate::succession::{ChunkHasher, LogEnd, SuccessionError, close_log};

/// The first difference between a log and its replay.
#[derive(Debug, Error)]
pub enum Divergence {
    /// The bytes are not a valid entry.
    #[error("entry {0} cannot be read")]
    Unreadable(EntryIndex),
    /// The state machine would have refused what the entry records.
    #[error("entry {index} records what the ledger refuses: {refusal}")]
    Refused {
        /// First entry of the submission.
        index: EntryIndex,
        /// Why.
        refusal: Refusal,
    },
    /// The state machine produces different bytes for the same submission.
    #[error("entry {0} differs from the entry that replaying its submission produces")]
    Different(EntryIndex),
    /// The entries end inside a batch, or before the last submission's derived entries.
    #[error("the entries end in the middle of a submission, at entry {0}")]
    Incomplete(EntryIndex),
    /// A state commitment's map root differs from the recomputed one.
    #[error(
        "entry {index} commits to the map {recorded:?} over {size} entries, which give \
         {computed:?}"
    )]
    OtherMap {
        /// The commitment.
        index: EntryIndex,
        /// The size that it covers.
        size: TreeSize,
        /// The recorded root.
        recorded: Hash,
        /// The recomputed root.
        computed: Hash,
    },
    /// A state commitment's state digest differs from the recomputed one.
    #[error(
        "entry {index} commits to the state {recorded:?} after {size} entries, which give \
         {computed:?}"
    )]
    OtherState {
        /// The commitment.
        index: EntryIndex,
        /// The size that it covers.
        size: TreeSize,
        /// The recorded digest.
        recorded: Hash,
        /// The recomputed digest.
        computed: Hash,
    },
    /// A state commitment covers a size at which no submission ended.
    #[error("entry {index} commits to a state after {size} entries, but no submission ends there")]
    NoState {
        /// The commitment.
        index: EntryIndex,
        /// The size that it covers.
        size: TreeSize,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// A replay in progress. Entries are pushed one by one, in order, log after log.
#[derive(Debug)]
pub struct Replay<S = MapStore> {
    ledger: Ledger,
    store: S,
    origin: String,
    batch: Option<PendingBatch>,
    states: StateDigests,
    /// The signatures of upcoming batches, once any were supplied.
    signatures: Option<VecDeque<Signature>>,
    /// The number of entries pushed. The ledger may be ahead, because some submissions append
    /// derived entries.
    pushed: u64,
    /// The keys of the entries that the key index does not have yet.
    keys: RecentKeys,
    key_index: Option<KeyIndex>,
    deferred: Option<Vec<MapCheck>>,
    /// False while the store has only the starting state of the next log.
    has_key_index: bool,
}

/// A batch whose entries are not all pushed yet.
#[derive(Debug)]
struct PendingBatch {
    first: EntryIndex,
    at: v1::BatchPosition,
    time: UnixNanos,
    events: Vec<PreparedEvent>,
    entries: Vec<Bytes>,
}

impl Replay {
    /// Starts from an empty state.
    ///
    /// # Errors
    /// None in practice: the store is a map in memory.
    pub fn new() -> Result<Self, Divergence> {
        Self::over(MapStore::default())
    }
}

impl<S: WritableStore> Replay<S> {
    /// Starts from an empty state, and fills an empty store.
    pub fn over(store: S) -> Result<Self, Divergence> {
        let mut ledger = Ledger::open(&store)?;
        ledger.collect_keys();

        Ok(Self {
            ledger,
            keys: RecentKeys::default(),
            store,
            origin: String::new(),
            batch: None,
            states: StateDigests::default(),
            signatures: None,
            pushed: 0,
            key_index: None,
            deferred: None,
            has_key_index: true,
        })
    }

    /// Continues from a [`crate::StartingState`]. The next entry must be the successor's genesis,
    /// which checks the inherited rows.
    pub fn after_ended_log(store: S) -> Result<Self, Divergence> {
        let mut replay = Self::over(store)?;
        replay.pushed = replay.ledger.tree_size().0;
        replay.has_key_index = false;
        Ok(replay)
    }

    /// Keeps the facts of each event from now on, for [`observed`](Self::observed).
    pub fn observing(mut self) -> Self {
        self.ledger.observed = Some(Vec::new());
        self
    }

    /// Returns the facts of the events that were applied since the last call.
    pub fn observed(&mut self) -> Vec<(EntryIndex, v1::Facts)> {
        self.ledger
            .observed
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Supplies the signatures of the next batches, which another thread has checked. From now on each
    /// batch needs one, which is stored.
    pub fn sign_with_checked(&mut self, checked: CheckedSignatures) {
        self.signatures.get_or_insert_default().extend(checked.0);
    }

    /// Leaves the key index, and the check of each state commitment's map, to the caller. It must
    /// run every check that [`Self::take_map_checks`] returns, in order, before it pushes the next
    /// log's genesis or finishes. `keys` gets the keys of new entries.
    pub fn defer_map_checks(&mut self, keys: RecentKeys) {
        self.keys = keys;
        self.deferred = Some(Vec::new());
    }

    /// Returns the checks that are due since the last call.
    pub fn take_map_checks(&mut self) -> Vec<MapCheck> {
        self.deferred
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Stores the log's checkpoints, which are not entries.
    pub fn keep_checkpoints(
        &mut self,
        newest: Vec<u8>,
        former: Vec<v1::FormerCheckpoint>,
    ) -> Result<(), Divergence> {
        let notes = former
            .into_iter()
            .map(|former| {
                (
                    former.command_index.to_be_bytes().to_vec(),
                    former.checkpoint,
                )
            })
            .chain([(key::SINGLE.to_vec(), newest)]);

        Ok(self.store.write(Changes {
            rows: notes
                .map(|(key, note)| Change {
                    table: Table::Checkpoint,
                    key,
                    value: Some(note),
                })
                .collect(),
        })?)
    }

    /// Takes the next entry.
    ///
    /// # Errors
    /// [`Divergence`] at the first entry that the state machine would not have written.
    pub fn push(&mut self, exact: Bytes) -> Result<(), Divergence> {
        self.push_parsed(ReplayEntry::parse(exact))
    }

    /// Like [`Self::push`], with an entry that another thread has parsed.
    ///
    /// # Errors
    /// As for [`Self::push`].
    pub fn push_parsed(
        &mut self,
        ReplayEntry {
            exact,
            time,
            body,
            event,
        }: ReplayEntry,
    ) -> Result<(), Divergence> {
        let index = EntryIndex(self.pushed);
        self.pushed += 1;

        // Turn the entry back into the submission that caused it. The entries of a batch are
        // collected until it is complete.
        let item = match body.ok_or(Divergence::Unreadable(index))? {
            Body::Event(recorded) => {
                let event = event.ok_or(Divergence::Unreadable(index))?;
                return self.push_event(index, time, recorded.at, event, exact);
            }
            Body::Rejection(rejection) => {
                let leaf =
                    Hash::from_slice(&rejection.event_leaf).ok_or(Divergence::Unreadable(index))?;
                let rejected = Err(EventRejection::recorded(&rejection));
                let event = PreparedEvent {
                    leaf,
                    bytes: rejection.event_bytes,
                    exact: rejected,
                    rejected_session: Some(Box::new(v1::SessionRef {
                        session_id: rejection.session_id,
                        parent_session_id: rejection.parent_session_id,
                        ..Default::default()
                    })),
                    private_field: rejection.field,
                };
                return self.push_event(index, time, rejection.at, event, exact);
            }
            Body::Genesis(v1::Genesis {
                predecessor: Some(before),
                ..
            }) if index.0 > 0 => return self.succeed(index, *before, &exact),
            Body::Genesis(genesis) => {
                self.origin.clone_from(&genesis.origin);
                PreparedItem::Genesis(Box::new(genesis))
            }
            Body::Command(command) => item(
                PreparedCommand::new(command, &self.origin),
                PreparedItem::Command,
                index,
            )?,
            Body::LaneOpened(opened) => {
                let request = opened.request.ok_or(Divergence::Unreadable(index))?;
                item(
                    PreparedOpenLane::new(request, &self.origin),
                    PreparedItem::OpenLane,
                    index,
                )?
            }
            Body::LaneClosed(closed) => {
                let at = closed.at.ok_or(Divergence::Unreadable(index))?;
                let batch = self.committed_batch(&at, Vec::new())?;
                item(batch, PreparedItem::Batch, index)?
            }
            Body::Equivocation(equivocation) => {
                let second = equivocation.second.ok_or(Divergence::Unreadable(index))?;
                item(
                    PreparedBatch::with_statement(second, Vec::new(), &self.origin),
                    PreparedItem::Batch,
                    index,
                )?
            }
            Body::OutletDelivery(delivery) => item(
                PreparedDelivery::new(delivery, &self.origin),
                PreparedItem::Delivery,
                index,
            )?,
            Body::AccessRecorded(access) => item(
                PreparedAccess::new(access, &self.origin),
                PreparedItem::Access,
                index,
            )?,
            Body::ErasureDeferred(deferred) => {
                let command = deferred.command.ok_or(Divergence::Unreadable(index))?;
                item(
                    PreparedCommand::new(command, &self.origin),
                    PreparedItem::Command,
                    index,
                )?
            }
            Body::StateCommitment(commitment) => {
                let claimed = commitment.clone();
                let prepared = item(
                    PreparedCommitment::new(commitment),
                    PreparedItem::Commitment,
                    index,
                )?;
                self.check_next(index)?;
                self.apply(index, time, prepared, &[exact])?;

                let map = self.states.check(index, &claimed)?;
                return match &mut self.deferred {
                    Some(checks) => {
                        checks.push(map);
                        Ok(())
                    }
                    None => map.run(&mut self.store, &self.keys, &mut self.key_index),
                };
            }
            // The previous submission already produced this entry.
            Body::Containment(_)
            | Body::ErasureCarriedOut(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => {
                return self.check_made(index, &exact);
            }
        };

        self.check_next(index)?;
        self.apply(index, time, item, &[exact])
    }

    /// Derives the next log, and compares its genesis. `end` is the index after the last entry that
    /// was pushed.
    fn succeed(
        &mut self,
        end: EntryIndex,
        predecessor: v1::Predecessor,
        exact: &Bytes,
    ) -> Result<(), Divergence> {
        self.check_next(end)?;

        let index = EntryIndex(logs::first(logs::log_of(end.0) + 1));
        let has_key_index = std::mem::replace(&mut self.has_key_index, true);
        if let Some(loss) = predecessor.loss().filter(|_| has_key_index) {
            let recorded = Hash::from_slice(&loss.map_root).ok_or(Divergence::Unreadable(index))?;
            let computed = close_log(&mut self.store, predecessor.checkpoint.clone(), true)?;
            if computed != recorded {
                return Err(Divergence::OtherMap {
                    index,
                    size: TreeSize(end.0),
                    recorded,
                    computed,
                });
            }
        }

        let ending = LogEnd {
            order: predecessor.order.ok_or(Divergence::Unreadable(index))?,
            checkpoint: predecessor.checkpoint,
        };
        let changes = self
            .ledger
            .succeed(&self.store, ChunkHasher::default(), ending)
            .map_err(|error| match error {
                SuccessionError::Refused(refusal) => Divergence::Refused { index, refusal },
                SuccessionError::Store(fault) => fault.into(),
            })?;

        self.store.leave_log()?;
        self.store.write(changes)?;
        self.states
            .reached(self.ledger.tree_size(), self.ledger.state_digest());

        self.origin = self.ledger.origin().to_owned();
        self.pushed = index.0 + 1;
        self.check_made(index, exact)
    }

    fn check_next(&self, index: EntryIndex) -> Result<(), Divergence> {
        if index.0 == self.ledger.tree_size().0 {
            Ok(())
        } else {
            Err(Divergence::Different(index))
        }
    }

    /// Ends the replay and returns the resulting state.
    ///
    /// # Errors
    /// [`Divergence::Incomplete`] when the entries end inside a batch.
    pub fn finish(self) -> Result<(Ledger, S), Divergence> {
        match self.batch {
            Some(pending) => Err(Divergence::Incomplete(pending.first)),
            // The last submission produces more entries than were pushed.
            None if self.pushed != self.ledger.tree_size().0 => {
                Err(Divergence::Incomplete(EntryIndex(self.pushed)))
            }
            None => Ok((self.ledger, self.store)),
        }
    }

    /// Checks an entry that the ledger has already derived.
    fn check_made(&self, index: EntryIndex, exact: &Bytes) -> Result<(), Divergence> {
        let made = listing::entry(&self.store, index)?;
        if self.batch.is_none() && made.as_deref() == Some(exact) {
            Ok(())
        } else {
            Err(Divergence::Different(index))
        }
    }

    /// Adds an event to the pending batch, and applies the batch once it is complete.
    fn push_event(
        &mut self,
        index: EntryIndex,
        time: UnixNanos,
        at: Option<v1::BatchPosition>,
        event: PreparedEvent,
        exact: Bytes,
    ) -> Result<(), Divergence> {
        let at = at.ok_or(Divergence::Unreadable(index))?;
        let count = at.count as usize;
        if self.batch.is_none() && index.0 != self.ledger.tree_size().0 {
            return Err(Divergence::Different(index));
        }

        let new = || PendingBatch {
            first: index,
            at,
            time,
            events: Vec::new(),
            entries: Vec::new(),
        };
        let pending = self.batch.get_or_insert_with(new);
        pending.events.push(event);
        pending.entries.push(exact);

        if pending.events.len() < count {
            return Ok(());
        }
        let Some(pending) = self.batch.take() else {
            return Ok(());
        };

        let batch = self.committed_batch(&pending.at, pending.events)?;
        let item = item(batch, PreparedItem::Batch, pending.first)?;
        self.apply(pending.first, pending.time, item, &pending.entries)
    }

    /// Rebuilds a batch from its entries and the prior state: the key from the registry, `previous`
    /// from the lane.
    fn committed_batch(
        &mut self,
        at: &v1::BatchPosition,
        events: Vec<PreparedEvent>,
    ) -> Result<Result<PreparedBatch, Refusal>, Divergence> {
        let head =
            listing::collector_head(&self.store, &at.collector_id, crate::ids::Lane(at.lane))?;
        let registered = listing::collector(&self.store, &at.collector_id)?
            .and_then(|collector| collector.registration);
        let given = self.signatures.as_mut().and_then(VecDeque::pop_front);

        let statement = v1::BatchStatement {
            public_key: registered
                .map(|registration| registration.public_key)
                .unwrap_or_default(),
            collector_id: at.collector_id.clone(),
            lane: at.lane,
            epoch: at.epoch,
            sequence: at.sequence,
            previous: head
                .last
                .map_or_else(|| Hash::ZERO.0.to_vec(), |last| last.digest),
            event_count: u32::try_from(events.len()).unwrap_or(u32::MAX),
            events_root: events_root(&events).0.to_vec(),
            signature: given
                .as_ref()
                .map(|given| given.statement.signature.clone())
                .unwrap_or_default(),
        };

        // A check by another thread counts only if it was of exactly this statement, in this log.
        let is_verified = given.is_some_and(|given| {
            given.statement == statement && given.verified_for.as_deref() == Some(&self.origin)
        });
        let prepare = if self.signatures.is_some() && !is_verified {
            PreparedBatch::with_statement
        } else {
            PreparedBatch::committed
        };
        Ok(prepare(statement, events, &self.origin))
    }

    /// Applies a submission, and compares the entries that it produces with `expected`.
    fn apply(
        &mut self,
        index: EntryIndex,
        time: UnixNanos,
        item: PreparedItem,
        expected: &[Bytes],
    ) -> Result<(), Divergence> {
        let group = PreparedGroup {
            proposed: time,
            items: vec![item],
        };
        let before = self.ledger.tree_size();
        let applied = self.ledger.apply(&self.store, &group)?;

        let is_as_expected = {
            let mut written = applied
                .changes
                .rows
                .iter()
                .filter(|row| row.table == Table::Entries);
            (index.0..).zip(expected).all(|(index, expected)| {
                written.next().is_some_and(|row| {
                    row.key[..] == key::entry(EntryIndex(index))[..]
                        && row.value.as_deref() == Some(expected)
                })
            })
        };

        self.store.write(applied.changes)?;
        if let Some(found) = self.ledger.take_keys() {
            self.keys.push(found);
        }
        self.states
            .reached(self.ledger.tree_size(), self.ledger.state_digest());

        // The log has an entry here, so a submission that appends none is a divergence.
        if self.ledger.tree_size() == before {
            let refusal = applied
                .outcomes
                .into_iter()
                .find_map(|outcome| match outcome {
                    crate::apply::Outcome::Refused(refusal) => Some(refusal),
                    _ => None,
                });
            return Err(refusal.map_or(Divergence::Different(index), |refusal| {
                Divergence::Refused { index, refusal }
            }));
        }

        // Read the entries back to find the one that differs.
        if !is_as_expected {
            for (index, expected) in (index.0..).map(EntryIndex).zip(expected) {
                if listing::entry(&self.store, index)?.as_deref() != Some(expected) {
                    return Err(Divergence::Different(index));
                }
            }
        }

        Ok(())
    }
}

fn item<T>(
    prepared: Result<T, Refusal>,
    wrap: impl FnOnce(T) -> PreparedItem,
    index: EntryIndex,
) -> Result<PreparedItem, Divergence> {
    prepared
        .map(wrap)
        .map_err(|refusal| Divergence::Refused { index, refusal })
}
