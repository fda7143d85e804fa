//! A cheap prefilter that rules out non-matching rules without calling the engine.
//!
//! A guard is the part of a rule's conditions that can be decided without the engine: comparisons
//! of facts with constants, and their connectives. It rules a match out only if the engine would
//! find the conditions false without an error. Operands are evaluated in the engine's order, and
//! anything unsupported or fallible is left to the engine.

use serde_json::Value as Json;

use super::attributes::{ATTRIBUTES, Attribute, AttributeValue};
use super::input::RuleInput;

/// The supported part of a rule's conditions, as tests with a branch for each result.
#[derive(Debug)]
pub(super) struct Guard {
    steps: Vec<Step>,
    first: Next,
}

#[derive(Debug)]
struct Step {
    test: Test,
    if_true: Next,
    if_false: Next,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    Step(usize),
    /// The engine must decide: the conditions may be true, or fail.
    Engine,
    /// They are false.
    RuledOut,
}

#[derive(Debug)]
enum Test {
    Flag(Operand),
    Has(&'static Attribute),
    Equal(Operand, Operand),
    Less(Operand, Operand),
    LessOrEqual(Operand, Operand),
    Contains(Operand, Operand),
    /// The texts between the wildcards of a pattern.
    Like(Operand, Vec<String>),
}

/// One side of a comparison.
#[derive(Debug)]
enum Operand {
    Fact(&'static Attribute),
    Bool(bool),
    Long(i64),
    Text(String),
    Texts(Vec<String>),
}

impl Guard {
    /// Reads the conditions of a policy in Cedar's JSON.
    pub(super) fn from_policy(policy: &Json) -> Self {
        let mut guard = Self {
            steps: Vec::new(),
            first: Next::Engine,
        };

        // Built in reverse, because a step refers to its successors.
        for condition in policy
            .get("conditions")
            .and_then(Json::as_array)
            .into_iter()
            .flatten()
            .rev()
        {
            guard.first = match condition.get("kind").and_then(Json::as_str) {
                Some("when") => guard.add(condition.get("body"), guard.first, Next::RuledOut),
                Some("unless") => guard.add(condition.get("body"), Next::RuledOut, guard.first),
                Some(_) | None => Next::Engine,
            };
        }

        guard
    }

    /// Adds the steps of an expression, and returns the first. Short-circuits as the engine does.
    fn add(&mut self, json: Option<&Json>, if_true: Next, if_false: Next) -> Next {
        let Some(json) = json else {
            return Next::Engine;
        };
        let Some((operator, operands)) = json
            .as_object()
            .filter(|object| object.len() == 1)
            .and_then(|object| object.iter().next())
        else {
            return Next::Engine;
        };

        let left = operands.get("left");
        let right = operands.get("right");
        let compare = |test: fn(Operand, Operand) -> Test| {
            Some(test(Operand::read(left?)?, Operand::read(right?)?))
        };

        let test = match operator.as_str() {
            "&&" | "||" => {
                let right = self.add(right, if_true, if_false);
                return if operator == "&&" {
                    self.add(left, right, if_false)
                } else {
                    self.add(left, if_true, right)
                };
            }
            "!" => return self.add(operands.get("arg"), if_false, if_true),
            "==" | "!=" => compare(Test::Equal),
            "<" => compare(Test::Less),
            "<=" => compare(Test::LessOrEqual),
            ">" => compare(|left, right| Test::Less(right, left)),
            ">=" => compare(|left, right| Test::LessOrEqual(right, left)),
            "contains" => compare(Test::Contains),
            "like" => left
                .and_then(Operand::read)
                .zip(pattern_parts(operands))
                .map(|(text, parts)| Test::Like(text, parts)),
            "has" => attribute(operands).map(Test::Has),
            _ => Operand::read(json).map(Test::Flag),
        };

        let Some(test) = test else {
            return Next::Engine;
        };

        // Inequality is tested as equality, with the branches swapped.
        let (if_true, if_false) = if operator == "!=" {
            (if_false, if_true)
        } else {
            (if_true, if_false)
        };

        self.steps.push(Step {
            test,
            if_true,
            if_false,
        });
        Next::Step(self.steps.len() - 1)
    }

