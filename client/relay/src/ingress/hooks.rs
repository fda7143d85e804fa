//! Hooks of coding agents: they record a prompt, request a verdict before a tool call, and report
//! its outcome afterwards.
//!
//! Invariant: the response to a pre-call hook denies the call, has the agent ask its user, or is
//! empty. An explicit allow would skip the agent's own permission prompt. A shell call's ticket is in a
//! header, and only for a guard that asks, because older guards print the body to the agent.

mod after_call;
mod background;
mod before_call;
mod call_ids;
mod dialect;
mod editors;
mod prompt;
mod self_test;
mod setup;
mod status;

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderValue, Response, StatusCode, header},
    response::IntoResponse as _,
    routing::post,
};
use proofline_connect::{AGENT_VERSION_HEADER, Agent, TICKET_HEADER};
use serde_json::json;

pub use self::setup::{SetupArguments, setup};
use self::{
    before_call::denial_message,
    call_ids::CallIds,
    dialect::{CodingAgent, HookInput, HookPhase},
    editors::Editor,
    self_test::SelfTest,
};
use crate::{
    identity::caller::{Caller, RequestOrigin},
    ingress::Relay,
    protocol::{
        body_budget::{BODY_BYTES_MAX, BodyRoom},
        json_scan::VALUES_MAX,
        report_body::ReportBody,
        request::read,
        response::{ApiError, ErrorCode, response},
    },
    sessions::judged_calls::{CallerRecords, HookedSession, remove_description},
    tenant::Tenant,
};

/// Returns the routes of the hooks. Earlier releases printed addresses with the token in their
/// path, so those are served too.
pub(crate) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route("/v1/hooks/{agent}", post(by_header).get(status_by_header))
        .route("/hooks/{token}/{agent}", post(by_path).get(status_by_path))
}

pub(crate) fn is_hook(path: &str) -> bool {
    path.starts_with("/v1/hooks/") || path.starts_with("/hooks/")
}

/// Why a request is refused whatever it holds.
#[derive(Clone)]
pub(crate) struct Refusal(pub(crate) ApiError);

async fn status_by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path(agent): Path<String>,
    headers: HeaderMap,
) -> Response<Body> {
    let authorization = headers
        .get(header::AUTHORIZATION)
        .map(|value| value.to_str().unwrap_or_default());

    match status::status(&relay, &agent, authorization, origin).await {
        Ok(status) => response(StatusCode::OK, &status),
        Err(problem) => problem.into_http_response(),
    }
}

async fn status_by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path((token, agent)): Path<(String, String)>,
) -> Response<Body> {
    let authorization = format!("Bearer {token}");

    match status::status(&relay, &agent, Some(&authorization), origin).await {
        Ok(status) => response(StatusCode::OK, &status),
        Err(problem) => problem.into_http_response(),
    }
}

async fn by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path(agent): Path<String>,
    headers: HeaderMap,
    request: Request,
) -> Response<Body> {
    let authorization = headers
        .get(header::AUTHORIZATION)
        .map(|value| value.to_str().unwrap_or_default());
    let ticket = match headers.get(TICKET_HEADER) {
        Some(_) => Ticket::Wanted,
        None => Ticket::Unwanted,
    };
    answer(&relay, &agent, authorization, origin, ticket, request).await
}

