//! The agent lifecycle: states, transitions, and the conditions for production.

use proofline_proto::v1;
use v1::AgentState;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::limits::REASON_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::row::AgentRow;
use crate::storage::store::Table;
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    // Two signers if the agent is suspended, which depends on its row.
    [1 Registrar from 1]
    ChangeAgentState(request) of Tenant(&request.tenant_id), changes NoSigner =>
        change(tx.ledger, tx.writes, request, context.signers);
}

/// Returns whether `ChangeAgentState` allows this transition.
pub(crate) fn is_legal(from: AgentState, to: AgentState) -> bool {
    use AgentState::{
        Approved, Decommissioned, Production, Registered, Suspended, Unregistered, Unspecified,
    };
    match (from, to) {
        (Registered, Approved)
        | (Approved, Production | Registered)
        | (Production, Approved)
        | (Registered | Approved | Production, Suspended)
        | (Suspended, Approved) => true,
        (
            Unspecified | Unregistered | Registered | Approved | Production | Suspended
            | Decommissioned,
            _,
        ) => false,
    }
}

/// Returns the number of signers that a transition needs. Reinstating a suspended agent needs two.
fn required_signers(from: AgentState) -> usize {
    use AgentState::{
        Approved, Decommissioned, Production, Registered, Suspended, Unregistered, Unspecified,
    };
    match from {
        Suspended => 2,
        Unspecified | Unregistered | Registered | Approved | Production | Decommissioned => 1,
    }
}

/// Executes a state change signed by `signers` operators.
fn change(
    ledger: &Ledger,
    writes: &mut WriteSet<'_>,
    request: &v1::ChangeAgentState,
    signers: usize,
) -> Result<(), ApplyError> {
    if request.reason.is_empty() || request.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed(
            "a change of state gives no reason, or one that is too long",
        )
        .into());
    }

    let key = key::scoped(&request.tenant_id, &request.agent_id);
    let Some(mut row) = writes.read::<AgentRow>(Table::Agents, &key)? else {
        return Err(Refusal::UnknownSubject {
            what: "agent",
            name: request.agent_id.clone(),
        }
        .into());
    };

    if !is_legal(row.state(), request.state()) {
        return Err(Refusal::IllegalTransition {
            agent: request.agent_id.clone(),
            from: row.state(),
            to: request.state(),
        }
        .into());
    }
    if signers < required_signers(row.state()) {
        return Err(Refusal::SecondOperatorNeeded.into());
    }

    if request.state() == AgentState::Production {
        if !row.is_owned() {
            return Err(Refusal::NotOwned {
                agent: request.agent_id.clone(),
            }
            .into());
        }
        if ledger
            .rules
            .as_ref()
            .is_none_or(|rules| rules.rules().next().is_none())
        {
            return Err(Refusal::NoRules.into());
        }
    }

    row.state = request.state;
    writes.put(Table::Agents, key, &row);
    Ok(())
}
