//! Reads what a server's message says about the call that it belongs to. A result is only scanned, and
//! copied once.

use proofline_ledger::UNREADABLE_RESULT;
use serde_json::{Value, json};

use crate::protocol::json_scan::RawObject;

/// Room for the members of a report around its result.
const ENVELOPE_BYTES: usize = 1 << 10;

/// The error codes with which the SDKs pass on a closed connection and a timeout. The call may still
/// finish.
const GAVE_UP: [&str; 3] = ["-32000", "-32001", "408"];

/// The body of a report to the relay.
#[derive(Debug)]
pub(super) struct CallEnd {
    /// An object with the status.
    pub(super) members: Value,
    /// JSON text.
    pub(super) result: Option<String>,
}

#[derive(Debug)]
pub(super) enum CallProgress {
    Ended(CallEnd),
    /// The client is to call again, with this `requestState`.
    NeedsInput(Option<String>),
    /// It continues as the task with this id.
    Task(String),
}

impl From<Value> for CallEnd {
    fn from(members: Value) -> Self {
        Self {
            members,
            result: None,
        }
    }
}

impl CallEnd {
    pub(super) fn into_body(self) -> String {
        let members = self.members.to_string();
        let Some(mut body) = self.result else {
            return members;
        };
        body.insert_str(0, r#"{"result":"#);
        body + "," + members.trim_start_matches('{')
    }
}

impl CallProgress {
    pub(super) fn from_result(result: &RawObject<'_>) -> Self {
        // Revision 2025-11-25 nests the task.
        let (kind, nested) = (result.text("resultType"), result.object("task"));
        let task = nested
            .as_ref()
            .or((kind.as_deref() == Some("task")).then_some(result));
        if let Some((task, id)) = task.and_then(|task| Some((task, task.text("taskId")?))) {
            return task_outcome(task).map_or(Self::Task(id), Self::Ended);
        }

        match kind.as_deref() {
            Some("input_required") => {
                let state = result.parse("requestState");
                Self::NeedsInput(state.as_ref().and_then(Value::as_str).map(str::to_owned))
            }
            Some("complete") | None => Self::Ended(outcome(result)),
            Some(_) => Self::Ended(unreadable().into()),
        }
    }
}

/// The outcome of a call whose result the client got, and the proxy could not read.
pub(super) fn unreadable() -> Value {
    json!({ "status": "unknown", "error_type": UNREADABLE_RESULT })
}

pub(super) fn failure(error: &RawObject<'_>) -> CallEnd {
    let code = error
        .parse("code")
        .map_or_else(String::new, |it| it.to_string());
    let status = if GAVE_UP.contains(&code.as_str()) {
        "unknown"
    } else {
        "failed"
    };
    CallEnd {
        members: json!({ "status": status, "error_type": code }),
        result: error.get("message").map(|it| it.get().to_owned()),
    }
}

/// Returns the outcome of a task that has ended. In revision 2025-11-25 the result of a completed
/// one comes with `tasks/result`.
pub(super) fn task_outcome(task: &RawObject<'_>) -> Option<CallEnd> {
    match task.text("status")?.as_str() {
        "completed" => task.object("result").as_ref().map(outcome),
        "failed" => Some(failure(&task.object("error").unwrap_or_default())),
        "cancelled" => Some(json!({ "status": "cancelled" }).into()),
        _ => None,
    }
}

fn outcome(result: &RawObject<'_>) -> CallEnd {
    CallEnd {
        members: match result.parse("isError") {
            Some(Value::Bool(true)) => json!({ "status": "failed", "error_type": "tool_error" }),
            _ => json!({ "status": "succeeded" }),
        },
        result: Some(content(result)),
    }
}

/// Returns the blocks of a tool's result, a resource or a prompt as the result of a tool.
fn content(result: &RawObject<'_>) -> String {
    let of_messages = result
        .objects("messages")
        .filter_map(|it| it.object("content"));
    let blocks = result.objects("content").chain(of_messages);
    let blocks = blocks.map(|block| ("", block, ""));
    let resources = result.objects("contents");
    let resources = resources.map(|it| (r#"{"type":"resource","resource":"#, it, "}"));

    let mut envelope = String::with_capacity(result.bytes() + ENVELOPE_BYTES);
    envelope.push_str(r#"{"content":["#);
    for (position, (before, block, after)) in blocks.chain(resources).enumerate() {
        envelope.extend([if position == 0 { "" } else { "," }, before]);
        push_without_data(&mut envelope, &block, &["resource"]);
        envelope.push_str(after);
    }

    let structured = result
        .get("structuredContent")
        .map_or("null", |it| it.get());
    envelope + r#"],"structuredContent":"# + structured + "}"
}

/// Copies an object without its binary data, also that in its members `nested`. The relay reads
/// none, and a large image must not make it drop the text beside that.
fn push_without_data(json: &mut String, object: &RawObject<'_>, nested: &[&str]) {
    json.push('{');
    for (position, (name, value)) in object.members().enumerate() {
        let separator = if position == 0 { "" } else { "," };
        json.extend([separator, &Value::from(name).to_string(), ":"]);
        match name {
            "data" | "blob" => json.push_str(r#""""#),
            _ if nested.contains(&name) => push_without_data(json, &RawObject::new(value), &[]),
            _ => json.push_str(value.get()),
        }
    }
    json.push('}');
}

#[cfg(test)]
mod tests {
    use proofline_tools::ToolResult;

    use super::*;

    /// Returns what the relay makes of a result.
    fn progress(result: &Value) -> Value {
        let raw = serde_json::value::to_raw_value(result).unwrap();
        match CallProgress::from_result(&RawObject::new(&raw)) {
            CallProgress::NeedsInput(state) => json!({ "needs": state }),
            CallProgress::Task(id) => json!({ "task": id }),
            CallProgress::Ended(end) => {
                let mut body: Value = serde_json::from_str(&end.into_body()).unwrap();
                if let Some(result) = body.get_mut("result") {
                    *result = ToolResult::read(result.take()).value;
                }
                body
            }
        }
    }

    #[test]
    fn timeout_is_no_failure() {
        for (code, status) in [(-32001, "unknown"), (408, "unknown"), (-32602, "failed")] {
            let raw = serde_json::value::to_raw_value(&json!({ "code": code })).unwrap();
            assert_eq!(failure(&RawObject::new(&raw)).members["status"], status);
        }
    }

    #[test]
    fn blocks_stay_apart_without_their_data() {
        let blocks = |data: &str| {
            json!([
                { "type": "text", "text": "{}" },
                { "type": "image", "data": data },
                { "type": "resource", "resource": { "uri": "docs://a", "blob": data } },
                { "type": "resource_link", "uri": "docs://b", "description": "data" },
            ])
        };
        let raw = serde_json::value::to_raw_value(&json!({ "content": blocks("AAAA") })).unwrap();
        let sent: Value = serde_json::from_str(&content(&RawObject::new(&raw))).unwrap();
        assert_eq!(sent["content"], blocks(""));
    }

    #[test]
    fn result_ends_or_continues_its_call() {
        let said = json!([{ "type": "text", "text": "{\"id\": 7}" }]);
        let done = || json!({ "status": "succeeded", "result": { "id": 7 } });
        let mixed = json!([
            { "type": "text", "text": "a\\" }, { "type": "image", "data": "AAAA" }, { "text": 7 },
            { "type": "resource", "resource": { "text": "\"b\"" } }, "c",
        ]);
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
                json!({ "content": mixed }),
                json!({ "status": "succeeded", "result": "a\\\n\"b\"" }),
            ),
            (
                json!({ "isError": true, "content": [] }),
                json!({ "status": "failed", "error_type": "tool_error", "result": [] }),
            ),
            (
                json!({ "resultType": "input_required", "requestState": "s" }),
                json!({ "needs": "s" }),
            ),
            (
                json!({ "resultType": "task", "taskId": "t", "status": "working" }),
                json!({ "task": "t" }),
            ),
            (
                json!({ "task": { "taskId": "t", "status": "completed" } }),
                json!({ "task": "t" }),
            ),
            (json!({ "resultType": "later" }), unreadable()),
        ];
        for (result, expected) in cases {
            assert_eq!(progress(&result), expected, "{result}");
        }
    }
}
