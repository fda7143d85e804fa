//! Erases the payloads of an owner, a session or an entry.
//!
//! They share their keys with payloads that stay, so they can be decrypted until their rows are
//! deleted and the files are rewritten. Only then does the erasure count as carried out. Links find
//! the rows: one from each owner and from the session to each payload. Expired payloads have no
//! links, but stay in files until the next purge, so their key ranges are remembered until then.

use std::collections::BTreeMap;

use proofline_ledger::{EntryIndex, ErasureScope, payloads::ScopeErasure};
use proofline_proto::units::DAY_NS;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::{
    ErasureStatus, Vault, VaultError,
    erasure::{DeletedRow, ROWS_PER_STEP},
    rows::{
        ERASED, ErasedRow, ErasureStage, PLACES, REWRITES, RewriteRow, entry_of, link_key,
        link_prefix, rewrite_key, scope_id, subject_of_rewrite, tenant_prefix,
    },
};

/// Length of the prefix that the rows under one encryption key share.
const GENERATION_BYTES: usize = 40;
/// Expired rows are purged together once the oldest was deleted this many days ago. A purge may
/// rewrite most files, so it is not daily.
const PURGE_AFTER_DAYS: u64 = 5;

impl Vault {
    /// Adds to a batch the record that refuses later uploads, and the deletion that is now due.
    pub(super) fn record_linked_erasure(
        &self,
        batch: &mut WriteBatch,
        erasure: &ScopeErasure,
    ) -> Result<(), VaultError> {
        let id = scope_id(&erasure.scope);
        let index = erasure.order.0;
        if self.erased(&id)?.index >= index {
            return Ok(());
        }

        let (prefix, entries, digest) = match &erasure.scope {
            ErasureScope::Entry { tenant, index } => (
                tenant_prefix(tenant),
                index.0..index.0.saturating_add(1),
                Vec::new(),
            ),
            ErasureScope::Content {
                tenant,
                session,
                digest,
            } => {
                let session = ErasureScope::Session {
                    tenant: tenant.clone(),
                    session: session.clone(),
                };
                (
                    link_prefix(&session),
                    erasure.entries.clone(),
                    digest.clone(),
                )
            }
            ErasureScope::Subject(_) | ErasureScope::Owner(_) | ErasureScope::Session { .. } => (
                link_prefix(&erasure.scope),
                erasure.entries.clone(),
                Vec::new(),
            ),
        };

        let row = ErasedRow {
            index,
            destroyed_unix_ns: 0,
            from_index: erasure.entries.start,
            to_index: erasure.entries.end,
        };
        batch.put_cf(self.family(ERASED)?, id, row.encode_to_vec());

        let [from, to] =
            [entries.start, entries.end].map(|index| link_key(&prefix, EntryIndex(index), &[]));
        let row = RewriteRow {
            tenant: erasure.scope.tenant().to_owned(),
            index,
            from,
            to,
            digest,
        };
        batch.put_cf(
            self.family(REWRITES)?,
            rewrite_key(ErasureStage::DeleteLinked, &id, 0),
            row.encode_to_vec(),
        );
        Ok(())
    }

    /// Deletes a bounded number of rows of an erased owner, session or entry, and queues their
    /// files for [`Self::rewrite`]. Returns whether there was any work. Writer thread only.
    pub fn remove_linked(&self, now_unix_ns: u64) -> Result<bool, VaultError> {
        // Until then, links are missing.
        if !self.is_backfilled() {
            return Ok(false);
        }
        let Some((key, row)) = self.rewrites(ErasureStage::DeleteLinked, 1)?.pop() else {
            return Ok(false);
        };
        let id = subject_of_rewrite(&key).ok_or(VaultError::Damaged { what: REWRITES })?;

        let links = self.keys_in(PLACES, &row.from, &row.to, ROWS_PER_STEP)?;
        let linked = links
            .iter()
            .map(|link| entry_of(link))
            .collect::<Option<Vec<_>>>();
        let mut linked = linked.ok_or(VaultError::Damaged {
            what: "the key of a payload's link",
        })?;
        linked.retain(|(_, digest)| row.digest.is_empty() || row.digest == digest);

        let mut batch = WriteBatch::default();
        let mut ranges = BTreeMap::<Vec<u8>, RewriteRow>::new();
        for row in self.remove(&mut batch, &row.tenant, &linked)? {
            row.extend(ranges.entry(row.generation().to_vec()).or_default());
        }

        let range_key = rewrite_key(ErasureStage::RewriteRange, &id, row.index);
        // A full step may have left links, and the next step continues after its last one.
        let last = if links.len() == ROWS_PER_STEP {
            links.last()
        } else {
            None
        };
        let expired = if last.is_none() {
            self.expired_ranges(row.to.split_last_chunk::<8>().map_or(&[], |(link, _)| link))?
        } else {
            Vec::new()
        };
        for range in ranges.values().chain(&expired) {
            batch.put_cf(
                self.family(REWRITES)?,
                [&range_key[..], &range.from, &range.to].concat(),
                range.encode_to_vec(),
            );
        }

        if let Some(last) = last {
            let remaining = RewriteRow {
                from: [&last[..], &[0]].concat(),
                ..row
            };
            batch.put_cf(self.family(REWRITES)?, &key, remaining.encode_to_vec());
        } else {
            batch.delete_cf(self.family(REWRITES)?, &key);
            batch.put_cf(
                self.family(ERASED)?,
                id,
                ErasedRow {
                    destroyed_unix_ns: now_unix_ns,
                    ..self.erased(&id)?
                }
                .encode_to_vec(),
            );

            // Another erasure may have deleted some of these payloads first. An empty range is done
            // when the ranges before it are.
            if !self.rewrites(ErasureStage::RewriteRange, 1)?.is_empty() {
                batch.put_cf(
                    self.family(REWRITES)?,
                    range_key,
                    RewriteRow::default().encode_to_vec(),
                );
            }
        }

        self.write(batch).map(|()| true)
    }

