//! Subject keys, one file each, so that a key can be overwritten in place.
//!
//! Keys are generated locally. They are in no log, snapshot or backup, and no other node has them.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ffi::OsString,
    fs::{self, DirBuilder},
    io::{self},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use proofline_util::durable;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand::{SecureRandom as _, SystemRandom},
};
use zeroize::Zeroizing;

use super::VaultError;

const KEY_BYTES: usize = 32;
const MARK_BYTES: usize = 16;
/// The derivation context of a key's fingerprint (its mark).
const MARK_CONTEXT: &str = "proofline/v1 mark of a payload key";

/// A key's subject, and the erasure after which it was generated (0 before the first).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyId {
    pub(super) subject: [u8; 32],
    pub(super) since: u64,
}

/// Encrypts and decrypts the payloads of one subject.
pub(super) struct SubjectKey {
    /// Boxed, so that moving the key leaves no copy behind.
    key: Box<LessSafeKey>,
    mark: [u8; MARK_BYTES],
}

/// The keys that one batch has read. It lives no longer than the batch, so no key stays in memory
/// after its file is destroyed.
#[derive(Default)]
pub(crate) struct KeyCache(BTreeMap<KeyId, SubjectKey>);

impl KeyCache {
    /// Like [`SubjectKeyFiles::load`].
    pub(super) fn load(
        &mut self,
        files: &SubjectKeyFiles,
        id: KeyId,
    ) -> Result<Option<&SubjectKey>, VaultError> {
        Ok(match self.0.entry(id) {
            Entry::Occupied(cached) => Some(cached.into_mut()),
            Entry::Vacant(slot) => files.load(id)?.map(|key| &*slot.insert(key)),
        })
    }

    /// Returns a key, and generates it if there is none.
    pub(super) fn load_or_generate(
        &mut self,
        files: &SubjectKeyFiles,
        id: KeyId,
    ) -> Result<&SubjectKey, VaultError> {
        Ok(match self.0.entry(id) {
            Entry::Occupied(cached) => cached.into_mut(),
            Entry::Vacant(slot) => {
                slot.insert(files.load(id)?.map_or_else(|| files.generate(id), Ok)?)
            }
        })
    }
}

/// The directory of key files.
#[derive(Debug)]
pub(super) struct SubjectKeyFiles {
    root: PathBuf,
    total: AtomicU64,
}

impl SubjectKeyFiles {
    /// On return: the directory exists, accessible only to this user.
    pub(super) fn open(root: PathBuf) -> Result<Self, VaultError> {
        private_directory(&root).map_err(VaultError::file("creating", &root))?;
        let total = count_files(&root).map_err(VaultError::file("listing", &root))?;
        Ok(Self {
            root,
            total: AtomicU64::new(total),
        })
    }

