//! Approvals. Each is valid once, for one exact action in one session, and must not come from the
//! requester.
//!
//! Where every holding rule allows it, the requester may confirm the action instead. A confirmation
//! is stored like an approval, but covers nothing else and is never reported as one.

mod answers;
pub(crate) mod groups;

use proofline_proto::{feature::Feature, v1};
use prost::Message as _;
use v1::event::Body;

use self::groups::Requirement;
use crate::crypto::hash::{Hash, action_digest};
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::APPROVAL_WAITS_NS;
use crate::state::approval_scope;
use crate::state::log::Log;
use crate::storage::key::{self, RowKey};
use crate::storage::lists::{ListKind, ListPosition, ListState};
use crate::storage::row::{ApprovalRow, SessionRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Length of the digest of an action's arguments.
const DIGEST_BYTES: usize = 32;

/// An action that needs an approval.
#[derive(Clone, Debug)]
pub(crate) struct ApprovalRequest {
    key: RowKey,
    pub(crate) digest: Hash,
    row: ApprovalRow,
}

/// The status of an approval request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApprovalStatus {
    /// Approved and not yet used.
    Approved,
    /// Confirmed by the requester, and not yet used.
    Confirmed,
    /// Denied.
    Denied,
    /// No resolution is currently valid.
    Open,
}

/// Returns the digest that an approval references: that of one exact action by an agent in a
/// session.
pub fn approval_digest(
    tenant: &str,
    session: &str,
    agent: &str,
    intent: &v1::ActionIntent,
) -> Hash {
    let mut exact = intent.clone();
    if let Some(tool) = &mut exact.tool {
        // Each retry has a new call id.
        tool.call_id.clear();
    }
    action_digest(tenant, session, agent, &exact.encode_to_vec())
}

/// Uses up the approval of a held call that the next entry shows to have run without asking again.
/// That includes one which is still to be given.
pub(crate) fn consume_by_run(
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    action_digest: &[u8],
    log: &Log,
) -> Result<(), StoreFault> {
    let mut key = key::scoped(&event.tenant_id, event.session_id());
    key.extend(action_digest);

    let row = writes.read::<ApprovalRow>(Table::Approvals, &key)?;
    let is_usable = |row: &ApprovalRow| match row.verdict() {
        v1::Verdict::Deny => false,
        v1::Verdict::Allow => row.expires_unix_ns > log.now().0,
        _ => true,
    };
    if let Some(mut row) = row.filter(|it| it.used_by.is_none() && is_usable(it)) {
        row.used_by = Some(log.next().0);
        writes.put(Table::Approvals, key, &row);
    }
    Ok(())
}

impl ApprovalRequest {
    /// Returns the approval request for an event. Only an intent with an argument digest can be
    /// approved; otherwise the approval would cover anything the tool can do.
    pub(crate) fn load(
        writes: &WriteSet<'_>,
        event: &v1::Event,
        agent: &str,
    ) -> Result<Option<Self>, StoreFault> {
        let Some(Body::ActionIntent(intent)) = &event.body else {
            return Ok(None);
        };
        let Some(session) = &event.session else {
            return Ok(None);
        };
        if intent.action_digest.len() != DIGEST_BYTES {
            return Ok(None);
        }

        // Use the session's bound initiator, not the event's, so that omitting the name cannot
        // bypass the self-approval check.
        let bound = writes.read::<SessionRow>(
            Table::Sessions,
            &key::scoped(&event.tenant_id, &session.session_id),
        )?;
        let Some(requester) = bound.and_then(|row| row.initiator) else {
            return Ok(None);
        };

        let digest = approval_digest(&event.tenant_id, &session.session_id, agent, intent);
        let mut key = key::scoped(&event.tenant_id, &session.session_id);
        key.extend(&digest.0);
        let row = writes
            .read::<ApprovalRow>(Table::Approvals, &key)?
            .unwrap_or_else(|| ApprovalRow {
                tenant_id: event.tenant_id.clone(),
                session_id: session.session_id.clone(),
                agent_id: agent.to_owned(),
                requester: Some(requester),
                action_digest: digest.0.to_vec(),
                ..Default::default()
            });

        Ok(Some(Self { key, digest, row }))
    }

    /// Returns the status for the rules that require approval now. An approval covers only the
    /// rules that required it when it was given.
    pub(crate) fn status(
        &self,
        now: UnixNanos,
        rules: &[&str],
        requirement: &Requirement,
        rows: &groups::Rows<'_, '_>,
    ) -> Result<ApprovalStatus, StoreFault> {
        let is_valid = self.row.used_by.is_none()
            && self.row.withdrawn_by.is_none()
            && self.row.expires_unix_ns > now.0;
        let is_covered = |rule: &&str| self.row.rules.iter().any(|approved| approved == rule);
        let is_current = self.row.resolved_index > requirement.changed_index
            && !rows.has_lost_approver(&self.row)?;

        Ok(match self.row.verdict() {
            v1::Verdict::Allow if is_valid && is_current && rules.iter().all(is_covered) => {
                if self.row.is_confirmation {
                    ApprovalStatus::Confirmed
                } else {
                    ApprovalStatus::Approved
                }
            }
            v1::Verdict::Deny if is_valid => ApprovalStatus::Denied,
            _ => ApprovalStatus::Open,
        })
    }

    /// Returns whether the action is made for a person, who could confirm it.
    pub(crate) fn is_for_person(&self) -> bool {
        is_for_person(&self.row)
    }

