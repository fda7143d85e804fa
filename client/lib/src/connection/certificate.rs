//! The client's own certificate: parsing, the renewal schedule, and validation of a replacement.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use proofline_text::text_file::read_lines;
use proofline_util::{
    clock,
    durable::{IfExists, write_file},
};
use rustls::{
    crypto::{CryptoProvider, ring},
    server::WebPkiClientVerifier,
};
use rustls_pki_types::{CertificateDer, UnixTime, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use crate::connection::{fault::Fault, profile::TlsFiles, tls_files::roots};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";
/// A certificate is due for renewal when it expires within this window, or when this fraction of
/// its lifetime remains.
const RENEWAL_WINDOW: Duration = Duration::from_hours(30 * 24);
const RENEWAL_DIVISOR: u64 = 3;

/// How often a process checks for a renewed certificate.
const CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// When this process last checked for a renewal, by certificate file.
static LAST_CHECKED: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());

/// An error renewing a certificate. The current one stays in use.
#[derive(Debug, Error)]
pub enum RenewalError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The current certificate cannot be parsed.
    #[error("{path} has no certificate")]
    Unusable {
        /// The file.
        path: PathBuf,
    },
    /// The certificate file also contains a key, which would be overwritten.
    #[error(
        "{path} also has other content, such as a key, so the new certificate was not written: \
         move that into another file"
    )]
    HoldsMore {
        /// The file.
        path: PathBuf,
    },
    #[error("a node sent a certificate that cannot replace this one: {reason}")]
    NotOurs {
        /// What is wrong with it.
        reason: String,
    },
    /// No node responded.
    #[error("{endpoint}: {fault}")]
    Unanswered {
        /// Endpoint of the last attempt.
        endpoint: String,
        /// Error of the last attempt.
        fault: Fault,
    },
}

/// The certificate that a profile names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCertificate {
    /// First second of validity.
    pub not_before_unix_s: u64,
    /// Last second of validity.
    pub not_after_unix_s: u64,
    /// SHA-256 of its key, the whole `SubjectPublicKeyInfo`.
    pub(crate) key: [u8; 32],
    names: BTreeSet<String>,
}

impl OwnCertificate {
    /// Reads the first certificate of a PEM file.
    pub fn read(path: &Path) -> Result<Self, RenewalError> {
        let pem = read_lines(path).map_err(|source| RenewalError::File {
            path: path.to_owned(),
            source,
        })?;
        let unusable = || RenewalError::Unusable {
            path: path.to_owned(),
        };
        Self::from_certificate(&CertificateDer::from_pem_slice(&pem).map_err(|_| unusable())?)
            .ok_or_else(unusable)
    }

    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let names = parsed.subject_alternative_name().ok()?;
        let names = names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .map(ToString::to_string)
            .collect();
        let second =
            |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or_default();
        let validity = parsed.validity();
        Some(Self {
            not_before_unix_s: second(validity.not_before),
            not_after_unix_s: second(validity.not_after),
            key: Sha256::digest(parsed.public_key().raw).into(),
            names,
        })
    }

    /// Returns the time until expiry.
    pub fn left(&self) -> Duration {
        let now = clock::since_epoch().as_secs();
        Duration::from_secs(self.not_after_unix_s.saturating_sub(now))
    }

    /// Returns whether renewal is due: within 30 days of expiry, or in the last third of the
    /// lifetime.
    pub fn is_due(&self) -> bool {
        let life =
            Duration::from_secs(self.not_after_unix_s.saturating_sub(self.not_before_unix_s));
        self.left() < RENEWAL_WINDOW || self.left().as_secs() < life.as_secs() / RENEWAL_DIVISOR
    }

    /// Replaces the certificate with a chain that has the same key and names, expires later, and
    /// verifies under the roots. Returns the new expiry, or `None` if the chain expires no later.
    /// Blocks on disk I/O.
    pub(crate) fn replace(
        &self,
        files: &TlsFiles,
        pem: &[u8],
    ) -> Result<Option<u64>, RenewalError> {
        let not_ours = |reason: String| RenewalError::NotOurs { reason };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let chain = chain.map_err(|error| not_ours(error.to_string()))?;
        let renewed = chain
            .first()
            .and_then(Self::from_certificate)
            .ok_or_else(|| not_ours("it is not a certificate".to_owned()))?;

        if renewed.key != self.key {
            return Err(not_ours("it is for another key".to_owned()));
        }
        if renewed.not_after_unix_s <= self.not_after_unix_s {
            return Ok(None);
        }
        if let Some(missing) = self.names.difference(&renewed.names).next() {
            return Err(not_ours(format!("it does not name {missing}")));
        }
        check(&files.roots, &chain).map_err(not_ours)?;

        let path = &files.certificate;
        let failed = |source| RenewalError::File {
            path: path.clone(),
            source,
        };
        if holds_more(&fs::read(path).map_err(failed)?) {
            return Err(RenewalError::HoldsMore { path: path.clone() });
        }
        write_file(path, &certificates_alone(pem), IfExists::Replaced).map_err(failed)?;
        Ok(Some(renewed.not_after_unix_s))
    }
}

