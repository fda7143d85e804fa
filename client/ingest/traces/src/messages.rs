//! Takes what a person or an agent said out of a run's or a model's messages.
//!
//! Invariant: no transcript is kept. It repeats the results of tools without their owners, so
//! erasing an owner would miss it, and the access request of the session's person would export it.

use serde_json::{Map, Value};

use crate::value;

/// Members that only a transcript has, whatever form its messages take.
const TRANSCRIPT_MEMBERS: [&str; 7] = [
    "messages",
    "chat_history",
    "intermediate_steps",
    "functionResponse",
    "function_response",
    "toolResult",
    "tool_call_id",
];
/// Where an input that has earlier messages beside it keeps the new text.
const PROMPT_MEMBERS: [&str; 4] = ["input", "prompt", "query", "question"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    User,
    Assistant,
    /// A tool, or the application.
    Other,
}

/// Returns the last text of the user in an input; the whole input if it has no messages.
pub(crate) fn user_text(input: &str) -> Option<String> {
    let value = value::read(input.into());
    let messages = find_messages(&value);
    if messages.is_empty() {
        return Some(input.to_owned());
    }

    let beside = PROMPT_MEMBERS.iter().find_map(|it| value.get(it)?.as_str());
    let beside = beside.filter(|text| !is_printed_structure(text));
    beside
        .map(str::to_owned)
        .or_else(|| last_text(&messages, Author::User))
}

/// Returns an output, or only its last answer if it repeats what others said.
pub(crate) fn without_transcript(output: &str) -> Option<String> {
    let value = value::read(output.into());
    let messages = find_messages(&value);
    if messages.iter().all(|it| it.0 == Author::Assistant) {
        return Some(output.to_owned());
    }
    last_text(&messages, Author::Assistant)
}

/// Returns the author and the content of each message. What may hold messages that cannot be told
/// apart counts as one of [`Author::Other`].
fn find_messages(value: &Value) -> Vec<(Author, &Value)> {
    const UNKNOWN: (Author, &Value) = (Author::Other, &Value::Null);

    match value {
        // Exporters cut long attributes, and print objects that have no JSON form.
        Value::String(text) if is_printed_structure(text) => vec![UNKNOWN],
        Value::Array(items) => match items.as_slice() {
            [Value::String(role), content] if let Some(author) = author(role) => {
                vec![(author, content)]
            }
            items => items.iter().flat_map(find_messages).collect(),
        },
        Value::Object(members) => {
            if let Some(message) = as_message(members) {
                return vec![message];
            }
            let found: Vec<_> = members.values().flat_map(find_messages).collect();
            let has_member = |name: &&str| members.contains_key(*name);
            if found.is_empty() && TRANSCRIPT_MEMBERS.iter().any(has_member) {
                return vec![UNKNOWN];
            }
            found
        }
        _ => Vec::new(),
    }
}

fn as_message(members: &Map<String, Value>) -> Option<(Author, &Value)> {
    let word = |name: &str| members.get(name).and_then(Value::as_str);
    let author = match word("role") {
        Some(role) => author(role).unwrap_or(Author::Other),
        None => author(word("type")?)?,
    };

    let content = ["parts", "content", "output"]
        .iter()
        .find_map(|name| members.get(*name))
        .or_else(|| members.get("data")?.get("content"))?;
    Some((author, content))
}

fn author(role: &str) -> Option<Author> {
    match role {
        "user" | "human" => Some(Author::User),
        "assistant" | "ai" | "model" => Some(Author::Assistant),
        "tool" | "system" | "developer" | "function_call_output" => Some(Author::Other),
        _ => None,
    }
}

/// Several frameworks send a tool's result as a message of the user, in a part that is no text.
fn last_text(messages: &[(Author, &Value)], author: Author) -> Option<String> {
    let mut own = messages.iter().rev().filter(|it| it.0 == author);
    own.find_map(|(_, content)| {
        let parts = content
            .as_array()
            .map_or(std::slice::from_ref(*content), Vec::as_slice);
        let texts: Vec<_> = parts.iter().filter_map(text_of_part).collect();
        (!texts.is_empty()).then(|| texts.join("\n"))
    })
}

