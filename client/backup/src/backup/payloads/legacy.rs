//! The payloads that release 0.3.0 backed up, under one key for each group.

use std::{collections::BTreeSet, io, path::PathBuf};

use proofline_backup::payloads::{Segment, legacy::Group};
use proofline_proto::v1;

use super::{PayloadBackupError, PayloadRun, Result, fate::Fate, store::at};

impl PayloadRun<'_> {
    pub(super) fn legacy_groups(&self) -> Result<Vec<Group>> {
        Group::all(&self.store.files, &self.store.keys).map_err(at(&self.store.keys))
    }

    /// Gives each payload of the groups a key of its own, unless it has a record already. Returns the
    /// files that are damaged or missing.
    pub(super) fn import_groups(&mut self, groups: &[Group]) -> Result<Vec<PathBuf>> {
        let mut damaged = Vec::new();
        if groups.is_empty() {
            return Ok(damaged);
        }
        let known: BTreeSet<_> = self.recorded(|_| true)?;

        for group in groups {
            for file in group.expected_files().map_err(at(&group.folder))? {
                let opened = group.open(&file).map_err(at(&file))?;
                let Some(payloads) = opened else {
                    damaged.push(file);
                    continue;
                };

                let mut segment = Segment::default();
                for payload in payloads {
                    if !known.contains(&(payload.index, payload.digest.clone())) {
                        segment.add(&payload).map_err(at(&file))?;
                    }
                }
                self.store.add(segment, Default::default())?;
            }
        }
        Ok(damaged)
    }

    /// Older copies of the backup need a group's key, so it stays until a payload under it must go.
    ///
    /// A group with a damaged or missing file keeps its key, which another copy of that file needs.
    /// This is returned as an error, after the other groups are done.
    pub(super) async fn destroy_legacy_keys(&mut self) -> Result<()> {
        let mut doomed = Vec::new();
        let mut incomplete = Vec::new();
        for group in self.legacy_groups()? {
            let Some(payloads) = payloads_in(&group)? else {
                incomplete.push(group);
                continue;
            };

            let tenant = self.tenant_of(&payloads)?;
            let fates = self.fates(tenant.as_deref(), &payloads).await?;
            if fates.contains(&Fate::Destroyed) {
                doomed.push(group);
            } else if fates.is_empty() || fates.contains(&Fate::Lost) {
                tracing::warn!(
                    key = %group.key_file.display(),
                    "a key is kept that erasures may not reach: its files are missing, or name entries that the backup lacks"
                );
            }
        }

        // The other payloads of a group may exist nowhere else. That also holds for a key that the
        // operator deletes after the error.
        let mut damaged = self.import_groups(&doomed)?;
        for group in &doomed {
            if ensure_intact(group, &damaged).is_ok() {
                self.store.destroy_group(group)?;
            }
        }
        damaged.extend(self.import_groups(&incomplete)?);

        doomed
            .iter()
            .chain(&incomplete)
            .try_for_each(|group| ensure_intact(group, &damaged))
    }
}

/// Lists a group's payloads; `None` if a file is damaged or missing. It decrypts them, because an
/// `.index` file has no checksum, and still decodes if it is cut between two payloads.
fn payloads_in(group: &Group) -> Result<Option<Vec<v1::PayloadRef>>> {
    let mut found = Vec::new();
    for file in group.expected_files().map_err(at(&group.folder))? {
        let Some(payloads) = group.open(&file).map_err(at(&file))? else {
            return Ok(None);
        };
        found.extend(payloads.into_iter().map(|payload| v1::PayloadRef {
            index: payload.index,
            digest: payload.digest,
        }));
    }
    Ok(Some(found))
}

fn ensure_intact(group: &Group, damaged: &[PathBuf]) -> Result<()> {
    let Some(file) = damaged.iter().find(|file| file.starts_with(&group.folder)) else {
        return Ok(());
    };

    let problem = format!(
        "the file is missing or does not decrypt, so its key was kept, and erasures do not reach \
         this folder: restore the file from another copy of the backup. If there is none, delete {}",
        group.key_file.display()
    );
    Err(PayloadBackupError::File {
        path: file.clone(),
        source: io::Error::new(io::ErrorKind::InvalidData, problem),
    })
}
