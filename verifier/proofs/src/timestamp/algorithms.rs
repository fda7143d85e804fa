//! The signature algorithms of timestamps and their certificates. They are written in Rust alone,
//! so that the verifier also builds for browsers.

use cms::cert::x509::spki::AlgorithmIdentifierOwned;
use der::asn1::{Any, ObjectIdentifier};
use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use rsa::{pkcs1::DecodeRsaPublicKey as _, traits::PublicKeyParts as _};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use super::TimestampError;

const RSA_BYTES_MIN: usize = 2_048 / 8;

pub(super) static ALGORITHMS: [Algorithm; 12] = [
    Algorithm(Scheme::RsaPkcs1, Hash::Sha256),
    Algorithm(Scheme::RsaPkcs1, Hash::Sha384),
    Algorithm(Scheme::RsaPkcs1, Hash::Sha512),
    Algorithm(Scheme::RsaPss, Hash::Sha256),
    Algorithm(Scheme::RsaPss, Hash::Sha384),
    Algorithm(Scheme::RsaPss, Hash::Sha512),
    Algorithm(Scheme::P256, Hash::Sha256),
    Algorithm(Scheme::P256, Hash::Sha384),
    Algorithm(Scheme::P256, Hash::Sha512),
    Algorithm(Scheme::P384, Hash::Sha256),
    Algorithm(Scheme::P384, Hash::Sha384),
    Algorithm(Scheme::P384, Hash::Sha512),
];

#[derive(Debug)]
pub(super) struct Algorithm(Scheme, Hash);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    RsaPkcs1,
    RsaPss,
    P256,
    P384,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// Returns the algorithms that a signer may mean: its identifier does not name a curve.
pub(super) fn signer_algorithms(
    signature: &AlgorithmIdentifierOwned,
    hash: Hash,
) -> Result<Vec<&'static dyn SignatureVerificationAlgorithm>, TimestampError> {
    let schemes: &[Scheme] = match signature.oid.arcs().collect::<Vec<_>>()[..] {
        [1, 2, 840, 113_549, 1, 1, 1 | 11..=13] => &[Scheme::RsaPkcs1],
        [1, 2, 840, 113_549, 1, 1, 10] => &[Scheme::RsaPss],
        [1, 2, 840, 10_045, 2, 1] | [1, 2, 840, 10_045, 4, 3, 2..=4] => {
            &[Scheme::P256, Scheme::P384]
        }
        _ => return Err(TimestampError::Algorithm(signature.oid.to_string())),
    };

    let meant = ALGORITHMS
        .iter()
        .filter(|known| schemes.contains(&known.0) && known.1 == hash);
    Ok(meant.map(|known| known as _).collect())
}

impl Hash {
    pub(super) fn from_identifier(
        identifier: &AlgorithmIdentifierOwned,
    ) -> Result<Self, TimestampError> {
        [Self::Sha256, Self::Sha384, Self::Sha512]
            .into_iter()
            .find(|hash| hash.identifier().oid == identifier.oid)
            .ok_or_else(|| TimestampError::Algorithm(identifier.oid.to_string()))
    }

    pub(super) fn identifier(self) -> AlgorithmIdentifierOwned {
        let oid = match self {
            Self::Sha256 => "2.16.840.1.101.3.4.2.1",
            Self::Sha384 => "2.16.840.1.101.3.4.2.2",
            Self::Sha512 => "2.16.840.1.101.3.4.2.3",
        };
        AlgorithmIdentifierOwned {
            oid: ObjectIdentifier::new_unwrap(oid),
            parameters: Some(Any::null()),
        }
    }

    pub(super) fn digest(self, data: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(data).to_vec(),
            Self::Sha384 => Sha384::digest(data).to_vec(),
            Self::Sha512 => Sha512::digest(data).to_vec(),
        }
    }
}

impl Algorithm {
    fn verify(&self, key: &[u8], digest: &[u8], signature: &[u8]) -> Option<()> {
        let rsa = || {
            let key = rsa::PublicKey::from_pkcs1_der(key).ok();
            key.filter(|key| key.size() >= RSA_BYTES_MIN)
        };

        match (self.0, self.1) {
            (Scheme::RsaPkcs1, Hash::Sha256) => rsa()?
                .pkcs1v15_verify_prehash::<Sha256>(digest, signature)
                .ok(),
            (Scheme::RsaPkcs1, Hash::Sha384) => rsa()?
                .pkcs1v15_verify_prehash::<Sha384>(digest, signature)
                .ok(),
            (Scheme::RsaPkcs1, Hash::Sha512) => rsa()?
                .pkcs1v15_verify_prehash::<Sha512>(digest, signature)
                .ok(),
            (Scheme::RsaPss, Hash::Sha256) => {
                rsa()?.pss_verify_prehash::<Sha256>(digest, signature).ok()
            }
            (Scheme::RsaPss, Hash::Sha384) => {
                rsa()?.pss_verify_prehash::<Sha384>(digest, signature).ok()
            }
            (Scheme::RsaPss, Hash::Sha512) => {
                rsa()?.pss_verify_prehash::<Sha512>(digest, signature).ok()
            }
            (Scheme::P256, _) => {
                let signature = p256::ecdsa::Signature::from_der(signature).ok()?;
                let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(key).ok()?;
                key.verify_prehash(digest, &signature).ok()
            }
            (Scheme::P384, _) => {
                let signature = p384::ecdsa::Signature::from_der(signature).ok()?;
                let key = p384::ecdsa::VerifyingKey::from_sec1_bytes(key).ok()?;
                key.verify_prehash(digest, &signature).ok()
            }
        }
    }
}

impl SignatureVerificationAlgorithm for Algorithm {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.verify(public_key, &self.1.digest(message), signature)
            .ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Scheme::RsaPkcs1 | Scheme::RsaPss => alg_id::RSA_ENCRYPTION,
            Scheme::P256 => alg_id::ECDSA_P256,
            Scheme::P384 => alg_id::ECDSA_P384,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match (self.0, self.1) {
            (Scheme::RsaPkcs1, Hash::Sha256) => alg_id::RSA_PKCS1_SHA256,
            (Scheme::RsaPkcs1, Hash::Sha384) => alg_id::RSA_PKCS1_SHA384,
            (Scheme::RsaPkcs1, Hash::Sha512) => alg_id::RSA_PKCS1_SHA512,
            (Scheme::RsaPss, Hash::Sha256) => alg_id::RSA_PSS_SHA256,
            (Scheme::RsaPss, Hash::Sha384) => alg_id::RSA_PSS_SHA384,
            (Scheme::RsaPss, Hash::Sha512) => alg_id::RSA_PSS_SHA512,
            (Scheme::P256 | Scheme::P384, Hash::Sha256) => alg_id::ECDSA_SHA256,
            (Scheme::P256 | Scheme::P384, Hash::Sha384) => alg_id::ECDSA_SHA384,
            (Scheme::P256 | Scheme::P384, Hash::Sha512) => alg_id::ECDSA_SHA512,
        }
    }
}
