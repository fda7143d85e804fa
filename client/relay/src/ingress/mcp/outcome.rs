//! Reads what a server's message says about the call that it belongs to.

use proofline_ledger::UNREADABLE_RESULT;
use proofline_tools::ToolResult;
use serde_json::{Value, json};

use super::message::text;

#[derive(Debug, PartialEq)]
pub(super) enum CallProgress {
    /// It has ended with this outcome.
    Ended(Value),
    /// The client is to call again, with this `requestState`.
    NeedsInput(Option<String>),
    /// It continues as the task with this id.
    Task(String),
}

impl CallProgress {
    pub(super) fn from_result(result: &Value) -> Self {
        // Revision 2025-11-25 nests the task.
        let task = result
            .get("task")
            .or_else(|| (text(result, "resultType") == Some("task")).then_some(result));
        if let Some((task, id)) = task.and_then(|task| Some((task, text(task, "taskId")?))) {
            return task_outcome(task).map_or_else(|| Self::Task(id.to_owned()), Self::Ended);
        }

        match text(result, "resultType") {
            Some("input_required") => Self::NeedsInput(
                result
                    .get("requestState")
                    .and_then(Value::as_str)
                    .map(str::to_owned),
            ),
            Some("complete") | None => Self::Ended(outcome(result)),
            Some(_) => Self::Ended(unreadable()),
        }
    }
}

/// The outcome of a call whose result the client got, and the proxy could not read.
pub(super) fn unreadable() -> Value {
    json!({ "status": "unknown", "error_type": UNREADABLE_RESULT })
}

pub(super) fn failure(error: Option<&Value>) -> Value {
    let code = error
        .and_then(|error| error.get("code"))
        .map_or_else(String::new, Value::to_string);
    json!({ "status": "failed", "error_type": code, "result": error.and_then(|error| error.get("message")) })
}

/// Returns the outcome of a task that has ended. In revision 2025-11-25 the result of a completed
/// one comes with `tasks/result`.
pub(super) fn task_outcome(task: &Value) -> Option<Value> {
    match (text(task, "status")?, task.get("result")) {
        ("completed", Some(result)) => Some(outcome(result)),
        ("failed", _) => Some(failure(task.get("error"))),
        ("cancelled", _) => Some(json!({ "status": "cancelled" })),
        _ => None,
    }
}

fn outcome(result: &Value) -> Value {
    if result.get("isError") == Some(&Value::Bool(true)) {
        json!({ "status": "failed", "error_type": "tool_error", "result": content(result) })
    } else {
        json!({ "status": "succeeded", "result": content(result) })
    }
}

/// Returns what a result shows, without images and other data. The model may have read a text
/// beside the structured content.
fn content(result: &Value) -> Value {
    let list = |name: &str| {
        result
            .get(name)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };
    let blocks = list("content")
        .chain(list("contents"))
        .chain(list("messages").filter_map(|message| message.get("content")));
    let texts = blocks
        .filter_map(|block| text(block, "text").or_else(|| text(block.get("resource")?, "text")));
    let joined = texts.collect::<Vec<_>>().join("\n");

    let envelope = json!({
        "content": [{ "type": "text", "text": joined }],
        "structuredContent": result.get("structuredContent"),
    });
    let read = ToolResult::read(envelope.clone());
    if read.other_text.is_some() {
        envelope
    } else {
        read.value
    }
}

#[cfg(test)]
mod tests {
    use super::{CallProgress::*, *};

    #[test]
    fn result_ends_or_continues_its_call() {
        let (said, done) = (json!([{ "type": "text", "text": "{\"id\": 7}" }]), || {
            Ended(json!({ "status": "succeeded", "result": { "id": 7 } }))
        });
        let cases = [
            (json!({ "content": said }), done()),
            (
                json!({ "content": said, "structuredContent": { "id": 7 } }),
                done(),
            ),
            (
                json!({ "contents": [{ "uri": "crm://7", "text": "{\"id\": 7}" }] }),
                done(),
            ),
            (
                json!({ "messages": [{ "role": "user", "content": said[0] }] }),
                done(),
            ),
            (
                json!({ "resultType": "task", "taskId": "t", "status": "completed", "result": { "content": said } }),
                done(),
            ),
            (
                json!({ "isError": true, "content": [] }),
                Ended(json!({ "status": "failed", "error_type": "tool_error", "result": "" })),
            ),
            (
                json!({ "resultType": "input_required", "requestState": "s" }),
                NeedsInput(Some("s".to_owned())),
            ),
            (
                json!({ "resultType": "task", "taskId": "t", "status": "working" }),
                Task("t".to_owned()),
            ),
            (
                json!({ "task": { "taskId": "t", "status": "completed" } }),
                Task("t".to_owned()),
            ),
            (json!({ "resultType": "later" }), Ended(unreadable())),
        ];
        for (result, expected) in cases {
            assert_eq!(CallProgress::from_result(&result), expected, "{result}");
        }
    }
}
