//! The tables of denied and held actions, and of findings by rule.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proofline_proto::v1::{Finding, FindingKind, Severity};

use super::timeline::{DisplayOptions, TimelineRow};
use crate::control::built_in_description;
use crate::markup::safe;
use crate::model::{Rule, RuleHistory};

/// Maximum number of groups of similar actions listed for each verdict.
const STOPPED_MAX: usize = 20;
/// Maximum number of rules listed.
const RULES_MAX: usize = 100;
/// Maximum number of entries listed for each rule.
const ENTRIES_MAX: usize = 8;
/// Maximum number of rules listed for each denial.
const REASONS_MAX: usize = 3;

/// Findings accumulated from the entries of a file.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The first row of each group of similar actions, and the number of further ones.
    stopped: Vec<(TimelineRow, u64)>,
    /// Number of denied or held actions that are not listed.
    omitted: u64,
    rules: BTreeMap<String, RuleFindings>,
}

/// The findings of one rule.
#[derive(Debug, Default)]
struct RuleFindings {
    count: u64,
    severity: i32,
    first: Vec<u64>,
    /// The digest of the rules that made the last one.
    rule_set: Vec<u8>,
}

impl Findings {
    pub(super) fn add(&mut self, row: &TimelineRow) {
        for finding in &row.findings {
            let found = self.rules.entry(finding.rule_id.clone()).or_default();
            found.count += 1;
            found.rule_set.clone_from(&row.rule_set);
            found.severity = found.severity.max(finding.severity);
            if found.first.len() < ENTRIES_MAX {
                found.first.push(row.index);
            }
        }
    }

    pub(super) fn add_stopped(&mut self, row: &TimelineRow) {
        let alike = self
            .stopped
            .iter()
            .filter(|(known, _)| known.state == row.state)
            .count();
        match self
            .stopped
            .iter_mut()
            .find(|(known, _)| known.is_like(row))
        {
            Some((_, more)) => *more += 1,
            None if alike < STOPPED_MAX => self.stopped.push((row.clone(), 0)),
            None => self.omitted += 1,
        }
    }

    /// Returns the id and the codes of each rule, and the number of its findings.
    pub(super) fn counts<'a>(
        &'a self,
        rules: &'a RuleHistory,
    ) -> impl Iterator<Item = (&'a str, &'a [String], u64)> {
        self.rules.iter().map(|(id, found)| {
            let rule = rules.rule_of(&found.rule_set, id);
            (
                id.as_str(),
                rule.map_or(&[][..], |rule| &rule.codes),
                found.count,
            )
        })
    }

    /// Renders denied actions, then held ones, with rule descriptions.
    pub(super) fn denials(&self, options: DisplayOptions, rules: &RuleHistory) -> String {
        if self.stopped.is_empty() {
            return "<h2>Denials</h2><p>No actions were denied or held for approval.</p>\n"
                .to_owned();
        }
        let mut stopped: Vec<_> = self.stopped.iter().collect();
        stopped.sort_by_key(|(row, _)| (row.state, row.index));
        let rows: String = stopped
            .into_iter()
            .map(|(row, more)| denial(row, *more, options, rules))
            .collect();
        let further = if self.omitted > 0 {
            format!(
                "<p class=\"note\">{} more in the timeline.</p>",
                self.omitted
            )
        } else {
            String::new()
        };
        let head = "<tr><th>Entry</th><th>Observed</th><th>Agent</th><th>On behalf \
                    of</th><th>Action</th><th>State</th><th>Reason</th></tr>";
        format!(
            "<h2>Denials</h2><table><thead>{head}</thead><tbody>{rows}</tbody></table>{further}\n"
        )
    }

    /// Renders the findings by rule, most severe first.
    pub(super) fn by_rule(&self, activated: &RuleHistory) -> String {
        if self.rules.is_empty() {
            return "<h2>Findings by rule</h2><p>No findings.</p>\n".to_owned();
        }
        let mut rules: Vec<_> = self.rules.iter().collect();
        rules.sort_by_key(|(_, found)| Reverse((found.severity, found.count)));
        let rows: String = rules
            .iter()
            .take(RULES_MAX)
            .map(|(id, found)| found.html(id, activated))
            .collect();
        let further = match rules.len().saturating_sub(RULES_MAX) {
            0 => String::new(),
            further => format!("<p class=\"note\">{further} more rules have findings.</p>"),
        };
        let note = "<p class=\"note\">A description is that of the activated rule. A rule whose text is not in this file is listed by its id only.</p>";
        let head = "<tr><th>Description</th><th>Rule</th><th>Severity</th><th>Findings</th><th>Entries</th></tr>";
        format!(
            "<h2>Findings by \
             rule</h2>{note}<table><thead>{head}</thead><tbody>{rows}</tbody></table>{further}\n"
        )
    }
}

impl RuleFindings {
    fn html(&self, id: &str, rules: &RuleHistory) -> String {
        let severity = Severity::try_from(self.severity)
            .unwrap_or_default()
            .label()
            .to_lowercase();
        let entries: Vec<_> = self.first.iter().map(u64::to_string).collect();
        let more = self.count.saturating_sub(self.first.len() as u64);
        let more = if more > 0 {
            format!(" and {more} more")
        } else {
            String::new()
        };
        format!(
            "<tr><td>{}</td><td>{}</td><td>{severity}</td><td \
             class=\"n\">{}</td><td>{}{more}</td></tr>",
            safe(description(id, &self.rule_set, rules).unwrap_or("")),
            safe(id),
            self.count,
            entries.join(", ")
        )
    }
}

fn denial(row: &TimelineRow, more: u64, options: DisplayOptions, rules: &RuleHistory) -> String {
    let alike = if more > 0 {
        format!(" <span class=\"note\">(and {more} similar)</span>")
    } else {
        String::new()
    };
    format!(
        "<tr><td class=\"n\">{}</td><td \
         class=\"t\">{}</td><td>{}</td><td>{}</td><td>{}{alike}</td><td \
         class=\"t\">{}</td><td>{}</td></tr>",
        row.index,
        row.day_and_time(),
        safe(&row.agent),
        row.initiator.html(options),
        safe(&row.action),
        row.state_html(),
        reasons(row, rules)
    )
}

/// Describes the rules that caused a verdict, most severe first. Observe-only, informational and
/// approved findings are skipped.
fn reasons(row: &TimelineRow, rules: &RuleHistory) -> String {
    let decides = |finding: &&Finding| {
        !matches!(
            finding.kind(),
            FindingKind::ObserveOnly | FindingKind::Approved
        ) && finding.severity() != Severity::Info
    };
    let ids: Vec<_> = row
        .findings
        .iter()
        .filter(decides)
        .map(|finding| finding.rule_id.as_str())
        .collect();
    let mut said: Vec<_> = ids
        .iter()
        .take(REASONS_MAX)
        .map(|id| in_words(id, description(id, &row.rule_set, rules)))
        .collect();
    if ids.len() > REASONS_MAX {
        said.push(format!("{} more", ids.len() - REASONS_MAX));
    }
    said.join("; ")
}

fn description<'a>(id: &str, rule_set: &[u8], rules: &'a RuleHistory) -> Option<&'a str> {
    let activated = rules.rule_of(rule_set, id).map(Rule::summary);
    built_in_description(id)
        .or(activated)
        .filter(|words| !words.is_empty())
}

fn in_words(rule_id: &str, description: Option<&str>) -> String {
    match description {
        Some(words) => format!(
            "{} <span class=\"note\">({})</span>",
            safe(words),
            safe(rule_id)
        ),
        None => safe(rule_id),
    }
}
