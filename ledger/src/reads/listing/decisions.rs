//! Reads what decides a verdict: facts, rule sets and approvals.

use std::collections::{BTreeMap, btree_map::Entry};

use proofline_proto::v1;

use super::intents::recorded_at;
use crate::commands::approvals::approval_digest;
use crate::commands::approvals::groups::{Requirement, Rows};
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::storage::key;
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::row::{self, ApprovalRow, RuleSetRow, decode};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// Returns the facts of an event on which a rule fired.
pub fn facts(store: &impl Store, index: EntryIndex) -> Result<Option<v1::Facts>, StoreFault> {
    row::read(store, Table::DecisionFacts, &key::entry(index))
}

/// Returns at most `limit` activated rule sets, newest first.
pub fn rule_sets(
    store: &impl Store,
    limit: usize,
) -> Result<Vec<(v1::RuleSetSummary, String)>, StoreFault> {
    let range = KeyRange {
        from: &[],
        to: &key::prefix_end(&[]),
    };
    let rows = store.scan(Table::RuleSets, range, Direction::Descending, limit)?;

    rows.into_iter()
        .map(|row| {
            let set: RuleSetRow = decode(Table::RuleSets, &row.key, &row.value)?;
            let index = row.key.as_slice().try_into().map(u64::from_be_bytes);
            let activated_index = index.map_err(|_| Table::RuleSets.damaged(&row.key))?;

            let activated_by = match entry::entry(store, EntryIndex(activated_index))?
                .and_then(|exact| entry::parse(&exact)?.1.body)
            {
                Some(v1::entry_core::Body::Command(signed)) => signed
                    .signatures
                    .into_iter()
                    .map(|signature| signature.operator_id)
                    .collect(),
                _ => Vec::new(),
            };

            let summary = v1::RuleSetSummary {
                activated_by,
                activated_index,
                activated_unix_ns: set.activated_unix_ns,
                digest: set.digest,
                simulation_digest: set.simulation_digest,
            };
            Ok((summary, set.rules))
        })
        .collect()
}

/// Returns the entry that activated the rules in force.
pub(crate) fn activated_index(store: &impl Store) -> Result<Option<EntryIndex>, StoreFault> {
    let newest = rule_sets(store, 1)?.pop();
    Ok(newest.map(|(summary, _)| EntryIndex(summary.activated_index)))
}

/// Returns the bundle that an entry activated, with its whole stream.
pub fn rule_bundle(
    store: &impl Store,
    activated: EntryIndex,
) -> Result<Option<v1::RuleBundle>, StoreFault> {
    Ok(
        row::read::<RuleSetRow>(store, Table::RuleSets, &key::entry(activated))?
            .and_then(|row| row.bundle),
    )
}

/// Returns the active rule set as collectors get it: only its summary if entry `known_index`
/// activated it. `entry` is empty if only an ended log has it.
pub fn active_rules(
    store: &impl Store,
    known_index: u64,
) -> Result<v1::GetRulesResponse, StoreFault> {
    let mut response = v1::GetRulesResponse {
        apply_version: super::apply_version(store)?,
        ..Default::default()
    };

    if let Some((summary, rules)) = rule_sets(store, 1)?.pop() {
        if summary.activated_index != known_index {
            let index = EntryIndex(summary.activated_index);
            response.bundle = rule_bundle(store, index)?;
            response.rules = rules;
            response.entry = match super::inherited_activation(store, index)? {
                Some(proven) => proven.entry,
                None => entry::entry(store, index)?.unwrap_or_default(),
            };
        }
        response.rule_set = Some(summary);
    }

    Ok(response)
}

/// Lists at most `limit` approval requests of a tenant, after the intent `after`.
pub fn approvals(
    store: &impl Store,
    tenant: &str,
    wanted: ListFilter,
    after: EntryIndex,
    limit: usize,
) -> Result<Vec<v1::Approval>, StoreFault> {
    let found = lists::page(
        store,
        ListKind::Approvals,
        &[tenant],
        wanted,
        after.0,
        limit,
    )?;

    let mut requirements = BTreeMap::new();
    let approval = |(_, key): (u64, Vec<u8>)| match store.get(Table::Approvals, &key)? {
        Some(row) => {
            let row: ApprovalRow = decode(Table::Approvals, &key, &row)?;
            let requirement = match requirements.entry(row.rules.clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Requirement::load(&Rows::Stored(store), &row.rules)?)
                }
            };
            let summary = with_approvers(store, row, requirement)?;
            let (_, event) = recorded_at(store, EntryIndex(summary.intent_index))?;
            let intent = match event.body {
                Some(v1::event::Body::ActionIntent(intent)) => Some(intent),
                _ => None,
            };
            Ok(v1::Approval {
                intent,
                payloads: event.payloads,
                observed_unix_ns: event.observed_unix_ns,
                provenance: event.provenance,
                ..summary
            })
        }
        None => Err(Table::Listed.damaged(&key)),
    };

    found.into_iter().map(approval).collect()
}

