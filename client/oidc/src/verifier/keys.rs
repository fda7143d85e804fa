//! A cache of an issuer's public keys (JWKS). They are fetched on first use, and again when a token
//! names an unknown key.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use jsonwebtoken::jwk::Jwk;
use proofline_text::text_file::read_text;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::{SPIFFE, TokenError};
use crate::provider::{Provider, secure_url};

/// A key that its issuer withdraws is dropped within this time.
const CACHE_TTL: Duration = Duration::from_secs(3_600);
/// While the issuer is unreachable, its keys stay valid for this long after they were last read.
const STALE_MAX: Duration = Duration::from_hours(24);
const KNOWN_KEY_TIMEOUT: Duration = Duration::from_millis(500);
/// A rate limit, so that tokens with made-up key ids cannot trigger a fetch each.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct JwksCache {
    provider: Arc<Provider>,
    source: JwksSource,
    cached: Mutex<CachedKeys>,
    /// Locked during a fetch.
    attempted_at: tokio::sync::Mutex<Option<Instant>>,
}

#[derive(Debug)]
enum JwksSource {
    File(String),
    Address(String),
    /// Found through the issuer's OIDC discovery document.
    Discovery,
}

#[derive(Debug, Default)]
struct CachedKeys {
    keys: Vec<Jwk>,
    fetched_at: Option<Instant>,
    /// Why they could not be read the last time.
    fault: Option<String>,
}

#[derive(Deserialize)]
struct JwkSet {
    keys: Vec<Map<String, Value>>,
}

impl JwksCache {
    pub(super) fn new(provider: Arc<Provider>, keys: Option<&str>) -> Result<Self> {
        let source = match keys {
            Some(keys) if keys.contains("://") => JwksSource::Address(secure_url(keys)?.into()),
            Some(file) => JwksSource::File(file.to_owned()),
            None => {
                let issuer = provider.issuer();
                ensure!(
                    !issuer.starts_with(SPIFFE),
                    "identity {issuer:?}: add `keys`, the file or address of the trust domain's \
                     bundle"
                );
                secure_url(issuer)?;
                JwksSource::Discovery
            }
        };

        Ok(Self {
            provider,
            source,
            cached: Mutex::default(),
            attempted_at: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the key that a token names. A token with a known key waits only briefly for the
    /// issuer.
    pub(super) async fn find(self: &Arc<Self>, id: Option<&str>) -> Result<Jwk, TokenError> {
        let (is_known, is_old) = {
            let cached = self.cached();
            let is_old = cached.fetched_at.is_none_or(|at| at.elapsed() >= CACHE_TTL);
            (cached.key(id).is_some(), is_old)
        };

        if is_old || !is_known {
            let timeout = if is_known {
                KNOWN_KEY_TIMEOUT
            } else {
                Duration::MAX
            };

            // In a task of its own, so that the refresh continues after the timeout.
            let cache = Arc::clone(self);
            let refresh = tokio::spawn(async move { cache.refresh(REFRESH_INTERVAL_MIN).await });
            drop(tokio::time::timeout(timeout, refresh).await);
        }

        let cached = self.cached();
        match (cached.key(id), &cached.fault) {
            (Some(key), _) => Ok(key.clone()),
            (None, Some(fault)) => Err(TokenError::IssuerAway(fault.clone())),
            (None, None) => Err(TokenError::Invalid(format!(
                "its issuer has no key {:?} for signing tokens",
                id.unwrap_or_default()
            ))),
        }
    }

    /// Reads the keys now, whatever the rate limit.
    pub(super) async fn reload(&self) {
        self.refresh(Duration::ZERO).await;
    }

    async fn refresh(&self, interval_min: Duration) {
        let mut attempted_at = self.attempted_at.lock().await;
        if attempted_at.is_some_and(|at| at.elapsed() < interval_min) {
            return;
        }

        let read = self.read().await;
        *attempted_at = Some(Instant::now());

        let mut cached = self.cached();
        cached.fault = read.as_ref().err().map(|error| format!("{error:#}"));
        match read {
            Ok(set) => {
                cached.keys = set.keys.into_iter().filter_map(signing_key).collect();
                cached.fetched_at = *attempted_at;
            }
            Err(error) => tracing::warn!("the keys of an issuer cannot be read: {error:#}"),
        }
    }

    fn cached(&self) -> MutexGuard<'_, CachedKeys> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read(&self) -> Result<JwkSet> {
        match &self.source {
            JwksSource::File(path) => {
                let text = read_text(path).with_context(|| path.clone())?;
                serde_json::from_str(&text).with_context(|| format!("{path} is not a JWK set"))
            }
            JwksSource::Address(address) => self.provider.get(address).await,
            JwksSource::Discovery => {
                let address = self.provider.metadata().await?.jwks_uri;
                self.provider.get(&address).await
            }
        }
    }
}

impl CachedKeys {
    /// Without a name the only key is meant.
    fn key(&self, id: Option<&str>) -> Option<&Jwk> {
        if self.fetched_at.is_none_or(|at| at.elapsed() >= STALE_MAX) {
            return None;
        }

        match (id, self.keys.as_slice()) {
            (Some(id), keys) => keys
                .iter()
                .find(|key| key.common.key_id.as_deref() == Some(id)),
            (None, [only]) => Some(only),
            (None, _) => None,
        }
    }
}

/// Returns a key of a set, unless it is of an unknown kind, or meant for encryption or for
/// certificates (RFC 7517, sections 4.2 and 4.3).
fn signing_key(mut key: Map<String, Value>) -> Option<Jwk> {
    let is_for_tokens = key
        .get("use")
        .is_none_or(|usage| usage == "sig" || usage == "jwt-svid");
    let may_verify = key
        .get("key_ops")
        .and_then(Value::as_array)
        .is_none_or(|operations| operations.iter().any(|operation| operation == "verify"));
    if !is_for_tokens || !may_verify {
        return None;
    }

    // The library does not know every algorithm that a key may name.
    key.remove("alg");
    serde_json::from_value(key.into()).ok()
}
