//! What a rule is evaluated on: the facts that the ledger computed, and the event itself.
//!
//! The workload and the model are read from the event. Its entry holds them already, so they need no
//! place among the computed facts.

use proofline_proto::{relayed::VERIFIED_AGENT, v1};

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
