//! Finds the rules that can never match, by themselves or under the tool maps, and those whose
//! containment would reach only an importer.
//!
//! Conditions are evaluated with some facts fixed and the others unknown. A rule is reported only if
//! it is false whatever the unknown ones are.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use proofline_ledger::{Consequence, Rule, RuleSet};
use proofline_proto::v1::ActionVerb;
use proofline_tools::{Quantity, ToolMap};
use proofline_verifier::{escape, model::Currency};
use proofline_views::calls::money;
use serde_json::{Value, json};

use super::pack;

/// Stands for each text that a rule does not name. No id has this character.
const OTHER: &str = "\0";

/// The facts that are 0 unless a map finds a quantity in the call.
const QUANTITIES: [(&str, Quantity); 5] = [
    ("amount", Quantity::Amount),
    ("agent_amount_day", Quantity::Amount),
    ("person_amount_day", Quantity::Amount),
    ("resource_amount_day", Quantity::ResourceAmount),
    ("records", Quantity::Records),
];

type KnownFacts<'a> = BTreeMap<&'a str, Value>;

/// A rule in Cedar's JSON, with the actions in its scope and whether each is an intent.
struct Definition {
    policy: Value,
    actions: Vec<(&'static str, bool)>,
}

/// Returns a line for each rule that cannot match, with the remedy.
pub(super) fn warnings(set: &RuleSet, activated: &ToolMap) -> String {
    let maps = LazyCell::new(|| activated.clone().over_shipped());

    let warning = |id: &str| {
        let (policy, actions) = set.definition(id)?;
        let rule = Definition { policy, actions };
        let problem = match rule.contradiction() {
            Some(why) => format!("never matches: {why}"),
            None if set.rule(id).is_some_and(needs_an_agent) && rule.is_about_targets() => {
                "stops no agent when it matches a record of a target's log: such a record seldom \
                 names one, and only the importer's session is contained. Use `alert`, or page with \
                 `proofline review unasked --fail-on`"
                    .to_owned()
            }
            None => match rule.needs_maps().then(|| rule.gap(&maps)).flatten() {
                Some(gap) => format!("matches no call that tool maps read: {gap}"),
                None if rule.limits_records() && maps.unannounced_reads().next().is_some() => format!(
                    "stops only the read after the one that exceeds it, because the map of {} does not say \
                     how many records a call asks for. Name that argument in `requested_records`",
                    Vec::from_iter(maps.unannounced_reads()).join(", ")
                ),
                None => return rule.amounts(id, activated),
            },
        };
        Some(format!("warning: rule {id} {}\n", escape(&problem)))
    };
    set.rules()
        .filter(|rule| !pack::is_general(&rule.id) && !rule.is_exception())
        .filter_map(|rule| warning(&rule.id))
        .collect()
}

/// Returns whether a rule contains the event's session, agent or server, and no credential.
fn needs_an_agent(rule: &Rule) -> bool {
    match rule.consequence {
        Consequence::SuspendSession | Consequence::RevokeSession => !rule.with_identities,
        Consequence::QuarantineAgent | Consequence::BlockServer => true,
        Consequence::Alert
        | Consequence::StepUp
        | Consequence::RequireApproval
        | Consequence::Deny
        | Consequence::RevokeCredential => false,
    }
}

impl Definition {
    /// Returns whether it matches targets' records, and names their vantage or only their actions.
    fn is_about_targets(&self) -> bool {
        let holds_at = |vantage: &str| self.may_hold(&[("vantage", json!(vantage))].into());
        let others = ["self_reported", "gateway_observed", "idp_observed"];
        let is_reported = |action: &str| {
            matches!(
                action,
                "data_access" | "credential_used" | "credential_issued"
            )
        };
        let matches_other_action = self.actions.iter().any(|(action, _)| {
            !is_reported(action) && self.may_hold(&[("action", json!(action))].into())
        });

        holds_at("target_observed") && !(matches_other_action && others.into_iter().any(holds_at))
    }

