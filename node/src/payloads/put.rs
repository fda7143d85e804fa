//! Stores payloads, many with one synced write.
//!
//! Invariants: a payload is written only after its key is durable; a key destroyed by an erasure is
//! never regenerated; a payload that an erasure covers is never accepted, even if a crash has
//! rolled the state back to before that erasure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
};

use proofline_ledger::{CommittedPayload, EntryIndex, Store, Subject, payloads};
use prost::Message as _;
use rocksdb::WriteBatch;
use zeroize::{Zeroize as _, Zeroizing};

use super::{
    DecryptedPayload, Vault, VaultError,
    keys::{KeyCache, KeyId},
    rows::{
        ARRIVALS, ArrivalRow, LocationRow, PAYLOADS, PLACES, PlainRow, STORE, TOTALS, TotalsRow,
        location_key, payload_key, scope_id, seal_context, subject_id, tenant_prefix,
    },
};

/// Bytes that encryption appends. Reserving them keeps a reallocation from copying the plaintext.
const TAG_BYTES: usize = 16;

/// The outcome of storing a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    /// It is on the disk now, or was before.
    Kept,
    /// This entry erased it.
    Erased(EntryIndex),
    /// It is past its tenant's retention.
    Expired,
    /// Its entry names no subject.
    NoSubject,
    /// Storing it would use the disk's reserve.
    Full,
}

/// A payload that was checked against its commitment.
pub struct VerifiedPayload {
    /// The commitment.
    pub committed: CommittedPayload,
    /// Salt and content.
    pub plain: DecryptedPayload,
}

/// The write that [`Vault::put_all`] is building.
#[derive(Default)]
struct PendingWrite {
    batch: WriteBatch,
    keys: KeyCache,
    locations: BTreeSet<Vec<u8>>,
    added: BTreeMap<String, TotalsRow>,
    available_bytes: u64,
}

