//! Payloads on this node's disk, encrypted under their subjects' keys.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use proofline_ledger::{
    CommittedPayload, EntryIndex, RetentionStatus, Store, UnixNanos, listing, payloads,
};
use prost::Message;
use ring::rand::{SecureRandom as _, SystemRandom};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, Direction, IteratorMode,
    Options, WriteBatch, WriteOptions,
};
use zeroize::Zeroizing;

use super::{
    DiskReserve, RetentionClock, VaultError,
    keys::{KeyCache, KeyId, SubjectKey, SubjectKeyFiles},
    rows::{
        ARRIVALS, ArrivalRow, CLOCK, ERASED, FAMILIES, LocationRow, PAYLOADS, PLACES, PlainRow,
        STORE, StoreRow, TOTALS, TotalsRow, entry_of, location_key, payload_key, seal_context,
        tenant_prefix,
    },
};
use crate::storage::sst::{self, Filter};

/// The database's directory.
const DATABASE: &str = "db";
/// Unflushed rows in memory, over all families.
const WRITE_BUFFERS_BYTES: usize = 16 << 20;
/// Blocks in memory, over all families.
const CACHE_BYTES: usize = 16 << 20;
const OPEN_FILES_MAX: i32 = 128;
/// Input limit of one compaction, and therefore its temporary disk usage: less than any default
/// reserve.
const COMPACTION_BYTES_MAX: u64 = 256 << 20;
/// Level-0 file counts at which writes slow down and stop. They are high because a rewrite can
/// delay compaction.
const LEVEL_ZERO_TRIGGERS: [i32; 2] = [200, 400];

/// A decrypted payload.
#[derive(Debug, PartialEq, Eq)]
pub struct DecryptedPayload {
    /// What its digest was salted with.
    pub salt: Vec<u8>,
    /// The content. Wiped when it is dropped.
    pub content: Zeroizing<Vec<u8>>,
}

/// Statistics of one tenant's stored payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PayloadTotals {
    /// Payloads.
    pub payloads: u64,
    /// Bytes of their contents.
    pub bytes: u64,
    /// Entry of the oldest.
    pub oldest: Option<EntryIndex>,
}

/// The store. Written by one thread; read by any.
pub struct Vault {
    pub(super) db: DB,
    pub(super) keys: SubjectKeyFiles,
    pub(super) last_number: AtomicU64,
    pub(super) is_backfilled: AtomicBool,
    incarnation: Vec<u8>,
    synced: WriteOptions,
    root: PathBuf,
    reserve: DiskReserve,
    retention_clock: RetentionClock,
}

impl Vault {
    /// Opens the store in a directory, or makes an empty one. It leaves `reserve` of the disk free.
    ///
    /// # Errors
    /// [`VaultError`] when it is damaged or not accessible.
    pub fn open(root: &Path, reserve: DiskReserve) -> Result<Self, VaultError> {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_db_write_buffer_size(WRITE_BUFFERS_BYTES);
        sst::limit_open_files(&mut options, OPEN_FILES_MAX);
        options.set_keep_log_file_num(4);
        let cache = Cache::new_lru_cache(CACHE_BYTES);
        let families =
            FAMILIES.map(|name| ColumnFamilyDescriptor::new(name, family_options(&cache, name)));
        let db = DB::open_cf_descriptors(&options, root.join(DATABASE), families)
            .map_err(|error| VaultError::database("opening", error))?;

        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        let mut vault = Self {
            db,
            keys: SubjectKeyFiles::open(root.join("keys"))?,
            last_number: AtomicU64::new(0),
            is_backfilled: AtomicBool::new(false),
            incarnation: Vec::new(),
            synced,
            root: root.to_owned(),
            reserve,
            retention_clock: RetentionClock::resume(None),
        };
        vault.retention_clock = RetentionClock::resume(vault.row(PLACES, CLOCK)?);

        let last = vault
            .db
            .iterator_cf(vault.family(ARRIVALS)?, IteratorMode::End)
            .next()
            .map(arrival)
            .transpose()?
            .map(|(number, _)| number);

        let mut store = vault.store_row()?;
        let reused = vault.first_reused(store.backfilled)?;
        if store.incarnation.is_empty() || reused.is_some() {
            store.backfilled = reused.map_or(store.backfilled, |first| first.saturating_sub(1));
            store.incarnation = vec![0; 16];
            SystemRandom::new()
                .fill(&mut store.incarnation)
                .map_err(|_| VaultError::Randomness)?;
            let mut batch = WriteBatch::default();
            batch.put_cf(vault.family(PLACES)?, STORE, store.encode_to_vec());
            vault.write(batch)?;
        }

        vault
            .last_number
            .store(last.unwrap_or(0).max(store.last_number), Ordering::Release);
        vault
            .is_backfilled
            .store(store.backfilled >= last.unwrap_or(0), Ordering::Release);
        vault.incarnation = store.incarnation;
        Ok(vault)
    }

