//! The hook after a tool call: reads the call and its outcome.

use proofline_ledger::EXIT_CODE;

use super::{
    before_call::request_of,
    call_ids::{CallIds, id_prefix},
    dialect::{CodingAgent, HookInput},
};
use crate::{
    authorization::HookReport,
    identity::caller::Caller,
    protocol::{report_body::ReportBody, request::OutcomeReport, response::ApiError},
    tenant::Tenant,
};

pub(super) async fn report(
    agent: CodingAgent,
    mut call: HookInput,
    body: &ReportBody,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    let error_type = agent
        .exit_code(&call)
        .map(|code| format!("{EXIT_CODE}{code}"));
    let mut outcome = OutcomeReport::of_status(agent.status(&call), error_type.unwrap_or_default());
    outcome.duration_ms = call.duration_ms.as_u64().unwrap_or(0);
    outcome.result = [call.tool_response.take(), call.error.take()]
        .into_iter()
        .find(|value| !value.is_null());
    outcome.note_cuts(body, "tool_response");

    let ids = CallIds::new(agent, &call);
    let prefix = id_prefix(agent, &ids.action, tenant)?;
    let report = HookReport {
        has_arguments: !call.tool_input.is_null() && !body.has_cut("tool_input"),
        call: request_of(agent, call, &ids, &prefix),
        prefix,
        released_id: ids.call.unwrap_or(ids.action),
    };
    tenant
        .authorizer
        .report_hook(&report, outcome, caller)
        .await
}
