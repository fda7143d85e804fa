//! What an approval covers beyond its own call. A scope has no effect unless rules read its fact.
//!
//! | scope | fact | covers later calls with the same |
//! |---|---|---|
//! | implied by every approval | `approval_covers` | agent, tool and `ask-first` resources |
//! | chosen by the approver | `scope_covers` | person and outline as well |
//!
//! Invariant: a scope follows from the approved intent and the signed command, so the approver can
//! read it before signing.

use proofline_proto::{cut, v1};
use prost::Message;

use crate::ids::UnixNanos;
use crate::limits::APPROVAL_COVERS_NS;
use crate::storage::key::{self, RowKey};
use crate::storage::row::ApprovalRow;
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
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

/// Returns whether an approver can choose a scope for this intent: its outline is whole, and says
/// what later calls must equal.
pub fn can_be_chosen(intent: &v1::ActionIntent) -> bool {
    let outline = intent.outline.as_ref();
    let asking = ask_first_resources(intent).count();
    outline.is_some_and(|outline| !outline.cut && !outline.unparsed)
        && asking > 0
        && !intent
            .resources
            .iter()
            .any(|resource| has_tag(resource, "no-scope"))
        && approval_scope(intent).count() == asking
}

/// One of the two scopes.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    Implied,
    /// For the calls that are made for this person.
    Chosen(&'a v1::Principal),
}

/// If scopes cover an intent, returns the request of the newest. `agent` is the agent within its
/// tenant.
pub(crate) fn covers(
    writes: &WriteSet<'_>,
    scope: Scope<'_>,
    agent: &[u8],
    intent: &v1::ActionIntent,
    now: UnixNanos,
) -> Result<Option<u64>, StoreFault> {
    let mut newest = None;
    for resource in ask_first_resources(intent) {
        let key = row_key(writes, scope, agent, intent, resource);
        let row = writes.read::<CoveredRow>(Table::Members, &key)?;
        let Some(row) = row.filter(|row| is_coverable(resource) && row.until_unix_ns > now.0)
        else {
            return Ok(None);
        };
        newest = newest.max(Some(row.intent_index));
    }
    Ok(newest)
}

/// Opens the scopes of an approval that is being used.
pub(crate) fn open(writes: &mut WriteSet<'_>, approval: &ApprovalRow, intent: &v1::ActionIntent) {
    for (key, until_unix_ns) in rows(writes, approval, intent) {
        let row = CoveredRow {
            until_unix_ns,
            intent_index: approval.intent_index,
        };
        writes.put(Table::Members, key, &row);
    }
}

/// Ends what an approval still covers, and returns whether there was anything.
pub(crate) fn close(
    writes: &mut WriteSet<'_>,
    approval: &ApprovalRow,
    intent: &v1::ActionIntent,
    now: UnixNanos,
) -> Result<bool, StoreFault> {
    let ended = CoveredRow {
        until_unix_ns: now.0,
        intent_index: approval.intent_index,
    };

    let mut was_open = false;
    for (key, _) in rows(writes, approval, intent) {
        let row = writes.read::<CoveredRow>(Table::Members, &key)?;
        if row.is_some_and(|row| {
            row.intent_index == approval.intent_index && row.until_unix_ns > now.0
        }) {
            writes.put(Table::Members, key, &ended);
            was_open = true;
        }
    }
    Ok(was_open)
}

/// Returns the key of each row in an approval's scopes, and when it ends.
fn rows(
    writes: &WriteSet<'_>,
    approval: &ApprovalRow,
    intent: &v1::ActionIntent,
) -> Vec<(RowKey, u64)> {
    let agent = key::scoped(&approval.tenant_id, &approval.agent_id);
    let implied = (
        Scope::Implied,
        approval.asked_unix_ns.saturating_add(APPROVAL_COVERS_NS),
    );
    let chosen = approval
        .requester
        .as_ref()
        .filter(|_| approval.scope_until_unix_ns != 0)
        .map(|person| (Scope::Chosen(person), approval.scope_until_unix_ns));

    let mut rows = Vec::new();
    for (scope, until_unix_ns) in [implied].into_iter().chain(chosen) {
        for resource in approval_scope(intent) {
            rows.push((
                row_key(writes, scope, &agent, intent, resource),
                until_unix_ns,
            ));
        }
    }
    rows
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

fn row_key(
    writes: &WriteSet<'_>,
    scope: Scope<'_>,
    agent: &[u8],
    intent: &v1::ActionIntent,
    resource: &v1::Resource,
) -> RowKey {
    let mut calls = intent.tool.as_ref().map_or_else(String::new, |tool| {
        sets::joined(&tool.server_id, &tool.name)
    });

    // A digest is never a joined text, so no tool's name can imitate a chosen scope.
    if let Scope::Chosen(person) = scope {
        let person = sets::joined(&person.issuer, &person.subject);
        let outline = intent
            .outline
            .as_ref()
            .map_or_else(Vec::new, Message::encode_to_vec);
        let exact = [sets::joined(&person, &calls).into_bytes(), outline]
            .map(|part| *blake3::hash(&part).as_bytes());
        calls = blake3::hash(exact.as_flattened()).to_hex().to_string();
    }
    sets::approved(writes, agent, &sets::joined(&calls, &resource.uri))
}
