//! The Raft log of a simulated node, under the contract of the real one: acknowledged writes are
//! synced, except for the commit index. Appends are synced in the background, in their order.

use std::{
    collections::VecDeque,
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex},
    time::Duration,
};

use openraft::{
    LogIdOptionExt as _, LogState, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use proofline_node::raft_types::{Entry, LogId, TypeConfig, Vote};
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
    /// The first index of each append that awaits its sync.
    pub(super) unsynced: watch::Sender<VecDeque<u64>>,
}

impl SimulatedJournal {
    /// Waits until the appends that begin before `end` are synced.
    async fn synced_before(&self, end: u64) -> io::Result<()> {
        let mut unsynced = self.unsynced.subscribe();
        let synced = unsynced.wait_for(|firsts| firsts.front().is_none_or(|first| *first >= end));
        synced.await.map(drop).map_err(|_| dead())?;
        self.life.pass().await.map_err(|_| dead())
    }

    /// Writes once the syncs before have ended, as the journal's one thread does.
    async fn write(&self, write: LogWrite) -> io::Result<()> {
        self.synced_before(u64::MAX).await?;
        open(&self.disk).write(write);
        Ok(())
    }

    /// Writes, and waits until it is on the disk.
    async fn write_through(&self, write: LogWrite) -> io::Result<()> {
        self.write(write).await?;
        self.sync().await
    }

    /// Syncs the append that begins at `first`. A failure stops the node, as in the real journal.
    async fn sync_in_background(self, first: u64, callback: IOFlushed<TypeConfig>) {
        let synced = async {
            self.synced_before(first).await?;
            self.sync().await
        };

        match synced.await {
            Ok(()) => callback.io_completed(Ok(())),
            Err(_) if self.life.is_alive() => crash(&self.world, self.life.node),
            Err(_) => (),
        }
        // Also after a failure: nothing of a dead life reaches anybody, and its tasks must end.
        self.unsynced
            .send_modify(|firsts| firsts.retain(|other| *other != first));
    }

    async fn sync(&self) -> io::Result<()> {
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
                .record(&format!("node {} fsync fails", self.life.node));
            self.world.shared().counts.failed_syncs += 1;
            tokio::spawn(must_stop(Arc::clone(&self.world), self.life.clone()));
            return Err(io::Error::other("the simulated disk failed to sync"));
        }
        open(&self.disk).sync();
        Ok(())
    }

    fn read(&self, from: u64, to: u64, most: usize) -> Vec<Entry> {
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
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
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

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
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

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(open(&self.disk).log.vote)
    }
}

impl RaftLogStorage<TypeConfig> for SimulatedJournal {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let disk = open(&self.disk);
        Ok(LogState {
            last_purged_log_id: disk.log.purged,
            last_log_id: disk.log.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if self.world.planted == Some(SimulatedBug::VoteNotPersisted) {
            self.life.pass().await.map_err(|_| dead())?;
            open(&self.disk).pretend(&LogWrite::Vote(*vote));
        } else {
            self.write_through(LogWrite::Vote(*vote)).await?;
        }
        self.world
            .record(&format!("node {} votes {vote}", self.life.node));
        self.world.shared().watch.voted(self.life.node, *vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if self.world.planted != Some(SimulatedBug::CommittedBeforeOwnSync) {
            self.synced_before(committed.next_index()).await?;
        }
        let Some(committed) = committed else {
            return Ok(());
        };
        self.life.pass().await.map_err(|_| dead())?;
        open(&self.disk).write(LogWrite::Committed(committed));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(open(&self.disk).log.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        self.life.pass().await.map_err(|_| dead())?;
        let previous = open(&self.disk).log.last();
        self.world
            .shared()
            .watch
            .appended(self.life.node, previous, &entries);

        let leads = open(&self.disk)
            .log
            .vote
            .is_some_and(|vote| vote.leader_id.node_id == self.life.node);
        open(&self.disk).write(LogWrite::Append(entries));
        let callback = match self.world.planted {
            Some(SimulatedBug::AcknowledgedBeforeSync) => {
                callback.io_completed(Ok(()));
                return Ok(());
            }
            Some(SimulatedBug::CommittedBeforeOwnSync | SimulatedBug::AnnouncedBeforeOwnSync)
                if leads =>
            {
                callback.io_completed(Ok(()));
                IOFlushed::noop()
            }
            _ => callback,
        };

        let first = previous.next_index();
        self.unsynced.send_modify(|firsts| firsts.push_back(first));
        tokio::spawn(self.clone().sync_in_background(first, callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let since = last.next_index();
        self.world
            .record(&format!("node {} truncates from {since}", self.life.node));
        let removed: Vec<_> = open(&self.disk)
            .log
            .entries
            .range(since..)
            .map(|(_, entry)| entry.log_id)
            .collect();
        if self.life.is_alive() {
            self.world
                .shared()
                .watch
                .truncated(self.life.node, removed.into_iter());
        }
        self.write_through(LogWrite::Truncate(since)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.life.pass().await.map_err(|_| dead())?;
        self.world
            .record(&format!("node {} purges to {upto}", self.life.node));
        self.world.shared().counts.purges += 1;

        // As the journal: the state is on the disk before the entries that lead to it go.
        while open(&self.disk)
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

pub(super) fn dead() -> io::Error {
    io::Error::other("the simulated node has crashed")
}
