//! Begins the next log from the state of one that has ended.
//!
//! Most tables are inherited unchanged, because an index identifies its log. Old entries stay in
//! place until a [`Sweep`] drops them, so almost nothing is copied. The successor is a function of
//! the old entries and the [`LogEnd`], so every node and every replay derives it independently.

mod chunks;
mod inheritance;
mod loss;
mod picked;
mod starting_state;
mod sweep;
mod time_repair;

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};
use prost::Message as _;
use thiserror::Error;
use v1::entry_core::Body;

pub use self::chunks::ChunkHasher;
pub use self::inheritance::Inheritance;
pub use self::starting_state::{StartingState, SweptRowsError, check_swept};
pub use self::sweep::Sweep;
use crate::apply::note_size;
use crate::commands::{self, ending, passkeys, registry};
use crate::crypto::hash::Hash;
use crate::entry::damaged;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::ENTRY_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedCommand;
use crate::reads::completeness::{KeyIndex, newest_commitment};
use crate::reads::{listing, outlets};
use crate::state::intent_cache::IntentCache;
use crate::state::log::EntryDraft;
use crate::state::session::SessionCache;
use crate::state::{Ledger, idle_sessions};
use crate::storage::key;
use crate::storage::store::{Change, Changes, Store, StoreFault, Table, WritableStore};
use crate::storage::writes::{RowCache, WriteSet};

/// The maximum overhead of an entry beyond its body.
const FRAME_BYTES: usize = 64;

/// How a log ended.
#[derive(Clone, Debug)]
pub struct LogEnd {
    /// The signed `EndLog`.
    pub order: v1::SignedCommand,
    /// The checkpoint over all of its entries.
    pub checkpoint: Vec<u8>,
}

/// Why the successor could not start.
#[derive(Debug, Error)]
pub enum SuccessionError {
    /// The order is not valid for this log.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

impl From<ApplyError> for SuccessionError {
    fn from(error: ApplyError) -> Self {
        match error {
            ApplyError::Refused(refusal) => refusal.into(),
            ApplyError::Store(fault) => fault.into(),
        }
    }
}

impl Ledger {
    /// Returns how the log ended, once its last entry is published. The successor must begin before
    /// the next apply.
    pub fn ending(&self, store: &impl Store) -> Result<Option<LogEnd>, StoreFault> {
        let Some(order) = self.planned_order(store)? else {
            return Ok(None);
        };
        let last =
            listing::checkpoint(store)?.filter(|note| note_size(note) == Some(self.log.size().0));
        Ok(last.map(|checkpoint| LogEnd { order, checkpoint }))
    }

    fn planned_order(&self, store: &impl Store) -> Result<Option<v1::SignedCommand>, StoreFault> {
        let Some(end) = self.log.end.as_ref().filter(|_| self.log.has_ended()) else {
            return Ok(None);
        };
        match outlets::core(store, EntryIndex(end.order_index))?.and_then(|core| core.body) {
            Some(Body::Command(order)) => Ok(Some(order)),
            _ => Err(damaged(EntryIndex(end.order_index))),
        }
    }

    /// Switches to the next log. Returns the rows to commit after [`WritableStore::leave_log`]. A
    /// `tally` that has tracked the store saves time.
    ///
    /// # Errors
    /// [`SuccessionError`]. Reopen the ledger afterwards: its memory may be ahead of its store.
    pub fn succeed(
        &mut self,
        store: &impl Store,
        tally: ChunkHasher,
        ending: LogEnd,
    ) -> Result<Changes, SuccessionError> {
        let order = PreparedCommand::new(ending.order.clone(), &self.log.origin)?;
        let end = self.check_order(store, &order, &ending.checkpoint)?;

        let size = self.log.size();
        let last = EntryIndex(size.0.saturating_sub(1));
        let misdated = match &self.log.end {
            Some(closing) if end.loss.is_none() => closing.misdated,
            _ => None,
        };

        let inheritance = Inheritance::load(store, tally)?;
        let predecessor = v1::Predecessor {
            origin: self.log.origin.clone(),
            log_public_key: listing::genesis(store, size.log())?
                .ok_or_else(|| damaged(EntryIndex(size.start().0)))?
                .log_public_key,
            size: size.0,
            root: self.log.root().0.to_vec(),
            checkpoint: ending.checkpoint,
            rows_root: inheritance.root().0.to_vec(),
            rows: inheritance.rows(),
            order: Some(order.signed.clone()),
            misdated,
        };

        let mut memory = RowCache::default();
        let mut writes = WriteSet::new(store, &mut memory);
        ending::check_successor(&self.log, &writes, end)?;

        // Start from the last entry's time, not the head's: refusals advance the head's time, and a
        // replay does not see them.
        let last_committed = listing::committed(store, last)?.ok_or_else(|| damaged(last))?;
        let lost_at = UnixNanos(end.loss.as_ref().map_or(0, |loss| loss.at_unix_ns));
        let now = misdated.map_or(last_committed.max(lost_at), |stretch| {
            UnixNanos(stretch.until_unix_ns)
        });

        self.log.succeed(&end.successor_origin, now);
        self.sessions = SessionCache::for_log(size.log() + 1);
        self.memory = RowCache::default();
        self.intents = IntentCache::default();

        if let Some(loss) = &end.loss {
            self.recover(&mut writes, &order, loss)?;
        }
        if let Some(stretch) = misdated {
            self.log.misdated.push(stretch);
            time_repair::redate_rows(&mut writes, stretch)?;
        }
        idle_sessions::begin(&self.log, &mut writes);
        self.begin_successor(&mut writes, end, predecessor)?;

        writes.finish();
        let mut changes: Changes = memory.written().collect();
        changes.rows.extend(inheritance.into_picked());
        Ok(changes)
    }

