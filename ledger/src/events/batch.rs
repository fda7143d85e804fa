//! Collector chains: each signed batch is applied exactly once and in sequence, despite retries,
//! replays and forks.

use std::borrow::Cow;
use std::sync::Arc;

use proofline_proto::{feature::Feature, v1};
use prost::bytes::Bytes;
use v1::entry_core::Body;

use crate::commands::containment;
use crate::commands::holds;
use crate::commands::owner::tenant_of_referent;
use crate::crypto::hash::Hash;
use crate::entry::{damaged, receipt_of};
use crate::events::decision;
use crate::events::facts;
use crate::events::loss_reports;
use crate::events::notices;
use crate::events::quota;
use crate::ids::{EntryIndex, Epoch, Sequence};
use crate::index::entry_kinds::Referent;
use crate::limits::OPENINGS_KEPT;
use crate::model::apply_error::ApplyError;
use crate::model::event::{EventRejection, ParsedEvent};
use crate::model::refusal::Refusal;
use crate::prepare::{PreparedBatch, PreparedEvent, PreparedOpenLane};
use crate::rules::RuleSet;
use crate::state::Ledger;
use crate::state::log::{EntryDraft, EventEntry, InSession};
use crate::state::session::{NextSession, SessionClaim, Slot};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{CollectorRow, LaneRow, OpeningRow, QuotaRow, StatementRow};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Applies a batch, or returns why it is refused. Idempotent: a retried batch gets its original
/// receipt.
pub(crate) fn apply<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    batch: &PreparedBatch,
) -> Result<v1::AppendResponse, ApplyError> {
    let row = collector(writes, &batch.statement.collector_id)?;
    let Some(collector) = CollectorRegistration::of(row.as_deref()) else {
        return Err(Refusal::UnknownCollector(batch.statement.collector_id.clone()).into());
    };
    let lane_key = key::lane(&batch.statement.collector_id, batch.lane);
    let lane: LaneRow = writes.read(Table::Lanes, &lane_key)?.unwrap_or_default();
    if let Err(misplaced) = check_place(&lane, batch) {
        // Only a position other than the next one can already be occupied.
        return match held_position(writes, batch)? {
            Some(held) => repeated(ledger, writes, batch, &held),
            None => Err(check_key(&collector, &batch.statement.public_key)
                .err()
                .unwrap_or(misplaced)
                .into()),
        };
    }
    check_key(&collector, &batch.statement.public_key)?;
    let hour = quota::reserve(ledger, writes, collector.registration, batch.events.len())?;
    let mut room = std::mem::take(&mut ledger.scratch.events);
    let contents = room.read(&batch.events, ledger.log.version);
    let quota = hour.admit(ledger, writes, contents)?;
    let receipt = BatchApplier {
        batch,
        collector,
        quota,
        lane,
        lane_key,
    }
    .take(ledger, writes, contents)?;
    room.trim();
    ledger.scratch.events = room;
    Ok(receipt)
}

struct CollectorRegistration<'a> {
    registration: &'a v1::RegisterCollector,
    revoked_at: Option<u64>,
}

impl<'a> CollectorRegistration<'a> {
    fn of(row: Option<&'a CollectorRow>) -> Option<Self> {
        Some(Self {
            registration: row?.registration.as_ref()?,
            revoked_at: row?.revoked_at,
        })
    }
}

fn collector<S: Store>(
    writes: &WriteSet<'_, S>,
    id: &str,
) -> Result<Option<Arc<CollectorRow>>, StoreFault> {
    writes.shared(writes.find(Table::Collectors, &key::text(id))?)
}

fn held_position<S: Store>(
    writes: &WriteSet<'_, S>,
    batch: &PreparedBatch,
) -> Result<Option<StatementRow>, StoreFault> {
    writes.read(Table::Statements, &statement_key(batch))
}

