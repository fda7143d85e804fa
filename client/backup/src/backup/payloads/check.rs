//! Verifies the payloads of a backup offline.

use std::{io, path::Path};

use proofline_backup::payloads::{BackupFiles, PayloadCounts, SegmentName, Survey};
use proofline_proto::v1;

use super::{PayloadBackupError, Result, committed::ArchivedEntries, store::at};
use crate::Backup;

/// The result of verifying the payloads of a backup.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PayloadBackupCheck {
    /// Files that are damaged.
    pub damaged: Vec<String>,
    /// Files that are missing.
    pub missing: Vec<String>,
    /// Payloads that a restore would give; `None` without the keys.
    pub readable: Option<u64>,
    /// Payloads that the log commits to, and that are neither readable, erased, expired nor
    /// awaited. Without the keys, only those that no run has saved.
    pub lacking: u64,
}

impl Backup {
    /// Compares the sealed files with their inventory, and the payloads with what the log commits
    /// to. With `keys` it decrypts each one.
    ///
    /// Call it once [`Self::check`] has found the entries intact. Returns `None` if there are no
    /// payloads, or only those of release 0.3.0, which have no inventory.
    ///
    /// # Errors
    /// [`PayloadBackupError`] when a file exists but cannot be read, or the keys are another
    /// backup's.
    pub fn check_payloads(&self, keys: Option<&Path>) -> Result<Option<PayloadBackupCheck>> {
        let (files, root) = (self.payloads.clone(), &self.payloads.root);
        if !files.exist().map_err(at(root))? || files.are_legacy().map_err(at(root))? {
            return Ok(None);
        }

        let (inventory, mut found) = (
            files.inventory().map_err(at(root))?,
            PayloadBackupCheck::default(),
        );
        found
            .check_files(&files, inventory.as_ref())
            .map_err(at(root))?;

        let newest_log = self
            .directory
            .newest_log()
            .map_err(|error| at(root)(io::Error::other(error)))?;
        let entries = self.archived_entries(newest_log)?;
        match (keys, &inventory) {
            (Some(keys), _) => found.decrypt_all(&files, keys, inventory.as_ref(), &entries)?,
            (None, Some(inventory)) => found.count_unsaved(inventory, &entries)?,
            (None, None) => (),
        }
        Ok(Some(found))
    }
}

impl PayloadBackupCheck {
    fn check_files(
        &mut self,
        files: &BackupFiles,
        inventory: Option<&v1::PayloadInventory>,
    ) -> io::Result<()> {
        let mut check = |path: &str, is_intact: &dyn Fn(&[u8]) -> bool| {
            match files.read(path)? {
                None => self.missing.push(path.to_owned()),
                Some(file) if !is_intact(&file) => self.damaged.push(path.to_owned()),
                Some(_) => (),
            }
            io::Result::Ok(())
        };
        let Some(inventory) = inventory else {
            return check(BackupFiles::INVENTORY, &|_| false);
        };

        let has_id = files
            .progress()?
            .is_some_and(|progress| progress.key_directory_id == inventory.key_directory_id);
        check(BackupFiles::PROGRESS, &|_| has_id)?;
        for segment in inventory
            .segments
            .iter()
            .filter(|segment| segment.size > 0 || segment.blake3.is_empty())
        {
            check(
                &SegmentName(segment.name.clone()).sealed_file(),
                &|sealed| blake3::hash(sealed) == segment.blake3[..],
            )?;
        }
        Ok(())
    }

    fn count_unsaved(
        &mut self,
        inventory: &v1::PayloadInventory,
        entries: &ArchivedEntries,
    ) -> Result<()> {
        self.lacking = inventory.unavailable.len() as u64;
        for bundle in entries
            .bundles
            .iter()
            .filter(|bundle| bundle.end > inventory.next_index)
        {
            self.lacking += entries
                .payloads(bundle)?
                .iter()
                .filter(|payload| payload.index >= inventory.next_index)
                .count() as u64;
        }
        Ok(())
    }

    fn decrypt_all(
        &mut self,
        files: &BackupFiles,
        keys: &Path,
        inventory: Option<&v1::PayloadInventory>,
        entries: &ArchivedEntries,
    ) -> Result<()> {
        if !files.belong_to(keys).map_err(at(keys))? {
            return Err(PayloadBackupError::OtherKeys {
                keys: keys.to_owned(),
                payloads: files.folder(),
            });
        }

        for segment in inventory.iter().flat_map(|inventory| &inventory.segments) {
            let name = SegmentName(segment.name.clone());
            let path = name.key_file(keys).display().to_string();
            match name.read_keys(keys).map_err(at(keys))? {
                None => self.missing.push(path),
                Some(file)
                    if file.is_damaged() || file.records().count() as u64 != segment.records =>
                {
                    self.damaged.push(path)
                }
                Some(_) => (),
            }
        }

        let (survey, mut counts) = (
            Survey::read(files, keys, |_| io::Result::Ok(())).map_err(at(keys))?,
            PayloadCounts::default(),
        );
        for bundle in &entries.bundles {
            for payload in entries.payloads(bundle)? {
                survey.count(&mut counts, payload.index, &payload.commitment.digest);
            }
        }
        (self.readable, self.lacking) = (Some(counts.readable), counts.missing);
        Ok(())
    }
}
