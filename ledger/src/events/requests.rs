//! Recognizes a caller's request through any relay: docs/reference/formats.md, section 6.9.
//!
//! The rule: one request is one call, however often and wherever it is sent. Its row has the verdict of
//! its latest attempt and the state of its call, which decide what a further intent is:
//!
//! | the request | a further intent under its id |
//! |---|---|
//! | is allowed, and its call is open | is recorded as a repeat, because that renews a permission |
//! | is held, and has no answer yet | is rejected as a duplicate |
//! | has had its approval answered, needed a step-up, or reached no caller | is a new attempt |
//! | is denied, or its call has ended | is rejected as a duplicate, unless its kind lets ids be reused |
//!
//! An outcome is recorded exactly if it says more than the call's earlier ones, because its relay may
//! have acknowledged it without knowing those.
//!
//! For example, relay A dies after the ledger has allowed a call, and the agent retries through relay B.
//! That is a repeat, so the call counts once. B reports its success. When A returns and reports UNKNOWN,
//! that says less, and is rejected.

use proofline_proto::{
    feature::Feature,
    relayed::state_after,
    units::SECOND_NS,
    v1::{self, CallState, RequestKind, Verdict, event::Body},
};

use crate::commands::approvals;
use crate::ids::EntryIndex;
use crate::model::event::EventRejection;
use crate::model::outcome::shows_run;
use crate::state::blocked_calls::{self, BlockedCallRow};
use crate::state::log::Log;
use crate::state::requests::{RequestRow, row_key};
use crate::storage::key::RowKey;
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The reports of a call whose outcomes are recognized. The first is always among them.
const REPORTS_MAX: usize = 16;

/// How an event relates to the earlier ones of its request.
pub(super) enum RequestMatch {
    /// It has no request, or ends an attempt that a later one has replaced.
    Unrelated,
    First,
    /// It retries a call whose earlier intents, these, were held.
    AfterHold(Vec<Vec<u8>>),
    /// It asks again for this running call.
    Repeat(RequestRow),
    Outcome(RequestRow),
    Rejected(EventRejection),
}

/// Changes nothing, because a rejection is replayed without its event.
pub(super) fn find(
    log: &Log,
    writes: &WriteSet<'_>,
    event: &v1::Event,
) -> Result<RequestMatch, StoreFault> {
    let Some(request) = &event.request else {
        return Ok(RequestMatch::Unrelated);
    };
    let row = RequestRow::find(writes, &key_of(event, request), log.now())?;
    let is_event = request.kind() == RequestKind::Event;
    if let Some(Body::ActionOutcome(outcome)) = &event.body
        && !is_event
    {
        let row = row.filter(|row| {
            row.event_ids.contains(&outcome.intent_event_id)
                || row.adopts(outcome, event.observed_unix_ns)
        });
        return Ok(row.map_or(RequestMatch::Unrelated, |row| {
            match_outcome(log, row, outcome)
        }));
    }

    // A queue may deliver an old event after a newer one. A held call keeps its first time.
    let is_recent = |row: &RequestRow| {
        let (new, old) = (request.received_unix_ns, row.received_unix_ns);
        (if is_event {
            new.abs_diff(old)
        } else {
            new.saturating_sub(old)
        }) / SECOND_NS
            <= request.kept_s
    };
    let Some(row) = row.filter(is_recent) else {
        return Ok(RequestMatch::First);
    };
    let id_may_be_reused = match request.kind() {
        RequestKind::FailOpenCall => true,
        RequestKind::ReusableCall => row.state() != CallState::Open,
        _ => row.state() == CallState::Undelivered || row.verdict() == Verdict::StepUp,
    };
    let is_same = row.fingerprint == fingerprint(event, request);
    if id_may_be_reused {
        return Ok(if is_same {
            next_attempt(row)
        } else {
            RequestMatch::First
        });
    }
    if !is_same {
        return Ok(RequestMatch::Rejected(v1::RejectionReason::IdReused.into()));
    }

    let is_answered = !row.approval_digest.is_empty()
        && !approvals::is_pending(log, writes, event, &row.approval_digest)?;
    Ok(match (row.verdict(), row.state()) {
        (Verdict::Allow, CallState::Open) => RequestMatch::Repeat(row),
        (Verdict::StepUp, _) => next_attempt(row),
        _ if is_answered => next_attempt(row),
        _ => RequestMatch::Rejected(EventRejection::duplicate(EntryIndex(row.index))),
    })
}

fn next_attempt(row: RequestRow) -> RequestMatch {
    let mut held = match (row.verdict(), row.state()) {
        (Verdict::RequireApproval | Verdict::StepUp, CallState::Open) => {
            [row.held_ids, row.event_ids].concat()
        }
        (_, CallState::Undelivered) if !row.held_ids.is_empty() => row.held_ids,
        _ => return RequestMatch::First,
    };

    held.drain(..held.len().saturating_sub(REPORTS_MAX));
    RequestMatch::AfterHold(held)
}

