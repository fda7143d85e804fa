//! Certificates that another certificate authority issues and renews. They stay in that authority's
//! files, and configurations only name them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::read_text;
use rustls::{
    RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    server::{ParsedCertificate, WebPkiClientVerifier},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _};
use serde::{Deserialize, Serialize};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer as _};

use crate::authority::CertificateUsage;

/// Where a holder's certificates are, on its own machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalTls {
    /// For connections between clients and nodes.
    pub client: TlsDirectory,
    /// For connections between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<TlsDirectory>,
}

impl ExternalTls {
    /// Checks that the files would work now for a holder that serves at `hosts`, and returns its
    /// SPIFFE id.
    ///
    /// # Errors
    /// When a file is missing, or a connection would refuse a certificate.
    pub fn verify(&self, hosts: &[String]) -> Result<String> {
        let usage = match (&self.peer, hosts) {
            (Some(_), _) => CertificateUsage::Server,
            (None, []) => CertificateUsage::Client,
            (None, _) => CertificateUsage::Both,
        };
        let client = self.client.verify(usage, hosts)?;

        let (directory, leaf) = match &self.peer {
            Some(peer) => (peer, peer.verify(CertificateUsage::Both, &[])?),
            None => (&self.client, client),
        };
        spiffe_id(&leaf).with_context(|| directory.certificate().display().to_string())
    }
}

/// A directory with the files of a Kubernetes TLS Secret, as cert-manager writes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsDirectory(PathBuf);

impl TlsDirectory {
    /// Makes the path absolute. Symbolic links stay, because a renewal points them elsewhere.
    ///
    /// # Errors
    /// When the path is empty, or the working directory is gone.
    pub fn new(path: &Path) -> Result<Self> {
        Ok(Self(std::path::absolute(path)?))
    }

    /// Returns the file of the certificate and its intermediates.
    pub fn certificate(&self) -> PathBuf {
        self.0.join("tls.crt")
    }

    /// Returns the file of the private key.
    pub fn key(&self) -> PathBuf {
        self.0.join("tls.key")
    }

    /// Returns the file of the roots.
    pub fn roots(&self) -> PathBuf {
        self.0.join("ca.crt")
    }

    /// Returns the leaf certificate.
    fn verify(&self, usage: CertificateUsage, hosts: &[String]) -> Result<CertificateDer<'static>> {
        let provider = proofline_client::tls_provider();
        let problem = |what: &str| format!("{} {what}", self.certificate().display());

        let chain = read_certificates(&self.certificate())?;
        let (leaf, intermediates) = chain.split_first().expect("an empty file was refused");
        let parsed = ParsedCertificate::try_from(leaf).with_context(|| problem("is malformed"))?;

        let key = PrivateKeyDer::from_pem_slice(read(&self.key())?.as_bytes())
            .with_context(|| format!("{} has no private key", self.key().display()))?;
        CertifiedKey::from_der(chain.clone(), key, &provider)
            .with_context(|| problem("does not fit tls.key"))?;

        let mut roots = RootCertStore::empty();
        for root in read_certificates(&self.roots())? {
            roots
                .add(root)
                .with_context(|| self.roots().display().to_string())?;
        }

        let now = UnixTime::now();
        if usage != CertificateUsage::Client {
            let algorithms = provider.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                algorithms,
            )
            .with_context(|| problem("is not valid for `server auth` under ca.crt"))?;
        }
        if usage != CertificateUsage::Server {
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()?
                .verify_client_cert(leaf, intermediates, now)
                .with_context(|| problem("is not valid for `client auth` under ca.crt"))?;
        }

        for host in hosts {
            verify_server_name(&parsed, &ServerName::try_from(host.as_str())?)
                .with_context(|| problem(&format!("does not name {host}")))?;
        }
        Ok(leaf.clone())
    }
}

fn read(path: &Path) -> Result<String> {
    read_text(path).with_context(|| format!("cannot read {}", path.display()))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(read(path)?.as_bytes())
        .collect::<Result<_, _>>()
        .with_context(|| path.display().to_string())?;
    ensure!(!found.is_empty(), "{} has no certificate", path.display());
    Ok(found)
}

fn spiffe_id(leaf: &CertificateDer<'_>) -> Result<String> {
    let (_, parsed) = X509Certificate::from_der(leaf)?;
    let uris: Vec<&str> = parsed
        .subject_alternative_name()?
        .iter()
        .flat_map(|names| &names.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        })
        .collect();

    let [uri] = uris[..] else {
        bail!(
            "it has {} URI names, and needs exactly one: its SPIFFE id",
            uris.len()
        );
    };
    Ok(uri.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use proofline_testing::assert_error;

    use super::*;
    use crate::authority::{Authority, IssuedCertificate, Validity};

    const ID: &str = "spiffe://corp.example/node/node-1";

    #[test]
    fn certificate_that_a_connection_would_refuse_is_refused() {
        let root = Authority::new("corp").unwrap();
        let verify = |issued: IssuedCertificate, host: &str| {
            let temporary = tempfile::tempdir().unwrap();
            let files = TlsDirectory::new(temporary.path()).unwrap();
            fs::write(files.certificate(), issued.certificate).unwrap();
            fs::write(files.key(), issued.key).unwrap();
            fs::write(files.roots(), root.pem()).unwrap();

            let tls = ExternalTls {
                client: files.clone(),
                peer: Some(files),
            };
            tls.verify(&[host.to_owned()])
        };
        let valid = || root.issue(ID, Validity::days(1)).unwrap();

        assert_eq!(verify(valid(), "localhost").unwrap(), ID);
        assert_error(
            verify(valid(), "other.example"),
            "does not name other.example",
        );

        let stranger = Authority::new("stranger").unwrap();
        for (issued, reason) in [
            (root.issue(ID, Validity::expired()).unwrap(), "expired"),
            (root.issue_without_client_use(ID).unwrap(), "client auth"),
            (
                stranger.issue(ID, Validity::days(1)).unwrap(),
                "UnknownIssuer",
            ),
            (
                IssuedCertificate {
                    key: valid().key,
                    ..valid()
                },
                "does not fit",
            ),
        ] {
            assert_error(verify(issued, "localhost"), reason);
        }
    }
}
