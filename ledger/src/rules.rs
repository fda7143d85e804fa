//! Rule sets: Cedar policies that determine the ledger's response to an event from its facts.
//!
//! A rule is a `forbid` whose annotations give its id and consequence, and an
//! exception is a `permit`. Invariant: a checked set
//! yields the same findings everywhere, because conditions are shallow, evaluation always has a
//! deep stack, counters cannot overflow, and matches are sorted. An evaluation error produces a
//! finding; it is never ignored.

mod annotations;
mod attributes;
mod check;
mod exception;
mod fault;
mod guard;
mod input;
mod literals;
mod rewrite;
mod statement;
mod undecided_limits;

use std::collections::{BTreeMap, BTreeSet};

use cedar_policy::{
    Authorizer, Context, Decision, Entities, EntityId, EntityTypeName, EntityUid, PolicyId,
    PolicySet, Request,
};
use foldhash::HashMap;
use proofline_format::matches_glob;
use proofline_proto::{feature::Feature, v1};

pub(crate) use annotations::{Approver, is_group_name};
pub use annotations::{Consequence, Mode, Rule};
use attributes::{Attribute, BASE_SCHEMA, SCHEMA};
use check::CheckedPolicy;
use exception::Exception;
pub use fault::{RuleFault, RuleProblem};
use guard::Guard;
pub(crate) use input::RuleInput;
pub use literals::{ComparedText, ImpossibleLiteral};

use crate::crypto::hash::{Hash, rule_set_digest};
use crate::ids::UnixNanos;
use crate::limits::APPLY_VERSION;
use crate::model::act::{ACTIONS, Intent};

/// The engine's name in activations and in the digest of every rule set. Stored entries have it, so it
/// never changes, and is not the version of the library in use. A test pins that library's language.
pub const ENGINE: &str = "cedar-policy 4.14.1";

/// The minimum free stack for an evaluation.
const STACK_FREE_MIN: usize = 8 << 20;
/// The stack allocated when less is free.
const STACK_BYTES: usize = 16 << 20;

/// The stack for parsing a rule set. No rule within
/// [`RULE_BYTES_MAX`](crate::limits::RULE_BYTES_MAX) can exhaust it.
const PARSING_STACK_BYTES: usize = 128 << 20;

/// Runs with the stack that evaluation needs: Cedar skips a rule when its stack runs short.
pub(crate) fn on_deep_stack<T>(run: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK_FREE_MIN, STACK_BYTES, run)
}

/// A validated rule set.
#[derive(Debug)]
pub struct RuleSet {
    text: String,
    /// How much of the text all tenants share. The tenants' own exceptions follow.
    shared_bytes: usize,
    /// Of the shared text.
    digest: Hash,
    rules: BTreeMap<String, Rule>,
    /// The ids of the rules with `@approver("initiator")`.
    confirmable: BTreeSet<String>,
    candidates: Vec<Candidate>,
    exceptions: Vec<Exception>,
    by_action: HashMap<&'static str, ActionRules>,
    groups: Entities,
    agent: EntityTypeName,
    session: EntityTypeName,
}

/// The rules that can match one action.
#[derive(Debug)]
struct ActionRules {
    uid: EntityUid,
    /// Indexes into the list of candidates.
    candidates: Vec<usize>,
}

/// A rule, ready to be evaluated by itself.
#[derive(Debug)]
struct Candidate {
    id: String,
    guard: Guard,
    /// The policy, and the permit that lets everything else through.
    policies: PolicySet,
    /// The attributes that the policy reads; only these are passed to the engine.
    attributes: Vec<&'static Attribute>,
    /// See [`Attribute::is_of_person`].
    tests_person: bool,
    has_group: bool,
}

impl Candidate {
    fn reads(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|read| read.name == attribute)
    }
}

/// A rule that matched an event, or failed to evaluate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FiredRule<'a> {
    pub(crate) rule: &'a Rule,
    pub(crate) because: FireReason,
    pub(crate) consequence: Consequence,
}

/// Why a rule fired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FireReason {
    Matched,
    Erred,
    /// It limits records, and their number is not known.
    UnknownRecords,
}

