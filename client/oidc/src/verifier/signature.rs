//! Splits a JSON Web Token, and checks its signature against a public key.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, Validation,
    jwk::{AlgorithmParameters, EllipticCurve, Jwk},
};
use p521::ecdsa::{Signature, VerifyingKey, signature::Verifier as _};
use serde::Deserialize;

use crate::claims::decode_part;

const ES512: &str = "ES512";
const P521_COORDINATE_BYTES: usize = 66;

pub(super) struct SignedToken<'a> {
    header: Header,
    /// The header and the claims, as they are signed.
    message: &'a str,
    signature: &'a str,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a verifier must understand (RFC 7515, section 4.1.11).
    #[serde(default)]
    crit: Vec<String>,
}

impl<'a> SignedToken<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, String> {
        let parts = token
            .rsplit_once('.')
            .and_then(|(message, signature)| Some((message, message.split_once('.')?, signature)));
        let (message, (header, _), signature) = parts.ok_or("it does not have three parts")?;
        Ok(Self {
            header: decode_part(header)?,
            message,
            signature,
        })
    }

    pub(super) fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    pub(super) fn has_shared_secret(&self) -> bool {
        self.header.alg.starts_with("HS")
    }

    pub(super) fn verify(&self, key: &Jwk) -> Result<(), String> {
        let is_signed = if self.header.alg == ES512 {
            self.verify_es512(key).is_some()
        } else {
            let key = DecodingKey::from_jwk(key).map_err(|error| error.to_string())?;
            if key.family() == AlgorithmFamily::Hmac {
                return Err("it is signed with a shared secret, which proves nothing".to_owned());
            }
            self.verify_other(&key)?
        };
        self.conclude(is_signed)
    }

    /// For an ID token that is signed with the client's own secret.
    pub(super) fn verify_with_secret(&self, secret: &str) -> Result<(), String> {
        let key = DecodingKey::from_secret(secret.as_bytes()).map_err(|error| error.to_string())?;
        self.conclude(self.verify_other(&key)?)
    }

    fn conclude(&self, is_signed: bool) -> Result<(), String> {
        match self.header.crit.first() {
            Some(extension) => Err(format!("it needs the extension {extension:?}")),
            None if is_signed => Ok(()),
            None => Err("its signature is wrong".to_owned()),
        }
    }

    fn verify_other(&self, key: &DecodingKey) -> Result<bool, String> {
        // The token chooses the algorithm, so it must be one for this kind of key.
        let algorithm = self
            .header
            .alg
            .parse::<Algorithm>()
            .ok()
            .filter(|algorithm| {
                Validation::new_for_family(key.family())
                    .algorithms
                    .contains(algorithm)
            });
        let algorithm =
            algorithm.ok_or_else(|| format!("its key does not sign with {:?}", self.header.alg))?;

        jsonwebtoken::crypto::verify(self.signature, self.message.as_bytes(), key, algorithm)
            .map_err(|error| error.to_string())
    }

    fn verify_es512(&self, key: &Jwk) -> Option<()> {
        let AlgorithmParameters::EllipticCurve(key) = &key.algorithm else {
            return None;
        };
        if key.curve != EllipticCurve::P521 {
            return None;
        }

        // Some issuers leave out leading zeros.
        let coordinate = |text: &str| {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
            let padding = vec![0; P521_COORDINATE_BYTES.checked_sub(bytes.len())?];
            Some([padding, bytes].concat())
        };

        // In SEC 1, an uncompressed point begins with the byte 4.
        let point = [vec![4], coordinate(&key.x)?, coordinate(&key.y)?].concat();
        let key = VerifyingKey::from_sec1_bytes(&point).ok()?;

        let signature = BASE64_URL_SAFE_NO_PAD.decode(self.signature).ok()?;
        let signature = Signature::from_slice(&signature).ok()?;
        key.verify(self.message.as_bytes(), &signature).ok()
    }
}
