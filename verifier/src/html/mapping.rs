//! The table that maps a file's entries to compliance controls.

use proofline_proto::v1::entry_core::Body;

use super::findings::Findings;
use super::text::{count, safe};
use crate::control::{BUILT_IN, Control, CountKind, counted_controls, is_change};
use crate::entry::LogEntry;

/// Counts of a file's entries by kind.
#[derive(Debug, Default)]
pub(super) struct EntryCounts {
    pub(super) entries: u64,
    events: u64,
    changes: u64,
    containments: u64,
}

impl EntryCounts {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        self.entries += 1;
        match &entry.body {
            Body::Event(_) => self.events += 1,
            Body::Containment(_) => self.containments += 1,
            Body::Command(of) => self.changes += u64::from(is_change(of)),
            _ => {}
        }
    }

    /// Renders the table. A row does not mean that the control is met.
    pub(super) fn mapping(&self, findings: &Findings) -> String {
        let mut rows = String::new();
        for (control, counted) in counted_controls() {
            let (number, what) = self.count(&control, counted, findings);
            if number > 0 {
                rows += &format!(
                    "<tr><td>{}</td><td>{}</td><td>{}</td><td class=\"t\">{what}</td></tr>",
                    safe(control.id),
                    safe(control.source),
                    safe(control.shows)
                );
            }
        }
        if rows.is_empty() {
            return "<h2>Control mapping</h2><p>This file contains no evidence for any mapped control.</p>\n".to_owned();
        }
        let note = "<p class=\"note\">This table points to relevant evidence. It does not assert that a control is met.</p>";
        let head = "<tr><th>Control</th><th>Source</th><th>Evidence</th><th>In this file</th></tr>";
        format!("<h2>Control mapping</h2>{note}<table><thead>{head}</thead><tbody>{rows}</tbody></table>\n")
    }

    /// Counts the evidence for a control; returns the number and its label.
    fn count(&self, control: &Control, counted: CountKind, findings: &Findings) -> (u64, String) {
        let found = findings.counts().filter(|(rule, _)| !rule.starts_with(BUILT_IN) && control.takes_rule(rule)).map(|(_, count)| count);
        let (number, one, many) = match counted {
            CountKind::Entries => (self.entries, "entry", "entries"),
            CountKind::Events => (self.events, "event", "events"),
            CountKind::Changes => (self.changes, "change", "changes"),
            CountKind::Findings => (found.sum::<u64>(), "finding", "findings"),
            CountKind::Responses => (found.sum::<u64>() + self.containments, "finding or containment", "findings and containments"),
        };
        (number, count(number, one, many))
    }
}
