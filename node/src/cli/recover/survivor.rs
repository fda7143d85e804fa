//! The directory of a stopped node, and a copy of its state to which its Raft log is applied.

use std::{collections::BTreeMap, fs, io, path::PathBuf, sync::Arc, thread::JoinHandle};

use bytes::Bytes;
use openraft::{LogIdOptionExt as _, RaftLogReader as _, storage::RaftLogStorage as _};
use proofline_ledger::{EntryIndex, Hash, KeyIndex, LogEnd, TreeSize, listing};

use super::refuse;
use crate::{
    checkpoint::divergence_record,
    config::Config,
    error::NodeError,
    failure, genesis,
    member::Member,
    payloads::Vault,
    raft::{
        log::RaftLog,
        replica::{ApplyError, RecoveryError, StateMachine},
    },
    raft_types::{Entry, EntryPayload, LogId, Membership, Vote, leader_id},
    storage::{
        data_dir::{DataDir, NodeIdentity},
        state::{StateDb, StateStore, StateWriter},
    },
};

/// Waits for a thread when it is dropped: a database must not be in use when the process ends.
/// Declare it after what the thread serves.
struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        drop(self.0.take().map(JoinHandle::join));
    }
}

/// A directory that is removed when this is dropped.
pub(super) struct ScratchDir(pub(super) PathBuf);

impl Drop for ScratchDir {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

pub(super) struct Survivor {
    raft_log: RaftLog,
    _writing: JoinOnDrop,
    last: LogId,
    store: StateStore,
    writer: StateWriter,
    dir: DataDir,
}

/// The state after applying a prefix of the Raft log.
pub(super) struct RebuiltState {
    machine: StateMachine,
    _applying: JoinOnDrop,
    store: StateStore,
    /// How far the log is known to be committed.
    pub(super) committed: TreeSize,
    /// From there on: the size of the log before each Raft entry.
    sizes: Vec<(u64, TreeSize)>,
    _scratch: ScratchDir,
}

fn read_error(error: io::Error) -> NodeError {
    RecoveryError::Read(error).into()
}

impl Survivor {
    pub(super) async fn from_config(config: &Config) -> Result<Self, NodeError> {
        if !DataDir::is_initialised(&config.data_dir)? {
            return refuse(format!(
                "{} is not the data directory of a node",
                config.data_dir.display()
            ));
        }

        let identity = NodeIdentity {
            origin: config.genesis.origin.clone(),
            node_id: config.node_id,
        };
        let survivor = Self::open(DataDir::open(&config.data_dir, identity)?).await?;
        genesis::check(&*survivor.store.view(), &config.genesis)?;
        Ok(survivor)
    }

    pub(super) async fn open(dir: DataDir) -> Result<Self, NodeError> {
        divergence_record::check(dir.root())?;
        let (store, writer) = StateStore::open(&dir)?;
        // Nothing is applied to this state, so all of it is on the disk.
        let (journal, writing) = RaftLog::open(&dir, Box::new(|_| Ok(())), failure::channel().0)?;
        let mut survivor = Self {
            raft_log: journal,
            _writing: JoinOnDrop(Some(writing)),
            last: LogId::new(leader_id(0, 0), 0),
            store,
            writer,
            dir,
        };

        let applied = survivor.store.view().position()?.applied;
        survivor.raft_log.follow_state(applied).await?;
        let log_state = survivor
            .raft_log
            .get_log_state()
            .await
            .map_err(read_error)?;
        survivor.last = log_state.last_log_id.unwrap_or(survivor.last);
        Ok(survivor)
    }

    /// Returns term and index of the last record.
    pub(super) fn raft_log_end(&self) -> (u64, u64) {
        (self.last.leader_id.term, self.last.index)
    }

    pub(super) fn origin(&self) -> Result<String, NodeError> {
        Ok(listing::origin(&*self.store.view())?)
    }

