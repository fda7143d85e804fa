//! A tenant's public token keys: as the ledger has them, and as targets read them.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_proto::v1::{self, TokenAlgorithm, command::Action};
use proofline_verifier::{EntryIndex, Policy};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::connection::{client::Client, retry::CallError};

/// 65537.
pub(super) const RSA_EXPONENT: [u8; 3] = [1, 0, 1];
/// In SEC 1, an uncompressed point begins with this byte.
const UNCOMPRESSED: u8 = 4;
const COORDINATE_BYTES: usize = 32;

/// A node listed a token key whose registration cannot be proven.
#[derive(Debug, Error)]
#[error("the token key of entry {index} is not proven: {cause}")]
pub struct UnprovenTokenKey {
    index: u64,
    cause: String,
}

/// The keys that may sign a tenant's access tokens, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokenKeySet(pub Vec<v1::RegisterTokenKey>);

impl TokenKeySet {
    /// The path of the discovery document under the issuer.
    pub const DISCOVERY_PATH: &str = ".well-known/openid-configuration";
    /// The path of the JWK set under the issuer.
    pub const KEYS_PATH: &str = "jwks.json";

    /// Returns `None` without keys.
    pub fn issuer(&self) -> Option<&str> {
        self.0.first().map(|key| key.issuer.as_str())
    }

    /// Returns the document of OpenID Connect Discovery, or `None` without keys. Nobody signs in at
    /// the issuer, so it has only the members that verifiers require.
    pub fn discovery(&self) -> Option<Value> {
        let issuer = self.issuer()?;
        Some(json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}/{}", Self::KEYS_PATH),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256", "RS256"],
        }))
    }

    /// Returns the JWK set.
    pub fn jwks(&self) -> Value {
        let keys = self.0.iter().flat_map(|registration| &registration.key);
        json!({ "keys": keys.map(public_jwk).collect::<Vec<_>>() })
    }
}

impl Client {
    /// Lists a tenant's token keys, unverified. `collector_id` is the caller's, or empty for one
    /// that has a role.
    pub async fn token_keys(
        &self,
        tenant: &str,
        collector_id: &str,
    ) -> Result<Vec<v1::RegisteredTokenKey>, CallError> {
        let request = v1::ListTokenKeysRequest {
            tenant_id: tenant.to_owned(),
            collector_id: collector_id.to_owned(),
        };
        Ok(self.quiet().send(&request).await?.keys)
    }

    /// Proves that the log registers a listed key for a tenant. So a single node can keep a key in
    /// the set, but cannot add one.
    pub async fn prove_token_key(
        &self,
        policy: &Policy,
        tenant: &str,
        listed: v1::RegisteredTokenKey,
    ) -> Result<v1::RegisterTokenKey, UnprovenTokenKey> {
        let index = listed.index;
        let error = |cause: String| UnprovenTokenKey { index, cause };
        let proving = self.prove(policy, EntryIndex(index), listed.entry);
        let proven = proving.await.map_err(|cause| error(cause.to_string()))?;

        let command = match proven.entry.body {
            v1::entry_core::Body::Command(signed) => signed.decode_action().ok(),
            _ => None,
        };
        match command {
            Some(Action::RegisterTokenKey(key)) if key.tenant_id == tenant => Ok(key),
            _ => Err(error(
                "that entry registers no key of the tenant".to_owned(),
            )),
        }
    }

    /// Asks whether the token in an entry of a collector may be handed out again.
    pub async fn check_token(
        &self,
        collector_id: &str,
        index: u64,
    ) -> Result<v1::CheckTokenResponse, CallError> {
        let request = v1::CheckTokenRequest {
            collector_id: collector_id.to_owned(),
            index,
            ..Default::default()
        };
        self.send(&request).await
    }
}

/// Returns a public key as a JWK (RFC 7517).
pub fn public_jwk(key: &v1::TokenKey) -> Value {
    let mut jwk = required_members(key.algorithm(), &key.public_key);
    if let Some(members) = jwk.as_object_mut() {
        members.insert("kid".to_owned(), key.key_id.clone().into());
        members.insert("alg".to_owned(), key.algorithm().label().into());
        members.insert("use".to_owned(), "sig".into());
    }
    jwk
}

/// Reads the public JWK of a P-256 or RSA key. Its id becomes its thumbprint.
pub fn read_jwk(jwk: &Value) -> Option<v1::TokenKey> {
    let text = |name| jwk.get(name)?.as_str();
    let bytes = |name| BASE64_URL_SAFE_NO_PAD.decode(text(name)?).ok();

    match text("kty")? {
        "EC" if text("crv")? == "P-256" => {
            let point = [vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat();
            Some(token_key(TokenAlgorithm::Es256, point))
        }
        "RSA" if bytes("e")? == RSA_EXPONENT => Some(token_key(TokenAlgorithm::Rs256, bytes("n")?)),
        _ => None,
    }
}

/// Names a public key by its thumbprint (RFC 7638), in hexadecimal, which no command line takes for
/// an option.
pub(super) fn token_key(algorithm: TokenAlgorithm, public_key: Vec<u8>) -> v1::TokenKey {
    let thumbprint = Sha256::digest(required_members(algorithm, &public_key).to_string());
    v1::TokenKey {
        key_id: hex::encode(thumbprint),
        algorithm: algorithm.into(),
        public_key,
    }
}

/// The members are in alphabetical order, as a thumbprint needs them.
fn required_members(algorithm: TokenAlgorithm, public_key: &[u8]) -> Value {
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    if algorithm == TokenAlgorithm::Rs256 {
        return json!({ "e": encode(&RSA_EXPONENT), "kty": "RSA", "n": encode(public_key) });
    }

    let point = public_key.get(1..).unwrap_or_default();
    let (x, y) = point.split_at_checked(COORDINATE_BYTES).unwrap_or_default();
    json!({ "crv": "P-256", "kty": "EC", "x": encode(x), "y": encode(y) })
}
