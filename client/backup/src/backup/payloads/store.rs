//! Writes the sealed payloads of a backup, their keys and their inventory.
//!
//! A segment's sealed file is written first, then its key file, then the inventory. After a crash
//! in between, the next run finds the key file and adopts the segment, or finds none and fetches
//! the payloads again.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use proofline_backup::payloads::{
    BackupFiles, KeyFile, Segment, SegmentName, encode_inventory, legacy::Group,
};
use proofline_proto::v1;
use proofline_util::durable::{self, write_secret_file};
use prost::Message as _;

use super::{PayloadBackupError, Result};
use proofline_client::IfExists;

pub(super) struct PayloadStore {
    pub(super) files: BackupFiles,
    pub(super) keys: PathBuf,
    /// Without its segments.
    pub(super) inventory: v1::PayloadInventory,
    pub(super) segments: BTreeMap<SegmentName, v1::PayloadSegment>,
    /// The number of this run, counted from 1.
    pub(super) run: u64,
    /// The files that this run has repaired.
    pub(super) repaired: Vec<String>,
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> PayloadBackupError + '_ {
    move |source| PayloadBackupError::File {
        path: path.to_owned(),
        source,
    }
}

impl PayloadStore {
    /// Opens the store, or begins one with an empty key directory.
    pub(super) fn open(files: BackupFiles, keys: &Path) -> Result<Self> {
        let backup = &files.root.clone();
        let has_keys = !SegmentName::all_in(keys).map_err(at(keys))?.is_empty()
            || !Group::all(&files, keys).map_err(at(keys))?.is_empty();
        let has_payloads = files.exist().map_err(at(backup))?;
        if has_keys && !has_payloads {
            return Err(PayloadBackupError::KeysInUse(keys.to_owned()));
        }
        if has_payloads && !files.belong_to(keys).map_err(at(keys))? {
            return Err(PayloadBackupError::OtherKeys {
                keys: keys.to_owned(),
                payloads: files.folder(),
            });
        }

        destroy_partial_files(keys).map_err(at(keys))?;

        let stored = files.inventory().map_err(at(backup))?;
        let is_inventory_lost = stored.is_none() && !files.are_legacy().map_err(at(backup))?;
        let mut inventory = stored.unwrap_or_default();
        let segments: BTreeMap<_, _> = inventory
            .segments
            .drain(..)
            .map(|segment| (SegmentName(segment.name.clone()), segment))
            .collect();

        let run = segments
            .values()
            .map(|segment| segment.checked_in_run)
            .max()
            .unwrap_or(0)
            + 1;
        let repaired = is_inventory_lost
            .then(|| BackupFiles::INVENTORY.to_owned())
            .into_iter()
            .collect();
        let mut store = Self {
            files,
            keys: keys.to_owned(),
            inventory,
            segments,
            run,
            repaired,
        };
        store.bind_keys()?;
        Ok(store)
    }

    /// Gives the backup and the key directory the same id.
    fn bind_keys(&mut self) -> Result<()> {
        let (root, id_file) = (&self.files.root, self.keys.join("id"));
        let existed = self.files.exist().map_err(at(root))?;
        let progress = match self.files.progress() {
            // It only repeats the inventory's id, so one in cold storage is written again.
            Err(_) if !self.inventory.key_directory_id.is_empty() => None,
            progress => progress.map_err(at(root))?,
        };

        let id = &mut self.inventory.key_directory_id;
        if id.is_empty() {
            let random =
                || Ok(format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?).into_bytes());
            *id = progress
                .as_ref()
                .map_or_else(random, |progress| Ok(progress.key_directory_id.clone()))
                .map_err(at(&id_file))?;
        }

        let mut rewritten = Vec::new();
        if !fs::read(&id_file).is_ok_and(|stored| stored == *id) {
            write(&id_file, id)?;
            rewritten.push(id_file.display().to_string());
        }
        if progress.is_none_or(|progress| progress.key_directory_id != *id) {
            let progress = v1::PayloadBackupProgress {
                key_directory_id: id.clone(),
                ..Default::default()
            };
            store(
                &self.files,
                BackupFiles::PROGRESS,
                &progress.encode_to_vec(),
            )?;
            rewritten.push(BackupFiles::PROGRESS.to_owned());
        }

