//! The life of an agent: who may be let into production, and the way there.

use proofline_proto::v1;
use v1::AgentState;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::halt::Halt;
use crate::key;
use crate::limits::REASON_BYTES_MAX;
use crate::refusal::Refusal;
use crate::row::AgentRow;
use crate::state::Ledger;
use crate::store::{Store, Table};
use crate::writes::Writes;

commands! { |ledger, writes, given|
    // Two, where the agent is suspended: its row knows.
    [1 Registrar from 1] ChangeAgentState(it) of Tenant(&it.tenant_id), changes NoSigner =>
        change(ledger, writes, it, given.signers);
}

/// Tells whether an agent may go from one state to another by a change of state.
pub(crate) fn is_legal(from: AgentState, to: AgentState) -> bool {
    use AgentState::{Approved, Decommissioned, Production, Registered, Suspended, Unregistered, Unspecified};
    match (from, to) {
        (Registered, Approved)
        | (Approved, Production | Registered)
        | (Production, Approved)
        | (Registered | Approved | Production, Suspended)
        | (Suspended, Approved) => true,
        (Unspecified | Unregistered | Registered | Approved | Production | Suspended | Decommissioned, _) => false,
    }
}

/// Tells how many persons must want a change. What was stopped goes back to work on the word of two.
fn persons(from: AgentState) -> usize {
    use AgentState::{Approved, Decommissioned, Production, Registered, Suspended, Unregistered, Unspecified};
    match from {
        Suspended => 2,
        Unspecified | Unregistered | Registered | Approved | Production | Decommissioned => 1,
    }
}

/// Carries out a change of state that so many persons signed.
fn change<S: Store>(ledger: &Ledger, writes: &mut Writes<'_, S>, it: &v1::ChangeAgentState, signers: usize) -> Result<(), Halt> {
    if it.reason.is_empty() || it.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("a change of state gives no reason, or one that is too long").into());
    }
    let key = key::scoped(&it.tenant_id, &it.agent_id);
    let Some(mut row) = writes.read::<AgentRow>(Table::Agents, &key)? else {
        return Err(Refusal::UnknownSubject { what: "agent", name: it.agent_id.clone() }.into());
    };
    if !is_legal(row.state(), it.state()) {
        return Err(Refusal::IllegalTransition { agent: it.agent_id.clone(), from: row.state(), to: it.state() }.into());
    }
    if signers < persons(row.state()) {
        return Err(Refusal::SecondOperatorNeeded.into());
    }
    if it.state() == AgentState::Production {
        if !row.is_owned() {
            return Err(Refusal::NotOwned { agent: it.agent_id.clone() }.into());
        }
        if ledger.rules.as_ref().is_none_or(|rules| rules.rules().next().is_none()) {
            return Err(Refusal::NoRules.into());
        }
    }
    row.state = it.state;
    writes.put(Table::Agents, key, &row);
    Ok(())
}
