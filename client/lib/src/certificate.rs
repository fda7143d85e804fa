//! What a certificate says of itself, when to look for another one, and whether that may take its place.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use rustls::{crypto::ring, server::WebPkiClientVerifier};
use rustls_pki_types::{CertificateDer, UnixTime, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use crate::{
    fault::Fault,
    profile::TlsFiles,
    transport::roots,
    whole_file::{Existing, write_file},
};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";
/// A certificate is renewed when it ends this soon, or when this part of its life is left.
const RENEWED_WITHIN: Duration = Duration::from_hours(30 * 24);
const RENEWED_PART: u64 = 3;

/// How often one process looks for a later certificate.
const LOOK_EVERY: Duration = Duration::from_hours(1);

/// When this process looked last for a later certificate, by the file of the present one.
static LOOKED: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());

/// Why a certificate was not renewed. The present one stays in use.
#[derive(Debug, Error)]
pub enum RenewalError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The present certificate cannot be read as one.
    #[error("{path} has no certificate")]
    Unusable {
        /// The file.
        path: PathBuf,
    },
    /// The file of the certificate holds a key, too, and would lose it.
    #[error("{path} also has other content, such as a key, so the new certificate was not written: move that into another file")]
    HoldsMore {
        /// The file.
        path: PathBuf,
    },
    /// A node gave a certificate that cannot take the place of the present one.
    #[error("a node sent a certificate for somebody else: {reason}")]
    NotOurs {
        /// What is wrong with it.
        reason: String,
    },
    /// No node answered.
    #[error("{endpoint}: {fault}")]
    Unanswered {
        /// Who was asked last.
        endpoint: String,
        /// What was met.
        fault: Fault,
    },
}

/// The certificate that a profile names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCertificate {
    /// First second in which it holds.
    pub not_before_unix_s: u64,
    /// Last second in which it holds.
    pub not_after_unix_s: u64,
    /// SHA-256 of its key, the whole `SubjectPublicKeyInfo`.
    pub(crate) key: [u8; 32],
    names: BTreeSet<String>,
}

impl OwnCertificate {
    pub(crate) fn read(path: &Path) -> Result<Self, RenewalError> {
        let pem = fs::read(path).map_err(|source| RenewalError::File { path: path.to_owned(), source })?;
        let unusable = || RenewalError::Unusable { path: path.to_owned() };
        Self::of(&CertificateDer::from_pem_slice(&pem).map_err(|_| unusable())?).ok_or_else(unusable)
    }

    fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names).map(ToString::to_string).collect();
        let second = |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or_default();
        let validity = parsed.validity();
        Some(Self {
            not_before_unix_s: second(validity.not_before),
            not_after_unix_s: second(validity.not_after),
            key: Sha256::digest(parsed.public_key().raw).into(),
            names,
        })
    }

    /// Returns how long it still holds.
    #[must_use]
    pub fn left(&self) -> Duration {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Duration::from_secs(self.not_after_unix_s.saturating_sub(now))
    }

    /// Tells whether it is time to look for a later one: within 30 days of its end, or in the last third of its life.
    #[must_use]
    pub fn is_due(&self) -> bool {
        let life = Duration::from_secs(self.not_after_unix_s.saturating_sub(self.not_before_unix_s));
        self.left() < RENEWED_WITHIN || self.left().as_secs() < life.as_secs() / RENEWED_PART
    }

    /// Puts another chain in the place of this one, if it is for the same key and the same names, ends later, and leads to the
    /// roots. Returns its end; `None` when it ends no later. Blocks on the disk.
    pub(crate) fn replace(&self, files: &TlsFiles, pem: &[u8]) -> Result<Option<u64>, RenewalError> {
        let not_ours = |reason: String| RenewalError::NotOurs { reason };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let chain = chain.map_err(|error| not_ours(error.to_string()))?;
        let given = chain.first().and_then(Self::of).ok_or_else(|| not_ours("it is not a certificate".to_owned()))?;
        if given.key != self.key {
            return Err(not_ours("it is for another key".to_owned()));
        }
        if given.not_after_unix_s <= self.not_after_unix_s {
            return Ok(None);
        }
        if let Some(missing) = self.names.difference(&given.names).next() {
            return Err(not_ours(format!("it does not name {missing}")));
        }
        check(&files.roots, &chain).map_err(not_ours)?;
        let path = &files.certificate;
        let failed = |source| RenewalError::File { path: path.clone(), source };
        if holds_more(&fs::read(path).map_err(failed)?) {
            return Err(RenewalError::HoldsMore { path: path.clone() });
        }
        write_file(path, &certificates_alone(pem), Existing::Replaced).map_err(failed)?;
        Ok(Some(given.not_after_unix_s))
    }
}

