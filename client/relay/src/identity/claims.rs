//! Admits callers by the claims in a token of OpenID Connect.
//!
//! Invariant: issuer and subject come from the verified token alone, and each identity becomes a
//! caller of its own.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::Result;
use parking_lot::Mutex;
use proofline_oidc::{ClaimError, Claims, DeviceClient, EXPIRED, TokenError, Verifier};
use proofline_proto::v1;
use proofline_util::clock;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::caller::{ANY, Caller};
use crate::{
    config::AgentClaims,
    protocol::response::{ApiError, ErrorCode},
};

/// A token is verified again after this time, so that a withdrawn key takes effect.
const VERIFIED_FOR: Duration = Duration::from_mins(5);
const VERIFIED_MAX: usize = 10_000;
/// The longest subject that the ledger takes.
const SUBJECT_BYTES_MAX: usize = proofline_ledger::limits::ID_BYTES_MAX;
const LIFETIME_MAX: Duration = Duration::from_hours(24);

/// A `[[caller]]` table with `claims`.
#[derive(Debug)]
pub(super) struct ClaimsTable {
    template: Caller,
    verifier: Verifier,
}

/// All such tables in their order, and the tokens that they have admitted lately.
#[derive(Debug, Default)]
pub(crate) struct ClaimsTables {
    tables: Vec<Arc<ClaimsTable>>,
    verified: Mutex<HashMap<[u8; 32], (Caller, Instant)>>,
}

impl ClaimsTable {
    /// Returns `None` for a table without `claims`.
    pub(super) fn from_template(template: &Caller) -> Result<Option<Self>> {
        let config = &template.config;
        if config.claims.is_none() {
            return Ok(None);
        }

        let verifier = Verifier::new(
            &config.issuer,
            config.keys.as_deref(),
            config.ca_file.as_deref(),
        )?;
        Ok(Some(Self {
            template: template.clone(),
            verifier,
        }))
    }

    /// Returns whether both tables check a token of one issuer in the same way.
    fn verifies_like(&self, other: &Self) -> bool {
        let (own, other) = (&self.template.config, &other.template.config);
        own.keys == other.keys && own.audience == other.audience
    }

    /// Returns the subject and the agent of a verified token that the table admits, and how long it is
    /// valid.
    async fn admit(
        &self,
        token: &str,
        mut claims: Claims,
    ) -> Result<((String, v1::Agent), Duration), TokenError> {
        let config = &self.template.config;

        // Only a person has more claims at the provider than in the token.
        let required = || config.claims.iter().flatten();
        let subject_claim = config.subject_claim.as_deref().unwrap_or("sub");
        if config.client_id.is_some() {
            let names = required().map(|(name, _)| name.as_str());
            let names: Vec<_> = names.chain([subject_claim]).collect();
            let completing = self.verifier.provider().complete(&mut claims, names, token);
            completing
                .await
                .map_err(|error| TokenError::IssuerAway(format!("{error:#}")))?;
        }

        // The provider allows for no clock skew, and withholds the claims of an expired token.
        let left_s = claims.time("exp").unwrap_or_default() - clock::since_epoch().as_secs_f64();
        let unreadable = |error| match error {
            ClaimError::Missing(_) if config.client_id.is_some() && left_s <= 0.0 => {
                EXPIRED.to_owned()
            }
            other => other.to_string(),
        };

        for (name, patterns) in required() {
            let values = claims.values(name).map_err(unreadable)?;
            if !values.iter().any(|value| patterns.admit(value)) {
                return Err(format!("its claim {name:?} has no value that is admitted").into());
            }
        }

        let id = |name: &str| {
            let id = claims.subject(name).map_err(unreadable)?;
            if id == ANY || id.len() > SUBJECT_BYTES_MAX || id.contains(char::is_control) {
                return Err(format!("its claim {name:?} cannot be an id"));
            }
            Ok(id)
        };
        let identity = (
            id(subject_claim)?,
            described_agent(config.agent_claims.as_ref(), id)?,
        );

        let left = Duration::from_secs_f64(left_s.clamp(0.0, LIFETIME_MAX.as_secs_f64()));
        Ok((identity, left))
    }
}