    /// Returns the first number up to `backfilled` that an earlier release has used again: it
    /// continues after the newest row that is left.
    fn first_reused(&self, backfilled: u64) -> Result<Option<u64>, VaultError> {
        let mut first = None;
        for row in self.db.iterator_cf(
            self.family(ARRIVALS)?,
            IteratorMode::From(&backfilled.to_be_bytes(), Direction::Reverse),
        ) {
            let (number, row) = arrival(row)?;
            if row.is_indexed {
                break;
            }
            first = Some(number);
        }
        Ok(first)
    }

    /// Returns the id that distinguishes this store's sequence numbers from those of any other.
    pub fn incarnation(&self) -> &[u8] {
        &self.incarnation
    }

    /// Returns the disk space available for payloads, in bytes.
    ///
    /// # Errors
    /// [`VaultError`] when the file system cannot be queried.
    pub fn available_bytes(&self) -> Result<u64, VaultError> {
        self.reserve.available_bytes(&self.root)
    }

    /// Returns the clock that limits how far retention counts.
    pub fn retention_clock(&self) -> &RetentionClock {
        &self.retention_clock
    }

    /// Stores the retention clock, if it runs. Not synced: after a crash it is only a little
    /// behind.
    pub fn save_retention_clock(&self) -> Result<(), VaultError> {
        let Some(row) = self.retention_clock.read() else {
            return Ok(());
        };
        self.db
            .put_cf(self.family(PLACES)?, CLOCK, row.encode_to_vec())
            .map_err(|error| VaultError::database("writing", error))
    }

    /// Returns the time from which retention counts back. It is never after the committed time, so
    /// a hold in the log comes in time.
    pub(super) fn retention_time(&self, state: &impl Store) -> Result<UnixNanos, VaultError> {
        Ok(listing::last_committed(state)?.min(UnixNanos(self.retention_clock.now())))
    }

    /// Returns whether a payload is past its retention, and no hold keeps it.
    pub(crate) fn is_expired(
        &self,
        state: &impl Store,
        payload: &CommittedPayload,
    ) -> Result<bool, VaultError> {
        Ok(payload.standing_at(state, self.retention_time(state)?)? == RetentionStatus::Past)
    }

    /// Returns whether a payload may be stored.
    pub(crate) fn is_wanted(
        &self,
        state: &impl Store,
        payload: &CommittedPayload,
    ) -> Result<bool, VaultError> {
        Ok(payload.subject.is_some()
            && !self.is_expired(state, payload)?
            && self.erased_by(state, payload)?.is_none())
    }

    /// Decrypts a payload; `None` if it or its key is missing.
    ///
    /// # Errors
    /// [`VaultError`] when the disk fails, or decryption does.
    pub fn get(&self, payload: &CommittedPayload) -> Result<Option<DecryptedPayload>, VaultError> {
        self.get_with(&mut KeyCache::default(), payload)
    }

    /// Like [`Self::get`], for one of many payloads.
    pub(crate) fn get_with(
        &self,
        keys: &mut KeyCache,
        payload: &CommittedPayload,
    ) -> Result<Option<DecryptedPayload>, VaultError> {
        let Some((place, key)) = self.locate(keys, payload)? else {
            return Ok(None);
        };

        let damaged = VaultError::Damaged { what: "a payload" };
        let row = payload_key(
            &place.subject,
            place.since,
            payload.index,
            &payload.commitment.digest,
        );
        let sealed = self
            .db
            .get_cf(self.family(PAYLOADS)?, row)
            .map_err(|error| VaultError::database("reading", error))?;
        let Some(sealed) = sealed else {
            return Ok(None);
        };

        let Ok(subject) = <[u8; 32]>::try_from(place.subject.as_slice()) else {
            return Err(damaged);
        };
        let plain = key
            .open(&seal_context(payload, &subject), &sealed)
            .and_then(|plain| PlainRow::decode(&plain[..]).ok());
        let PlainRow { salt, content } = plain.ok_or(damaged)?;
        Ok(Some(DecryptedPayload {
            salt,
            content: Zeroizing::new(content),
        }))
    }

