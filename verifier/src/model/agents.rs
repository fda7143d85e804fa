//! A tenant's agents: what the registry says of each, what it did, and who reviewed that.

use std::collections::BTreeMap;

use proofline_proofs::{Activity, ActivityClass, EventRun, LogEntry, Moment, action_of};
use proofline_proto::relayed::{product_of, product_prevails};
use proofline_proto::v1::{self, AgentState, command::Action};

use super::access::{AgentAccess, Recount};
use super::call::BlockedCall;
use super::grants::Grants;

/// A signed access review.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SignOff {
    /// What was signed.
    pub review: v1::SignOffReview,
    /// Who signed it, and when.
    pub signed: v1::OperatorDecision,
}

/// One agent in some period.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Agent {
    /// Its newest registration.
    pub registration: v1::RegisterAgent,
    /// Its stage; `None` if no command names it.
    pub state: Option<AgentState>,
    /// Its calls by what became of them.
    pub calls: BTreeMap<ActivityClass, u64>,
    /// Its last event.
    pub last_event: Option<Moment>,
    /// What it used.
    pub access: AgentAccess,
    /// The last sign-off that is for the period, or for a longer one.
    pub last_sign_off: Option<SignOff>,
    last_call: Option<Moment>,
}

impl Agent {
    /// Returns the number of its calls.
    pub fn actions(&self) -> u64 {
        self.calls.values().copied().fold(0, u64::saturating_add)
    }

    /// Returns the sign-off that covers all of its calls. None covers a call after it, or after the
    /// period that it names.
    pub fn sign_off(&self) -> Option<&SignOff> {
        self.last_sign_off.as_ref().filter(|sign_off| {
            self.last_call.is_none_or(|call| {
                call.index < sign_off.signed.index && call.unix_ns <= sign_off.review.to_unix_ns
            })
        })
    }

    /// Returns whether it needs an access review for the period.
    pub fn needs_review(&self) -> bool {
        self.state != Some(AgentState::Decommissioned) || self.last_event.is_some()
    }
}

/// The agents of a tenant, by id. Calls that name no agent have the empty id.
#[derive(Clone, Debug, Default)]
pub struct Agents(BTreeMap<String, Agent>);

impl Agents {
    /// Adds a change from the period, or from before it.
    pub fn add_change(&mut self, action: &Action) {
        match action {
            Action::RegisterAgent(registration) => {
                let agent = self.agent(&registration.agent_id);
                agent.registration = registration.clone();
                agent.state = agent.state.or(Some(AgentState::Registered));
            }
            Action::ChangeAgentState(change) => {
                self.agent(&change.agent_id).state = Some(change.state())
            }
            Action::RevokeAgent(revocation) => {
                self.agent(&revocation.agent_id).state = Some(AgentState::Decommissioned);
            }
            _ => (),
        }
    }

    /// Adds a sign-off, if the period that it names holds that of the query, which begins at
    /// `start_ns` unless it names a time.
    pub fn add_sign_off(&mut self, entry: &LogEntry, query: &v1::TenantQuery, start_ns: u64) {
        let signed = v1::OperatorDecision::new(entry.index.0, entry.committed_unix_ns, &entry.body);
        let (Some(Action::SignOffReview(review)), Some(signed)) = (action_of(entry), signed) else {
            return;
        };

        let begins_in_time = match query.from_unix_ns {
            0 => review.from_unix_ns <= start_ns,
            from_unix_ns => review.from_unix_ns <= from_unix_ns,
        };
        let lasts = review.to_unix_ns >= query.to_unix_ns.max(query.from_unix_ns.saturating_add(1));
        if begins_in_time && lasts {
            let agent = self.agent(&review.agent_id);
            agent.last_sign_off = Some(SignOff { review, signed });
        }
    }

    /// Adds events of one activity.
    pub fn add_events(&mut self, activity: Activity<'_>, events: &EventRun, grants: &Grants) {
        let is_call = activity.class != ActivityClass::Other;
        if activity.agent.is_empty() && !is_call {
            return;
        }

        let agent = self.agent(activity.agent);
        agent.last_event = agent.last_event.max(Some(events.last));
        if is_call {
            let calls = agent.calls.entry(activity.class).or_default();
            *calls = calls.saturating_add(events.events);
            agent.last_call = agent.last_call.max(Some(events.last));
            agent.access.add_calls(activity, events, grants);
        }
    }

    /// Adds a blocked call that ran, as the entry at `shown_by` shows. `is_counted` says whether
    /// the call itself is of the period.
    pub fn add_blocked_call_that_ran(
        &mut self,
        call: &BlockedCall,
        shown_by: Moment,
        is_counted: bool,
        grants: &Grants,
    ) {
        let agent = self.agent(&call.agent);
        agent.last_event = agent.last_event.max(Some(shown_by));
        agent
            .access
            .add_blocked_call_that_ran(call, is_counted, grants);
    }

    /// Counts a call of the period by all of its entries.
    pub(crate) fn recount(&mut self, call: &Recount<'_>, grants: &Grants) {
        let agent = self.agent(call.activity.agent);
        agent.access.recount(call, grants);

        if let Some(count) = agent
            .calls
            .get_mut(&call.activity.class)
            .filter(|it| **it > 0)
        {
            *count -= 1;
            *agent.calls.entry(call.class).or_default() += 1;
        }
    }

    /// Takes back the count of an attempt that only continues a call.
    pub(crate) fn uncount(&mut self, agent: &str, class: ActivityClass) {
        if let Some(count) = self.agent(agent).calls.get_mut(&class) {
            *count = count.saturating_sub(1);
        }
    }

    /// Gives each agent the registration of its product, where that applies in place of its own.
    pub(crate) fn inherit_from_products(&mut self) {
        let registered: BTreeMap<_, _> = self
            .0
            .iter()
            .filter_map(|(id, it)| Some((id.clone(), (it.state?, it.registration.clone()))))
            .collect();
        for (id, agent) in &mut self.0 {
            let existed = agent.state.is_some() || agent.last_event.is_some();
            if let Some((state, registration)) = product_of(id).and_then(|it| registered.get(it))
                && existed
                && product_prevails(agent.state.unwrap_or_default(), *state)
            {
                (agent.state, agent.registration) = (Some(*state), registration.clone());
            }
        }
    }

    /// Returns the agents that were registered or active, by id.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Agent)> + Clone {
        // An agent that only a later sign-off names did not exist in the period.
        self.0
            .iter()
            .filter(|(_, agent)| agent.state.is_some() || agent.last_event.is_some())
            .map(|(id, agent)| (id.as_str(), agent))
    }

    fn agent(&mut self, id: &str) -> &mut Agent {
        self.0.entry(id.to_owned()).or_default()
    }
}
