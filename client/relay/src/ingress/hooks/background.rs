//! Commands that run in the background. The hook after such a call reports only its start.
//!
//! Claude Code reports the end later: in a notification through its prompt hook, or as the result
//! of the tool that stops a task. The other agents never do.

use proofline_ledger::EXIT_CODE;
use serde_json::Value;

use super::{
    before_call::request_of,
    call_ids::{CallIds, id_prefix},
    dialect::{CodingAgent, HookInput},
};
use crate::{
    authorization::HookReport,
    identity::caller::Caller,
    protocol::{
        request::{OutcomeReport, ReportedStatus},
        response::ApiError,
    },
    sessions::judged_calls::CallerRecords,
    tenant::Tenant,
};

/// Returns whether the hook after a call says that its command still runs.
pub(super) fn is_start(agent: CodingAgent, input: &HookInput) -> bool {
    match agent {
        // The editors use this dialect, and say it only in the call's arguments.
        CodingAgent::ClaudeCode => {
            let argument = |name: &str| input.tool_input.get(name).unwrap_or(&Value::Null);
            let is_requested = input.tool_input.get("command").is_some()
                && input.server().is_empty()
                && (argument("isBackground") == true
                    || argument("is_background") == true
                    || argument("mode") == "async");

            input.hook_event_name == "PostToolUse" && (is_requested || task_id(input).is_some())
        }

        // A command's own output comes after "Output:", so it cannot begin like this.
        CodingAgent::GeminiCli => {
            let text = response_text(input, "llmContent").unwrap_or("");
            let text = text.trim_start_matches("<untrusted_context>\n");

            input.tool_name.as_deref() == Some("run_shell_command")
                && (text.starts_with("Command moved to background")
                    || text.starts_with("Command is running in background"))
        }

        // Its hook runs once the process has ended.
        CodingAgent::Codex => false,
    }
}

/// Returns Claude Code's id for the task that a call has started.
fn task_id(input: &HookInput) -> Option<&str> {
    let member = match input.tool_name.as_deref()? {
        "Bash" | "PowerShell" => "backgroundTaskId",
        "Monitor" => "taskId",
        _ => return None,
    };
    response_text(input, member)
}

fn response_text<'a>(input: &'a HookInput, member: &str) -> Option<&'a str> {
    input.tool_response.get(member)?.as_str()
}

/// Follows the hook after a call: remembers the task that it started, or ends the one it stopped.
pub(super) async fn follow_task(
    input: &HookInput,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    let records = CallerRecords {
        store: &tenant.storage.store,
        caller: caller.name(),
    };
    if let Some((task, call_id)) = task_id(input).zip(input.tool_use_id.as_deref()) {
        records
            .remember_task(&input.session_id, task, call_id)
            .await;
    }

    let is_stop = input.tool_name.as_deref() == Some("TaskStop");
    let Some(task) = response_text(input, "task_id").filter(|_| is_stop) else {
        return Ok(());
    };
    let Some(call_id) = records.call_of_task(&input.session_id, task)? else {
        return Ok(());
    };

    let outcome = OutcomeReport::from_status(ReportedStatus::Cancelled, String::new());
    report_end(input, call_id, outcome, caller, tenant).await
}

/// Ends the call that a prompt reports on, if it is Claude Code's notification of a task's end.
pub(super) async fn follow_notification(
    input: &HookInput,
    prompt: &str,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    match read_notification(prompt) {
        Some((call_id, outcome)) => report_end(input, call_id, outcome, caller, tenant).await,
        None => Ok(()),
    }
}

async fn report_end(
    input: &HookInput,
    call_id: String,
    outcome: OutcomeReport,
    caller: &Caller,
    tenant: &Tenant,
) -> Result<(), ApiError> {
    let agent = CodingAgent::ClaudeCode;
    let mut call = input.clone();
    call.tool_use_id = Some(call_id);

    let ids = CallIds::new(agent, &call);
    let prefix = id_prefix(agent, &ids.action, tenant)?;
    let report = HookReport {
        has_arguments: false,
        is_start: false,
        call: request_of(agent, call, &ids, &prefix),
        prefix,
        released_id: ids.call.unwrap_or(ids.action),
    };
    tenant.authorizer.report_end(&report, outcome, caller).await;
    Ok(())
}

/// Returns the id of the call that started a task, and how the task ended.
fn read_notification(prompt: &str) -> Option<(String, OutcomeReport)> {
    // The members after the summary may hold the command's output.
    let (head, rest) = prompt
        .strip_prefix("<task-notification>")?
        .split_once("<summary>")?;
    let (summary, _) = rest.split_once("</summary>")?;
    let member = |name: &str| {
        let (_, value) = head.split_once(&format!("<{name}>"))?;
        Some(value.split_once('<')?.0)
    };

    let status = match member("status")? {
        "completed" => ReportedStatus::Succeeded,
        "failed" => ReportedStatus::Failed,
        "killed" | "stopped" => ReportedStatus::Cancelled,
        _ => return None,
    };
    let error_type = exit_code(summary)
        .filter(|_| status == ReportedStatus::Failed)
        .map_or_else(String::new, |code| format!("{EXIT_CODE}{code}"));

    let outcome = OutcomeReport {
        result: Some(Value::from(summary)),
        ..OutcomeReport::from_status(status, error_type)
    };
    Some((member("tool-use-id")?.to_owned(), outcome))
}

/// Reads the end of a summary, which is `exit code 3` or `(exit 3)`.
fn exit_code(summary: &str) -> Option<i64> {
    let (words, code) = summary.trim_end_matches(')').rsplit_once(' ')?;
    let is_code = words.ends_with("exit code") || words.ends_with("(exit");
    code.parse().ok().filter(|_| is_code)
}