impl<'a> FiredRule<'a> {
    fn new(rule: &'a Rule, because: FireReason, input: RuleInput<'_>) -> Self {
        let on_error = rule.on_error(input.apply_version());
        let consequence = match because {
            FireReason::Matched => rule.consequence,
            FireReason::Erred => on_error,
            FireReason::UnknownRecords => on_error.min(Consequence::RequireApproval),
        };
        Self {
            rule,
            because,
            consequence,
        }
    }

    fn denies(&self) -> bool {
        self.rule.mode == Mode::Enforce && self.consequence.denies()
    }
}

impl RuleSet {
    /// Reads and checks a rule set.
    ///
    /// # Errors
    /// Every [`RuleProblem`] that was found, in the order of the text.
    pub fn parse(text: &str) -> Result<Self, Vec<RuleProblem>> {
        Self::parse_under(text, APPLY_VERSION)
    }

    /// Reads a rule set, and checks it as a log of this apply version does.
    pub fn parse_under(text: &str, version: u32) -> Result<Self, Vec<RuleProblem>> {
        stacker::grow(PARSING_STACK_BYTES, || Self::build(text, version))
    }

    /// Reads a rule set that a log accepted under any apply version.
    pub fn parse_activated(text: &str) -> Result<Self, Vec<RuleProblem>> {
        let before_bundles = Feature::RuleBundles.version() - 1;
        Self::parse(text)
            .or_else(|_| Self::parse_under(text, Feature::UnknownFacts.version() - 1))
            .or_else(|_| Self::parse_under(text, Feature::WorkloadFacts.version() - 1))
            .or_else(|_| Self::parse_under(text, Feature::PersonFacts.version() - 1))
            .or_else(|_| Self::parse_under(text, before_bundles))
    }

    /// Returns whether a rule reads an attribute of the context.
    pub fn reads(&self, attribute: &str) -> bool {
        self.candidates.iter().any(|it| it.reads(attribute))
    }

    /// Returns whether one rule reads an attribute of the context.
    pub fn rule_reads(&self, id: &str, attribute: &str) -> bool {
        self.candidates
            .iter()
            .any(|it| it.id == id && it.reads(attribute))
    }

    /// Returns a rule that names a tool by `alias`, and would miss it under its `own` name.
    pub fn rule_for_alias(&self, alias: &str, own: &str) -> Option<&str> {
        let mut about_tools = self.candidates.iter().filter(|it| it.reads("tool"));
        let found = about_tools.find(|it| {
            let source = self.source(&it.id).unwrap_or_default();
            let conditions = source.split_once("forbid").map_or(source, |(_, rest)| rest);
            let mut literals = conditions.split('"').skip(1).step_by(2);
            literals.clone().any(|it| matches_glob(it, alias))
                && !literals.any(|it| matches_glob(it, own))
        });
        found.map(|it| it.id.as_str())
    }

    /// Returns what a finding's rule asks for; `None` unless it is an enforced match or error.
    pub(crate) fn consequence_of(
        &self,
        finding: &v1::Finding,
        version: u32,
    ) -> Option<Consequence> {
        let rule = self.rule(&finding.rule_id)?;
        match finding.kind() {
            v1::FindingKind::Match => Some(rule.consequence),
            v1::FindingKind::RuleError => Some(rule.on_error(version)),
            _ => None,
        }
    }