    /// Lets the approval cover later calls on the `ask-first` resources of its event.
    pub(crate) fn open_scope(&self, writes: &mut WriteSet<'_>, event: &v1::Event) {
        if let Some(Body::ActionIntent(intent)) = &event.body {
            approval_scope::open(writes, &self.row, intent);
        }
    }

    /// Consumes the approval on behalf of the next entry, and returns the entry of its request.
    pub(crate) fn consume(mut self, writes: &mut WriteSet<'_>, index: EntryIndex) -> u64 {
        self.row.used_by = Some(index.0);
        writes.put(Table::Approvals, self.key, &self.row);
        self.row.intent_index
    }

    /// Requests an approval on behalf of the next entry.
    pub(crate) fn request(
        self,
        writes: &mut WriteSet<'_>,
        rules: Vec<String>,
        index: EntryIndex,
        now: UnixNanos,
        version: u32,
    ) {
        let previous = self.row.clone();

        // A retry by a waiting agent must not change the request that a responder is about to
        // resolve.
        let is_pending = self.row.verdict() == v1::Verdict::Unspecified
            && self.row.intent_index != 0
            && self.row.used_by.is_none()
            && self.row.rules == rules
            && !is_lapsed(&self.row, now, version);
        let requested = if is_pending {
            self.row
        } else {
            ApprovalRow {
                rules,
                intent_index: index.0,
                asked_unix_ns: now.0,
                approvers: Vec::new(),
                ..self.row
            }
        };
        let reopened = ApprovalRow {
            verdict: 0,
            expires_unix_ns: 0,
            resolved_index: 0,
            used_by: None,
            withdrawn_by: None,
            is_confirmation: false,
            scope_until_unix_ns: 0,
            signers: Vec::new(),
            ..requested
        };

        if Feature::SupersededApprovals.is_in(version)
            && previous.verdict() != v1::Verdict::Unspecified
        {
            let kept = superseded_key(&self.key, previous.intent_index);
            list_position(&previous).enter(writes, &kept);
            writes.put(Table::Approvals, kept, &previous);
            list_position(&reopened).enter(writes, &self.key);
        } else {
            list(writes, &self.key, previous, &reopened);
        }
        writes.put(Table::Approvals, self.key, &reopened);
    }
}

/// Returns the key under which an answered request stays once its action is requested again. Before
/// apply version 3 it is overwritten.
fn superseded_key(key: &RowKey, intent_index: u64) -> RowKey {
    let mut superseded = key.clone();
    superseded.extend(intent_index.to_be_bytes());
    superseded
}

fn is_for_person(approval: &ApprovalRow) -> bool {
    let requester = approval.requester.as_ref();
    requester.is_some_and(|requester| requester.kind() == v1::PrincipalKind::Human)
}

/// Returns whether a request has timed out, so that the agent must request again.
fn is_lapsed(approval: &ApprovalRow, now: UnixNanos, version: u32) -> bool {
    Feature::ApprovalTimeout.is_in(version)
        && now.0.saturating_sub(approval.asked_unix_ns) > APPROVAL_WAITS_NS
}

/// Returns whether an approval request of an event's session still awaits its answer.
pub(crate) fn is_pending(
    log: &Log,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    action_digest: &[u8],
) -> Result<bool, StoreFault> {
    let mut key = key::scoped(&event.tenant_id, event.session_id());
    key.extend(action_digest);
    let row = writes.read::<ApprovalRow>(Table::Approvals, &key)?;
    Ok(row.is_some_and(|row| {
        row.verdict() == v1::Verdict::Unspecified && !is_lapsed(&row, log.now(), log.version)
    }))
}

/// Returns whether the approval of the request in an entry has been withdrawn.
pub(crate) fn is_withdrawn(
    writes: &WriteSet<'_>,
    tenant: &str,
    intent_index: u64,
) -> Result<bool, StoreFault> {
    let answered = ListPosition {
        list: ListKind::Approvals,
        tenant,
        state: ListState::Closed,
        number: intent_index,
    };
    let Some(key) = writes.bytes(Table::Listed, &answered.key())? else {
        return Ok(false);
    };

    let row = writes.read::<ApprovalRow>(Table::Approvals, &key)?;
    Ok(row.is_some_and(|it| it.withdrawn_by.is_some()))
}

/// Returns the rules of the approval request that the event of entry `index` has opened, if it has.
pub(crate) fn opened_request(
    writes: &WriteSet<'_>,
    event: &v1::Event,
    action_digest: &[u8],
    index: EntryIndex,
) -> Result<Option<Vec<String>>, StoreFault> {
    let Some(session) = &event.session else {
        return Ok(None);
    };
    if action_digest.is_empty() {
        return Ok(None);
    }

    let mut key = key::scoped(&event.tenant_id, &session.session_id);
    key.extend(action_digest);
    Ok(writes
        .read::<ApprovalRow>(Table::Approvals, &key)?
        .filter(|row| row.intent_index == index.0)
        .map(|row| row.rules))
}

/// Moves a request to its current position in the list index.
fn list(writes: &mut WriteSet<'_>, key: &[u8], before: ApprovalRow, after: &ApprovalRow) {
    if before.intent_index != 0 {
        list_position(&before).leave(writes);
    }
    list_position(after).enter(writes, key);
}

fn list_position(approval: &ApprovalRow) -> ListPosition<'_> {
    let state = if approval.verdict() == v1::Verdict::Unspecified {
        ListState::Open
    } else {
        ListState::Closed
    };
    ListPosition {
        list: ListKind::Approvals,
        tenant: &approval.tenant_id,
        state,
        number: approval.intent_index,
    }
}
