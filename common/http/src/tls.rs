//! The certificates of listeners. Each connection gets what the files hold, so a renewed certificate
//! needs no restart.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use proofline_text::text_file::read_lines;
use rustls::{
    ServerConfig,
    crypto::{CryptoProvider, ring},
};
use rustls_pki_types::{
    CertificateDer, PrivateKeyDer,
    pem::{self, PemObject as _},
};
use thiserror::Error;

/// Why a certificate cannot be served.
#[derive(Debug, Error)]
pub enum CertificateError {
    #[error("cannot read {0}: {1}")]
    Unreadable(PathBuf, pem::Error),
    #[error("{0} holds no certificate")]
    NoCertificate(PathBuf),
    #[error("{0} holds no private key")]
    NoKey(PathBuf),
    #[error("the key does not fit the certificate {0}: {1}")]
    Refused(PathBuf, rustls::Error),
}

/// The certificate of a listener that asks its callers for none.
#[derive(Debug)]
pub struct ServerCertificate {
    certificate: PathBuf,
    key: PathBuf,
    protocols: &'static [&'static str],
    loaded: Reloading<LoadedCertificate>,
}

/// What a [`ServerCertificate`] serves at one time.
#[derive(Debug)]
pub struct LoadedCertificate {
    pub config: Arc<ServerConfig>,
    pub leaf: CertificateDer<'static>,
}

impl ServerCertificate {
    /// Reads the PEM files. `protocols` are offered through ALPN.
    pub fn open(
        certificate: &Path,
        key: &Path,
        protocols: &'static [&'static str],
    ) -> Result<Self, CertificateError> {
        let load = || LoadedCertificate::read(certificate, key, protocols);
        Ok(Self {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            protocols,
            loaded: Reloading::open(&[certificate, key], load)?,
        })
    }

    /// Returns what the next connection gets. `warn` hears once of new files that cannot be used.
    pub fn current(&self, warn: impl FnOnce(CertificateError)) -> Arc<LoadedCertificate> {
        let load = || LoadedCertificate::read(&self.certificate, &self.key, self.protocols);
        self.loaded.current(load, warn)
    }
}

impl LoadedCertificate {
    fn read(certificate: &Path, key: &Path, protocols: &[&str]) -> Result<Self, CertificateError> {
        let chain = read_certificates(certificate)
            .map_err(|error| CertificateError::Unreadable(certificate.to_owned(), error))?;
        let Some(leaf) = chain.first().cloned() else {
            return Err(CertificateError::NoCertificate(certificate.to_owned()));
        };
        let key = read_private_key(key).map_err(|error| match error {
            pem::Error::NoItemsFound => CertificateError::NoKey(key.to_owned()),
            error => CertificateError::Unreadable(key.to_owned(), error),
        })?;

        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| CertificateError::Refused(certificate.to_owned(), error))?;
        config.alpn_protocols = protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        Ok(Self {
            config: Arc::new(config),
            leaf,
        })
    }
}

/// A value that is loaded from files, and again when one of them changes.
#[derive(Debug)]
pub struct Reloading<T> {
    files: Vec<PathBuf>,
    loaded: Mutex<Loaded<T>>,
}

#[derive(Debug)]
struct Loaded<T> {
    value: Arc<T>,
    seen: FileStamps,
    failed_at: Option<Instant>,
}

/// A failure can pass without a new stamp, as when a file gets its right owner.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// Modification time and size of each file that has them: enough to notice a replaced one.
type FileStamps = Vec<Option<(SystemTime, u64)>>;

impl<T> Reloading<T> {
    /// # Errors
    /// That of `load`.
    pub fn open<E>(files: &[&Path], load: impl FnOnce() -> Result<T, E>) -> Result<Self, E> {
        let files: Vec<_> = files.iter().map(PathBuf::from).collect();
        let seen = stamps(&files);
        Ok(Self {
            loaded: Mutex::new(Loaded {
                value: Arc::new(load()?),
                seen,
                failed_at: None,
            }),
            files,
        })
    }

    /// Returns the value. Files are replaced one by one, so after a failed load the old value stays.
    pub fn current<E>(&self, load: impl FnOnce() -> Result<T, E>, warn: impl FnOnce(E)) -> Arc<T> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);

        let now = stamps(&self.files);
        if now != loaded.seen
            || loaded
                .failed_at
                .is_some_and(|at| at.elapsed() >= RETRY_AFTER)
        {
            loaded.seen = now;
            loaded.failed_at = None;
            match load() {
                Ok(fresh) => loaded.value = Arc::new(fresh),
                Err(error) => {
                    loaded.failed_at = Some(Instant::now());
                    warn(error);
                }
            }
        }
        Arc::clone(&loaded.value)
    }
}

/// Reads the certificates of a PEM file.
///
/// # Errors
/// The file cannot be read, or is malformed.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    CertificateDer::pem_slice_iter(&read_lines(path).map_err(pem::Error::Io)?).collect()
}

/// Reads the first private key of a PEM file.
///
/// # Errors
/// The file cannot be read, or has none.
pub fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, pem::Error> {
    PrivateKeyDer::from_pem_slice(&read_lines(path).map_err(pem::Error::Io)?)
}

fn stamps(files: &[PathBuf]) -> FileStamps {
    let stamp = |path| {
        let metadata = fs::metadata(path).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    };
    files.iter().map(stamp).collect()
}

/// Returns the cryptography for TLS.
#[expect(
    deprecated,
    reason = "it has no post-quantum key exchange: see docs/internals/decisions.md#tls-on-ring"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_certificate_is_served_once_its_key_is_there() {
        let directory = tempfile::tempdir().unwrap();
        let [certificate, key] = ["tls.pem", "tls.key.pem"].map(|name| directory.path().join(name));
        let [old, new] = ["old", "the-renewed-one.example"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        fs::write(&certificate, old.cert.pem()).unwrap();
        fs::write(&key, old.signing_key.serialize_pem()).unwrap();

        let served = ServerCertificate::open(&certificate, &key, &[]).unwrap();
        let mut warnings = Vec::new();
        let mut leaf = || served.current(|error| warnings.push(error)).leaf.clone();

        fs::write(&certificate, new.cert.pem()).unwrap();
        assert_eq!([&leaf(), &leaf()], [old.cert.der(); 2]);

        fs::write(&key, format!("\u{feff}{}", new.signing_key.serialize_pem())).unwrap();
        assert_eq!(&leaf(), new.cert.der());
        assert!(matches!(warnings[..], [CertificateError::Refused(..)]));
    }
}
