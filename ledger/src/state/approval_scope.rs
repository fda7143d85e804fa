//! What an approval covers beyond its own call, from apply version 3 on: later calls of the same
//! agent and tool on the same `ask-first` resources, for a limited time.
//!
//! Invariant: the scope follows from the approved intent and the time of its request, so the
//! approver can read it before signing.

use proofline_proto::{cut, v1};
use prost::Message;

use crate::ids::UnixNanos;
use crate::limits::APPROVAL_COVERS_NS;
use crate::storage::key::{self, RowKey};
use crate::storage::row::ApprovalRow;
use crate::storage::sets;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

const ASK_FIRST: &str = "ask-first";

/// A row of [`sets::Set::AgentApprovals`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CoveredRow {
    #[prost(fixed64, tag = "1")]
    pub(crate) until_unix_ns: u64,
    /// The entry that requested the approval.
    #[prost(uint64, tag = "2")]
    intent_index: u64,
}

/// Returns the resources on which an approval of this intent also covers later calls.
pub fn approval_scope(intent: &v1::ActionIntent) -> impl Iterator<Item = &v1::Resource> {
    let is_readable = !intent
        .resources
        .iter()
        .any(|resource| has_tag(resource, "unreadable"));
    ask_first_resources(intent).filter(move |resource| is_readable && is_coverable(resource))
}

/// Returns the fact `approval_covers`. `agent` is the agent within its tenant.
pub(crate) fn covers<S: Store>(
    writes: &WriteSet<'_, S>,
    agent: &[u8],
    intent: &v1::ActionIntent,
    now: UnixNanos,
) -> Result<bool, StoreFault> {
    for resource in ask_first_resources(intent) {
        let row =
            writes.read::<CoveredRow>(Table::Members, &row_key(writes, agent, intent, resource))?;
        if !is_coverable(resource) || row.is_none_or(|row| row.until_unix_ns <= now.0) {
            return Ok(false);
        }
    }
    Ok(ask_first_resources(intent).next().is_some())
}

/// Opens the scope of an approval that is being used.
pub(crate) fn open<S: Store>(
    writes: &mut WriteSet<'_, S>,
    approval: &ApprovalRow,
    intent: &v1::ActionIntent,
) {
    let agent = key::scoped(&approval.tenant_id, &approval.agent_id);
    let row = CoveredRow {
        until_unix_ns: approval.asked_unix_ns.saturating_add(APPROVAL_COVERS_NS),
        intent_index: approval.intent_index,
    };

    for resource in approval_scope(intent) {
        let key = row_key(writes, &agent, intent, resource);
        writes.put(Table::Members, key, &row);
    }
}

/// Ends what an approval still covers, and returns whether there was anything.
pub(crate) fn close<S: Store>(
    writes: &mut WriteSet<'_, S>,
    approval: &ApprovalRow,
    intent: &v1::ActionIntent,
    now: UnixNanos,
) -> Result<bool, StoreFault> {
    let agent = key::scoped(&approval.tenant_id, &approval.agent_id);

    let mut was_open = false;
    for resource in approval_scope(intent) {
        let key = row_key(writes, &agent, intent, resource);
        let row = writes.read::<CoveredRow>(Table::Members, &key)?;
        if row.is_some_and(|row| {
            row.intent_index == approval.intent_index && row.until_unix_ns > now.0
        }) {
            writes.put(
                Table::Members,
                key,
                &CoveredRow {
                    until_unix_ns: now.0,
                    intent_index: approval.intent_index,
                },
            );
            was_open = true;
        }
    }
    Ok(was_open)
}

fn ask_first_resources(intent: &v1::ActionIntent) -> impl Iterator<Item = &v1::Resource> {
    intent
        .resources
        .iter()
        .filter(|resource| has_tag(resource, ASK_FIRST))
}

/// A placeholder for other resources names no target.
fn is_coverable(resource: &v1::Resource) -> bool {
    !has_tag(resource, "confirm") && !resource.uri.is_empty() && !cut::is_placeholder(&resource.uri)
}

fn has_tag(resource: &v1::Resource, tag: &str) -> bool {
    resource.tags.iter().any(|other| other == tag)
}

fn row_key<S: Store>(
    writes: &WriteSet<'_, S>,
    agent: &[u8],
    intent: &v1::ActionIntent,
    resource: &v1::Resource,
) -> RowKey {
    let tool = intent.tool.as_ref().map_or_else(String::new, |tool| {
        sets::joined(&tool.server_id, &tool.name)
    });
    sets::approved(writes, agent, &sets::joined(&tool, &resource.uri))
}
