//! The hook after a tool call: reads the call and its outcome.

use std::time::Duration;

use proofline_ledger::EXIT_CODE;
use serde_json::Value;

use super::{
    background,
    before_call::request_of,
    call_ids::{CallIds, id_prefix},
    dialect::{CodingAgent, HookInput},
};
use crate::{
    authorization::HookReport,
    identity::caller::Caller,
    protocol::{
        report_body::ReportBody,
        request::{OutcomeReport, ReportedStatus, STILL_RUNNING},
        response::ApiError,
    },
    tenant::Tenant,
};

/// Readers then take the time between the call and its outcome.
const NOT_REPORTED: u64 = 0;

pub(super) async fn report(
    agent: CodingAgent,
    mut call: HookInput,
    body: &ReportBody,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    if agent == CodingAgent::ClaudeCode {
        background::follow_task(&call, caller, tenant).await?;
    }

    let is_start = background::is_start(agent, &call);
    let mut outcome = if is_start {
        OutcomeReport::from_status(ReportedStatus::Unknown, STILL_RUNNING.to_owned())
    } else {
        let error_type = agent
            .exit_code(&call)
            .map_or_else(String::new, |code| format!("{EXIT_CODE}{code}"));
        OutcomeReport {
            duration_ms: milliseconds(&call.duration_ms).unwrap_or(NOT_REPORTED),
            ..OutcomeReport::from_status(agent.status(&call), error_type)
        }
    };
    outcome.result = [call.tool_response.take(), call.error.take()]
        .into_iter()
        .find(|value| !value.is_null());
    outcome.record_cuts(body, "tool_response");

    let ids = CallIds::new(agent, &call);
    let prefix = id_prefix(agent, &ids.action, tenant)?;
    let report = HookReport {
        has_arguments: !call.tool_input.is_null() && !body.has_cut("tool_input"),
        is_start,
        call: request_of(agent, call, &ids, &prefix),
        prefix,
        released_id: ids.call.unwrap_or(ids.action),
    };
    tenant
        .authorizer
        .report_hook(&report, outcome, caller)
        .await
}

/// Reads a number of milliseconds, also one with a fraction or in quotes.
fn milliseconds(value: &Value) -> Option<u64> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;
    let duration = Duration::try_from_secs_f64(number.ceil() / 1e3).ok()?;
    duration.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn durations_are_read_in_each_form() {
        let read = [
            json!(1_001),
            json!(12.5),
            json!("40"),
            json!(-3),
            json!("soon"),
        ]
        .map(|it| milliseconds(&it));
        assert_eq!(read, [Some(1_001), Some(13), Some(40), None, None]);
    }
}