    /// Returns whether a payload and its key are stored here. Does not read the ciphertext.
    pub fn has(&self, payload: &CommittedPayload) -> Result<bool, VaultError> {
        Ok(self.locate(&mut KeyCache::default(), payload)?.is_some())
    }

    /// Like [`Self::has`] for many payloads, for a warning: one whose key cannot be read is lacking too.
    pub(crate) fn presence_check(&self) -> impl FnMut(&CommittedPayload) -> bool {
        let mut keys = KeyCache::default();
        move |payload| matches!(self.locate(&mut keys, payload), Ok(Some(_)))
    }

    /// Finds a payload's location and key. The payload counts as missing if its key is gone, or was
    /// regenerated after a loss.
    pub(super) fn locate<'k>(
        &self,
        keys: &'k mut KeyCache,
        payload: &CommittedPayload,
    ) -> Result<Option<(LocationRow, &'k SubjectKey)>, VaultError> {
        let Some(place) = self.row::<LocationRow>(
            PLACES,
            &location_key(&payload.tenant, payload.index, &payload.commitment.digest),
        )?
        else {
            return Ok(None);
        };
        let Ok(subject) = place.subject.as_slice().try_into() else {
            return Err(VaultError::Damaged { what: PLACES });
        };
        let key = keys.load(
            &self.keys,
            KeyId {
                subject,
                since: place.since,
            },
        )?;
        // Rows of an earlier version have no fingerprint: a wrong key is only detected on
        // decryption.
        let is_its_own =
            |key: &&SubjectKey| place.key_mark.is_empty() || key.mark() == place.key_mark;
        Ok(key.filter(is_its_own).map(|key| (place, key)))
    }

    /// Returns the number of the newest payload.
    pub fn last_number(&self) -> u64 {
        self.last_number.load(Ordering::Acquire)
    }

    /// Lists payloads in arrival order, after a sequence number.
    pub fn list_after(
        &self,
        after: u64,
        limit: usize,
    ) -> Result<Vec<(u64, EntryIndex, Vec<u8>)>, VaultError> {
        let from = after.saturating_add(1).to_be_bytes();
        let rows = self
            .db
            .iterator_cf(
                self.family(ARRIVALS)?,
                IteratorMode::From(&from, Direction::Forward),
            )
            .take(limit);
        rows.map(|row| {
            arrival(row).map(|(number, row)| (number, EntryIndex(row.index), row.digest))
        })
        .collect()
    }

    /// Returns statistics of a tenant's stored payloads.
    pub fn totals(&self, tenant: &str) -> Result<PayloadTotals, VaultError> {
        let TotalsRow { payloads, bytes } = self.totals_row(tenant)?;
        let first = tenant_prefix(tenant);
        let last = [&first[..], &[u8::MAX; 41]].concat();
        let oldest = self
            .keys_in(PLACES, &first, &last, 1)?
            .first()
            .and_then(|key| entry_of(key))
            .map(|(index, _)| index);
        Ok(PayloadTotals {
            payloads,
            bytes,
            oldest,
        })
    }

    /// Lists at most `limit` tenants that have payloads here, and no retention.
    ///
    /// # Errors
    /// [`VaultError`] when the disk or the state fails.
    pub fn tenants_without_retention(
        &self,
        state: &impl Store,
        limit: usize,
    ) -> Result<Vec<String>, VaultError> {
        let mut found = Vec::new();
        for row in self
            .db
            .iterator_cf(self.family(TOTALS)?, IteratorMode::Start)
        {
            let (key, value) = row.map_err(|error| VaultError::database("reading", error))?;
            let tenant = key.get(2..).and_then(|tenant| str::from_utf8(tenant).ok());
            let (Some(tenant), Ok(totals)) = (tenant, TotalsRow::decode(&value[..])) else {
                return Err(VaultError::Damaged { what: TOTALS });
            };
            if found.len() == limit {
                break;
            }
            if totals.payloads > 0 && payloads::retention(state, tenant)?.is_none() {
                found.push(tenant.to_owned());
            }
        }
        Ok(found)
    }

    pub(super) fn store_row(&self) -> Result<StoreRow, VaultError> {
        Ok(self.row(PLACES, STORE)?.unwrap_or_default())
    }

    pub(super) fn database(&self) -> PathBuf {
        self.root.join(DATABASE)
    }

    pub(super) fn totals_row(&self, tenant: &str) -> Result<TotalsRow, VaultError> {
        Ok(self
            .row(TOTALS, &tenant_prefix(tenant))?
            .unwrap_or_default())
    }

    pub(super) fn row<T: Message + Default>(
        &self,
        family: &'static str,
        key: &[u8],
    ) -> Result<Option<T>, VaultError> {
        let row = self
            .db
            .get_pinned_cf(self.family(family)?, key)
            .map_err(|error| VaultError::database("reading", error))?;
        row.map(|row| T::decode(&row[..]))
            .transpose()
            .map_err(|_| VaultError::Damaged { what: family })
    }

    pub(super) fn keys_in(
        &self,
        family: &'static str,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, VaultError> {
        let rows = self
            .db
            .iterator_cf(
                self.family(family)?,
                IteratorMode::From(from, Direction::Forward),
            )
            .take(limit);
        let mut found = Vec::new();
        for row in rows {
            let (key, _) = row.map_err(|error| VaultError::database("reading", error))?;
            if &key[..] >= to {
                break;
            }
            found.push(key.into_vec());
        }
        Ok(found)
    }

    pub(super) fn write(&self, batch: WriteBatch) -> Result<(), VaultError> {
        self.db
            .write_opt(batch, &self.synced)
            .map_err(|error| VaultError::database("writing", error))
    }

    pub(super) fn family(&self, name: &'static str) -> Result<&ColumnFamily, VaultError> {
        self.db
            .cf_handle(name)
            .ok_or(VaultError::Damaged { what: name })
    }
}

