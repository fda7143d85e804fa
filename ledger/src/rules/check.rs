//! Validates a rule set before activation. An invalid set is refused whole, with the location and
//! reason of every fault.

use std::collections::BTreeSet;
use std::str::FromStr as _;
use std::sync::LazyLock;

use cedar_policy::{
    ActionConstraint, Effect, Entities, EntityTypeName, EntityUid, Policy, PolicySet, Schema,
    ValidationMode, Validator,
};
use miette::Diagnostic;
use proofline_proto::feature::Feature;

use super::annotations::{Rule, annotation};
use super::attributes::{
    ATTRIBUTES, Attribute, BASE_SCHEMA, SCHEMA, SCHEMA_3, SCHEMA_4, SCHEMA_5, SCHEMA_6,
};
use super::exception::Exception;
use super::fault::{RuleFault, RuleProblem, line_and_column};
use super::guard::Guard;
use super::policy_id;
use super::statement::statements;
use crate::limits::{
    BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, RULE_DEPTH_MAX, RULES_BYTES_MAX, RULES_MAX,
};

/// The parts of a validated rule set.
#[derive(Debug)]
pub(super) struct CheckedRules {
    pub(super) policies: Vec<CheckedPolicy>,
    pub(super) groups: Entities,
    pub(super) agent: EntityTypeName,
    pub(super) session: EntityTypeName,
}

/// One policy of a rule set.
#[derive(Debug)]
pub(super) struct CheckedPolicy {
    pub(super) policy: Policy,
    pub(super) rule: Rule,
    /// What it covers, if it is a `permit`.
    pub(super) exception: Option<Exception>,
    pub(super) guard: Guard,
    /// The attributes of the context that it reads.
    pub(super) attributes: Vec<&'static Attribute>,
    pub(super) tests_person: bool,
}

/// The Cedar objects shared by all rule sets.
struct CedarEnvironment {
    schema: Schema,
    schema_6: Schema,
    schema_5: Schema,
    schema_4: Schema,
    schema_3: Schema,
    base_schema: Schema,
    groups: Entities,
    agent: EntityTypeName,
    session: EntityTypeName,
    permit: Policy,
}

static CEDAR: LazyLock<CedarEnvironment> = LazyLock::new(|| {
    CedarEnvironment::new()
        .expect("the schemas, the permit and the type names are our own constants, and valid Cedar")
});

impl CedarEnvironment {
    fn new() -> Result<Self, Box<dyn std::error::Error>> {
        let (schema, _) = Schema::from_cedarschema_str(&SCHEMA)?;
        let (schema_6, _) = Schema::from_cedarschema_str(&SCHEMA_6)?;
        let (schema_5, _) = Schema::from_cedarschema_str(&SCHEMA_5)?;
        let (schema_4, _) = Schema::from_cedarschema_str(&SCHEMA_4)?;
        let (schema_3, _) = Schema::from_cedarschema_str(&SCHEMA_3)?;
        let (base_schema, _) = Schema::from_cedarschema_str(&BASE_SCHEMA)?;
        let groups = schema.action_entities()?;
        let permit = Policy::parse(
            Some(policy_id("built-in/permit")),
            "permit(principal, action, resource);",
        )?;

        Ok(Self {
            schema,
            schema_6,
            schema_5,
            schema_4,
            schema_3,
            base_schema,
            groups,
            agent: EntityTypeName::from_str("Agent")?,
            session: EntityTypeName::from_str("Session")?,
            permit,
        })
    }
}

/// Reports a fault of the set as a whole, which has no location.
fn set_problems(fault: RuleFault) -> Vec<RuleProblem> {
    vec![RuleProblem {
        line: 0,
        column: 0,
        rule: String::new(),
        fault,
    }]
}

