//! `proofline rules show ID`: the description and source of one rule.

use anyhow::Result;
use proofline_ledger::RuleSet;
use proofline_verifier::escape;
use proofline_views::rules::{BUILT_IN, RuleDetail};

use super::row;
use crate::{
    exit::NotFoundError,
    output::{CommandOutput, facts},
};

/// Shows one rule of a set. Built-in findings, and shipped rules that are not in force, have a
/// description too.
pub(super) fn show(id: &str, set: Option<&RuleSet>, apply_version: u32) -> Result<CommandOutput> {
    let Some(detail) = RuleDetail::find(id, set, apply_version) else {
        let hint = "`proofline rules show` lists the rules; --activated INDEX shows an earlier set"
            .to_owned();
        return Err(NotFoundError {
            what: format!("no rule {id:?} is in this set"),
            hint,
        }
        .into());
    };

    let text = match &detail {
        RuleDetail::Rule { summary, source } => {
            let [id, matches, errs, severity, asi] = row(summary);
            let means = summary.description.clone();
            let facts = facts([
                ("rule", id),
                ("means", means),
                ("when it matches", matches),
                ("when it errs", errs),
                ("severity", severity),
                ("asi", asi),
            ]);
            source
                .lines()
                .fold(facts + "\n", |text, line| text + &escape(line) + "\n")
        }
        RuleDetail::Finding { description, .. } => {
            let found_by = if id.starts_with(BUILT_IN) {
                "the ledger itself, with any rules"
            } else {
                "a shipped rule that is not in this set"
            };
            facts(
                [
                    ("finding", id),
                    ("means", description),
                    ("found by", found_by),
                ]
                .map(|(name, value)| (name, value.to_owned())),
            )
        }
    };
    Ok(CommandOutput::new(text, detail))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proofline_verifier::rule_description;

    use super::*;
    use crate::command::rules::pack;

    #[test]
    fn rule_shows_description_and_source() {
        let set = RuleSet::parse(&pack::read(Path::new("proofline")).unwrap()).unwrap();
        for rule in set.rules() {
            let shown = show(&rule.id, Some(&set), 7).unwrap();
            let Some(RuleDetail::Rule { source, .. }) = RuleDetail::find(&rule.id, Some(&set), 7)
            else {
                panic!("{} is missing", rule.id)
            };
            assert!(
                source.starts_with(&format!("@id(\"{}\")", rule.id)) && source.ends_with(';'),
                "{source}"
            );
            assert_eq!(source.matches("@id(").count(), 1, "{source}");
            assert!(
                shown.text.contains(&escape(&rule.description)),
                "{}",
                shown.text
            );
        }
    }

    #[test]
    fn inactive_rule_is_shown_unknown_id_fails() {
        assert!(
            show("built-in/observed-time-gap", None, 7)
                .unwrap()
                .text
                .contains("differ by more than one hour")
        );
        assert!(
            show("D06-blast-radius", None, 7)
                .unwrap()
                .text
                .contains("not in this set")
        );
        assert!(
            show("D06", None, 7)
                .err()
                .unwrap()
                .to_string()
                .contains("no rule \"D06\"")
        );
    }

    #[test]
    fn undescribed_rule_shows_no_shipped_text() {
        let own = r#"@id("D06-blast-radius") @containment("deny") @severity("high")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        let shown = show("D06-blast-radius", Some(&RuleSet::parse(own).unwrap()), 7).unwrap();
        assert!(
            !shown
                .text
                .contains(rule_description("D06-blast-radius").unwrap()),
            "{}",
            shown.text
        );
    }
}
