//! The hook before a tool call: requests a verdict, and explains a denial.

use std::sync::Arc;

use super::{
    call_ids::{CallIds, id_prefix},
    dialect::{CodingAgent, HookInput},
};
use crate::{
    identity::caller::Caller,
    protocol::{
        request::{AuthorizationRequest, TokenRecipient},
        response::{ApiError, AuthorizationResponse, Verdict},
    },
    sessions::judged_calls::VIA_HOOK,
    tenant::Tenant,
};
use crate::{recording::event::request_id, sessions::call_record::CallRecord};

/// Long enough for the ledger to elect a new leader, and shorter than an agent's hook timeout.
const AUTHORIZATION_TIMEOUT_MS: u64 = 10_000;

/// Requests a verdict on a call. The caller's own agent acts, also in the sessions of its
/// sub-agents.
pub(super) async fn authorize(
    agent: CodingAgent,
    call: HookInput,
    caller: &Caller,
    tenant: &Arc<Tenant>,
) -> Result<AuthorizationResponse, ApiError> {
    let ids = CallIds::new(agent, &call);
    let mut request = request_of(agent, call, &ids, &id_prefix(agent, &ids.action, tenant)?);

    // A call that an earlier release has answered keeps its id.
    if let Some(id) = ids.call
        && CallRecord::read(&tenant.storage.store, &request_id(caller, &id))?
            .is_some_and(|it| it.outcome.is_none())
    {
        request.id = Some(id);
    }

    tenant
        .authorizer
        .authorize_action(request, &ids.action, caller)
        .await
}

/// Builds the request of a call. Its id covers the arguments, because agents reuse their call ids.
pub(super) fn request_of(
    agent: CodingAgent,
    call: HookInput,
    ids: &CallIds,
    prefix: &str,
) -> AuthorizationRequest {
    // Without an id each hook is a separate call: two equal calls never share one verdict.
    let id = match ids.call.as_ref().and_then(|id| id.rsplit_once(':')) {
        Some((_, digest)) => format!("{prefix}.{digest}"),
        None => format!("{prefix}.{}", uuid::Uuid::now_v7().simple()),
    };

    AuthorizationRequest {
        can_confirm: agent.asks_its_user(&call),
        is_self_test: call.proofline_self_test,
        id: Some(id.clone()),
        session: ids.session.clone(),
        parent_session: ids.parent_session.clone(),
        agent: None,
        subject: None,
        purpose: None,
        credential: None,
        server: call.server().to_owned(),
        turn: call.turn(),
        model: call.model(),
        tool: call.tool_name.unwrap_or_default(),
        tool_alias: None,
        call_id: call.tool_use_id.unwrap_or(id),
        arguments: call.tool_input,
        arguments_digest: None,
        arguments_incomplete: false,
        cwd: call.cwd,
        branch: call.proofline_branch,
        worktrees: call.proofline_worktrees,
        unsaved: call.proofline_unsaved,
        prompt: None,
        action_key: None,
        workload_token: None,
        workload: None,
        timeout_ms: AUTHORIZATION_TIMEOUT_MS,
        via: VIA_HOOK,
        token_recipient: TokenRecipient::Nobody,
    }
}

/// Explains to the model and the user why a call is stopped, and what to do next.
pub(super) fn denial_message(answer: &AuthorizationResponse) -> String {
    let rules = answer.rules();
    let explanation = answer
        .explanation
        .as_ref()
        .map_or_else(String::new, |text| format!(" {text}"));

    match (
        answer.verdict,
        answer.approval.as_ref().or(answer.index.as_ref()),
    ) {
        (Verdict::Deny, _) if answer.explanation.is_some() => format!("Proofline:{explanation}"),
        _ if answer.awaits_confirmation && answer.explanation.is_some() => {
            format!("Proofline:{explanation}")
        }
        // Without `wait` the approval cannot be granted.
        (Verdict::RequireApproval, Some(index)) if answer.wait.is_some() => format!(
            "Proofline: this call needs approval {index}, because of {rules}.{explanation} {} Then \
             try the same call again in this session, with the same arguments.",
            answer.remedy()
        ),
        (Verdict::StepUp, _) => {
            let location = answer
                .sign_in
                .as_ref()
                .map_or_else(String::new, |location| format!(" at {location}"));
            format!(
                "Proofline: {rules} requires that the person signs in \
                 again{location}.{explanation} Then try the same call again."
            )
        }
        _ => format!("Proofline: {}", answer.message),
    }
}