/// Reads a text and checks everything that can be checked without facts.
pub(super) fn check(text: &str, version: u32) -> Result<CheckedRules, Vec<RuleProblem>> {
    let cedar = &*CEDAR;
    let (bytes_max, rules_max, schema) = if Feature::UnknownFacts.is_in(version) {
        (BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, &cedar.schema)
    } else if Feature::WorkloadFacts.is_in(version) {
        (BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, &cedar.schema_6)
    } else if Feature::PersonFacts.is_in(version) {
        (BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, &cedar.schema_5)
    } else if Feature::Outlines.is_in(version) {
        (BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, &cedar.schema_4)
    } else if Feature::RuleBundles.is_in(version) {
        (BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, &cedar.schema_3)
    } else {
        (RULES_BYTES_MAX, RULES_MAX, &cedar.base_schema)
    };

    // Sizes are checked before parsing, because the parser's stack grows with its input.
    if text.len() > bytes_max {
        return Err(set_problems(RuleFault::TooLong(text.len())));
    }
    let statements = statements(text);
    if let Some(problem) = statements
        .iter()
        .find_map(|statement| statement.too_large(text))
    {
        return Err(vec![problem]);
    }

    let set = PolicySet::from_str(text).map_err(|errors| {
        errors
            .iter()
            .map(|error| problem(text, "", error, RuleFault::Syntax))
            .collect::<Vec<_>>()
    })?;
    if set.templates().next().is_some() {
        return Err(set_problems(RuleFault::Template));
    }

    let mut policies: Vec<Policy> = set.policies().cloned().collect();
    if policies.len() > rules_max {
        return Err(set_problems(RuleFault::TooMany(policies.len())));
    }
    // Cedar numbers policies in the order of the text: policy0, policy1, ...
    policies.sort_by_key(|policy| number(policy.id().as_ref()));

    let mut problems = Vec::new();
    let mut rules = Vec::new();
    let mut ids = BTreeSet::new();
    for (number, policy) in policies.into_iter().enumerate() {
        let id = annotation(&policy, "id").unwrap_or_default().to_owned();
        let mut faults = Vec::new();
        let is_permit = policy.effect() == Effect::Permit;
        let is_exception = is_permit && annotation(&policy, "risk").is_some();
        if is_permit && !is_exception {
            faults.push(RuleFault::Permit);
        }
        let json = shallow_json(&policy).map_err(|fault| faults.push(fault));

        let read = if !is_exception {
            Rule::read(&policy, version).map(|rule| (rule, None))
        } else if Feature::Exceptions.is_in(version) {
            Exception::read(&policy, version)
                .map(|(rule, exception)| (rule, Some(exception)))
                .map_err(|fault| vec![fault])
        } else {
            Err(vec![RuleFault::Schema(
                "an exception needs apply version 6. Run `proofline cluster upgrade`".to_owned(),
            )])
        };
        match read {
            Ok((rule, exception)) => {
                if !ids.insert(id.clone()) {
                    faults.push(RuleFault::DuplicateId);
                }
                if let Ok(json) = json {
                    rules.push(CheckedPolicy {
                        policy: policy.new_id(policy_id(&id)),
                        rule,
                        exception,
                        guard: Guard::from_policy(&json),
                        attributes: attributes_read(&json),
                        tests_person: tests_person(&json),
                    });
                }
            }
            Err(annotation_faults) => faults.extend(annotation_faults),
        }

        let start = statements
            .get(number)
            .map_or(0, |statement| statement.start);
        let (line, column) = line_and_column(text, start);
        problems.extend(faults.into_iter().map(|fault| RuleProblem {
            line,
            column,
            rule: id.clone(),
            fault,
        }));
    }

    // Validation needs policies with unique ids and a bounded depth.
    if problems.is_empty() {
        problems = against_schema(schema, text, &rules);
    }
    problems.sort_by_key(|problem| (problem.line, problem.column, problem.fault.to_string()));
    problems.dedup();
    if !problems.is_empty() {
        return Err(problems);
    }

    Ok(CheckedRules {
        policies: rules,
        groups: cedar.groups.clone(),
        agent: cedar.agent.clone(),
        session: cedar.session.clone(),
    })
}

fn number(id: &str) -> usize {
    id.strip_prefix("policy")
        .and_then(|number| number.parse().ok())
        .unwrap_or(usize::MAX)
}

/// Converts a policy to Cedar's JSON, and refuses one that nests too deeply. Each conversion parses
/// the policy's text again.
fn shallow_json(policy: &Policy) -> Result<serde_json::Value, RuleFault> {
    let json = policy
        .to_json()
        .map_err(|error| RuleFault::Syntax(error.to_string()))?;

    match depth(&json) {
        depth if depth > RULE_DEPTH_MAX => Err(RuleFault::TooDeep { depth }),
        _ => Ok(json),
    }
}

/// Returns how deep the expressions of a policy nest: in Cedar's JSON each level is an operator and
/// its operands.
fn depth(json: &serde_json::Value) -> usize {
    fn levels(value: &serde_json::Value) -> usize {
        match value {
            serde_json::Value::Object(fields) => 1 + fields.values().map(levels).max().unwrap_or(0),
            serde_json::Value::Array(items) => 1 + items.iter().map(levels).max().unwrap_or(0),
            _ => 0,
        }
    }

    let conditions = json
        .get("conditions")
        .and_then(|conditions| conditions.as_array())
        .map_or(&[][..], Vec::as_slice);
    conditions
        .iter()
        .filter_map(|condition| condition.get("body"))
        .map(levels)
        .max()
        .unwrap_or(0)
        .div_ceil(2)
}

fn against_schema(schema: &Schema, text: &str, found: &[CheckedPolicy]) -> Vec<RuleProblem> {
    let set = match PolicySet::from_policies(found.iter().map(|it| it.policy.clone())) {
        Ok(set) => set,
        Err(error) => return set_problems(RuleFault::Syntax(error.to_string())),
    };

    let result = Validator::new(schema.clone()).validate(&set, ValidationMode::Strict);
    let errors = result.validation_errors().map(|error| {
        let rule: &str = error.policy_id().as_ref();
        problem(text, rule, error, schema_fault)
    });
    errors.collect()
}