/// A key and its value, as an iterator yields them.
type RawRow = (Box<[u8]>, Box<[u8]>);

/// Decodes a row of [`ARRIVALS`], with its number.
fn arrival(row: Result<RawRow, rocksdb::Error>) -> Result<(u64, ArrivalRow), VaultError> {
    let (key, value) = row.map_err(|error| VaultError::database("reading", error))?;
    let decoded = key
        .first_chunk()
        .copied()
        .map(u64::from_be_bytes)
        .zip(ArrivalRow::decode(&value[..]).ok());
    decoded.ok_or(VaultError::Damaged {
        what: "the order of payloads",
    })
}

fn family_options(cache: &Cache, name: &str) -> Options {
    let mut options = Options::default();
    // Each new payload is looked up in these two first, and is usually in neither.
    let filter = if [PLACES, ERASED].contains(&name) {
        Filter::Bloom
    } else {
        Filter::None
    };
    options.set_block_based_table_factory(&sst::block_options(cache, filter));
    options.set_max_compaction_bytes(COMPACTION_BYTES_MAX);
    let [slowed_down, stopped] = LEVEL_ZERO_TRIGGERS;
    options.set_level_zero_slowdown_writes_trigger(slowed_down);
    options.set_level_zero_stop_writes_trigger(stopped);
    // Ciphertext does not compress.
    options.set_compression_type(if name == PAYLOADS {
        DBCompressionType::None
    } else {
        DBCompressionType::Lz4
    });
    options
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Vault")
            .field("keys", &self.keys)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_numbers_get_a_new_incarnation() {
        let root = tempfile::tempdir().unwrap();
        let open = || Vault::open(root.path(), DiskReserve::Bytes(0)).unwrap();
        let arrive = |vault: &Vault, number: u64, is_indexed| {
            let row = ArrivalRow {
                is_indexed,
                ..ArrivalRow::default()
            };
            vault
                .db
                .put_cf(
                    vault.family(ARRIVALS).unwrap(),
                    number.to_be_bytes(),
                    row.encode_to_vec(),
                )
                .unwrap();
        };
        let vault = open();
        let store = StoreRow {
            last_number: 9,
            backfilled: 9,
            ..vault.store_row().unwrap()
        };
        vault
            .db
            .put_cf(vault.family(PLACES).unwrap(), STORE, store.encode_to_vec())
            .unwrap();
        arrive(&vault, 1, true);
        drop(vault);
        let vault = open();
        assert!(vault.is_backfilled() && vault.incarnation() == store.incarnation);
        [2, 3]
            .into_iter()
            .for_each(|number| arrive(&vault, number, false));
        drop(vault);
        let vault = open();
        assert!(!vault.is_backfilled() && vault.incarnation() != store.incarnation);
        assert_eq!(
            (vault.store_row().unwrap().backfilled, vault.last_number()),
            (1, 9)
        );
    }
}
