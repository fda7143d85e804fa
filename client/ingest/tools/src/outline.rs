//! Collects the outline of a call, and says what its effect is.
//!
//! Invariant: an outline is bounded. One that leaves something out says so, and is never harmless.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashSet},
};

use proofline_proto::v1::{self, ActionVerb, CallEffect, Egress, OutlineStep, RiskTier};

/// The tag of an intent with an amount or a resource that cannot be read. Such a call must not run
/// unless a person has approved it.
pub const UNREADABLE: &str = proofline_proto::UNREADABLE_TAG;

const STEPS_MAX: usize = 16;
/// The most words, and the most targets, of one step.
const WORDS_MAX: usize = 8;
const WORD_BYTES_MAX: usize = 128;

/// The tags of the shipped maps, each with the effect that it stands for.
const TAG_EFFECTS: [(&str, CallEffect); 12] = [
    ("ask-first", CallEffect::Change),
    ("confirm", CallEffect::Sensitive),
    ("credentials", CallEffect::Credential),
    ("destroys", CallEffect::Destroy),
    ("discards", CallEffect::Discard),
    ("guards", CallEffect::Guard),
    ("not-understood", CallEffect::NotUnderstood),
    ("opens", CallEffect::Open),
    ("rewrites", CallEffect::Rewrite),
    ("runs-download", CallEffect::RunDownload),
    ("secrets", CallEffect::Secret),
    (UNREADABLE, CallEffect::NotUnderstood),
];

/// Returns whether a call may run without a verdict: it has no known risk, and its outline is
/// whole.
pub fn is_harmless(intent: &v1::ActionIntent) -> bool {
    let is_partial = intent
        .outline
        .as_ref()
        .is_some_and(|outline| outline.cut || outline.unparsed);
    !is_partial && effect_of(intent) <= CallEffect::Ordinary
}

/// The steps of a call so far.
#[derive(Debug, Default)]
pub(crate) struct OutlineBuilder {
    steps: Vec<OutlineStep>,
    /// The step of the command that is being read.
    current: Option<usize>,
    is_cut: bool,
    pub(crate) is_unparsed: bool,
    /// The addresses that the steps request. They become targets, and never enter the log.
    pub(crate) requests: BTreeSet<String>,
}

/// The step to return to once a nested one is read.
#[must_use]
pub(crate) struct OuterStep(Option<usize>);

impl OutlineBuilder {
    /// Begins a step. `program` is empty for the tool itself.
    pub(crate) fn open(&mut self, program: String) -> OuterStep {
        self.steps.push(OutlineStep {
            program,
            ..Default::default()
        });
        OuterStep(self.current.replace(self.steps.len() - 1))
    }

    pub(crate) fn close(&mut self, outer: &OuterStep) {
        self.current = outer.0;
    }

    pub(crate) fn add_word(&mut self, word: &str) {
        self.add(word, |step| &mut step.words);
    }

    pub(crate) fn add_target(&mut self, target: &str) {
        self.add(target, |step| &mut step.targets);
    }

    /// Returns the text of the current step so far.
    pub(crate) fn current_step(&self) -> Option<String> {
        Some(self.steps.get(self.current?)?.to_string())
    }

    pub(crate) fn current_effect(&mut self) -> CallEffect {
        self.step().map(|it| it.effect()).unwrap_or_default()
    }

    /// Raises the effect of the current step.
    pub(crate) fn add_effect(&mut self, effect: CallEffect) {
        if let Some(step) = self.step() {
            step.effect = step.effect.max(effect.into());
        }
    }

    /// Takes over the steps of another reading of the call.
    pub(crate) fn append(&mut self, other: Self) {
        self.steps.extend(other.steps);
        self.requests.extend(other.requests);
        self.is_cut |= other.is_cut;
        self.is_unparsed |= other.is_unparsed;
    }

