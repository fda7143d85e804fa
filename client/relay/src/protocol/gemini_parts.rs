//! Renames the parts in which Gemini CLI reports the result of an MCP tool back into MCP's blocks.

use serde_json::{Value, json};

/// Returns any other result as it is.
pub(super) fn renamed(result: Value) -> Value {
    let parts = result.get("llmContent").and_then(Value::as_array);
    let Some(parts) = parts.filter(|parts| parts.iter().all(Value::is_object)) else {
        return result;
    };

    let block = |part: &Value| match part.get("text").and_then(Value::as_str) {
        Some(text) => json!({ "type": "text", "text": without_fence(text) }),
        None => json!({ "type": "resource", "resource": { "blob": "" } }),
    };
    json!({ "content": Value::from_iter(parts.iter().map(block)), "structuredContent": null })
}

fn without_fence(text: &str) -> &str {
    text.strip_prefix("<untrusted_context>\n")
        .and_then(|rest| rest.strip_suffix("\n</untrusted_context>"))
        .unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use proofline_tools::ToolResult;

    use super::*;

    #[test]
    fn parts_are_read_as_the_blocks_of_their_server() {
        let text = |id: u8| json!({ "text": format!("<untrusted_context>\n{{\"id\": {id}}}\n</untrusted_context>") });
        let image = json!({ "inlineData": { "mimeType": "image/png", "data": "AAAA" } });
        let given = json!({ "llmContent": [text(1), text(2), image], "returnDisplay": "" });

        let read = ToolResult::read(renamed(given));
        assert_eq!(
            (read.value, read.has_dropped_block),
            (json!([{ "id": 1 }, { "id": 2 }]), true)
        );
    }
}
