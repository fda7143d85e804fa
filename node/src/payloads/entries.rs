//! Keeps a copy of each payload's entry. The entry names the payload's subject and determines its
//! holds, but its log may end and be moved away.
//!
//! A copy stays after an erasure, to say that the payload was erased. Copies and links that an
//! earlier release did not write are backfilled.

use std::sync::atomic::Ordering;

use proofline_ledger::{CommittedPayload, EntryIndex, ErasureScope, Store, listing};
use prost::Message as _;
use rocksdb::WriteBatch;

use super::{
    Vault, VaultError,
    rows::{
        ARRIVALS, ArrivalRow, COPY_PREFIX, LocationRow, PLACES, STORE, link_key, link_prefix,
        location_key,
    },
};
use crate::storage::state::StateStore;

const COPIES_PER_STEP: usize = 256;

pub(super) fn copy_key(index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [&COPY_PREFIX[..], &index.0.to_be_bytes(), digest].concat()
}

impl Vault {
    /// Returns an entry from the state, or its copy.
    pub(crate) fn entry(
        &self,
        state: &impl Store,
        index: EntryIndex,
    ) -> Result<Option<Vec<u8>>, VaultError> {
        if index.0 >= listing::size(state)?.start().0 {
            return Ok(listing::entry(state, index)?);
        }
        match self
            .keys_in(
                PLACES,
                &copy_key(index, &[]),
                &copy_key(index, &[u8::MAX; 33]),
                1,
            )?
            .first()
        {
            Some(key) => self.row(PLACES, key),
            None => Ok(listing::entry(state, index)?),
        }
    }

    /// Like [`Self::entry`], but falls back to ended logs that this node can read.
    pub(crate) fn entry_in_any_log(
        &self,
        store: &StateStore,
        index: EntryIndex,
    ) -> Result<Option<Vec<u8>>, VaultError> {
        let state = store.view();
        if let Some(entry) = self.entry(&*state, index)? {
            return Ok(Some(entry));
        }
        let unreadable = |reason| VaultError::Database {
            action: "reading an ended log for",
            reason,
        };
        let ended = store
            .ended()
            .get(&state, proofline_proto::logs::log_of(index.0))
            .map_err(|error| unreadable(error.to_string()))?;
        ended.map_or(Ok(None), |ended| {
            listing::entry(&*ended.state, index).map_err(|fault| unreadable(fault.to_string()))
        })
    }

    /// Returns the last entry before an index of which it has a copy.
    pub(crate) fn copy_before(&self, index: u64) -> Result<Option<(u64, Vec<u8>)>, VaultError> {
        let mut rows = self.db.raw_iterator_cf(self.family(PLACES)?);
        rows.seek_for_prev(copy_key(EntryIndex(index), &[]));
        rows.status()
            .map_err(|error| VaultError::database("reading", error))?;

        let found = rows.key().and_then(|key| {
            let index = key.strip_prefix(&COPY_PREFIX[..])?.first_chunk()?;
            Some((u64::from_be_bytes(*index), key))
        });
        let Some((index, key)) = found else {
            return Ok(None);
        };
        Ok(self.row(PLACES, key)?.map(|entry| (index, entry)))
    }

    /// Adds a payload's location, its entry copy, and the links from its session and its owners to
    /// a batch.
    pub(super) fn index(
        &self,
        batch: &mut WriteBatch,
        payload: &CommittedPayload,
        row: LocationRow,
    ) -> Result<(), VaultError> {
        let places = self.family(PLACES)?;
        let digest = &payload.commitment.digest;
        let is_linked = |scope: &&ErasureScope| {
            matches!(scope, ErasureScope::Session { .. } | ErasureScope::Owner(_))
        };
        let links: Vec<_> = payload
            .scopes()
            .iter()
            .filter(is_linked)
            .map(link_prefix)
            .collect();
        for link in &links {
            batch.put_cf(places, link_key(link, payload.index, digest), []);
        }
        batch.put_cf(
            places,
            location_key(&payload.tenant, payload.index, digest),
            LocationRow { links, ..row }.encode_to_vec(),
        );
        batch.put_cf(
            places,
            copy_key(payload.index, digest),
            payload.entry().to_vec().encode_to_vec(),
        );
        Ok(())
    }

    /// Tells whether `backfill` has finished.
    pub fn is_backfilled(&self) -> bool {
        self.is_backfilled.load(Ordering::Acquire)
    }

    /// Indexes some payloads that an earlier release stored, and returns whether it made progress.
    /// Writer thread only.
    pub(crate) fn backfill(&self, store: &StateStore) -> Result<bool, VaultError> {
        if self.is_backfilled() {
            return Ok(false);
        }

        let mut progress = self.store_row()?;
        let taken = self.list_after(progress.backfilled, COPIES_PER_STEP)?;
        self.is_backfilled
            .store(taken.is_empty(), Ordering::Release);

        let size = listing::head(&*store.view())?.size;
        let mut batch = WriteBatch::default();
        // A crash may have rolled the state back: it resumes when the entries are applied again.
        for (number, index, digest) in taken.iter().take_while(|(_, index, _)| index.0 < size.0) {
            if let Some(payload) = self
                .entry_in_any_log(store, *index)?
                .and_then(|entry| CommittedPayload::from_entry(&entry, digest))
                && let Some(row) =
                    self.row(PLACES, &location_key(&payload.tenant, *index, digest))?
            {
                self.index(&mut batch, &payload, row)?;
            }

            let arrival = ArrivalRow {
                index: index.0,
                digest: digest.clone(),
                is_indexed: true,
            };
            batch.put_cf(
                self.family(ARRIVALS)?,
                number.to_be_bytes(),
                arrival.encode_to_vec(),
            );
            progress.backfilled = *number;
            batch.put_cf(self.family(PLACES)?, STORE, progress.encode_to_vec());
        }

        if batch.is_empty() {
            Ok(taken.is_empty())
        } else {
            self.write(batch).map(|()| true)
        }
    }
}