fn statement_key(batch: &PreparedBatch) -> RowKey {
    key::statement(
        &batch.statement.collector_id,
        batch.lane,
        batch.epoch,
        batch.sequence,
    )
}

fn check_key(collector: &CollectorRegistration<'_>, public_key: &[u8]) -> Result<(), Refusal> {
    let name = &collector.registration.collector_id;
    match collector.revoked_at {
        Some(at) => Err(Refusal::CollectorRevoked {
            collector: name.clone(),
            at: EntryIndex(at),
        }),
        None if collector.registration.public_key != public_key => {
            Err(Refusal::KeyNotRegistered(name.clone()))
        }
        None => Ok(()),
    }
}

fn check_place(lane: &LaneRow, batch: &PreparedBatch) -> Result<(), Refusal> {
    let (epoch, current) = (batch.epoch, Epoch(lane.epoch));
    if epoch > current || epoch == Epoch(0) {
        return Err(Refusal::LaneNotOpen { epoch, current });
    }
    if epoch < current {
        return Err(Refusal::EpochFenced { epoch, current });
    }
    if lane.closed {
        return Err(Refusal::EpochClosed(current));
    }
    let previous = last_digest(lane);
    let expected = Sequence(lane.sequence.saturating_add(1));
    if batch.sequence != expected {
        return Err(Refusal::WrongSequence {
            sequence: batch.sequence,
            expected,
            previous,
        });
    }
    if batch.previous != previous {
        return Err(Refusal::WrongPrevious {
            actual: batch.previous,
            expected: previous,
        });
    }
    Ok(())
}

fn last_digest(lane: &LaneRow) -> Hash {
    lane.last
        .as_ref()
        .and_then(|last| Hash::from_slice(&last.digest))
        .unwrap_or(Hash::ZERO)
}

/// The next event to record, with its exact bytes and its existing session.
#[derive(Clone, Copy)]
struct AdmittedEvent<'a> {
    event: &'a v1::Event,
    exact: &'a Bytes,
    session: Option<Slot>,
}

/// Applies the next batch of a lane.
struct BatchApplier<'a> {
    batch: &'a PreparedBatch,
    collector: CollectorRegistration<'a>,
    quota: QuotaRow,
    lane: LaneRow,
    lane_key: RowKey,
}

