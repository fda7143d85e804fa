//! Descriptions of findings: a verdict names rules only by id.

use std::{cmp::Reverse, collections::BTreeMap};

use proofline_client::Link;
use proofline_ledger::RuleSet;
use proofline_proto::v1;
use proofline_verifier::rule_description;

use crate::{connection::Connection, output::table};

/// Id prefix of the ledger's built-in findings.
pub(super) const BUILT_IN: &str = "built-in/";

/// Descriptions of the rules in force, by id.
#[derive(Default)]
pub(super) struct RuleDescriptions(BTreeMap<String, String>);

impl RuleDescriptions {
    /// Fetches the rules in force. If that is denied or times out, only the shipped rules have descriptions.
    pub(super) async fn in_force(connection: &Connection) -> Self {
        let call = |link: Link| async move { link.control_api().get_rules(v1::GetRulesRequest::default()).await };
        let text = connection.with_short_timeout().client.call(call).await.map(|it| it.rules).unwrap_or_default();
        RuleSet::parse(&text).map(|set| Self::of_set(&set)).unwrap_or_default()
    }

    fn of_set(set: &RuleSet) -> Self {
        Self(set.rules().map(|rule| (rule.id.clone(), rule.description.clone())).collect())
    }

    /// Returns the description of a finding; empty if it has none.
    pub(super) fn of(&self, rule_id: &str) -> &str {
        // A rule without a description may reuse the id of a shipped rule with another meaning.
        let own = self.0.get(rule_id).map(String::as_str);
        own.or_else(|| rule_description(rule_id)).unwrap_or_default()
    }
}

/// Severity and count of each finding.
#[derive(Default)]
pub(super) struct FindingCounts(BTreeMap<String, (i32, u64)>);

impl FindingCounts {
    pub(super) fn add(&mut self, findings: &[v1::Finding]) {
        for finding in findings {
            let (severity, times) = self.0.entry(finding.rule_id.clone()).or_default();
            *severity = finding.severity.max(*severity);
            *times += 1;
        }
    }

    /// Formats the findings as a table after an empty line; empty without findings. Fetches the rules only if a rule has a finding.
    pub(super) async fn in_words(self, connection: &Connection) -> String {
        let is_of_rule = |id: &String| !id.starts_with(BUILT_IN);
        let words = if self.0.keys().any(is_of_rule) { RuleDescriptions::in_force(connection).await } else { RuleDescriptions::default() };
        self.table(&words)
    }

    fn table(self, words: &RuleDescriptions) -> String {
        let mut found: Vec<_> = self.0.into_iter().collect();
        found.sort_by_key(|(_, (severity, _))| Reverse(*severity));
        let rows = found.into_iter().map(|(id, (_, times))| {
            let meaning = words.of(&id).to_owned();
            [id, times.to_string(), meaning]
        });
        let table = table(["FINDING", "TIMES", "WHAT IT MEANS"], rows);
        if table.is_empty() { table } else { format!("\n{table}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(rule_id: &str, severity: v1::Severity) -> v1::Finding {
        v1::Finding { rule_id: rule_id.to_owned(), severity: severity.into(), ..Default::default() }
    }

    #[test]
    fn findings_are_said_once_each_in_the_words_of_the_rules_in_force() {
        let own = r#"@id("mine") @containment("deny") @severity("high") @description("No refunds at night")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        let words = RuleDescriptions::of_set(&RuleSet::parse(own).unwrap());
        let mut findings = FindingCounts::default();
        findings.add(&[finding("built-in/contained", v1::Severity::Low), finding("mine", v1::Severity::High)]);
        findings.add(&[finding("mine", v1::Severity::High), finding("of-somebody-else", v1::Severity::Info)]);
        let table = findings.table(&words);
        let lines: Vec<_> = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            lines,
            [
                "",
                "FINDING TIMES WHAT IT MEANS",
                "mine 2 No refunds at night",
                "built-in/contained 1 A containment was active",
                "of-somebody-else 1",
            ]
        );
        assert_eq!(FindingCounts::default().table(&words), "");
    }

    #[test]
    fn a_rule_without_words_does_not_get_those_of_a_shipped_rule() {
        let own = r#"@id("D06-blast-radius") @containment("deny") @severity("high")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        assert_eq!(RuleDescriptions::of_set(&RuleSet::parse(own).unwrap()).of("D06-blast-radius"), "");
        assert_ne!(RuleDescriptions::default().of("D06-blast-radius"), "");
    }
}