/// Says who must still approve a request. An unused approval from before a change of its rules'
/// approvers is listed as withdrawn by that change.
fn with_approvers(
    store: &impl Store,
    row: ApprovalRow,
    requirement: &Requirement,
) -> Result<v1::Approval, StoreFault> {
    if row.verdict() == v1::Verdict::Unspecified && !requirement.quorums.is_empty() {
        // The reader has the time, and each approver their expiry.
        let approvers = requirement.valid_approvers(&Rows::Stored(store), &row, UnixNanos(0))?;
        return Ok(v1::Approval {
            still_needed: v1::ApproverQuorum::remaining(&requirement.quorums, &approvers),
            approvers,
            ..row.summary()
        });
    }

    let is_void = row.verdict() == v1::Verdict::Allow
        && row.used_by.is_none()
        && row.resolved_index < requirement.changed_index;
    let withdrawn_by = row
        .withdrawn_by
        .or(is_void.then_some(requirement.changed_index));
    Ok(ApprovalRow {
        withdrawn_by,
        ..row
    }
    .summary())
}

/// Returns who signed the command in an entry. `None` for index 0, which stands for no entry, for
/// other entries, and for those that only an ended log has.
pub fn operator_decision(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<v1::OperatorDecision>, StoreFault> {
    if index.0 == 0 {
        return Ok(None);
    }
    let Some(exact) = entry::entry(store, index)? else {
        return Ok(None);
    };

    let (_, core) = entry::parse(&exact).ok_or_else(|| entry::damaged(index))?;

    Ok(core
        .body
        .and_then(|body| v1::OperatorDecision::new(index.0, core.committed_unix_ns, &body)))
}

/// Returns the collector and the approval request of an intent; `None` if the entry requested no
/// approval.
pub fn asked_in(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<(String, v1::Approval)>, StoreFault> {
    let core = store
        .get(Table::Entries, &key::entry(index))?
        .and_then(|exact| entry::parse(&exact))
        .map(|(_, core)| core);
    let Some(v1::EntryCore {
        session: Some(session),
        decision: Some(decision),
        body,
        ..
    }) = core
    else {
        return Ok(None);
    };
    let Some(v1::entry_core::Body::Event(v1::RecordedEvent { at: Some(at), .. })) = body else {
        return Ok(None);
    };

    let mut key = key::scoped(&session.tenant_id, &session.session_id);
    key.extend(&decision.action_digest);
    // Only a decision that requires approval has an action digest, and the session prefix alone
    // matches no row.
    let row = row::read::<ApprovalRow>(store, Table::Approvals, &key)?;
    Ok(row.map(|row| (at.collector_id, row.summary())))
}

/// As [`asked_in`], for a later attempt that an approver's denial of its action has stopped.
pub fn refused_in(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<(String, v1::Approval)>, StoreFault> {
    let exact = store.get(Table::Entries, &key::entry(index))?;
    let attempt = || {
        let (_, core) = entry::parse(&exact?)?;
        let v1::entry_core::Body::Event(recorded) = core.body? else {
            return None;
        };
        let event = recorded.decode_event().ok()?;
        let v1::event::Body::ActionIntent(intent) = event.body? else {
            return None;
        };

        let session = event.session?.session_id;
        let agent = event.attribution?.agent?.agent_id;
        let mut key = key::scoped(&event.tenant_id, &session);
        key.extend(&approval_digest(&event.tenant_id, &session, &agent, &intent).0);
        (core.decision?.verdict() == v1::Verdict::Deny).then_some((recorded.at?.collector_id, key))
    };
    let Some((collector, key)) = attempt() else {
        return Ok(None);
    };

    let row = row::read::<ApprovalRow>(store, Table::Approvals, &key)?;
    let refusal = row.filter(|row| row.verdict() == v1::Verdict::Deny);
    Ok(refusal.map(|row| (collector, row.summary())))
}

impl ApprovalRow {
    pub(crate) fn summary(self) -> v1::Approval {
        // A call that ran without an answer, or after its withdrawal, has used no approval.
        let used_by = self.used_by.filter(|used| {
            self.verdict() == v1::Verdict::Allow && self.withdrawn_by.is_none_or(|it| it > *used)
        });
        v1::Approval {
            verdict: self.verdict,
            tenant_id: self.tenant_id,
            session_id: self.session_id,
            agent_id: self.agent_id,
            intent_index: self.intent_index,
            requester: self.requester,
            rules: self.rules,
            action_digest: self.action_digest,
            asked_unix_ns: self.asked_unix_ns,
            expires_unix_ns: self.expires_unix_ns,
            resolved_index: self.resolved_index,
            used_by_index: used_by.unwrap_or(0),
            withdrawn_index: self.withdrawn_by.unwrap_or(0),
            intent: None,
            payloads: Vec::new(),
            observed_unix_ns: 0,
            over_by_index: 0,
            provenance: None,
            resolution: None,
            withdrawal: None,
            confirmation: self.is_confirmation,
            scope_until_unix_ns: self.scope_until_unix_ns,
            approvers: self.approvers,
            still_needed: Vec::new(),
        }
    }
}