async fn by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path((token, agent)): Path<(String, String)>,
    request: Request,
) -> Response<Body> {
    let authorization = format!("Bearer {token}");

    answer(
        &relay,
        &agent,
        Some(&authorization),
        origin,
        Ticket::Unwanted,
        request,
    )
    .await
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ticket {
    Wanted,
    Unwanted,
}

/// Answers one hook. Before a call every failure is a denial, also that of authentication.
async fn answer(
    relay: &Relay,
    agent: &str,
    authorization: Option<&str>,
    origin: RequestOrigin,
    ticket: Ticket,
    request: Request,
) -> Response<Body> {
    let Some(agent) = CodingAgent::named(agent) else {
        let message = format!("there are no hooks for {agent:?}");
        return ApiError::new(ErrorCode::NotFound, message).into_denial();
    };

    // Input that cannot be read is denied if it may come from the hook before a call.
    let unreadable = |problem: ApiError| {
        format!(
            "Proofline cannot read this call, so it may not run: {}",
            problem.message
        )
    };
    let refusal = request.extensions().get::<Refusal>().cloned();
    let agent_version = request.headers().get(AGENT_VERSION_HEADER).cloned();
    let room = request
        .extensions()
        .get()
        .copied()
        .unwrap_or(BodyRoom::Lacking);
    let body = match ReportBody::read(request.into_body(), room).await {
        Ok(body) => body,
        Err(problem) => {
            let denial = agent.denial(agent.before_call(), &unreadable(problem));
            return response(StatusCode::OK, &denial);
        }
    };

    let editor = Editor::detect(agent, &body.json);
    let map = editor.map_or(agent.name(), Editor::name);
    let authenticate = async || {
        if let Some(Refusal(problem)) = &refusal {
            return Err(problem.clone());
        }
        let (caller, tenant) = relay.caller_with(authorization, origin).await?;
        Ok::<_, ApiError>((caller.with_hook_map(map), tenant))
    };

    // With another status than 200, some agents would run the call.
    let deny = |event: &str, why: &str| {
        let denial = match editor {
            Some(editor) => editor.denial(why),
            None => agent.denial(event, why),
        };
        response(StatusCode::OK, &denial)
    };

    let (phase, mut call) = match parse_hook(agent, editor, &body.json) {
        Ok(parsed) => parsed,
        Err(problem) => match Agent::from(agent).blocking_event_in(&body.json) {
            Some(event) => return deny(event, &unreadable(problem)),
            None => return problem.into_denial(),
        },
    };
    if let Some(Ok(version)) = agent_version.as_ref().map(HeaderValue::to_str) {
        version.clone_into(&mut call.agent_version);
    }

    match phase {
        HookPhase::Before => {
            let event = call.hook_event_name.clone();
            let can_ask = agent.asks_its_user(&call);
            let needs_ticket = ticket == Ticket::Wanted
                && call.tool_name.as_deref() == Some(Agent::from(agent).shell_tool());
            let mut ticket = None;
            let authorizing = async {
                let (caller, tenant) = authenticate().await?;
                if body.is_cut() && room == BodyRoom::Lacking {
                    return Err(ApiError::no_room());
                }
                if body.is_cut() {
                    return Err(ApiError::new(
                        ErrorCode::TooLarge,
                        format!(
                            "the call has more than {BODY_BYTES_MAX} bytes or {VALUES_MAX} JSON \
                             values, and cannot be judged"
                        ),
                    ));
                }

                let self_test = SelfTest::detect(&call, Agent::from(agent).shell_tool())?;
                remember_session(agent, &call, &caller, &tenant).await?;
                if let Some(scheduled) = agent.scheduled_prompt(&call) {
                    prompt::remember_schedule(scheduled, &caller, &tenant).await?;
                }

                let answer = before_call::authorize(agent, call, &caller, &tenant).await?;
                if needs_ticket {
                    ticket = tenant.shell_tokens.ticket(&answer, &caller)?;
                }
                Ok(match self_test {
                    Some(self_test) => self_test.answer(answer),
                    None => answer,
                })
            };

            match authorizing.await {
                Ok(answer) if answer.go => {
                    let header = ticket.map(|ticket| [(TICKET_HEADER, ticket)]);
                    (header, response(StatusCode::OK, &json!({}))).into_response()
                }
                Ok(answer) if answer.awaits_confirmation && can_ask => {
                    let question = CodingAgent::question(&event, &denial_message(&answer));
                    response(StatusCode::OK, &question)
                }
                Ok(answer) => deny(&event, &denial_message(&answer)),
                Err(problem) => deny(&event, &format!("Proofline: {}", problem.message)),
            }
        }
        HookPhase::Prompt | HookPhase::SubAgent | HookPhase::After => {
            let reporting = async {
                let (caller, tenant) = authenticate().await?;
                match phase {
                    HookPhase::SubAgent => remember_session(agent, &call, &caller, &tenant).await,
                    HookPhase::Prompt => {
                        remember_session(agent, &call, &caller, &tenant).await?;
                        prompt::record(agent, call, &caller, &tenant).await
                    }
                    HookPhase::Before | HookPhase::After => {
                        after_call::report(agent, call, &body, &caller, &tenant).await
                    }
                }
            };

            match reporting.await {
                Ok(()) => response(StatusCode::OK, &json!({})),
                Err(problem) => problem.into_http_response(),
            }
        }
    }
}

fn parse_hook(
    agent: CodingAgent,
    editor: Option<Editor>,
    body: &[u8],
) -> Result<(HookPhase, HookInput), ApiError> {
    let mut call: HookInput = match editor {
        Some(editor) => editor.translate(body)?,
        None => read(body)?,
    };

    let Some(phase) = agent.phase(&call.hook_event_name) else {
        return Err(ApiError::invalid(
            "hook_event_name",
            "the relay answers only the hooks for a prompt, and before and after a tool call",
        ));
    };
    if matches!(phase, HookPhase::Before | HookPhase::After) && call.tool_name.is_none() {
        return Err(ApiError::invalid("tool_name", "missing field `tool_name`"));
    }

    remove_description(&mut call.tool_input);
    Ok((phase, call))
}

/// Stores which session a conversation belongs to, so that its telemetry joins that session.
async fn remember_session(
    agent: CodingAgent,
    input: &HookInput,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    // A self-test must not count as proof that the agent runs its hooks.
    if input.proofline_self_test {
        return Ok(());
    }

    let ids = CallIds::new(agent, input);
    let conversation = match &input.agent_id {
        Some(sub_agent) if !ids.parent_session.is_empty() => sub_agent,
        _ => &input.session_id,
    };
    let hooked = HookedSession {
        session: ids.session,
        parent_session: ids.parent_session,
        agent: caller.agent(None)?.agent_id,
    };

    let records = CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    };
    records.remember_session(conversation, &hooked).await;
    Ok(())
}

#[cfg(test)]
mod tests;
