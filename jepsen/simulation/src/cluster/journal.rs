//! The Raft log of a simulated node, under the contract of the real one: acknowledged writes are
//! synced, except for the commit index and the entry that a leader sends ahead.

use std::{
    fmt::Debug,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex},
    time::Duration,
};

use openraft::{
    AnyError, Entry, LogId, LogState, OptionalSend, RaftLogReader, StorageError, StorageIOError,
    Vote,
    storage::{LogFlushed, RaftLogStorage},
};
use proofline_node::raft::{log::UnsyncedIndex, replica::TypeConfig};
use tokio::sync::watch;

use super::{
    SimulatedBug,
    disk::{LogWrite, SimulatedDisk},
    world::{Incarnation, SimulationWorld, crash, open},
};

/// Entries of one append to a follower at most: few, so that followers catch up in several steps.
const APPEND_ENTRIES_MAX: usize = 16;

/// How often it is looked whether a snapshot was installed.
const INSTALLED_AGAIN: Duration = Duration::from_millis(1);
/// How soon a node must have stopped after a write that failed.
const STOPPED_WITHIN: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct SimulatedJournal {
    pub(super) world: Arc<SimulationWorld>,
    pub(super) life: Incarnation,
    pub(super) disk: Arc<Mutex<SimulatedDisk>>,
    pub(super) unsynced: watch::Sender<Option<u64>>,
    pub(super) vote: watch::Sender<Option<Vote<u64>>>,
}

impl SimulatedJournal {
    pub(super) fn gate(&self, unless: SimulatedBug) -> UnsyncedIndex {
        let is_open = self.world.planted == Some(unless);
        UnsyncedIndex(if is_open {
            watch::channel(None).1
        } else {
            self.unsynced.subscribe()
        })
    }

    /// Writes once the sync before has ended, as the journal's one thread does.
    async fn write(&self, write: LogWrite) -> Result<(), StorageError<u64>> {
        self.unsynced
            .subscribe()
            .wait_for(Option::is_none)
            .await
            .map(drop)
            .map_err(|_| dead())?;
        self.life.pass().await.map_err(|_| dead())?;
        open(&self.disk).write(write);
        Ok(())
    }

    /// Writes, and waits until it is on the disk.
    async fn write_through(&self, write: LogWrite) -> Result<(), StorageError<u64>> {
        self.write(write).await?;
        self.sync().await
    }

    /// Syncs in the background. A failure stops the node, as in the real journal.
    async fn sync_in_background(self) {
        if self.sync().await.is_err() && self.life.is_alive() {
            crash(&self.world, self.life.node);
        }
        // Nothing of a dead life reaches anybody, and its tasks must end.
        self.unsynced.send_replace(None);
    }

    async fn sync(&self) -> Result<(), StorageError<u64>> {
        let (took_us, fails) = {
            let mut shared = self.world.shared();
            let knobs = &self.world.knobs;
            let usual = shared.disks_rng.between(20, knobs.sync_us_max);
            let is_slow = shared.is_broken && shared.disks_rng.happens(knobs.slow_sync);
            let fails = shared.is_broken && shared.disks_rng.happens(knobs.failed_sync);
            (
                if is_slow {
                    usual.saturating_mul(100)
                } else {
                    usual
                },
                fails,
            )
        };
        tokio::time::sleep(Duration::from_micros(took_us)).await;
        self.life.pass().await.map_err(|_| dead())?;
        // A disk that was healed meanwhile does not fail any more.
        if fails && self.world.shared().is_broken {
            self.world
                .note(&format!("node {} fsync fails", self.life.node));
            self.world.shared().counts.failed_syncs += 1;
            tokio::spawn(must_stop(Arc::clone(&self.world), self.life.clone()));
            return Err(StorageIOError::write_logs(AnyError::error(
                "the simulated disk failed to sync",
            ))
            .into());
        }
        open(&self.disk).sync();
        Ok(())
    }

    fn read(&self, from: u64, to: u64, most: usize) -> Vec<Entry<TypeConfig>> {
        let disk = open(&self.disk);
        if from >= to {
            return Vec::new();
        }
        disk.log
            .entries
            .range(from..to)
            .take(most)
            .map(|(_, entry)| entry.clone())
            .collect()
    }
}

impl RaftLogReader<TypeConfig> for SimulatedJournal {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError<u64>> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.read(from, to, usize::MAX))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError<u64>> {
        // As the journal: nothing after a gap.
        let entries = self.read(start, end, APPEND_ENTRIES_MAX);
        Ok(
            if entries
                .first()
                .is_some_and(|first| first.log_id.index == start)
            {
                entries
            } else {
                Vec::new()
            },
        )
    }
}