    /// Keeps the steps with a risk. The others of a guess would only be noise.
    pub(crate) fn only_risks(mut self) -> Self {
        self.steps
            .retain(|step| step.effect() > CallEffect::Ordinary);
        self
    }

    /// `only_reads` says that the call has nothing but steps that read.
    pub(crate) fn finish(mut self, intent: &v1::ActionIntent, only_reads: bool) -> v1::Outline {
        let effect = match effect_of(intent) {
            CallEffect::Ordinary if only_reads => CallEffect::Read,
            effect => effect,
        };

        self.steps.retain(|step| !step.to_string().is_empty());
        for step in self.steps.iter_mut().filter(|step| step.effect == 0) {
            step.set_effect(if step.program.is_empty() {
                effect
            } else {
                CallEffect::Ordinary
            });
        }
        let mut seen = HashSet::new();
        self.steps
            .retain(|step| seen.insert((step.to_string(), step.effect)));

        // The mildest steps go first.
        let is_cut = self.is_cut || self.steps.len() > STEPS_MAX;
        let mut steps: Vec<_> = self.steps.into_iter().enumerate().collect();
        steps.sort_by_key(|(_, step)| Reverse(step.effect));
        steps.truncate(STEPS_MAX);
        steps.sort_by_key(|(position, _)| *position);

        v1::Outline {
            steps: steps.into_iter().map(|(_, step)| step).collect(),
            effect: effect.into(),
            cut: is_cut,
            unparsed: self.is_unparsed,
        }
    }

    fn step(&mut self) -> Option<&mut OutlineStep> {
        self.steps.get_mut(self.current?)
    }

    fn add(&mut self, word: &str, list: fn(&mut OutlineStep) -> &mut Vec<String>) {
        let Some(list) = self.step().map(list) else {
            return;
        };
        if list.iter().any(|known| known == word) {
            return;
        }

        if list.len() < WORDS_MAX && word.len() <= WORD_BYTES_MAX {
            list.push(word.to_owned());
        } else {
            self.is_cut = true;
        }
    }
}

/// Returns the gravest effect that an intent's tags, verb, tier and environment show.
fn effect_of(intent: &v1::ActionIntent) -> CallEffect {
    let tool = intent.tool.as_ref();
    let tier = tool.map(v1::Tool::tier).unwrap_or_default();
    let is_read = tier == RiskTier::Read
        || (tier == RiskTier::Unspecified && intent.verb() == ActionVerb::ResourceRead);

    // Servers call even a hover destructive, so a tier that only they give shows no loss.
    let is_destructive =
        tier == RiskTier::Destructive && tool.is_some_and(|tool| tool.declared_hints.is_none());
    let is_production = intent
        .resources
        .iter()
        .any(|resource| resource.environment() == v1::Environment::Production);

    let mut tags = intent.resources.iter().flat_map(|resource| &resource.tags);
    let by_tag = |tag: &String| TAG_EFFECTS.iter().find(|(known, _)| known == tag);
    let by_tags = tags
        .clone()
        .filter_map(by_tag)
        .map(|(_, effect)| *effect)
        .filter(|effect| !(is_read && *effect == CallEffect::Guard))
        .max();
    if by_tags == Some(CallEffect::Change) && tags.any(|tag| tag == "routine") {
        return CallEffect::Routine;
    }

    let by_verb = match intent.verb() {
        ActionVerb::ResourceDelete => CallEffect::Discard,
        _ if is_destructive => CallEffect::Discard,
        ActionVerb::Payment => CallEffect::Publish,
        ActionVerb::MessageSend if intent.egress() != Egress::Internal => CallEffect::Publish,
        _ if intent.egress() == Egress::External => CallEffect::Publish,
        _ if is_read => CallEffect::Read,
        ActionVerb::ConfigChange => CallEffect::Change,
        _ if tier == RiskTier::Provision || is_production => CallEffect::Change,
        _ => CallEffect::Ordinary,
    };
    by_tags.map_or(by_verb, |effect| effect.max(by_verb))
}