fn check(roots_file: &Path, chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let roots = roots(roots_file).map_err(|error| error.to_string())?;
    let provider = Arc::new(ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().map_err(|error| error.to_string())?;
    let (leaf, intermediates) = chain.split_first().ok_or("it is empty")?;
    verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).map(drop).map_err(|error| error.to_string())
}

/// Tells whether a file has more than certificates in it: a key, which must not be written over.
fn holds_more(pem: &[u8]) -> bool {
    let text = String::from_utf8_lossy(pem);
    text.matches("-----BEGIN ").count() > text.matches(BEGIN).count()
}

/// Returns the certificates of a PEM file, without a key that may stand beside them.
pub(crate) fn certificates_alone(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem);
    let bodies = text.split(BEGIN).skip(1).filter_map(|behind| behind.split_once(END));
    bodies.map(|(body, _)| format!("{BEGIN}{body}{END}\n")).collect::<String>().into_bytes()
}

/// The files of a client, and when they are looked at again. Clones of a client share it.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) files: TlsFiles,
    since: Instant,
    /// In seconds.
    next: AtomicU64,
}

impl Renewal {
    pub(crate) fn of(files: &TlsFiles) -> Self {
        Self { files: files.clone(), since: Instant::now(), next: AtomicU64::new(0) }
    }

    /// Tells one caller an hour that it is time to look, in the whole process.
    pub(crate) fn is_time(&self) -> bool {
        let (now, next) = (self.since.elapsed().as_secs(), self.next.load(Ordering::Relaxed));
        let later = now.saturating_add(LOOK_EVERY.as_secs());
        if now < next || self.next.compare_exchange(next, later, Ordering::Relaxed, Ordering::Relaxed).is_err() {
            return false;
        }
        let mut looked = LOOKED.lock().unwrap_or_else(PoisonError::into_inner);
        let is_time = looked.get(&self.files.certificate).is_none_or(|at| at.elapsed() >= LOOK_EVERY);
        if is_time {
            looked.insert(self.files.certificate.clone(), Instant::now());
        }
        is_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(from: i64, to: i64) -> OwnCertificate {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
        let (not_before_unix_s, not_after_unix_s) = ((now + from * 86_400).cast_unsigned(), (now + to * 86_400).cast_unsigned());
        OwnCertificate { not_before_unix_s, not_after_unix_s, key: [0; 32], names: BTreeSet::new() }
    }

    #[test]
    fn a_later_certificate_is_looked_for_in_the_last_month_or_the_last_third() {
        for (from, to, is_due) in [(-10, 80, false), (-61, 29, true), (-100, 265, false), (-265, 100, true), (-90, -1, true)] {
            assert_eq!(lasting(from, to).is_due(), is_due, "{from} {to}");
        }
    }

    #[test]
    fn a_key_beside_a_certificate_is_seen_and_stays_behind() {
        let (certificate, key) = (format!("{BEGIN}\nAAAA\n{END}\n"), "-----BEGIN PRIVATE KEY-----\nBBBB\n-----END PRIVATE KEY-----\n");
        let both = format!("{certificate}{key}{certificate}");
        assert!(holds_more(both.as_bytes()) && !holds_more(certificate.as_bytes()));
        assert_eq!(certificates_alone(both.as_bytes()), certificate.repeat(2).into_bytes());
    }
}
