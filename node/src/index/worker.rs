//! The indexing itself, off the async threads, in short steps so that shutdown does not wait for
//! the end.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_ledger::{
    CommitmentAt, EntryIndex, Hash, KeyIndex, RecentKeys, TreeSize, confirmed_commitment, listing,
    next_commitment,
};
use proofline_proto::{peer::Opinion, v1::StateCommitment};
use tokio_util::sync::CancellationToken;

use super::{ConfirmedCommitment, IndexerError, KnownStates, received};
use crate::{
    checkpoint::quorum::Quorum,
    raft::replica::Progress,
    storage::state::{StateDb, StateStore},
};

/// Limit on the growth of the index; beyond it, its rows are published early.
const BUFFERED_BYTES_MAX: usize = 48 << 20;
/// Limit on verified commitments whose rows are only in memory. A node that catches up verifies
/// many in a row, and a restart repeats these.
const UNWRITTEN_MAX: u32 = 128;
/// Limit on the entries whose heads and map are only in memory. A crash repeats these.
const UNDRAINED_MAX: u64 = 200_000;
/// How often such a node logs its progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Limit on the entries waiting for a commitment. A larger backlog is indexed on every node before
/// one is proposed: otherwise nothing could be published while the followers compute what took the
/// leader minutes.
const BACKLOG_MAX: u64 = 200_000;
/// Entries of a backlog that are left for the commitment, so that it is not older than the flushed
/// rows.
const LEFT: u64 = 100_000;
/// Entries between two deadline checks.
const STEP: u64 = 20_000;
/// Entries without keys after which the same map is committed again: a query must scan the entries
/// that no commitment covers.
const KEYLESS_MAX: u64 = 1_000;
/// How long a node indexes a backlog without checking for commitments.
const BACKLOG_TIME_SLICE: Duration = Duration::from_secs(5);

/// The result of verifying the next commitment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfirmOutcome {
    /// It is true.
    True(EntryIndex),
    /// There is none.
    Nothing,
    /// The node shuts down.
    Stopped,
}

/// The key index of one state, and its verified commitments.
pub(super) struct IndexWorker {
    state: Arc<StateDb>,
    restored_size: TreeSize,
    keys: RecentKeys,
    index: KeyIndex,
    confirmed: Option<CommitmentAt>,
    /// The newest of them whose map was written.
    written: Option<EntryIndex>,
    /// Commitments verified since rows were last written.
    unwritten: u32,
    /// The size of the index when its heads and map were last stored.
    drained: TreeSize,
    logged_at: Instant,
}

