//! Reads a tool's result. Every way in calls [`ToolResult::read`], so a result means the same in
//! each: a reporter only renames its framework's blocks into MCP's.
//!
//! Invariant: nothing is left out silently. A block that is no text sets `has_dropped_block`, and a
//! result of which nothing was read has a value for which [`is_unread`] holds.

use std::{borrow::Cow, sync::LazyLock};

use regex::{Captures, Regex};
use serde_json::Value;

use crate::parse_exact;

/// The members of an MCP result.
const ENVELOPE_MEMBERS: [&str; 5] = [
    "content",
    "structuredContent",
    "isError",
    "resultType",
    "_meta",
];
/// What a model can read of a link.
const LINK_MEMBERS: [&str; 4] = ["name", "title", "description", "uri"];
/// The only member of the object in which servers wrap any other value.
const WRAPPER: &str = "result";
const UNREAD: &str = "[not read]";

/// What a tool returned, in the same form through every entry point.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ToolResult {
    /// Its structured content, or else the JSON in its blocks, or else their text. Several blocks of
    /// JSON are a list.
    pub value: Value,
    /// Text that the model was given beside the value, unless it only repeats that.
    pub other_text: Option<String>,
    /// Whether the envelope says that the call failed.
    pub is_error: bool,
    /// Whether the model may have read more, such as an image or a file.
    pub has_dropped_block: bool,
}

impl ToolResult {
    /// Understands MCP results, lists of content blocks, JSON texts, and plain values.
    pub fn read(given: Value) -> Self {
        if is_block_list(&given) {
            return Self::from_blocks(&given, Value::Null);
        }
        if !is_envelope(&given) {
            return Self {
                value: parsed(given),
                ..Self::default()
            };
        }

        let mut envelope = given;
        let mut take = |name: &str| envelope.get_mut(name).map_or(Value::Null, Value::take);
        Self {
            is_error: take("isError") == true,
            ..Self::from_blocks(&take("content"), take("structuredContent"))
        }
    }

    /// Stands for a result that the agent got, and that could not be read at all.
    pub fn unread() -> Self {
        Self {
            value: UNREAD.into(),
            has_dropped_block: true,
            ..Self::default()
        }
    }

    /// Returns its size without the envelope: that of its text, or of its value as compact JSON.
    pub fn size_bytes(&self) -> u64 {
        let value = match &self.value {
            Value::Null => 0,
            Value::String(text) if text == UNREAD => 0,
            Value::String(text) => text.len(),
            value => value.to_string().len(),
        };
        (value + self.other_text.as_ref().map_or(0, String::len)) as u64
    }

    fn from_blocks(content: &Value, structured: Value) -> Self {
        let blocks = match content {
            Value::Array(blocks) => blocks.as_slice(),
            Value::Null => &[],
            block => std::slice::from_ref(block),
        };
        let texts: Vec<_> = blocks.iter().filter_map(text_of_block).collect();
        let has_dropped_block = texts.len() < blocks.len();

        // Some servers send `{}` where they have no structured content.
        let is_structured = match &structured {
            Value::Null => false,
            Value::Object(members) => !members.is_empty(),
            _ => true,
        };
        let (value, other_text) = if is_structured {
            with_structured(structured, &texts)
        } else if texts.is_empty() && has_dropped_block {
            return Self::unread();
        } else {
            from_texts(&texts)
        };

        Self {
            value,
            other_text: Some(other_text).filter(|text| !text.is_empty()),
            is_error: false,
            has_dropped_block,
        }
    }
}

/// Returns whether a result's value stands for one that nobody has read: the mark of a cut, or
/// that of [`ToolResult::unread`].
pub(crate) fn is_unread(value: &Value) -> bool {
    value.as_str().is_some_and(|text| {
        text == UNREAD || (text.starts_with("[cut from ") && text.ends_with(" bytes]"))
    })
}

/// Returns whether a value has no number, flag or text anywhere.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.iter().all(is_empty),
        Value::Object(members) => members.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Returns whether a text begins like a JSON object, or like a list of objects or texts.
pub(crate) fn looks_like_json(text: &str) -> bool {
    let start = text.chars().filter(|it| !it.is_whitespace()).take(2);
    ["[\"", "[{", "{\""].contains(&String::from_iter(start).as_str())
}

/// Returns the value that a server has wrapped as `{"result": ...}`.
pub(crate) fn unwrapped(value: &Value) -> Option<&Value> {
    let members = value.as_object().filter(|members| members.len() == 1)?;
    members.get(WRAPPER)
}

/// Returns the steps of a path after the one into that wrapper.
pub(crate) fn steps_in_wrapper(steps: &[String]) -> Option<&[String]> {
    let (first, rest) = steps.split_first()?;
    (first == WRAPPER).then_some(rest)
}