impl RaftLogStorage<TypeConfig> for SimulatedJournal {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<u64>> {
        let disk = open(&self.disk);
        Ok(LogState {
            last_purged_log_id: disk.log.purged,
            last_log_id: disk.log.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), StorageError<u64>> {
        if !matches!(
            self.world.planted,
            Some(SimulatedBug::DeposedLeaderSends | SimulatedBug::SenderUnchecked)
        ) {
            self.vote.send_replace(Some(*vote));
        }
        if self.world.planted == Some(SimulatedBug::VoteNotPersisted) {
            self.life.pass().await.map_err(|_| dead())?;
            open(&self.disk).pretend(&LogWrite::Vote(*vote));
        } else {
            self.write_through(LogWrite::Vote(*vote)).await?;
        }
        self.world
            .note(&format!("node {} votes {vote}", self.life.node));
        self.world.shared().watch.voted(self.life.node, *vote);
        Ok(())
    }

    /// Returns an own leadership as a mere candidacy, as the real journal does.
    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, StorageError<u64>> {
        let vote = open(&self.disk).log.vote;
        Ok(
            vote.map(|vote| match vote.leader_id.node_id == self.life.node {
                true => Vote::new(vote.leader_id.term, vote.leader_id.node_id),
                false => vote,
            }),
        )
    }

    async fn save_committed(
        &mut self,
        committed: Option<LogId<u64>>,
    ) -> Result<(), StorageError<u64>> {
        self.gate(SimulatedBug::CommittedBeforeOwnSync)
            .wait_for(committed)
            .await
            .map_err(|_| dead())?;
        let Some(committed) = committed else {
            return Ok(());
        };
        self.life.pass().await.map_err(|_| dead())?;
        open(&self.disk).write(LogWrite::Committed(committed));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<u64>>, StorageError<u64>> {
        Ok(open(&self.disk).log.committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        self.life.pass().await.map_err(|_| dead())?;
        let previous = open(&self.disk).log.last();
        self.world
            .shared()
            .watch
            .appended(self.life.node, previous, &entries);
        let (vote, first) = (
            open(&self.disk).log.vote,
            entries.first().map(|entry| entry.log_id.index),
        );
        if self.world.planted == Some(SimulatedBug::AcknowledgedBeforeSync) {
            self.write(LogWrite::Append(entries)).await?;
        } else if UnsyncedIndex::is_allowed(&entries, vote, self.life.node) {
            self.write(LogWrite::Append(entries)).await?;
            self.unsynced.send_replace(first);
            tokio::spawn(self.clone().sync_in_background());
        } else {
            self.write_through(LogWrite::Append(entries)).await?;
        }
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId<u64>) -> Result<(), StorageError<u64>> {
        self.world
            .note(&format!("node {} truncates from {since}", self.life.node));
        let removed: Vec<_> = open(&self.disk)
            .log
            .entries
            .range(since.index..)
            .map(|(_, entry)| entry.log_id)
            .collect();
        if self.life.is_alive() {
            self.world
                .shared()
                .watch
                .truncated(self.life.node, removed.into_iter());
        }
        self.write_through(LogWrite::Truncate(since.index)).await
    }

    async fn purge(&mut self, upto: LogId<u64>) -> Result<(), StorageError<u64>> {
        self.life.pass().await.map_err(|_| dead())?;
        self.world
            .note(&format!("node {} purges to {upto}", self.life.node));
        self.world.shared().counts.purges += 1;
        // As the journal: the state is on the disk before the entries that lead to it go, and Raft
        // may ask while a snapshot that brings it is still being installed.
        let waits = self.world.planted != Some(SimulatedBug::CutBeforeInstalled);
        while waits
            && open(&self.disk)
                .live
                .applied
                .is_none_or(|at| at.index < upto.index)
        {
            tokio::time::sleep(INSTALLED_AGAIN).await;
            self.life.pass().await.map_err(|_| dead())?;
        }
        open(&self.disk).flush();
        self.write_through(LogWrite::Purge(upto)).await
    }
}

/// A node that cannot write must no longer serve or vote.
async fn must_stop(world: Arc<SimulationWorld>, life: Incarnation) {
    tokio::time::sleep(STOPPED_WITHIN).await;
    if life.is_alive() {
        world.find(format!(
            "node {} goes on after an fsync that failed",
            life.node
        ));
    }
}

pub(super) fn dead() -> StorageError<u64> {
    StorageIOError::write_logs(AnyError::error("the simulated node has crashed")).into()
}
