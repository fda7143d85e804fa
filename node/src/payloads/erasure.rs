//! Removes payloads from this disk, by erasure or by expiry.
//!
//! A subject's erasure has three stages, and its progress is persisted. First, keys are destroyed
//! in batches, after which none of the subject's payloads can be decrypted. Second, rows are
//! deleted in bounded steps. Third, [`Vault::rewrite`] compacts the files that contained them.
//! Other erasures destroy no key: see [`links`](super::links).

use std::{collections::BTreeMap, ops::Range};

use proofline_ledger::{
    CommittedPayload, EntryIndex, ErasureScope, Retention, Store, Subject, UnixNanos,
    payloads::{self, ScopeErasure},
};
use prost::Message as _;
use rocksdb::{Direction, IteratorMode, WriteBatch};

use super::{
    Vault, VaultError,
    rows::{
        ARRIVALS, ERASED, ErasedRow, ErasureStage, LocationRow, PAYLOADS, PLACES, REWRITES,
        RewriteRow, THROUGH, TOTALS, TotalsRow, entry_of, generation, link_key, location_key,
        payload_key, rewrite_key, scope_id, subject_id, subject_of_rewrite, tenant_prefix,
    },
};

/// Subjects whose keys one step destroys. Each costs a few fsyncs, which block puts.
const SUBJECTS_PER_STEP: usize = 32;
/// Rows that one step removes.
pub(super) const ROWS_PER_STEP: usize = 256;
/// Bytes of encrypted payloads that one step reads: values are stored with their keys.
const BYTES_PER_STEP: usize = 16 << 20;
/// The result of one sweep step over a tenant's payloads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SweepResult {
    /// Payloads that were deleted.
    pub deleted: u64,
    /// Expired payloads kept by a hold.
    pub held: u64,
    /// The cursor for the next step; `None` when all expired payloads were scanned.
    pub next: Option<Vec<u8>>,
}

/// The progress of an erasure on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasureStatus {
    /// The newest order whose payloads can no longer be decrypted here; 0: none.
    pub by: u64,
    /// When its keys were destroyed, or its rows deleted.
    pub unix_ns: u64,
    /// Keys of the subject that are here now.
    pub keys: u64,
    /// No file contains its payloads any more.
    pub is_rewritten: bool,
}

/// A deleted row of [`PAYLOADS`].
pub(super) struct DeletedRow {
    pub(super) key: Vec<u8>,
    /// The key prefixes of its links.
    pub(super) links: Vec<Vec<u8>>,
}

impl Vault {
    /// Destroys the keys for the next batch of erasures that this store has not applied, and
    /// returns the batch's size. Call it from the writer thread until it returns 0.
    ///
    /// On return: no key from before these erasures is on disk, and the rows they encrypted are
    /// queued for deletion. After a crash the erasures are repeated.
    pub fn destroy_keys(&self, state: &impl Store, now_unix_ns: u64) -> Result<u64, VaultError> {
        let waiting = payloads::scope_erasures(state, self.through()?, SUBJECTS_PER_STEP)?;
        let Some((last, _)) = waiting.last() else {
            return Ok(0);
        };

        // The newest order counts, because it covers most.
        let mut ordered = Vec::from_iter(waiting.iter().flat_map(|(_, erasures)| erasures));
        ordered.sort_by_key(|erasure| erasure.order);
        let scopes = ordered
            .into_iter()
            .map(|erasure| (scope_id(&erasure.scope), erasure));
        let scopes: BTreeMap<[u8; 32], &ScopeErasure> = scopes.collect();
        let (subjects, others): (Vec<_>, Vec<_>) = scopes
            .into_iter()
            .partition(|(_, erasure)| matches!(erasure.scope, ErasureScope::Subject(_)));

        let mut noted = WriteBatch::default();
        let mut destroyed = WriteBatch::default();
        for (_, erasure) in others {
            self.record_linked_erasure(&mut noted, erasure)?;
        }
        for (id, erasure) in &subjects {
            let done = self.erased(id)?;
            let index = erasure.order.0.max(done.index);
            if done.index < index || done.destroyed_unix_ns == 0 {
                self.record_erasure(&mut noted, id, index, erasure.scope.tenant())?;
                let row = ErasedRow {
                    index,
                    destroyed_unix_ns: now_unix_ns,
                    ..ErasedRow::default()
                };
                destroyed.put_cf(self.family(ERASED)?, id, row.encode_to_vec());
            }
        }

        // The erasures are marked as done only after their keys are gone, so a crash in between
        // repeats them.
        self.write(noted)?;
        for (id, erasure) in &subjects {
            self.keys
                .destroy_before(id, erasure.order.0.max(self.erased(id)?.index))?;
        }
        destroyed.put_cf(self.family(ERASED)?, THROUGH, last.to_be_bytes());
        self.write(destroyed)?;
        Ok(waiting.len() as u64)
    }