    fn build(text: &str, version: u32) -> Result<Self, Vec<RuleProblem>> {
        let checked = check::check(text, version)?;
        let digest = rule_set_digest(ENGINE, &BASE_SCHEMA, text);

        let mut by_action = HashMap::default();
        for (action, _) in ACTIONS {
            let uid = checked.action(action)?;
            let applies = |(_, it): &(usize, &CheckedPolicy)| {
                it.exception.is_none() && check::applies(&it.policy, &uid, &checked.groups)
            };
            let candidates: Vec<usize> = checked
                .policies
                .iter()
                .enumerate()
                .filter(applies)
                .map(|(position, _)| position)
                .collect();
            if !candidates.is_empty() {
                by_action.insert(action, ActionRules { uid, candidates });
            }
        }

        let confirmable = checked
            .policies
            .iter()
            .filter(|it| match it.exception {
                Some(_) => it.rule.stops(),
                None => matches!(
                    Approver::from_policy(&it.policy, version),
                    Ok(Approver::Initiator)
                ),
            })
            .map(|it| it.rule.id.clone())
            .collect();

        let mut candidates = Vec::new();
        let mut exceptions = Vec::new();
        let mut rules = BTreeMap::new();
        for it in checked.policies {
            exceptions.extend(it.exception);
            candidates.push(Candidate {
                id: it.rule.id.clone(),
                guard: it.guard,
                policies: check::with_permit(it.policy)?,
                attributes: it.attributes,
                tests_person: it.tests_person,
                has_group: it.rule.quorum.is_some(),
            });
            rules.insert(it.rule.id.clone(), it.rule);
        }

        Ok(Self {
            text: text.to_owned(),
            shared_bytes: text.len(),
            digest,
            rules,
            confirmable,
            candidates,
            exceptions,
            by_action,
            groups: checked.groups,
            agent: checked.agent,
            session: checked.session,
        })
    }

    /// Returns the exact text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the source text of one rule.
    pub fn source(&self, id: &str) -> Option<&str> {
        let (_, span) = self.spans().find(|(known, _)| *known == id)?;
        self.text.get(span)
    }

    /// Returns each rule's id, and where it is in the text, in that order.
    pub fn spans(&self) -> impl Iterator<Item = (&str, std::ops::Range<usize>)> {
        // Candidates are in the order of the text, as statements are.
        let statements = statement::statements(&self.text).into_iter();
        self.candidates
            .iter()
            .zip(statements)
            .map(|(candidate, statement)| (candidate.id.as_str(), statement.start..statement.end))
    }

    /// Returns a rule in Cedar's JSON, and the actions in its scope with whether each is an intent.
    pub fn definition(&self, id: &str) -> Option<(serde_json::Value, Vec<(&'static str, bool)>)> {
        let candidate = self.candidates.iter().find(|it| it.id == id)?;
        let policy = candidate.policies.policy(&policy_id(id))?;

        let actions = ACTIONS
            .iter()
            .filter(|(action, _)| self.rules_of(action).contains(id));
        let actions = actions.map(|(action, intent)| (*action, *intent == Intent::Yes));
        Some((on_deep_stack(|| policy.to_json().ok())?, actions.collect()))
    }

    /// Returns the digest of engine, schema and text, without the tenants' own exceptions.
    pub fn digest(&self) -> Hash {
        self.digest
    }

    /// Returns the rules, by id.
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.values()
    }

    /// Returns the rule with an id.
    pub fn rule(&self, id: &str) -> Option<&Rule> {
        self.rules.get(id)
    }

