//! Finds earlier intents in the log, such as the one that an outcome completes.

use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use crate::entry::damaged;
use crate::ids::EntryIndex;
use crate::state::Ledger;
use crate::state::blocked_calls::BlockedCallRow;
use crate::state::intent_cache::StoredIntent;
use crate::state::requests::{RequestRow, row_key};
use crate::storage::sets::{self, IntentAllowed};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The intent of an outcome, read from its entry.
#[derive(Clone, Debug)]
pub(super) struct IntentRecord {
    pub(super) index: EntryIndex,
    pub(super) verdict: v1::Verdict,
    /// The entry of the call's first report; 0 if this was the first.
    pub(super) same_call_as: u64,
    /// The position of the call's first report in its session, if its decision states that.
    pub(super) call_position: Option<u64>,
    pub(super) action: v1::ActionIntent,
    /// The purpose that applied.
    pub(super) purpose: String,
    /// Whether the ledger denied or held the call before it ran.
    pub(super) was_blocked: bool,
    /// Whether it was left to the agent to ask its user. Such a call is not blocked.
    pub(super) awaited_confirmation: bool,
    /// Whether its outcome may add to the agent's baseline.
    pub(super) teaches_baseline: bool,
    /// The state of the call, if its first report was not allowed.
    pub(super) blocked_call: Option<BlockedCallRow>,
}

impl IntentRecord {
    /// Returns the intent that an outcome resolves: the call's first report.
    pub(super) fn resolves(&self) -> EntryIndex {
        if self.same_call_as == 0 {
            self.index
        } else {
            EntryIndex(self.same_call_as)
        }
    }
}

/// Reads the intent that an outcome names. `None` if the event is not an outcome, or its session
/// has no such intent.
pub(super) fn find_for_outcome(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    tenant: &str,
    scope: &[u8],
) -> Result<Option<IntentRecord>, StoreFault> {
    let Some(Body::ActionOutcome(outcome)) = &event.body else {
        return Ok(None);
    };

    let attempt = match &event.request {
        Some(request) => {
            let key = row_key(&event.tenant_id, event.vantage(), &request.key);
            RequestRow::find(writes, &key, ledger.log.now())?
        }
        None => None,
    };
    let intent_id = attempt
        .as_ref()
        .filter(|row| row.adopts(outcome, event.observed_unix_ns))
        .and_then(|row| row.event_ids.first())
        .unwrap_or(&outcome.intent_event_id);

    let Some(index) = find(ledger, writes, tenant, scope, intent_id)? else {
        return Ok(None);
    };
    let intent = match ledger.intents.take(index) {
        None => read(ledger, writes, index)?,
        cached => cached,
    };
    let Some(intent) = intent else {
        return Ok(None);
    };

    // Telemetry may repeat a call that was blocked when its agent asked.
    let same_call_as = intent.decision.same_call_as;
    let was_blocked = match (intent.is_blocked(), intent.is_unasked) {
        (true, true) if same_call_as != 0 => {
            // Only some nodes may have swept a first report that is no longer remembered.
            let is_gone = Feature::Relations.is_in(ledger.log.version)
                && !is_remembered(ledger, writes, tenant, same_call_as)?;
            let first = read(ledger, writes, EntryIndex(same_call_as))?.filter(|_| !is_gone);
            first.is_some_and(|first| first.is_blocked() && !first.is_unasked)
        }
        (is_blocked, is_unasked) => is_blocked && !is_unasked,
    };

    // An allowed first report has no such row.
    let blocked_call = match same_call_as {
        0 if intent.decision.verdict() == v1::Verdict::Allow => None,
        0 => BlockedCallRow::find(writes, index, ledger.log.now())?,
        first => BlockedCallRow::find(writes, EntryIndex(first), ledger.log.now())?,
    };
    let is_allowed_since = intent.decision.verdict() != v1::Verdict::Deny
        && blocked_call
            .as_ref()
            .is_some_and(|call| call.is_allowed_since);

    Ok(Some(IntentRecord {
        blocked_call,
        index,
        verdict: intent.decision.verdict(),
        awaited_confirmation: intent.decision.awaits_confirmation(),
        teaches_baseline: teaches_baseline(ledger, &intent.decision),
        same_call_as,
        call_position: intent.call_position(),
        action: intent.action,
        purpose: Some(intent.decision.purpose_id)
            .filter(|id| !id.is_empty())
            .unwrap_or(intent.named_purpose),
        was_blocked: was_blocked && !is_allowed_since,
    }))
}

/// Returns whether an allowed event may enter its agent's baseline. One that enforced rules would
/// have stopped must not, and neither must one that only its own person allowed.
pub(super) fn teaches_baseline(ledger: &Ledger, decision: &v1::Decision) -> bool {
    let would_be_stopped = Feature::ObservedCallsTeachNothing.is_in(ledger.log.version)
        && ledger.rules.as_ref().is_some_and(|rules| {
            decision
                .findings
                .iter()
                .any(|finding| rules.would_have_stopped(finding))
        });
    !would_be_stopped && !decision.is_confirmed() && !decision.awaits_confirmation()
}

/// Reads the intent in an entry, and its decision.
pub(super) fn read(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    index: EntryIndex,
) -> Result<Option<StoredIntent>, StoreFault> {
    let Some(core) = ledger.log.core(writes, index)? else {
        return Ok(None);
    };
    let Some(v1::entry_core::Body::Event(recorded)) = &core.body else {
        return Err(damaged(index));
    };

    let event = recorded.decode_event().map_err(|_| damaged(index))?;
    StoredIntent::from_event(&event, &core.decision.unwrap_or_default())
        .map(Some)
        .ok_or_else(|| damaged(index))
}

/// Returns whether decisions may use an intent. Nodes sweep the resolved intents of earlier logs at
/// different times, so those must count as absent on all nodes.
pub(super) fn is_remembered(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    tenant: &str,
    index: u64,
) -> Result<bool, StoreFault> {
    Ok(index >= ledger.log.kept_from
        || BlockedCallRow::find(writes, EntryIndex(index), ledger.log.now())?.is_some()
        || writes.has(
            Table::Unresolved,
            &sets::unresolved(tenant, EntryIndex(index)),
        )?)
}

/// Finds the entry of an intent. If a session reuses an event id, the strictest verdict wins: a
/// later intent cannot legitimize a denied one.
fn find(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    tenant: &str,
    scope: &[u8],
    event_id: &[u8],
) -> Result<Option<EntryIndex>, StoreFault> {
    for granted in [IntentAllowed::No, IntentAllowed::Yes] {
        let key = sets::intent(scope, event_id, granted);
        let Some(stored) = writes.bytes(Table::Intents, &key)? else {
            continue;
        };

        let index = stored.try_into().map(u64::from_be_bytes);
        let index = index.map_err(|_| StoreFault::Damaged {
            table: Table::Intents,
            key: key.to_vec(),
        })?;
        if is_remembered(ledger, writes, tenant, index)? {
            return Ok(Some(EntryIndex(index)));
        }
    }

    Ok(None)
}
