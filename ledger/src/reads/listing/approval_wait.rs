//! Determines whether an agent is still waiting for an approval.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{feature::Feature, v1};
use v1::{entry_core, event};

use super::intents::recorded_at;
use crate::entry;
use crate::ids::{EntryIndex, Position};
use crate::limits::APPROVAL_WAITS_NS;
use crate::model::event::is_unasked;
use crate::reads::session_proof::{session_at, session_entries};
use crate::storage::lists::{ListKind, ListPosition, ListState};
use crate::storage::store::{Store, StoreFault, Table};

/// Session entries scanned after an approval request. An action that ends later still counts as
/// pending.
const LOOKED_AT_MAX: usize = 128;

/// Returns the entry that ended the wait for an approval: the action ran or was abandoned, or its
/// run or session ended. `None` if the agent may still be waiting, if the request is resolved, or
/// if the event was recorded long after it happened.
pub fn over_by(
    store: &impl Store,
    approval: &v1::Approval,
) -> Result<Option<EntryIndex>, StoreFault> {
    let is_past = approval
        .asked_unix_ns
        .saturating_sub(approval.observed_unix_ns)
        > APPROVAL_WAITS_NS;
    if approval.verdict() != v1::Verdict::Unspecified || is_past {
        return Ok(None);
    }

    let (core, event) = recorded_at(store, EntryIndex(approval.intent_index))?;
    let position = ListPosition {
        list: ListKind::Over,
        tenant: &approval.tenant_id,
        state: ListState::Closed,
        number: approval.intent_index,
    };
    if let Some(index) = store
        .get(Table::Listed, &position.key())?
        .and_then(|value| value.try_into().ok())
    {
        return Ok(Some(EntryIndex(u64::from_be_bytes(index))));
    }

    let size = super::head(store)?.size;
    let Some(session) = session_at(store, &approval.tenant_id, &approval.session_id, size)? else {
        return Ok(None);
    };

    // If the request is in an earlier log, the session's entries in this one all come after it.
    let next = match core.session {
        Some(in_session) if size.contains(EntryIndex(core.index)) => {
            Position(in_session.position + 1)
        }
        _ => Position(0),
    };

    // Telemetry reports a run that paused for this approval as ended.
    let may_pause = Feature::PausedRuns.is_in(super::apply_version(store)?) && !is_unasked(&event);
    let mut callers = Callers::new(event.event_id, approval.intent_index);
    let mut over = None;
    for (index, _) in session_entries(store, &session, next, LOOKED_AT_MAX)? {
        let Some((_, core)) = super::entry(store, index)?.and_then(|exact| entry::parse(&exact))
        else {
            continue;
        };
        match core.body {
            _ if core
                .decision
                .as_ref()
                .is_some_and(v1::Decision::is_mismatch) =>
            {
                continue;
            }
            Some(entry_core::Body::Event(recorded)) => {
                let Ok(event) = recorded.decode_event() else {
                    continue;
                };
                if may_pause
                    && is_unasked(&event)
                    && matches!(event.body, Some(event::Body::RunEnded(_)))
                {
                    continue;
                }
                callers.observe(
                    index.0,
                    event,
                    &core.decision.unwrap_or_default(),
                    &approval.action_digest,
                );
            }
            // The only command in a session is its seal.
            Some(entry_core::Body::Command(_)) => return Ok(Some(index)),
            _ => (),
        }

        // A later retry of the action begins the wait again.
        over = if callers.waiting.is_empty() {
            over.or(Some(index))
        } else {
            None
        };
    }

    Ok(over)
}

/// The intents for one action: an agent may retry it, and other collectors may report the same
/// call.
struct Callers {
    /// The waiting intents, by entry index.
    waiting: BTreeSet<u64>,
    /// By event id, the intent that an outcome ends.
    intents: BTreeMap<Vec<u8>, u64>,
}

impl Callers {
    fn new(event_id: Vec<u8>, intent: u64) -> Self {
        Self {
            waiting: BTreeSet::from([intent]),
            intents: BTreeMap::from([(event_id, intent)]),
        }
    }

    fn observe(
        &mut self,
        index: u64,
        event: v1::Event,
        decision: &v1::Decision,
        action_digest: &[u8],
    ) {
        match event.body {
            Some(event::Body::ActionIntent(_)) if decision.action_digest == action_digest => {
                self.waiting.insert(index);
                self.intents.insert(event.event_id, index);
            }
            Some(event::Body::ActionIntent(_))
                if self
                    .intents
                    .values()
                    .any(|intent| *intent == decision.same_call_as) =>
            {
                self.intents.insert(event.event_id, decision.same_call_as);
            }
            Some(event::Body::ActionOutcome(outcome)) => {
                if let Some(intent) = self.intents.get(&outcome.intent_event_id) {
                    self.waiting.remove(intent);
                }
            }
            // Only the access of a blocked call that a target has served names its call.
            Some(event::Body::DataAccess(_)) => {
                let served = decision.relations.as_ref().map(|it| it.call_index);
                if served.is_some_and(|call| self.waiting.contains(&call)) {
                    self.waiting.clear();
                }
            }
            Some(event::Body::RunEnded(_)) => self.waiting.clear(),
            _ => (),
        }
    }
}