fn text_of_part(part: &Value) -> Option<&str> {
    let text = match part.get("type").and_then(Value::as_str) {
        Some("text" | "input_text" | "output_text") => {
            part.get("content").or_else(|| part.get("text"))?
        }
        Some(_) => return None,
        None => part.get("text").unwrap_or(part),
    };
    text.as_str()
}

/// Returns whether a text begins like JSON or like Python's printed objects, as in `[Message(`.
fn is_printed_structure(text: &str) -> bool {
    let Some(inside) = text.trim_start().strip_prefix(['[', '{']) else {
        return false;
    };
    let inside = inside.trim_start();
    let after_name = inside.trim_start_matches(char::is_alphanumeric);
    inside.starts_with(['"', '\'', '{', '[']) || after_name.starts_with('(')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const RECORD: &str = "Elm Street 4";

    /// A run with one tool call, as each framework writes it.
    fn transcripts() -> Vec<Value> {
        let lc = |kind: &str, content: &str| json!({ "lc": 1, "type": "constructor", "kwargs": { "type": kind, "content": content } });
        vec![
            json!([
                { "role": "user", "parts": [{ "type": "text", "content": "earlier" }] },
                { "role": "user", "parts": [{ "type": "text", "content": "refund" }, { "type": "blob", "content": "AAAA" }] },
                { "role": "user", "parts": [{ "type": "tool_call_response", "result": RECORD }] },
                { "role": "assistant", "parts": [{ "type": "text", "content": "done" }] },
            ]),
            json!([
                { "role": "user", "content": "refund" },
                { "role": "user", "content": [{ "type": "tool_result", "content": RECORD }] },
                { "role": "assistant", "content": "done" },
            ]),
            json!([
                { "role": "user", "content": [{ "type": "input_text", "text": "refund" }] },
                { "type": "function_call_output", "output": RECORD },
                { "role": "assistant", "content": [{ "type": "output_text", "text": "done" }] },
            ]),
            json!({ "contents": [
                { "role": "user", "parts": [{ "text": "refund" }] },
                { "role": "user", "parts": [{ "function_response": { "response": RECORD } }] },
                { "role": "model", "parts": [{ "text": "done" }] },
            ] }),
            json!({ "messages": [["user", "refund"], ["tool", RECORD], ["ai", "done"]] }),
            json!({ "inputs": { "messages": [lc("human", "refund"), lc("tool", RECORD), lc("ai", "done")] } }),
            json!({ "input": "refund", "chat_history": [
                { "type": "human", "data": { "content": "earlier" } },
                { "type": "tool", "data": { "content": RECORD } },
                { "type": "ai", "data": { "content": "done" } },
            ] }),
        ]
    }

    #[test]
    fn transcript_gives_only_prompt_and_answer() {
        for transcript in transcripts().iter().map(Value::to_string) {
            let kept = [user_text(&transcript), without_transcript(&transcript)];
            assert_eq!(
                kept.each_ref().map(Option::as_deref),
                [Some("refund"), Some("done")],
                "{transcript}"
            );
        }
    }

    #[test]
    fn cut_or_printed_transcript_gives_nothing() {
        let cut = transcripts().into_iter().map(|transcript| {
            let mut text = transcript.to_string();
            text.truncate(text.len() - 3);
            text
        });
        let printed = [
            format!("{{'messages': [ToolMessage(content='{RECORD}')]}}"),
            format!("[ToolMessage(content='{RECORD}')]"),
            json!({ "messages": [format!("content='{RECORD}' name='find'")] }).to_string(),
            json!([{ "functionResponse": { "response": RECORD } }]).to_string(),
        ];
        for text in cut.chain(printed) {
            let kept = [user_text(&text), without_transcript(&text)];
            assert_eq!(kept, [None, None], "{text}");
        }
    }

    #[test]
    fn input_without_messages_stays_whole() {
        for input in [
            "plain",
            "[urgent] call",
            "42",
            r#"{"role":"admin","q":"x"}"#,
        ] {
            assert_eq!(user_text(input).as_deref(), Some(input));
        }
        let answer = r#"[{"role":"assistant","parts":[{"type":"tool_call","name":"find"}]}]"#;
        assert_eq!(without_transcript(answer).as_deref(), Some(answer));
    }
}
