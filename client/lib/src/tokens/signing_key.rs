//! The private key that signs access tokens.

use std::path::{Path, PathBuf};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_proto::v1::{self, TokenAlgorithm};
use ring::{
    rand::SystemRandom,
    rsa::PublicKeyComponents,
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair,
    },
};
use serde::Serialize;
use serde_json::json;
use thiserror::Error;
use zeroize::Zeroizing;

use super::key_set::{RSA_EXPONENT, token_key};
use crate::admin::key::{KeyFileError, generate_rsa_key, read_pem, write_pem};

/// A token key that cannot be made, read or used.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TokenKeyError {
    /// Its file cannot be read or written.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// The file has another kind of key, or none.
    #[error(
        "{0} is not a token key: `proofline access token-key generate` makes one (PKCS#8 PEM \
         without a passphrase, of P-256 or RSA)"
    )]
    Form(PathBuf),
    /// The system's random number generator failed.
    #[error("the system has no random numbers")]
    NoRandomness,
}

/// A key for ES256 or RS256.
#[derive(Debug)]
pub struct TokenSigningKey {
    pair: KeyPair,
    public: v1::TokenKey,
}

#[derive(Debug)]
enum KeyPair {
    Ecdsa(Box<EcdsaKeyPair>),
    Rsa(Box<RsaKeyPair>),
}

impl TokenSigningKey {
    /// Writes a new key into a new file of mode 600.
    ///
    /// # Errors
    /// [`TokenKeyError`]; a file that exists is never overwritten.
    pub fn generate(path: &Path, algorithm: TokenAlgorithm) -> Result<Self, TokenKeyError> {
        let pem = match algorithm {
            TokenAlgorithm::Rs256 => generate_rsa_key()?,
            TokenAlgorithm::Es256 | TokenAlgorithm::Unspecified => {
                generate_ecdsa_key().ok_or(TokenKeyError::NoRandomness)?
            }
        };

        write_pem(path, &pem)?;
        Self::read(path)
    }

    /// Reads a key.
    ///
    /// # Errors
    /// [`TokenKeyError`], also when others may read the file.
    pub fn read(path: &Path) -> Result<Self, TokenKeyError> {
        Self::parse(&read_pem(path)?).ok_or_else(|| TokenKeyError::Form(path.to_owned()))
    }

    fn parse(pem: &str) -> Option<Self> {
        let (_, der) = pkcs8::SecretDocument::from_pem(pem.trim()).ok()?;
        let der = der.as_bytes();

        let curve = &ECDSA_P256_SHA256_FIXED_SIGNING;
        if let Ok(pair) = EcdsaKeyPair::from_pkcs8(curve, der, &SystemRandom::new()) {
            return Some(Self {
                public: token_key(TokenAlgorithm::Es256, pair.public_key().as_ref().to_vec()),
                pair: KeyPair::Ecdsa(Box::new(pair)),
            });
        }

        let pair = RsaKeyPair::from_pkcs8(der).ok()?;
        let PublicKeyComponents::<Vec<u8>> { n, e } = pair.public().into();
        (e == RSA_EXPONENT).then(|| Self {
            public: token_key(TokenAlgorithm::Rs256, n),
            pair: KeyPair::Rsa(Box::new(pair)),
        })
    }

    /// Returns the public half.
    pub fn public(&self) -> &v1::TokenKey {
        &self.public
    }

    /// Signs claims as an access token (RFC 9068).
    pub fn sign(&self, claims: &impl Serialize) -> Result<String, TokenKeyError> {
        self.sign_as("at+jwt", claims)
    }

    /// Like [`Self::sign`], with another `typ` in the header.
    pub fn sign_as(
        &self,
        token_type: &str,
        claims: &impl Serialize,
    ) -> Result<String, TokenKeyError> {
        let header = json!({
            "typ": token_type,
            "alg": self.public.algorithm().label(),
            "kid": self.public.key_id,
        });
        let parts =
            [header, json!(claims)].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = parts.join(".");

        let random = SystemRandom::new();
        let signature = match &self.pair {
            KeyPair::Ecdsa(pair) => {
                let signed = pair.sign(&random, message.as_bytes());
                signed.map(|signature| signature.as_ref().to_vec())
            }
            KeyPair::Rsa(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                let signed = pair.sign(
                    &RSA_PKCS1_SHA256,
                    &random,
                    message.as_bytes(),
                    &mut signature,
                );
                signed.map(|()| signature)
            }
        };

        let signature = signature.map_err(|_| TokenKeyError::NoRandomness)?;
        Ok(format!(
            "{message}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(signature)
        ))
    }
}

fn generate_ecdsa_key() -> Option<Zeroizing<String>> {
    let random = SystemRandom::new();
    let der = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).ok()?;

    let document = pkcs8::SecretDocument::try_from(der.as_ref()).ok()?;
    document.to_pem("PRIVATE KEY", pkcs8::LineEnding::LF).ok()
}