    /// Returns whether the person that a call is made for may confirm it, if these rules hold it.
    pub fn allows_confirmation<'a>(&self, ids: impl IntoIterator<Item = &'a str>) -> bool {
        let mut ids = ids.into_iter().peekable();
        ids.peek().is_some() && ids.all(|id| self.confirmable.contains(id))
    }

    /// Returns the rules that would stop calls, and only observe.
    pub fn observing_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules()
            .filter(|rule| rule.stops() && rule.mode == Mode::Observe)
    }

    /// Returns whether the rules are meant to stop nothing yet.
    pub fn only_observes(&self) -> bool {
        self.observing_rules().next().is_some() && !self.enforces_any()
    }

    /// Says how many rules only observe; `None` if none does.
    pub fn observing_notice(&self) -> Option<String> {
        let stopping = self.stopping_rules().count();
        let what = match self.observing_rules().count() {
            0 => return None,
            _ if !self.enforces_any() => "the rules only observe, and stop no call".to_owned(),
            1 => format!("1 of the {stopping} rules that stop calls only observes"),
            observing => {
                format!("{observing} of the {stopping} rules that stop calls only observe")
            }
        };
        Some(format!(
            "{what}. `proofline rules observed` lists what would have been stopped"
        ))
    }

    /// Returns whether any rule can stop a call.
    pub fn enforces_any(&self) -> bool {
        self.stopping_rules().any(|rule| rule.mode == Mode::Enforce)
    }

    fn stopping_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules()
            .filter(|rule| rule.stops() && !rule.is_exception())
    }

    /// Returns whether a finding is of an observing rule that would have stopped its call. A rule
    /// that the set lacks may have.
    pub fn would_have_stopped(&self, finding: &v1::Finding) -> bool {
        finding.kind() == v1::FindingKind::ObserveOnly
            && self.rule(&finding.rule_id).is_none_or(Rule::stops)
    }

    /// Returns the rules that can match an action, by id.
    pub fn rules_of(&self, action: &str) -> BTreeSet<&str> {
        self.by_action
            .get(action)
            .into_iter()
            .flat_map(|action_rules| self.for_action(action_rules))
            .map(|candidate| candidate.id.as_str())
            .collect()
    }

    fn for_action<'a>(
        &'a self,
        action_rules: &'a ActionRules,
    ) -> impl Iterator<Item = &'a Candidate> {
        action_rules
            .candidates
            .iter()
            .filter_map(|position| self.candidates.get(*position))
    }

    /// Returns the schema that rules are checked against, in Cedar's notation.
    pub fn schema() -> &'static str {
        &SCHEMA
    }

    /// Returns whether the set denies even an unremarkable event, for every action.
    pub fn denies_everything(&self) -> bool {
        on_deep_stack(|| {
            ACTIONS.iter().all(|(action, _)| {
                self.fired((&unremarkable(action)).into())
                    .iter()
                    .any(FiredRule::denies)
            })
        })
    }

    /// Returns the ids of the rules that fire on these facts, whatever their consequence. No
    /// exception counts as expired, and the workload and the model count as absent.
    pub fn evaluate(&self, facts: &v1::Facts) -> BTreeSet<String> {
        self.evaluate_at(facts, None, UnixNanos(0)).0
    }

    /// As [`Self::evaluate`] and [`Self::denies`], for an event that is committed at a time. Only
    /// the event tells a rule its workload and its model.
    pub fn evaluate_at(
        &self,
        facts: &v1::Facts,
        event: Option<&v1::Event>,
        now: UnixNanos,
    ) -> (BTreeSet<String>, bool) {
        on_deep_stack(|| {
            let fired = self.fired_at(RuleInput { facts, event }, now);
            let ids = fired.iter().map(|fired| fired.rule.id.clone()).collect();
            (ids, fired.iter().any(FiredRule::denies))
        })
    }

    /// Returns whether a rule denies an event with these facts.
    pub fn denies(&self, facts: &v1::Facts) -> bool {
        self.evaluate_at(facts, None, UnixNanos(0)).1
    }

    /// Evaluates the rules for the facts' action, and returns those that fire, sorted by id.
    pub(crate) fn fired(&self, input: RuleInput<'_>) -> Vec<FiredRule<'_>> {
        let mut fired: BTreeMap<_, _> = self
            .matches(input)
            .map(|(rule, because)| (&rule.id, FiredRule::new(rule, because, input)))
            .collect();

        for rule in self.undecided_limits(input) {
            let undecided = FiredRule::new(rule, FireReason::UnknownRecords, input);
            fired.entry(&rule.id).or_insert(undecided);
        }

        // A limit that asks any responder adds nothing to a rule that does so already.
        let asks_responder = |it: &FiredRule<'_>| {
            it.consequence == Consequence::RequireApproval
                && it.rule.mode == Mode::Enforce
                && it.rule.quorum.is_none()
                && !self.allows_confirmation([it.rule.id.as_str()])
        };
        for rule in self.undecided_amounts(input) {
            let undecided = FiredRule::new(rule, FireReason::Erred, input);
            if !(asks_responder(&undecided) && fired.values().any(asks_responder)) {
                fired.entry(&rule.id).or_insert(undecided);
            }
        }
        fired.into_values().collect()
    }

    /// Returns the rules of the facts' action that match, or fail to evaluate.
    fn matches<'a>(&'a self, input: RuleInput<'_>) -> impl Iterator<Item = (&'a Rule, FireReason)> {
        let action_rules = self.by_action.get(input.facts.action.as_str());
        action_rules.into_iter().flat_map(move |action_rules| {
            self.for_action(action_rules).filter_map(move |candidate| {
                // A scope comes from an earlier approval, which the group need not have given.
                let is_covered = input.facts.approval_covers() || input.facts.scope_covers();
                let unscoped =
                    (candidate.has_group && is_covered).then(|| without_scopes(input.facts));
                let facts = unscoped.as_ref().unwrap_or(input.facts);
                let input = RuleInput { facts, ..input };

                if !candidate.guard.may_match(input) {
                    return None;
                }
                let because = self.evaluate_rule(&action_rules.uid, candidate, input)?;
                Some((self.rules.get(&candidate.id)?, because))
            })
        })
    }

    /// Evaluates one rule with the engine.
    fn evaluate_rule(
        &self,
        action: &EntityUid,
        candidate: &Candidate,
        input: RuleInput<'_>,
    ) -> Option<FireReason> {
        // Building the request cannot fail for any facts. If it did, that would be a rule error.
        let Some(request) = self.request(action, candidate, input) else {
            return Some(FireReason::Erred);
        };

        // Cedar skips a policy that fails to evaluate. The permit then allows the request, so the
        // error shows only in the diagnostics.
        let response = Authorizer::new().is_authorized(&request, &candidate.policies, &self.groups);
        let has_erred = response.diagnostics().errors().next().is_some();
        match response.decision() {
            Decision::Deny => Some(FireReason::Matched),
            Decision::Allow => has_erred.then_some(FireReason::Erred),
        }
    }

    fn request(
        &self,
        action: &EntityUid,
        candidate: &Candidate,
        input: RuleInput<'_>,
    ) -> Option<Request> {
        let present = candidate.attributes.iter().filter(|attribute| {
            attribute.is_present(input) || (attribute.is_of_person() && !candidate.tests_person)
        });
        let context = Context::from_pairs(
            present.map(|attribute| (attribute.name.to_owned(), attribute.value(input))),
        )
        .ok()?;

        let named = |kind: &EntityTypeName, id: &str| {
            EntityUid::from_type_name_and_id(kind.clone(), EntityId::new(id))
        };
        let agent = named(&self.agent, &input.facts.agent);
        let session = named(&self.session, &input.facts.session);

        // No schema is needed: the attributes are the schema's, minus those that the rule does not
        // read.
        Request::new(agent, action.clone(), session, context, None).ok()
    }
}

