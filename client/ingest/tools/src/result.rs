//! Reads a tool's result out of the envelopes that protocols and frameworks put around it.

use serde_json::Value;

/// The members of an MCP result.
const ENVELOPE_MEMBERS: [&str; 5] = [
    "content",
    "structuredContent",
    "isError",
    "resultType",
    "_meta",
];
const BLOCK_TYPES: [&str; 6] = [
    "text",
    "image",
    "audio",
    "file",
    "resource",
    "resource_link",
];

/// What a tool returned, in the same form through every entry point.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ToolResult {
    /// Its structured content, or else its text, parsed if that is a JSON object or list.
    pub value: Value,
    /// Text that the model was given beside the structured content, unless it is the same.
    pub other_text: Option<String>,
    /// Whether the envelope says that the call failed.
    pub is_error: bool,
}

impl ToolResult {
    /// Returns its size without the envelope: that of its text, or of its value as compact JSON.
    pub fn size_bytes(&self) -> u64 {
        let value = match &self.value {
            Value::Null => 0,
            Value::String(text) => text.len(),
            value => value.to_string().len(),
        };
        (value + self.other_text.as_ref().map_or(0, String::len)) as u64
    }

    /// Understands MCP results, lists of content blocks, JSON texts, and `{"result": TEXT}`, in
    /// which MCP servers wrap a text.
    pub fn read(given: Value) -> Self {
        if !is_envelope(&given) {
            return Self {
                value: parsed(text_of_blocks(&given).map_or(given, Value::String)),
                other_text: None,
                is_error: false,
            };
        }
        let is_error = given.get("isError") == Some(&Value::Bool(true));
        let text = given
            .get("content")
            .and_then(text_of_blocks)
            .unwrap_or_default();
        let Some(structured) = given
            .get("structuredContent")
            .filter(|content| !content.is_null())
        else {
            return Self {
                value: parsed(text.into()),
                other_text: None,
                is_error,
            };
        };
        if wrapped_text(structured) == Some(&text) {
            return Self {
                value: parsed(text.into()),
                other_text: None,
                is_error,
            };
        }
        let value = parsed(structured.clone());
        Self {
            other_text: Some(text)
                .filter(|text| !text.is_empty() && parsed(text.as_str().into()) != value),
            value,
            is_error,
        }
    }
}

fn is_envelope(value: &Value) -> bool {
    let Some(members) = value.as_object() else {
        return false;
    };
    let is_empty_result = members.len() > 1
        && members
            .get("content")
            .and_then(Value::as_array)
            .is_some_and(Vec::is_empty);
    let has_content = members.contains_key("structuredContent")
        || members.get("content").and_then(text_of_blocks).is_some();
    (has_content || is_empty_result)
        && members
            .keys()
            .all(|name| ENVELOPE_MEMBERS.contains(&name.as_str()))
}

/// Returns `None` unless the value is a list of content blocks.
fn text_of_blocks(value: &Value) -> Option<String> {
    let blocks = value.as_array().filter(|blocks| !blocks.is_empty())?;
    let is_block = |block: &Value| match block.get("type").and_then(Value::as_str) {
        Some("text") => block.get("text").is_some_and(Value::is_string),
        // A list of files has such types too, but no data.
        Some(kind) => {
            BLOCK_TYPES.contains(&kind)
                && ["data", "base64", "source", "resource", "uri"]
                    .iter()
                    .any(|member| block.get(member).is_some())
        }
        None => false,
    };
    let texts = blocks.iter().filter_map(|block| {
        block
            .get("text")
            .or_else(|| block.pointer("/resource/text"))?
            .as_str()
    });
    blocks
        .iter()
        .all(is_block)
        .then(|| texts.collect::<Vec<_>>().join("\n"))
}

fn wrapped_text(value: &Value) -> Option<&str> {
    value
        .as_object()
        .filter(|members| members.len() == 1)?
        .get("result")?
        .as_str()
}

fn parsed(value: Value) -> Value {
    let text = value
        .as_str()
        .or_else(|| wrapped_text(&value))
        .filter(|text| text.trim_start().starts_with(['{', '[']));
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_envelope_gives_the_same_record() {
        let (record, text) = (json!({ "id": 7 }), r#"{"id": 7}"#);
        let blocks = json!([{ "type": "text", "text": text }]);
        let forms = [
            record.clone(),
            json!(text),
            json!({ "result": text }),
            blocks.clone(),
            json!({ "content": blocks, "isError": false }),
            json!({ "content": blocks, "structuredContent": record }),
            json!({ "content": blocks, "structuredContent": { "result": text } }),
        ];
        for form in forms {
            assert_eq!(
                ToolResult::read(form.clone()),
                ToolResult {
                    value: record.clone(),
                    other_text: None,
                    is_error: false
                },
                "{form}"
            );
        }
    }

    #[test]
    fn errors_text_and_plain_records_are_kept() {
        let read = ToolResult::read(
            json!({ "content": [{ "type": "text", "text": "no" }], "structuredContent": { "a": 1 }, "isError": true }),
        );
        assert_eq!(
            read,
            ToolResult {
                value: json!({ "a": 1 }),
                other_text: Some("no".to_owned()),
                is_error: true
            }
        );
        for plain in [
            json!({ "content": "text" }),
            json!({ "result": "ok" }),
            json!([{ "type": "file", "name": "a" }]),
            json!("[1] is cited"),
        ] {
            assert_eq!(ToolResult::read(plain.clone()).value, plain);
        }
    }
}