impl BatchApplier<'_> {
    fn take<S: Store>(
        mut self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        contents: &[ParsedEvent],
    ) -> Result<v1::AppendResponse, StoreFault> {
        let first_index = ledger.log.next();
        let mut events = Vec::with_capacity(self.batch.events.len());
        let last = self.batch.events.len().saturating_sub(1);
        for (offset, (prepared, content)) in self.batch.events.iter().zip(contents).enumerate() {
            let judged = self.judge(ledger, writes, prepared, content)?;
            // A rejected event commits to no payloads, and its entry does not show their sizes.
            self.quota.payload_bytes +=
                judged.map_or(0, |admitted| quota::payload_bytes(admitted.event));
            // Batch-level rows belong to the batch's last entry, so that they can be re-derived
            // from entries alone.
            if offset == last {
                self.close_batch(writes, first_index);
            }
            events.push(match judged {
                Ok(admitted) => self.append(ledger, writes, offset, admitted)?,
                Err(rejected) => {
                    self.reject(ledger, writes, offset, (prepared, content), rejected)?
                }
            });
            ledger.complete_many(writes);
        }
        if self.batch.events.is_empty() {
            self.lane.closed = true;
            self.close_batch(writes, first_index);
            let body = Body::LaneClosed(v1::LaneClosed {
                at: Some(self.place(0)),
            });
            ledger.log.append(writes, EntryDraft::of(body));
        }
        Ok(v1::AppendResponse {
            epoch: self.batch.epoch.0,
            sequence: self.batch.sequence.0,
            first_index: first_index.0,
            events,
        })
    }

    /// Decides whether an event is recorded or rejected, and opens its session.
    fn judge<'e, S: Store>(
        &mut self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        prepared: &'e PreparedEvent,
        content: &'e ParsedEvent,
    ) -> Result<Result<AdmittedEvent<'e>, EventRejection>, StoreFault> {
        let (event, exact) = match (content, &prepared.exact) {
            (Ok(event), Ok(exact)) => (event, exact),
            (Err(reason), _) | (_, Err(reason)) => return Ok(Err(*reason)),
        };
        if let Err(reason) = check_scope(self.collector.registration, event) {
            return Ok(Err(reason.into()));
        }
        if let Some(report) = loss_reports::of(event)
            && !loss_reports::is_possible(ledger, writes, report)?
        {
            return Ok(Err(EventRejection::impossible_loss()));
        }
        let Some(claim) = SessionClaim::of(event) else {
            return Ok(Ok(AdmittedEvent {
                event,
                exact,
                session: None,
            }));
        };
        if claim.agent.is_empty() && !self.may_write_for_agent_of(ledger, writes, claim)? {
            return Ok(Err(v1::RejectionReason::AgentOutOfScope.into()));
        }
        let before = ledger.log.next_session;
        let mut next = NextSession {
            first_index: ledger.log.next(),
            ordinal: &mut ledger.log.next_session,
        };
        let entered = ledger
            .sessions
            .enter(writes, claim, &mut next)?
            .map(|slot| AdmittedEvent {
                event,
                exact,
                session: Some(slot),
            });
        self.quota.sessions += ledger.log.next_session - before;
        Ok(entered.map_err(EventRejection::from))
    }

    /// Returns whether an event without an agent may join its session, judged by the session's
    /// agent. A session without an agent, including a new one, is open only to a collector scoped
    /// to all agents.
    fn may_write_for_agent_of<S: Store>(
        &self,
        ledger: &mut Ledger,
        writes: &WriteSet<'_, S>,
        claim: SessionClaim<'_>,
    ) -> Result<bool, StoreFault> {
        let session = ledger
            .sessions
            .find(writes, &key::scoped(claim.tenant, claim.id))?;
        let agent = session.map_or("", |session| session.agent());
        Ok(is_agent_in_scope(self.collector.registration, agent))
    }

    fn append<S: Store>(
        &self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        offset: usize,
        admitted: AdmittedEvent<'_>,
    ) -> Result<v1::EventReceipt, StoreFault> {
        let AdmittedEvent {
            event,
            exact,
            session,
        } = admitted;
        let agent = agent_of(ledger, admitted);
        let mut cover = containment::Coverage::default();
        if !event.history {
            cover = containment::cover(ledger, writes, event, &agent)?;
            containment::note(ledger, writes, event, &agent, &cover)?;
        }
        if let Some(v1::event::Body::SubAgentSpawned(spawned)) = &event.body
            && is_agent_in_scope(self.collector.registration, &spawned.child_agent_id)
        {
            containment::note_spawn(writes, event, spawned)?;
        }
        holds::note(writes, event, &agent, ledger.log.version)?;
        let observed = facts::observe(ledger, writes, event, &agent, session)?;
        let decision = decision::decide(ledger, writes, event, &agent, &cover, &observed)?;
        if let Some(kept) = &mut ledger.observed {
            kept.push((ledger.log.next(), (*observed.facts).clone()));
        }
        match loss_reports::of(event) {
            Some(report) => loss_reports::record(
                ledger,
                writes,
                event,
                (&self.batch.statement.collector_id, report.log),
            )?,
            None => notices::enqueue(ledger, writes, event, &agent, &decision)?,
        }
        decision::note_agent(ledger, writes, observed.agent_row);
        let contained = if cover.is_empty() {
            facts::DeniedByContainment::No
        } else {
            facts::DeniedByContainment::Yes
        };
        let facts = observed.settle(ledger, writes, &decision, contained)?;
        containment::note_covered(writes, &cover, ledger.log.next());
        let grown = session.and_then(|slot| ledger.sessions.grow_at(slot));
        let session = SessionClaim::of(event)
            .zip(grown)
            .map(|(claim, session)| InSession {
                tenant: claim.tenant,
                id: claim.id,
                session,
            });
        let session_position = session.as_ref().map_or(0, |of| of.session.size());
        let (statement, rule_set) = (
            &self.batch.statement,
            ledger.rules.as_ref().map(RuleSet::digest),
        );
        let recorded = EventEntry {
            event,
            exact,
            statement,
            offset: batch_offset(offset),
            decision: &decision,
            facts: &facts,
            rule_set,
        };
        ledger.log.append_event(writes, &recorded, session);
        ledger.scratch.facts = Some(facts);
        let v1::Decision {
            verdict,
            findings,
            action_digest,
            ..
        } = decision;
        Ok(v1::EventReceipt {
            verdict,
            session_position,
            rejection: 0,
            findings,
            action_digest,
            field: String::new(),
        })
    }

    /// Records an event's rejection and the reason. From apply version 2 on, the entry names the
    /// invalid field or the sealed session. A seal does not stop an agent, so this shows what it
    /// did afterwards.
    fn reject<S: Store>(
        &self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        offset: usize,
        (prepared, content): (&PreparedEvent, &ParsedEvent),
        EventRejection { reason, field }: EventRejection,
    ) -> Result<v1::EventReceipt, StoreFault> {
        let says_more = Feature::RejectionDetails.is_in(ledger.log.version);
        let mut body = v1::Rejection {
            at: Some(self.place(offset)),
            event_leaf: prepared.leaf.0.to_vec(),
            event_bytes: prepared.bytes,
            reason: reason.into(),
            field: if says_more {
                field.to_owned()
            } else {
                String::new()
            },
            ..Default::default()
        };
        if says_more && reason == v1::RejectionReason::SessionSealed {
            let session = content
                .as_ref()
                .map_or(prepared.sealed_session.as_str(), session_id);
            // Entries of earlier builds name none.
            if !session.is_empty() {
                let tenant = &self.collector.registration.tenant_id;
                containment::note_rejected(ledger, writes, tenant, session)?;
                (body.tenant_id, body.session_id) = (tenant.clone(), session.to_owned());
            }
        }
        if Feature::EntryKinds.is_in(ledger.log.version) {
            body.tenant_id
                .clone_from(&self.collector.registration.tenant_id);
        }
        let receipt = v1::EventReceipt {
            rejection: reason.into(),
            field: body.field.clone(),
            ..Default::default()
        };
        ledger
            .log
            .append(writes, EntryDraft::of(Body::Rejection(body)));
        Ok(receipt)
    }

    fn place(&self, offset: usize) -> v1::BatchPosition {
        let of = &self.batch.statement;
        v1::BatchPosition {
            collector_id: of.collector_id.clone(),
            lane: of.lane,
            epoch: of.epoch,
            sequence: of.sequence,
            offset: batch_offset(offset),
            count: of.event_count,
        }
    }

    fn close_batch<S: Store>(&mut self, writes: &mut WriteSet<'_, S>, first_index: EntryIndex) {
        let batch = self.batch;
        let digest = batch.digest.0.to_vec();
        self.lane.sequence = batch.sequence.0;
        self.lane.last = Some(v1::LaneHead {
            epoch: batch.epoch.0,
            sequence: batch.sequence.0,
            digest: digest.clone(),
        });
        writes.put(Table::Lanes, &self.lane_key, &self.lane);
        writes.put(
            Table::Quotas,
            key::text(&batch.statement.collector_id),
            &self.quota,
        );
        let row = StatementRow {
            statement: Some(batch.statement.clone()),
            digest,
            first_index: first_index.0,
        };
        let key = statement_key(batch);
        // Not digested: the signature is evidence outside the log, and the rest is derived from the
        // entries.
        writes.put(Table::Statements, key, &row);
    }
}

