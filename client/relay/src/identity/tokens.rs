//! Verifies tokens: an agent's workload identity, and a person's step-up sign-in. Tokens are never
//! stored.

pub(super) mod keys;
mod signature;

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_proto::{
    clock,
    v1::{self, CredentialKind},
};
use serde::Deserialize;

use self::{keys::JwksCache, signature::SignedToken};
use crate::{config::IdentityConfig, protocol::response::ApiError};

const SPIFFE: &str = "spiffe://";
const CLOCK_SKEW_S: f64 = 60.0;

/// Verifies tokens against the configured issuers.
#[derive(Debug)]
pub(crate) struct TokenVerifier(Vec<Issuer>);

#[derive(Debug)]
struct Issuer {
    config: IdentityConfig,
    keys: Arc<JwksCache>,
}

/// A sign-in that a person's token proves.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VerifiedSignIn {
    pub(crate) issuer: String,
    pub(crate) subject: String,
    pub(crate) event: v1::StepUpCleared,
}

#[derive(Debug, Deserialize)]
struct Claims {
    #[serde(default)]
    iss: String,
    #[serde(default)]
    sub: String,
    #[serde(default)]
    aud: TextOrList,
    #[serde(default)]
    jti: String,
    /// What Microsoft Entra calls `jti`.
    #[serde(default)]
    uti: String,
    exp: Option<f64>,
    nbf: Option<f64>,
    auth_time: Option<f64>,
    #[serde(default)]
    acr: String,
    #[serde(default)]
    amr: Vec<String>,
    #[serde(default)]
    scope: TextOrList,
    /// What some providers call `scope`.
    #[serde(default)]
    scp: TextOrList,
    /// The delegation chain, present if the token was exchanged.
    act: Option<serde_json::Value>,
    cnf: Option<Confirmation>,
}

#[derive(Debug, Deserialize)]
struct Confirmation {
    #[serde(rename = "x5t#S256")]
    certificate: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum TextOrList {
    Apart(String),
    Listed(Vec<String>),
}

impl Default for TextOrList {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl TextOrList {
    /// A single text is one value here, with any blanks in it.
    fn has(&self, value: &str) -> bool {
        match self {
            Self::Apart(text) => text == value,
            Self::Listed(list) => list.iter().any(|listed| listed == value),
        }
    }

    fn list(self) -> Vec<String> {
        match self {
            Self::Apart(text) => text.split_whitespace().map(str::to_owned).collect(),
            Self::Listed(list) => list,
        }
    }
}

impl TokenVerifier {
    pub(crate) fn new(configured: &[IdentityConfig]) -> Result<Self> {
        let issuer = |config: &IdentityConfig| {
            ensure!(
                !config.audience.is_empty(),
                "identity {:?}: add `audience`, the `aud` of its tokens",
                config.issuer
            );
            Ok(Issuer {
                config: config.clone(),
                keys: JwksCache::new(config)?.into(),
            })
        };
        configured
            .iter()
            .map(issuer)
            .collect::<Result<_>>()
            .map(Self)
    }

    /// Returns the credential that a workload token shows.
    pub(crate) async fn workload(&self, token: &str) -> Result<v1::Credential, ApiError> {
        let (issuer, claims) = self.check(token, "workload_token").await?;

        let kind = if issuer.is_spiffe() {
            CredentialKind::WorkloadSvidJwt
        } else if claims.act.is_some() {
            CredentialKind::OauthDelegated
        } else {
            CredentialKind::OauthAccess
        };
        let thumbprint = claims
            .cnf
            .and_then(|confirmation| confirmation.certificate)
            .and_then(|encoded| BASE64_URL_SAFE_NO_PAD.decode(encoded).ok())
            .filter(|digest| digest.len() == 32);

        Ok(v1::Credential {
            credential_id: [claims.jti, claims.uti]
                .into_iter()
                .find(|id| !id.is_empty() && !issuer.is_spiffe())
                .unwrap_or(claims.sub),
            kind: kind.into(),
            issuer: issuer.config.issuer.clone(),
            audience: issuer.config.audience.clone(),
            scopes: [claims.scope.list(), claims.scp.list()].concat(),
            not_before_unix_ns: claims.nbf.map_or(0, nanoseconds),
            not_after_unix_ns: claims.exp.map_or(0, nanoseconds),
            confirmation_sha256: thumbprint.unwrap_or_default(),
            ..Default::default()
        })
    }

