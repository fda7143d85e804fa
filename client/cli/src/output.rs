//! Standard output: tables for people, versioned JSON for scripts. Both are safe for terminals.

mod lines;

use std::io::{self, Write as _};

use comfy_table::{ContentArrangement, Table, presets};
use proofline_verifier::{escape, escape_json};
use serde_json::{Value, json};

pub(crate) use self::lines::lines;
use crate::{arguments::OutputFormat, exit::Exit};

/// Line width without a terminal.
const WIDTH_WITHOUT_TERMINAL: usize = 100;

/// The result of a command, as text and as JSON.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    /// Name and version of the JSON form.
    pub(crate) schema: &'static str,
    /// An object; `schema` is added to it. Null if the command streamed its output.
    pub(crate) json: Value,
    /// For people.
    pub(crate) text: String,
    /// A note for standard error, so that it does not count as a row.
    pub(crate) note: String,
    /// The exit code.
    pub(crate) exit: Exit,
    /// The error that ended a partly completed command.
    pub(crate) failure: Option<anyhow::Error>,
}

impl CommandOutput {
    pub(crate) fn new(schema: &'static str, json: Value, text: String) -> Self {
        Self { schema, json, text, note: String::new(), exit: Exit::Done, failure: None }
    }

    /// Adds a note for standard error.
    pub(crate) fn with_note(self, beside: String) -> Self {
        Self { note: beside, ..self }
    }

    pub(crate) fn with_exit(self, exit: Exit) -> Self {
        Self { exit, ..self }
    }

    /// Ends with an error, after what was done is printed.
    pub(crate) fn with_error(self, error: anyhow::Error) -> Self {
        Self { exit: Exit::of(&error), failure: Some(error), ..self }
    }

    /// Names the unverified data that the result depends on.
    pub(crate) fn with_unproven(mut self, word: &str) -> Self {
        self.text.push_str("not proven: ");
        self.text.push_str(word);
        self.text.push('\n');
        if let Some(object) = self.json.as_object_mut() {
            object.insert("not_proven".to_owned(), Value::from(vec![word]));
        }
        self
    }

    /// Prints the result in the given format.
    pub(crate) fn print(&self, format: OutputFormat) -> io::Result<()> {
        match format {
            OutputFormat::Json if self.json.is_null() => Ok(()),
            OutputFormat::Table => {
                print_text(&self.text)?;
                // Report an empty list on standard error, so that counting lines gives 0.
                let is_empty_list = self.text.is_empty() && !self.json.is_null() && self.failure.is_none();
                let empty = is_empty_list.then_some("nothing to list");
                let beside = empty.into_iter().chain(Some(&*self.note).filter(|it| !it.is_empty()));
                beside.for_each(|line| anstream::eprintln!("{line}"));
                Ok(())
            }
            OutputFormat::Json => print_json(self.schema, &self.json, JsonLayout::Pretty),
        }
    }
}

/// How a JSON document is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonLayout {
    /// Over several lines.
    Pretty,
    /// On one line: for streams.
    Line,
}

/// Prints lines that hold nothing unescaped.
pub(crate) fn print_text(text: &str) -> io::Result<()> {
    let mut output = anstream::stdout().lock();
    output.write_all(text.as_bytes())?;
    if !text.is_empty() && !text.ends_with('\n') {
        output.write_all(b"\n")?;
    }
    output.flush()
}

/// Returns the first object with the members of the second, which replace those of the same name.
pub(crate) fn merged(mut object: Value, more: Value) -> Value {
    if let (Some(members), Value::Object(more)) = (object.as_object_mut(), more) {
        members.extend(more);
    }
    object
}

/// Prints one document.
pub(crate) fn print_json(schema: &str, object: &Value, layout: JsonLayout) -> io::Result<()> {
    let document = merged(json!({ "schema": schema }), object.clone());
    let text = match layout {
        JsonLayout::Pretty => serde_json::to_string_pretty(&document)?,
        JsonLayout::Line => serde_json::to_string(&document)?,
    };
    print_text(&escape_json(&text))
}

/// Formats an error with its causes, each once: many errors already include their source.
pub(crate) fn in_one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain().map(|cause| cause.to_string().lines().collect::<Vec<_>>().join(" ")) {
        if line.is_empty() {
            line = cause;
        } else if !line.contains(&cause) {
            line = format!("{line}: {cause}");
        }
    }
    line
}

/// Prints an error for scripts. On one line, because those of a stream may be before it.
pub(crate) fn print_error(code: &str, message: &str, hint: Option<&str>) -> io::Result<()> {
    print_json("proofline.error/v1", &json!({ "code": code, "message": message, "hint": hint }), JsonLayout::Line)
}

/// Lays rows out under their headings, as wide as the terminal allows; nothing without rows. Every cell is escaped.
pub(crate) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Dynamic).set_header(headings);
    for row in rows {
        table.add_row(row.map(|cell| escape(&cell)));
    }
    if table.row_count() == 0 {
        return String::new();
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// Returns how many columns a line may have: those of the terminal, or what `COLUMNS` says where there is none.
pub(crate) fn line_width() -> usize {
    let said = || std::env::var("COLUMNS").ok()?.parse().ok().filter(|columns| *columns > 0);
    Table::new().width().map(usize::from).or_else(said).unwrap_or(WIDTH_WITHOUT_TERMINAL)
}

/// Lays out names and values of one thing, a line each. Every value is escaped.
pub(crate) fn facts<'a>(facts: impl AsRef<[(&'a str, String)]>) -> String {
    let facts = facts.as_ref();
    let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
    let shown = |value: &str| if value.is_empty() { "-".to_owned() } else { escape(value) };
    facts.iter().map(|(name, value)| format!("{name:<width$}  {}\n", shown(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_shows_control_and_direction_characters_escaped() {
        let shown = table(["NAME"], [["evil\u{202e}\u{1b}[2Jname".to_owned()]]);
        assert!(shown.contains("evil\\u{202e}\\u{1b}[2Jname"), "{shown}");
    }
}