fn described_agent(
    names: Option<&AgentClaims>,
    read: impl Fn(&str) -> Result<String, String>,
) -> Result<v1::Agent, String> {
    let Some(names) = names else {
        return Ok(v1::Agent::default());
    };
    let value = |name: &Option<String>| name.as_deref().map_or(Ok(String::new()), &read);

    let deployment = v1::Deployment {
        repository: value(&names.repository)?,
        revision: value(&names.revision)?,
        ..Default::default()
    };
    Ok(v1::Agent {
        spiffe_id: value(&names.workload)?,
        instance_id: value(&names.instance)?,
        deployment: Some(deployment).filter(|it| *it != v1::Deployment::default()),
        ..Default::default()
    })
}

impl ClaimsTables {
    pub(super) fn new(tables: Vec<Arc<ClaimsTable>>) -> Self {
        Self {
            tables,
            verified: Mutex::default(),
        }
    }

    /// Returns the caller of a token, or `None` if no table is for such tokens. `suffix` derives
    /// the end of an identity's names from its table and its subject.
    pub(crate) async fn find(
        &self,
        token: &str,
        suffix: impl Fn(&Caller, &str) -> Result<String, ApiError>,
    ) -> Result<Option<Caller>, ApiError> {
        let digest = Sha256::digest(token).into();
        if let Some((caller, until)) = self.verified.lock().get(&digest)
            && Instant::now() < *until
        {
            return Ok(Some(caller.clone()));
        }

        // These claims only select the tables whose keys must fit.
        let named = Claims::unverified(token).ok();
        let Some(named) = named.filter(|_| !self.tables.is_empty()) else {
            return Ok(None);
        };

        let mut refusals = Vec::new();
        let mut unverified: Vec<&ClaimsTable> = Vec::new();
        for table in self
            .tables
            .iter()
            .filter(|table| table.verifier.is_named_in(&named))
        {
            // Each table caches keys by itself, so a later one may know a new key sooner.
            if unverified
                .iter()
                .any(|earlier| earlier.verifies_like(table))
            {
                continue;
            }

            let template = &table.template;
            let audience = template.config.audience.as_deref().unwrap_or_default();
            let admitted = match table.verifier.verify(token, audience).await {
                Ok(claims) => table.admit(token, claims).await,
                Err(error) => {
                    unverified.push(table);
                    Err(error)
                }
            };

            match admitted {
                Ok(((subject, agent), left)) => {
                    let now = Instant::now();
                    let suffix = suffix(template, &subject)?;
                    let caller = template.for_identity(subject, agent, suffix, now + left);
                    self.remember(digest, &caller, now + left.min(VERIFIED_FOR));
                    return Ok(Some(caller));
                }
                Err(TokenError::Invalid(why)) => {
                    refusals.push(format!(
                        "caller {:?} refuses the token: {why}",
                        template.name()
                    ));
                    if why == EXPIRED {
                        break;
                    }
                }
                // A later table could have other purposes, so it must not stand in for this one.
                Err(TokenError::IssuerAway(why)) => {
                    return Err(ApiError::new(ErrorCode::IssuerAway, why));
                }
            }
        }

        if refusals.is_empty() {
            let issuer = named.text("iss").unwrap_or_default();
            refusals.push(format!("no [[caller]] has the token's issuer {issuer:?}"));
        }
        Err(ApiError::new(ErrorCode::UnknownCaller, refusals.join("; ")))
    }

    /// Returns the clients with which people can sign in.
    pub(crate) fn device_clients(&self) -> Vec<DeviceClient> {
        let client = |table: &Arc<ClaimsTable>| {
            let config = &table.template.config;
            Some(DeviceClient {
                issuer: config.issuer.clone(),
                client_id: config.client_id.clone()?,
                client_secret: config.client_secret.clone(),
                audience: config.audience.clone()?,
                scopes: config.scopes.clone(),
            })
        };
        self.tables.iter().filter_map(client).collect()
    }

    fn remember(&self, digest: [u8; 32], caller: &Caller, until: Instant) {
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(digest, (caller.clone(), until));
    }
}
