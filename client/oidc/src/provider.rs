//! The endpoints of an identity provider.

use std::{
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_http::{Destination, Roots};
use reqwest::{Method, RequestBuilder, Url, header};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    claims::{ClaimError, Claims},
    response::{GrantError, send},
};

const TIMEOUT: Duration = Duration::from_secs(8);
/// Anybody can begin a sign-in, and that must not load the provider.
const METADATA_TTL: Duration = Duration::from_mins(5);
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// An identity provider. It is called only when needed.
#[derive(Debug)]
pub struct Provider {
    issuer: String,
    ca_file: Option<PathBuf>,
    metadata: Mutex<Option<(Instant, Metadata)>>,
}

/// A discovery document. That of a CI system or of Kubernetes has only the keys.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Metadata {
    issuer: String,
    #[cfg(feature = "verify")]
    pub(crate) jwks_uri: String,
    #[cfg(feature = "verify")]
    pub(crate) authorization_endpoint: Option<String>,
    pub(crate) device_authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    pub(crate) scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// How a client authenticates to the provider.
#[derive(Clone, Copy)]
pub enum Client<'a> {
    /// A server, with a secret of its own.
    Confidential { id: &'a str, secret: &'a str },
    /// A program on people's machines. Google gives it a secret that all its copies share.
    Public {
        id: &'a str,
        secret: Option<&'a str>,
    },
}

/// The response of a token endpoint.
#[derive(Deserialize)]
pub struct Tokens {
    pub access_token: Option<String>,
    pub id_token: Option<String>,
    pub refresh_token: Option<String>,
    expires_in: Option<Value>,
}

impl Tokens {
    /// Returns for how many seconds the access token is valid. Some providers send that as text.
    pub fn expires_in_s(&self) -> Option<f64> {
        let seconds = self.expires_in.as_ref()?;
        seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok())
    }
}

/// Checks that secrets and keys would go over TLS, or stay on the machine.
///
/// # Errors
/// They would not.
pub fn check_secure(address: &Url) -> Result<()> {
    let is_local = address.host_str().is_some_and(|host| {
        matches!(host, "localhost" | "127.0.0.1" | "[::1]") || host.ends_with(".localhost")
    });
    ensure!(
        address.scheme() == "https" || (address.scheme() == "http" && is_local),
        "{address} must use https"
    );
    Ok(())
}

pub(crate) fn secure_url(address: &str) -> Result<Url> {
    let url = Url::parse(address).with_context(|| format!("{address:?} is not an address"))?;
    check_secure(&url)?;
    Ok(url)
}

impl Provider {
    /// `ca_file` replaces the system's roots.
    pub fn new(issuer: &str, ca_file: Option<&Path>) -> Self {
        Self {
            issuer: issuer.to_owned(),
            ca_file: ca_file.map(Path::to_owned),
            metadata: Mutex::default(),
        }
    }

    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Adds what the UserInfo endpoint says of the same subject, if one of the `needed` claims is
    /// missing. Okta leaves groups out of an ID token that comes with an access token.
    ///
    /// # Errors
    /// The provider fails for now. Its refusal leaves the claims as they are.
    pub async fn complete<'a>(
        &self,
        claims: &mut Claims,
        needed: impl IntoIterator<Item = &'a str>,
        access_token: &str,
    ) -> Result<()> {
        let is_missing = |name| matches!(claims.values(name), Err(ClaimError::Missing(_)));
        if !needed.into_iter().any(is_missing) {
            return Ok(());
        }
        let Some(endpoint) = self.metadata().await?.userinfo_endpoint else {
            return Ok(());
        };

        let request = self.request(Method::GET, &endpoint)?;
        let info: Claims = match send(request.bearer_auth(access_token)).await {
            Err(GrantError::Refused { .. }) => return Ok(()),
            other => other.context(endpoint)?,
        };
        if info.text("sub").is_some() && info.text("sub") == claims.text("sub") {
            claims.fill_from(info);
        }
        Ok(())
    }

    pub(crate) async fn metadata(&self) -> Result<Metadata> {
        let cached = || self.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, metadata)) = &*cached()
            && at.elapsed() < METADATA_TTL
        {
            return Ok(metadata.clone());
        }

        let issuer = &self.issuer;
        let address = format!("{}{DISCOVERY_PATH}", issuer.trim_end_matches('/'));
        let metadata: Metadata = self.get(&address).await.with_context(|| {
            format!("cannot read the configuration of the identity provider {issuer}")
        })?;
        ensure!(
            metadata.issuer == *issuer,
            "the identity provider {issuer} calls itself {}: give the issuer exactly as its tokens \
             have it",
            metadata.issuer
        );

        *cached() = Some((Instant::now(), metadata.clone()));
        Ok(metadata)
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, address: &str) -> Result<T> {
        let response = self.request(Method::GET, address)?.send().await?;
        let body = response.error_for_status()?.json().await;
        body.with_context(|| address.to_owned())
    }

    /// Requests tokens for a grant.
    pub(crate) async fn tokens(
        &self,
        client: Client<'_>,
        grant: &[(&str, &str)],
    ) -> Result<Tokens, GrantError> {
        let endpoint = self.metadata().await?.token_endpoint;
        let endpoint = endpoint.context("the identity provider has no token endpoint")?;
        self.post(&endpoint, client, grant).await
    }

    /// Posts a form in a client's name.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        client: Client<'_>,
        fields: &[(&str, &str)],
    ) -> Result<T, GrantError> {
        let methods = self.metadata().await?.token_endpoint_auth_methods_supported;
        let takes_basic =
            methods.is_none_or(|methods| methods.iter().any(|name| name == "client_secret_basic"));

        let mut request = self.request(Method::POST, endpoint)?;
        let mut fields = fields.to_vec();
        match client {
            Client::Confidential { id, secret } if takes_basic => {
                request = request.basic_auth(encoded(id), Some(encoded(secret)));
            }
            Client::Confidential { id, secret } => {
                fields.extend([("client_id", id), ("client_secret", secret)]);
            }
            Client::Public { id, secret } => {
                fields.push(("client_id", id));
                fields.extend(secret.map(|secret| ("client_secret", secret)));
            }
        }

        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();
        let request = request
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form);
        send(request).await
    }

    pub(crate) fn request(&self, method: Method, address: &str) -> Result<RequestBuilder> {
        let url = secure_url(address)?;
        let roots = match &self.ca_file {
            Some(file) => Roots::File(file),
            None => Roots::for_url(address),
        };

        let http = proofline_http::client_builder(Destination::External, roots)?;
        let request = http.timeout(TIMEOUT).build()?.request(method, url);
        Ok(request.header(header::ACCEPT, "application/json"))
    }
}

fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
