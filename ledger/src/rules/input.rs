//! What a rule is evaluated on: the facts that the ledger computed, and the event itself.
//!
//! The workload and the model are read from the event. Its entry holds them already, so they need no
//! place among the computed facts.

use proofline_proto::{feature::Feature, relayed::VERIFIED_AGENT, v1};

/// The input of one evaluation.
#[derive(Clone, Copy)]
pub(crate) struct RuleInput<'a> {
    pub(crate) facts: &'a v1::Facts,
    /// Without it, the attributes that are read from the event are absent.
    pub(crate) event: Option<&'a v1::Event>,
}

impl<'a> From<&'a v1::Facts> for RuleInput<'a> {
    fn from(facts: &'a v1::Facts) -> Self {
        Self { facts, event: None }
    }
}

impl<'a> RuleInput<'a> {
    /// Returns the apply version as far as evaluation depends on it. The facts alone must reproduce
    /// a decision, and each event has `purpose_unknown` from the version in which errors stop.
    pub(super) fn apply_version(self) -> u32 {
        Feature::ErrorsStop.version() - u32::from(self.facts.purpose_unknown.is_none())
    }

    pub(super) fn verified_workload(self) -> Option<&'a str> {
        Some(&self.verified_agent()?.spiffe_id)
    }

    pub(super) fn verified_instance(self) -> Option<&'a str> {
        Some(&self.verified_agent()?.instance_id)
    }

    pub(super) fn verified_repository(self) -> Option<&'a str> {
        Some(&self.verified_agent()?.deployment.as_ref()?.repository)
    }

    pub(super) fn verified_revision(self) -> Option<&'a str> {
        Some(&self.verified_agent()?.deployment.as_ref()?.revision)
    }

    pub(super) fn reported_model(self) -> Option<&'a str> {
        Some(&self.agent()?.model_name)
    }

    fn agent(self) -> Option<&'a v1::Agent> {
        self.event?.attribution.as_ref()?.agent.as_ref()
    }

    /// Older collectors fill an agent's fields with what anybody types, so only marked ones count.
    fn verified_agent(self) -> Option<&'a v1::Agent> {
        let is_marked = self.event?.correlation.as_ref()?.protocol_version == VERIFIED_AGENT;
        self.agent()
            .filter(|_| is_marked && self.facts.person_verified)
    }
}
