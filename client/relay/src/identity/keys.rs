//! A cache of an issuer's public keys (JWKS). They are fetched on first use, and again when a token names an unknown key.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use jsonwebtoken::jwk::{Jwk, JwkSet};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::{sync::Mutex, time::Instant};

use super::SPIFFE;
use crate::{
    answer::{Problem, Word},
    config::IdentityConfig,
};

/// A key that its issuer withdraws is dropped within this time.
const KNOWN_FOR: Duration = Duration::from_secs(3_600);
/// A rate limit, so that tokens with made-up key ids cannot trigger a fetch each.
const ASKED_EVERY: Duration = Duration::from_secs(10);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const DESCRIPTION: &str = "/.well-known/openid-configuration";

#[derive(Debug)]
pub(super) struct Keys {
    place: Place,
    http: reqwest::Client,
    held: Mutex<Held>,
}

#[derive(Debug)]
enum Place {
    File(String),
    Address(String),
    /// Found through the issuer's OIDC discovery document.
    Described(String),
}

#[derive(Debug, Default)]
struct Held {
    keys: Vec<Jwk>,
    read: Option<Instant>,
    asked: Option<Instant>,
    /// Why they could not be read the last time.
    fault: Option<String>,
}

#[derive(Deserialize)]
struct Description {
    issuer: String,
    jwks_uri: String,
}

impl Keys {
    pub(super) fn new(config: &IdentityConfig) -> Result<Self> {
        let place = match &config.keys {
            Some(keys) if keys.contains("://") => Place::Address(secure(keys)?),
            Some(file) => Place::File(file.clone()),
            None => {
                let issuer = &config.issuer;
                ensure!(!issuer.starts_with(SPIFFE), "identity {issuer:?}: add `keys`, the file or address of the trust domain's bundle");
                Place::Described(secure(issuer)?)
            }
        };
        Ok(Self { place, http: client()?, held: Mutex::default() })
    }

    /// Returns the key that a token names.
    pub(super) async fn find(&self, id: Option<&str>, field: &str) -> Result<Jwk, Problem> {
        let mut held = self.held.lock().await;
        let is_old = held.read.is_none_or(|at| at.elapsed() >= KNOWN_FOR);
        let may_ask = held.asked.is_none_or(|at| at.elapsed() >= ASKED_EVERY);
        if may_ask && (is_old || named(&held.keys, id).is_none()) {
            let read = self.read().await;
            held.asked = Some(Instant::now());
            held.fault = read.as_ref().err().map(|error| format!("{error:#}"));
            match read {
                Ok(set) => (held.keys, held.read) = (set.keys, held.asked),
                Err(error) => tracing::warn!("the keys of an issuer cannot be read: {error:#}"),
            }
        }
        match (named(&held.keys, id), &held.fault) {
            (Some(key), _) => Ok(key.clone()),
            (None, Some(fault)) => Err(Problem::new(Word::IssuerAway, fault)),
            (None, None) => Err(Problem::invalid(field, format!("its issuer has no key {:?}", id.unwrap_or_default()))),
        }
    }

    async fn read(&self) -> Result<JwkSet> {
        match &self.place {
            Place::File(path) => {
                let text = fs::read_to_string(path).with_context(|| path.clone())?;
                serde_json::from_str(&text).with_context(|| format!("{path} is not a JWK set"))
            }
            Place::Address(address) => self.get(address).await,
            Place::Described(issuer) => {
                let description: Description = self.get(&format!("{}{DESCRIPTION}", issuer.trim_end_matches('/'))).await?;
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
    let client = reqwest::Client::builder().timeout(ANSWER_WITHIN).redirect(reqwest::redirect::Policy::none());
    Ok(client.build()?)
}

/// Keys and tokens go over TLS, or stay on the machine.
pub(super) fn secure(address: &str) -> Result<String> {
    let url = reqwest::Url::parse(address).with_context(|| format!("{address:?} is not an address"))?;
    let is_here = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    ensure!(url.scheme() == "https" || (url.scheme() == "http" && is_here), "{address:?}: use https");
    Ok(address.to_owned())
}
