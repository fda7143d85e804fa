//! The authorization code flow with PKCE, by which a server signs in the person at a browser.

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};

use crate::{
    claims::Claims,
    provider::{Client, secure_url},
    verifier::Verifier,
};

/// A server's registration at a provider.
pub struct CodeFlow {
    pub verifier: Verifier,
    pub client_id: String,
    pub client_secret: String,
    pub redirect_uri: String,
    /// Requested besides `openid`.
    pub scopes: Vec<String>,
}

/// The secrets that tie the provider's answer to the browser that asked.
pub struct Attempt {
    pub state: String,
    pub nonce: String,
    pub verifier: String,
}

impl CodeFlow {
    /// Returns the address at the provider to which the browser goes.
    ///
    /// # Errors
    /// The provider does not answer, or has no such flow.
    pub async fn begin(&self) -> Result<(String, Attempt)> {
        let endpoint = self
            .verifier
            .provider()
            .metadata()
            .await?
            .authorization_endpoint;
        let endpoint = endpoint.context("the identity provider has no authorization endpoint")?;
        let attempt = Attempt {
            state: random_text()?,
            nonce: random_text()?,
            verifier: random_text()?,
        };

        let others = self.scopes.iter().filter(|scope| *scope != "openid");
        let scope = others.fold("openid".to_owned(), |all, scope| format!("{all} {scope}"));
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&attempt.verifier));

        let mut address = secure_url(&endpoint)?;
        address.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("state", &attempt.state),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
            ("redirect_uri", &self.redirect_uri),
            ("scope", &scope),
            ("nonce", &attempt.nonce),
        ]);
        Ok((address.into(), attempt))
    }

    /// Redeems the code, and returns the claims of the verified ID token. Those of `needed` that it
    /// lacks come from the UserInfo endpoint.
    ///
    /// # Errors
    /// The provider refuses, or the token is not valid for this attempt.
    pub async fn finish(&self, code: &str, attempt: &Attempt, needed: &[&str]) -> Result<Claims> {
        let provider = self.verifier.provider();
        let client = Client::Confidential {
            id: &self.client_id,
            secret: &self.client_secret,
        };
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("code_verifier", &attempt.verifier),
            ("redirect_uri", &self.redirect_uri),
        ];
        let tokens = provider.tokens(client, &grant).await;
        let tokens = tokens.context("the identity provider did not accept the code")?;

        let id_token = tokens.id_token;
        let id_token = id_token.context("the identity provider sent no ID token")?;
        let mut claims = self
            .verifier
            .verify_id_token(&id_token, &self.client_id, &self.client_secret)
            .await?;
        ensure!(
            claims.text("nonce") == Some(&attempt.nonce),
            "the ID token is for another sign-in"
        );

        if let Some(access_token) = &tokens.access_token {
            provider
                .complete(&mut claims, needed.iter().copied(), access_token)
                .await?;
        }
        Ok(claims)
    }
}

fn random_text() -> Result<String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).context("the system has no random numbers")?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}