    /// Adds the key ranges of expired rows to a batch.
    pub(super) fn record_expired(
        &self,
        batch: &mut WriteBatch,
        expired: &[DeletedRow],
    ) -> Result<(), VaultError> {
        let today = self.today();
        let unlinked = [Vec::new()];
        let mut ranges = BTreeMap::<Vec<u8>, RewriteRow>::new();
        for row in expired {
            for link in if row.links.is_empty() {
                &unlinked[..]
            } else {
                &row.links
            } {
                let key = [&expired_key(today)[..], link, row.generation()].concat();
                let mut range = match ranges.remove(&key) {
                    Some(range) => range,
                    None => self.row(REWRITES, &key)?.unwrap_or_default(),
                };
                row.extend(&mut range);
                ranges.insert(key, range);
            }
        }

        for (key, range) in ranges {
            batch.put_cf(self.family(REWRITES)?, key, range.encode_to_vec());
        }
        Ok(())
    }

    /// Has the next purge rewrite all files. Releases up to 0.3.0 forgot expired rows that files
    /// still contained.
    pub(super) fn mark_all_expired(&self) -> Result<(), VaultError> {
        let everything = RewriteRow {
            from: vec![0],
            to: vec![u8::MAX; GENERATION_BYTES + 1],
            ..RewriteRow::default()
        };
        let mut batch = WriteBatch::default();
        batch.put_cf(
            self.family(REWRITES)?,
            expired_key(0),
            everything.encode_to_vec(),
        );
        self.write(batch)
    }

    /// Returns the ranges of expired rows, if a purge is due. Today's stay, because the writer may
    /// still extend them.
    pub(super) fn ranges_to_purge(&self) -> Result<Vec<(Vec<u8>, RewriteRow)>, VaultError> {
        let first = expired_key(0);
        let today = self.today();
        if self
            .keys_in(
                REWRITES,
                &first,
                &expired_key((today + 1).saturating_sub(PURGE_AFTER_DAYS)),
                1,
            )?
            .is_empty()
        {
            return Ok(Vec::new());
        }

        let with_row =
            |key: Vec<u8>| Ok((key.clone(), self.row(REWRITES, &key)?.unwrap_or_default()));
        self.keys_in(REWRITES, &first, &expired_key(today), usize::MAX)?
            .into_iter()
            .map(with_row)
            .collect()
    }

    fn today(&self) -> u64 {
        self.retention_clock().now() / DAY_NS
    }

    /// Returns the key ranges of the expired payloads that a link prefix led to.
    fn expired_ranges(&self, link: &[u8]) -> Result<Vec<RewriteRow>, VaultError> {
        let mut ranges = Vec::new();
        let mut next_day = 0;
        while let Some(first) = self
            .keys_in(REWRITES, &expired_key(next_day), &expired_key(u64::MAX), 1)?
            .pop()
        {
            let day = first
                .get(1..)
                .and_then(|rest| rest.first_chunk())
                .ok_or(VaultError::Damaged { what: REWRITES })?;
            let day = u64::from_be_bytes(*day);
            let from = [&expired_key(day)[..], link].concat();
            for key in self.keys_in(
                REWRITES,
                &from,
                &[&from[..], &[u8::MAX; GENERATION_BYTES + 1]].concat(),
                usize::MAX,
            )? {
                ranges.extend(self.row(REWRITES, &key)?);
            }
            next_day = day + 1;
        }
        Ok(ranges)
    }

    /// Returns this node's progress on the latest erasure of a scope.
    pub fn erasure_status(&self, scope: &ErasureScope) -> Result<ErasureStatus, VaultError> {
        if let ErasureScope::Subject(subject) = scope {
            return self.destroyed(subject);
        }
        let id = scope_id(scope);
        // Read first: the write that sets the time also queues the last ranges.
        let row = self.erased(&id)?;
        let from = rewrite_key(ErasureStage::RewriteRange, &id, 0);
        let to = rewrite_key(ErasureStage::RewriteRange, &id, u64::MAX);
        if row.destroyed_unix_ns == 0 || !self.keys_in(REWRITES, &from, &to, 1)?.is_empty() {
            return Ok(ErasureStatus::default());
        }
        Ok(ErasureStatus {
            by: row.index,
            unix_ns: row.destroyed_unix_ns,
            keys: 0,
            is_rewritten: true,
        })
    }
}

impl DeletedRow {
    fn generation(&self) -> &[u8] {
        self.key.get(..GENERATION_BYTES).unwrap_or(&self.key)
    }

    /// Extends a key range, which may be empty, to include the row.
    fn extend(&self, range: &mut RewriteRow) {
        if range.from.is_empty() || self.key < range.from {
            range.from.clone_from(&self.key);
        }
        if self.key >= range.to {
            range.to = [&self.key[..], &[0]].concat();
        }
    }
}

fn expired_key(day: u64) -> Vec<u8> {
    [&[ErasureStage::Expired as u8][..], &day.to_be_bytes()].concat()
}