impl IndexWorker {
    /// Opens the index stored in the state. One from a snapshot is checked first. `None` when the
    /// node shuts down.
    pub(super) async fn open(
        state: &StateStore,
        keys: &RecentKeys,
        progress: Progress,
        quorum: &Quorum,
        shutdown: &CancellationToken,
    ) -> Result<Option<Self>, IndexerError> {
        let (state, keys) = (state.view(), keys.clone());
        let (quorum, shutdown) = (quorum.clone(), shutdown.clone());
        let blocking = tokio::task::spawn_blocking(move || {
            received::settle(&state, &quorum, &shutdown)?;
            if shutdown.is_cancelled() {
                return Ok(None);
            }
            Self::new(state, keys, progress).map(Some)
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }

    fn new(
        state: Arc<StateDb>,
        keys: RecentKeys,
        progress: Progress,
    ) -> Result<Self, IndexerError> {
        let index = KeyIndex::open(&*state)?;
        let confirmed = confirmed_commitment(&*state)?;
        // Rows that refer to it were written after it: as its map, or as an early flush towards the
        // next one.
        let written = confirmed.map(|commitment| commitment.index);
        Ok(Self {
            state,
            restored_size: progress.restored_size,
            keys,
            drained: index.size(),
            index,
            confirmed,
            written,
            unwritten: 0,
            logged_at: Instant::now(),
        })
    }

    pub(super) fn restored_size(&self) -> TreeSize {
        self.restored_size
    }

    pub(super) fn log(&self) -> u32 {
        self.state.log()
    }

    pub(super) fn keys(&self) -> u64 {
        self.index.keys()
    }

    pub(super) fn confirmed(&self) -> ConfirmedCommitment {
        let size = self
            .confirmed
            .map_or(self.index.size().start(), |commitment| commitment.size);
        ConfirmedCommitment {
            restored_size: Some(self.restored_size),
            through: self.confirmed.map(|commitment| commitment.index),
            size,
        }
    }

    /// Returns whether the backlog in a log of `size` entries is too large for one commitment.
    pub(super) fn is_far_behind(&self, size: TreeSize) -> bool {
        size.log() == self.log() && size.0.saturating_sub(self.index.size().0) > BACKLOG_MAX
    }

    /// Indexes towards the end of a log of `size` entries for a while, and leaves the newest to the
    /// next commitment.
    pub(super) async fn index_backlog(
        mut self,
        size: TreeSize,
        shutdown: CancellationToken,
    ) -> Result<Self, IndexerError> {
        let to = size.0.saturating_sub(LEFT);
        let until = Instant::now() + BACKLOG_TIME_SLICE;
        let blocking = tokio::task::spawn_blocking(move || {
            while self.index.size().0 < to && Instant::now() < until {
                let step = TreeSize(to.min(self.index.size().0 + STEP));
                if !self.reach(step, &shutdown)? {
                    break;
                }
                self.write_held()?;
            }
            tracing::info!(indexed = %self.index.size(), of = %size, "indexing entries by key");
            Ok(self)
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }

    /// Recomputes the next commitment and compares.
    pub(super) async fn confirm_next(
        mut self,
        states: KnownStates,
        shutdown: CancellationToken,
    ) -> Result<(ConfirmOutcome, Self), IndexerError> {
        let from = EntryIndex(
            self.confirmed
                .map_or(0, |commitment| commitment.index.0 + 1),
        );
        let Some(next) = next_commitment(&*self.state, from)? else {
            return Ok((ConfirmOutcome::Nothing, self));
        };
        let blocking = tokio::task::spawn_blocking(move || {
            let found = self.confirm(next, &states, &shutdown)?;
            Ok((found, self))
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }

    fn confirm(
        &mut self,
        next: CommitmentAt,
        states: &KnownStates,
        shutdown: &CancellationToken,
    ) -> Result<ConfirmOutcome, IndexerError> {
        let CommitmentAt {
            index: commitment,
            size,
            map_root,
            state_digest,
        } = next;
        if let Some(computed) = states
            .digest_at(size)
            .filter(|computed| *computed != state_digest)
        {
            return Err(IndexerError::State {
                commitment,
                size,
                claimed: state_digest,
                computed,
            });
        }

        let began = Instant::now();
        if !self.reach(size, shutdown)? {
            return Ok(ConfirmOutcome::Stopped);
        }
        let computed = self.index.root();
        if computed != map_root {
            return Err(IndexerError::Map {
                commitment,
                size,
                claimed: map_root,
                computed,
            });
        }
        tracing::debug!(%commitment, %size, keys = self.index.keys(), took = ?began.elapsed(), "computed a state commitment again");

        // Before `next` counts as confirmed, so that no query is served from a map that may be old
        // or unpublished.
        self.unwritten += 1;
        self.write_held()?;
        self.confirmed = Some(next);
        Ok(ConfirmOutcome::True(commitment))
    }

    /// Moves the index forwards or backwards to `size`. Returns whether it got there.
    fn reach(
        &mut self,
        size: TreeSize,
        shutdown: &CancellationToken,
    ) -> Result<bool, IndexerError> {
        if size < self.index.stored() {
            // Another leader committed to less than this node flushed early: rebuild, which is rare
            // and only costs time.
            self.state.forget_own()?;
        }
        if size < self.index.size() {
            self.index = KeyIndex::open(&*self.state)?;
        }
        while self.index.size() < size {
            if shutdown.is_cancelled() {
                return Ok(false);
            }
            self.index.advance_with(&*self.state, &self.keys, size)?;
            if self.index.size() < size {
                self.write_held()?;
            }
        }

        assert_eq!(
            self.index.size(),
            size,
            "the index stops at the size that it is given"
        );
        Ok(true)
    }

    /// Flushes the buffered rows when they exceed a limit, although they are not the map of a
    /// confirmed commitment.
    fn write_held(&mut self) -> Result<(), IndexerError> {
        if self.index.held_bytes() <= BUFFERED_BYTES_MAX && self.unwritten < UNWRITTEN_MAX {
            return Ok(());
        }
        if self.unwritten > 1 && self.logged_at.elapsed() >= LOG_INTERVAL {
            tracing::info!(indexed = %self.index.size(), of = %listing::head(&*self.state)?.size, "recomputing state commitments");
            self.logged_at = Instant::now();
        }
        self.write()
    }

    fn write(&mut self) -> Result<(), IndexerError> {
        self.unwritten = 0;
        let confirmed = self.confirmed.map(|commitment| commitment.index);
        self.state.publish_index(&mut self.index, confirmed)?;

        if self.index.size().0.abs_diff(self.drained.0) >= UNDRAINED_MAX {
            self.state.drain_all()?;
            self.drained = self.index.size();
        }
        Ok(())
    }

    /// Writes the map of the newest confirmed commitment, when the index is at it and a checkpoint
    /// of `covered` entries shows it.
    ///
    /// On return: queries by key are served from it. The write is atomic. Returns whether there was
    /// something to write.
    pub(super) async fn write_covered(
        mut self,
        covered: TreeSize,
    ) -> Result<(bool, Self), IndexerError> {
        let servable = self.confirmed.filter(|commitment| {
            commitment.size == self.index.size() && commitment.index.0 < covered.0
        });
        let Some(commitment) = servable.filter(|commitment| self.written != Some(commitment.index))
        else {
            return Ok((false, self));
        };
        let blocking = tokio::task::spawn_blocking(move || {
            self.write()?;
            self.written = Some(commitment.index);
            Ok((true, self))
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }

    /// Returns whether a commitment of `size` may follow, when the newest checkpoint has `covered`
    /// entries.
    pub(super) fn may_propose(&self, size: TreeSize, covered: TreeSize) -> bool {
        // A map that the index passed before it was covered is never written: the next one replaces
        // it.
        let is_done = |commitment: CommitmentAt| {
            self.written == Some(commitment.index) || self.index.size() > commitment.size
        };
        let is_covered = self
            .confirmed
            .is_none_or(|commitment| commitment.index.0 < covered.0 && is_done(commitment));
        is_covered
            && size
                > self
                    .confirmed
                    .map_or(TreeSize(0), |commitment| commitment.size)
            && size >= self.index.size()
    }

    /// Checks another node's proposed commitment, if this node can still compute it.
    pub(super) async fn opinion(
        mut self,
        commitment: StateCommitment,
        states: KnownStates,
        shutdown: CancellationToken,
    ) -> Result<(Opinion, Self), IndexerError> {
        let size = TreeSize(commitment.size);
        // Advancing past an unwritten map would lose it, and queries would be served from an older
        // one.
        let is_unwritten = self.confirmed.is_some_and(|confirmed| {
            confirmed.size == self.index.size() && self.written != Some(confirmed.index)
        });
        let can_compute = size.log() == self.log() && size >= self.index.size() && !is_unwritten;
        if !can_compute {
            return Ok((Opinion::Unspecified, self));
        }

        let known = states.digest_at(size);
        let Some(digest) = known else {
            return Ok((Opinion::Unspecified, self));
        };
        if digest.0[..] != commitment.state_digest[..] {
            return Ok((Opinion::OtherState, self));
        }

        let blocking = tokio::task::spawn_blocking(move || {
            let has_reached = self.reach(size, &shutdown)?;
            let is_same = self.index.root().0[..] == commitment.map_root[..];
            let opinion = if !has_reached {
                Opinion::Unspecified
            } else if is_same {
                Opinion::Same
            } else {
                Opinion::OtherMap
            };
            Ok((opinion, self))
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }

    /// Computes the map at a size; `None` when no entry with keys came since the last commitment,
    /// and few without, or the node shuts down.
    pub(super) async fn candidate(
        mut self,
        size: TreeSize,
        is_urgent: bool,
        shutdown: CancellationToken,
    ) -> Result<(Option<Hash>, Self), IndexerError> {
        let blocking = tokio::task::spawn_blocking(move || {
            let is_there = self.reach(size, &shutdown)?;
            let committed = self
                .confirmed
                .map_or(Hash::ZERO, |commitment| commitment.map_root);
            let keyless = size.0 - self.confirmed.map_or(0, |commitment| commitment.size.0);
            let root = Some(self.index.root()).filter(|root| {
                is_there && (is_urgent || *root != committed || keyless >= KEYLESS_MAX)
            });
            Ok((root, self))
        });
        blocking.await.map_err(|_| IndexerError::Interrupted)?
    }
}