    /// Applies the Raft entries before `end` to a copy of the state, committed or not.
    pub(super) async fn rebuild(&mut self, end: u64) -> Result<RebuiltState, NodeError> {
        // Below the state, where the next start removes what a crash leaves.
        let scratch = ScratchDir(self.dir.state().join("recovery"));
        let dir = DataDir::open(&scratch.0, self.dir.identity().clone())?;
        self.store.copy_to(&dir)?;

        let (store, writer) = StateStore::open(&dir)?;
        let mut next = store.view().position()?.applied.next_index();
        let (machine, applying) = StateMachine::start(
            store.clone(),
            writer,
            &dir.identity().origin,
            failure::channel().0,
        )?;
        let size = machine.progress().borrow().tree_size;
        let mut rebuilt = RebuiltState {
            machine,
            _applying: JoinOnDrop(Some(applying)),
            store,
            committed: size,
            sizes: vec![(next, size)],
            _scratch: scratch,
        };

        let log_state = self.raft_log.get_log_state().await.map_err(read_error)?;
        let end = end.min(log_state.last_log_id.next_index());
        tracing::info!(records = end.saturating_sub(next), "applying the journal");

        while next < end {
            let entries = self
                .raft_log
                .reader()
                .limited_get_log_entries(next, end)
                .await
                .map_err(read_error)?;
            if entries.is_empty() {
                return refuse(format!("the journal lacks record {next}"));
            }

            // Entries are applied one by one, to learn the size of the log after each.
            for entry in entries {
                rebuilt.machine.apply_entries(vec![entry]).await?;
                let size = rebuilt.machine.progress().borrow().tree_size;
                next += 1;

                // A majority cosigned everything before a successor, and the successor's first
                // entries follow from that.
                if next <= self.raft_log.committed().next_index()
                    || size.log() > rebuilt.committed.log()
                {
                    rebuilt.committed = size;
                    rebuilt.sizes.clear();
                }
                rebuilt.sizes.push((next, size));
            }
        }

        if rebuilt.committed == TreeSize(0) {
            return refuse("this node has no committed entry: there is no log to continue");
        }
        Ok(rebuilt)
    }

    /// As [`Self::rebuild`], in the directory of an earlier copy.
    pub(super) async fn rebuild_instead(
        &mut self,
        earlier: RebuiltState,
        end: u64,
    ) -> Result<RebuiltState, NodeError> {
        drop(earlier);
        self.rebuild(end).await
    }

    /// Begins the successor in the copy, with this node as its only member, and installs it.
    pub(super) async fn continue_with(
        &mut self,
        kept: RebuiltState,
        ending: LogEnd,
        config: &Config,
    ) -> Result<(), NodeError> {
        let own = config.node_id;
        let configured = config
            .members
            .iter()
            .find(|member| member.node_id == own)
            .map(Member::from);
        let member = configured.or(kept
            .state()
            .position()?
            .membership
            .membership()
            .get_node(&own)
            .cloned());
        let Some(member) = member else {
            return refuse(format!(
                "node {own} is not among the members of its configuration"
            ));
        };

        let vault = Vault::open(&self.dir.payloads(), config.payload_reserve)?;
        while vault.backfill(&kept.store)? {}
        kept.machine
            .succeed(ending)
            .await
            .map_err(|error| match error {
                ApplyError::NoSuccessor(refusal) => {
                    NodeError::Refused(format!("the order is refused: {refusal}"))
                }
                other => other.into(),
            })?;

        let vote = self
            .raft_log
            .reader()
            .read_vote()
            .await
            .map_err(read_error)?;
        let voted_term = vote.map_or(0, |vote| vote.leader_id.term);
        let term = voted_term.max(self.last.leader_id.term) + 1;

        let alone = Membership::from(BTreeMap::from([(own, member)]));
        let log_id = LogId::new(leader_id(term, own), self.last.index + 1);
        kept.machine
            .apply_entries(vec![Entry {
                log_id,
                payload: EntryPayload::Membership(alone),
            }])
            .await?;
        let snapshot = kept.store.build_snapshot()?;

        self.store
            .ended()
            .take_from(kept.store.ended(), kept.state().log())?;
        self.raft_log
            .save_vote(&Vote::new(term, own))
            .await
            .map_err(read_error)?;
        self.writer.install(&snapshot.meta, &snapshot.files)?;
        Ok(self.raft_log.follow_state(Some(log_id)).await?)
    }
}

impl RebuiltState {
    pub(super) fn state(&self) -> Arc<StateDb> {
        self.store.view()
    }

    /// Returns the first Raft entry that leads beyond `size`, and the size before it.
    pub(super) fn end_within(&self, size: TreeSize) -> (u64, TreeSize) {
        self.sizes
            .iter()
            .copied()
            .rfind(|(_, before)| *before <= size.max(self.committed))
            .unwrap_or_default()
    }

    pub(super) fn entries_from(&self, size: TreeSize) -> Result<Vec<Bytes>, NodeError> {
        Ok(listing::entries(
            &*self.state(),
            EntryIndex(size.0),
            EntryIndex(u64::MAX),
            usize::MAX,
        )?
        .into_iter()
        .map(Bytes::from)
        .collect())
    }

    /// Computes the root of the map over all entries.
    pub(super) fn map_root(&self) -> Result<Hash, NodeError> {
        let state = self.state();
        let size = listing::head(&*state)?.size;
        state.forget_received()?;
        let mut keys = KeyIndex::open(&*state)?;

        while keys.size() < size {
            keys.advance(&*state, size)?;
            state.publish_index(&mut keys, None)?;
        }
        Ok(keys.root())
    }
}