fn batch_offset(offset: usize) -> u32 {
    u32::try_from(offset).unwrap_or(u32::MAX)
}

fn check_scope(
    registration: &v1::RegisterCollector,
    event: &v1::Event,
) -> Result<(), v1::RejectionReason> {
    if event.tenant_id != registration.tenant_id {
        return Err(v1::RejectionReason::TenantOutOfScope);
    }
    if !registration.vantages.contains(&event.vantage) {
        return Err(v1::RejectionReason::VantageOutOfScope);
    }
    if event.history && registration.no_history {
        return Err(v1::RejectionReason::HistoryOutOfScope);
    }
    let agent = named_agent(event);
    if agent.is_empty() || is_agent_in_scope(registration, agent) {
        Ok(())
    } else {
        Err(v1::RejectionReason::AgentOutOfScope)
    }
}

/// Returns the agent that an event is evaluated for: the event's (which matches the session's), or
/// else the session's.
fn agent_of<'a>(ledger: &Ledger, admitted: AdmittedEvent<'a>) -> Cow<'a, str> {
    let named = named_agent(admitted.event);
    let session = admitted
        .session
        .filter(|_| named.is_empty())
        .and_then(|slot| ledger.sessions.at(slot));
    session.map_or(Cow::Borrowed(named), |session| {
        Cow::Owned(session.agent().to_owned())
    })
}

