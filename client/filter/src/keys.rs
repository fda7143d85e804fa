//! A tenant's key files: `pseudonym.key`, with the current key and older ones, and `digest.key`.

use std::{
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
};

use proofline_privacy::PseudonymKey;
use proofline_text::text_file::read_text;
use proofline_util::durable::{IfExists, write_secret_file};
use serde::Deserialize;
use thiserror::Error;

const PSEUDONYM_FILE: &str = "pseudonym.key";
const DIGEST_FILE: &str = "digest.key";

/// A tenant's keys cannot be read or written. An event that needs them must not be sent.
#[derive(Debug, Error)]
pub enum KeyError {
    /// A key file cannot be read or written.
    #[error("cannot use the key file {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    #[error("{path}, line {line}: expected a key of 64 hex digits; restore the file from a copy")]
    Form {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
    },
    /// The profile, which says where the keys are, cannot be read.
    #[error("cannot read the profile {path}: {source}")]
    Profile {
        /// The profile.
        path: PathBuf,
        /// The I/O or syntax error.
        source: io::Error,
    },
    /// A key file is missing, and this program may not create it.
    #[error(
        "{path} is missing. All programs of a tenant need the same keys, and the ledger has not \
         said that the tenant has none: copy that file from its relay or importer"
    )]
    Missing {
        /// Where the file is expected.
        path: PathBuf,
    },
    /// The ledger lists other keys for the tenant.
    #[error(
        "the ledger does not list the pseudonym key {fingerprint} in {path}: replace that file with \
         the tenant's, which has the key {listed}. If this key is new, have a registrar run \
         `proofline access keys tenant --register` with it"
    )]
    Unlisted {
        /// The file with the key.
        path: PathBuf,
        /// The key.
        fingerprint: String,
        /// The newest key that the ledger lists, and who has named it.
        listed: String,
    },
}

/// Locates the keys of tenants. It reads the files on every call.
#[derive(Clone, Debug)]
pub struct TenantKeys {
    profile: PathBuf,
    own_directory: Option<PathBuf>,
    /// Pseudonym keys from before tenants had one.
    older_files: Vec<PathBuf>,
}

/// The key files of one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyReport {
    /// The file with the current pseudonym key, or the place where it would be created.
    pub pseudonym: KeyFile,
    /// Other files with pseudonym keys, which stay searchable.
    pub older: Vec<KeyFile>,
    /// The file with the digest key, or the place where it would be created.
    pub digest: KeyFile,
}

/// One key file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyFile {
    /// The file.
    pub path: PathBuf,
    /// Whether it exists.
    pub exists: bool,
    /// Whether it is in the directory that the tenant's programs share, and not in the program's
    /// own.
    pub is_shared: bool,
    /// The fingerprints of its keys, the current one first.
    pub fingerprints: Vec<String>,
}

impl TenantKeys {
    /// Uses the directory that a profile names in `tenant_keys`, or else `tenant-keys` beside it.
    pub fn from_profile(profile: &Path) -> Self {
        Self {
            profile: profile.to_owned(),
            own_directory: None,
            older_files: Vec::new(),
        }
    }

    /// Adds a program's own directory. Its `pseudonym.key` is the current key unless there is a
    /// shared one.
    pub fn with_own_directory(self, directory: &Path) -> Self {
        Self {
            own_directory: Some(directory.to_owned()),
            ..self
        }
        .with_older_file(&directory.join(PSEUDONYM_FILE))
    }

    /// Adds a file with pseudonym keys, which need not exist.
    pub fn with_older_file(mut self, file: &Path) -> Self {
        self.older_files.push(file.to_owned());
        self
    }

    /// Reads a file with one key on each line. Returns no keys if it does not exist.
    pub fn read_file(path: &Path) -> Result<Vec<PseudonymKey>, KeyError> {
        let text = match read_text(path) {
            Ok(text) => text,
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                return Ok(Vec::new());
            }
            Err(source) => {
                return Err(KeyError::File {
                    path: path.to_owned(),
                    source,
                });
            }
        };

