//! Keeps a copy of each payload's entry. The entry names the payload's subject and determines its holds, but its log may end and be moved
//! away.
//!
//! The copies are rows of [`PLACES`] under a prefix that no tenant has, so release 0.1.0 still opens the store. A copy stays after an
//! erasure, to say that the payload was erased.

use std::sync::atomic::Ordering;

use proofline_ledger::{CommittedPayload, EntryIndex, Store, listing};
use prost::Message as _;
use rocksdb::WriteBatch;

use super::{Vault, VaultError, rows::PLACES};
use crate::storage::state::StateStore;

/// The prefix by itself is the key of the sequence number up to which all payloads have a copy.
const PREFIX: [u8; 2] = [u8::MAX; 2];
const COPIES_PER_STEP: usize = 256;

pub(super) fn copy_key(index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [&PREFIX[..], &index.0.to_be_bytes(), digest].concat()
}

impl Vault {
    /// Returns an entry from the state, or its copy.
    pub(crate) fn entry(&self, state: &impl Store, index: EntryIndex) -> Result<Option<Vec<u8>>, VaultError> {
        if index.0 >= listing::head(state)?.size.start().0 {
            return Ok(listing::entry(state, index)?);
        }
        match self.keys_in(PLACES, &copy_key(index, &[]), &copy_key(index, &[u8::MAX; 33]), 1)?.first() {
            Some(key) => self.row(PLACES, key),
            None => Ok(listing::entry(state, index)?),
        }
    }

    /// Like [`Self::entry`], but falls back to ended logs that this node can read.
    pub(crate) fn entry_in_any_log(&self, store: &StateStore, index: EntryIndex) -> Result<Option<Vec<u8>>, VaultError> {
        let state = store.view();
        if let Some(entry) = self.entry(&*state, index)? {
            return Ok(Some(entry));
        }
        let unreadable = |reason| VaultError::Database { action: "reading an ended log for", reason };
        let ended = store.ended().get(&state, proofline_proto::logs::log_of(index.0)).map_err(|error| unreadable(error.to_string()))?;
        ended.map_or(Ok(None), |ended| listing::entry(&*ended.state, index).map_err(|fault| unreadable(fault.to_string())))
    }

    pub(super) fn copy_entry(&self, batch: &mut WriteBatch, payload: &CommittedPayload) -> Result<(), VaultError> {
        batch.put_cf(self.family(PLACES)?, copy_key(payload.index, &payload.commitment.digest), payload.entry().to_vec().encode_to_vec());
        Ok(())
    }

    /// Tells whether [`Self::copy_entries`] has finished.
    pub(crate) fn has_all_entries(&self) -> bool {
        self.has_all_entries.load(Ordering::Acquire)
    }

    /// Backfills some entry copies for payloads stored by release 0.1.0. Writer thread only.
    pub(crate) fn copy_entries(&self, store: &StateStore) -> Result<(), VaultError> {
        let taken = self.list_after(self.row(PLACES, &PREFIX)?.unwrap_or(0), COPIES_PER_STEP)?;
        let size = listing::head(&*store.view())?.size;
        let mut batch = WriteBatch::default();
        // A crash may have rolled the state back: the next start resumes there.
        for (number, index, digest) in taken.iter().take_while(|(_, index, _)| index.0 < size.0) {
            if self.row::<Vec<u8>>(PLACES, &copy_key(*index, digest))?.is_none()
                && let Some(payload) = self.entry_in_any_log(store, *index)?.and_then(|entry| CommittedPayload::of(&entry, digest))
            {
                self.copy_entry(&mut batch, &payload)?;
            }
            batch.put_cf(self.family(PLACES)?, PREFIX, number.encode_to_vec());
        }
        self.has_all_entries.store(batch.is_empty(), Ordering::Release);
        if batch.is_empty() { Ok(()) } else { self.write(batch) }
    }
}
