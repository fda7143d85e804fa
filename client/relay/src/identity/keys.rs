//! A cache of an issuer's public keys (JWKS). They are fetched on first use, and again when a token names an unknown key.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jsonwebtoken::jwk::{Jwk, JwkSet};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::{sync::Mutex, time::Instant};

use super::SPIFFE;
use crate::{
    config::IdentityConfig,
    response::{ApiError, ErrorCode},
};

/// A key that its issuer withdraws is dropped within this time.
const CACHE_TTL: Duration = Duration::from_secs(3_600);
/// A rate limit, so that tokens with made-up key ids cannot trigger a fetch each.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

#[derive(Debug)]
pub(super) struct JwksCache {
    source: JwksSource,
    http: reqwest::Client,
    cached: Mutex<CachedKeys>,
}

#[derive(Debug)]
enum JwksSource {
    File(String),
    Address(String),
    /// Found through the issuer's OIDC discovery document.
    Discovery(String),
}

#[derive(Debug, Default)]
struct CachedKeys {
    keys: Vec<Jwk>,
    fetched_at: Option<Instant>,
    attempted_at: Option<Instant>,
    /// Why they could not be read the last time.
    fault: Option<String>,
}

#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
}

impl JwksCache {
    pub(super) fn new(config: &IdentityConfig) -> Result<Self> {
        let place = match &config.keys {
            Some(keys) if keys.contains("://") => JwksSource::Address(secure(keys)?),
            Some(file) => JwksSource::File(file.clone()),
            None => {
                let issuer = &config.issuer;
                ensure!(!issuer.starts_with(SPIFFE), "identity {issuer:?}: add `keys`, the file or address of the trust domain's bundle");
                JwksSource::Discovery(secure(issuer)?)
            }
        };
        Ok(Self { source: place, http: client()?, cached: Mutex::default() })
    }

    /// Returns the key that a token names.
    pub(super) async fn find(&self, id: Option<&str>, field: &str) -> Result<Jwk, ApiError> {
        let mut held = self.cached.lock().await;
        let is_old = held.fetched_at.is_none_or(|at| at.elapsed() >= CACHE_TTL);
        let may_ask = held.attempted_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL_MIN);
        if may_ask && (is_old || named(&held.keys, id).is_none()) {
            let read = self.read().await;
            held.attempted_at = Some(Instant::now());
            held.fault = read.as_ref().err().map(|error| format!("{error:#}"));
            match read {
                Ok(set) => (held.keys, held.fetched_at) = (set.keys, held.attempted_at),
                Err(error) => tracing::warn!("the keys of an issuer cannot be read: {error:#}"),
            }
        }
        match (named(&held.keys, id), &held.fault) {
            (Some(key), _) => Ok(key.clone()),
            (None, Some(fault)) => Err(ApiError::new(ErrorCode::IssuerAway, fault)),
            (None, None) => Err(ApiError::invalid(field, format!("its issuer has no key {:?}", id.unwrap_or_default()))),
        }
    }

    async fn read(&self) -> Result<JwkSet> {
        match &self.source {
            JwksSource::File(path) => {
                let text = proofline_client::read_text(path).with_context(|| path.clone())?;
                serde_json::from_str(&text).with_context(|| format!("{path} is not a JWK set"))
            }
            JwksSource::Address(address) => self.get(address).await,
            JwksSource::Discovery(issuer) => {
                let description: DiscoveryDocument = self.get(&format!("{}{DISCOVERY_PATH}", issuer.trim_end_matches('/'))).await?;
                ensure!(description.issuer == *issuer, "{issuer} describes {}", description.issuer);
                self.get(&secure(&description.jwks_uri)?).await
            }
        }
    }

    async fn get<T: DeserializeOwned>(&self, address: &str) -> Result<T> {
        let answer = self.http.get(address).send().await?.error_for_status()?;
        answer.json().await.with_context(|| address.to_owned())
    }
}

/// Without a name the only key is meant.
fn named<'a>(keys: &'a [Jwk], id: Option<&str>) -> Option<&'a Jwk> {
    match (id, keys) {
        (Some(id), keys) => keys.iter().find(|it| it.common.key_id.as_deref() == Some(id)),
        (None, [only]) => Some(only),
        (None, _) => None,
    }
}

pub(super) fn client() -> Result<reqwest::Client> {
    // Another part of the process may have chosen before.
    drop(tokio_rustls::rustls::crypto::ring::default_provider().install_default());
    let client = reqwest::Client::builder().timeout(FETCH_TIMEOUT).redirect(reqwest::redirect::Policy::none());
    Ok(client.build()?)
}

/// Keys and tokens go over TLS, or stay on the machine.
pub(super) fn secure(address: &str) -> Result<String> {
    let url = reqwest::Url::parse(address).with_context(|| format!("{address:?} is not an address"))?;
    let is_here = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    ensure!(url.scheme() == "https" || (url.scheme() == "http" && is_here), "{address:?}: use https");
    Ok(address.to_owned())
}
