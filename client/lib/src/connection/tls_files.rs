//! Reads the certificates and the roots that a profile names.

use std::path::{Path, PathBuf};

use proofline_text::text_file::read_lines;
use rustls::RootCertStore;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use thiserror::Error;

/// An error loading the TLS files.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read, or has no PEM section of the expected kind.
    #[error("cannot read {path}: {source}")]
    Pem {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: rustls_pki_types::pem::Error,
    },
    /// The TLS library rejects a file's content.
    #[error("cannot use {path}: {source}")]
    Refused {
        /// The file.
        path: PathBuf,
        /// The library's error.
        source: rustls::Error,
    },
    /// An `https://` endpoint has no TLS files.
    #[error("endpoint {0} needs certificate files")]
    Missing(String),
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_lines(path)
        .map_err(rustls_pki_types::pem::Error::Io)
        .and_then(|pem| CertificateDer::pem_slice_iter(&pem).collect())
        .map_err(|source| TlsError::Pem {
            path: path.to_owned(),
            source,
        })
}

pub(crate) fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(path)? {
        store.add(certificate).map_err(|source| TlsError::Refused {
            path: path.to_owned(),
            source,
        })?;
    }
    Ok(store)
}
