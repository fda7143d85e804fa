//! Descriptions of findings: a verdict names rules only by id.

use std::{cmp::Reverse, collections::BTreeMap};

use proofline_proto::v1;
use proofline_views::{
    Connection,
    rules::{BUILT_IN, RuleDescriptions},
};

use crate::output::table;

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

    /// Formats the findings as a table after an empty line; empty without findings. Fetches the
    /// rules only if a rule has a finding.
    pub(super) async fn in_words(self, connection: &Connection) -> String {
        let is_of_rule = |id: &String| !id.starts_with(BUILT_IN);
        let words = if self.0.keys().any(is_of_rule) {
            RuleDescriptions::in_force(connection).await
        } else {
            RuleDescriptions::default()
        };
        self.table(&words)
    }

    fn table(self, words: &RuleDescriptions) -> String {
        let mut found: Vec<_> = self.0.into_iter().collect();
        found.sort_by_key(|(_, (severity, _))| Reverse(*severity));
        let rows = found.into_iter().map(|(id, (_, times))| {
            let meaning = words.get(&id).to_owned();
            [id, times.to_string(), meaning]
        });
        let table = table(["FINDING", "TIMES", "WHAT IT MEANS"], rows);
        if table.is_empty() {
            table
        } else {
            format!("\n{table}")
        }
    }
}

#[cfg(test)]
mod tests {
    use proofline_ledger::RuleSet;

    use super::*;

    fn finding(rule_id: &str, severity: v1::Severity) -> v1::Finding {
        v1::Finding {
            rule_id: rule_id.to_owned(),
            severity: severity.into(),
            ..Default::default()
        }
    }

    #[test]
    fn findings_use_active_rule_descriptions() {
        let own = r#"@id("mine") @containment("deny") @severity("high") @description("No refunds at night")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        let words = RuleDescriptions::from_set(&RuleSet::parse(own).unwrap());
        let mut findings = FindingCounts::default();
        findings.add(&[
            finding("built-in/contained", v1::Severity::Low),
            finding("mine", v1::Severity::High),
        ]);
        findings.add(&[
            finding("mine", v1::Severity::High),
            finding("of-somebody-else", v1::Severity::Info),
        ]);
        let table = findings.table(&words);
        let lines: Vec<_> = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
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
    fn undescribed_rule_gets_no_shipped_text() {
        let own = r#"@id("D06-blast-radius") @containment("deny") @severity("high")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        assert_eq!(
            RuleDescriptions::from_set(&RuleSet::parse(own).unwrap()).get("D06-blast-radius"),
            ""
        );
        assert_eq!(RuleDescriptions::default().get("D06-blast-radius"), "");
    }
}
