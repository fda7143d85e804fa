//! How a proxy reaches the ledger: in process, or from a separate process over the relay's HTTP
//! API. Both take the same JSON.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, StatusCode};
use proofline_connect::RelayClient;
use proofline_proto::v1;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;

use super::{
    message::text,
    outcome::{CallEnd, unreadable},
};
use crate::{
    identity::caller::Caller,
    protocol::{
        body_budget::BodyKind,
        request::{AuthorizationRequest, EventReport, OutcomeReport, TokenRecipient},
        response::{AccessToken, ApiError, AuthorizationResponse},
    },
    recording::Acknowledgement,
    sessions::judged_calls::VIA_MCP,
    tenant::Tenant,
};

/// Longer than the relay takes for any authorization request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);
/// The most events that the relay accepts in one request.
const EVENTS_MAX: usize = 1_000;

#[derive(Clone, Debug)]
pub(super) enum LedgerHandle {
    InProcess(Arc<Tenant>, Caller),
    Remote(Arc<RemoteRelay>),
}

/// A relay that runs as another process, and user.
#[derive(Debug)]
pub(super) struct RemoteRelay {
    remote: RelayClient,
    identity: OnceCell<CallerIdentity>,
}

/// Who a caller is, and for whom it speaks unless it says otherwise.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CallerIdentity {
    vantage: String,
    pub(super) caller: String,
    pub(super) agent: String,
    pub(super) subject: String,
}