        self.repaired
            .extend(rewritten.into_iter().filter(|_| existed));
        Ok(())
    }

    pub(super) fn save_inventory(&self) -> Result<()> {
        let inventory = v1::PayloadInventory {
            segments: self.segments.values().cloned().collect(),
            ..self.inventory.clone()
        };
        store(
            &self.files,
            BackupFiles::INVENTORY,
            &encode_inventory(&inventory),
        )
    }

    /// Writes a new segment, unless it is empty. `known` has its tenant and its times, if the run knows them.
    pub(super) fn add(
        &mut self,
        Segment { keys, sealed }: Segment,
        known: v1::PayloadSegment,
    ) -> Result<()> {
        let Some(first) = keys.records().next() else {
            return Ok(());
        };
        let name = SegmentName::new(first.index).map_err(at(&self.keys))?;

        self.segments.insert(name.clone(), known);
        self.write_sealed(&name, &keys, &sealed)?;
        write(&name.key_file(&self.keys), &keys.encode())
    }

    /// Returns the tenant of a segment's payloads, if the inventory has it.
    pub(super) fn tenant(&self, name: &SegmentName) -> Option<String> {
        let tenant = &self.segments.get(name)?.tenant_id;
        (!tenant.is_empty()).then(|| tenant.clone())
    }

    pub(super) fn record_tenant(&mut self, name: &SegmentName, tenant: Option<&str>) {
        if let Some((segment, tenant)) = self.segments.get_mut(name).zip(tenant) {
            tenant.clone_into(&mut segment.tenant_id);
        }
    }

    /// Writes a segment's sealed file, and records it as intact. A segment without keys has none.
    pub(super) fn write_sealed(
        &mut self,
        name: &SegmentName,
        keys: &KeyFile,
        sealed: &[u8],
    ) -> Result<()> {
        let file = name.sealed_file();
        let remove = || match &self.files.bucket {
            Some(bucket) => bucket.remove(&file),
            None => {
                // Release 0.3.0 expects a folder for each key file.
                let path = self.files.root.join(&file);
                create_private(path.parent().unwrap_or(&path)).map_err(io::Error::other)?;
                fs::remove_file(&path)
            }
        };

        if keys.live().next().is_some() {
            store(&self.files, &file, sealed)?;
        } else if let Err(error) = remove() {
            // It is missing, or the storage forbids deleting. Nobody can decrypt it.
            tracing::debug!(%error, "a sealed file without keys is not deleted");
        }
        self.record_intact(name, keys, sealed);
        Ok(())
    }

    pub(super) fn record_intact(&mut self, name: &SegmentName, keys: &KeyFile, sealed: &[u8]) {
        let segment = v1::PayloadSegment {
            name: name.0.clone(),
            records: keys.records().count() as u64,
            size: sealed.len() as u64,
            blake3: blake3::hash(sealed).as_bytes().to_vec(),
            checked_in_run: self.run,
            ..self.segments.remove(name).unwrap_or_default()
        };
        self.segments.insert(name.clone(), segment);
    }

    /// Overwrites a key file in place: a renamed file would leave the destroyed keys in free
    /// blocks. A crash can tear only the records that change.
    pub(super) fn overwrite_keys(&self, name: &SegmentName, keys: &KeyFile) -> Result<()> {
        let path = name.key_file(&self.keys);
        let overwrite = || {
            let mut file = File::options().write(true).open(&path)?;
            file.write_all(&keys.encode())?;
            file.sync_all()
        };
        overwrite().map_err(at(&path))
    }

    /// Destroys a key of release 0.3.0, and then deletes its files, unless the storage forbids
    /// that.
    pub(super) fn destroy_group(&self, group: &Group) -> Result<()> {
        // The name goes first: after a crash, a file of zeros must not pass for a key.
        let destroy = || {
            let mut file = File::options().write(true).open(&group.key_file)?;
            fs::remove_file(&group.key_file)?;
            durable::sync_directory(&self.keys)?;
            file.write_all(&[0; 32])?;
            file.sync_all()
        };
        destroy().map_err(at(&group.key_file))?;

        if let Err(error) = fs::remove_dir_all(&group.folder) {
            tracing::debug!(%error, "the files of a destroyed key stay");
        }
        Ok(())
    }
}

/// Refuses places where an erasure would not reach the payloads or their keys. `entries` is the
/// directory of the backup's entries, if they are in one.
pub(super) fn check_places(files: &BackupFiles, entries: Option<&Path>, keys: &Path) -> Result<()> {
    // A lock on objects requires versioning.
    if let Some(bucket) = &files.bucket {
        if bucket.keeps_versions().map_err(at(&files.root))? {
            return Err(PayloadBackupError::VersionedBucket(bucket.to_string()));
        }
    } else {
        create_private(&files.root)?;
    }

    create_private(keys)?;
    let real_keys = fs::canonicalize(keys).map_err(at(keys))?;
    let payloads = files.bucket.is_none().then_some(&*files.root);
    for directory in entries.into_iter().chain(payloads) {
        if real_keys.starts_with(fs::canonicalize(directory).map_err(at(directory))?) {
            return Err(PayloadBackupError::KeysInsideBackup(keys.to_owned()));
        }
    }
    Ok(())
}

/// Writes a file of the payloads, by its path relative to the backup.
fn store(files: &BackupFiles, name: &str, content: &[u8]) -> Result<()> {
    let Some(bucket) = &files.bucket else {
        let path = files.root.join(name);
        create_private(path.parent().unwrap_or(&path))?;
        return write(&path, content);
    };
    let written = bucket.replace(name, Bytes::copy_from_slice(content));
    written.map_err(at(&files.root))
}

fn create_private(directory: &Path) -> Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(at(directory))?;
    durable::sync_parent(directory).map_err(at(directory))
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    write_secret_file(path, content, IfExists::Replaced).map_err(at(path))
}

/// Overwrites and removes the key files that an interrupted run has left under a temporary name. No
/// erasure would reach them.
fn destroy_partial_files(keys: &Path) -> io::Result<()> {
    for entry in fs::read_dir(keys)? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "part")
        {
            durable::overwrite_with_zeros(&path)?;
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