        let malformed = |line| KeyError::Form {
            path: path.to_owned(),
            line,
        };
        let lines = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty());
        let parse = |(number, line)| {
            hex::decode(line)
                .ok()
                .and_then(|key| key.try_into().ok())
                .ok_or_else(|| malformed(number))
        };
        let keys = lines
            .map(|line| parse(line).map(PseudonymKey::new))
            .collect::<Result<Vec<_>, _>>()?;

        if keys.is_empty() {
            Err(malformed(1))
        } else {
            Ok(keys)
        }
    }

    /// Creates a file with one new key, unless it exists, and returns the file's first key.
    pub fn create_file(path: &Path) -> Result<PseudonymKey, KeyError> {
        match random_key().and_then(|key| write(path, &[key], IfExists::Kept)) {
            Err(source) if source.kind() != io::ErrorKind::AlreadyExists => Err(KeyError::File {
                path: path.to_owned(),
                source,
            }),
            // Of two programs that create a key at once, both use the one that was written first.
            Ok(()) | Err(_) => {
                Self::read_file(path)?
                    .into_iter()
                    .next()
                    .ok_or_else(|| KeyError::Form {
                        path: path.to_owned(),
                        line: 1,
                    })
            }
        }
    }

    /// Returns a tenant's pseudonym keys, the current one first. Creates none.
    ///
    /// # Errors
    /// [`KeyError`] if a file exists and cannot be read.
    pub fn pseudonym_keys(&self, tenant: &str) -> Result<Vec<PseudonymKey>, KeyError> {
        let mut keys = Vec::new();
        for path in self.pseudonym_files(tenant)? {
            add_new(&mut keys, Self::read_file(&path)?);
        }
        Ok(keys)
    }

    /// Returns a tenant's pseudonym keys, and creates one if there is none.
    ///
    /// # Errors
    /// [`KeyError`] if a file cannot be read or written.
    pub fn ensure_pseudonym_keys(&self, tenant: &str) -> Result<Vec<PseudonymKey>, KeyError> {
        let keys = self.pseudonym_keys(tenant)?;
        if keys.is_empty() {
            Ok(vec![self.create(tenant, PSEUDONYM_FILE)?])
        } else {
            Ok(keys)
        }
    }

    /// Returns a tenant's digest key, if there is one.
    ///
    /// # Errors
    /// [`KeyError`] if a file exists and cannot be read.
    pub fn digest_key(&self, tenant: &str) -> Result<Option<[u8; 32]>, KeyError> {
        for path in self.files(tenant, DIGEST_FILE)? {
            if let Some(key) = Self::read_file(&path)?.first() {
                return Ok(Some(*key.as_bytes()));
            }
        }
        Ok(None)
    }

    /// Returns a tenant's digest key, and creates it if it is missing.
    ///
    /// # Errors
    /// [`KeyError`] if a file cannot be read or written.
    pub fn ensure_digest_key(&self, tenant: &str) -> Result<[u8; 32], KeyError> {
        self.digest_key(tenant)?
            .map_or_else(|| Ok(*self.create(tenant, DIGEST_FILE)?.as_bytes()), Ok)
    }

    /// Writes all of a tenant's pseudonym keys to the shared file, followed by `older`. The current
    /// key stays current.
    ///
    /// # Errors
    /// [`KeyError`] if a file cannot be read or written.
    pub fn add_pseudonym_keys(
        &self,
        tenant: &str,
        older: Vec<PseudonymKey>,
    ) -> Result<(), KeyError> {
        let mut keys = self.pseudonym_keys(tenant)?;
        add_new(&mut keys, older);
        let path = self.shared_file(tenant, PSEUDONYM_FILE)?;
        write(&path, &keys, IfExists::Replaced).map_err(|source| KeyError::File { path, source })
    }

    /// Makes a new key the current pseudonym key. The others stay in the shared file.
    ///
    /// # Errors
    /// [`KeyError`] if a file cannot be read or written.
    pub fn rotate_pseudonym_key(&self, tenant: &str) -> Result<(), KeyError> {
        let path = self.shared_file(tenant, PSEUDONYM_FILE)?;
        let older = self.pseudonym_keys(tenant)?;
        let written = random_key()
            .and_then(|key| write(&path, &[vec![key], older].concat(), IfExists::Replaced));
        written.map_err(|source| KeyError::File { path, source })
    }

    /// Describes a tenant's key files. Creates nothing.
    ///
    /// # Errors
    /// [`KeyError`] if a file exists and cannot be read.
    pub fn report(&self, tenant: &str) -> Result<KeyReport, KeyError> {
        let existing = |name, paths: Vec<PathBuf>| {
            let shared = self.shared_file(tenant, name)?;
            let mut files = Vec::new();
            for path in paths {
                let fingerprints: Vec<String> = Self::read_file(&path)?
                    .iter()
                    .map(PseudonymKey::fingerprint)
                    .collect();
                files.extend((!fingerprints.is_empty()).then(|| KeyFile {
                    is_shared: path == shared,
                    path,
                    exists: true,
                    fingerprints,
                }));
            }

            let mut files = files.into_iter();
            let missing = KeyFile {
                path: shared,
                exists: false,
                is_shared: true,
                fingerprints: Vec::new(),
            };
            Ok::<_, KeyError>((files.next().unwrap_or(missing), files.collect()))
        };

        let (pseudonym, older) = existing(PSEUDONYM_FILE, self.pseudonym_files(tenant)?)?;
        Ok(KeyReport {
            pseudonym,
            older,
            digest: existing(DIGEST_FILE, self.files(tenant, DIGEST_FILE)?)?.0,
        })
    }

    /// Creates a key in the first directory that is writable.
    fn create(&self, tenant: &str, name: &str) -> Result<PseudonymKey, KeyError> {
        use io::ErrorKind::{NotADirectory, PermissionDenied, ReadOnlyFilesystem};
        let mut paths = self.files(tenant, name)?;
        let last = paths
            .pop()
            .map_or_else(|| self.shared_file(tenant, name), Ok)?;
        for path in paths {
            match Self::create_file(&path) {
                Err(KeyError::File { source, .. })
                    if matches!(
                        source.kind(),
                        PermissionDenied | ReadOnlyFilesystem | NotADirectory
                    ) => {}
                created => return created,
            }
        }
        Self::create_file(&last)
    }

    fn pseudonym_files(&self, tenant: &str) -> Result<Vec<PathBuf>, KeyError> {
        Ok([
            self.files(tenant, PSEUDONYM_FILE)?,
            self.older_files.clone(),
        ]
        .concat())
    }

    /// Returns the shared file, and then the program's own. A profile that was built in memory has
    /// no directory to share.
    fn files(&self, tenant: &str, name: &str) -> Result<Vec<PathBuf>, KeyError> {
        let own = self.own_directory.as_ref().map(|own| {
            own.join("tenant-keys")
                .join(directory_name(tenant))
                .join(name)
        });
        let shared = (self.profile.is_file() || own.is_none())
            .then(|| self.shared_file(tenant, name))
            .transpose()?;
        let mut files: Vec<PathBuf> = shared.into_iter().chain(own).collect();
        files.dedup();
        Ok(files)
    }

    fn shared_file(&self, tenant: &str, name: &str) -> Result<PathBuf, KeyError> {
        let named = named_directory(&self.profile).map_err(|source| KeyError::Profile {
            path: self.profile.clone(),
            source,
        })?;
        let beside = self.profile.parent().unwrap_or(Path::new(""));
        let directory = beside.join(named.unwrap_or_else(|| "tenant-keys".into()));
        Ok(directory.join(directory_name(tenant)).join(name))
    }
}

