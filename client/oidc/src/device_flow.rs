//! The device authorization grant (RFC 8628), by which a program without a browser signs a person
//! in, and the refresh of its tokens.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{
    claims::Claims,
    provider::{Client, GrantError, Provider, Tokens},
};

const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The scope that asks for a refresh token.
const OFFLINE_ACCESS: &str = "offline_access";
/// The default interval between two polls, and what `slow_down` adds to it.
const INTERVAL_S: u64 = 5;
const WAIT_MAX_S: u64 = 3_600;

/// A client that people's machines share. None of it is a secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeviceClient {
    pub issuer: String,
    pub client_id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
    /// The `aud` of the token that the relay wants.
    pub audience: String,
    /// Requested besides `openid` and `offline_access`.
    #[serde(default)]
    pub scopes: Vec<String>,
}

/// A sign-in that waits for the person.
#[derive(Deserialize)]
pub struct DeviceGrant {
    device_code: String,
    pub user_code: String,
    /// Google has the other name.
    #[serde(alias = "verification_url")]
    pub verification_uri: String,
    pub verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

impl DeviceClient {
    /// # Errors
    /// The provider has no device flow, or refuses this client.
    pub async fn begin(&self, provider: &Provider) -> Result<DeviceGrant> {
        let metadata = provider.metadata().await?;
        let endpoint = metadata
            .device_authorization_endpoint
            .context("the identity provider does not offer the device authorization grant")?;

        // Google refuses this scope, and gives a refresh token without it.
        let has_offline_access = metadata
            .scopes_supported
            .is_none_or(|scopes| scopes.iter().any(|scope| scope == OFFLINE_ACCESS));
        let mut scopes = vec!["openid"];
        scopes.extend(has_offline_access.then_some(OFFLINE_ACCESS));
        scopes.extend(self.scopes.iter().map(String::as_str));
        let scope = scopes.join(" ");

        // Without it, Auth0's access token is opaque. Other providers ignore it.
        let mut fields = vec![("scope", scope.as_str())];
        fields.extend((self.audience != self.client_id).then_some(("audience", &*self.audience)));
        Ok(provider.post(&endpoint, self.client(), &fields).await?)
    }

    /// Waits until the person has signed in.
    ///
    /// # Errors
    /// They refuse, or take too long.
    pub async fn finish(&self, provider: &Provider, grant: &DeviceGrant) -> Result<Tokens> {
        let deadline = Instant::now() + Duration::from_secs(grant.expires_in.min(WAIT_MAX_S));
        let mut interval_s = grant.interval.unwrap_or(INTERVAL_S).clamp(1, WAIT_MAX_S);
        let fields = [
            ("grant_type", GRANT_TYPE),
            ("device_code", grant.device_code.as_str()),
        ];

        let mut failure = anyhow!("nobody signed in before the code expired");
        while Instant::now() < deadline {
            sleep(Duration::from_secs(interval_s)).await;
            match provider.tokens(self.client(), &fields).await {
                Err(GrantError::Refused { code, .. }) if code == "authorization_pending" => {}
                Err(GrantError::Refused { code, .. }) if code == "slow_down" => {
                    interval_s += INTERVAL_S;
                }
                Err(GrantError::Unreachable(error)) => failure = error,
                ended => return Ok(ended?),
            }
        }
        Err(failure)
    }

    /// # Errors
    /// [`GrantError::Refused`] once the person is disabled or signed out.
    pub async fn refresh(&self, provider: &Provider, token: &str) -> Result<Tokens, GrantError> {
        let fields = [("grant_type", "refresh_token"), ("refresh_token", token)];
        provider.tokens(self.client(), &fields).await
    }

    /// Returns the token that is for the relay, and its claims: the access token, or else the ID
    /// token.
    ///
    /// # Errors
    /// Neither has the audience.
    pub fn token_for_relay<'t>(&self, tokens: &'t Tokens) -> Result<(&'t str, Claims)> {
        [&tokens.access_token, &tokens.id_token]
            .into_iter()
            .flatten()
            .filter_map(|token| Some((token.as_str(), Claims::unverified(token).ok()?)))
            .find(|(_, claims)| claims.has_audience(&self.audience))
            .with_context(|| {
                format!(
                    "the identity provider gave no token for the audience {:?}",
                    self.audience
                )
            })
    }

    fn client(&self) -> Client<'_> {
        Client::Public {
            id: &self.client_id,
            secret: self.client_secret.as_deref(),
        }
    }
}