    fn record_erasure(
        &self,
        batch: &mut WriteBatch,
        id: &[u8; 32],
        index: u64,
        tenant: &str,
    ) -> Result<(), VaultError> {
        batch.put_cf(
            self.family(ERASED)?,
            id,
            ErasedRow {
                index,
                ..ErasedRow::default()
            }
            .encode_to_vec(),
        );
        let row = RewriteRow {
            tenant: tenant.to_owned(),
            index,
            ..RewriteRow::default()
        };
        batch.put_cf(
            self.family(REWRITES)?,
            rewrite_key(ErasureStage::DeleteRows, id, 0),
            row.encode_to_vec(),
        );
        Ok(())
    }

    /// Deletes a bounded number of rows of a subject whose keys were destroyed. Returns whether
    /// there was any work. Writer thread only.
    pub fn remove_erased(&self) -> Result<bool, VaultError> {
        let Some((key, row)) = self.rewrites(ErasureStage::DeleteRows, 1)?.pop() else {
            return Ok(false);
        };
        let Some(id) = subject_of_rewrite(&key) else {
            return Err(VaultError::Damaged { what: REWRITES });
        };

        let (found, is_all) = self.sealed_in(&(generation(&id, 0)..generation(&id, row.index)))?;
        let mut batch = WriteBatch::default();
        let mut erased_rows = Vec::new();
        for sealed in &found {
            batch.delete_cf(self.family(PAYLOADS)?, sealed);
            erased_rows.push(entry_of(sealed).ok_or(VaultError::Damaged {
                what: "the key of a payload's row",
            })?);
        }
        self.remove(&mut batch, &row.tenant, &erased_rows)?;

        if is_all {
            // Even if there were no rows: payloads that expired earlier may still be in files.
            batch.delete_cf(self.family(REWRITES)?, &key);
            batch.put_cf(
                self.family(REWRITES)?,
                rewrite_key(ErasureStage::RewriteFiles, &id, row.index),
                row.encode_to_vec(),
            );
        }

        self.write(batch)?;
        Ok(true)
    }