    fn contradiction(&self) -> Option<String> {
        if self.actions.is_empty() {
            return Some(
                "`intent` and `report` are groups of actions. Write `action in`, not `action ==`"
                    .to_owned(),
            );
        }

        let is_possible = |fixed: KnownFacts<'_>| {
            self.actions.iter().any(|(action, is_intent)| {
                let mut facts = fixed.clone();
                facts.insert("action", json!(action));
                facts.extend(is_intent.then(|| ("status", json!(""))));
                self.may_hold(&facts)
            })
        };
        if !is_possible(KnownFacts::new()) {
            return Some(
                "its condition is false for each action in its scope. A call has no `status` yet: \
                 its `action_outcome` has"
                    .to_owned(),
            );
        }

        let (fact, _) = self.samples().into_iter().find(|(fact, values)| {
            !values
                .iter()
                .any(|value| is_possible([(*fact, value.clone())].into()))
        })?;
        Some(format!(
            "no value of `{fact}` meets all its conditions. For alternatives, write `||`"
        ))
    }

    fn needs_maps(&self) -> bool {
        let has = |name| self.actions.iter().any(|(action, _)| *action == name);
        let samples = self.samples();
        !(has("tool_call") && has("spawn"))
            || samples.contains_key("action")
            || QUANTITIES
                .iter()
                .any(|(fact, _)| samples.contains_key(fact))
    }

    fn limits_records(&self) -> bool {
        let totals = ["session_records", "person_records_day", "agent_records_day"];
        self.actions.iter().any(|(_, is_intent)| *is_intent)
            && self.samples().keys().any(|it| totals.contains(it))
    }

    /// Says what the limits on money are in the currencies of the maps: rules count minor units.
    fn amounts(&self, id: &str, maps: &ToolMap) -> Option<String> {
        let currencies = BTreeSet::from_iter(maps.currencies());
        let mut limits = Vec::new();
        for (fact, values) in self
            .samples()
            .into_iter()
            .filter(|(fact, _)| fact.contains("amount"))
        {
            // Each limit is in the middle of its three samples.
            for limit in values
                .iter()
                .skip(1)
                .step_by(3)
                .filter_map(Value::as_u64)
                .filter(|it| *it > 0)
            {
                let amounts = currencies
                    .iter()
                    .map(|code| money(limit, Currency::parse(code)));
                limits.extend(amounts.map(|amount| format!("`{fact}` with {amount}")));
            }
        }
        (!limits.is_empty()).then(|| format!("note: rule {id} compares {}\n", limits.join(", ")))
    }

    /// Says what the maps lack for the rule.
    fn gap(&self, maps: &ToolMap) -> Option<String> {
        let tools = self
            .samples()
            .remove("tool")
            .unwrap_or_else(|| vec![json!(OTHER)]);
        let mut verb_gap = None;
        let mut amount_gap = None;

        for tool in &tools {
            let name = tool.as_str().filter(|name| *name != OTHER);
            let subject = name.map_or_else(|| "any tool".to_owned(), |name| format!("\"{name}\""));
            for (action, is_intent) in &self.actions {
                let mut facts =
                    KnownFacts::from([("tool", tool.clone()), ("action", json!(action))]);
                if !self.may_hold(&facts) {
                    continue;
                }

                let lacking = QUANTITIES.iter().find(|(fact, quantity)| {
                    // A result may still give an outcome its amount and its records.
                    let is_given = match quantity {
                        _ if *is_intent => maps.gives(name, *quantity),
                        Quantity::Records => true,
                        _ => maps.gives(name, Quantity::PaidAmount),
                    };
                    facts.extend((!is_given).then(|| (*fact, json!(0))));
                    !self.may_hold(&facts)
                });
                if let Some((fact, quantity)) = lacking {
                    let (what, key) = match quantity {
                        Quantity::Records => ("a number of records", "`requested_records`"),
                        Quantity::ResourceAmount => {
                            ("an amount and a resource", "`amount` and `resource`")
                        }
                        Quantity::Amount | Quantity::PaidAmount => ("an amount", "`amount`"),
                    };
                    amount_gap = Some(format!(
                        "no map gives {subject} {what} before it runs, so `{fact}` is 0. Name the \
                         argument under {key} in a tool map, and give that with --tools"
                    ));
                } else if *is_intent
                    && verb_of(action).is_some_and(|verb| !maps.gives_verb(name, verb))
                {
                    verb_gap = Some(format!(
                        "the maps never read {subject} as `{action}`. Write `action in \
                         Action::\"intent\"`, or set `verb` in a tool map and give that with --tools"
                    ));
                } else {
                    return None;
                }
            }
        }
        amount_gap.or(verb_gap)
    }

