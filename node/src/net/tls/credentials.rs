use std::{
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_http::tls::{Reloading, read_certificates, read_private_key};
use rustls::{
    CertificateError, ClientConfig, RootCertStore, ServerConfig,
    client::{Resumption, verify_server_cert_signed_by_trust_anchor},
    crypto::CryptoProvider,
    server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier},
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{SpiffeError, SpiffeId, renewal_grace::GraceVerifier, verifier::NodeVerifier};
use crate::time::TlsClock;

const ALPN: &[u8] = b"h2";

/// The paths of a listener's PEM certificate, key and roots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// This node's certificate, and the intermediates up to the root.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The roots under which the other side's certificates must be.
    pub roots: PathBuf,
}

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertificateUsage {
    /// The side that accepts.
    Server,
    /// The side that connects.
    Client,
}

/// Why credentials cannot be used.
#[derive(Debug, Error)]
pub enum CredentialsError {
    /// A file cannot be read, or holds no PEM of the kind.
    #[error("cannot read {path}: {source}")]
    Pem {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: rustls_pki_types::pem::Error,
    },
    /// Certificate and key do not fit, or the TLS library refuses one of them.
    #[error("cannot use {path}: {source}")]
    Refused {
        /// The certificate.
        path: PathBuf,
        /// The TLS library's error.
        source: rustls::Error,
    },
    /// The roots cannot be used to check callers.
    #[error("cannot use the roots in {path}: {source}")]
    Roots {
        /// The roots.
        path: PathBuf,
        /// The TLS library's error.
        source: VerifierBuilderError,
    },
    /// Nodes need a certificate that names them.
    #[error("{path} has no node name: {source}")]
    Nameless {
        /// The certificate.
        path: PathBuf,
        /// Why.
        source: SpiffeError,
    },
}

/// A certificate, its key and the roots for the other side, reloaded when their files change. TLS
/// 1.3 only.
#[derive(Debug)]
pub struct Credentials {
    files: TlsFiles,
    provider: Arc<CryptoProvider>,
    loaded: Reloading<LoadedCredentials>,
}

#[derive(Debug)]
struct LoadedCredentials {
    chain: Vec<CertificateDer<'static>>,
    /// The seconds in which each certificate of the chain is valid; `None` if it is unreadable.
    validity: Vec<Option<RangeInclusive<i64>>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
    server: Arc<ServerConfig>,
    renewing_server: Arc<ServerConfig>,
    open_server: Arc<ServerConfig>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// [`CredentialsError`] when a file is missing or does not fit the others.
    pub fn open(files: TlsFiles) -> Result<Self, CredentialsError> {
        let provider = proofline_http::tls::provider();
        let paths = [&*files.certificate, &files.key, &files.roots];
        let loaded = Reloading::open(&paths, || LoadedCredentials::read(&files, &provider))?;
        Ok(Self {
            files,
            provider,
            loaded,
        })
    }

    /// Returns the SPIFFE id of the own certificate.
    ///
    /// # Errors
    /// [`CredentialsError::Nameless`] when it carries none.
    pub fn identity(&self) -> Result<SpiffeId, CredentialsError> {
        let loaded = self.current();
        let id = loaded
            .chain
            .first()
            .map_or(Err(SpiffeError::Unparsable), SpiffeId::from_certificate);
        id.map_err(|source| CredentialsError::Nameless {
            path: self.files.certificate.clone(),
            source,
        })
    }

