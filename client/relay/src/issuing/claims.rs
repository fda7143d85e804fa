//! The claims of an access token, from its call's intent and the ledger's grant.

use std::time::Duration;

use proofline_client::ProposalDecision;
use proofline_proto::{
    units::SECOND_NS,
    v1::{self, event::Body},
};
use proofline_tools::TokenPolicy;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{clock::now_s, policy::tool_maps::ActiveMaps, protocol::request::TokenRecipient};

/// A ledger whose clock is further ahead would grant tokens that outlive their lifetime.
const CLOCK_SKEW_S: u64 = 5;

/// A token that the ledger has granted. It is no secret, so it is stored while its call runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// This relay's entry, which may repeat the grant of an earlier one.
    pub(super) index: u64,
    pub(super) claims: Claims,

    /// What the signed tool map adds.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub(super) further_claims: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token_type: Option<String>,
}

/// All claims but `iss`, which belongs to the key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Claims {
    jti: String,
    aud: String,
    scope: String,
    iat: u64,
    exp: u64,
    sub: String,
    /// A subject is unique only with its identity provider (RFC 9493).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sub_id: Option<SubjectId>,
    client_id: String,
    act: Actor,
    proofline_tenant: String,
    proofline_session: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    proofline_purpose: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    proofline_server: String,
    proofline_tool: String,
    proofline_targets: Vec<String>,
    proofline_entry: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SubjectId {
    format: String,
    iss: String,
    sub: String,
}

/// RFC 8693, section 4.1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Actor {
    sub: String,
}

impl Grant {
    /// Returns the token of an allowed intent or why it gets none, if it has requested one.
    pub(crate) fn new(
        event: &v1::Event,
        decided: &ProposalDecision,
        maps: &ActiveMaps,
    ) -> Option<Result<Box<Self>, String>> {
        event.token_request.as_ref()?;
        let Some(Body::ActionIntent(intent)) = &event.body else {
            return None;
        };
        let tool = intent.tool.as_ref()?;

        let policy = maps.tools.token_of(tool);
        Some(Self::under(policy, event, decided, maps))
    }

    /// `policy` is what `maps` say of the token that the event has requested.
    pub(crate) fn under(
        policy: Option<&TokenPolicy>,
        event: &v1::Event,
        decided: &ProposalDecision,
        maps: &ActiveMaps,
    ) -> Result<Box<Self>, String> {
        let request = event.token_request.clone().unwrap_or_default();
        let grant = decided.receipt.token.clone().unwrap_or_default();
        let claims = Claims::new(event, &request, &grant).filter(|_| grant.is_granted());
        let claims = claims.ok_or(grant.refusal().in_words())?;

        // Only the maps under which the ledger decided may shape the token.
        let policy = policy
            .filter(|it| it.is_in_log && maps.bundle_digest == request.tool_maps_digest)
            .ok_or(v1::TokenRefusal::OtherToolMaps.in_words())?;

        Ok(Box::new(Self {
            index: decided.index,
            further_claims: policy.further_claims(&json!(claims)),
            token_type: policy.token_type.clone(),
            claims,
        }))
    }

    /// Returns when the token expires, as RFC 3339 writes it.
    pub(crate) fn expiry(&self) -> String {
        let time = jiff::Timestamp::UNIX_EPOCH + Duration::from_secs(self.claims.exp);
        time.to_string()
    }

    pub(super) fn recipient(&self) -> TokenRecipient {
        TokenRecipient::for_server(&self.claims.proofline_server)
    }

    pub(super) fn has_expired(&self) -> bool {
        self.claims.exp <= now_s()
    }

    pub(super) fn is_from_future(&self) -> bool {
        self.claims.iat > now_s() + CLOCK_SKEW_S
    }
}

impl Claims {
    fn new(event: &v1::Event, request: &v1::TokenRequest, grant: &v1::TokenGrant) -> Option<Self> {
        let Some(Body::ActionIntent(intent)) = &event.body else {
            return None;
        };
        let tool = intent.tool.as_ref()?;
        let person = event.attribution.as_ref()?.initiator.as_ref()?;
        let agent = agent_id(event).to_owned();

        // The lifetime is the map's, whatever a single node says.
        let iat = grant.issued_unix_ns / SECOND_NS;
        let exp = (grant.expires_unix_ns / SECOND_NS).min(iat + u64::from(request.lifetime_s));

        Some(Self {
            jti: grant.token_id.clone(),
            aud: request.audience.clone(),
            scope: request.scopes.join(" "),
            iat,
            exp,
            sub: person.subject.clone(),
            sub_id: (!person.issuer.is_empty()).then(|| SubjectId {
                format: "iss_sub".to_owned(),
                iss: person.issuer.clone(),
                sub: person.subject.clone(),
            }),
            client_id: agent.clone(),
            act: Actor { sub: agent },
            proofline_tenant: event.tenant_id.clone(),
            proofline_session: event.session.as_ref()?.session_id.clone(),
            proofline_purpose: grant.purpose_id.clone(),
            proofline_server: tool.server_id.clone(),
            proofline_tool: tool.name.clone(),
            proofline_targets: intent.resources.iter().map(|it| it.uri.clone()).collect(),
            proofline_entry: grant.index.to_string(),
        })
    }
}

pub(super) fn agent_id(event: &v1::Event) -> &str {
    let attribution = event.attribution.as_ref();
    let agent = attribution.and_then(|attribution| attribution.agent.as_ref());
    agent.map_or("", |agent| &agent.agent_id)
}
