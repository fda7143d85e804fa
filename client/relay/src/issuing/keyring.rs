//! Follows the tenant's key set in the ledger, and the relay's own key file.
//!
//! Invariants: a key is in the set only once its registration is proven under the trust policy. The
//! set is read again before it is served, so it has the key of every token that exists.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use parking_lot::RwLock;
use proofline_client::{Profile, TokenKeySet, TokenSigningKey};
use proofline_proto::v1;
use prost::Message as _;
use serde::Serialize;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::claims::{Claims, Grant};
use crate::{
    clock::Deadline,
    delivery::registration::Registration,
    protocol::response::AccessToken,
    storage::store::{NEVER_EXPIRES_S, RelayStore},
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// Anybody may request the set, so this limits the calls that they cause.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How long a request for the set waits for the ledger.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a registered key waits before it replaces one that still works, so that a relay which
/// is briefly cut off learns of it first.
const TAKEOVER_DELAY: Duration = Duration::from_secs(6);
/// An older set is not served, because a key may have been revoked since.
const SET_AGE_MAX: Duration = Duration::from_secs(60);
/// Of the proven registrations, which the end of their log may put out of reach.
const CACHE_KEY: &str = "token-keys";

#[derive(Debug)]
pub(crate) struct Keyring {
    registration: Arc<Registration>,
    store: Arc<RelayStore>,
    state: RwLock<KeyringState>,
    /// When the last finished poll began.
    polled_at: watch::Sender<Option<Instant>>,
    poll_now: Notify,
}

#[derive(Debug, Default)]
struct KeyringState {
    set: Option<(Arc<TokenKeySet>, Instant)>,
    signer: Option<Arc<Signer>>,
    /// The key that is about to replace the signer, and when.
    successor: Option<(String, Deadline)>,
    problem: Option<String>,
}

/// A private key that is registered for this relay.
#[derive(Debug)]
pub(super) struct Signer {
    key: TokenSigningKey,
    issuer: String,
}

impl Keyring {
    pub(super) fn open(registration: &Arc<Registration>, store: &Arc<RelayStore>) -> Result<Self> {
        let file = registration.config.token_key.as_deref();
        file.map(TokenSigningKey::read).transpose()?;

        Ok(Self {
            registration: Arc::clone(registration),
            store: Arc::clone(store),
            state: RwLock::default(),
            polled_at: watch::Sender::new(file.is_none().then(Instant::now)),
            poll_now: Notify::new(),
        })
    }

    /// Returns the tenant's keys; `None` if the ledger has not confirmed them lately.
    pub(crate) async fn key_set(&self) -> Option<Arc<TokenKeySet>> {
        let requested_at = Instant::now();
        self.poll_now.notify_one();
        let mut polls = self.polled_at.subscribe();
        let polled = polls.wait_for(|began| *began >= Some(requested_at));
        drop(timeout(REFRESH_TIMEOUT, polled).await);

        let (set, read_at) = self.state.read().set.clone()?;
        (read_at.elapsed() < SET_AGE_MAX).then_some(set)
    }

    /// Says why the key in the file is not in use, or the key set is not current.
    pub(crate) fn warning(&self) -> Option<String> {
        let problem = self.state.read().problem.clone();
        problem.map(|problem| format!("access tokens: {problem}"))
    }

    pub(super) fn signer(&self) -> Result<Arc<Signer>, String> {
        let signer = self.state.read().signer.clone();
        signer.ok_or_else(|| {
            match self.registration.config.token_key {
                None => "the relay's configuration has no `token_key`",
                Some(_) => "the relay has no registered token key: see its `/v1/health`",
            }
            .to_owned()
        })
    }

    /// Waits for the first attempt to read the key set.
    pub(crate) async fn refreshed(&self) {
        let mut updates = self.polled_at.subscribe();
        drop(updates.wait_for(Option::is_some).await);
    }

    /// Never returns.
    pub(crate) async fn follow(&self, file: &Path) {
        loop {
            let began = Instant::now();
            let refreshing = timeout(POLL_TIMEOUT, self.refresh(file));
            let result = refreshing
                .await
                .context("the ledger does not list the keys");
            let problem = result.flatten().err().map(|error| format!("{error:#}"));

            let before =
                self.update(|state| std::mem::replace(&mut state.problem, problem.clone()));
            if let Some(problem) = problem.filter(|problem| Some(problem) != before.as_ref()) {
                let tenant = self.registration.tenant_id();
                tracing::warn!(tenant, "access tokens: {problem}");
            }

            self.polled_at.send_replace(Some(began));
            sleep(POLL_INTERVAL_MIN).await;
            let _is_requested = timeout(POLL_INTERVAL, self.poll_now.notified()).await;
        }
    }

    async fn refresh(&self, file: &Path) -> Result<()> {
        let set = Arc::new(self.read_set().await?);
        self.update(|state| {
            state.set = Some((Arc::clone(&set), Instant::now()));
            state
                .signer
                .take_if(|signer| self.issuer_of(&set, &signer.key).is_none());
        });

        let key = TokenSigningKey::read(file)?;
        let issuer = self.issuer_of(&set, &key).with_context(|| {
            format!(
                "the key {} in `token_key` is not registered for this relay. Two registrars run \
                 `proofline access token-key register`, which needs apply version 4",
                key.public().key_id
            )
        })?;

        self.update(|state| state.offer(Signer { key, issuer }));
        Ok(())
    }

    /// Returns `None` unless the set has the key for this relay.
    fn issuer_of(&self, set: &TokenKeySet, key: &TokenSigningKey) -> Option<String> {
        let own = set.0.iter().find(|known| {
            known.collector_id == self.registration.collector_id
                && known.key.as_ref() == Some(key.public())
        });
        own.map(|known| known.issuer.clone())
    }

    async fn read_set(&self) -> Result<TokenKeySet> {
        let Registration {
            config,
            client,
            collector_id,
        } = &*self.registration;

        let record = self
            .store
            .idempotency_record(CACHE_KEY)?
            .unwrap_or_default();
        let cached = v1::ListTokenKeysResponse::decode(record.as_slice())
            .context("the cached token keys are damaged")?;

        let mut proven = v1::ListTokenKeysResponse::default();
        let listing = client.token_keys(&config.id, collector_id);
        for listed in listing.await.context("the ledger does not list the keys")? {
            let index = listed.index;
            let registration = match cached.keys.iter().find(|known| known.index == index) {
                Some(known) => known.registration.clone(),
                None => {
                    let policy = Profile::load(&config.profile)?.load_policy()?;
                    Some(client.prove_token_key(&policy, &config.id, listed).await?)
                }
            };
            proven.keys.push(v1::RegisteredTokenKey {
                registration,
                index,
                entry: Vec::new(),
            });
        }

        if proven != cached {
            let record = proven.encode_to_vec();
            self.store
                .put_idempotency_record(CACHE_KEY.to_owned(), record, NEVER_EXPIRES_S)
                .await?;
        }
        let registrations = proven.keys.into_iter().flat_map(|key| key.registration);
        Ok(TokenKeySet(registrations.collect()))
    }

    fn update<T>(&self, change: impl FnOnce(&mut KeyringState) -> T) -> T {
        change(&mut self.state.write())
    }
}

impl KeyringState {
    /// Takes the key in the file: at once if no other works, and else after the delay.
    fn offer(&mut self, offered: Signer) {
        let id = offered.key_id();
        let waiting = self.successor.take().filter(|(known, _)| known == id);
        let (id, due) = waiting.unwrap_or_else(|| (id.to_owned(), Deadline::after(TAKEOVER_DELAY)));

        match &self.signer {
            Some(current) if current.key_id() == id => {}
            Some(_) if !due.has_passed() => self.successor = Some((id, due)),
            Some(_) | None => self.signer = Some(Arc::new(offered)),
        }
    }
}

impl Signer {
    pub(super) fn key_id(&self) -> &str {
        &self.key.public().key_id
    }

    pub(super) fn sign(&self, grant: &Grant) -> Result<AccessToken, String> {
        #[derive(Serialize)]
        struct IssuedClaims<'a> {
            #[serde(flatten)]
            further: &'a serde_json::Map<String, serde_json::Value>,
            iss: &'a str,
            #[serde(flatten)]
            claims: &'a Claims,
        }

        let claims = IssuedClaims {
            further: &grant.further_claims,
            iss: &self.issuer,
            claims: &grant.claims,
        };
        let signed = match &grant.token_type {
            Some(token_type) => self.key.sign_as(token_type, &claims),
            None => self.key.sign(&claims),
        };
        signed.map(AccessToken).map_err(|error| error.to_string())
    }
}
