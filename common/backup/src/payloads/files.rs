//! Where the files are, and how they are read.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_proto::v1::{PayloadBackupProgress, PayloadInventory};
use prost::Message as _;
use zeroize::Zeroizing;

use super::KeyFile;
use crate::Objects;

const SEGMENT_PREFIX: &str = "segment-";
/// The Linux error number for a bad sector.
const EIO: i32 = 5;

/// Names a segment's folder and its key file: `segment-FIRST_ENTRY-RANDOM`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName(pub String);

impl SegmentName {
    /// Makes a new name.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub fn new(first_index: u64) -> io::Result<Self> {
        Ok(Self(format!(
            "{SEGMENT_PREFIX}{first_index}-{:016x}",
            getrandom::u64()?
        )))
    }

    /// Returns the path of its sealed file, relative to the backup.
    pub fn sealed_file(&self) -> String {
        format!("payloads/{}/payloads.sealed", self.0)
    }

    /// Returns the path of its key file.
    pub fn key_file(&self, keys: &Path) -> PathBuf {
        keys.join(format!("{}.key", self.0))
    }

    /// Reads its keys; `None` if the file is missing.
    ///
    /// # Errors
    /// When the file exists and cannot be read.
    pub fn read_keys(&self, keys: &Path) -> io::Result<Option<KeyFile>> {
        Ok(read(&self.key_file(keys))?.map(|file| KeyFile::decode(&Zeroizing::new(file))))
    }

    /// Lists the segments of a key directory.
    pub fn all_in(keys: &Path) -> io::Result<Vec<Self>> {
        Ok(stems(keys, ".key")?
            .into_iter()
            .filter(|stem| is_segment(stem))
            .map(Self)
            .collect())
    }
}

/// The payload files of one backup.
#[derive(Clone, Debug)]
pub struct BackupFiles {
    /// The directory of the backup, or the address of the bucket.
    pub root: PathBuf,
    /// The bucket, unless they are in a directory.
    pub bucket: Option<Arc<dyn Objects>>,
}

impl BackupFiles {
    /// The path of the inventory, relative to the backup.
    pub const INVENTORY: &str = "payloads/inventory";
    /// The path of the file that names the key directory, relative to the backup.
    pub const PROGRESS: &str = "payloads/progress";

    /// Refers to the payloads under a directory.
    pub fn in_directory(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            bucket: None,
        }
    }

    /// Refers to the payloads under a prefix in a bucket.
    pub fn in_bucket(bucket: Arc<dyn Objects>) -> Self {
        Self {
            root: bucket.to_string().into(),
            bucket: Some(bucket),
        }
    }

    /// Returns where the payloads are, for messages. A bucket's options are left out.
    pub fn folder(&self) -> PathBuf {
        let address = self.root.to_str().filter(|_| self.bucket.is_some());
        let prefix = address.and_then(|address| address.split('?').next());
        prefix
            .map_or(self.root.as_path(), Path::new)
            .join("payloads")
    }

    /// Returns whether payloads were ever backed up here.
    ///
    /// # Errors
    /// When the storage cannot be read.
    pub fn exist(&self) -> io::Result<bool> {
        Ok(!self.names()?.is_empty())
    }

    /// Returns the names of the files and folders in `payloads`.
    fn names(&self) -> io::Result<Vec<String>> {
        let Some(bucket) = &self.bucket else {
            return stems(&self.root.join("payloads"), "");
        };
        let names = bucket.list("payloads")?.into_keys();
        let first_part = |name: String| Some(name.split('/').nth(1)?.to_owned());
        Ok(names.filter_map(first_part).collect())
    }

    /// Returns whether a segment's sealed file exists with this size.
    ///
    /// # Errors
    /// When a bucket cannot be read.
    pub fn has_sealed(&self, name: &SegmentName, size: u64) -> io::Result<bool> {
        let path = name.sealed_file();
        Ok(match &self.bucket {
            Some(bucket) => bucket.list(&format!("payloads/{}", name.0))?.get(&path) == Some(&size),
            None => fs::metadata(self.root.join(path)).is_ok_and(|file| file.len() == size),
        })
    }

    /// Returns whether only release 0.3.0 has written them.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn are_legacy(&self) -> io::Result<bool> {
        let names = self.names()?;
        Ok(!names
            .iter()
            .any(|name| name == "inventory" || is_segment(name)))
    }

    /// Reads a file by its path relative to the backup; `None` if it is missing or on a bad sector.
    ///
    /// # Errors
    /// Any other I/O error.
    pub fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        match &self.bucket {
            Some(bucket) => Ok(bucket.get(path)?.map(Vec::from)),
            None => read(&self.root.join(path)),
        }
    }

    /// Reads the inventory; `None` if it is missing or damaged.
    pub fn inventory(&self) -> io::Result<Option<PayloadInventory>> {
        let file = self.read(Self::INVENTORY)?.unwrap_or_default();
        let content = file
            .split_last_chunk::<32>()
            .filter(|(content, checksum)| blake3::hash(content) == **checksum);
        Ok(content.and_then(|(content, _)| PayloadInventory::decode(content).ok()))
    }

    /// Reads the progress file; `None` if it is missing or damaged.
    pub fn progress(&self) -> io::Result<Option<PayloadBackupProgress>> {
        let exact = |file: Vec<u8>| {
            PayloadBackupProgress::decode(&file[..])
                .ok()
                .filter(|progress| progress.encode_to_vec() == file)
        };
        Ok(self.read(Self::PROGRESS)?.and_then(exact))
    }

    /// Returns whether a directory holds the keys of these payloads: it has their id, or a key of
    /// theirs. So no single damaged file makes a backup useless.
    ///
    /// # Errors
    /// When either directory cannot be read.
    pub fn belong_to(&self, keys: &Path) -> io::Result<bool> {
        // The progress file is never rewritten, so it may be in cold storage.
        if let Some(id) = read(&keys.join("id"))?
            && (self
                .inventory()?
                .is_some_and(|file| file.key_directory_id == id)
                || self
                    .progress()?
                    .is_some_and(|file| file.key_directory_id == id))
        {
            return Ok(true);
        }

        let names = self.names()?;
        Ok(stems(keys, ".key")?.iter().any(|name| names.contains(name)))
    }
}

/// Returns the bytes of an inventory's file.
pub fn encode_inventory(inventory: &PayloadInventory) -> Vec<u8> {
    let mut file = inventory.encode_to_vec();
    file.extend(blake3::hash(&file).as_bytes());
    file
}

pub(crate) fn is_segment(name: &str) -> bool {
    name.starts_with(SEGMENT_PREFIX)
}

pub(crate) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(file) => Ok(Some(file)),
        Err(error)
            if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(EIO) =>
        {
            Ok(None)
        }
        Err(error) => Err(unreadable(path, &error)),
    }
}

/// Returns the names with a suffix, without it and in order. A missing directory has none.
pub(crate) fn stems(directory: &Path, suffix: &str) -> io::Result<Vec<String>> {
    let listed = fs::read_dir(directory).and_then(|all| {
        all.map(|entry| Ok(entry?.file_name()))
            .collect::<io::Result<Vec<_>>>()
    });
    let names = match listed {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(unreadable(directory, &error)),
    };

    let mut stems: Vec<_> = names
        .iter()
        .filter_map(|name| Some(name.to_str()?.strip_suffix(suffix)?.to_owned()))
        .collect();
    stems.sort();
    Ok(stems)
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("cannot read {}: {error}", path.display()),
    )
}
