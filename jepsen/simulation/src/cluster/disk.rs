//! The disk of a simulated node, and what a crash loses of it.
//!
//! Invariants: synced data survives. Of unsynced data a crash leaves only a prefix, and the last
//! append may be torn. The state on disk is that of the database's last flush, as a whole: the Raft
//! log is its only write-ahead log.

use std::{collections::BTreeMap, path::PathBuf};

use proofline_ledger::{Ledger, MapStore};
use proofline_node::{
    raft::replica::Group,
    raft_types::{Entry, EntryPayload, LogId, SnapshotMeta, StoredMembership, Vote},
};

use crate::random::Random;

/// The replicated state and how far it was applied.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredState {
    pub(super) store: MapStore,
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
}

/// The Raft log.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredLog {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: BTreeMap<u64, Entry>,
}

/// One write to the log.
#[derive(Clone, Debug)]
pub(super) enum LogWrite {
    Vote(Vote),
    Committed(LogId),
    Append(Vec<Entry>),
    Truncate(u64),
    Purge(LogId),
}

/// A snapshot, and the path that stands for its files.
#[derive(Clone, Debug)]
pub(super) struct StoredSnapshot {
    pub(super) meta: SnapshotMeta,
    pub(super) path: PathBuf,
}

/// The disk of one node, and its in-memory view.
#[derive(Debug, Default)]
pub(super) struct SimulatedDisk {
    /// The log as the node sees it.
    pub(super) log: StoredLog,
    synced: StoredLog,
    unsynced: Vec<LogWrite>,
    /// The state as the node sees it.
    pub(super) live: StoredState,
    flushed: StoredState,
    pub(super) snapshot: Option<StoredSnapshot>,
}

impl StoredLog {
    fn take(&mut self, write: &LogWrite) {
        match write {
            LogWrite::Vote(vote) => self.vote = Some(*vote),
            LogWrite::Committed(committed) => self.committed = Some(*committed),
            LogWrite::Append(entries) => self.entries.extend(
                entries
                    .iter()
                    .map(|entry| (entry.log_id.index, entry.clone())),
            ),
            LogWrite::Truncate(since) => drop(self.entries.split_off(since)),
            LogWrite::Purge(upto) => self.purge(upto),
        }
    }

    /// As the journal does it: a log that contradicts what is purged goes as a whole.
    fn purge(&mut self, upto: &LogId) {
        if self.purged.is_some_and(|at| at.index >= upto.index) {
            return;
        }
        let contradicts = self
            .entries
            .get(&upto.index)
            .is_some_and(|entry| entry.log_id != *upto);
        self.entries = if contradicts {
            BTreeMap::new()
        } else {
            self.entries.split_off(&upto.index.saturating_add(1))
        };
        self.purged = Some(*upto);
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.entries
            .values()
            .next_back()
            .map(|entry| entry.log_id)
            .or(self.purged)
    }

    fn holds(&self, log_id: &LogId) -> bool {
        self.purged == Some(*log_id)
            || self
                .entries
                .get(&log_id.index)
                .is_some_and(|entry| entry.log_id == *log_id)
    }
}

impl SimulatedDisk {
    /// Writes without a sync: the node sees the write, but a crash may lose it.
    pub(super) fn write(&mut self, write: LogWrite) {
        self.log.take(&write);
        self.unsynced.push(write);
    }

    /// Writes to memory alone, as no node should.
    pub(super) fn pretend(&mut self, write: &LogWrite) {
        self.log.take(write);
    }

    /// On return: everything written so far stays.
    pub(super) fn sync(&mut self) {
        for write in self.unsynced.drain(..) {
            self.synced.take(&write);
        }
    }

    /// Tells whether an entry survives any crash, in the log or in a state.
    pub(super) fn keeps(&self, log_id: &LogId) -> bool {
        self.synced.holds(log_id) || self.flushed.applied >= Some(*log_id)
    }

    /// On return: the state as it is stays.
    pub(super) fn flush(&mut self) {
        self.flushed = self.live.clone();
    }

    /// Loses a random part of the unsynced writes, and returns how many.
    pub(super) fn crash(&mut self, lot: &mut Random) -> usize {
        let stays = lot.index_below(self.unsynced.len() + 1);
        let mut writes = std::mem::take(&mut self.unsynced).into_iter();
        writes
            .by_ref()
            .take(stays)
            .for_each(|write| self.synced.take(&write));
        let lost = writes.len();
        if let Some(LogWrite::Append(entries)) = writes.next() {
            let torn = entries.into_iter().take(lot.index_below(4)).collect();
            self.synced.take(&LogWrite::Append(torn));
        }
        self.log = self.synced.clone();
        for entry in self.log.entries.values_mut() {
            // What was parsed is gone with the memory.
            if let EntryPayload::Normal(group) = &entry.payload {
                entry.payload = EntryPayload::Normal(Group::new(group.bytes().clone()));
            }
        }
        self.live = self.flushed.clone();
        lost
    }

    /// Brings the log in line with the state, as the node does at its start: a snapshot may have
    /// been installed just before.
    ///
    /// # Errors
    /// When the log begins after the state, so that entries are missing.
    pub(super) fn follow_state(&mut self) -> Result<(), String> {
        let applied = self.live.applied;
        if let Some(purged) = self
            .log
            .purged
            .filter(|purged| applied.is_none_or(|applied| applied.index < purged.index))
        {
            return Err(format!(
                "the state ends at {applied:?}, the log begins behind {purged}"
            ));
        }
        if let Some(applied) = applied.filter(|applied| !self.log.holds(applied)) {
            self.write(LogWrite::Purge(applied));
            self.sync();
        }
        Ok(())
    }
}

impl StoredState {
    /// Returns how many entries the ledger has.
    pub(super) fn store_size(&self) -> u64 {
        Ledger::open(&self.store).map_or(0, |ledger| ledger.tree_size().0)
    }
}
