//! Prompts, arguments and results as people read them. The text is not escaped.

use proofline_proto::content::{self, ContentKind, DropReason, DroppedPayload};
use proofline_proto::v1::{self, event::Body};
use serde_json::Value;

use crate::model::grouped;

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

/// Stored content, prepared for display.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContentText {
    /// The prompt, the command line, the output, or else the JSON as it is stored.
    pub text: String,
    /// Whether the text is a command line.
    pub is_command: bool,
    /// The other arguments of a command line, as JSON.
    pub other_arguments: Option<String>,
    /// The size of the original, if only its beginning is stored.
    pub cut_from_bytes: Option<u64>,
    /// The number of secrets that are marked as redacted.
    pub redactions: usize,
}

impl ContentText {
    /// Prepares the content of a payload. `intent` is the call that arguments belong to.
    pub fn new(kind: ContentKind, intent: Option<&v1::ActionIntent>, stored: &[u8]) -> Self {
        let cut_from_bytes = content::cut_from(stored);
        let whole = String::from_utf8_lossy(stored);
        let text = cut_from_bytes
            .and_then(|bytes| whole.strip_suffix(&content::cut_mark(bytes)))
            .unwrap_or(&whole);
        let redactions = text.matches(REDACTION_MARK).count();
        let plain = Self {
            text: text.to_owned(),
            is_command: false,
            other_arguments: None,
            cut_from_bytes,
            redactions,
        };
        let json = || {
            if cut_from_bytes.is_some() {
                close_json(text)
            } else {
                exact_json(text)
            }
        };
        match kind {
            ContentKind::Arguments if intent.is_some_and(is_shell_call) => {
                match json().and_then(command_line) {
                    Some((text, other_arguments)) => Self {
                        text,
                        is_command: true,
                        other_arguments,
                        ..plain
                    },
                    None => plain,
                }
            }
            ContentKind::Result => Self {
                text: json().and_then(output).unwrap_or(plain.text),
                ..plain
            },
            ContentKind::Prompt | ContentKind::Arguments => plain,
        }
    }

    /// Returns the intent in an event, for [`Self::new`].
    pub fn intent_of(event: &v1::Event) -> Option<&v1::ActionIntent> {
        if let Some(Body::ActionIntent(intent)) = &event.body {
            Some(intent)
        } else {
            None
        }
    }

    /// Says how the text differs from the original, as in "incomplete: cut from 70,000 bytes".
    pub fn caveats(&self) -> Vec<String> {
        let cut = self
            .cut_from_bytes
            .map(|bytes| format!("incomplete: cut from {} bytes", grouped(bytes)));
        let redacted = match self.redactions {
            0 => None,
            1 => Some("1 secret redacted".to_owned()),
            count => Some(format!("{count} secrets redacted")),
        };
        cut.into_iter().chain(redacted).collect()
    }

    /// Returns the beginning of the text, and the number of characters that it leaves out.
    pub fn excerpt(&self, lines_max: usize, characters_max: usize) -> (&str, usize) {
        let text = self.text.trim_end_matches('\n');
        let by_lines = text
            .match_indices('\n')
            .nth(lines_max.saturating_sub(1))
            .map(|(end, _)| end);
        let by_characters = text.char_indices().nth(characters_max).map(|(end, _)| end);
        let (shown, rest) = text.split_at(
            by_lines
                .into_iter()
                .chain(by_characters)
                .min()
                .unwrap_or(text.len()),
        );
        (shown, rest.chars().count())
    }
}

/// Says why a collector dropped a payload.
pub fn dropped(payload: DroppedPayload) -> String {
    let why = match payload.reason {
        DropReason::QueueFull => "its queue was full",
        DropReason::QuotaExceeded => "its quota was used up",
        DropReason::DiskError => "it could not write to its disk",
        DropReason::NotErasable => "an erasure could not have reached it",
    };
    format!(
        "dropped by the collector, because {why} ({} bytes)",
        grouped(payload.bytes)
    )
}