    /// Returns the files' paths.
    pub(crate) fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// Returns the own certificate and its intermediates, as the next connection shows them.
    pub(crate) fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.current().chain.clone()
    }

    /// Says what is wrong with the dates of the own chain. Cheap while nothing is.
    pub(crate) fn validity_problem(&self) -> Option<&'static str> {
        let loaded = self.current();
        let now = TlsClock::now().as_secs().cast_signed();
        let (leaf, intermediates) = loaded.validity.split_first()?;
        match leaf {
            None => return Some("has no readable dates"),
            Some(period) if now > *period.end() => return Some("has expired"),
            Some(period) if now < *period.start() => return Some("is not valid yet"),
            Some(_) => (),
        }

        // A chain may carry an old intermediate that no path needs.
        let are_valid = intermediates
            .iter()
            .all(|period| period.as_ref().is_some_and(|period| period.contains(&now)));
        (!are_valid && self.check(&loaded.chain, CertificateUsage::Server).is_err())
            .then_some("has an intermediate that is not valid now")
    }

    /// Checks that a chain leads to the roots, is currently valid, and is allowed for this usage.
    pub(crate) fn check(
        &self,
        chain: &[CertificateDer<'_>],
        shown_by: CertificateUsage,
    ) -> Result<(), rustls::Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(CertificateError::BadEncoding)?;
        let roots = Arc::clone(&self.current().roots);
        let now = TlsClock::now();

        match shown_by {
            CertificateUsage::Server => {
                let algorithms = self.provider.signature_verification_algorithms.all;
                verify_server_cert_signed_by_trust_anchor(
                    &ParsedCertificate::try_from(leaf)?,
                    &roots,
                    intermediates,
                    now,
                    algorithms,
                )
            }
            CertificateUsage::Client => {
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&self.provider))
                        .build();
                let verifier =
                    verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
                verifier
                    .verify_client_cert(leaf, intermediates, now)
                    .map(drop)
            }
        }
    }

    /// Returns the server configuration for the next connection. A client certificate under the
    /// roots is required.
    pub(super) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// Like [`Self::server`], but the certificate may have expired recently.
    pub(super) fn renewing_server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().renewing_server)
    }

    /// Returns the server configuration with optional client authentication. A certificate, if
    /// presented, must be under the roots.
    pub(super) fn open_server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().open_server)
    }

    /// Returns what the next connection to the node `expected` needs.
    pub(super) fn client(&self, expected: SpiffeId) -> Result<ClientConfig, rustls::Error> {
        let loaded = self.current();
        let algorithms = self.provider.signature_verification_algorithms;
        let verifier = NodeVerifier::new(Arc::clone(&loaded.roots), expected, algorithms);
        let mut config =
            ClientConfig::builder_with_details(Arc::clone(&self.provider), Arc::new(TlsClock))
                .with_protocol_versions(&[&TLS13])?
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(verifier))
                .with_client_auth_cert(loaded.chain.clone(), loaded.key.clone_key())?;
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(config)
    }

    fn current(&self) -> Arc<LoadedCredentials> {
        let load = || {
            let certificate = self.files.certificate.display();
            LoadedCredentials::read(&self.files, &self.provider)
                .inspect(|_| tracing::info!(%certificate, "using the new certificate files"))
        };
        self.loaded.current(load, |error| {
            tracing::warn!(%error, "cannot use the new certificate files: keeping the old certificates");
        })
    }
}

impl LoadedCredentials {
    fn read(files: &TlsFiles, provider: &Arc<CryptoProvider>) -> Result<Self, CredentialsError> {
        let chain = certificates(&files.certificate)?;
        let key = read_private_key(&files.key).map_err(|source| CredentialsError::Pem {
            path: files.key.clone(),
            source,
        })?;
        let roots = Arc::new(roots(&files.roots)?);

        let verifier = || {
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider))
        };
        let refused = |source| CredentialsError::Roots {
            path: files.roots.clone(),
            source,
        };
        let named = verifier().build().map_err(refused)?;
        let anybody = verifier()
            .allow_unauthenticated()
            .build()
            .map_err(refused)?;

        let server = |callers, protocols: &[&[u8]]| {
            let server =
                ServerConfig::builder_with_details(Arc::clone(provider), Arc::new(TlsClock))
                    .with_protocol_versions(&[&TLS13])
                    .and_then(|builder| {
                        builder
                            .with_client_cert_verifier(callers)
                            .with_single_cert(chain.clone(), key.clone_key())
                    });
            let mut server = server.map_err(|source| CredentialsError::Refused {
                path: files.certificate.clone(),
                source,
            })?;
            // A resumed session would not show its certificate again, and outlive it.
            server.send_tls13_tickets = 0;
            server.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            Ok::<_, CredentialsError>(Arc::new(server))
        };

        let renewing = Arc::new(GraceVerifier(Arc::clone(&named)));
        let named = server(named, &[ALPN])?;
        let renewing_server = server(renewing, &[ALPN])?;
        let anybody = server(anybody, &[ALPN, b"http/1.1"])?;
        Ok(Self {
            validity: chain.iter().map(validity).collect(),
            chain,
            key,
            roots,
            server: named,
            renewing_server,
            open_server: anybody,
        })
    }
}

impl TlsFiles {
    pub(crate) fn root_digests(&self) -> Result<Vec<Vec<u8>>, CredentialsError> {
        Ok(certificates(&self.roots)?
            .iter()
            .map(|root| blake3::hash(root).as_bytes().to_vec())
            .collect())
    }
}

/// Reads the certificates of a PEM file.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    read_certificates(path).map_err(|source| CredentialsError::Pem {
        path: path.to_owned(),
        source,
    })
}

fn validity(certificate: &CertificateDer<'_>) -> Option<RangeInclusive<i64>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let period = parsed.validity();
    Some(period.not_before.timestamp()..=period.not_after.timestamp())
}

fn roots(path: &Path) -> Result<RootCertStore, CredentialsError> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(path)? {
        store
            .add(certificate)
            .map_err(|source| CredentialsError::Refused {
                path: path.to_owned(),
                source,
            })?;
    }
    Ok(store)
}
