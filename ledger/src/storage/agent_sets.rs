//! An agent's sets as rings: a full one drops its oldest member for each new one.
//!
//! What is dropped is new to the agent again, which is the stricter reading. Members from before
//! [`proofline_proto::feature::Feature::RollingAgentSets`] are in no ring, and stay.

use crate::crypto::hash::Member;
use crate::limits::agent_set_max;
use crate::storage::key;
use crate::storage::sets::{self, AccessScope, InsertOutcome, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Inserts a member into a set of an agent. `added` counts the members that its ring ever got.
pub(crate) fn enter(
    writes: &mut WriteSet<'_>,
    set: Set,
    agent: &[u8],
    member: Member,
    added: &mut u64,
) -> Result<InsertOutcome, StoreFault> {
    if sets::knows(writes, set, agent, member)? {
        return Ok(InsertOutcome::Known);
    }

    let position = (*added % agent_set_max()).to_be_bytes();
    let slot = key::join(&[&[Set::AgentOrder as u8], agent, &[set as u8], &position]);
    if *added >= agent_set_max() {
        let oldest = writes.bytes(Table::Members, &slot)?;
        let oldest = oldest.and_then(|bytes| bytes.try_into().ok());
        let oldest = oldest.ok_or_else(|| Table::Members.damaged(&slot))?;
        sets::remove(writes, set, agent, Member(oldest));
    }

    sets::touch(writes, set, agent, member, AccessScope::Here);
    writes.put_bytes(Table::Members, slot, member.0);
    *added += 1;
    Ok(InsertOutcome::New)
}