    fn may_hold(&self, facts: &KnownFacts<'_>) -> bool {
        let conditions = self.policy.get("conditions").and_then(Value::as_array);
        conditions.into_iter().flatten().all(|condition| {
            let excluded = condition.get("kind").is_some_and(|kind| kind == "unless");
            condition.get("body").and_then(|body| evaluate(body, facts)) != Some(json!(excluded))
        })
    }

    /// Returns values of each compared fact, which together give every result of its comparisons.
    fn samples(&self) -> BTreeMap<&str, Vec<Value>> {
        let mut samples = BTreeMap::<_, Vec<_>>::new();
        let mut pending = vec![&self.policy];
        while let Some(json) = pending.pop() {
            pending.extend(json.as_array().into_iter().flatten());
            for (operator, operands) in json.as_object().into_iter().flatten() {
                pending.push(operands);
                let Some((left, right)) = operands.get("left").zip(operands.get("right")) else {
                    continue;
                };

                for (one, other) in [(left, right), (right, left)] {
                    if let Some((fact, constant)) =
                        fact_of(one).zip(evaluate(other, &KnownFacts::new()))
                        && !operator.starts_with("containsA")
                        && (operator == "contains") == constant.is_array()
                    {
                        samples
                            .entry(fact)
                            .or_default()
                            .extend(neighbours(&constant));
                    }
                }
            }
        }
        samples
    }
}

fn neighbours(constant: &Value) -> Vec<Value> {
    match (constant, constant.as_i64()) {
        (_, Some(number)) => [-1, 0, 1]
            .map(|step| json!(number.saturating_add(step).max(0)))
            .into(),
        (Value::Array(members), _) if !members.is_empty() => {
            members.iter().flat_map(neighbours).collect()
        }
        (Value::Bool(_), _) => vec![json!(true), json!(false)],
        _ => vec![constant.clone(), json!(OTHER)],
    }
}

/// Returns `None` if the value is unknown.
fn evaluate(expression: &Value, facts: &KnownFacts<'_>) -> Option<Value> {
    let (operator, operands) = expression.as_object()?.iter().next()?;
    let side = |name| evaluate(operands.get(name)?, facts);
    let order = || Some(side("left")?.as_i64()?.cmp(&side("right")?.as_i64()?));

    Some(match operator.as_str() {
        "Value" => operands.clone(),
        "Set" => operands
            .as_array()?
            .iter()
            .map(|it| evaluate(it, facts))
            .collect::<Option<_>>()?,
        "." => facts.get(fact_of(expression)?)?.clone(),
        "!" => json!(!side("arg")?.as_bool()?),
        "&&" | "||" => {
            let decisive = Some(json!(operator == "||"));
            match (side("left"), side("right")) {
                (left, right) if left == decisive || right == decisive => decisive?,
                (left, right) => left.and(right)?,
            }
        }
        "==" => json!(side("left")? == side("right")?),
        "!=" => json!(side("left")? != side("right")?),
        "<" => json!(order()?.is_lt()),
        "<=" => json!(order()?.is_le()),
        ">" => json!(order()?.is_gt()),
        ">=" => json!(order()?.is_ge()),
        "contains" => json!(side("left")?.as_array()?.contains(&side("right")?)),
        _ => return None,
    })
}

