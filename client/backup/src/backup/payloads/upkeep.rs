//! Looks after the segments of earlier runs: destroys the keys of what the ledger has erased, and
//! repairs what is damaged.

use std::{collections::BTreeSet, ops::Range};

use proofline_backup::payloads::{KeyFile, KeyRecord, SegmentName};
use proofline_proto::v1;
use proofline_util::clock;
use proofline_verifier::EntryIndex;

use super::{PayloadRun, Result, committed::BundleCache, fate::Fate, store::at};
use proofline_client::PayloadState;

/// Of the payloads that no entry affects, a run asks about this many, or about one in [`TURNS_MAX`].
const TURN_PAYLOADS_MIN: u64 = 1_000;
const TURNS_MAX: u64 = 100;

impl PayloadRun<'_> {
    /// Erasures come first, so that no damage keeps a key alive.
    pub(super) async fn maintain_segments(&mut self, reread_bytes: u64) -> Result<()> {
        let mut names = SegmentName::all_in(&self.store.keys).map_err(at(&self.store.keys))?;
        for name in self
            .store
            .segments
            .keys()
            .filter(|name| names.binary_search(name).is_err())
            .cloned()
            .collect::<Vec<_>>()
        {
            self.forget_lost_keys(&name);
            self.store.write_sealed(&name, &KeyFile::default(), &[])?;
            self.store.segments.remove(&name);
        }

        let total: u64 = self.store.segments.values().map(|it| it.records).sum();
        let count = TURN_PAYLOADS_MIN.max(total.div_ceil(TURNS_MAX));
        let start = self
            .store
            .inventory
            .next_turn
            .min(total.saturating_sub(count));
        let mut turn = start..start + count;
        self.store.inventory.next_turn = if turn.end < total { turn.end } else { 0 };

        for name in &names {
            let destroyed = self.destroy_keys(name, &turn).await;
            self.defer_unreadable(destroyed)?;

            let records = self.store.segments.get(name).map_or(0, |it| it.records);
            turn = turn.start.saturating_sub(records)..turn.end.saturating_sub(records);
        }

        names.sort_by_key(|name| {
            self.store
                .segments
                .get(name)
                .map_or(0, |segment| segment.checked_in_run)
        });
        let mut left = reread_bytes;
        for name in &names {
            if self.is_sealed_file_intact(name, &mut left)? == Some(false) {
                let repaired = self.repair_sealed_file(name).await;
                self.defer_unreadable(repaired)?;
            }
        }
        self.store.save_inventory()
    }

    pub(super) fn read_keys(&self, name: &SegmentName) -> Result<KeyFile> {
        Ok(name
            .read_keys(&self.store.keys)
            .map_err(at(&self.store.keys))?
            .unwrap_or_default())
    }

    /// The log says which payloads those keys were for, so it is read again from the start.
    fn forget_lost_keys(&mut self, name: &SegmentName) {
        self.store
            .repaired
            .push(name.key_file(&self.store.keys).display().to_string());
        self.store.inventory.next_index = 0;
    }

    /// Returns whether the nodes must be asked about all of a segment's payloads.
    async fn is_affected(&self, name: &SegmentName) -> Result<bool> {
        let known = self.store.segments.get(name);
        let Some(segment) = known.filter(|it| (1..=self.entries.end()).contains(&it.kept_at))
        else {
            return Ok(true);
        };
        let history = self.history().await?;
        Ok(history.is_none_or(|it| it.may_affect(segment, clock::now_unix_ns())))
    }

    /// `turn` has the positions of the payloads to ask about even if no entry affects them.
    async fn destroy_keys(&mut self, name: &SegmentName, turn: &Range<u64>) -> Result<()> {
        let mut keys = self.read_keys(name)?;
        let records = keys.records().count() as u64;
        let recorded = self
            .store
            .segments
            .get_mut(name)
            .map(|segment| std::mem::replace(&mut segment.records, records));
        if keys.is_damaged() || recorded.is_some_and(|recorded| recorded != records) {
            self.forget_lost_keys(name);
            // Before the damage is blanked.
            self.store.save_inventory()?;
        }

        let live: Vec<_> = keys
            .live()
            .map(|record| v1::PayloadRef {
                index: record.index,
                digest: record.digest.to_vec(),
            })
            .collect();
        let tenant = match self.store.tenant(name) {
            None => self.tenant_of(&live)?,
            recorded => recorded,
        };
        self.store.record_tenant(name, tenant.as_deref());

        let is_in_turn = turn.start == 0 && turn.end >= live.len() as u64;
        let asks_all = is_in_turn || self.is_affected(name).await?;
        let is_asked = |(position, _): &(u64, _)| asks_all || turn.contains(position);
        let asked = (0..).zip(&live).filter(is_asked);
        let (positions, asked): (Vec<_>, Vec<_>) = asked.map(|(at, it)| (at, it.clone())).unzip();

        // Until all have answered, the next run must ask again.
        let kept_at = self.replace_kept_at(name, 0);
        let fates = self.fates(tenant.as_deref(), &asked).await?;
        if fates
            .iter()
            .all(|it| matches!(it, Fate::Kept | Fate::Destroyed))
        {
            self.replace_kept_at(
                name,
                if asks_all {
                    self.entries.end()
                } else {
                    kept_at
                },
            );
        }

        let skipped = positions.first().map_or(0, |it| *it);
        let records_asked = (0..).zip(keys.live_mut()).filter(|(at, _)| *at >= skipped);
        for ((_, record), fate) in records_asked.zip(&fates) {
            match fate {
                Fate::Kept => (),
                Fate::Missing => self.report.missing += 1,
                Fate::Unconfirmed => self.report.unconfirmed += 1,
                Fate::Lost => self.report.of_lost_entries += 1,
                Fate::Destroyed => {
                    record.destroy();
                    self.report.destroyed += 1;
                }
            }
        }
        if fates.contains(&Fate::Destroyed) || keys.is_damaged() {
            self.store.overwrite_keys(name, &keys)?;
        }

        let has_sealed_file = self
            .store
            .segments
            .get(name)
            .is_none_or(|segment| segment.size > 0);
        // A key file that gave no record may be readable again later.
        if records > 0 && keys.live().next().is_none() && has_sealed_file {
            self.store.write_sealed(name, &keys, &[])?;
        }
        Ok(())
    }

    fn replace_kept_at(&mut self, name: &SegmentName, kept_at: u64) -> u64 {
        let segment = self.store.segments.get_mut(name);
        segment.map_or(0, |it| std::mem::replace(&mut it.kept_at, kept_at))
    }

    /// Compares the size with the inventory, and the hash too while `left` bytes may be read.
    /// Returns `None` if the file cannot be read.
    fn is_sealed_file_intact(
        &mut self,
        name: &SegmentName,
        left: &mut u64,
    ) -> Result<Option<bool>> {
        let Some(segment) = self
            .store
            .segments
            .get_mut(name)
            .filter(|segment| !segment.blake3.is_empty())
        else {
            return Ok(Some(false));
        };
        let (files, path) = (&self.store.files, name.sealed_file());
        if segment.size == 0 {
            return Ok(Some(self.read_keys(name)?.live().next().is_none()));
        }
        if *left == 0 {
            return files
                .has_sealed(name, segment.size)
                .map(Some)
                .map_err(at(&files.root));
        }

        let Some(sealed) = self.unreadable.attempt(&path, || files.read(&path)) else {
            return Ok(None);
        };
        self.report.reread_bytes += segment.size;
        *left = left.saturating_sub(segment.size);
        segment.checked_in_run = self.store.run;
        Ok(Some(sealed.is_some_and(|sealed| {
            blake3::hash(&sealed) == segment.blake3[..]
        })))
    }

    /// Fetches the payloads that no longer decrypt, and encrypts them under their old keys, which
    /// older copies of the backup need.
    async fn repair_sealed_file(&mut self, name: &SegmentName) -> Result<()> {
        let (keys, path) = (self.read_keys(name)?, name.sealed_file());
        let Some(sealed) = self
            .unreadable
            .attempt(&path, || self.store.files.read(&path))
        else {
            return Ok(());
        };

        let mut sealed = sealed.unwrap_or_default();
        let broken: Vec<_> = keys
            .live()
            .filter(|record| record.open(&sealed).is_none())
            .collect();

        // A run was interrupted before the inventory, or that is lost.
        if broken.is_empty() && !self.store.segments.contains_key(name) {
            self.store.record_intact(name, &keys, &sealed);
            return Ok(());
        }

        // After the restore of an older copy, the keys also have payloads whose entries are lost. A
        // newer copy may need those keys, and this one lacks nothing.
        let (mut cache, mut wanted) = (BundleCache::default(), Vec::new());
        for record in broken {
            let payload = v1::PayloadRef {
                index: record.index,
                digest: record.digest.to_vec(),
            };
            wanted.extend(self.entries.find(&payload, &mut cache)?.map(|_| record));
        }
        if wanted.is_empty() && sealed.is_empty() && keys.live().next().is_some() {
            self.store.segments.remove(name);
            return Ok(());
        }

        let unrepaired = wanted.len() - self.fetch_again(&wanted, &mut sealed).await?;
        self.store.write_sealed(name, &keys, &sealed)?;
        match self.store.segments.get_mut(name).filter(|_| unrepaired > 0) {
            Some(segment) => segment.blake3.clear(),
            None => self.store.repaired.push(path),
        }
        self.report.unavailable += unrepaired as u64;
        Ok(())
    }

    /// Returns how many of the payloads the nodes gave.
    async fn fetch_again(&self, records: &[&KeyRecord], sealed: &mut Vec<u8>) -> Result<usize> {
        let bundles: BTreeSet<_> = records
            .iter()
            .filter_map(|record| self.entries.bundle_of(record.index))
            .map(|bundle| (bundle.start, bundle.end))
            .collect();
        let mut fetched = 0;

        for (start, end) in bundles {
            let record_of = |index, digest: &[u8]| {
                records
                    .iter()
                    .find(|record| record.index == index && record.digest == digest)
            };
            let mut wanted = self.entries.payloads(&(start..end))?;
            wanted.retain(|payload| record_of(payload.index, &payload.commitment.digest).is_some());
            let Some(tenant) = wanted.first().map(|payload| payload.tenant.clone()) else {
                continue;
            };

            let commitments = wanted
                .into_iter()
                .map(|payload| (EntryIndex(payload.index), payload.commitment))
                .collect();
            let mut reader = self
                .client
                .read_payloads(&tenant, commitments, self.purpose);
            while let Some((index, commitment, state)) = reader.next().await? {
                let (Some(record), PayloadState::Given { salt, content }) =
                    (record_of(index.0, &commitment.digest), state)
                else {
                    continue;
                };
                let payload = v1::UploadedPayload {
                    index: index.0,
                    digest: commitment.digest,
                    salt,
                    content,
                };
                record
                    .seal_into(sealed, &payload)
                    .map_err(at(&self.store.files.root))?;
                fetched += 1;
            }
        }
        Ok(fetched)
    }
}
