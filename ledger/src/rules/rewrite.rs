//! Derives one rule set from another by editing annotations. Comments and conditions stay as they
//! are.

use proofline_proto::feature::Feature;

use super::annotations::APPROVER;
use super::statement::{statements, string};
use super::{RuleProblem, RuleSet};

impl RuleSet {
    /// Returns the set with every rule in observe mode.
    ///
    /// # Errors
    /// If the annotations take it over a limit.
    pub fn observing(&self) -> Result<Self, Vec<RuleProblem>> {
        let exceptions = self.rules().filter(|rule| rule.is_exception());
        let exceptions: Vec<_> = exceptions.filter_map(|it| self.source(&it.id)).collect();

        Self::parse(&edit_rules(&self.text, |rule| {
            if exceptions.contains(&rule) {
                return rule.to_owned();
            }
            format!("@mode(\"observe\") {}", without_annotation(rule, "mode"))
        }))
    }

    /// Returns the set as a log of this apply version can take it. Where nobody can confirm their
    /// own call, every rule asks a second person.
    ///
    /// # Errors
    /// If it needs a later version for another reason.
    pub fn for_version(&self, version: u32) -> Result<Self, Vec<RuleProblem>> {
        if Feature::Confirmations.is_in(version) {
            return Self::parse_under(&self.text, version);
        }

        let text = edit_rules(&self.text, |rule| without_annotation(rule, APPROVER));
        Self::parse_under(&text, version)
    }
}

fn edit_rules(text: &str, edit: impl Fn(&str) -> String) -> String {
    let mut edited = text.to_owned();
    for statement in statements(text).into_iter().rev() {
        let range = statement.start..statement.end;
        edited.replace_range(range.clone(), &edit(text.get(range).unwrap_or("")));
    }
    edited
}

/// Removes an annotation with a value from a valid rule. Outside strings and comments, only an
/// annotation has an `@`.
fn without_annotation(rule: &str, name: &str) -> String {
    let mut kept = String::new();
    let mut is_removing = false;

    let mut rest = rule;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' => string(rest.as_bytes()),
            '/' if rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(length);

        is_removing |= token == "@" && after.trim_start().starts_with(name);
        if !is_removing {
            kept.push_str(token);
        }
        is_removing &= token != ")";
        rest = after;
    }
    kept
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proofline_testing::assert_error;

    use super::super::Mode;
    use super::*;

    const RULES: &str = r#"// @mode("enforce") in a comment
        @id("own") @containment("require_approval") @severity("low") @approver ( "initiator" )
        @description("Says @mode(\"enforce\") and @approver(\"initiator\"); twice")
        forbid(principal, action, resource) when { context.tool == "@mode(é)" };
        @id("stated") @mode("enforce") @containment("deny") @severity("low") // @approver(
        forbid(principal, action, resource) when { context.egress };"#;

    #[test]
    fn observing_changes_only_the_mode() {
        let set = RuleSet::parse(RULES).unwrap();
        let observing = set.observing().unwrap();

        for (before, after) in set.rules().zip(observing.rules()) {
            let mut expected = before.clone();
            expected.mode = Mode::Observe;
            assert_eq!(*after, expected);
        }
        assert!(observing.text().contains(r#"== "@mode(é)""#));
        assert_eq!(observing.observing().unwrap().rules().count(), 2);
    }

    #[test]
    fn older_log_asks_a_second_person() {
        let set = RuleSet::parse(RULES).unwrap();
        assert_error(RuleSet::parse_under(RULES, 3), "UnknownAnnotation");

        let older = set.for_version(3).unwrap();
        assert!(set.rules().eq(older.rules()));
        assert!(set.allows_confirmation(["own"]));
        assert!(!older.allows_confirmation(["own"]));
        assert_eq!(set.for_version(4).unwrap().text(), RULES);
    }
}
