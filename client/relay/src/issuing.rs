//! Issues access tokens: requests one with an intent, and signs what the ledger grants.
//!
//! Invariants: a token says only what its call's entry and the signed tool map say. It is signed
//! for one response, and never stored.

mod claims;
mod keyring;

use std::{sync::Arc, time::Duration};

use proofline_proto::{
    feature::Feature,
    v1::{self, TokenRefusal, event::Body},
};
use proofline_tools::TokenPolicy;
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) use self::{claims::Grant, keyring::Keyring};
use crate::{
    delivery::registration::Registration,
    policy::tool_maps::ActiveMaps,
    protocol::{
        request::TokenRecipient,
        response::{AccessToken, AuthorizationResponse},
    },
    storage::store::RelayStore,
};

/// Longer than an election, and shorter than the timeout of Kubernetes' webhooks.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Issues one tenant's tokens. Errors are sentences for the response.
#[derive(Debug)]
pub(crate) struct TokenIssuer {
    registration: Arc<Registration>,
    pub(crate) keyring: Keyring,
}

impl TokenIssuer {
    pub(crate) fn open(
        registration: &Arc<Registration>,
        store: &Arc<RelayStore>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            registration: Arc::clone(registration),
            keyring: Keyring::open(registration, store)?,
        })
    }

    /// Returns the token request for an intent; `None` if no token is due.
    pub(crate) fn request(
        &self,
        maps: &ActiveMaps,
        event: &v1::Event,
        recipient: TokenRecipient,
    ) -> Option<Result<v1::TokenRequest, String>> {
        let Some(Body::ActionIntent(intent)) = &event.body else {
            return None;
        };
        let tool = intent.tool.as_ref()?;
        let policy = maps.tools.token_of(tool)?;

        match recipient {
            TokenRecipient::Nobody => None,
            _ if recipient != TokenRecipient::for_server(&tool.server_id) => {
                Some(Err(FOR_PROXY.to_owned()))
            }
            _ => Some(self.request_under(policy, maps, event)),
        }
    }

    pub(crate) fn request_under(
        &self,
        policy: &TokenPolicy,
        maps: &ActiveMaps,
        event: &v1::Event,
    ) -> Result<v1::TokenRequest, String> {
        let agent = claims::agent_id(event);
        if !policy.is_in_log {
            return Err(NOT_IN_LOG.to_owned());
        }
        if !Feature::AccessTokens.is_in(maps.apply_version) {
            return Err(NEEDS_UPGRADE.to_owned());
        }
        if !policy.admits(agent) {
            return Err(format!(
                "the tool map gives the agent {agent:?} no token for this tool"
            ));
        }

        Ok(v1::TokenRequest {
            audience: policy.audience.clone(),
            scopes: policy.scopes.clone(),
            lifetime_s: policy.lifetime_s,
            key_id: self.keyring.signer()?.key_id().to_owned(),
            tool_maps_digest: maps.bundle_digest.clone(),
        })
    }

    /// Names the current key in a request that has waited for an approval.
    pub(crate) fn refresh(&self, request: &mut v1::TokenRequest) {
        if let Ok(signer) = self.keyring.signer() {
            signer.key_id().clone_into(&mut request.key_id);
        }
    }

    /// Adds the token to the response that brings its verdict.
    pub(crate) fn issue(
        &self,
        answer: AuthorizationResponse,
        grant: &Grant,
        recipient: TokenRecipient,
    ) -> AuthorizationResponse {
        answer.with_token(self.sign_for(grant, recipient))
    }

    /// Adds the same token to the response to a retry, unless the call has been contained since.
    pub(crate) async fn reissue(
        &self,
        answer: AuthorizationResponse,
        grant: &Grant,
        recipient: TokenRecipient,
        deadline: Instant,
    ) -> AuthorizationResponse {
        let Registration {
            client,
            collector_id,
            ..
        } = &*self.registration;

        let checking = client.check_token(collector_id, grant.index);
        let token = match timeout_at(deadline, checking).await {
            Ok(Ok(status)) if status.refusal == 0 => self.sign_for(grant, recipient),
            Ok(Ok(status)) => Err(status.refusal().in_words().to_owned()),
            Ok(Err(_)) | Err(_) => {
                Err("the ledger has not confirmed that the call is still allowed".to_owned())
            }
        };
        answer.with_token(token)
    }

    /// Checks that the call of a token, from any of the tenant's relays, is open and not contained.
    pub(crate) async fn review(&self, token_id: &str) -> Result<(), String> {
        // An older node reads the index 0, which grants no token.
        let request = &v1::CheckTokenRequest {
            collector_id: self.registration.collector_id.clone(),
            index: 0,
            token_id: token_id.to_owned(),
        };

        match timeout(REVIEW_TIMEOUT, self.registration.client.send(request)).await {
            Ok(Ok(status)) if status.refusal == 0 => Ok(()),
            // A node of release 0.6.0 says this of a call that has ended.
            Ok(Ok(status)) if status.refusal() == TokenRefusal::Expired => {
                Err(TokenRefusal::Ended.in_words().to_owned())
            }
            Ok(Ok(status)) => Err(status.refusal().in_words().to_owned()),
            Ok(Err(error)) => Err(format!("the ledger does not confirm the token: {error}")),
            Err(_) => Err("the ledger does not confirm the token in time".to_owned()),
        }
    }

    fn sign_for(&self, grant: &Grant, recipient: TokenRecipient) -> Result<AccessToken, String> {
        if recipient != grant.recipient() {
            return Err(FOR_PROXY.to_owned());
        }
        self.sign(grant)
    }

    pub(crate) fn sign(&self, grant: &Grant) -> Result<AccessToken, String> {
        if grant.has_expired() {
            return Err(TokenRefusal::Expired.in_words().to_owned());
        }
        if grant.is_from_future() {
            return Err("the ledger's clock is ahead of the relay's".to_owned());
        }

        self.keyring.signer()?.sign(grant)
    }
}

/// An agent that held such a token could send the server other arguments than were judged.
const FOR_PROXY: &str = "the token of a server's tool goes only to that server, by the HTTP proxy";
const NEEDS_UPGRADE: &str = "access tokens need apply version 4: run `proofline cluster upgrade`";
const NOT_IN_LOG: &str =
    "the tool's map is not in the log: registrars add it with `proofline rules activate --tools`";
