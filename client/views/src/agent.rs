//! Agents: those that are registered, and those that only events name.

use anyhow::Result;
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    connection::Connection,
    json::{Proto, deref_to_message, nonzero},
};

const PAGE_SIZE: u32 = 500;

/// An agent with its owners and its lifecycle state.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Agent(Proto<v1::AgentSummary>);

deref_to_message!(Agent, 0, v1::AgentSummary);

/// The agents of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AgentList {
    pub agents: Vec<Agent>,
}

/// The first event of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstEvent {
    pub index: u64,
    pub unix_ns: u64,
}

/// Lists a tenant's agents, optionally only those in one state.
pub async fn list(
    tenant: &str,
    state: Option<v1::AgentState>,
    connection: &Connection,
) -> Result<WithBasis<AgentList>> {
    let state = state.unwrap_or(v1::AgentState::Unspecified).into();
    let request = |after_agent_id| v1::ListAgentsRequest {
        tenant_id: tenant.to_owned(),
        state,
        after_agent_id,
        page_size: PAGE_SIZE,
    };

    let summaries = connection
        .all_pages(request, |page| (page.agents, page.next_after))
        .await?;
    Ok(connection.reported(AgentList {
        agents: summaries.into_iter().map(Proto).map(Agent).collect(),
    }))
}

impl Agent {
    pub fn is_registered(&self) -> bool {
        self.state() != v1::AgentState::Unregistered
    }

    /// Returns `None` for a registered agent that has no event yet.
    pub fn first_event(&self) -> Option<FirstEvent> {
        nonzero(self.first_seen_unix_ns).map(|unix_ns| FirstEvent {
            index: self.first_seen_index,
            unix_ns,
        })
    }
}

impl AgentList {
    pub fn get(&self, id: &str) -> Option<&Agent> {
        self.agents.iter().find(|agent| agent.agent_id == id)
    }
}
