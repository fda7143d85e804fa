//! Hooks of coding agents: they record a prompt, request a verdict before a tool call, and report
//! its outcome afterwards.
//!
//! Invariant: the response to a pre-call hook either denies the call or is empty. An explicit allow
//! would skip the agent's own permission prompt.

mod command;
mod dialect;
mod prompt;
mod setup;
mod status;
mod stopped;

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, State},
    http::{HeaderMap, Response, StatusCode, header},
    routing::post,
};
use proofline_ledger::EXIT_CODE;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use self::dialect::{HookInput, HookPhase};
pub use self::{
    command::{HookArguments, hook},
    dialect::CodingAgent,
    setup::{SetupArguments, setup},
};
use crate::{
    identity::caller::{Caller, RequestOrigin},
    ingress::Relay,
    protocol::{
        json_scan::VALUES_MAX,
        report_body::{BODY_BYTES_MAX, ReportBody},
        request::{AuthorizationRequest, OutcomeReport, ReportedStatus, read},
        response::{ApiError, AuthorizationResponse, ErrorCode, Verdict, response},
    },
    sessions::judged_calls::{CallerRecords, HookedSession, VIA_HOOK, remove_description, root},
    storage::fault::Fault,
    tenant::Tenant,
};

/// Long enough for the ledger to elect a new leader, and shorter than an agent's hook timeout.
const AUTHORIZATION_TIMEOUT_MS: u64 = 10_000;
/// How much of a digest an id has.
const DIGITS: usize = 32;

/// Earlier releases printed addresses with the token in their path.
pub(crate) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route("/v1/hooks/{agent}", post(by_header).get(status_by_header))
        .route("/hooks/{token}/{agent}", post(by_path).get(status_by_path))
}

async fn status_by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path(agent): Path<String>,
    headers: HeaderMap,
) -> Response<Body> {
    let shown = headers
        .get(header::AUTHORIZATION)
        .map(|value| value.to_str().unwrap_or_default());
    status::status(&relay, &agent, shown, origin)
        .await
        .map_or_else(ApiError::into_http_response, |it| {
            response(StatusCode::OK, &it)
        })
}

async fn status_by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path((token, agent)): Path<(String, String)>,
) -> Response<Body> {
    let found = status::status(&relay, &agent, Some(&format!("Bearer {token}")), origin).await;
    found.map_or_else(ApiError::into_http_response, |it| {
        response(StatusCode::OK, &it)
    })
}

async fn by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path(agent): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Response<Body> {
    let shown = headers
        .get(header::AUTHORIZATION)
        .map(|value| value.to_str().unwrap_or_default());
    answer(&relay, &agent, shown, origin, body).await
}

async fn by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Path((token, agent)): Path<(String, String)>,
    body: Body,
) -> Response<Body> {
    answer(
        &relay,
        &agent,
        Some(&format!("Bearer {token}")),
        origin,
        body,
    )
    .await
}

