//! Reads every payload of a backup, and accounts for those that the log commits to. A check and a
//! restore both do this.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};

use proofline_proto::v1::UploadedPayload;

use super::{BackupFiles, KeyState, SegmentName, legacy::Group};

/// Entries with missing payloads that the counts name.
const NAMED_MAX: usize = 10;

/// What a backup can give, and what it knows of the rest.
#[derive(Debug, Default)]
pub struct Survey {
    /// Here [`KeyState::Live`] means that the payload was read.
    states: BTreeMap<PayloadId, KeyState>,
    waiting: BTreeSet<u64>,
    /// Files of which a part cannot be read.
    pub damaged_files: Vec<String>,
}

/// An entry, and enough of a digest to tell its payloads apart.
type PayloadId = (u64, Option<[u8; 16]>);

/// What became of the payloads that a log commits to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PayloadCounts {
    /// Those that the backup gives.
    pub readable: u64,
    /// Those that were erased or have expired.
    pub destroyed: u64,
    /// Those that were not uploaded when the backup was made.
    pub not_uploaded: u64,
    /// The rest, which the backup should have.
    pub missing: u64,
    /// The first entries with a missing payload.
    pub first_missing: Vec<u64>,
}

impl Survey {
    /// Decrypts all that the keys open, and passes it to `take`, one file at a time. Each payload
    /// matches its digest.
    ///
    /// # Errors
    /// That of `take`, or when a file exists and cannot be read. Damage is no error.
    pub fn read<E: From<io::Error>>(
        backup: &BackupFiles,
        keys: &Path,
        mut take: impl FnMut(Vec<UploadedPayload>) -> Result<(), E>,
    ) -> Result<Self, E> {
        let waiting = match backup.inventory()? {
            Some(inventory) => inventory.waiting,
            None => backup
                .progress()?
                .map(|progress| progress.waiting)
                .unwrap_or_default(),
        };
        let mut survey = Self {
            waiting: waiting.into_iter().collect(),
            ..Self::default()
        };

        for name in SegmentName::all_in(keys)? {
            let payloads = survey.read_segment(backup, keys, &name)?;
            survey.count_readable(&payloads);
            take(payloads)?;
        }

        for group in Group::all(backup, keys)? {
            for file in group.sealed_files()? {
                let Some(payloads) = group.open(&file)? else {
                    let relative = file.strip_prefix(&backup.root).unwrap_or(&file);
                    survey.damaged_files.push(relative.display().to_string());
                    continue;
                };
                survey.count_readable(&payloads);
                take(payloads)?;
            }
        }
        Ok(survey)
    }

    /// Counts one payload that the log commits to.
    pub fn count(&self, counts: &mut PayloadCounts, index: u64, digest: &[u8]) {
        match self.states.get(&id(index, digest)) {
            Some(KeyState::Live) => counts.readable += 1,
            Some(KeyState::Destroyed) => counts.destroyed += 1,
            Some(KeyState::NeverUploaded) => counts.not_uploaded += 1,
            None if self.waiting.contains(&index) => counts.not_uploaded += 1,
            None => {
                counts.missing += 1;
                if counts.first_missing.len() < NAMED_MAX
                    && counts.first_missing.last() != Some(&index)
                {
                    counts.first_missing.push(index);
                }
            }
        }
    }

    fn read_segment(
        &mut self,
        backup: &BackupFiles,
        keys: &Path,
        name: &SegmentName,
    ) -> io::Result<Vec<UploadedPayload>> {
        let key_file = name.read_keys(keys)?.unwrap_or_default();
        if key_file.is_damaged() {
            self.damaged_files
                .push(name.key_file(keys).display().to_string());
        }
        for record in key_file
            .records()
            .filter(|record| record.state != KeyState::Live)
        {
            self.states
                .entry(id(record.index, &record.digest))
                .or_insert(record.state);
        }

        // The keys may be newer than this copy of the backup.
        let Some(sealed) = backup.read(&name.sealed_file())? else {
            return Ok(Vec::new());
        };
        let payloads: Vec<_> = key_file
            .live()
            .filter_map(|record| record.open(&sealed))
            .collect();
        if payloads.len() < key_file.live().count() {
            self.damaged_files.push(name.sealed_file());
        }
        Ok(payloads)
    }

    fn count_readable(&mut self, payloads: &[UploadedPayload]) {
        self.states.extend(
            payloads
                .iter()
                .map(|payload| (id(payload.index, &payload.digest), KeyState::Live)),
        );
    }
}

fn id(index: u64, digest: &[u8]) -> PayloadId {
    (index, digest.first_chunk().copied())
}
