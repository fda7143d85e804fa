//! `proofline rules show ID`: the description and source of one rule.

use anyhow::Result;
use proofline_ledger::RuleSet;
use proofline_verifier::{escape, rule_description};
use serde_json::json;

use super::{json_of, row};
use crate::{
    command::findings::BUILT_IN,
    exit::NotFoundError,
    output::{CommandOutput, facts},
};

const SCHEMA: &str = "proofline.rule/v1";

/// Shows one rule of a set. Built-in findings, and shipped rules that are not in force, have a description too.
pub(super) fn show(id: &str, set: Option<&RuleSet>) -> Result<CommandOutput> {
    if let Some((set, rule)) = set.and_then(|set| Some((set, set.rules().find(|rule| rule.id == id)?))) {
        let source = set.source(id).unwrap_or_default();
        let [_, matches, errs, severity, asi] = row(rule);
        let mut text = facts([
            ("rule", id.to_owned()),
            ("means", rule.description.clone()),
            ("when it matches", matches),
            ("when it errs", errs),
            ("severity", severity),
            ("asi", asi),
        ]);
        text.push('\n');
        source.lines().for_each(|line| text.push_str(&format!("{}\n", escape(line))));
        let mut json = json_of(rule);
        if let Some(object) = json.as_object_mut() {
            object.insert("source".to_owned(), json!(source));
        }
        return Ok(CommandOutput::new(SCHEMA, json, text));
    }
    let Some(description) = rule_description(id) else {
        let hint = "`proofline rules show` lists the rules; --activated INDEX shows an earlier set".to_owned();
        return Err(NotFoundError { what: format!("no rule {id:?} is in this set"), hint }.into());
    };
    let is_built_in = id.starts_with(BUILT_IN);
    let found_by = if is_built_in { "the ledger itself, with any rules" } else { "a shipped rule that is not in this set" };
    let text = facts([("finding", id.to_owned()), ("means", description.to_owned()), ("found by", found_by.to_owned())]);
    Ok(CommandOutput::new(SCHEMA, json!({ "id": id, "description": description, "source": null }), text))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::command::rules::pack;

    #[test]
    fn a_rule_is_shown_in_words_and_in_full() {
        let set = RuleSet::parse(&pack::read(Path::new("proofline")).unwrap()).unwrap();
        for rule in set.rules() {
            let shown = show(&rule.id, Some(&set)).unwrap();
            let source = shown.json["source"].as_str().unwrap();
            assert!(source.starts_with(&format!("@id(\"{}\")", rule.id)) && source.ends_with(';'), "{source}");
            assert_eq!(source.matches("@id(").count(), 1, "{source}");
            assert!(shown.text.contains(&escape(&rule.description)), "{}", shown.text);
        }
    }

    #[test]
    fn a_finding_of_no_rule_in_force_has_words_and_an_unknown_id_is_an_error() {
        assert!(show("built-in/observed-time-gap", None).unwrap().text.contains("differ by more than one hour"));
        assert!(show("D06-blast-radius", None).unwrap().text.contains("not in this set"));
        assert!(show("D06", None).unwrap_err().to_string().contains("no rule \"D06\""));
    }

    #[test]
    fn a_rule_without_words_is_not_shown_with_those_of_a_shipped_rule() {
        let own = r#"@id("D06-blast-radius") @containment("deny") @severity("high")
            forbid(principal, action in Action::"intent", resource) when { context.hour < 6 };"#;
        let shown = show("D06-blast-radius", Some(&RuleSet::parse(own).unwrap())).unwrap();
        assert!(!shown.text.contains(rule_description("D06-blast-radius").unwrap()), "{}", shown.text);
    }
}
