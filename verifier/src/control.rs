//! Maps compliance controls to the entries that are evidence for them. Reports and queries share this table.
//!
//! It points a reviewer to relevant entries; it does not assert that a control is met. Control names are their publishers'; the
//! descriptions are ours.

use proofline_proto::v1::{self, entry_core::Body};
use prost::Message as _;

use crate::{entry::LogEntry, registry::command_is_change};

/// The id prefix of the ledger's built-in findings, which no rule produces.
pub(crate) const BUILT_IN: &str = "built-in/";

/// Columns: id, source, description of the evidence, the codes of the relevant rules (`*` all, `-` none: every entry of the window), and
/// what a report counts ([`CountKind`]).
const TABLE: &str = include_str!("control/table.tsv");

/// Each line: id of a shipped rule, and the codes in its `@asi`.
const RULES: &str = include_str!("control/rules.tsv");

/// Columns: id of a shipped rule or built-in finding, and its description.
const DESCRIPTIONS: &str = include_str!("control/descriptions.tsv");

/// Returns the rules of the shipped packs for most tenants and for coding agents, each with its codes.
pub fn shipped_rules() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    RULES.lines().filter_map(|line| line.split_once('\t')).map(|(id, codes)| (id, codes.split(',').collect()))
}

/// Returns the description of a shipped rule or built-in finding; `None` for any other id.
#[must_use]
pub fn rule_description(rule_id: &str) -> Option<&'static str> {
    DESCRIPTIONS.lines().filter_map(|line| line.split_once('\t')).find(|(id, _)| *id == rule_id).map(|(_, words)| words)
}

/// The findings that are evidence for a control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlRules {
    /// No particular findings: every entry of the window is evidence.
    EveryEntry,
    /// Those of every rule.
    EveryRule,
    /// Those of rules that name one of these codes in `@asi`.
    Codes(Vec<&'static str>),
}

/// One control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Control {
    /// Its id in commands and reports.
    pub id: &'static str,
    /// The regulation or standard that defines it.
    pub source: &'static str,
    /// The evidence that the ledger provides.
    pub shows: &'static str,
    /// The relevant findings.
    pub rules: ControlRules,
}

/// Returns every control of the table, in its order.
pub fn controls() -> impl Iterator<Item = Control> {
    TABLE.lines().filter_map(parse)
}

/// What a report counts for a control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CountKind {
    /// Every entry.
    Entries,
    /// Events from collectors.
    Events,
    /// Commands that change rules, agents or servers.
    Changes,
    /// Findings of the control's rules.
    Findings,
    /// Those findings, and containments.
    Responses,
}

/// Returns every control of the table with what a report counts for it.
pub(crate) fn counted_controls() -> impl Iterator<Item = (Control, CountKind)> {
    TABLE.lines().filter_map(|line| Some((parse(line)?, counted(line)?)))
}

fn counted(line: &str) -> Option<CountKind> {
    match line.split('\t').nth(4)? {
        "entries" => Some(CountKind::Entries),
        "events" => Some(CountKind::Events),
        "changes" => Some(CountKind::Changes),
        "findings" => Some(CountKind::Findings),
        "responses" => Some(CountKind::Responses),
        _ => None,
    }
}

impl Control {
    /// Finds a control by its id, ignoring case.
    #[must_use]
    pub fn find(id: &str) -> Option<Self> {
        controls().find(|control| control.id.eq_ignore_ascii_case(id))
    }

    /// Returns whether an entry is evidence for the control. An export may contain other entries too: if no key selects the relevant ones,
    /// only the whole window proves that none is omitted.
    #[must_use]
    pub fn takes_entry(&self, entry: &LogEntry) -> bool {
        let mut findings = entry.decision.iter().flat_map(|decision| &decision.findings);
        let mut is_found = || findings.any(|it| !it.rule_id.starts_with(BUILT_IN) && self.takes_rule(&it.rule_id));
        match counted_controls().find(|(control, _)| control.id == self.id).map(|(_, counted)| counted) {
            Some(CountKind::Entries) | None => true,
            Some(CountKind::Events) => matches!(entry.body, Body::Event(_)),
            Some(CountKind::Changes) => matches!(&entry.body, Body::Command(of) if is_change(of)),
            Some(CountKind::Findings) => is_found(),
            Some(CountKind::Responses) => is_found() || matches!(entry.body, Body::Containment(_)),
        }
    }

    /// Returns whether a rule's findings are evidence for the control. Rules that are not shipped have no codes here.
    #[must_use]
    pub fn takes_rule(&self, rule_id: &str) -> bool {
        self.takes(&shipped_rules().find(|(id, _)| *id == rule_id).map(|(_, codes)| codes).unwrap_or_default())
    }

    /// Returns whether the findings of a rule with these codes are evidence for the control.
    #[must_use]
    pub fn takes(&self, codes: &[&str]) -> bool {
        match &self.rules {
            ControlRules::EveryEntry => false,
            ControlRules::EveryRule => true,
            ControlRules::Codes(wanted) => wanted.iter().any(|code| codes.contains(code)),
        }
    }
}

/// Returns whether a command changes rules, agents or servers.
pub(crate) fn is_change(command: &v1::SignedCommand) -> bool {
    let action = v1::Command::decode(&command.command[..]).ok().and_then(|it| it.action);
    action.as_ref().is_some_and(command_is_change)
}

fn parse(line: &'static str) -> Option<Control> {
    let mut columns = line.split('\t');
    let (id, source, shows, rules) = (columns.next()?, columns.next()?, columns.next()?, columns.next()?);
    let rules = match rules {
        "-" => ControlRules::EveryEntry,
        "*" => ControlRules::EveryRule,
        codes => ControlRules::Codes(codes.split(',').collect()),
    };
    Some(Control { id, source, shows, rules })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_the_table_is_a_control_of_its_own() {
        let ids: std::collections::BTreeSet<_> = controls().map(|control| control.id).collect();
        assert_eq!(ids.len(), TABLE.lines().count());
        assert_eq!(counted_controls().count(), ids.len());
        assert!(Control::find("csf-pr.aa-05").is_some_and(|control| control.takes(&["ASI03"]) && !control.takes(&["ASI01"])));
    }

    #[test]
    fn every_shipped_rule_has_words() {
        for (id, _) in shipped_rules() {
            assert!(rule_description(id).is_some_and(|words| words.len() > 10), "{id}");
        }
        assert_eq!(rule_description("mine"), None);
    }
}
