//! Reads the payloads that release 0.3.0 backed up, under one key for each person and month.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use proofline_proto::{
    content::SEALED_NONCE_BYTES,
    v1::{SealedPayloads, UploadedPayload},
};
use prost::Message as _;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::{
    BackupFiles,
    files::{is_segment, read, stems},
    segment::matches_digest,
};

/// One key, and the files that it encrypts.
#[derive(Debug)]
pub struct Group {
    /// The key.
    pub key_file: PathBuf,
    /// The folder of its files, which an older copy of the backup may lack.
    pub folder: PathBuf,
}

impl Group {
    /// Lists the groups of a key directory.
    pub fn all(backup: &BackupFiles, keys: &Path) -> io::Result<Vec<Self>> {
        let group = |name: String| Self {
            key_file: keys.join(format!("{name}.key")),
            folder: backup.root.join("payloads").join(name),
        };
        Ok(stems(keys, ".key")?
            .into_iter()
            .filter(|name| !is_segment(name))
            .map(group)
            .collect())
    }

    /// Lists its sealed files.
    ///
    /// # Errors
    /// When the folder cannot be read.
    pub fn sealed_files(&self) -> io::Result<Vec<PathBuf>> {
        Ok(stems(&self.folder, ".sealed")?
            .into_iter()
            .map(|stem| self.folder.join(format!("{stem}.sealed")))
            .collect())
    }

    /// Lists its sealed files, and the missing ones of which an `.index` file is left.
    ///
    /// # Errors
    /// When the folder cannot be read.
    pub fn expected_files(&self) -> io::Result<BTreeSet<PathBuf>> {
        Ok(stems(&self.folder, ".index")?
            .into_iter()
            .map(|stem| self.folder.join(format!("{stem}.sealed")))
            .chain(self.sealed_files()?)
            .collect())
    }

    /// Decrypts a sealed file; `None` if it or the key is damaged or missing.
    ///
    /// # Errors
    /// When a file exists and cannot be read.
    pub fn open(&self, sealed_file: &Path) -> io::Result<Option<Vec<UploadedPayload>>> {
        let key = Zeroizing::new(read(&self.key_file)?.unwrap_or_default());
        let mut sealed = Zeroizing::new(read(sealed_file)?.unwrap_or_default());

        let mut decrypt = || {
            let cipher = LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?);
            let (nonce, ciphertext) = sealed.split_first_chunk_mut::<SEALED_NONCE_BYTES>()?;
            let plain = cipher
                .open_in_place(
                    Nonce::assume_unique_for_key(*nonce),
                    Aad::empty(),
                    ciphertext,
                )
                .ok()?;
            Some(SealedPayloads::decode(&*plain).ok()?.payloads)
        };
        Ok(decrypt().filter(|payloads| payloads.iter().all(matches_digest)))
    }
}
