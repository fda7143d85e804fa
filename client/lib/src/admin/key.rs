//! Key files: one key as PKCS#8 PEM, readable only by its owner. Keys are Ed25519, except for
//! outlets whose receivers require RSA.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use ed25519_dalek::{SigningKey, pkcs8::KeypairBytes};
use pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _};
use proofline_text::text_file::read_text;
use proofline_util::durable::{self, IfExists};
use thiserror::Error;
use zeroize::Zeroizing;

/// Required by the CAEP interoperability profile.
const RSA_BITS: usize = 2_048;
/// A key that every account of the machine can read is no secret.
const READABLE_BY_OTHERS: u32 = 0o007;

/// An error generating, reading or writing a key.
#[derive(Debug, Error)]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Every account of this machine may read the file.
    #[error("other users can read the key in {path}: its mode is {mode:o}, and must be 600")]
    Exposed {
        /// The file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    #[error("{path} is not an Ed25519 key file (PKCS#8 PEM): {source}")]
    Form {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: pkcs8::Error,
    },
    /// The key has a passphrase.
    #[error("{path} is encrypted with a passphrase")]
    Locked {
        /// The file.
        path: PathBuf,
    },
    #[error("the passphrase is wrong, or the key file is damaged")]
    Passphrase,
    /// RSA key generation failed.
    #[error("cannot make an RSA key: {0}")]
    Rsa(String),
    /// The system's random number generator failed.
    #[error("the system has no random numbers: {0}")]
    NoRandomness(getrandom::Error),
}

/// Generates a new key.
pub fn generate_key() -> Result<SigningKey, KeyFileError> {
    let mut seed = Zeroizing::new([0; 32]);
    getrandom::fill(seed.as_mut()).map_err(KeyFileError::NoRandomness)?;
    Ok(SigningKey::from_bytes(&seed))
}

/// Writes a key into a new file. On return: it is on disk, with mode 600.
///
/// # Errors
/// [`KeyFileError`]; a file that exists is never overwritten.
pub fn write_key(path: &Path, key: &SigningKey) -> Result<(), KeyFileError> {
    write_pem(path, &key_pem(key))
}

/// Encodes a key as PEM, in version 1 of PKCS#8. Version 2 adds the public key, and OpenSSL 3.0 and
/// Node.js 20 cannot read it.
pub fn key_pem(key: &SigningKey) -> Zeroizing<String> {
    let secret_only = KeypairBytes {
        secret_key: key.to_bytes(),
        public_key: None,
    };
    secret_only
        .to_pkcs8_pem(pkcs8::LineEnding::LF)
        .expect("a key of fixed length can be encoded")
}

/// Generates a 2048-bit RSA key as PKCS#8 PEM, for outlets whose receivers accept nothing else.
pub fn generate_rsa_key() -> Result<Zeroizing<String>, KeyFileError> {
    use rsa::{RsaPrivateKey, pkcs8::EncodePrivateKey as _, rand_core::OsRng};
    let failed = |error: &dyn std::error::Error| KeyFileError::Rsa(error.to_string());
    let key = RsaPrivateKey::new(&mut OsRng, RSA_BITS).map_err(|error| failed(&error))?;
    key.to_pkcs8_pem(rsa::pkcs8::LineEnding::LF)
        .map_err(|error| failed(&error))
}

/// Writes a key that is PKCS#8 PEM already into a new file. On return: it is on disk, with
/// mode 600.
///
/// # Errors
/// [`KeyFileError::File`]; a file that exists is never overwritten.
pub fn write_pem(path: &Path, pem: &str) -> Result<(), KeyFileError> {
    durable::write_secret_file(path, pem.as_bytes(), IfExists::Kept).map_err(|source| {
        KeyFileError::File {
            path: path.to_owned(),
            source,
        }
    })
}

/// Reads a key without a passphrase.
///
/// # Errors
/// [`KeyFileError`], also when others may read the file; [`KeyFileError::Locked`] when it has a
/// passphrase.
pub fn read_key(path: &Path) -> Result<SigningKey, KeyFileError> {
    read_key_with(path, || {
        Err(KeyFileError::Locked {
            path: path.to_owned(),
        })
    })
}

/// Reads a key, and calls `passphrase` if it is encrypted.
///
/// # Errors
/// [`KeyFileError`], including any error from `passphrase`.
pub fn read_key_with(
    path: &Path,
    passphrase: impl FnOnce() -> Result<Zeroizing<String>, KeyFileError>,
) -> Result<SigningKey, KeyFileError> {
    let mut pem = read_pem(path)?;
    if is_locked(&pem) {
        pem = unlock_key(&pem, &passphrase()?)?;
    }
    SigningKey::from_pkcs8_pem(pem.trim()).map_err(|source| KeyFileError::Form {
        path: path.to_owned(),
        source,
    })
}

