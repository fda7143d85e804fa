//! Verifies the tokens of one issuer: signature, audience and validity period.

mod keys;
mod signature;

use std::{path::Path, sync::Arc};

use anyhow::Result;
use proofline_util::clock;
use thiserror::Error;

use self::{keys::JwksCache, signature::SignedToken};
use crate::{
    claims::{Claims, EXPIRED},
    provider::Provider,
};

/// Begins an issuer that is a SPIFFE trust domain.
pub const SPIFFE: &str = "spiffe://";
/// Google's tokens may name their issuer without its scheme.
const GOOGLE: &str = "https://accounts.google.com";
/// Every access token of a relay has it. Such a token names a person, but an agent holds it.
const ENTRY_CLAIM: &str = "proofline_entry";
const CLOCK_SKEW_S: f64 = 60.0;

/// The keys of an issuer.
#[derive(Debug)]
pub struct Verifier {
    provider: Arc<Provider>,
    keys: Arc<JwksCache>,
}

/// Why a token is not accepted.
#[derive(Debug, Error)]
pub enum TokenError {
    #[error("the token is not valid: {0}")]
    Invalid(String),
    /// The issuer's keys cannot be read.
    #[error("{0}")]
    IssuerAway(String),
}

impl From<String> for TokenError {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}

impl Verifier {
    /// `keys` is a file or an address with a JWK set. Without it, discovery finds them.
    ///
    /// # Errors
    /// The keys could not be found, or not over TLS.
    pub fn new(issuer: &str, keys: Option<&str>, ca_file: Option<&Path>) -> Result<Self> {
        let provider = Arc::new(Provider::new(issuer, ca_file));
        Ok(Self {
            keys: JwksCache::new(Arc::clone(&provider), keys)?.into(),
            provider,
        })
    }

    pub fn provider(&self) -> &Provider {
        &self.provider
    }

    pub fn is_spiffe(&self) -> bool {
        self.provider.issuer().starts_with(SPIFFE)
    }

    /// Returns whether claims name this issuer. Those of SPIFFE have the trust domain in `sub`.
    pub fn is_named_in(&self, claims: &Claims) -> bool {
        let issuer = self.provider.issuer();
        if self.is_spiffe() {
            let subject = claims.text("sub").unwrap_or_default();
            let path = subject.strip_prefix(issuer.trim_end_matches('/'));
            return path.is_some_and(|path| path.starts_with('/'));
        }

        claims.text("iss").is_some_and(|named| {
            named == issuer || (issuer == GOOGLE && Some(named) == GOOGLE.strip_prefix("https://"))
        })
    }

    /// Verifies a token that somebody presents.
    pub async fn verify(&self, token: &str, audience: &str) -> Result<Claims, TokenError> {
        let signed = SignedToken::parse(token)?;
        signed.verify(&self.keys.find(signed.key_id()).await?)?;
        self.check_claims(token, audience)
    }

    /// Verifies an ID token that the provider itself has just sent.
    pub(crate) async fn verify_id_token(
        &self,
        token: &str,
        client_id: &str,
        client_secret: &str,
    ) -> Result<Claims, TokenError> {
        let signed = SignedToken::parse(token)?;
        if signed.has_shared_secret() {
            signed.verify_with_secret(client_secret)?;
        } else {
            // The provider may have changed its keys.
            self.keys.reload().await;
            signed.verify(&self.keys.find(signed.key_id()).await?)?;
        }

        let claims = self.check_claims(token, client_id)?;
        let is_shared = claims.values("aud").is_ok_and(|all| all.len() > 1);
        if is_shared && claims.text("azp") != Some(client_id) {
            return Err("it was issued to another client".to_owned().into());
        }
        Ok(claims)
    }

    fn check_claims(&self, token: &str, audience: &str) -> Result<Claims, TokenError> {
        let claims = Claims::unverified(token)?;
        let now_s = clock::since_epoch().as_secs_f64();
        let has_begun = claims.get("nbf").is_none()
            || claims
                .time("nbf")
                .is_some_and(|at| at <= now_s + CLOCK_SKEW_S);

        let fault = match claims.time("exp") {
            _ if claims.get(ENTRY_CLAIM).is_some() => {
                "it is an access token of Proofline, which signs nobody in"
            }
            _ if !self.is_named_in(&claims) => "it is of another issuer",
            _ if !claims.has_audience(audience) => "it is for another audience",
            _ if claims.text("sub").is_none() => "it has no `sub`",
            _ if !has_begun => "its time has not begun",
            None => "it has no `exp`",
            Some(expiry) if expiry < now_s - CLOCK_SKEW_S => EXPIRED,
            Some(_) => return Ok(claims),
        };
        Err(fault.to_owned().into())
    }
}