    /// Returns the number of key files that there should be: those at the start, plus the generated
    /// ones, minus the destroyed ones.
    pub(super) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Reads a key; `None` if it was never generated, was destroyed, or is damaged. Its payloads
    /// are then fetched again, under a new one.
    fn load(&self, id: KeyId) -> Result<Option<SubjectKey>, VaultError> {
        let path = self.path(id);
        match fs::read(&path) {
            Ok(bytes) => Ok(SubjectKey::new(&Zeroizing::new(bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(VaultError::File {
                action: "reading",
                path,
                source,
            }),
        }
    }

    /// Generates a key. It is durable on return, before anything is encrypted with it.
    fn generate(&self, id: KeyId) -> Result<SubjectKey, VaultError> {
        let path = self.path(id);
        let mut bytes = Zeroizing::new([0; KEY_BYTES]);
        SystemRandom::new()
            .fill(&mut bytes[..])
            .map_err(|_| VaultError::Randomness)?;
        write_private(&path, &bytes[..]).map_err(VaultError::file("writing", &path))?;
        self.total.fetch_add(1, Ordering::Relaxed);
        SubjectKey::new(&bytes[..]).ok_or(VaultError::Damaged {
            what: "a key that was just drawn",
        })
    }

    /// Destroys the keys of a subject that are older than an erasure: each is overwritten, made
    /// durable, and removed.
    ///
    /// On return: these files are gone, even after a crash. Copies of overwritten blocks kept by
    /// the file system or the disk are out of reach.
    pub(super) fn destroy_before(
        &self,
        subject: &[u8; 32],
        erasure: u64,
    ) -> Result<u64, VaultError> {
        let directory = self.directory(subject);
        let mut destroyed = 0;
        for (path, since) in self.list(subject)? {
            if since.is_some_and(|since| since >= erasure) {
                continue;
            }
            durable::overwrite_with_zeros(&path)
                .and_then(|()| fs::remove_file(&path))
                .map_err(VaultError::file("destroying", &path))?;
            destroyed += 1;
        }
        if destroyed > 0 {
            // Only the writer thread changes it.
            self.total
                .store(self.total().saturating_sub(destroyed), Ordering::Relaxed);
            durable::sync_directory(&directory).map_err(VaultError::file("syncing", &directory))?;
        }
        Ok(destroyed)
    }

    /// Returns how many keys of a subject there are.
    pub(super) fn count(&self, subject: &[u8; 32]) -> Result<u64, VaultError> {
        Ok(self
            .list(subject)?
            .iter()
            .filter(|(_, since)| since.is_some())
            .count() as u64)
    }

    /// Lists a subject's key files, each with the erasure index from its name (`None` for a partly
    /// written file).
    fn list(&self, subject: &[u8; 32]) -> Result<Vec<(PathBuf, Option<u64>)>, VaultError> {
        let directory = self.directory(subject);
        let prefix = OsString::from(hex::encode(subject));
        let failed = VaultError::file("listing", &directory);
        let listed = match fs::read_dir(&directory) {
            Ok(listed) => listed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(failed(source)),
        };

        let mut found = Vec::new();
        for entry in listed {
            let path = entry.map_err(failed)?.path();
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            if let Some(since) = name.strip_prefix(&*prefix.to_string_lossy()) {
                let since = since
                    .strip_prefix('-')
                    .and_then(|digits| digits.parse().ok());
                found.push((path, since));
            }
        }
        Ok(found)
    }

    fn directory(&self, subject: &[u8; 32]) -> PathBuf {
        self.root.join(hex::encode(
            subject.first_chunk::<1>().copied().unwrap_or_default(),
        ))
    }

    fn path(&self, id: KeyId) -> PathBuf {
        self.directory(&id.subject)
            .join(format!("{}-{}", hex::encode(id.subject), id.since))
    }
}

impl SubjectKey {
    fn new(bytes: &[u8]) -> Option<Self> {
        let key = Box::new(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, bytes).ok()?));
        let mark = *blake3::derive_key(MARK_CONTEXT, bytes).first_chunk()?;
        Some(Self { key, mark })
    }

    /// Returns a fingerprint that identifies the key without revealing it.
    pub(super) fn mark(&self) -> &[u8] {
        &self.mark
    }

    /// Encrypts a plaintext, bound to `context`. The nonce precedes the ciphertext.
    pub(super) fn seal(&self, context: &[u8], plain: &mut Vec<u8>) -> Result<Vec<u8>, VaultError> {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new()
            .fill(&mut nonce)
            .map_err(|_| VaultError::Randomness)?;
        let sealed = self.key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(context),
            plain,
        );
        sealed.map_err(|_| VaultError::Damaged {
            what: "a payload on its way to be sealed",
        })?;
        Ok([&nonce[..], plain].concat())
    }

    /// Decrypts a ciphertext bound to `context`; `None` if authentication fails.
    pub(super) fn open(&self, context: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let mut plain = Zeroizing::new(sealed.to_vec());
        let length = self
            .key
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(context),
                &mut plain,
            )
            .ok()?
            .len();
        plain.truncate(length);
        Some(plain)
    }
}

impl Drop for SubjectKey {
    /// ring does not wipe keys, so this overwrites the expanded key with another.
    fn drop(&mut self) {
        if let Ok(blank) = UnboundKey::new(&AES_256_GCM, &[0; KEY_BYTES]) {
            *self.key = LessSafeKey::new(blank);
            std::hint::black_box(&self.key);
        }
    }
}

fn count_files(root: &Path) -> io::Result<u64> {
    let mut count = 0;
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        count += if path.is_dir() {
            fs::read_dir(path)?.count() as u64
        } else {
            0
        };
    }
    Ok(count)
}

fn private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    durable::sync_directory(path.parent().unwrap_or(path))
}

/// On return: the file durably holds `content`, accessible only to this user.
fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    private_directory(directory)?;
    durable::write_secret(path, content)
}