async fn answer(
    relay: &Relay,
    agent: &str,
    shown: Option<&str>,
    origin: RequestOrigin,
    body: Body,
) -> Response<Body> {
    let Some(agent) = CodingAgent::named(agent) else {
        return ApiError::new(
            ErrorCode::NotFound,
            format!("there are no hooks for {agent:?}"),
        )
        .into_denial();
    };
    // With another status than 200, some agents would run the call.
    let deny = |event: &str, why: &str| response(StatusCode::OK, &agent.denial(event, why));
    let deny_unreadable = |event: &str, problem: ApiError| {
        deny(
            event,
            &format!(
                "Proofline cannot read this call, so it may not run: {}",
                problem.message
            ),
        )
    };
    let body = match ReportBody::read(body).await {
        Ok(body) => body,
        Err(problem) => return deny_unreadable(agent.before_call(), problem),
    };
    let (moment, call) = match parse_hook(agent, &body.json) {
        Ok(parsed) => parsed,
        Err(problem) => match agent.blocking_event_in(&body.json) {
            Some(event) => return deny_unreadable(event, problem),
            None => return problem.into_denial(),
        },
    };
    match moment {
        HookPhase::Before => {
            let event = call.hook_event_name.clone();
            let asking = async {
                let (caller, tenant) = relay.caller_with(shown, origin)?;
                if body.is_cut() {
                    return Err(ApiError::new(
                        ErrorCode::TooLarge,
                        format!(
                            "the call has more than {BODY_BYTES_MAX} bytes or {VALUES_MAX} JSON \
                             values, and cannot be judged"
                        ),
                    ));
                }
                remember_session(agent, &call, &caller, &tenant).await?;
                if let Some(scheduled) = agent.scheduled_prompt(&call) {
                    prompt::remember_schedule(scheduled, &caller, &tenant).await?;
                }
                before_call(agent, call, &caller.with_hook_map(agent.name()), &tenant).await
            };
            match asking.await {
                Ok(answer) if answer.go => response(StatusCode::OK, &json!({})),
                Ok(answer) => deny(&event, &denial_message(&answer)),
                Err(problem) => deny(&event, &format!("Proofline: {}", problem.message)),
            }
        }
        HookPhase::Prompt | HookPhase::SubAgent | HookPhase::After => {
            let reporting = async {
                let (caller, tenant) = relay.caller_with(shown, origin)?;
                match moment {
                    HookPhase::SubAgent => remember_session(agent, &call, &caller, &tenant).await,
                    HookPhase::Prompt => {
                        remember_session(agent, &call, &caller, &tenant).await?;
                        prompt::record(agent, call, &caller, &tenant).await
                    }
                    HookPhase::Before | HookPhase::After => {
                        after_call(agent, call, &body, &caller, &tenant).await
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

fn parse_hook(agent: CodingAgent, body: &[u8]) -> Result<(HookPhase, HookInput), ApiError> {
    let mut call: HookInput = read(body)?;
    let moment = agent.phase(&call.hook_event_name);
    let moment = moment.ok_or_else(|| {
        ApiError::invalid(
            "hook_event_name",
            "the relay answers only the hooks for a prompt, and before and after a tool call",
        )
    })?;
    if matches!(moment, HookPhase::Before | HookPhase::After) && call.tool_name.is_none() {
        return Err(ApiError::invalid("tool_name", "missing field `tool_name`"));
    }
    remove_description(&mut call.tool_input);
    Ok((moment, call))
}

/// The ids of a hooked call.
struct CallIds {
    session: String,
    /// Of a sub-agent: the session that it was started from.
    parent_session: String,
    /// The same for equal calls of a session.
    action: String,
    /// Of this call alone, where the agent gives it an id.
    call: Option<String>,
}

impl CallIds {
    fn new(agent: CodingAgent, call: &HookInput) -> Self {
        let main = call.session_id.clone();
        let (session, parent_session) = match call.agent_id.as_deref() {
            Some(sub_agent) if !sub_agent.is_empty() => (format!("{main}/{sub_agent}"), main),
            _ => (main, String::new()),
        };
        let action = digest(
            agent,
            json!([session, call.server(), call.tool_name, call.tool_input]),
        );
        let id = call
            .tool_use_id
            .as_ref()
            .map(|id| digest(agent, json!([session, id])));
        Self {
            session,
            parent_session,
            action,
            call: id,
        }
    }
}

fn digest(agent: CodingAgent, mut value: Value) -> String {
    value.sort_all_objects();
    let mut digits = hex::encode(Sha256::digest(value.to_string()));
    digits.truncate(DIGITS);
    format!("{}:{digits}", agent.name())
}

/// The request id of a call that the agent gives none begins with this. It enters the log, so it
/// must not reveal the arguments.
fn id_prefix(agent: CodingAgent, action: &str, tenant: &Tenant) -> Result<String, Fault> {
    let digest = tenant
        .storage
        .content
        .policy
        .keyed_digest(tenant.id(), &["request id", action])?;
    Ok(format!(
        "{}:{}",
        agent.name(),
        hex::encode(digest.split_at(DIGITS / 2).0)
    ))
}

/// Lets the conversation's telemetry find the session.
async fn remember_session(
    agent: CodingAgent,
    input: &HookInput,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    if input.proofline_self_test {
        return Ok(());
    }
    let CallIds {
        session,
        parent_session,
        ..
    } = CallIds::new(agent, input);
    let conversation = input
        .agent_id
        .as_deref()
        .filter(|_| !parent_session.is_empty())
        .unwrap_or(&input.session_id);
    let hooked = HookedSession {
        session,
        parent_session,
        agent: caller.agent(None)?.agent_id,
    };
    CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    }
    .remember_session(conversation, &hooked)
    .await;
    Ok(())
}

/// Requests a verdict on a call. The caller's own agent acts, also in the sessions of its
/// sub-agents.
async fn before_call(
    agent: CodingAgent,
    call: HookInput,
    caller: &Caller,
    tenant: &Arc<Tenant>,
) -> Result<AuthorizationResponse, ApiError> {
    let names = CallIds::new(agent, &call);
    // Without an id each hook is a separate call: two equal calls never share one verdict.
    let id = match names.call {
        Some(id) => id,
        None => format!(
            "{}.{}",
            id_prefix(agent, &names.action, tenant)?,
            uuid::Uuid::now_v7().simple()
        ),
    };
    let question = AuthorizationRequest {
        id: Some(id.clone()),
        session: names.session,
        parent_session: names.parent_session,
        agent: None,
        subject: None,
        purpose: None,
        credential: None,
        server: call.server().to_owned(),
        turn: call.turn(),
        tool: call.tool_name.unwrap_or_default(),
        call_id: call.tool_use_id.unwrap_or(id),
        arguments: call.tool_input,
        arguments_digest: None,
        arguments_incomplete: false,
        cwd: call.cwd,
        prompt: None,
        action_key: None,
        workload_token: None,
        timeout_ms: AUTHORIZATION_TIMEOUT_MS,
        via: VIA_HOOK,
    };
    tenant
        .authorizer
        .authorize_action(question, &names.action, caller)
        .await
}

/// Reports the outcome of a call. Without an id it picks the oldest running call with the same
/// session, tool and arguments: it makes no difference which of several equal calls has ended.
async fn after_call(
    agent: CodingAgent,
    call: HookInput,
    body: &ReportBody,
    caller: &Caller,
    tenant: &Arc<Tenant>,
) -> Result<(), ApiError> {
    let names = CallIds::new(agent, &call);
    let prefix = id_prefix(agent, &names.action, tenant)?;
    // Release 0.2.0 did not key the prefix, and its calls may still run.
    let running = || {
        [&names.action, &prefix]
            .into_iter()
            .find_map(|prefix| tenant.outcomes.oldest_running_call(prefix, caller))
    };
    let id = names.call.clone().or_else(running);
    let (records, root) = (
        CallerRecords {
            store: &tenant.storage.store,
            caller: caller.name(),
        },
        root(&names.session, &names.parent_session),
    );
    let (status, error_type) = (
        agent.status(&call),
        agent
            .exit_code(&call)
            .map(|code| format!("{EXIT_CODE}{code}")),
    );
    let call_id = call.tool_use_id.clone().or_else(|| id.clone());
    let judged = match &call_id {
        Some(call_id) => records.call(root, call_id)?,
        None => records
            .unmatched_calls(root)?
            .into_iter()
            .map(|it| it.call)
            .rfind(|it| it.id().starts_with(&prefix)),
    };
    let has_run = matches!(status, ReportedStatus::Succeeded | ReportedStatus::Unknown)
        || error_type.is_some();
    let stopped_call = judged.filter(|judged| judged.is_hooked && !judged.is_allowed);
    if let Some(judged) = stopped_call.as_ref().filter(|_| has_run) {
        return Ok(stopped::record_run(root, judged, caller, tenant).await?);
    }
    let stopped_ids = || {
        stopped_call
            .as_ref()
            .map(|judged| (judged.id().to_owned(), judged.id().to_owned()))
    };
    let (id, call_id) = id
        .zip(call_id)
        .or_else(stopped_ids)
        .ok_or_else(|| ApiError::unknown_id(&prefix))?;
    let mut outcome = OutcomeReport {
        status,
        error_type: error_type.unwrap_or_default(),
        records: 0,
        bytes_in: 0,
        bytes_out: 0,
        duration_ms: call.duration_ms.as_u64().unwrap_or(0),
        amount_minor: 0,
        result: [call.tool_response, call.error]
            .into_iter()
            .find(|it| !it.is_null()),
        is_cut: false,
    };
    outcome.note_cuts(body, "tool_response");
    tenant.outcomes.report(&id, caller, outcome, false).await?;
    // Telemetry may still show that a stopped call ran.
    if status != ReportedStatus::Unknown && stopped_call.is_none() {
        tenant
            .storage
            .store
            .write_best_effort(vec![records.note_outcome(root, &call_id)])
            .await;
    }
    Ok(())
}

/// Explains to the model and the user why a call is denied, and what to do next.
fn denial_message(answer: &AuthorizationResponse) -> String {
    let rules: Vec<_> = answer.why.iter().map(|it| it.rule.as_str()).collect();
    let rules = if rules.is_empty() {
        "the ledger".to_owned()
    } else {
        rules.join(", ")
    };
    let explanation = answer
        .explanation
        .as_ref()
        .map_or_else(String::new, |it| format!(" {it}"));
    match (answer.verdict, &answer.index) {
        (Verdict::Deny, _) if answer.explanation.is_some() => format!("Proofline:{explanation}"),
        // Without `wait` the approval cannot be granted.
        (Verdict::RequireApproval, Some(index)) if answer.wait.is_some() => format!(
            "Proofline: this call needs approval {index}, because of {rules}.{explanation} A \
             responder can grant it with `proofline approval grant {index}`. Then try the same \
             call again in this session, with the same arguments."
        ),
        (Verdict::StepUp, _) => {
            let place = answer
                .sign_in
                .as_ref()
                .map_or_else(String::new, |place| format!(" at {place}"));
            format!(
                "Proofline: {rules} requires that the person signs in again{place}.{explanation} \
                 Then try the same call again."
            )
        }
        _ => format!("Proofline: {}", answer.message),
    }
}

#[cfg(test)]
mod tests;