fn match_outcome(log: &Log, row: RequestRow, outcome: &v1::ActionOutcome) -> RequestMatch {
    let state = state_after(outcome);
    let is_reported = !outcome.report_digest.is_empty();
    let is_higher = (state, is_reported) > (row.state(), !row.report_digest.is_empty());
    let is_first_run = is_reported && shows_run(outcome) && !row.has_run;
    let is_greater = Feature::WholeCallCounters.is_in(log.version)
        && shows_run(outcome)
        && (outcome.records > row.records || outcome.amount_minor > row.amount_minor);

    // Another report's verdict may have reached the caller.
    let may_be_delivered = state == CallState::Undelivered && row.event_ids.len() > 1;
    if (is_higher || is_first_run || is_greater) && !may_be_delivered {
        return RequestMatch::Outcome(row);
    }

    let adds_nothing = !is_reported || outcome.report_digest == row.report_digest;
    RequestMatch::Rejected(if adds_nothing {
        EventRejection::duplicate(EntryIndex(row.outcome_index.max(row.index)))
    } else {
        v1::RejectionReason::IdReused.into()
    })
}

impl RequestMatch {
    /// Updates the request's row, as part of the next entry and before its call is resolved.
    pub(super) fn record(
        self,
        log: &Log,
        writes: &mut WriteSet<'_>,
        event: &v1::Event,
        decision: &v1::Decision,
    ) -> Result<(), StoreFault> {
        let Some(request) = &event.request else {
            return Ok(());
        };
        let row = match (self, &event.body) {
            (Self::First, _) => first_row(log.next(), event, request, decision),
            (Self::AfterHold(held_ids), _) => RequestRow {
                held_ids,
                retried_unix_ns: log.now().0,
                ..first_row(log.next(), event, request, decision)
            },
            // It claims other arguments or more money, and was judged as a call of its own.
            (Self::Repeat(_), _) if decision.same_call_as == 0 => {
                first_row(log.next(), event, request, decision)
            }
            (Self::Repeat(mut row), _) if decision.verdict() == Verdict::Allow => {
                if row.event_ids.len() >= REPORTS_MAX {
                    row.event_ids.remove(1);
                }
                row.event_ids.push(event.event_id.clone());
                row
            }
            (Self::Outcome(mut row), Some(Body::ActionOutcome(outcome))) => {
                let state = state_after(outcome).max(row.state());
                record_end(log, writes, &event.tenant_id, &row, state)?;
                row.set_state(state);
                row.has_run |= shows_run(outcome);
                if Feature::WholeCallCounters.is_in(log.version) {
                    row.records = row.records.max(outcome.records);
                    row.amount_minor = row.amount_minor.max(outcome.amount_minor);
                }
                row.outcome_index = log.next().0;
                row.report_digest.clone_from(&outcome.report_digest);
                row.received_unix_ns = row.received_unix_ns.max(event.observed_unix_ns);
                row
            }
            _ => return Ok(()),
        };

        // Only a first report is listed as unresolved, which keeps it beyond its log's end.
        if row.state() == CallState::Open
            && decision.verdict() == Verdict::Allow
            && decision.same_call_as != 0
        {
            blocked_calls::remember(writes, log.next(), log.now(), Vec::new())?;
        }
        row.write(writes, &key_of(event, request), log.now())
    }
}

fn first_row(
    index: EntryIndex,
    event: &v1::Event,
    request: &v1::CallerRequest,
    decision: &v1::Decision,
) -> RequestRow {
    let row = RequestRow {
        fingerprint: fingerprint(event, request),
        received_unix_ns: request.received_unix_ns,
        index: index.0,
        ..RequestRow::default()
    };
    if request.kind() == RequestKind::Event {
        return row;
    }

    RequestRow {
        received_unix_ns: request.received_unix_ns.max(event.observed_unix_ns),
        event_ids: vec![event.event_id.clone()],
        verdict: decision.verdict,
        approval_digest: decision.action_digest.clone(),
        state: CallState::Open.into(),
        call_index: if decision.same_call_as == 0 {
            index.0
        } else {
            decision.same_call_as
        },
        ..row
    }
}

/// A call whose end is unknown is remembered like a blocked one, so that its late outcome counts once.
fn record_end(
    log: &Log,
    writes: &mut WriteSet<'_>,
    tenant: &str,
    row: &RequestRow,
    state: CallState,
) -> Result<(), StoreFault> {
    let call = EntryIndex(row.call_index);
    if state < CallState::Ended {
        if writes.has(Table::Unresolved, &sets::unresolved(tenant, call))? {
            blocked_calls::remember(writes, call, log.now(), Vec::new())?;
        }
    } else if row.state() == CallState::Unknown
        && row.verdict() == Verdict::Allow
        && let Some(mut remembered) = BlockedCallRow::find(writes, call, log.now())?
    {
        remembered.has_run = true;
        remembered.write(writes, call);
    }
    Ok(())
}

fn key_of(event: &v1::Event, request: &v1::CallerRequest) -> RowKey {
    row_key(&event.tenant_id, event.vantage(), &request.key)
}

/// Adds what the ledger can compare itself, so that no repeat takes a permission into another session.
fn fingerprint(event: &v1::Event, request: &v1::CallerRequest) -> Vec<u8> {
    let session = event.session.as_ref().map_or("", |it| &it.session_id);
    let mut digest = vec![0; 16];
    blake3::Hasher::new()
        .update(&request.fingerprint)
        .update(&[u8::from(request.kind() == RequestKind::Event)])
        .update(session.as_bytes())
        .finalize_xof()
        .fill(&mut digest);
    digest
}
