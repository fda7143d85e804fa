use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use proofline_util::durable;

use super::{
    PutCertificateError,
    chain::{CertificateChain, KEY_HASH_BYTES},
};

/// The maximum number of certificates that a node stores for others.
const FILES_MAX: usize = 100_000;
const SUFFIX: &str = ".pem";
const PEER_SUFFIX: &str = ".peer.pem";

/// The root that a certificate chains to. A key may have one certificate under each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TrustRoot {
    Clients,
    Peers,
}

impl TrustRoot {
    pub(super) const BOTH: [Self; 2] = [Self::Clients, Self::Peers];
}

type CertificateSlot = (TrustRoot, [u8; KEY_HASH_BYTES]);

/// Cached metadata of a certificate file.
#[derive(Clone, Debug)]
pub(super) struct CertificateMetadata {
    pub(super) identity: String,
    pub(super) not_after: u64,
}

/// A directory with the newest certificate for each key: `<hash of the key>.pem`, and
/// `<hash of the key>.peer.pem` for peer certificates.
#[derive(Debug)]
pub(super) struct CertificateStore {
    directory: PathBuf,
    known: BTreeMap<CertificateSlot, CertificateMetadata>,
}

impl CertificateStore {
    /// Reads or creates the directory. Invalid files are skipped: they can be uploaded again.
    pub(super) fn open(directory: &Path) -> io::Result<Self> {
        durable::create_directory(directory)?;
        let mut known = BTreeMap::new();
        for file in fs::read_dir(directory)? {
            let path = file?.path();
            let Some(slot) = slot_of(&path) else { continue };
            match fs::read(&path).map(|pem| CertificateChain::parse(&pem)) {
                Ok(Ok(chain)) if chain.leaf.key == slot.1 => {
                    drop(known.insert(slot, CertificateMetadata::from_chain(&chain)))
                }
                Ok(Ok(_) | Err(_)) | Err(_) => {
                    tracing::warn!(path = %path.display(), "a file is not the certificate that its name says")
                }
            }
        }
        Ok(Self {
            directory: directory.to_owned(),
            known,
        })
    }

    /// Stores a chain if it expires later than the stored one. On return: it is durable.
    pub(super) fn put(
        &mut self,
        side: TrustRoot,
        chain: &CertificateChain,
    ) -> Result<(), PutCertificateError> {
        let slot = (side, chain.leaf.key);
        match self.known.get(&slot) {
            Some(known) if known.not_after >= chain.leaf.not_after => {
                return Err(PutCertificateError::NotLater);
            }
            None if self.known.len() >= FILES_MAX => return Err(PutCertificateError::Full),
            Some(_) | None => (),
        }
        durable::replace(&self.path(slot), &chain.encode())?;
        self.known
            .insert(slot, CertificateMetadata::from_chain(chain));
        Ok(())
    }

    /// Returns the expiry of the newest certificate for a key.
    pub(super) fn expiry(&self, side: TrustRoot, key: [u8; KEY_HASH_BYTES]) -> Option<u64> {
        self.known.get(&(side, key)).map(|known| known.not_after)
    }

    /// Reads the newest certificate for a key.
    pub(super) fn read(
        &self,
        side: TrustRoot,
        key: [u8; KEY_HASH_BYTES],
    ) -> Option<CertificateChain> {
        let slot = (side, key);
        self.known.get(&slot)?;
        CertificateChain::parse(&fs::read(self.path(slot)).ok()?)
            .ok()
            .filter(|chain| chain.leaf.key == key)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (CertificateSlot, &CertificateMetadata)> {
        self.known.iter().map(|(slot, known)| (*slot, known))
    }

    /// Removes expired certificates. A failed removal is retried at the next check.
    pub(super) fn remove_expired(&mut self, now_s: u64) {
        let directory = self.directory.clone();
        self.known.retain(|slot, known| {
            known.not_after >= now_s || fs::remove_file(directory.join(name_of(*slot))).is_err()
        });
    }

    fn path(&self, slot: CertificateSlot) -> PathBuf {
        self.directory.join(name_of(slot))
    }
}

impl CertificateMetadata {
    fn from_chain(chain: &CertificateChain) -> Self {
        Self {
            identity: chain.leaf.title(),
            not_after: chain.leaf.not_after,
        }
    }
}

fn name_of((side, key): CertificateSlot) -> String {
    hex::encode(key)
        + match side {
            TrustRoot::Clients => SUFFIX,
            TrustRoot::Peers => PEER_SUFFIX,
        }
}

fn slot_of(path: &Path) -> Option<CertificateSlot> {
    let name = path.file_name()?.to_str()?;
    let (side, hash) = match name.strip_suffix(PEER_SUFFIX) {
        Some(hash) => (TrustRoot::Peers, hash),
        None => (TrustRoot::Clients, name.strip_suffix(SUFFIX)?),
    };
    Some((side, hex::decode(hash).ok()?.try_into().ok()?))
}
