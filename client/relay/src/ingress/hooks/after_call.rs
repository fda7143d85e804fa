//! The hook after a tool call: finds the call's authorization request, and reports the outcome.

use std::sync::Arc;

use proofline_ledger::EXIT_CODE;

use super::{
    call_ids::{CallIds, id_prefix},
    dialect::{CodingAgent, HookInput},
    stopped,
};
use crate::{
    identity::caller::Caller,
    protocol::{
        report_body::ReportBody,
        request::{OutcomeReport, ReportedStatus},
        response::ApiError,
    },
    sessions::judged_calls::{CallerRecords, root},
    tenant::Tenant,
};

/// Reports the outcome of a call. Without an id it picks the oldest running call with the same
/// session, tool and arguments: it makes no difference which of several equal calls has ended.
pub(super) async fn report(
    agent: CodingAgent,
    call: HookInput,
    body: &ReportBody,
    caller: &Caller,
    tenant: &Arc<Tenant>,
) -> Result<(), ApiError> {
    let ids = CallIds::new(agent, &call);
    let prefix = id_prefix(agent, &ids.action, tenant)?;

    // Release 0.2.0 did not key the prefix, and its calls may still run.
    let oldest_running = || {
        [&ids.action, &prefix]
            .into_iter()
            .find_map(|prefix| tenant.outcomes.oldest_running_call(prefix, caller))
    };
    let request_id = ids.call.clone().or_else(oldest_running);
    let call_id = call.tool_use_id.clone().or_else(|| request_id.clone());

    // A stopped call is not running. If the agent gave it no id, only the prefix finds it.
    let records = CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    };
    let root = root(&ids.session, &ids.parent_session);
    let judged = match &call_id {
        Some(call_id) => records.call(root, call_id)?,
        None => records
            .unmatched_calls(root)?
            .into_iter()
            .map(|unmatched| unmatched.call)
            .rfind(|judged| judged.id().starts_with(&prefix)),
    };
    let stopped_call = judged
        .filter(|judged| judged.is_hooked && !judged.is_allowed && !judged.awaits_confirmation);

    // A command that has an exit code ran, even though it failed.
    let status = agent.status(&call);
    let error_type = agent
        .exit_code(&call)
        .map(|code| format!("{EXIT_CODE}{code}"));
    let has_run = matches!(status, ReportedStatus::Succeeded | ReportedStatus::Unknown)
        || error_type.is_some();
    if has_run && let Some(judged) = &stopped_call {
        return Ok(stopped::record_run(root, judged, caller, tenant).await?);
    }

    // A call without an id of its own was given that of its request.
    let stopped_ids = || {
        stopped_call
            .as_ref()
            .map(|judged| (judged.id().to_owned(), judged.id().to_owned()))
    };
    let (request_id, call_id) = request_id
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
            .find(|value| !value.is_null()),
        is_cut: false,
    };
    outcome.note_cuts(body, "tool_response");
    tenant
        .outcomes
        .report(&request_id, caller, outcome, false)
        .await?;

    // Once an outcome is noted, the call's telemetry is dropped. But telemetry may still supply an
    // unknown outcome, or show that a stopped call ran.
    if status != ReportedStatus::Unknown && stopped_call.is_none() {
        let note = records.note_outcome(root, &call_id);
        tenant.storage.store.write_best_effort(vec![note]).await;
    }
    Ok(())
}