impl Vault {
    /// Like [`Self::put_all`], for one payload.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn put(
        &self,
        state: &impl Store,
        payload: &CommittedPayload,
        salt: &[u8],
        content: &[u8],
    ) -> Result<PutOutcome, VaultError> {
        let plain = DecryptedPayload {
            salt: salt.to_vec(),
            content: content.to_vec().into(),
        };
        let mut write = self.begin()?;
        let outcome = self.add(&mut write, state, payload, &plain)?;
        self.commit(write).map(|()| outcome)
    }

    /// Stores payloads with one synced write, and returns the outcome of each. Writer thread only.
    ///
    /// On return: those with [`PutOutcome::Kept`] are durable. A crash before that leaves none of
    /// the new ones, but maybe new keys.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn put_all<'p>(
        &self,
        state: &impl Store,
        payloads: impl IntoIterator<Item = &'p VerifiedPayload>,
    ) -> Result<Vec<PutOutcome>, VaultError> {
        let mut write = self.begin()?;
        let outcomes = payloads
            .into_iter()
            .map(|payload| self.add(&mut write, state, &payload.committed, &payload.plain));
        let outcomes = outcomes.collect::<Result<_, _>>()?;
        self.commit(write).map(|()| outcomes)
    }

    fn begin(&self) -> Result<PendingWrite, VaultError> {
        Ok(PendingWrite {
            available_bytes: self.available_bytes()?,
            ..PendingWrite::default()
        })
    }

    fn add(
        &self,
        write: &mut PendingWrite,
        state: &impl Store,
        payload: &CommittedPayload,
        plain: &DecryptedPayload,
    ) -> Result<PutOutcome, VaultError> {
        let Some(subject) = &payload.subject else {
            return Ok(PutOutcome::NoSubject);
        };
        if let Some(erasure) = self.erased_by(state, payload)? {
            return Ok(PutOutcome::Erased(erasure));
        }
        if self.is_expired(state, payload)? {
            return Ok(PutOutcome::Expired);
        }

        let location = location_key(&payload.tenant, payload.index, &payload.commitment.digest);
        if write.locations.contains(&location)
            || self.keep_stored(write, state, payload, &location)?
        {
            return Ok(PutOutcome::Kept);
        }

        let bytes = plain.content.len() as u64;
        if write.available_bytes <= bytes {
            return Ok(PutOutcome::Full);
        }
        write.available_bytes -= bytes;

        let id = self.key_for(state, subject, payload.index)?;
        let key = write.keys.load_or_generate(&self.keys, id)?;
        let mut row = PlainRow {
            salt: plain.salt.clone(),
            content: plain.content.to_vec(),
        };
        let mut encoded = Zeroizing::new(Vec::with_capacity(row.encoded_len() + TAG_BYTES));
        row.encode_raw(&mut *encoded);
        row.content.zeroize();
        let sealed = key.seal(&seal_context(payload, &id.subject), &mut encoded)?;

        let batch = &mut write.batch;
        let digest = &payload.commitment.digest;
        let number = self.last_number() + write.locations.len() as u64 + 1;
        batch.put_cf(
            self.family(PAYLOADS)?,
            payload_key(&id.subject, id.since, payload.index, digest),
            sealed,
        );
        let row = LocationRow {
            subject: id.subject.to_vec(),
            since: id.since,
            number,
            bytes,
            key_mark: key.mark().to_vec(),
            links: Vec::new(),
        };
        self.index(batch, payload, row)?;

        let arrival = ArrivalRow {
            index: payload.index.0,
            digest: digest.clone(),
            is_indexed: true,
        };
        batch.put_cf(
            self.family(ARRIVALS)?,
            number.to_be_bytes(),
            arrival.encode_to_vec(),
        );

        let added = write.added.entry(payload.tenant.clone()).or_default();
        *added = TotalsRow {
            payloads: added.payloads + 1,
            bytes: added.bytes + bytes,
        };
        write.locations.insert(location);
        Ok(PutOutcome::Kept)
    }

    /// Returns the erasure that covers a payload, according to the state or to this store.
    pub(super) fn erased_by(
        &self,
        state: &impl Store,
        payload: &CommittedPayload,
    ) -> Result<Option<EntryIndex>, VaultError> {
        if let Some(erasure) = payload.erased_by(state)? {
            return Ok(Some(erasure.index));
        }
        for scope in payload.scopes() {
            let row = self.erased(&scope_id(&scope))?;
            if row.covers(payload.index) {
                return Ok(Some(EntryIndex(row.index)));
            }
        }
        Ok(None)
    }

    fn key_for(
        &self,
        state: &impl Store,
        subject: &Subject,
        entry: EntryIndex,
    ) -> Result<KeyId, VaultError> {
        let known = payloads::key_generation(state, subject, entry)?;
        let subject = subject_id(subject);
        Ok(KeyId {
            subject,
            since: known.max(self.erased(&subject)?.index),
        })
    }

    /// Returns whether a payload is stored and readable. The remains of one whose key or bytes are
    /// gone are removed.
    fn keep_stored(
        &self,
        write: &mut PendingWrite,
        state: &impl Store,
        payload: &CommittedPayload,
        location: &[u8],
    ) -> Result<bool, VaultError> {
        let Some(row) = self.row::<LocationRow>(PLACES, location)? else {
            return Ok(false);
        };
        match self.get_with(&mut write.keys, payload) {
            Ok(Some(_)) => {
                if self.entry(state, payload.index)?.is_none() {
                    self.index(&mut write.batch, payload, row)?;
                }
                return Ok(true);
            }
            Ok(None) => (),
            Err(error) if error.is_damage() => (),
            Err(error) => return Err(error),
        }

        let digest = payload
            .commitment
            .digest
            .as_slice()
            .try_into()
            .map_err(|_| VaultError::Damaged { what: PLACES })?;
        let mut removal = WriteBatch::default();
        let deleted = self.remove(&mut removal, &payload.tenant, &[(payload.index, digest)])?;
        self.record_expired(&mut removal, &deleted)?;
        self.write(removal).map(|()| false)
    }

    fn commit(&self, mut write: PendingWrite) -> Result<(), VaultError> {
        if write.batch.is_empty() {
            return Ok(());
        }

        for (tenant, added) in &write.added {
            let totals = self.totals_row(tenant)?;
            let totals = TotalsRow {
                payloads: totals.payloads + added.payloads,
                bytes: totals.bytes + added.bytes,
            };
            write.batch.put_cf(
                self.family(TOTALS)?,
                tenant_prefix(tenant),
                totals.encode_to_vec(),
            );
        }

        let mut store = self.store_row()?;
        store.last_number = self.last_number() + write.locations.len() as u64;
        if self.is_backfilled() {
            store.backfilled = store.last_number;
        }
        write
            .batch
            .put_cf(self.family(PLACES)?, STORE, store.encode_to_vec());
        self.write(write.batch)?;

        // Only after the write, so that a reader who lists up to this number finds the payloads.
        self.last_number.store(store.last_number, Ordering::Release);
        Ok(())
    }
}