    /// Returns whether the rule may match or fail on these facts.
    #[inline]
    pub(super) fn may_match(&self, input: RuleInput<'_>) -> bool {
        let mut next = self.first;
        while let Next::Step(at) = next
            && let Some(step) = self.steps.get(at)
        {
            next = step.test.holds(input).map_or(Next::Engine, |holds| {
                if holds { step.if_true } else { step.if_false }
            });
        }
        !matches!(next, Next::RuledOut)
    }
}

impl Test {
    /// `None` if the engine must decide.
    #[inline]
    fn holds(&self, input: RuleInput<'_>) -> Option<bool> {
        match self {
            Self::Flag(operand) => match operand.value(input) {
                AttributeValue::Bool(flag) => Some(flag),
                AttributeValue::Long(_) | AttributeValue::Text(_) | AttributeValue::Set(_) => None,
            },
            Self::Has(attribute) => Some(attribute.is_present(input)),
            Self::Equal(left, right) => match (left.value(input), right.value(input)) {
                (AttributeValue::Bool(left), AttributeValue::Bool(right)) => Some(left == right),
                (AttributeValue::Long(left), AttributeValue::Long(right)) => Some(left == right),
                (AttributeValue::Text(left), AttributeValue::Text(right)) => Some(left == right),
                _ => None,
            },
            Self::Less(left, right) => match (left.value(input), right.value(input)) {
                (AttributeValue::Long(left), AttributeValue::Long(right)) => Some(left < right),
                _ => None,
            },
            Self::LessOrEqual(left, right) => match (left.value(input), right.value(input)) {
                (AttributeValue::Long(left), AttributeValue::Long(right)) => Some(left <= right),
                _ => None,
            },
            Self::Like(text, parts) => match text.value(input) {
                AttributeValue::Text(text) => Some(is_like(text, parts)),
                _ => None,
            },
            Self::Contains(set, member) => match (set.value(input), member.value(input)) {
                (AttributeValue::Set(set), AttributeValue::Text(member)) => {
                    Some(set.iter().any(|element| element == member))
                }
                _ => None,
            },
        }
    }
}

impl Operand {
    fn read(json: &Json) -> Option<Self> {
        let (kind, content) = json
            .as_object()
            .filter(|object| object.len() == 1)?
            .iter()
            .next()?;
        match kind.as_str() {
            "." => attribute(content).map(Self::Fact),
            "Value" => match content {
                Json::Bool(flag) => Some(Self::Bool(*flag)),
                Json::Number(number) => number.as_i64().map(Self::Long),
                Json::String(text) => Some(Self::Text(text.clone())),
                Json::Null | Json::Array(_) | Json::Object(_) => None,
            },
            "Set" => {
                let texts = content
                    .as_array()?
                    .iter()
                    .map(|element| Some(element.get("Value")?.as_str()?.to_owned()));
                texts.collect::<Option<_>>().map(Self::Texts)
            }
            _ => None,
        }
    }

    #[inline]
    fn value<'a>(&'a self, input: RuleInput<'a>) -> AttributeValue<'a> {
        match self {
            Self::Fact(attribute) => attribute.read(input),
            Self::Bool(flag) => AttributeValue::Bool(*flag),
            Self::Long(number) => AttributeValue::Long(*number),
            Self::Text(text) => AttributeValue::Text(text),
            Self::Texts(texts) => AttributeValue::Set(texts),
        }
    }
}

/// Splits the pattern of `like` at its wildcards.
fn pattern_parts(operands: &Json) -> Option<Vec<String>> {
    let mut parts = vec![String::new()];
    for element in operands.get("pattern")?.as_array()? {
        if element == "Wildcard" {
            parts.push(String::new());
        } else {
            parts
                .last_mut()?
                .push_str(element.get("Literal")?.as_str()?);
        }
    }
    Some(parts)
}

fn is_like(text: &str, parts: &[String]) -> bool {
    let [first, middle @ .., last] = parts else {
        return parts == [text];
    };
    let inner = text
        .strip_prefix(first.as_str())
        .and_then(|it| it.strip_suffix(last.as_str()));
    inner
        .and_then(|it| {
            middle
                .iter()
                .try_fold(it, |rest, part| Some(rest.split_once(part.as_str())?.1))
        })
        .is_some()
}

/// Reads the operands of `context.NAME` or `context has NAME`.
fn attribute(operands: &Json) -> Option<&'static Attribute> {
    if operands.get("left")?.get("Var")?.as_str()? != "context" {
        return None;
    }

    let name = operands.get("attr")?.as_str()?;
    ATTRIBUTES.iter().find(|attribute| attribute.name == name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use std::sync::LazyLock;

    use proofline_proto::v1::Facts;
    use proptest::prelude::*;
    use prost::Message as _;
    use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};

    use super::super::RuleSet;

