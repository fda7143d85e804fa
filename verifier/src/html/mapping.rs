//! The table that maps a file's entries to compliance controls.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, kinds_of};
use proofline_proto::v1::EntryKind;

use super::findings::Findings;
use crate::control::{BUILT_IN, Control, Topic, controls};
use crate::markup::{count, safe};
use crate::model::RuleHistory;

/// Counts of a file's entries by kind.
#[derive(Debug, Default)]
pub(super) struct EntryCounts {
    pub(super) entries: u64,
    kinds: BTreeMap<EntryKind, u64>,
}

impl EntryCounts {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        self.entries += 1;
        kinds_of(entry)
            .into_iter()
            .for_each(|kind| *self.kinds.entry(kind).or_default() += 1);
    }

    /// Renders the table. A row does not mean that the control is met.
    pub(super) fn mapping(&self, findings: &Findings, rules: &RuleHistory) -> String {
        let mut rows = String::new();
        for control in controls() {
            let counts: Vec<_> = control
                .topics()
                .into_iter()
                .filter_map(|topic| self.count(&control, topic, findings, rules))
                .collect();
            if !counts.is_empty() {
                rows += &format!(
                    "<tr><td class=\"t\">{}</td><td>{}</td><td>{}</td></tr>",
                    safe(control.id),
                    safe(control.source),
                    counts.join(", ")
                );
            }
        }
        if rows.is_empty() {
            return "<h2>Control mapping</h2><p>This file contains no evidence for any mapped \
                    control.</p>\n"
                .to_owned();
        }
        let note = "<p class=\"note\">This table points to relevant evidence. It does not assert \
                    that a control is met, or that this file has all the evidence for it.</p>";
        let head = "<tr><th>Control</th><th>Source</th><th>In this file</th></tr>";
        format!(
            "<h2>Control \
             mapping</h2>{note}<table><thead>{head}</thead><tbody>{rows}</tbody></table>\n"
        )
    }

    /// Counts the evidence for one topic of a control, unless there is none.
    fn count(
        &self,
        control: &Control,
        topic: Topic,
        findings: &Findings,
        rules: &RuleHistory,
    ) -> Option<String> {
        let (one, many) = match topic {
            Topic::Agents => return None,
            Topic::Access => ("sign-off", "sign-offs"),
            Topic::Approvals => ("approval entry", "approval entries"),
            Topic::Refusals => ("denied or held call", "denied or held calls"),
            Topic::Findings => ("finding", "findings"),
            Topic::Containments => ("containment entry", "containment entries"),
            Topic::Incidents => ("incident entry", "incident entries"),
            Topic::Changes => ("change", "changes"),
            Topic::Gaps => ("gap", "gaps"),
            Topic::Events => ("event", "events"),
        };
        let number = match topic {
            Topic::Findings => findings
                .counts(rules)
                .filter(|(id, codes, _)| {
                    !id.starts_with(BUILT_IN) && control.takes_coded(id, codes)
                })
                .map(|(_, _, count)| count)
                .sum(),
            _ => self.kinds.get(&topic.kind()?).copied().unwrap_or(0),
        };
        (number > 0).then(|| count(number, one, many))
    }
}
