//! Issues access tokens: requests one with an intent, and signs what the ledger grants.
//!
//! Invariants: a token says only what its call's entry and the signed tool map say. It is signed
//! for one response, and never stored.

mod claims;
mod keyring;

use std::sync::Arc;

use proofline_proto::{
    feature::Feature,
    v1::{self, TokenRefusal, event::Body},
};
use tokio::time::{Instant, timeout_at};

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
        let policy = maps.tools.token(&tool.server_id, &tool.name)?;
        let agent = claims::agent_id(event);

        let refusal = match recipient {
            TokenRecipient::Nobody => return None,
            _ if recipient != TokenRecipient::of_server(&tool.server_id) => FOR_PROXY.to_owned(),
            _ if !policy.is_in_log => "the tool's map is not in the log: registrars add it with \
                                       `proofline rules activate --tools`"
                .to_owned(),
            _ if !Feature::AccessTokens.is_in(maps.apply_version) => NEEDS_UPGRADE.to_owned(),
            _ if !policy.admits(agent) => {
                format!("the tool map gives the agent {agent:?} no token for this tool")
            }
            _ => {
                return Some(self.keyring.signer().map(|signer| v1::TokenRequest {
                    audience: policy.audience.clone(),
                    scopes: policy.scopes.clone(),
                    lifetime_s: policy.lifetime_s,
                    key_id: signer.key_id().to_owned(),
                    tool_maps_digest: maps.bundle_digest.clone(),
                }));
            }
        };
        Some(Err(refusal))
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
        answer.with_token(self.sign(grant, recipient))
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
            Ok(Ok(status)) if status.refusal == 0 => self.sign(grant, recipient),
            Ok(Ok(status)) => Err(status.refusal().in_words().to_owned()),
            Ok(Err(_)) | Err(_) => {
                Err("the ledger has not confirmed that the call is still allowed".to_owned())
            }
        };
        answer.with_token(token)
    }

    fn sign(&self, grant: &Grant, recipient: TokenRecipient) -> Result<AccessToken, String> {
        if recipient != grant.recipient() {
            return Err(FOR_PROXY.to_owned());
        }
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
