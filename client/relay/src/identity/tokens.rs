//! Verifies tokens: an agent's workload identity, and a person's step-up sign-in. Tokens are never
//! stored.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use proofline_oidc::{Claims, TokenError, Verifier};
use proofline_proto::v1::{self, CredentialKind};
use proofline_util::clock;

use crate::{
    config::IdentityConfig,
    protocol::{
        request::Workload,
        response::{ApiError, ErrorCode},
    },
};

/// Verifies tokens against the configured issuers.
#[derive(Debug)]
pub(crate) struct TokenVerifier(Vec<Issuer>);

#[derive(Debug)]
struct Issuer {
    config: IdentityConfig,
    verifier: Verifier,
}

/// A sign-in that a person's token proves.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VerifiedSignIn {
    pub(crate) issuer: String,
    pub(crate) subject: String,
    pub(crate) event: v1::StepUpCleared,
}

impl TokenVerifier {
    pub(crate) fn new(configured: &[IdentityConfig]) -> Result<Self> {
        let issuer = |config: &IdentityConfig| {
            ensure!(
                !config.audience.is_empty(),
                "identity {:?}: add `audience`, the `aud` of its tokens",
                config.issuer
            );
            let verifier = Verifier::new(&config.issuer, config.keys.as_deref(), None);
            Ok(Issuer {
                config: config.clone(),
                verifier: verifier.with_context(|| format!("identity {:?}", config.issuer))?,
            })
        };
        configured
            .iter()
            .map(issuer)
            .collect::<Result<_>>()
            .map(Self)
    }

    pub(crate) async fn workload(&self, token: &str) -> Result<Workload, ApiError> {
        let (issuer, claims) = self.check(token, "workload_token").await?;
        let is_spiffe = issuer.verifier.is_spiffe();

        let kind = if is_spiffe {
            CredentialKind::WorkloadSvidJwt
        } else if claims.get("act").is_some() {
            CredentialKind::OauthDelegated
        } else {
            CredentialKind::OauthAccess
        };
        let thumbprint = claims
            .text("/cnf/x5t#S256")
            .and_then(|encoded| BASE64_URL_SAFE_NO_PAD.decode(encoded).ok())
            .filter(|digest| digest.len() == 32);

        // Entra ID has `uti` for `jti`, and some providers have `scp` for `scope`.
        let own_id = claims
            .text("jti")
            .or(claims.text("uti"))
            .filter(|_| !is_spiffe);
        let scopes = ["scope", "scp"].map(|name| claims.values(name).unwrap_or_default());
        let scopes = scopes
            .iter()
            .flatten()
            .flat_map(|text| text.split_whitespace());

        let subject = claims.text("sub").unwrap_or_default();
        let credential = v1::Credential {
            credential_id: own_id.unwrap_or(subject).to_owned(),
            kind: kind.into(),
            issuer: issuer.config.issuer.clone(),
            audience: issuer.config.audience.clone(),
            scopes: scopes.map(str::to_owned).collect(),
            not_before_unix_ns: claims.time("nbf").map_or(0, nanoseconds),
            not_after_unix_ns: claims.time("exp").map_or(0, nanoseconds),
            confirmation_sha256: thumbprint.unwrap_or_default(),
            ..Default::default()
        };
        Ok(Workload {
            credential,
            subject: subject.to_owned(),
        })
    }

    /// Returns who signed in, and when.
    pub(crate) async fn person(&self, token: &str) -> Result<VerifiedSignIn, ApiError> {
        let (issuer, claims) = self.check(token, "token").await?;

        let Some(at) = claims.time("auth_time") else {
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
            acr: claims.text("acr").unwrap_or_default().to_owned(),
            amr: claims.values("amr").unwrap_or_default(),
            authenticated_unix_ns: nanoseconds(at),
        };
        let subject = claims.subject(issuer.config.subject_claim.as_deref().unwrap_or("sub"));
        Ok(VerifiedSignIn {
            issuer: issuer.config.issuer.clone(),
            subject: subject.map_err(|error| ApiError::invalid("token", error.to_string()))?,
            event,
        })
    }

    /// Verifies a token's signature, issuer, audience and validity period. `field` names the
    /// request member in errors.
    async fn check(&self, token: &str, field: &str) -> Result<(&Issuer, Claims), ApiError> {
        let refused = |error: TokenError| match error {
            TokenError::Invalid(_) => ApiError::invalid(field, error.to_string()),
            TokenError::IssuerAway(why) => ApiError::new(ErrorCode::IssuerAway, why),
        };

        // These claims only select the issuer whose key must fit.
        let named = Claims::unverified(token).map_err(|why| refused(why.into()))?;
        let is_named = |issuer: &&Issuer| issuer.verifier.is_named_in(&named);
        let is_addressed = |issuer: &&Issuer| named.has_audience(&issuer.config.audience);
        let issuers = || self.0.iter().filter(is_named);
        let Some(issuer) = issuers().find(is_addressed).or_else(|| issuers().next()) else {
            let message = format!(
                "the configuration has no [[identity]] for the token issuer {:?}",
                named.text("iss").unwrap_or_default()
            );
            return Err(ApiError::invalid(field, message));
        };

        let claims = issuer.verifier.verify(token, &issuer.config.audience).await;
        Ok((issuer, claims.map_err(refused)?))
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
