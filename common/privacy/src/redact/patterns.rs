//! Reads operators' pattern files, which have the form of Gitleaks' configuration.

use std::sync::OnceLock;

use serde::Deserialize;
use thiserror::Error;

use super::{
    rules::{Extraction, Rule, RuleSet},
    words,
};

/// An error in a pattern file.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum PatternError {
    /// The file is not TOML of the documented form.
    #[error("{0}")]
    Form(#[from] toml::de::Error),
    #[error("the file has no pattern: add a [[rules]] table with `id` and `regex`")]
    Empty,
    /// A rule cannot be used.
    #[error("rule {id:?}: {problem}")]
    Rule {
        /// The rule.
        id: String,
        /// What is wrong, and how to fix it.
        problem: String,
    },
}

/// Other keys, such as allow lists and entropy limits, only narrow a rule. They are accepted, and
/// have no effect.
#[derive(Deserialize)]
struct PatternFile {
    #[serde(default)]
    rules: Vec<RuleTable>,
}

#[derive(Deserialize)]
struct RuleTable {
    id: String,
    regex: Option<String>,
    /// A rule with only a path is about file names.
    path: Option<String>,
    #[serde(default, rename = "secretGroup")]
    secret_group: usize,
    #[serde(default)]
    keywords: Vec<String>,
}

pub(super) fn parse(file_text: &str) -> Result<RuleSet, PatternError> {
    let file: PatternFile = toml::from_str(file_text)?;
    let tables = file
        .rules
        .into_iter()
        .filter(|table| table.regex.is_some() || table.path.is_none());
    let rules = tables.map(rule).collect::<Result<Vec<_>, _>>()?;
    if rules.is_empty() {
        Err(PatternError::Empty)
    } else {
        Ok(RuleSet::new(rules))
    }
}

fn rule(table: RuleTable) -> Result<Rule, PatternError> {
    let invalid = |problem: String| PatternError::Rule {
        id: table.id.clone(),
        problem,
    };
    if !(1..=64).contains(&table.id.len()) || !table.id.chars().all(words::is_kind_char) {
        return Err(invalid(
            "the id appears in the mark, so use 1 to 64 letters, digits, `-`, `_` and `.`"
                .to_owned(),
        ));
    }

    let pattern = table
        .regex
        .ok_or_else(|| invalid("`regex` is missing".to_owned()))?;
    // Classes are ASCII where the pattern allows it. One that needs Unicode gets a second attempt.
    let regex = words::compile(&pattern).or_else(|error| {
        regex::bytes::Regex::new(&pattern).map_err(|_| invalid(error.to_string()))
    })?;

    let groups = regex.captures_len() - 1;
    if table.secret_group > groups {
        return Err(invalid(format!(
            "`secretGroup` is {}, but the last group of `regex` is {groups}",
            table.secret_group
        )));
    }
    if table.keywords.iter().any(String::is_empty) {
        return Err(invalid("a keyword is empty: remove it".to_owned()));
    }

    let secret_group = (table.secret_group > 0).then_some(table.secret_group);
    Ok(Rule {
        kind: table.id,
        keywords: table.keywords,
        pattern,
        regex: OnceLock::from(regex),
        extraction: Extraction::Pattern(secret_group),
    })
}
