//! Step-up authentication: a rule required a person to sign in again, and their fresh token clears
//! that for the session.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{Response, StatusCode},
};
use proofline_proto::v1::{self, event::Body as EventBody};
use proofline_util::clock;
use prost::Message as _;
use serde_json::json;

use crate::{
    delivery::registration::Registration,
    identity::{caller::Caller, identity_team::IdentityTeamClient, tokens::TokenVerifier},
    protocol::{
        request::SignInRequest,
        response::{ApiError, ErrorCode, response},
    },
    recording::{
        event::{check, correlation, request_id},
        queue::EventQueue,
    },
};

/// The next authorization request depends on it, so the caller waits for the log. A relay that
/// forwards the token waits a little longer.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Records the sign-ins of one tenant's people.
#[derive(Debug)]
pub(crate) struct SignInRecorder {
    identity_team: Option<IdentityTeamClient>,
    registration: Arc<Registration>,
    queue: Arc<EventQueue>,
}

impl SignInRecorder {
    pub(crate) fn new(
        registration: &Arc<Registration>,
        queue: &Arc<EventQueue>,
    ) -> anyhow::Result<Self> {
        let identity_team = registration.config.identity_team.as_ref();

        Ok(Self {
            identity_team: identity_team.map(IdentityTeamClient::new).transpose()?,
            registration: Arc::clone(registration),
            queue: Arc::clone(queue),
        })
    }

    /// Checks a token and records what it shows, or passes it on to the relay that may.
    pub(crate) async fn record(
        &self,
        request: SignInRequest,
        caller: &Caller,
        identities: &TokenVerifier,
    ) -> Result<Response<Body>, ApiError> {
        if let Some(team) = &self.identity_team {
            // That relay does not know whose session it is.
            let agent = match &request.agent {
                Some(_) => Some(caller.agent(request.agent.as_deref())?),
                None => caller.agent(None).ok(),
            };
            let forwarded = SignInRequest {
                agent: agent.map(|agent| agent.agent_id),
                ..request
            };
            return team.forward(&forwarded).await;
        }

        if self.registration.config.vantage != v1::Vantage::IdpObserved {
            let message = "this relay does not observe the identity provider: add \
                           `identity_team`, which names the one that does";
            return Err(ApiError::new(ErrorCode::NotYours, message));
        }

        let signed_in = identities.person(&request.token).await?;
        let initiator = v1::Principal {
            issuer: signed_in.issuer,
            ..caller.initiator(Some(&signed_in.subject))?
        };

        let id = uuid::Uuid::now_v7();
        let session = request.session;
        let event = v1::Event {
            event_id: id.as_bytes().to_vec(),
            tenant_id: self.registration.tenant_id().to_owned(),
            observed_unix_ns: clock::now_unix_ns(),
            vantage: self.registration.config.vantage.into(),
            session: Some(v1::SessionRef {
                session_id: session.clone(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(initiator),
                agent: Some(caller.agent(request.agent.as_deref())?),
                ..Default::default()
            }),
            correlation: Some(correlation(caller, &id.to_string())),
            body: Some(EventBody::StepUpCleared(signed_in.event)),
            ..Default::default()
        };

        check(&event)?;
        self.queue.check_intake(event.encoded_len())?;
        self.queue.enqueue(&[event], Vec::new()).await?;

        let progress = self.queue.progress();
        let delivery = progress.wait_for_session(&session);
        let is_logged = tokio::time::timeout(COMMIT_TIMEOUT, delivery).await == Ok(true);

        match progress.rejected(&request_id(caller, &id.to_string())) {
            Some(problem) => Err(problem),
            None => Ok(response(
                StatusCode::ACCEPTED,
                &json!({ "id": id.to_string(), "logged": is_logged }),
            )),
        }
    }
}
