//! The device authorization grant (RFC 8628), by which a program without a browser signs a person
//! in, and the refresh of its tokens.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{
    claims::Claims,
    provider::{Client, Provider, Tokens},
    response::GrantError,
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
                Err(GrantError::Throttled) => interval_s += INTERVAL_S,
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

    /// Returns the token that is for the relay: the access token, or else the ID token.
    ///
    /// # Errors
    /// Neither has the audience.
    pub fn token_for_relay<'t>(&self, tokens: &'t Tokens) -> Result<&'t str> {
        [&tokens.access_token, &tokens.id_token]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .find(|token| {
                Claims::unverified(token).is_ok_and(|claims| claims.has_audience(&self.audience))
            })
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

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::{Router, http::StatusCode, http::Uri};
    use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
    use serde_json::{Value, json};

    use super::*;

    fn token(audience: &str) -> String {
        let claims = json!({ "aud": audience }).to_string();
        format!("e30.{}.", BASE64_URL_SAFE_NO_PAD.encode(claims))
    }

    /// Serves these responses to the forms that are posted, and collects the forms.
    async fn provider(
        scopes: &[&str],
        responses: Vec<(u16, Value)>,
    ) -> (Provider, Arc<Mutex<Vec<String>>>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let metadata = json!({
            "issuer": issuer, "jwks_uri": "", "scopes_supported": scopes,
            "device_authorization_endpoint": format!("{issuer}/device"), "token_endpoint": format!("{issuer}/token"),
        });

        let forms = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&forms);
        let respond = async move |uri: Uri, form: String| {
            if uri.path().starts_with("/.well-known") {
                return (StatusCode::OK, metadata.to_string());
            }
            let mut seen = seen.lock().unwrap();
            let (status, body) = responses.get(seen.len()).unwrap();
            seen.push(form);
            (StatusCode::from_u16(*status).unwrap(), body.to_string())
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().fallback(respond)).await });
        (Provider::new(&issuer, None), forms)
    }

    fn client(provider: &Provider, audience: &str) -> DeviceClient {
        DeviceClient {
            issuer: provider.issuer().to_owned(),
            client_id: "laptops".to_owned(),
            client_secret: Some("shared".to_owned()),
            audience: audience.to_owned(),
            scopes: Vec::new(),
        }
    }

    fn grant(page: &str) -> (u16, Value) {
        (
            200,
            json!({ "device_code": "d", "user_code": "U", page: "https://login.example", "expires_in": 600, "interval": 1 }),
        )
    }

    #[tokio::test]
    async fn flow_follows_the_dialect_of_google() {
        let responses = vec![
            grant("verification_url"),
            (428, json!({ "error": "authorization_pending" })),
            (
                200,
                json!({ "access_token": "ya29.opaque", "id_token": token("laptops"), "refresh_token": "r" }),
            ),
        ];
        let (provider, forms) = provider(&["openid", "email"], responses).await;
        let client = client(&provider, "laptops");

        let grant = client.begin(&provider).await.unwrap();
        let tokens = client.finish(&provider, &grant).await.unwrap();
        assert_eq!(client.token_for_relay(&tokens).unwrap(), token("laptops"));

        let forms = forms.lock().unwrap().join("\n");
        assert!(
            !forms.contains("offline_access") && forms.contains("client_secret=shared"),
            "{forms}"
        );
    }

    #[tokio::test]
    async fn flow_asks_for_the_audience_and_ends_with_a_refusal() {
        let responses = vec![
            grant("verification_uri"),
            (503, json!({ "error": "temporarily_unavailable" })),
            (
                200,
                json!({ "access_token": token("relay"), "id_token": token("laptops") }),
            ),
            (
                400,
                json!({ "error": "invalid_grant", "error_description": "User disabled" }),
            ),
        ];
        let (provider, forms) = provider(&["openid", OFFLINE_ACCESS], responses).await;
        let client = client(&provider, "relay");

        let grant = client.begin(&provider).await.unwrap();
        let tokens = client.finish(&provider, &grant).await.unwrap();
        assert_eq!(client.token_for_relay(&tokens).unwrap(), token("relay"));
        assert!(matches!(
            client.refresh(&provider, "r").await,
            Err(GrantError::Refused { .. })
        ));

        let forms = forms.lock().unwrap().join("\n");
        assert!(
            forms.starts_with("scope=openid+offline_access&audience=relay"),
            "{forms}"
        );
    }
}
