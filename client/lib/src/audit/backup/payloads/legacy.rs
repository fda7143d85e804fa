//! The payloads that release 0.3.0 backed up, under one key for each group.

use std::{collections::BTreeSet, io};

use proofline_backup::payloads::{Segment, legacy::Group};

use super::{PayloadBackupError, PayloadRun, Result, fate::Fate, store::at};

impl PayloadRun<'_> {
    pub(super) fn legacy_groups(&self) -> Result<Vec<Group>> {
        Group::all(&self.store.files, &self.store.keys).map_err(at(&self.store.keys))
    }

    /// Gives each payload of the groups a key of its own, unless it has a record already. What cannot
    /// be read is fetched from the nodes later.
    pub(super) fn import_groups(&mut self, groups: &[Group]) -> Result<()> {
        if groups.is_empty() {
            return Ok(());
        }
        let known: BTreeSet<_> = self.recorded(|_| true)?;

        for group in groups {
            for file in group.sealed_files().map_err(at(&group.folder))? {
                let mut segment = Segment::default();
                let Some(payloads) = group.open(&file).map_err(at(&file))? else {
                    tracing::warn!(file = %file.display(), "a file is damaged: the backup gets its payloads again only if the nodes still have them");
                    continue;
                };
                for payload in payloads {
                    if !known.contains(&(payload.index, payload.digest.clone())) {
                        segment.add(&payload).map_err(at(&file))?;
                    }
                }
                self.store.add(segment, None)?;
            }
        }
        Ok(())
    }

    /// Older copies of the backup need a group's key, so it stays until a payload under it must go.
    ///
    /// A group with a missing or damaged index keeps its key, because nothing shows that. This is
    /// returned as an error, after the other groups are done.
    pub(super) async fn destroy_legacy_keys(&mut self) -> Result<()> {
        let mut doomed = Vec::new();
        let mut unreadable = None;
        for group in self.legacy_groups()? {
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

            let payloads: Vec<_> = indexes
                .into_iter()
                .flat_map(|index| index.payloads)
                .collect();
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

        // The other payloads of a group may exist nowhere else.
        self.import_groups(&doomed)?;
        doomed
            .iter()
            .try_for_each(|group| self.store.destroy_group(group))?;
        unreadable.map_or(Ok(()), Err)
    }
}
