use std::collections::BTreeSet;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use proofline_proto::v1::Certificate;
use ring::digest::{SHA256, digest};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use crate::net::tls::SpiffeId;

/// Length of the hash that identifies a key.
pub(crate) const KEY_HASH_BYTES: usize = 32;
/// Longest chain, as PEM.
const BYTES_MAX: usize = 16 << 10;
/// Characters in a line of PEM.
const LINE: usize = 64;

/// Why bytes are not a storable certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ChainError {
    #[error("it is longer than {BYTES_MAX} bytes")]
    TooLong,
    #[error("it has no PEM certificate")]
    Unreadable,
    #[error("it names no SPIFFE id, or more than one URI")]
    Nameless,
}

/// A certificate, and the intermediates up to its root.
#[derive(Clone, Debug)]
pub(super) struct CertificateChain {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) leaf: LeafCertificate,
}

/// The parsed fields of a leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LeafCertificate {
    /// SHA-256 of its key, the whole `SubjectPublicKeyInfo`.
    pub(super) key: [u8; KEY_HASH_BYTES],
    /// Every name of its holder, with its kind.
    pub(super) names: BTreeSet<String>,
    pub(super) identity: Option<SpiffeId>,
    /// Last second of validity.
    pub(super) not_after: u64,
}

impl CertificateChain {
    pub(super) fn parse(pem: &[u8]) -> Result<Self, ChainError> {
        if pem.len() > BYTES_MAX {
            return Err(ChainError::TooLong);
        }
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|_| ChainError::Unreadable)?;
        Ok(Self {
            leaf: LeafCertificate::from_chain(&certificates)?,
            certificates,
        })
    }

    /// Re-encodes the certificates, which drops anything else in the input, such as a private key.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut pem = String::new();
        for certificate in &self.certificates {
            pem.push_str("-----BEGIN CERTIFICATE-----\n");
            for (position, character) in BASE64_STANDARD.encode(certificate).chars().enumerate() {
                if position > 0 && position % LINE == 0 {
                    pem.push('\n');
                }
                pem.push(character);
            }
            pem.push_str("\n-----END CERTIFICATE-----\n");
        }
        pem.into_bytes()
    }
}

impl LeafCertificate {
    /// Reads the first certificate of a chain. Its signature is checked elsewhere.
    pub(super) fn from_chain(chain: &[CertificateDer<'_>]) -> Result<Self, ChainError> {
        let first = chain.first().ok_or(ChainError::Unreadable)?;
        let (_, parsed) = X509Certificate::from_der(first).map_err(|_| ChainError::Unreadable)?;
        let names = parsed
            .subject_alternative_name()
            .map_err(|_| ChainError::Unreadable)?;
        let names = names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .map(ToString::to_string)
            .collect();
        let mut key = [0; KEY_HASH_BYTES];
        key.copy_from_slice(digest(&SHA256, parsed.public_key().raw).as_ref());
        let not_after = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or_default();
        Ok(Self {
            key,
            names,
            identity: SpiffeId::from_certificate(first).ok(),
            not_after,
        })
    }

    /// Returns the display name of its holder.
    pub(super) fn title(&self) -> String {
        let first = || self.names.first().cloned().unwrap_or_default();
        self.identity
            .as_ref()
            .map_or_else(first, ToString::to_string)
    }
}

impl From<CertificateChain> for Certificate {
    fn from(chain: CertificateChain) -> Self {
        Self {
            public_key_sha256: chain.leaf.key.to_vec(),
            pem: chain.encode(),
            spiffe_id: chain.leaf.title(),
            not_after_unix_s: chain.leaf.not_after,
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, SanType};

    use super::*;

    fn certificate(key: &KeyPair, uri: &str) -> String {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params
            .subject_alt_names
            .push(SanType::URI(uri.try_into().unwrap()));
        params.self_signed(key).unwrap().pem()
    }

    #[test]
    fn chain_round_trips_without_other_content() {
        let key = KeyPair::generate().unwrap();
        let pem = certificate(&key, "spiffe://example.org/a");
        let chain =
            CertificateChain::parse(format!("{}{pem}{pem}", key.serialize_pem()).as_bytes())
                .unwrap();
        let written = String::from_utf8(chain.encode()).unwrap();
        assert_eq!(
            (chain.certificates.len(), written.replace('\r', "")),
            (2, format!("{pem}{pem}").replace('\r', ""))
        );
        assert_eq!(chain.leaf.title(), "spiffe://example.org/a");
        assert_eq!(chain.leaf.names.len(), 2, "{:?}", chain.leaf.names);
    }

    #[test]
    fn non_certificate_is_refused() {
        let key = KeyPair::generate().unwrap().serialize_pem();
        for wrong in [
            "",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            "-----BEGIN CERTIFICATE-----\n",
            &key,
        ] {
            assert_eq!(
                CertificateChain::parse(wrong.as_bytes()).unwrap_err(),
                ChainError::Unreadable,
                "{wrong}"
            );
        }
        assert_eq!(
            CertificateChain::parse(&[b'\n'; BYTES_MAX + 1]).unwrap_err(),
            ChainError::TooLong
        );
    }
}