    /// Rules that could mislead a guard: errors before and after a false condition, every kind of
    /// operator, and some unsupported ones.
    const TRAPS: &str = r#"
        @id("errs-first") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.session_calls * 9223372036854775807 * 2 > 0 && context.tainted };
        @id("errs-behind") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.tainted && context.session_calls * 9223372036854775807 * 2 > 0 };
        @id("errs-in-or") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { (context.session_calls * 9223372036854775807 * 2 > 0 || context.tainted) && context.egress };
        @id("unless-errs") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.egress } unless { context.tainted || context.session_calls * 9223372036854775807 * 2 > 0 };
        @id("if") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { if context.tainted then context.hour < 3 else !(context.hour <= 2) };
        @id("like") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.tool like "a*" || context.hour != 2 };
        @id("sets") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.resources.contains(context.tool) || ["a", "b"].contains(context.server) || context.tags == context.systems };
        @id("sum") @containment("deny") @severity("low") forbid(principal, action, resource)
            when { context.hour + context.weekday == 3 && context.egress == true && -1 < context.depth };
    "#;

    static RULE_SETS: LazyLock<[RuleSet; 3]> = LazyLock::new(|| {
        [
            include_str!("../../../client/rules/proofline.cedar"),
            include_str!("../../../client/rules/airline.cedar"),
            TRAPS,
        ]
        .map(|text| RuleSet::parse(text).unwrap())
    });

    static DESCRIPTORS: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(proofline_proto::DESCRIPTORS).unwrap());

    fn message(values: &[u8]) -> Facts {
        let facts = DESCRIPTORS
            .get_message_by_name("proofline.v1.Facts")
            .unwrap();
        let texts = [
            "",
            "a",
            "b",
            "production",
            "resource_delete",
            "model_call",
            "profile",
            "mcp",
        ];
        let numbers = [0, 1, 2, 3, 6, 22, 1_000, u64::MAX];
        let mut message = DynamicMessage::new(facts.clone());
        for (field, value) in facts.fields().zip(values.iter().cycle()) {
            let at = usize::from(*value) % 8;
            let text = |at: usize| {
                Value::String(texts.get(at % 8).copied().unwrap_or_default().to_owned())
            };
            let value = match field.kind() {
                Kind::String if field.is_list() => {
                    Value::List((0..at % 3).map(|more| text(at + more)).collect())
                }
                Kind::String => text(at),
                Kind::Bool => Value::Bool(at % 2 == 0),
                Kind::Uint64 => Value::U64(numbers.get(at).copied().unwrap_or_default()),
                other => panic!("{other:?}"),
            };
            if at > 2 || !field.supports_presence() {
                message.set_field(&field, value);
            }
        }
        Facts::decode(message.encode_to_vec().as_slice()).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        #[test]
        fn guard_skips_only_non_matching_rules(values in prop::collection::vec(any::<u8>(), 101), action in 0..34_usize) {
            let (name, _) = *crate::model::act::ACTIONS.get(action).unwrap();
            let facts = Facts { action: name.to_owned(), ..message(&values) };
            for rules in &*RULE_SETS {
                let Some(of) = rules.by_action.get(name) else { continue };
                for candidate in rules.for_action(of).filter(|it| !it.guard.may_match((&facts).into())) {
                    prop_assert_eq!(rules.evaluate_rule(&of.uid, candidate, (&facts).into()), None, "{}", candidate.id);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn guard_decides_like_as_the_engine_does(pattern in r"(a|b|é|\*|\\\*){0,5}", tool in r"[abé*]{0,5}") {
            let text = format!(r#"@id("like") @containment("deny") @severity("low") forbid(principal, action == Action::"tool_call", resource) when {{ context.tool like "{pattern}" }};"#);
            let rules = RuleSet::parse(&text).unwrap();
            let facts = Facts { tool, ..super::super::unremarkable("tool_call") };
            let of = rules.by_action.get("tool_call").unwrap();
            let candidate = rules.for_action(of).next().unwrap();

            let matches = rules.evaluate_rule(&of.uid, candidate, (&facts).into()).is_some();
            prop_assert_eq!(candidate.guard.may_match((&facts).into()), matches);
        }
    }

    #[test]
    fn shipped_pack_guards_are_parsed() {
        let rules = RuleSet::parse(include_str!("../../../client/rules/proofline.cedar")).unwrap();
        let quiet = super::super::unremarkable("tool_call");
        let of = rules.by_action.get("tool_call").unwrap();
        let asked: Vec<_> = rules
            .for_action(of)
            .filter(|it| it.guard.may_match((&quiet).into()))
            .map(|it| it.id.as_str())
            .collect();
        assert!(
            asked.is_empty(),
            "the engine is asked about an event of which nothing is to be said: {asked:?}"
        );
    }
}