    fn check_order<'a>(
        &self,
        store: &impl Store,
        order: &'a PreparedCommand,
        checkpoint: &[u8],
    ) -> Result<&'a v1::EndLog, ApplyError> {
        let v1::command::Action::EndLog(end) = &order.action else {
            return Err(Refusal::Malformed("the order ends no log").into());
        };
        if end.loss.is_some() && end.time_repair.is_some() {
            return Err(Refusal::Malformed(
                "a recovery cannot repair time: do that in its successor",
            )
            .into());
        }

        let ends_here = match &end.loss {
            None => self.planned_order(store)?.as_ref() == Some(&order.signed),
            Some(loss) => loss.size == self.log.size().0 && loss.root == self.log.root().0,
        };
        if !ends_here || note_size(checkpoint) != Some(self.log.size().0) {
            return Err(Refusal::Malformed(
                "the order or the checkpoint is for another end than this log has",
            )
            .into());
        }
        Ok(end)
    }

    fn recover(
        &mut self,
        writes: &mut WriteSet<'_>,
        order: &PreparedCommand,
        loss: &v1::Loss,
    ) -> Result<(), ApplyError> {
        // Lost changes of operators come first, so that the order's signers are checked against
        // them.
        for later in &loss.later_commands {
            commands::reapply_lost(
                &mut Tx::new(self, writes),
                &PreparedCommand::new(later.clone(), &order.signed.origin)?,
            )?;
        }

        commands::check_signers(writes, order, self.log.version)?;
        self.log.version = self.log.version.max(Feature::LogSuccession.version());
        self.log.unconfirmed |= loss.from_backup;
        self.log.unconfirmed |= !loss.lost().is_empty();
        if Feature::LossEndsApprovals.is_in(self.log.version) {
            loss::end_approvals(writes, self.log.now())?;
        }
        commands::erasure::standing::lapse_all(writes)?;
        registry::replace_nodes(writes, &loss.nodes, self.log.next())
    }

    /// Appends the genesis, the collectors and the passkeys: evidence from this log must not need
    /// an earlier one to know their keys.
    fn begin_successor(
        &mut self,
        writes: &mut WriteSet<'_>,
        end: &v1::EndLog,
        predecessor: v1::Predecessor,
    ) -> Result<(), ApplyError> {
        let genesis = v1::Genesis {
            origin: end.successor_origin.clone(),
            apply_version: self.log.version,
            log_public_key: end.log_public_key.clone(),
            predecessor: Some(Box::new(predecessor)),
            ..ending::signers(writes)?
        };

        let actual = (genesis.encoded_len() + FRAME_BYTES) as u64;
        let limit = ENTRY_BYTES_MAX as u64;
        if actual > limit {
            return Err(Refusal::TooLarge {
                what: "bytes of the genesis",
                actual,
                limit,
            }
            .into());
        }
        self.log
            .append(writes, EntryDraft::from_body(Body::Genesis(genesis)));

        let collectors = listing::collectors(&writes.store(), "", usize::MAX)?;
        for collector in collectors
            .into_iter()
            .filter(|collector| collector.revoked_at_index == 0)
            .filter_map(|collector| collector.registration)
        {
            let subject = format!("collector/{}", collector.collector_id);
            writes.put_bytes(
                Table::Commands,
                key::command(&subject, self.log.next()),
                Vec::new(),
            );
            self.log.append(
                writes,
                EntryDraft::from_body(Body::InheritedCollector(collector)),
            );
        }

        for passkey in passkeys::inherited(writes, self.log.version)? {
            let subject = format!("passkeys/{}", passkey.operator_id);
            writes.put_bytes(
                Table::Commands,
                key::command(&subject, self.log.next()),
                Vec::new(),
            );
            self.log.append(
                writes,
                EntryDraft::from_body(Body::InheritedPasskey(passkey)),
            );
        }

        self.log.complete(writes, &mut self.sessions);
        self.log.save(writes);
        Ok(())
    }
}

/// Makes a log's final state serve queries over all its entries under `checkpoint`, and returns the
/// map root. A `lost` log has no commitment over its last entries, so it gets one that is in no
/// entry.
pub fn close_log(
    store: &mut impl WritableStore,
    checkpoint: Vec<u8>,
    lost: bool,
) -> Result<Hash, StoreFault> {
    let head = listing::head(store)?;
    let last = newest_commitment(store, head.size)?.filter(|_| !lost);
    let (index, size) = last.map_or((EntryIndex(head.size.0), head.size), |commitment| {
        (commitment.index, commitment.size)
    });

    let mut keys = KeyIndex::open(store)?;
    while keys.size() < size {
        keys.advance(store, size)?;
        store.write(keys.take_changes(store, None)?)?;
    }

    let mut changes = keys.take_changes(store, Some(index))?;
    // The loss ends a set of nodes, too. Readers who trust only that set need its last checkpoint.
    if let Some(cosigned) =
        listing::checkpoint(store)?.filter(|before| lost && *before != checkpoint)
    {
        changes.rows.push(Change {
            table: Table::Checkpoint,
            key: key::entry(index).to_vec(),
            value: Some(cosigned),
        });
    }

    changes.rows.push(Change {
        table: Table::Checkpoint,
        key: key::SINGLE.to_vec(),
        value: Some(checkpoint),
    });

    if last.is_none() {
        let commitment = v1::StateCommitment {
            size: size.0,
            map_root: keys.root().0.to_vec(),
            state_digest: head.state_digest.0.to_vec(),
            clock_unix_ns: 0,
            links_from: None,
        };
        changes.rows.push(Change {
            table: Table::StateCommitments,
            key: key::entry(index).to_vec(),
            value: Some(commitment.encode_to_vec()),
        });
    }

    store.write(changes)?;
    Ok(keys.root())
}