    /// Deletes a bounded number of a tenant's expired payloads that are not on hold, starting at
    /// the cursor `from`. Writer thread only.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn sweep(
        &self,
        state: &impl Store,
        retention: &Retention,
        now: UnixNanos,
        from: Option<&[u8]>,
    ) -> Result<SweepResult, VaultError> {
        let tenant = &retention.tenant;
        let first = tenant_prefix(tenant);
        let last = [&first[..], &[u8::MAX; 41]].concat();
        let keys = self.keys_in(PLACES, from.unwrap_or(&first), &last, ROWS_PER_STEP)?;

        let mut swept = SweepResult::default();
        let mut past = Vec::new();
        let mut is_over = keys.len() < ROWS_PER_STEP;
        for key in &keys {
            let (index, digest) = entry_of(key).ok_or(VaultError::Damaged {
                what: "the key of a payload's row",
            })?;
            // A state rolled back by a crash does not have the entry yet.
            let Some(payload) = self
                .entry(state, index)?
                .and_then(|entry| CommittedPayload::from_entry(&entry, &digest))
            else {
                continue;
            };
            if payload.retained_from(state)? >= retention.cutoff(now) {
                is_over = true;
                break;
            }
            match payload.held(state)? {
                Some(_) => swept.held += 1,
                None => past.push((index, digest)),
            }
        }

        if !past.is_empty() {
            let mut batch = WriteBatch::default();
            let deleted = self.remove(&mut batch, tenant, &past)?;
            self.record_expired(&mut batch, &deleted)?;
            for (index, digest) in &past {
                batch.delete_cf(
                    self.family(PLACES)?,
                    super::entries::copy_key(*index, digest),
                );
            }
            self.write(batch)?;
        }

        swept.deleted = past.len() as u64;
        if !is_over {
            swept.next = keys.last().map(|last| [&last[..], &[0]].concat());
        }
        Ok(swept)
    }

    /// Returns this node's progress on the latest erasure of a subject.
    pub fn destroyed(&self, subject: &Subject) -> Result<ErasureStatus, VaultError> {
        let id = subject_id(subject);
        let keys = self.keys.count(&id)?;
        let row = self.erased(&id)?;
        if row.destroyed_unix_ns == 0 {
            return Ok(ErasureStatus {
                keys,
                ..ErasureStatus::default()
            });
        }
        let has_rows = self
            .row::<RewriteRow>(REWRITES, &rewrite_key(ErasureStage::DeleteRows, &id, 0))?
            .is_some();
        let from = rewrite_key(ErasureStage::RewriteFiles, &id, 0);
        let to = rewrite_key(ErasureStage::RewriteFiles, &id, u64::MAX);
        let is_rewritten = !has_rows && self.keys_in(REWRITES, &from, &to, 1)?.is_empty();
        Ok(ErasureStatus {
            by: row.index,
            unix_ns: row.destroyed_unix_ns,
            keys,
            is_rewritten,
        })
    }

    pub(super) fn erased(&self, id: &[u8; 32]) -> Result<ErasedRow, VaultError> {
        Ok(self.row(ERASED, id)?.unwrap_or_default())
    }

    fn through(&self) -> Result<u64, VaultError> {
        let row = self
            .db
            .get_cf(self.family(ERASED)?, THROUGH)
            .map_err(|error| VaultError::database("reading", error))?;
        Ok(row
            .and_then(|row| row.as_slice().try_into().ok().map(u64::from_be_bytes))
            .unwrap_or(0))
    }

    /// Adds the deletion of some of one tenant's payloads to an atomic batch, and returns those
    /// that were stored.
    pub(super) fn remove(
        &self,
        batch: &mut WriteBatch,
        tenant: &str,
        removed: &[(EntryIndex, [u8; 32])],
    ) -> Result<Vec<DeletedRow>, VaultError> {
        let mut totals = self.totals_row(tenant)?;
        let mut deleted = Vec::new();
        for (index, digest) in removed {
            let place_key = location_key(tenant, *index, digest);
            let Some(place) = self.row::<LocationRow>(PLACES, &place_key)? else {
                continue;
            };

            let key = payload_key(&place.subject, place.since, *index, digest);
            batch.delete_cf(self.family(PAYLOADS)?, &key);
            for link in &place.links {
                batch.delete_cf(self.family(PLACES)?, link_key(link, *index, digest));
            }
            batch.delete_cf(self.family(ARRIVALS)?, place.number.to_be_bytes());
            batch.delete_cf(self.family(PLACES)?, &place_key);

            let TotalsRow { payloads, bytes } = totals;
            totals = TotalsRow {
                payloads: payloads.saturating_sub(1),
                bytes: bytes.saturating_sub(place.bytes),
            };
            deleted.push(DeletedRow {
                key,
                links: place.links,
            });
        }

        batch.put_cf(
            self.family(TOTALS)?,
            tenant_prefix(tenant),
            totals.encode_to_vec(),
        );
        Ok(deleted)
    }

    pub(super) fn rewrites(
        &self,
        stage: ErasureStage,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RewriteRow)>, VaultError> {
        let from = rewrite_key(stage, &[0; 32], 0);
        let to = rewrite_key(stage, &[u8::MAX; 32], u64::MAX);
        let mut found = Vec::new();
        for key in self.keys_in(REWRITES, &from, &to, limit)? {
            let row = self.row(REWRITES, &key)?.unwrap_or_default();
            found.push((key, row));
        }
        Ok(found)
    }

    /// Returns the first payload keys in a range, and whether those are all.
    fn sealed_in(&self, range: &Range<Vec<u8>>) -> Result<(Vec<Vec<u8>>, bool), VaultError> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for row in self.db.iterator_cf(
            self.family(PAYLOADS)?,
            IteratorMode::From(&range.start, Direction::Forward),
        ) {
            let (key, sealed) = row.map_err(|error| VaultError::database("reading", error))?;
            if key[..] >= range.end[..] {
                break;
            }
            if found.len() == ROWS_PER_STEP || bytes > BYTES_PER_STEP {
                return Ok((found, false));
            }
            bytes += sealed.len();
            found.push(key.into_vec());
        }
        Ok((found, true))
    }
}