fn fact_of(expression: &Value) -> Option<&str> {
    let access = expression
        .get(".")
        .filter(|it| it.pointer("/left/Var").is_some_and(|it| it == "context"));
    access?.get("attr")?.as_str()
}

fn verb_of(action: &str) -> Option<ActionVerb> {
    let name = if action == "model_request" {
        "model_call"
    } else {
        action
    };
    ActionVerb::from_str_name(&format!("ACTION_VERB_{}", name.to_ascii_uppercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTENT: &str = r#"in Action::"intent""#;
    const MAP: &str =
        "[tool.pay]\nverb = 'payment'\namount = { paid = 'arguments.sum', minor_units = 100 }";

    fn warning(scope: &str, condition: &str) -> String {
        let rule = format!(
            r#"@id("mine") @containment("deny") @severity("high")
            forbid(principal, action {scope}, resource) when {{ {condition} }};"#
        );
        warnings(&RuleSet::parse(&rule).unwrap(), &MAP.parse().unwrap())
    }

    #[test]
    fn dead_rule_is_named_with_its_remedy() {
        for (scope, condition, remedy) in [
            (r#"== Action::"intent""#, "true", "`action in`"),
            (
                INTENT,
                r#"context.tool == "a" && context.tool == "b""#,
                "`||`",
            ),
            (INTENT, "context.hour > 22 && context.hour < 6", "`hour`"),
            (INTENT, r#"context.status == "failed""#, "action_outcome"),
            (
                "",
                r#"context.tool == "refund" && context.amount > 100"#,
                "an amount",
            ),
            (
                r#"== Action::"tool_call""#,
                r#"["Bash", "pay"].contains(context.tool)"#,
                "as `tool_call`",
            ),
            (
                r#"== Action::"resource_delete""#,
                r#"context.tool == "drop""#,
                "set `verb`",
            ),
        ] {
            let said = warning(scope, condition);
            assert!(
                said.starts_with("warning: rule mine") && said.contains(remedy),
                "{condition}: {said}"
            );
        }
    }

    #[test]
    fn containment_of_an_importer_gets_a_warning() {
        let at_target = r#"context.vantage == "target_observed""#;
        for (containment, scope, condition, is_warned) in [
            ("quarantine_agent", "", at_target, true),
            (
                "revoke_session",
                r#"== Action::"data_access""#,
                "true",
                true,
            ),
            ("revoke_credential", "", at_target, false),
            ("alert", "", at_target, false),
            ("quarantine_agent", "", "context.records > 9", false),
            (
                "revoke_session",
                r#"== Action::"data_access""#,
                r#"context.vantage == "gateway_observed""#,
                false,
            ),
        ] {
            let rule = format!(
                r#"@id("mine") @containment("{containment}") @severity("high")
                forbid(principal, action {scope}, resource) when {{ {condition} }};"#
            );
            let said = warnings(&RuleSet::parse(&rule).unwrap(), &ToolMap::default());
            assert_eq!(said.contains("stops no agent"), is_warned, "{rule}: {said}");
        }
    }

    #[test]
    fn rule_that_can_match_gets_no_warning() {
        for (scope, condition) in [
            (INTENT, r#"context.tool == "pay" && context.amount > 100"#),
            (
                INTENT,
                r#"context.tool == "refund" && (context.amount > 100 || context.writes)"#,
            ),
            (
                INTENT,
                r#"context.tags.contains("a") && context.tags.contains("b")"#,
            ),
            (INTENT, r#"context.tool != "a" && context.tool like "a*""#),
            (INTENT, "context.hour > 5 && context.hour < 7"),
            (r#"== Action::"tool_call""#, r#"context.tool == "drop""#),
            (r#"== Action::"payment""#, "context.amount > 100"),
            ("", r#"context.status == "failed""#),
        ] {
            assert_eq!(warning(scope, condition), "", "{condition}");
        }
    }
}
