//! Step-up authentication: a rule required a person to sign in again, and their fresh token clears
//! that for the session.

use std::time::Duration;

use axum::{
    body::Body,
    http::{Response, StatusCode},
};
use proofline_proto::{
    clock,
    v1::{self, event::Body as Happening},
};
use prost::Message as _;
use serde_json::json;

use crate::{
    caller::Caller,
    event::{check, correlation, request_id},
    identity::TokenVerifier,
    request::SignInRequest,
    response::{ApiError, ErrorCode, response},
    tenant::Tenant,
};

/// The next authorization request depends on it, so the caller waits for the log. A relay that
/// forwards the token waits a little longer.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

impl Tenant {
    /// Checks a token and records what it shows, or passes it on to the relay that may.
    pub(crate) async fn sign_in(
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
            return team
                .forward(&SignInRequest {
                    agent: agent.map(|it| it.agent_id),
                    ..request
                })
                .await;
        }
        if self.vantage != v1::Vantage::IdpObserved {
            let message = "this relay does not observe the identity provider: add \
                           `identity_team`, which names the one that does";
            return Err(ApiError::new(ErrorCode::NotYours, message));
        }
        let signed_in = identities.person(&request.token).await?;
        let initiator = v1::Principal {
            issuer: signed_in.issuer,
            ..caller.initiator(Some(&signed_in.subject))?
        };
        let (id, session) = (uuid::Uuid::now_v7(), request.session);
        let event = v1::Event {
            event_id: id.as_bytes().to_vec(),
            tenant_id: self.id.clone(),
            observed_unix_ns: clock::now_unix_ns(),
            vantage: self.vantage.into(),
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
            body: Some(Happening::StepUpCleared(signed_in.event)),
            ..Default::default()
        };
        check(&event)?;
        self.check_intake(event.encoded_len())?;
        self.enqueue(&[event], Vec::new()).await?;
        let is_logged =
            tokio::time::timeout(COMMIT_TIMEOUT, self.progress.wait_for_session(&session)).await
                == Ok(true);
        match self.progress.rejected(&request_id(caller, &id.to_string())) {
            Some(problem) => Err(problem),
            None => Ok(response(
                StatusCode::ACCEPTED,
                &json!({ "id": id.to_string(), "logged": is_logged }),
            )),
        }
    }
}