impl CallerIdentity {
    pub(super) fn new(tenant: &Tenant, caller: &Caller) -> Self {
        Self {
            vantage: tenant.registration.config.vantage.as_str_name().to_owned(),
            caller: caller.name().to_owned(),
            agent: caller
                .agent(None)
                .map(|agent| agent.agent_id)
                .unwrap_or_default(),
            subject: caller.default_subject().unwrap_or_default().to_owned(),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct RunningCallName {
    pub(super) id: String,
    pub(super) server: String,
}

impl LedgerHandle {
    pub(super) fn remote(remote: RelayClient) -> Self {
        Self::Remote(Arc::new(RemoteRelay {
            remote,
            identity: OnceCell::new(),
        }))
    }

    /// The caller's name; a separate process is only ever one caller.
    pub(super) fn caller(&self) -> &str {
        match self {
            Self::InProcess(_, caller) => caller.name(),
            Self::Remote(_) => "",
        }
    }

    /// Sends an authorization request in the format of `POST /v1/ask`.
    ///
    /// # Errors
    /// Why it has no answer.
    pub(super) async fn authorize(
        &self,
        request: Value,
        token_recipient: TokenRecipient,
    ) -> Result<AuthorizationResponse, String> {
        match self {
            Self::InProcess(tenant, caller) => {
                let request = AuthorizationRequest {
                    token_recipient,
                    ..from_json(request)?
                };
                authorize_action(tenant, caller, request)
                    .await
                    .map_err(error_message)
            }
            Self::Remote(relay) => {
                let answer = relay.send(Method::POST, "/mcp", &request).await?;
                serde_json::from_slice(&answer)
                    .map_err(|error| format!("the relay's answer cannot be read: {error}"))
            }
        }
    }

    pub(super) async fn identity(&self) -> Result<CallerIdentity, String> {
        match self {
            Self::InProcess(tenant, caller) => Ok(CallerIdentity::new(tenant, caller)),
            Self::Remote(relay) => relay.identity().await.cloned(),
        }
    }

    /// Gives a running call more time, and returns whether it may go on.
    pub(super) async fn prolong(&self, request_id: &str, server: &str) -> bool {
        match self {
            Self::InProcess(tenant, caller) => tenant
                .outcomes
                .prolong(request_id, caller, server)
                .await
                .is_ok_and(|go| go),
            Self::Remote(relay) => {
                let call = RunningCallName {
                    id: request_id.to_owned(),
                    server: server.to_owned(),
                };
                let answer = relay.send(Method::PUT, "/mcp", &json!(call)).await;
                answer.is_ok_and(|answer| {
                    serde_json::from_slice::<Value>(&answer)
                        .is_ok_and(|answer| answer.get("go") == Some(&true.into()))
                })
            }
        }
    }

    /// Returns the access token of a running call again, if it may still have it.
    pub(super) async fn token(&self, request_id: &str) -> Option<AccessToken> {
        let Self::InProcess(tenant, caller) = self else {
            return None;
        };

        let recipient = TokenRecipient::Server;
        let asking = tenant
            .authorizer
            .wait(request_id, caller, recipient, Duration::ZERO);
        asking.await.ok()?.token
    }

    /// Reports the outcome of a call.
    ///
    /// # Errors
    /// Why the relay did not take it: then it records the outcome as unknown after a while.
    pub(super) async fn report(&self, request_id: &str, outcome: CallEnd) -> Result<(), String> {
        let has_result = outcome.result.is_some();
        match self.send_report(request_id, outcome).await {
            // A scan accepts more than the relay's parser, such as any depth.
            Err(why) if has_result => {
                let sending = self.send_report(request_id, unreadable().into());
                sending.await.map_err(|_| why)
            }
            sent => sent,
        }
    }

    async fn send_report(&self, request_id: &str, outcome: CallEnd) -> Result<(), String> {
        let body = outcome.into_body();
        match self {
            Self::InProcess(tenant, caller) => {
                let (room, _permit) = tenant
                    .bodies
                    .take(caller.name(), body.len(), BodyKind::Report)
                    .await;
                let outcome = OutcomeReport::read(body.into(), room)
                    .await
                    .map_err(error_message)?;
                let reporting = tenant.outcomes.report(request_id, caller, outcome, false);
                reporting.await.map(drop).map_err(error_message)
            }
            Self::Remote(relay) => {
                relay.identity().await?;
                let path = format!("/v1/ask/{request_id}/outcome");
                relay.call(Method::POST, &path, body).await.map(drop)
            }
        }
    }

    /// Records events as `POST /v1/events` takes them.
    ///
    /// # Errors
    /// Why the relay did not take them all.
    pub(super) async fn record(&self, events: &[Value]) -> Result<(), String> {
        for events in events.chunks(EVENTS_MAX) {
            match self {
                Self::InProcess(tenant, caller) => {
                    let events: Vec<EventReport> = from_json(events.into())?;
                    tenant
                        .recorder
                        .record_events(&events, caller, Acknowledgement::EventsOnDisk)
                        .await
                        .map(drop)
                        .map_err(error_message)?;
                }
                Self::Remote(relay) => relay
                    .send(Method::POST, "/v1/events", &json!({ "events": events }))
                    .await
                    .map(drop)?,
            }
        }
        Ok(())
    }
}

impl RemoteRelay {
    /// Sends a request, once the relay's vantage has been checked.
    async fn send(&self, method: Method, path: &str, body: &Value) -> Result<Bytes, String> {
        self.identity().await?;
        self.call(method, path, body.to_string()).await
    }

    /// Also checks that the relay's vantage is self-reported: a gateway's relay would vouch for
    /// what is only the agent's own report.
    async fn identity(&self) -> Result<&CallerIdentity, String> {
        let fetch = async || {
            let response = self.call(Method::GET, "/mcp", String::new()).await?;
            let found: CallerIdentity = serde_json::from_slice(&response)
                .map_err(|error| format!("the relay's response is not JSON: {error}"))?;
            if found.vantage == v1::Vantage::SelfReported.as_str_name() {
                return Ok(found);
            }

            Err(
                "this relay records what is observed outside of agents. A proxy on the machine of \
                 the agent needs a relay with `vantage = \"self-reported\"`"
                    .to_owned(),
            )
        };

        self.identity.get_or_try_init(fetch).await
    }

    async fn call(&self, method: Method, path: &str, body: String) -> Result<Bytes, String> {
        let (status, answer) = self
            .remote
            .call(method, path, body, REQUEST_TIMEOUT)
            .await
            .map_err(|error| format!("{error:#}"))?;
        if matches!(status, StatusCode::OK | StatusCode::ACCEPTED) {
            return Ok(answer);
        }

        let problem: Value = serde_json::from_slice(&answer).unwrap_or_default();
        Err(text(&problem, "message")
            .map_or_else(|| format!("the relay answered {status}"), str::to_owned))
    }
}

/// Requests a verdict on a call that may be a retry: models call again once an approval is granted.
pub(super) async fn authorize_action(
    tenant: &Arc<Tenant>,
    caller: &Caller,
    request: AuthorizationRequest,
) -> Result<AuthorizationResponse, ApiError> {
    let mut action = json!([
        request.session,
        request.agent,
        request.server,
        request.tool,
        request.arguments
    ]);
    if let Some(digest) = &request.arguments_digest {
        action = json!([action, digest]);
    }
    action.sort_all_objects();
    let action = format!("mcp:{}", hex::encode(Sha256::digest(action.to_string())));

    let request = AuthorizationRequest {
        via: VIA_MCP,
        ..request
    };
    tenant
        .authorizer
        .authorize_action(request, &action, caller)
        .await
}

fn from_json<T: DeserializeOwned>(json: Value) -> Result<T, String> {
    serde_json::from_value(json).map_err(|error| error.to_string())
}

fn error_message(problem: ApiError) -> String {
    problem.message
}
