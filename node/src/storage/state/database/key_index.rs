//! The published version of the key index, which stays in memory over the stored one.
//!
//! The stored index is always whole, and of an earlier size or the same. What a crash loses is
//! computed again from the entries.

use std::sync::Arc;

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use proofline_ledger::{EntryIndex, IndexSnapshot, KeyIndex};
use rocksdb::DB;

use super::{StateDb, StoreError, view::StoredRows};

#[derive(Debug, Default)]
pub(super) struct PublishedIndex {
    /// While a reader holds the lock, the database gets no later version.
    snapshot: RwLock<Option<Arc<IndexSnapshot>>>,
    /// Held while a version is written, so that they go in order.
    writing: Mutex<()>,
}

impl PublishedIndex {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Option<Arc<IndexSnapshot>>> {
        self.snapshot.read()
    }

    fn replace(&self, snapshot: Option<IndexSnapshot>) {
        let former = std::mem::replace(&mut *self.snapshot.write(), snapshot.map(Arc::new));
        // Outside the lock, because it frees many nodes.
        drop(former);
    }

    /// Leaves readers to the stored rows.
    pub(super) fn clear(&self) {
        self.replace(None);
    }
}

impl StateDb {
    /// Atomically publishes the index as it is, with the latest verified commitment.
    ///
    /// On return: readers see it. It is not durable.
    pub(crate) fn publish_index(
        &self,
        index: &mut KeyIndex,
        confirmed: Option<EntryIndex>,
    ) -> Result<(), StoreError> {
        let (completed, snapshot) = index.snapshot(confirmed);
        if !snapshot.fits(&StoredRows::live(self))? {
            self.drain_all()?;
        }

        self.write_own(completed)?;
        self.index.replace(Some(snapshot));
        Ok(())
    }

    /// Drains the buffer, and writes the published index after the entries that it refers to.
    pub(crate) fn drain_all(&self) -> Result<&DB, StoreError> {
        let _turn = self.index.writing.lock();
        let snapshot = self.index.read().clone();
        self.drain_buffer()?;

        if let Some(snapshot) = snapshot {
            let changes = snapshot.changes(&StoredRows::live(self))?;
            self.write_batch(self.batch_of(changes.iter())?)?;
        }
        Ok(&self.db)
    }
}
