//! Looks after the segments of earlier runs: destroys the keys of what the ledger has erased, and
//! repairs what is damaged.

use std::{collections::BTreeSet, io};

use proofline_backup::payloads::{KeyFile, KeyRecord, Segment, SegmentName, legacy::Group};
use proofline_proto::{Reason, content::PAYLOAD_READ_MAX, v1};
use proofline_verifier::EntryIndex;

use super::{PayloadBackupError, PayloadRun, Result, store::at};
use crate::{CallError, Link, PayloadState, ingest::payload::refusal_of};

/// What the ledger says of a payload that is in the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetentionStatus {
    Kept,
    /// Erased or expired, or its entry is lost, so that no erasure could name it.
    Gone,
}

impl PayloadRun<'_> {
    /// Gives each payload of release 0.3.0 a key of its own. What cannot be read is fetched from
    /// the nodes later.
    pub(super) fn import_legacy_groups(&mut self) -> Result<()> {
        for group in
            Group::all(&self.store.files, &self.store.keys).map_err(at(&self.store.keys))?
        {
            for file in group.sealed_files().map_err(at(&group.folder))? {
                let mut segment = Segment::default();
                for payload in group.open(&file).map_err(at(&file))?.unwrap_or_default() {
                    segment.add(&payload).map_err(at(&file))?;
                }
                self.store.add(segment)?;
            }
        }
        Ok(())
    }

    /// Older copies of the backup need these keys. One stays until a payload under it is erased,
    /// expired or unknown to the ledger.
    ///
    /// A group with a missing or damaged index keeps its key, because nothing shows that a payload
    /// under it is gone. That is returned as an error, after the other groups are done.
    pub(super) async fn destroy_legacy_keys(&self) -> Result<()> {
        let mut unreadable = None;
        for group in
            Group::all(&self.store.files, &self.store.keys).map_err(at(&self.store.keys))?
        {
            let Some(indexes) = group.indexes().map_err(at(&group.folder))? else {
                let source = io::Error::new(
                    io::ErrorKind::InvalidData,
                    "an .index file is missing or damaged, so the key of this folder was kept: \
                     restore the file from another copy of the backup",
                );
                unreadable.get_or_insert(PayloadBackupError::File {
                    path: group.folder,
                    source,
                });
                continue;
            };

            let mut statuses = Vec::new();
            for index in indexes {
                match self
                    .retention_statuses(&index.tenant_id, &index.payloads)
                    .await
                {
                    // An index has no checksum.
                    Err(PayloadBackupError::Call(CallError::Refused(refusal)))
                        if refusal.reason == Reason::UnknownCommitment =>
                    {
                        statuses.push(RetentionStatus::Gone);
                    }
                    found => statuses.extend(found?),
                }
            }

            if statuses.contains(&RetentionStatus::Gone) || statuses.is_empty() {
                self.store.destroy_group(&group)?;
            }
        }
        unreadable.map_or(Ok(()), Err)
    }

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
            self.note_lost_keys(&name);
            self.store.write_sealed(&name, &KeyFile::default(), &[])?;
            self.store.segments.remove(&name);
        }

        for name in &names {
            self.destroy_keys(name).await?;
        }

        names.sort_by_key(|name| {
            self.store
                .segments
                .get(name)
                .map_or(0, |segment| segment.checked_in_run)
        });
        let mut left = reread_bytes;
        for name in &names {
            if !self.is_sealed_file_intact(name, &mut left)? {
                self.repair_sealed_file(name).await?;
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
    fn note_lost_keys(&mut self, name: &SegmentName) {
        self.store
            .repaired
            .push(name.key_file(&self.store.keys).display().to_string());
        self.store.inventory.next_index = 0;
    }

    async fn destroy_keys(&mut self, name: &SegmentName) -> Result<()> {
        let mut keys = self.read_keys(name)?;
        let records = keys.records().count() as u64;
        let recorded = self
            .store
            .segments
            .get_mut(name)
            .map(|segment| std::mem::replace(&mut segment.records, records));
        if keys.is_damaged() || recorded.is_some_and(|recorded| recorded != records) {
            self.note_lost_keys(name);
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
        let statuses = match self.tenant_of(&keys)? {
            Some(tenant) => self.retention_statuses(&tenant, &live).await?,
            None => live
                .iter()
                .map(|payload| {
                    if self.is_lost(payload.index) {
                        RetentionStatus::Gone
                    } else {
                        RetentionStatus::Kept
                    }
                })
                .collect(),
        };

        let destroyed = keys
            .live_mut()
            .zip(statuses)
            .filter(|(_, status)| *status != RetentionStatus::Kept)
            .map(|(record, _)| record.destroy());
        let destroyed = destroyed.count() as u64;
        if destroyed > 0 || keys.is_damaged() {
            self.store.overwrite_keys(name, &keys)?;
        }
        self.report.destroyed += destroyed;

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

    /// A segment has the payloads of one tenant. `None` if no entry of its keys is in the backup.
    fn tenant_of(&self, keys: &KeyFile) -> Result<Option<String>> {
        let found = keys
            .live()
            .find_map(|record| self.entries.find(record.index, &record.digest).transpose());
        Ok(found.transpose()?.map(|payload| payload.tenant))
    }

    pub(super) fn is_lost(&self, index: u64) -> bool {
        self.client.known_logs().is_beyond_end(index)
    }

    /// Compares the size with the inventory, and the hash too while `left` bytes may be read.
    fn is_sealed_file_intact(&mut self, name: &SegmentName, left: &mut u64) -> Result<bool> {
        let Some(segment) = self
            .store
            .segments
            .get_mut(name)
            .filter(|segment| !segment.blake3.is_empty())
        else {
            return Ok(false);
        };
        let (files, path) = (&self.store.files, name.sealed_file());
        if segment.size == 0 {
            return Ok(self.read_keys(name)?.live().next().is_none());
        }
        if *left == 0 {
            return files
                .has_sealed(name, segment.size)
                .map_err(at(&files.root));
        }

        *left = left.saturating_sub(segment.size);
        segment.checked_in_run = self.store.run;
        Ok(files
            .read(&path)
            .map_err(at(&files.root))?
            .is_some_and(|sealed| blake3::hash(&sealed) == segment.blake3[..]))
    }

    /// Fetches the payloads that no longer decrypt, and encrypts them under their old keys, which
    /// older copies of the backup need.
    async fn repair_sealed_file(&mut self, name: &SegmentName) -> Result<()> {
        let (keys, path) = (self.read_keys(name)?, name.sealed_file());
        let mut sealed = self
            .store
            .files
            .read(&path)
            .map_err(at(&self.store.files.root))?
            .unwrap_or_default();
        let broken: Vec<_> = keys
            .live()
            .filter(|record| record.open(&sealed).is_none())
            .collect();

        // A run was interrupted before the inventory, or that is lost.
        if broken.is_empty() && !self.store.segments.contains_key(name) {
            self.store.record_intact(name, &keys, &sealed);
            return Ok(());
        }

        let unrepaired = broken.len() - self.fetch_again(&broken, &mut sealed).await?;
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

    async fn retention_statuses(
        &self,
        tenant: &str,
        payloads: &[v1::PayloadRef],
    ) -> Result<Vec<RetentionStatus>> {
        let mut statuses = vec![RetentionStatus::Gone; payloads.len()];

        // A node wants them in the order of their entries.
        let mut queried: Vec<_> = payloads
            .iter()
            .zip(&mut statuses)
            .filter(|(payload, _)| !self.is_lost(payload.index))
            .collect();
        queried.sort_by_key(|(payload, _)| payload.index);

        for batch in queried.chunks_mut(PAYLOAD_READ_MAX) {
            let results = self
                .read_statuses(
                    tenant,
                    batch
                        .iter()
                        .map(|(payload, _)| (*payload).clone())
                        .collect(),
                )
                .await?;
            for ((_, status), result) in batch.iter_mut().zip(results) {
                **status = match result.status.and_then(refusal_of) {
                    None => RetentionStatus::Kept,
                    Some(refusal) if refusal.reason == Reason::PayloadExpired => {
                        RetentionStatus::Gone
                    }
                    // Without the entry's log, the nodes cannot tell an erased payload from one
                    // that they never had.
                    Some(refusal)
                        if matches!(
                            refusal.reason,
                            Reason::PayloadErased | Reason::PayloadNotUploaded
                        ) =>
                    {
                        RetentionStatus::Gone
                    }
                    Some(refusal) => return Err(CallError::Refused(refusal).into()),
                };
            }
        }
        Ok(statuses)
    }

    /// Returns one result for each payload.
    async fn read_statuses(
        &self,
        tenant: &str,
        payloads: Vec<v1::PayloadRef>,
    ) -> Result<Vec<v1::PayloadResult>> {
        let request = &v1::ReadPayloadsRequest {
            tenant_id: tenant.to_owned(),
            payloads,
            status_only: true,
            ..Default::default()
        };
        let call = |link: Link| async move {
            let mut stream = link
                .payloads_api()
                .read_payloads(request.clone())
                .await?
                .into_inner();
            let mut results = Vec::new();
            while let Some(response) = stream.message().await? {
                results.extend(response.results);
            }

            let is_whole = results.len() == request.payloads.len();
            is_whole
                .then(|| tonic::Response::new(results))
                .ok_or_else(|| tonic::Status::unavailable("a payload has no result"))
        };
        Ok(self.client.call(call).await?)
    }
}