fn is_envelope(value: &Value) -> bool {
    let Some(members) = value.as_object() else {
        return false;
    };

    // A tool's own object may have a list named `content` too, so it takes a further sign.
    let has_status = members.contains_key("isError") || members.contains_key("resultType");
    let has_blocks = members.get("content").is_some_and(|content| {
        is_block_list(content)
            || content
                .as_array()
                .is_some_and(|blocks| has_status || (blocks.is_empty() && members.len() > 1))
    });
    (has_blocks || members.contains_key("structuredContent"))
        && members
            .keys()
            .all(|name| ENVELOPE_MEMBERS.contains(&name.as_str()))
}

/// Returns whether a value is a list of content blocks, even without an envelope around it.
fn is_block_list(value: &Value) -> bool {
    let is_block = |block: &Value| {
        let has = |member: &str| block.get(member).is_some();
        match block.get("type").and_then(Value::as_str) {
            Some("text") => block.get("text").is_some_and(Value::is_string),
            Some("resource") => has("resource"),
            Some("resource_link") => has("uri"),
            // A list of files has such types too, but no data.
            Some("image" | "audio" | "file" | "document") => {
                has("data") || has("base64") || block.get("source").is_some_and(Value::is_object)
            }
            Some(_) | None => false,
        }
    };
    value
        .as_array()
        .is_some_and(|blocks| !blocks.is_empty() && blocks.iter().all(is_block))
}

/// Returns `None` if the model may get more from the block than a text.
fn text_of_block(block: &Value) -> Option<Cow<'_, str>> {
    let text = match block.get("type").and_then(Value::as_str) {
        Some("text") => block.get("text")?,
        Some("resource") if block.pointer("/resource/blob").is_none() => {
            block.pointer("/resource/text")?
        }
        Some("resource_link") => {
            let parts = LINK_MEMBERS.iter().filter_map(|it| block.get(it)?.as_str());
            return Some(Vec::from_iter(parts).join("\n").into());
        }
        Some(_) => return None,
        None => block,
    };
    text.as_str().map(Cow::from)
}

/// Returns the value of structured content, and the text that says more.
fn with_structured(structured: Value, texts: &[Cow<'_, str>]) -> (Value, String) {
    let inner = unwrapped(&structured).unwrap_or(&structured);
    let shows = |text: &str, value: &Value| {
        value.as_str() == Some(text) || parse_json(text).as_ref() == Some(value)
    };

    // Servers repeat the value in one block, or a list in one block for each element.
    let is_in_one = matches!(texts, [text] if shows(text, inner) || shows(text, &structured));
    let is_repeated = is_in_one
        || inner.as_array().is_some_and(|items| {
            items.len() == texts.len() && texts.iter().zip(items).all(|(it, item)| shows(it, item))
        });

    match (is_repeated, inner) {
        (true, Value::String(text)) => (parsed(text.as_str().into()), String::new()),
        (true, _) => (structured, String::new()),
        (false, _) => (parsed(structured), texts.join("\n")),
    }
}

/// Returns the JSON in some blocks, and the text of the others. Without any, that text is the value.
fn from_texts(texts: &[Cow<'_, str>]) -> (Value, String) {
    let (mut values, mut others) = (Vec::new(), Vec::new());
    for text in texts {
        match parse_structure(text) {
            Some(value) => values.push(value),
            None => others.push(text.as_ref()),
        }
    }

    // A list with a broken element must not pass for a shorter one.
    let is_text = values.is_empty() || others.iter().copied().any(looks_like_json);
    if is_text && !texts.is_empty() {
        return (texts.join("\n").into(), String::new());
    }

    // A list in a block is a page of the whole one.
    let elements = |value| match value {
        Value::Array(items) => items,
        value => vec![value],
    };
    let value = match <[Value; 1]>::try_from(values) {
        Ok([only]) => only,
        Err(several) => several.into_iter().flat_map(elements).collect(),
    };
    (value, others.join("\n"))
}

fn parsed(value: Value) -> Value {
    let text = unwrapped(&value).unwrap_or(&value).as_str();
    text.and_then(parse_structure).unwrap_or(value)
}

fn parse_structure(text: &str) -> Option<Value> {
    let is_structure = text.trim_start().starts_with(['{', '[']);
    is_structure.then(|| parse_json(text))?
}

/// Also takes the `NaN` and `Infinity` that Python writes, as null.
fn parse_json(text: &str) -> Option<Value> {
    static TOKENS: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"("(?:[^"\\]|\\.)*"?)|NaN|-?Infinity"#).expect("the pattern is valid")
    });

    parse_exact(text.as_bytes()).ok().or_else(|| {
        if !text.contains("NaN") && !text.contains("Infinity") {
            return None;
        }
        let finite = TOKENS.replace_all(text, |token: &Captures<'_>| {
            token.get(1).map_or("null", |it| it.as_str()).to_owned()
        });
        parse_exact(finite.as_bytes()).ok()
    })
}
