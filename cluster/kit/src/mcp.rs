//! Messages of MCP, and what a session shows of them.

use serde_json::{Value, json};

/// Returns a request that calls a tool.
pub fn call(id: u64, tool: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": { "name": tool, "arguments": { "customer": 7 } } })
}

/// Returns whether a response is the denial by the rule `no-drop`.
pub fn denied(answer: &Value) -> bool {
    answer["result"]["isError"] == true
        && answer["result"]["content"][0]["text"]
            .as_str()
            .unwrap()
            .contains("no-drop")
}

/// Returns the events of one kind in a session.
pub fn events(session: &Value, kind: &str) -> Vec<Value> {
    let entries = session["entries"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    entries
        .iter()
        .filter_map(|entry| entry["core"]["event"]["event"].get(kind))
        .filter(|it| !it.is_null())
        .cloned()
        .collect()
}