/// Cedar repeats a fault for each action. Without the action's name, the copies are equal.
fn schema_fault(message: String) -> RuleFault {
    let message = match message.split_once(" for Action::\"") {
        Some((before, rest)) => format!(
            "{before}{}",
            rest.split_once('"').map_or(rest, |(_, after)| after)
        ),
        None => message,
    };

    let missing = message
        .strip_prefix("attribute `")
        .filter(|rest| rest.contains("in context not found"));
    RuleFault::Schema(
        match missing.and_then(|rest| rest.split(['`', '.']).next()) {
            Some("arguments" | "args" | "input" | "params") => {
                "rules cannot read a call's arguments. A tool map turns them into facts, such as \
             `amount`, `resources` and `tags`: activate one with --tools"
                    .to_owned()
            }
            Some(name) if ATTRIBUTES.iter().any(|it| it.name == name) => format!(
                "{message}: this fact needs a later apply version. Run `proofline cluster upgrade`"
            ),
            _ => message,
        },
    )
}

/// Returns whether a policy has a `has` test for a fact of the person.
fn tests_person(json: &serde_json::Value) -> bool {
    let tested = json.pointer("/has/attr").and_then(|name| name.as_str());
    let fields = json.as_object().into_iter().flat_map(|it| it.values());
    let mut parts = fields.chain(json.as_array().into_iter().flatten());

    tested.is_some_and(|name| name.starts_with("person") && !name.ends_with("_day"))
        || parts.any(tests_person)
}

/// Converts a Cedar diagnostic into a problem with its location.
fn problem(
    text: &str,
    rule: &str,
    error: &(impl Diagnostic + ?Sized),
    fault: impl FnOnce(String) -> RuleFault,
) -> RuleProblem {
    let label = error.labels().and_then(|mut labels| labels.next());
    let (line, column) = label.map_or((0, 0), |label| line_and_column(text, label.offset()));

    let message = error.to_string();
    // The rule is named already.
    let message = message
        .strip_prefix(&format!("for policy `{rule}`, "))
        .unwrap_or(&message);
    let help = error
        .help()
        .map(|help| format!(" ({help})"))
        .unwrap_or_default();

    RuleProblem {
        line,
        column,
        rule: rule.to_owned(),
        fault: fault(format!("{message}{help}")),
    }
}

impl CheckedRules {
    pub(super) fn action(&self, name: &str) -> Result<EntityUid, Vec<RuleProblem>> {
        EntityUid::from_str(&format!("Action::\"{name}\""))
            .map_err(|error| set_problems(RuleFault::Schema(error.to_string())))
    }
}

/// Puts a policy beside the permit that lets everything else through.
pub(super) fn with_permit(policy: Policy) -> Result<PolicySet, Vec<RuleProblem>> {
    PolicySet::from_policies([policy, CEDAR.permit.clone()])
        .map_err(|error| set_problems(RuleFault::Syntax(error.to_string())))
}

/// Whether a policy's action constraint can match an action.
pub(super) fn applies(policy: &Policy, action: &EntityUid, groups: &Entities) -> bool {
    let covers = |named: &EntityUid| named == action || groups.is_ancestor_of(named, action);
    match policy.action_constraint() {
        ActionConstraint::Any => true,
        ActionConstraint::Eq(named) => named == *action,
        ActionConstraint::In(named) => named.iter().any(covers),
    }
}

/// Returns the attributes of the context that a policy reads; all of them where it uses the context
/// as a whole.
fn attributes_read(policy: &serde_json::Value) -> Vec<&'static Attribute> {
    let mut read = BTreeSet::new();
    collect(policy, &mut read);

    let is_read = |attribute: &&Attribute| read.contains("") || read.contains(attribute.name);
    ATTRIBUTES.iter().filter(is_read).collect()
}

/// Collects `context.NAME` and `context has NAME`; the empty name stands for the context without
/// one.
fn collect(json: &serde_json::Value, read: &mut BTreeSet<String>) {
    match json {
        serde_json::Value::Object(fields) => {
            if let (Some(left), Some(attribute)) = (
                fields.get("left"),
                fields.get("attr").and_then(|name| name.as_str()),
            ) && is_context(left)
            {
                read.insert(attribute.to_owned());
            } else if is_context(json) {
                read.insert(String::new());
            } else {
                fields.values().for_each(|value| collect(value, read));
            }
        }
        serde_json::Value::Array(items) => items.iter().for_each(|item| collect(item, read)),
        _ => (),
    }
}

fn is_context(json: &serde_json::Value) -> bool {
    json.get("Var").and_then(|name| name.as_str()) == Some("context")
}