/// Returns the facts that a call would have if no approval covered it.
pub(crate) fn without_scopes(facts: &v1::Facts) -> v1::Facts {
    v1::Facts {
        approval_covers: Some(false),
        scope_covers: Some(false),
        ..facts.clone()
    }
}

/// An event of a registered agent in production, with everything declared and nothing new.
fn unremarkable(action: &str) -> v1::Facts {
    v1::Facts {
        action: action.to_owned(),
        tenant: "tenant".to_owned(),
        agent: "agent".to_owned(),
        session: "session".to_owned(),
        vantage: "gateway_observed".to_owned(),
        agent_state: "production".to_owned(),
        owned: true,
        server_known: true,
        purpose: "purpose".to_owned(),
        purpose_declared: true,
        tool_in_purpose: true,
        resources_in_purpose: true,
        classification_in_purpose: true,
        regions_in_purpose: true,
        hour: 12,
        weekday: 3,
        observed_hour: 12,
        observed_weekday: 3,
        ..Default::default()
    }
}

fn policy_id(id: &str) -> PolicyId {
    PolicyId::new(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A later language accepts rules that earlier releases cannot replay, and may decide old ones
    /// differently. So it needs an apply version of its own, under which alone apply takes its syntax.
    #[test]
    fn cedar_language_is_pinned_to_the_apply_version() {
        let language = cedar_policy::get_lang_version();
        assert_eq!((APPLY_VERSION, language.major, language.minor), (8, 4, 7));
        assert_eq!(ENGINE, "cedar-policy 4.14.1", "stored digests have it");
    }
}