/// Returns a profile's `tenant_keys`.
fn named_directory(profile: &Path) -> io::Result<Option<PathBuf>> {
    #[derive(Deserialize)]
    struct Profile {
        tenant_keys: Option<PathBuf>,
    }

    if !profile.is_file() {
        return Ok(None);
    }
    let profile: Profile = toml::from_str(&read_text(profile)?).map_err(io::Error::other)?;
    Ok(profile.tenant_keys)
}

fn add_new(keys: &mut Vec<PseudonymKey>, more: Vec<PseudonymKey>) {
    for key in more {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
}

/// A tenant id may contain `/` or be `..`, so such characters are percent-encoded.
fn directory_name(tenant: &str) -> String {
    tenant
        .bytes()
        .enumerate()
        .fold(String::new(), |mut name, (position, byte)| {
            if byte.is_ascii_alphanumeric()
                || b"-_".contains(&byte)
                || (byte == b'.' && position > 0)
            {
                name.push(char::from(byte));
            } else {
                // Writing to a string cannot fail.
                let _ = write!(name, "%{byte:02X}");
            }
            name
        })
}

fn random_key() -> io::Result<PseudonymKey> {
    let mut key = [0; 32];
    getrandom::fill(&mut key)?;
    Ok(PseudonymKey::new(key))
}

fn write(path: &Path, keys: &[PseudonymKey], existing: IfExists) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let lines: String = keys
        .iter()
        .map(|key| hex::encode(key.as_bytes()) + "\n")
        .collect();
    write_secret_file(path, lines.as_bytes(), existing)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn keys_in(directory: &Path, more: &str) -> TenantKeys {
        let profile = directory.join("profile.toml");
        fs::write(
            &profile,
            format!("origin = 'o'\nendpoints = []\npolicy = 'p'\n{more}"),
        )
        .unwrap();
        TenantKeys::from_profile(&profile).with_own_directory(&directory.join("own"))
    }

    #[test]
    fn keys_are_created_once_private_and_confined() {
        let directory = tempfile::tempdir().unwrap();
        let keys = keys_in(directory.path(), "tenant_keys = 'shared'");
        assert!(
            !keys.report("../a").unwrap().pseudonym.exists
                && !directory.path().join("shared").exists()
        );
        let created = (
            keys.ensure_pseudonym_keys("../a").unwrap(),
            keys.ensure_digest_key("../a").unwrap(),
        );
        assert_eq!(
            (
                keys.ensure_pseudonym_keys("../a").unwrap(),
                keys.ensure_digest_key("../a").unwrap()
            ),
            created
        );
        assert_ne!(keys.ensure_pseudonym_keys("b").unwrap(), created.0);
        let file = directory.path().join("shared/%2E.%2Fa/digest.key");
        assert_eq!(
            fs::metadata(file).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn older_key_yields_to_shared_stays_searchable() {
        let directory = tempfile::tempdir().unwrap();
        let (keys, older) = (keys_in(directory.path(), ""), PseudonymKey::new([7; 32]));
        fs::create_dir(directory.path().join("own")).unwrap();
        fs::write(
            directory.path().join("own/pseudonym.key"),
            format!("\u{feff}{}\r\n", hex::encode([7; 32])),
        )
        .unwrap();
        assert_eq!(
            keys.ensure_pseudonym_keys("acme").unwrap(),
            std::slice::from_ref(&older)
        );
        assert!(!directory.path().join("tenant-keys").exists());
        keys.rotate_pseudonym_key("acme").unwrap();
        let rotated = keys.pseudonym_keys("acme").unwrap();
        assert!(
            rotated.len() == 2
                && rotated[1] == older
                && keys.report("acme").unwrap().pseudonym.is_shared
        );
    }

    #[test]
    fn unwritable_shared_directory_falls_back() {
        let directory = tempfile::tempdir().unwrap();
        let keys = keys_in(directory.path(), "tenant_keys = 'profile.toml/keys'");
        keys.ensure_digest_key("acme").unwrap();
        assert_eq!(
            keys.report("acme").unwrap().digest.path,
            directory.path().join("own/tenant-keys/acme/digest.key")
        );
    }

    #[test]
    fn damaged_key_file_fails_and_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let keys = keys_in(directory.path(), "");
        keys.ensure_pseudonym_keys("acme").unwrap();
        for (text, line) in [
            (String::new(), 1),
            (format!("{}\nabc", hex::encode([7; 32])), 2),
        ] {
            fs::write(
                directory.path().join("tenant-keys/acme/pseudonym.key"),
                text,
            )
            .unwrap();
            assert!(
                matches!(keys.ensure_pseudonym_keys("acme"), Err(KeyError::Form { line: found, .. }) if found == line)
            );
        }
    }
}