/// Reads a key file, unless others may read it too.
pub(crate) fn read_pem(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    let unreadable = |source| KeyFileError::File {
        path: path.to_owned(),
        source,
    };

    let mode = fs::metadata(path).map_err(unreadable)?.permissions().mode() & 0o7777;
    if mode & READABLE_BY_OTHERS != 0 {
        return Err(KeyFileError::Exposed {
            path: path.to_owned(),
            mode,
        });
    }
    Ok(Zeroizing::new(read_text(path).map_err(unreadable)?))
}

const LOCKED: &str = "ENCRYPTED PRIVATE KEY";

/// Returns whether a PKCS#8 PEM key is encrypted.
pub fn is_locked(pem: &str) -> bool {
    pem.contains(LOCKED)
}

/// Encrypts a PKCS#8 PEM private key with a passphrase (scrypt and AES-256, compatible with
/// OpenSSL).
///
/// # Errors
/// [`KeyFileError::Passphrase`] when `pem` is not a key.
pub fn lock_key(pem: &str, passphrase: &str) -> Result<Zeroizing<String>, KeyFileError> {
    let (_, plain) =
        pkcs8::SecretDocument::from_pem(pem.trim()).map_err(|_| KeyFileError::Passphrase)?;
    let key = pkcs8::PrivateKeyInfoRef::try_from(plain.as_bytes())
        .map_err(|_| KeyFileError::Passphrase)?;
    let locked = key
        .encrypt(passphrase)
        .map_err(|_| KeyFileError::Passphrase)?;
    locked
        .to_pem(LOCKED, pkcs8::LineEnding::LF)
        .map_err(|_| KeyFileError::Passphrase)
}

/// Decrypts a private key that [`lock_key`] or OpenSSL encrypted.
pub fn unlock_key(pem: &str, passphrase: &str) -> Result<Zeroizing<String>, KeyFileError> {
    let (_, locked) =
        pkcs8::SecretDocument::from_pem(pem.trim()).map_err(|_| KeyFileError::Passphrase)?;
    let key = pkcs8::EncryptedPrivateKeyInfoRef::try_from(locked.as_bytes())
        .map_err(|_| KeyFileError::Passphrase)?;
    let plain = key
        .decrypt(passphrase)
        .map_err(|_| KeyFileError::Passphrase)?;
    plain
        .to_pem("PRIVATE KEY", pkcs8::LineEnding::LF)
        .map_err(|_| KeyFileError::Passphrase)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_file_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let (path, key) = (directory.path().join("key.pem"), generate_key().unwrap());
        write_key(&path, &key).unwrap();
        assert_eq!(read_key(&path).unwrap().to_bytes(), key.to_bytes());
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn new_key_is_version_1_and_version_2_is_read() {
        let key = SigningKey::from_bytes(&[7; 32]);
        let (_, der) = pkcs8::SecretDocument::from_pem(&key_pem(&key)).unwrap();

        // RFC 8410, section 10.3: version 0, the OID of Ed25519, and the seed.
        let expected = format!("302e020100300506032b657004220420{}", "07".repeat(32));
        assert_eq!(hex::encode(der.as_bytes()), expected);

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.pem");
        write_pem(&path, &key.to_pkcs8_pem(Default::default()).unwrap()).unwrap();
        assert_eq!(read_key(&path).unwrap().to_bytes(), key.to_bytes());
    }

    #[test]
    fn key_is_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.pem");
        write_key(&path, &generate_key().unwrap()).unwrap();
        assert!(matches!(
            write_key(&path, &generate_key().unwrap()),
            Err(KeyFileError::File { .. })
        ));
    }

    #[test]
    fn world_readable_key_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.pem");
        write_key(&path, &generate_key().unwrap()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(
            read_key(&path),
            Err(KeyFileError::Exposed { mode: 0o644, .. })
        ));
    }

    #[test]
    fn key_opens_with_its_passphrase_only() {
        let directory = tempfile::tempdir().unwrap();
        let (path, key) = (directory.path().join("key.pem"), generate_key().unwrap());
        let plain = key.to_pkcs8_pem(Default::default()).unwrap();
        write_pem(&path, &lock_key(&plain, "correct horse").unwrap()).unwrap();
        assert!(matches!(read_key(&path), Err(KeyFileError::Locked { .. })));
        let read =
            |passphrase: &str| read_key_with(&path, || Ok(Zeroizing::new(passphrase.to_owned())));
        assert_eq!(read("correct horse").unwrap().to_bytes(), key.to_bytes());
        assert!(matches!(read("battery"), Err(KeyFileError::Passphrase)));
    }
}