fn named_agent(event: &v1::Event) -> &str {
    event
        .attribution
        .as_ref()
        .and_then(|it| it.agent.as_ref())
        .map_or("", |agent| &agent.agent_id)
}

fn session_id(event: &v1::Event) -> &str {
    event
        .session
        .as_ref()
        .map_or("", |session| &session.session_id)
}

fn is_agent_in_scope(registration: &v1::RegisterCollector, agent: &str) -> bool {
    registration
        .agents
        .iter()
        .any(|allowed| allowed == "*" || allowed == agent)
}

/// Handles a batch at an occupied position: a retry gets the original receipt, and a different
/// batch is recorded as an equivocation.
fn repeated<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    batch: &PreparedBatch,
    held: &StatementRow,
) -> Result<v1::AppendResponse, ApplyError> {
    let held_key = held
        .statement
        .as_ref()
        .map(|statement| &statement.public_key);
    if held_key != Some(&batch.statement.public_key) {
        return Err(Refusal::KeyNotRegistered(batch.statement.collector_id.clone()).into());
    }
    if held.digest == batch.digest.0 {
        return Ok(first_receipt(
            ledger,
            writes,
            batch,
            EntryIndex(held.first_index),
        )?);
    }
    let recorded = record_equivocation(ledger, writes, batch, held)?;
    Err(Refusal::Equivocation {
        epoch: batch.epoch,
        sequence: batch.sequence,
        recorded,
    }
    .into())
}

fn record_equivocation<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    batch: &PreparedBatch,
    held: &StatementRow,
) -> Result<EntryIndex, StoreFault> {
    let key = key::lane_epoch(&batch.statement.collector_id, batch.lane, batch.epoch);
    if let Some(recorded) = writes.bytes(Table::Equivocations, &key)? {
        let index = recorded.as_slice().try_into().map(u64::from_be_bytes);
        return index.map(EntryIndex).map_err(|_| StoreFault::Damaged {
            table: Table::Equivocations,
            key: key.to_vec(),
        });
    }
    let index = ledger.log.next();
    writes.put_bytes(Table::Equivocations, key, index.0.to_be_bytes());
    let body = v1::Equivocation {
        second: Some(batch.statement.clone()),
        first_digest: held.digest.clone(),
    };
    let tenant_id = if Feature::EntryKinds.is_in(ledger.log.version) {
        tenant_of_referent(writes, Referent::Collector(&batch.statement.collector_id))?
    } else {
        None
    };
    Ok(ledger.log.append(
        writes,
        EntryDraft {
            tenant_id,
            ..EntryDraft::of(Body::Equivocation(body))
        },
    ))
}

