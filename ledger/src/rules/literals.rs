//! Finds comparisons that can never hold, because no event has the text that they name. They are
//! warnings: such a rule is still valid.

use proofline_proto::v1;
use serde_json::Value as Json;

use super::RuleSet;
use crate::model::act::{self, ACTIONS};

/// Every enumeration of the protocol has smaller numbers.
const ENUM_NUMBERS: std::ops::Range<i32> = 0..64;

/// A text in a rule that the fact it is compared with never has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImpossibleLiteral {
    /// The id of the rule.
    pub rule: String,
    /// The fact, such as `environment`.
    pub fact: String,
    /// The text.
    pub literal: String,
    /// What to write instead.
    pub hint: String,
}

/// A text that a rule compares a fact with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ComparedText {
    /// The id of the rule.
    pub rule: String,
    /// The fact, such as `tool`.
    pub fact: String,
    /// The text.
    pub text: String,
}

impl RuleSet {
    /// Returns the texts in the rules that no event can match.
    pub fn impossible_literals(&self) -> Vec<ImpossibleLiteral> {
        let impossible = |ComparedText { rule, fact, text }| {
            Some(ImpossibleLiteral {
                hint: hint(&fact, &text)?,
                literal: text,
                rule,
                fact,
            })
        };
        self.all_compared_texts()
            .into_iter()
            .filter_map(impossible)
            .collect()
    }

    /// Returns the other texts in the rules.
    pub fn compared_texts(&self) -> Vec<ComparedText> {
        let mut all = self.all_compared_texts();
        all.retain(|it| hint(&it.fact, &it.text).is_none());
        all
    }

    fn all_compared_texts(&self) -> Vec<ComparedText> {
        let mut found = Vec::new();
        for candidate in &self.candidates {
            let policies: Vec<_> = super::on_deep_stack(|| {
                candidate
                    .policies
                    .policies()
                    .filter_map(|policy| policy.to_json().ok())
                    .collect()
            });

            let mut pending: Vec<&Json> = policies.iter().collect();
            while let Some(json) = pending.pop() {
                pending.extend(json.as_array().into_iter().flatten().rev());
                for (operator, operands) in json.as_object().into_iter().flatten() {
                    pending.push(operands);

                    for (fact, literal) in comparisons(operator, operands) {
                        found.push(ComparedText {
                            rule: candidate.id.clone(),
                            fact: fact.to_owned(),
                            text: literal.to_owned(),
                        });
                    }
                }
            }
        }

        found
    }
}

/// Returns each fact that an operator compares with a text, on either side.
fn comparisons<'a>(operator: &str, operands: &'a Json) -> Vec<(&'a str, &'a str)> {
    if !["==", "!=", "contains", "containsAll", "containsAny"].contains(&operator) {
        return Vec::new();
    }
    let Some((left, right)) = operands.get("left").zip(operands.get("right")) else {
        return Vec::new();
    };

    let pairs = |(one, other): (&'a Json, &'a Json)| {
        let fact = one
            .get(".")
            .filter(|access| {
                access
                    .pointer("/left/Var")
                    .is_some_and(|name| name == "context")
            })?
            .get("attr")?
            .as_str()?;

        let elements = other
            .get("Set")
            .and_then(Json::as_array)
            .map_or(std::slice::from_ref(other), Vec::as_slice);
        Some(
            elements
                .iter()
                .filter_map(move |element| Some((fact, element.get("Value")?.as_str()?))),
        )
    };

    [(left, right), (right, left)]
        .into_iter()
        .filter_map(pairs)
        .flatten()
        .collect()
}

/// `None` if the fact can have this value.
fn hint(fact: &str, literal: &str) -> Option<String> {
    let values: Vec<&str> = match fact {
        "action" => ACTIONS.iter().map(|(name, _)| *name).collect(),
        "agent_state" => names::<v1::AgentState>(act::agent_state_name),
        "credential_kind" => names::<v1::CredentialKind>(act::credential_kind_name),
        "environment" => names::<v1::Environment>(act::environment_name),
        "status" => names::<v1::OutcomeStatus>(act::status_name),
        "vantage" => names::<v1::Vantage>(act::vantage_name),
        "agent" | "person" | "server" | "session" | "tool" if literal.contains('*') => {
            return Some(format!(
                "`*` is a wildcard only after `like`: write context.{fact} like {literal:?}"
            ));
        }
        "resources" if literal.ends_with("/*") => {
            return Some("`*` is no wildcard here: let a tool map tag these resources, and test `context.tags`".to_owned());
        }
        "person" if literal.contains("://") && literal.contains(' ') => {
            return Some(
                "it has only the subject: compare the issuer with `context.person_issuer`"
                    .to_owned(),
            );
        }
        "server" | "session_tool_names" | "tool" => {
            let name = literal.strip_prefix("mcp__")?;
            let (server, tool) = name.split_once("__").unwrap_or((name, "NAME"));
            return Some(format!(
                "an agent's name for a tool is recorded in two parts: the server is {server:?}, \
                 and the tool {tool:?}"
            ));
        }
        _ => return None,
    };

    if literal.is_empty() || values.contains(&literal) {
        return None;
    }

    let listed: Vec<&str> = values
        .into_iter()
        .filter(|value| !value.is_empty())
        .collect();
    Some(format!("its values are {}", listed.join(", ")))
}

fn names<T: TryFrom<i32>>(name: fn(T) -> &'static str) -> Vec<&'static str> {
    let mut names: Vec<_> = ENUM_NUMBERS
        .filter_map(|number| T::try_from(number).ok())
        .map(name)
        .collect();
    names.dedup();
    names
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn literals(condition: &str) -> Vec<String> {
        let rule = format!(
            r#"@id("a") @containment("deny") @severity("high") forbid(principal, action, resource) when {{ {condition} }};"#
        );
        RuleSet::parse(&rule)
            .unwrap()
            .impossible_literals()
            .into_iter()
            .map(|found| found.literal)
            .collect()
    }

    #[test]
    fn impossible_literal_is_found_in_any_comparison() {
        let cases = [
            (r#"context.environment == "Production""#, "Production"),
            (
                r#"context.writes && !("prod" != context.environment)"#,
                "prod",
            ),
            (
                r#"if context.writes then ["payment", "delete"].contains(context.action) else false"#,
                "delete",
            ),
            (
                r#"context.tool == "mcp__db__drop_table""#,
                "mcp__db__drop_table",
            ),
            (
                r#"context.session_tool_names.containsAny(["read", "mcp__db__query"])"#,
                "mcp__db__query",
            ),
            (
                r#"context.vantage == "gateway-observed""#,
                "gateway-observed",
            ),
        ];
        for (condition, literal) in cases {
            assert_eq!(literals(condition), [literal], "{condition}");
        }
        assert!(literals(r#"context.environment == "" || context.status == "timed_out" || context.tool == "Production""#).is_empty());
    }
}