fn check(roots_file: &Path, chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let roots = roots(roots_file).map_err(|error| error.to_string())?;
    let provider = tls_provider();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|error| error.to_string())?;
    let (leaf, intermediates) = chain.split_first().ok_or("it is empty")?;
    verifier
        .verify_client_cert(leaf, intermediates, UnixTime::now())
        .map(drop)
        .map_err(|error| error.to_string())
}

/// Returns whether a file contains more than certificates, such as a key that must not be
/// overwritten.
fn holds_more(pem: &[u8]) -> bool {
    let text = String::from_utf8_lossy(pem);
    text.matches("-----BEGIN ").count() > text.matches(BEGIN).count()
}

/// Returns only the certificates of a PEM file, without any key.
pub(crate) fn certificates_alone(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem);
    let bodies = text
        .split(BEGIN)
        .skip(1)
        .filter_map(|behind| behind.split_once(END));
    bodies
        .map(|(body, _)| format!("{BEGIN}{body}{END}\n"))
        .collect::<String>()
        .into_bytes()
}

/// A client's TLS files, and the time of the next renewal check. Shared by clones of the client.
#[derive(Debug)]
pub(crate) struct RenewalSchedule {
    pub(crate) files: TlsFiles,
    since: Instant,
    /// In seconds.
    next: AtomicU64,
}

impl RenewalSchedule {
    pub(crate) fn from_files(files: &TlsFiles) -> Self {
        Self {
            files: files.clone(),
            since: Instant::now(),
            next: AtomicU64::new(0),
        }
    }

    /// Returns `true` to at most one caller an hour in the whole process.
    pub(crate) fn is_time(&self) -> bool {
        let now = self.since.elapsed().as_secs();
        let next = self.next.load(Ordering::Relaxed);
        let later = now.saturating_add(CHECK_INTERVAL.as_secs());
        if now < next
            || self
                .next
                .compare_exchange(next, later, Ordering::Relaxed, Ordering::Relaxed)
                .is_err()
        {
            return false;
        }
        let mut looked = LAST_CHECKED.lock().unwrap_or_else(PoisonError::into_inner);
        let is_time = looked
            .get(&self.files.certificate)
            .is_none_or(|at| at.elapsed() >= CHECK_INTERVAL);
        if is_time {
            looked.insert(self.files.certificate.clone(), Instant::now());
        }
        is_time
    }
}

/// Returns the cryptography for TLS.
#[expect(
    deprecated,
    reason = "it has no post-quantum key exchange: see docs/internals/decisions.md#tls-on-ring"
)]
#[doc(hidden)]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(from: i64, to: i64) -> OwnCertificate {
        let now = clock::since_epoch().as_secs().cast_signed();
        let (not_before_unix_s, not_after_unix_s) = (
            (now + from * 86_400).cast_unsigned(),
            (now + to * 86_400).cast_unsigned(),
        );
        OwnCertificate {
            not_before_unix_s,
            not_after_unix_s,
            key: [0; 32],
            names: BTreeSet::new(),
        }
    }

    #[test]
    fn renewal_is_due_in_last_month_or_third() {
        for (from, to, is_due) in [
            (-10, 80, false),
            (-61, 29, true),
            (-100, 265, false),
            (-265, 100, true),
            (-90, -1, true),
        ] {
            assert_eq!(lasting(from, to).is_due(), is_due, "{from} {to}");
        }
    }

    #[test]
    fn key_in_certificate_file_is_found_and_removed() {
        let (certificate, key) = (
            format!("{BEGIN}\nAAAA\n{END}\n"),
            "-----BEGIN PRIVATE KEY-----\nBBBB\n-----END PRIVATE KEY-----\n",
        );
        let both = format!("{certificate}{key}{certificate}");
        assert!(holds_more(both.as_bytes()) && !holds_more(certificate.as_bytes()));
        assert_eq!(
            certificates_alone(both.as_bytes()),
            certificate.repeat(2).into_bytes()
        );
    }
}
