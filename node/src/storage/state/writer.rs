use std::sync::Arc;

use proofline_ledger::{ChangeRef, Changes, StoreFault, Table, WritableStore as _, received_index};
use proofline_proto::feature::Feature;

use super::{
    SnapshotFiles, StateDb, StateStore, StoreError, StoredSnapshot, directory::Directory,
    drainer::Drainer, pointer::StatePointer,
};
use crate::raft_types::{LogId, SnapshotMeta, StoredMembership};

/// The single writer of the replicated state: commits applied entries, and sets the newest
/// snapshot. It belongs to the apply thread. Node-local tables are written by the indexer.
#[derive(Debug)]
pub struct StateWriter {
    store: StateStore,
    pointer: StatePointer,
    drainer: Drainer,
}

impl StateWriter {
    pub(super) fn new(store: StateStore, pointer: StatePointer) -> Result<Self, StoreError> {
        let drainer =
            Drainer::start(Arc::clone(&store.current)).map_err(|source| StoreError::File {
                action: "starting the thread that writes",
                path: store.root.clone(),
                source,
            })?;
        Ok(Self {
            store,
            pointer,
            drainer,
        })
    }

    /// Returns the state that is written now.
    pub fn database(&self) -> Arc<StateDb> {
        self.store.view()
    }

    /// Atomically commits one Raft entry's changes.
    ///
    /// On return: readers see it. It is not durable; the Raft log is.
    pub fn commit<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>> + Clone,
        applied: &LogId,
        membership: Option<&StoredMembership>,
    ) -> Result<(), StoreError> {
        let state = self.store.view();
        state.commit(rows, applied, membership)?;
        if state.is_buffer_due() {
            self.drainer.wake();
        }
        Ok(())
    }

    /// Records the apply version under which the state is written from now on.
    ///
    /// On return: releases that do not know this version refuse the state, even after a crash.
    ///
    /// # Errors
    /// [`StoreError`] when the pointer cannot be written.
    pub fn written_under(&mut self, apply_version: u32) -> Result<(), StoreError> {
        if apply_version <= self.pointer.apply_version.unwrap_or(1) {
            return Ok(());
        }
        self.point(StatePointer {
            apply_version: Some(apply_version),
            ..self.pointer
        })
    }

    /// Makes a snapshot that was built here the newest one, unless a newer one came meanwhile.
    ///
    /// On return: a restart finds it. A crash before leaves the former one.
    ///
    /// # Errors
    /// [`StoreError`] when the pointer cannot be written.
    pub fn adopt(&mut self, built: StoredSnapshot) -> Result<(), StoreError> {
        if !built.is_newer_than(self.store.snapshot().as_deref()) {
            return Ok(());
        }
        self.point(StatePointer {
            snapshot: Some(built.number),
            ..self.pointer
        })?;
        self.replace_snapshot(built);
        Ok(())
    }

    /// Replaces the state by a snapshot that came from the leader as `announced`.
    ///
    /// On return: the state and the newest snapshot are durably this one. A crash before that
    /// leaves the former state and garbage. Readers that hold a view of the former state keep it.
    ///
    /// # Errors
    /// [`StoreError::SnapshotUnlike`] when the files hold something else; otherwise when the disk
    /// fails.
    pub fn install(
        &mut self,
        announced: &SnapshotMeta,
        received: &SnapshotFiles,
    ) -> Result<(), StoreError> {
        let number = self.store.numbers.next();
        let root = self.store.root.clone();
        let kept = Directory::temporary(StatePointer::snapshot_name(&root, number));
        received.link_into(&kept)?;
        let files = SnapshotFiles::new(Arc::new(kept));
        files.check(announced)?;
        let stored = StoredSnapshot {
            meta: announced.clone(),
            files,
            number,
        };

        let live = Directory::temporary(StatePointer::database_name(&root, number));
        received.link_into(&live)?;
        let live = Arc::new(live);
        let database = StateDb::open(Arc::clone(&live), &self.store.caches)?;
        // The sender's key index is unchecked. Mark or delete it durably before a restart can find
        // this state.
        match received_marks(&database)? {
            Some(marks) => database.write_own(marks)?,
            None => database.empty(Table::OF_ONE_NODE)?,
        }
        database.flush_durably()?;
        let apply_version = Some(database.apply_version()?)
            .filter(|version| *version > 1)
            .max(self.pointer.apply_version);
        self.point(StatePointer {
            database: number,
            snapshot: Some(number),
            apply_version,
        })?;
        live.keep();
        self.store.current.swap(Arc::new(database)).retire();
        self.replace_snapshot(stored);
        self.store.announce_installed();
        Ok(())
    }

    /// Replaces the state by that of the next log, and keeps the old one among the ended logs. Both
    /// share their files.
    ///
    /// On return: the state is the successor's, after any crash. A crash before leaves the old
    /// state, which ends again.
    pub fn succeed(&mut self, changes: Changes) -> Result<(), StoreError> {
        let old = self.store.view();
        let root = self.store.root.clone();
        let copy = |number| {
            let copy = Directory::temporary(StatePointer::database_name(&root, number));
            old.checkpoint(copy.path())
                .and_then(|()| copy.sync())
                .map(|()| copy)
        };
        self.store
            .ended
            .take(old.log(), copy(self.store.numbers.next())?.path())?;
        tracing::info!(log = old.log(), "the ended log is kept");

        let number = self.store.numbers.next();
        let live = Arc::new(copy(number)?);
        let mut database = StateDb::open(Arc::clone(&live), &self.store.caches)?;
        database.leave_log()?;
        database.write(changes)?;
        database.flush_durably()?;
        let database = database.identified()?;
        self.point(StatePointer {
            database: number,
            apply_version: Some(database.apply_version()?),
            ..self.pointer
        })?;
        live.keep();
        self.store.current.swap(Arc::new(database)).retire();
        Ok(())
    }

    fn point(&mut self, pointer: StatePointer) -> Result<(), StoreError> {
        pointer.write(&self.store.root)?;
        self.pointer = pointer;
        Ok(())
    }

    fn replace_snapshot(&self, stored: StoredSnapshot) {
        stored.files.directory().keep();
        if let Some(former) = self.store.snapshot.swap(Some(Arc::new(stored))) {
            former.files.directory().retire();
        }
    }
}

/// Returns the rows that mark a snapshot's key index as received, if it can be checked. Earlier
/// releases would ignore the mark, but they refuse a state of this apply version.
fn received_marks(snapshot: &StateDb) -> Result<Option<Changes>, StoreError> {
    if !Feature::JoinFromCheckpoint.is_in(snapshot.apply_version()?) {
        return Ok(None);
    }
    match received_index::mark(snapshot) {
        Err(StoreFault::Damaged { .. }) => Ok(None),
        marks => Ok(marks?),
    }
}