/// Re-derives a receipt from the batch's entries.
fn first_receipt<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    batch: &PreparedBatch,
    first: EntryIndex,
) -> Result<v1::AppendResponse, StoreFault> {
    let mut events = Vec::with_capacity(batch.events.len());
    for index in (first.0..)
        .take(batch.statement.event_count as usize)
        .map(EntryIndex)
    {
        let receipt = ledger.log.core(writes, index)?.and_then(receipt_of);
        events.push(receipt.ok_or_else(|| damaged(index))?);
    }
    Ok(v1::AppendResponse {
        epoch: batch.epoch.0,
        sequence: batch.sequence.0,
        first_index: first.0,
        events,
    })
}

/// Opens a lane: assigns the next epoch, which fences the previous one. Idempotent: a nonce among
/// the lane's most recent gets its original response.
pub(crate) fn open_lane<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    open: &PreparedOpenLane,
) -> Result<v1::OpenLaneResponse, ApplyError> {
    let row = collector(writes, open.collector())?;
    let Some(collector) = CollectorRegistration::of(row.as_deref()) else {
        return Err(Refusal::UnknownCollector(open.collector().to_owned()).into());
    };
    check_key(&collector, &open.request.public_key)?;
    let lane_key = key::lane(open.collector(), open.lane);
    let lane: LaneRow = writes.read(Table::Lanes, &lane_key)?.unwrap_or_default();
    if let Some(answer) = original_response(writes, open, Epoch(lane.epoch))? {
        return Ok(answer);
    }
    let quota = quota::reserve_opening(ledger, writes, collector.registration)?;
    let last = lane.last.clone().unwrap_or_else(|| v1::LaneHead {
        digest: Hash::ZERO.0.to_vec(),
        ..Default::default()
    });
    let answer = v1::OpenLaneResponse {
        epoch: lane.epoch + 1,
        last: Some(last),
    };
    writes.put(
        Table::Lanes,
        lane_key,
        &LaneRow {
            epoch: answer.epoch,
            sequence: 0,
            closed: false,
            last: lane.last,
        },
    );
    writes.put(Table::Quotas, key::text(open.collector()), &quota);
    remember_opening(writes, open, &answer);
    let body = v1::LaneOpened {
        request: Some(open.request.clone()),
        epoch: answer.epoch,
    };
    ledger
        .log
        .append(writes, EntryDraft::of(Body::LaneOpened(body)));
    Ok(answer)
}

/// Looks up the nonce among the lane's most recent openings.
fn original_response<S: Store>(
    writes: &WriteSet<'_, S>,
    open: &PreparedOpenLane,
    current: Epoch,
) -> Result<Option<v1::OpenLaneResponse>, StoreFault> {
    for epoch in (current.0.saturating_sub(OPENINGS_KEPT - 1)..=current.0).rev() {
        let key = key::lane_epoch(open.collector(), open.lane, Epoch(epoch));
        let row: Option<OpeningRow> = writes.read(Table::LaneNonces, &key)?;
        if let Some(row) = row.filter(|row| row.nonce == open.request.nonce) {
            return Ok(row.answer);
        }
    }
    Ok(None)
}

/// Stores the response with its nonce, evicting the oldest.
fn remember_opening<S: Store>(
    writes: &mut WriteSet<'_, S>,
    open: &PreparedOpenLane,
    answer: &v1::OpenLaneResponse,
) {
    let key = |epoch| key::lane_epoch(open.collector(), open.lane, Epoch(epoch));
    let row = OpeningRow {
        nonce: open.request.nonce.clone(),
        answer: Some(answer.clone()),
    };
    writes.put(Table::LaneNonces, key(answer.epoch), &row);
    if let Some(old @ 1..) = answer.epoch.checked_sub(OPENINGS_KEPT) {
        writes.remove(Table::LaneNonces, key(old));
    }
}
