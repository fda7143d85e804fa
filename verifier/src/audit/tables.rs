//! The tables of layout 2: docs/reference/formats.md, section 22.7.
//!
//! Every byte of them is part of the format, so they share no wording with reports.

mod agents;
mod approvals;
mod calls;
mod changes;
mod responses;

use std::fmt::Write as _;

use proofline_proto::v1;

pub(super) use self::agents::access_uses;
pub(super) use self::calls::{CallCells, CallRows, RanRow, amount, amounts};
pub(super) use self::changes::ChangeRows;
use super::Audit;
use crate::control::Topic;
use crate::model::{Gap, GapKind, SECOND_NS};
use crate::rfc3339;

/// A table of an audit.
#[derive(Clone, Debug)]
pub(super) struct Table {
    /// The name of its file, without the extension.
    pub(super) name: &'static str,
    pub(super) columns: Vec<&'static str>,
    pub(super) rows: Vec<Vec<String>>,
}

/// The name of a column, and how a row gives its cell.
pub(super) type Column<'a, T> = (&'static str, &'a dyn Fn(&T) -> String);

impl Table {
    pub(super) fn new<T>(
        name: &'static str,
        rows: impl IntoIterator<Item = T>,
        columns: &[Column<'_, T>],
    ) -> Self {
        let cells = |row: T| columns.iter().map(|(_, cell)| cell(&row)).collect();
        Self {
            name,
            columns: columns.iter().map(|(name, _)| *name).collect(),
            rows: rows.into_iter().map(cells).collect(),
        }
    }

    pub(super) fn add_column(&mut self, name: &'static str, cells: impl Iterator<Item = String>) {
        self.columns.push(name);
        for (row, cell) in self.rows.iter_mut().zip(cells) {
            row.push(cell);
        }
    }

    pub(super) fn path(&self) -> String {
        format!("tables/{}.csv", self.name)
    }

    /// Returns UTF-8 with a byte order mark, without which spreadsheets guess another encoding.
    pub(super) fn csv(&self) -> String {
        let mut csv = String::from('\u{feff}');
        write_record(&mut csv, &self.columns);
        for row in &self.rows {
            write_record(&mut csv, row);
        }
        csv
    }
}

impl Audit {
    /// Returns the tables that a topic has in layout 2, the main one first.
    pub(super) fn shared_tables_of(&self, topic: Topic) -> Vec<Table> {
        match topic {
            Topic::Agents => vec![agents::agents(self)],
            Topic::Access => vec![agents::reviews(self), agents::access(self)],
            Topic::Approvals => vec![
                approvals::requests(self),
                approvals::claims(self),
                approvals::confirmations(self),
            ],
            Topic::Refusals => vec![self.calls.refusal_table(), self.calls.ran_table()],
            Topic::Findings => vec![self.calls.finding_table()],
            Topic::Containments => vec![responses::containments(self)],
            Topic::Incidents => vec![responses::incidents(self), responses::stages(self)],
            Topic::Changes => vec![self.changes.table()],
            Topic::Gaps => vec![gaps(&self.gaps)],
            Topic::Events => Vec::new(),
        }
    }
}

fn gaps(gaps: &[Gap]) -> Table {
    Table::new(
        "gaps",
        gaps,
        &[
            ("gap", &|gap| gap_label(gap.kind).to_owned()),
            ("from", &|gap| time(gap.from_unix_ns)),
            ("to", &|gap| time(gap.to_unix_ns)),
            ("subject", &|gap| gap.subject.clone()),
            ("count", &|gap| optional(gap.count)),
            ("details", &|gap| gap.detail.clone()),
            ("entry", &|gap| optional(gap.index)),
        ],
    )
}

pub(super) fn gap_label(kind: GapKind) -> &'static str {
    match kind {
        GapKind::Lost => "entries lost",
        GapKind::Equivocation => "collector signed twice",
        GapKind::Misdated => "entries misdated",
        GapKind::NotFounded => "time before the ledger began",
        GapKind::Silence => "nothing recorded",
        GapKind::NoRules => "no rules in force",
        GapKind::Undecided => "ran without a decision",
        GapKind::Unasked => "reported after it ran",
        GapKind::Unwatched => "nobody watched",
        GapKind::Dropped => "events dropped",
        GapKind::Rejected => "events rejected",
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
    value.map_or_else(String::new, |value| value.to_string())
}

/// Formats a number for which 0 means none.
fn nonzero(number: u64) -> String {
    optional(Some(number).filter(|number| *number != 0))
}

fn joined(values: impl IntoIterator<Item = impl ToString>) -> String {
    let texts: Vec<_> = values.into_iter().map(|value| value.to_string()).collect();
    texts.join(", ")
}

/// Formats the name of a protobuf enum value as words.
pub(super) fn words(label: &str) -> String {
    match label {
        "UNSPECIFIED" => String::new(),
        _ => label.to_ascii_lowercase().replace('_', " "),
    }
}

pub(super) fn target(target: &v1::Target) -> String {
    let id = if target.id.is_empty() {
        &target.tenant_id
    } else {
        &target.id
    };
    format!("{} {id}", words(target.kind().label()))
}

fn signers(decision: Option<&v1::OperatorDecision>) -> String {
    joined(decision.iter().flat_map(|decision| &decision.operator_ids))
}

/// Writes one record of RFC 4180. A cell that a spreadsheet would run as a formula gets a leading
/// apostrophe.
pub(super) fn write_record(csv: &mut String, cells: &[impl AsRef<str>]) {
    for (position, cell) in cells.iter().map(AsRef::as_ref).enumerate() {
        csv.push_str(if position == 0 { "\"" } else { ",\"" });
        if cell.starts_with(['=', '+', '-', '@', '\t', '\r']) {
            csv.push('\'');
        }

        for character in cell.chars() {
            match character {
                '"' => csv.push_str("\"\""),
                '\t' => csv.push_str("\\t"),
                '\n' => csv.push_str("\\n"),
                '\r' => csv.push_str("\\r"),
                _ if is_hidden(character) => {
                    write!(csv, "{}", character.escape_unicode()).expect("a string takes any text");
                }
                _ => csv.push(character),
            }
        }
        csv.push('"');
    }
    csv.push_str("\r\n");
}

/// Returns whether a character can move the cursor, hide text or reverse its direction. The ranges
/// are fixed, so that no version of Unicode changes a table.
fn is_hidden(character: char) -> bool {
    matches!(
        character,
        '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{ad}'
            | '\u{61c}'
            | '\u{200b}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{feff}'
            | '\u{fff9}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e0fff}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula_or_hides_text() {
        let mut csv = String::new();
        write_record(
            &mut csv,
            &["=1+1", "\tx", "a\"b,\nc", "\u{202e}x\u{1b}", "é 日本 \\"],
        );
        assert_eq!(
            csv,
            concat!(
                r#""'=1+1","'\tx","a""b,\nc","\u{202e}x\u{1b}","é 日本 \""#,
                "\r\n"
            )
        );
    }
}
