//! Standard output: tables for people, versioned JSON for scripts. Both are safe for terminals.

#[macro_use]
pub(crate) mod streams;

mod entry_table;
mod lines;
mod transcript;

use std::io;

use comfy_table::{ContentArrangement, Table, presets};
use proofline_verifier::{escape, escape_json};
use proofline_views::{Document, report::ErrorReport};
use serde_json::Value;

pub(crate) use self::{
    entry_table::{EntryRow, entry_table},
    lines::{lines, whole_lines},
    streams::{print_piecewise, print_text},
    transcript::{Length, content_block, text_block, transcript},
};
use crate::{arguments::OutputFormat, exit::Exit};

/// Line width without a terminal.
const WIDTH_WITHOUT_TERMINAL: usize = 100;
/// Line width of a terminal that reports none.
const WIDTH_UNREPORTED: u16 = 80;

type Printer = Box<dyn Fn(OutputFormat) -> io::Result<()> + Send + Sync>;

/// The result of a command: text for people, and a document for scripts.
pub(crate) struct CommandOutput {
    pub(crate) text: String,
    /// What a terminal gets in place of `text`, unless the reader asks for details.
    brief: Option<String>,
    /// `None` if everything was printed along the way.
    document: Option<Box<dyn Fn() -> serde_json::Result<Value> + Send + Sync>>,
    /// Prints a result that is too long to be held, in place of those two.
    printer: Option<Printer>,
    /// More text, for standard error, so that it is not among the lines that a script counts.
    note: String,
    pub(crate) exit: Exit,
    /// The error that ended the command after a part of it was done.
    pub(crate) failure: Option<anyhow::Error>,
}

impl CommandOutput {
    pub(crate) fn new(text: String, document: impl Document + Send + Sync + 'static) -> Self {
        Self {
            text,
            document: Some(Box::new(move || document.to_json())),
            ..Self::printed()
        }
    }

    /// The output of a command that has printed everything already.
    pub(crate) fn printed() -> Self {
        Self {
            text: String::new(),
            brief: None,
            document: None,
            printer: None,
            note: String::new(),
            exit: Exit::Done,
            failure: None,
        }
    }

    /// The output of a command that prints it piece by piece.
    pub(crate) fn streamed(
        print: impl Fn(OutputFormat) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            printer: Some(Box::new(print)),
            ..Self::printed()
        }
    }

    /// Names the report of a verification in the text, so that a terminal can get its brief form.
    pub(crate) fn with_report(self, report: &impl std::fmt::Display) -> Self {
        let brief = self
            .text
            .replace(&report.to_string(), &format!("{report:#}"));
        Self {
            brief: Some(brief),
            ..self
        }
    }

    pub(crate) fn shorten_for_terminal(&mut self) {
        if io::IsTerminal::is_terminal(&io::stdout()) && !streams::is_captured() {
            self.text = self.brief.take().unwrap_or(std::mem::take(&mut self.text));
        }
    }

    /// Adds a note for standard error.
    pub(crate) fn with_note(self, beside: String) -> Self {
        Self {
            note: beside,
            ..self
        }
    }

    pub(crate) fn with_exit(self, exit: Exit) -> Self {
        Self { exit, ..self }
    }

    /// Ends with an error, after what was done is printed.
    pub(crate) fn with_error(self, error: anyhow::Error) -> Self {
        Self {
            exit: Exit::from_error(&error),
            failure: Some(error),
            ..self
        }
    }

    /// Prints the result in the given format.
    pub(crate) fn print(&self, format: OutputFormat) -> io::Result<()> {
        self.printer.iter().try_for_each(|print| print(format))?;
        match format {
            OutputFormat::Json => self.document.as_ref().map_or(Ok(()), |document| {
                print_text(&escape_json(&format!("{:#}", document()?)))
            }),
            OutputFormat::Table => {
                print_text(&self.text)?;
                // An empty list says so on standard error, so that a script that counts lines
                // counts none.
                let is_empty_list =
                    self.text.is_empty() && self.document.is_some() && self.failure.is_none();
                let notes = is_empty_list
                    .then_some("nothing to list")
                    .into_iter()
                    .chain(Some(&*self.note).filter(|note| !note.is_empty()));
                notes.for_each(|line| errln!("{line}"));
                Ok(())
            }
        }
    }
}

/// Returns the first object with the members of the second, which replace those of the same name.
pub(crate) fn merged(mut object: Value, more: Value) -> Value {
    if let (Some(members), Value::Object(more)) = (object.as_object_mut(), more) {
        members.extend(more);
    }
    object
}

/// Prints one document of a stream, on one line.
pub(crate) fn print_json(document: &impl Document) -> io::Result<()> {
    print_text(&escape_json(&document.to_json()?.to_string()))
}

/// Formats the inputs of a result that one node reported without a proof.
pub(crate) fn not_proven(inputs: &[&str]) -> String {
    inputs
        .iter()
        .map(|input| format!("not proven: {input}\n"))
        .collect()
}

/// Prints an error for scripts. On one line, because those of a stream may be before it.
pub(crate) fn print_error(code: &'static str, message: &str, hint: Option<&str>) -> io::Result<()> {
    print_json(&ErrorReport {
        code,
        message: message.to_owned(),
        hint: hint.map(str::to_owned),
    })
}

/// Lays rows out under their headings, as wide as the terminal allows; nothing without rows. Every
/// cell is escaped.
pub(crate) fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut table = empty_table();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_header(headings);
    for row in rows {
        table.add_row(row.map(|cell| escape(&cell)));
    }
    if table.row_count() == 0 {
        return String::new();
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
        .lines()
        .map(|line| line.trim_end().to_owned() + "\n")
        .collect()
}

fn empty_table() -> Table {
    let mut table = Table::new();
    if table.width() == Some(0) {
        table.set_width(WIDTH_UNREPORTED);
    }
    table
}

/// Returns how many columns a line may have: those of the terminal, or what `COLUMNS` says where
/// there is none.
pub(crate) fn line_width() -> usize {
    let said = || {
        std::env::var("COLUMNS")
            .ok()?
            .parse()
            .ok()
            .filter(|columns| *columns > 0)
    };
    empty_table()
        .width()
        .map(usize::from)
        .or_else(said)
        .unwrap_or(WIDTH_WITHOUT_TERMINAL)
}

/// Lays out names and values of one thing, a line each. Every value is escaped.
pub(crate) fn facts<'a>(facts: impl AsRef<[(&'a str, String)]>) -> String {
    let facts = facts.as_ref();
    let width = facts
        .iter()
        .map(|(name, _)| name.len())
        .max()
        .unwrap_or_default();
    let shown = |value: &str| {
        if value.is_empty() {
            "-".to_owned()
        } else {
            escape(value)
        }
    };
    facts
        .iter()
        .map(|(name, value)| format!("{name:<width$}  {}\n", shown(value)))
        .collect()
}

/// Names the erasures that wait, each with its next step.
pub(crate) fn waiting_lines(waiting: &proofline_views::retention::WaitingErasures) -> String {
    waiting
        .lines()
        .iter()
        .map(|line| format!("{}\n", proofline_verifier::escape(line)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_escapes_control_and_bidi_characters() {
        let shown = table(["NAME"], [["evil\u{202e}\u{1b}[2Jname".to_owned()]]);
        assert!(shown.contains("evil\\u{202e}\\u{1b}[2Jname"), "{shown}");
    }
}