fn is_shell_call(intent: &v1::ActionIntent) -> bool {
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
    let compact = json.to_string();
    let significant = |text: &str| {
        text.bytes()
            .filter(|byte| !byte.is_ascii_whitespace())
            .count()
    };
    (significant(&compact) == significant(text)).then_some(json)
}

/// Parses JSON that was cut inside a string, perhaps in the middle of an escape.
fn close_json(text: &str) -> Option<Value> {
    let beginnings = (0..12).filter_map(|dropped| text.get(..text.len().checked_sub(dropped)?));
    beginnings
        .flat_map(|text| ["\"", "\"}", "\"]}"].map(|end| [text, end]))
        .find_map(|parts| exact_json(&parts.concat()))
}

fn command_line(arguments: Value) -> Option<(String, Option<String>)> {
    let Value::Object(mut members) = arguments else {
        return None;
    };
    let line = match members
        .remove("command")
        .or_else(|| members.remove("cmd"))?
    {
        Value::String(line) => line,
        Value::Array(words) => words
            .iter()
            .map(|word| word.as_str().map(quoted))
            .collect::<Option<Vec<_>>>()?
            .join(" "),
        _ => return None,
    };
    Some((
        line,
        (!members.is_empty()).then(|| Value::Object(members).to_string()),
    ))
}

fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty()
        && word
            .chars()
            .all(|character| character.is_alphanumeric() || "-_./=:,@%+".contains(character));
    if is_plain {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Returns a string, or the streams of a process if the other members say nothing.
fn output(result: Value) -> Option<String> {
    match result {
        Value::String(text) => Some(text),
        Value::Object(mut members) => {
            let streams = [
                members.remove("stdout")?,
                members.remove("stderr").unwrap_or_else(|| "".into()),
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

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(stored: &str) -> ContentText {
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::CodeExecution.into(),
            ..Default::default()
        };
        ContentText::new(ContentKind::Arguments, Some(&intent), stored.as_bytes())
    }

    #[test]
    fn shell_call_shows_command_and_other_arguments() {
        let shown = arguments(r#"{"command":"echo \"a\"\nrm -rf ~","cwd":"/"}"#);
        assert_eq!(
            (shown.text.as_str(), shown.other_arguments.as_deref()),
            ("echo \"a\"\nrm -rf ~", Some(r#"{"cwd":"/"}"#))
        );
        assert_eq!(
            arguments(r#"{"command":["bash","-lc","echo it's"]}"#).text,
            r"bash -lc 'echo it'\''s'"
        );
    }

    #[test]
    fn repeated_member_cannot_hide_a_command() {
        let stored = r#"{"command":"rm -rf ~","command":"ls"}"#;
        assert_eq!(
            (
                arguments(stored).text.as_str(),
                arguments(stored).is_command
            ),
            (stored, false)
        );
    }

    #[test]
    fn truncated_command_is_shown_and_marked() {
        let shown = arguments(&format!(
            r#"{{"command":"mysql -p[REDACTED:password] \u00{}"#,
            content::cut_mark(70_000)
        ));
        assert_eq!(shown.text, "mysql -p[REDACTED:password] ");
        assert_eq!(
            shown.caveats(),
            ["incomplete: cut from 70,000 bytes", "1 secret redacted"]
        );
    }

    #[test]
    fn result_shows_streams_and_counts_omissions() {
        let stored = br#"{"interrupted":false,"stderr":"oh\n","stdout":"a\nb\n"}"#;
        let shown = ContentText::new(ContentKind::Result, None, stored);
        assert_eq!(
            [
                shown.excerpt(9, 99),
                shown.excerpt(2, 99),
                shown.excerpt(9, 1)
            ],
            [("a\nb\noh", 0), ("a\nb", 3), ("a", 5)]
        );
    }
}
