//! The beginning of a prompt, of arguments or of a result, as the table of the sample shows it.

use proofline_proofs::{Disclosure, EntryIndex, LogEntry};
use proofline_proto::content::{ContentKind, cut_from, cut_mark};
use proofline_proto::v1::{self, event::Body};
use serde_json::Value;

use super::describe::grouped;

/// The table shows this much of a payload. The file has all of it.
const LINES_MAX: usize = 12;
const CHARACTERS_MAX: usize = 600;
const REDACTION_MARK: &str = "[REDACTED:";
/// Tools that run a command line, even if no tool map says so.
const SHELL_TOOLS: [&str; 7] = [
    "bash",
    "shell",
    "powershell",
    "run_shell_command",
    "exec_command",
    "shell_command",
    "local_shell",
];

/// Returns what the file has of an entry's payload.
pub(super) type PayloadReader<'a> = &'a dyn Fn(EntryIndex, &v1::Commitment) -> Disclosure;

/// Returns the beginning of an entry's content, or says that it was erased.
pub(super) fn excerpt(entry: &LogEntry, payloads: PayloadReader<'_>) -> Option<String> {
    let event = entry.event.as_ref()?;
    let (kind, commitment) = event
        .payloads
        .iter()
        .find_map(|commitment| Some((ContentKind::from_event(event, commitment)?, commitment)))?;
    let stored = match payloads(entry.index, commitment) {
        Disclosure::Content(stored) => stored,
        Disclosure::ErasedBy(by) => return Some(format!("[erased by entry {by}]")),
        Disclosure::Absent => return None,
    };

    let original_bytes = cut_from(&stored);
    let stored = String::from_utf8_lossy(&stored);
    let text = original_bytes
        .and_then(|bytes| stored.strip_suffix(&cut_mark(bytes)))
        .unwrap_or(&stored);

    let json = || {
        if original_bytes.is_some() {
            close_json(text)
        } else {
            exact_json(text)
        }
    };
    let readable = match kind {
        ContentKind::Arguments if is_shell_call(event) => json().as_ref().and_then(command_line),
        ContentKind::Result => json().and_then(output),
        ContentKind::Prompt | ContentKind::Arguments => None,
    };
    let (shown, rest) = split(readable.as_deref().unwrap_or(text));

    let more = (!rest.is_empty()).then(|| format!("{} more characters", rest.chars().count()));
    let cut = original_bytes.map(|bytes| format!("incomplete: cut from {} bytes", grouped(bytes)));
    let redacted = match text.matches(REDACTION_MARK).count() {
        0 => None,
        1 => Some("1 secret redacted".to_owned()),
        count => Some(format!("{count} secrets redacted")),
    };
    Some(
        [more, cut, redacted]
            .into_iter()
            .flatten()
            .fold(shown.to_owned(), |text, caveat| {
                format!("{text} [{caveat}]")
            }),
    )
}

/// Splits a text into what is shown and the rest.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim_end_matches('\n');
    let by_lines = text
        .match_indices('\n')
        .nth(LINES_MAX - 1)
        .map(|(end, _)| end);
    let by_characters = text.char_indices().nth(CHARACTERS_MAX).map(|(end, _)| end);
    text.split_at(
        by_lines
            .into_iter()
            .chain(by_characters)
            .min()
            .unwrap_or(text.len()),
    )
}

fn is_shell_call(event: &v1::Event) -> bool {
    let Some(Body::ActionIntent(intent)) = &event.body else {
        return false;
    };
    let is_named = |tool: &v1::Tool| {
        SHELL_TOOLS
            .iter()
            .any(|name| tool.name.eq_ignore_ascii_case(name))
    };
    intent.verb() == v1::ActionVerb::CodeExecution || intent.tool.as_ref().is_some_and(is_named)
}

/// Parses JSON unless that would lose something, such as the first of two members with one name.
fn exact_json(text: &str) -> Option<Value> {
    let json: Value = serde_json::from_str(text).ok()?;
    let significant = |text: &str| {
        text.bytes()
            .filter(|byte| !byte.is_ascii_whitespace())
            .count()
    };
    (significant(&json.to_string()) == significant(text)).then_some(json)
}

/// Parses JSON that was cut inside a string, perhaps in the middle of an escape.
fn close_json(text: &str) -> Option<Value> {
    let beginnings = (0..12).filter_map(|dropped| text.get(..text.len().checked_sub(dropped)?));
    beginnings
        .flat_map(|text| ["\"", "\"}", "\"]}"].map(|end| [text, end]))
        .find_map(|parts| exact_json(&parts.concat()))
}

fn command_line(arguments: &Value) -> Option<String> {
    match arguments.get("command").or_else(|| arguments.get("cmd"))? {
        Value::String(line) => Some(line.clone()),
        Value::Array(words) => Some(
            words
                .iter()
                .map(|word| word.as_str().map(quoted))
                .collect::<Option<Vec<_>>>()?
                .join(" "),
        ),
        _ => None,
    }
}

fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty()
        && word.chars().all(|character| {
            proofline_text::unicode::is_alphanumeric(character) || "-_./=:,@%+".contains(character)
        });
    if is_plain {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Returns a string, or the streams of a process followed by the other members that say something.
fn output(result: Value) -> Option<String> {
    match result {
        Value::String(text) => Some(text),
        Value::Object(mut members) => {
            // This decides the order of the other members, and exists only with the feature
            // `preserve_order`.
            let streams = [
                members.swap_remove("stdout")?,
                members.swap_remove("stderr").unwrap_or_else(|| "".into()),
            ];
            let streams: Vec<&str> = streams.iter().map(Value::as_str).collect::<Option<_>>()?;

            members.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
            let others = (!members.is_empty()).then(|| Value::Object(members).to_string());

            let parts = streams
                .into_iter()
                .map(|text| text.trim_end_matches('\n'))
                .chain(others.as_deref());
            Some(
                parts
                    .filter(|text| !text.is_empty())
                    .collect::<Vec<_>>()
                    .join("\n"),
            )
        }
        _ => None,
    }
}
