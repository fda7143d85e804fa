//! A table of an audit, which is written both as CSV and as HTML.

use proofline_proofs::{LogEntry, signed_command};
use proofline_proto::v1;

use super::describe::{self, words};
use super::escape::csv_record;
use crate::rfc3339;

const SECOND_NS: u64 = 1_000_000_000;

/// How the report shows a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Text,
    /// A short word that is not wrapped.
    Label,
    Time,
    Number,
    /// Only the CSV has it.
    Hidden,
}

/// The name of a column in the CSV, and its style.
pub(super) type Column = (&'static str, Style);

#[derive(Clone, Debug)]
pub(super) struct Table {
    /// The name of its CSV file, without the extension.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) columns: &'static [Column],
    pub(super) rows: Vec<Vec<String>>,
}

/// A row whose cells can be read by the name of their column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'a> {
    columns: &'static [Column],
    cells: &'a [String],
}

impl<'a> Row<'a> {
    pub(super) fn get(self, column: &str) -> &'a str {
        let at = self.columns.iter().position(|(name, _)| *name == column);
        debug_assert!(at.is_some(), "there is no column {column}");
        at.and_then(|at| self.cells.get(at))
            .map_or("", String::as_str)
    }

    pub(super) fn number(self, column: &str) -> Option<u64> {
        self.get(column).parse().ok()
    }
}

impl Table {
    pub(super) fn new<const N: usize>(
        name: &'static str,
        title: &'static str,
        columns: &'static [Column; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        Self {
            name,
            title,
            columns,
            rows: rows.into_iter().map(Vec::from).collect(),
        }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> + Clone {
        self.rows.iter().map(|cells| Row {
            columns: self.columns,
            cells,
        })
    }

    /// Counts the rows that have a value in a column.
    pub(super) fn count(&self, column: &str, value: &str) -> u64 {
        self.rows().filter(|row| row.get(column) == value).count() as u64
    }

    pub(super) fn size(&self) -> u64 {
        self.rows.len() as u64
    }

    pub(super) fn path(&self) -> String {
        format!("tables/{}.csv", self.name)
    }

    /// Returns UTF-8 with a byte order mark, without which spreadsheets guess another encoding.
    pub(super) fn csv(&self) -> String {
        let heading = format!(
            "\u{feff}{}",
            csv_record(self.columns.iter().map(|(name, _)| name))
        );
        std::iter::once(heading)
            .chain(self.rows.iter().map(csv_record))
            .collect()
    }
}

/// Formats a time to the second; 0 is no time.
pub(super) fn time(unix_ns: u64) -> String {
    if unix_ns == 0 {
        String::new()
    } else {
        rfc3339::format_seconds(unix_ns / SECOND_NS)
    }
}

pub(super) fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

pub(super) fn joined(values: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    values
        .into_iter()
        .map(|value| value.as_ref().to_owned())
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn target(target: &v1::Target) -> String {
    format!(
        "{} {}",
        words(target.kind().label()),
        if target.id.is_empty() {
            &target.tenant_id
        } else {
            &target.id
        }
    )
}

/// Who signed a command, when, and why.
#[derive(Clone, Debug, Default)]
pub(super) struct Signed {
    pub(super) index: Option<u64>,
    pub(super) unix_ns: u64,
    pub(super) by: String,
    pub(super) reason: String,
}

impl Signed {
    pub(super) fn from_entry(entry: &LogEntry, reason: &str) -> Self {
        let signatures = signed_command(entry)
            .into_iter()
            .flat_map(|command| &command.signatures);
        let by = joined(signatures.map(|signature| &signature.operator_id));
        Self {
            index: Some(entry.index.0),
            unix_ns: entry.committed_unix_ns,
            by,
            reason: reason.to_owned(),
        }
    }
}

/// The cells that every table of calls has.
#[derive(Clone, Debug, Default)]
pub(super) struct Call {
    pub(super) index: String,
    pub(super) committed: String,
    pub(super) observed: String,
    pub(super) agent: String,
    pub(super) person: String,
    pub(super) session: String,
    pub(super) action: String,
}

impl Call {
    pub(super) fn from_entry(entry: &LogEntry) -> Self {
        let initiator = entry
            .event
            .as_ref()
            .and_then(|event| event.attribution.as_ref()?.initiator.as_ref());
        Self {
            index: entry.index.to_string(),
            committed: time(entry.committed_unix_ns),
            observed: time(
                entry
                    .event
                    .as_ref()
                    .map_or(0, |event| event.observed_unix_ns),
            ),
            agent: entry.agent_id().to_owned(),
            person: optional(initiator.map(|person| &person.subject)),
            session: optional(entry.session.as_ref().map(|place| &place.session_id)),
            action: describe::event(entry),
        }
    }
}