    /// Returns who signed in, and when.
    pub(crate) async fn person(&self, token: &str) -> Result<VerifiedSignIn, ApiError> {
        let (issuer, claims) = self.check(token, "token").await?;

        let Some(at) = claims.auth_time else {
            let message = "the token does not say when the person signed in: request one with \
                           `max_age=0`, which has `auth_time`";
            return Err(ApiError::invalid("token", message));
        };
        let age = now_s() - at;
        if age > Duration::from_secs(issuer.config.fresh_s).as_secs_f64() {
            let message = format!(
                "the person signed in {age:.0} seconds ago, and {} are allowed: sign in again",
                issuer.config.fresh_s
            );
            return Err(ApiError::invalid("token", message));
        }

        let event = v1::StepUpCleared {
            acr: claims.acr,
            amr: claims.amr,
            authenticated_unix_ns: nanoseconds(at),
        };
        Ok(VerifiedSignIn {
            issuer: issuer.config.issuer.clone(),
            subject: claims.sub,
            event,
        })
    }

    /// Verifies a token's signature, issuer, audience and validity period. `field` names the
    /// request member in errors.
    async fn check(&self, token: &str, field: &str) -> Result<(&Issuer, Claims), ApiError> {
        let refused =
            |why: &str| ApiError::invalid(field, format!("the token is not valid: {why}"));
        let token = SignedToken::parse(token).map_err(|why| refused(&why))?;
        let claims: Claims = token.claims().map_err(|why| refused(&why))?;

        // The claims are not verified yet: they only select the issuer whose key must fit.
        let Some(issuer) = self.0.iter().find(|issuer| issuer.has_issued(&claims)) else {
            let message = format!(
                "the configuration has no [[identity]] for the token issuer {:?}",
                claims.iss
            );
            return Err(ApiError::invalid(field, message));
        };
        let key = issuer.keys.find(token.key_id(), field).await?;
        token.verify(&key).map_err(|why| refused(&why))?;

        if !claims.aud.has(&issuer.config.audience) {
            return Err(refused("it is for another audience"));
        }
        if claims.sub.is_empty() {
            return Err(refused("it has no `sub`"));
        }

        if claims
            .nbf
            .is_some_and(|not_before| not_before > now_s() + CLOCK_SKEW_S)
        {
            return Err(refused("its time has not begun"));
        }
        match claims.exp {
            Some(expiry) if expiry >= now_s() - CLOCK_SKEW_S => Ok((issuer, claims)),
            Some(_) => Err(refused("it has expired")),
            None => Err(refused("it has no `exp`")),
        }
    }
}

impl Issuer {
    fn is_spiffe(&self) -> bool {
        self.config.issuer.starts_with(SPIFFE)
    }

    /// SPIFFE tokens need no `iss`: the trust domain is in `sub`.
    fn has_issued(&self, claims: &Claims) -> bool {
        if !self.is_spiffe() {
            return claims.iss == self.config.issuer;
        }

        let trust_domain = self.config.issuer.trim_end_matches('/');
        claims
            .sub
            .strip_prefix(trust_domain)
            .is_some_and(|path| path.starts_with('/'))
    }
}

fn now_s() -> f64 {
    clock::since_epoch().as_secs_f64()
}

fn nanoseconds(seconds: f64) -> u64 {
    Duration::try_from_secs_f64(seconds)
        .ok()
        .and_then(|duration| u64::try_from(duration.as_nanos()).ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests;
