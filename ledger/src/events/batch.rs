//! Collector chains: each signed batch is applied exactly once and in sequence, despite retries,
//! replays and forks.
//!
//! [`apply`] either refuses a batch whole or takes its position in the lane. Then each of its
//! events becomes an entry: a rejection if it is invalid or not permitted, and otherwise a record
//! with its decision. [`steps`] has the steps of a decision.

pub(crate) mod collector;
mod occupied;
mod openings;
mod steps;
mod tool_maps;

use crate::state::Tx;

use proofline_proto::{feature::Feature, v1};
use v1::entry_core::Body;

use collector::{CollectorRegistration, check_key, check_scope, is_agent_in_scope, read_collector};
use occupied::{first_receipt, record_equivocation};
use openings::{original_response, remember_opening};
use steps::{AdmittedEvent, EventContext};
use tool_maps::MapReading;

use super::requests::{self, RequestMatch};
use crate::commands::containment;
use crate::commands::pseudonym_keys;
use crate::crypto::hash::Hash;
use crate::events::collector_memory;
use crate::events::duplicates;
use crate::events::loss_reports;
use crate::events::quota;
use crate::ids::{EntryIndex, Epoch, Sequence};
use crate::model::apply_error::ApplyError;
use crate::model::event::{EventRejection, ParsedEvent, is_request};
use crate::model::refusal::Refusal;
use crate::prepare::{PreparedBatch, PreparedEvent, PreparedOpenLane};
use crate::state::Ledger;
use crate::state::log::EntryDraft;
use crate::state::session::{NextSession, SessionClaim};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{LaneRow, QuotaRow, StatementRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Applies a batch, or returns why it is refused. Idempotent: a retried batch gets its original
/// receipt.
pub(crate) fn apply(
    tx: &mut Tx<'_, '_>,
    batch: &PreparedBatch,
) -> Result<v1::AppendResponse, ApplyError> {
    let row = read_collector(tx.writes, &batch.statement.collector_id)?;
    let Some(collector) = CollectorRegistration::from_row(row.as_deref()) else {
        return Err(Refusal::UnknownCollector(batch.statement.collector_id.clone()).into());
    };

    // The position is checked before the key, so a retry gets its receipt even after the collector
    // was revoked.
    let lane_key = key::lane(&batch.statement.collector_id, batch.lane);
    let lane: LaneRow = tx.writes.read(Table::Lanes, &lane_key)?.unwrap_or_default();
    if let Err(misplaced) = check_position(&lane, batch) {
        // Only a position other than the next one can already be occupied.
        if let Some(held) = held_position(tx.writes, batch)? {
            return repeated(tx, batch, &held);
        }

        // The refusal describes the lane, so only the registered key gets it.
        check_key(&collector, &batch.statement.public_key)?;
        return Err(misplaced.into());
    }
    check_key(&collector, &batch.statement.public_key)?;

    // The number of events is checked first, so that a batch beyond that quota is not even decoded.
    let window = quota::reserve(
        tx.ledger,
        tx.writes,
        collector.registration,
        batch.events.len(),
    )?;
    let mut buffer = std::mem::take(&mut tx.ledger.scratch.events);
    let contents = buffer.read(&batch.events, tx.ledger.log.version);
    let quota = window.admit(tx.ledger, tx.writes, contents)?;

    let applier = BatchApplier {
        batch,
        collector,
        quota,
        lane,
        lane_key,
    };
    let receipt = applier.apply_events(tx, contents)?;

    buffer.trim();
    tx.ledger.scratch.events = buffer;
    Ok(receipt)
}

/// Returns the statement that already occupies a batch's position.
fn held_position(
    writes: &WriteSet<'_>,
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

/// Checks that a batch is the next one in its lane's current epoch, and chains to the last.
fn check_position(lane: &LaneRow, batch: &PreparedBatch) -> Result<(), Refusal> {
    let epoch = batch.epoch;
    let current = Epoch(lane.epoch);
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

/// Applies the next batch of a lane.
struct BatchApplier<'a> {
    batch: &'a PreparedBatch,
    collector: CollectorRegistration<'a>,
    quota: QuotaRow,
    lane: LaneRow,
    lane_key: RowKey,
}

impl BatchApplier<'_> {
    /// Appends one entry for each event. A batch without events closes the epoch.
    fn apply_events(
        mut self,
        tx: &mut Tx<'_, '_>,
        contents: &[ParsedEvent],
    ) -> Result<v1::AppendResponse, StoreFault> {
        let first_index = tx.ledger.log.next();
        let mut events = Vec::with_capacity(self.batch.events.len());
        let last = self.batch.events.len().saturating_sub(1);

        for (offset, (prepared, content)) in self.batch.events.iter().zip(contents).enumerate() {
            // One at a time, because a batch may inflate to far more than its size.
            let packed = content.as_ref().ok().filter(|event| event.is_packed());
            let unpacked = packed.map(crate::model::event::unpack);
            let content = unpacked.as_ref().unwrap_or(content);

            let admission = self.admit(tx, prepared, content)?;
            // A rejected event commits to no payloads, and its entry does not show their sizes.
            self.quota.payload_bytes +=
                admission.map_or(0, |admitted| quota::payload_bytes(admitted.event));

            // Batch-level rows belong to the batch's last entry, so that they can be re-derived
            // from entries alone.
            if offset == last {
                self.close_batch(tx.writes, first_index);
            }

            let receipt = match admission {
                Ok(admitted) => {
                    let context = EventContext::new(
                        tx.ledger,
                        &self.collector,
                        &self.batch.statement,
                        admitted,
                    );
                    context.apply(tx, batch_offset(offset))?
                }
                Err(rejected) => self.reject(tx, offset, prepared, content, rejected)?,
            };
            events.push(receipt);
            tx.ledger.complete_many(tx.writes);
        }

        if self.batch.events.is_empty() {
            self.lane.closed = true;
            self.close_batch(tx.writes, first_index);
            let body = Body::LaneClosed(v1::LaneClosed {
                at: Some(self.position(0)),
            });
            tx.ledger.log.append(tx.writes, EntryDraft::from_body(body));
        }

        Ok(v1::AppendResponse {
            epoch: self.batch.epoch.0,
            sequence: self.batch.sequence.0,
            first_index: first_index.0,
            events,
        })
    }

    /// Decides whether an event is recorded or rejected, and opens its session.
    fn admit<'e>(
        &mut self,
        tx: &mut Tx<'_, '_>,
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
        if let Some(report) = loss_reports::report_in(event)
            && !loss_reports::is_possible(tx.ledger, tx.writes, report)?
        {
            return Ok(Err(EventRejection::impossible_loss()));
        }

        // Before the session is entered: a repeat changes nothing, and is no event after a seal.
        let collector_id = &self.batch.statement.collector_id;
        if let Some(first) =
            duplicates::find(tx.writes, collector_id, event, tx.ledger.log.kept_from)?
        {
            return Ok(Err(EventRejection::duplicate(first)));
        }

        let request = requests::find(&tx.ledger.log, tx.writes, event)?;
        if let RequestMatch::Rejected(rejection) = request {
            return Ok(Err(rejection));
        }
        let reading = tool_maps::check(tx.ledger, &self.collector, event, &request);
        if reading == MapReading::Stale {
            return Ok(Err(v1::RejectionReason::StaleToolMaps.into()));
        }

        let admitted = AdmittedEvent {
            event,
            exact,
            session: None,
            reading,
            is_mismatch: false,
        };
        let Some(claim) = SessionClaim::from_event(event) else {
            return Ok(Ok(admitted));
        };
        if claim.agent.is_empty() && !self.may_write_for_agent_of(tx.ledger, tx.writes, claim)? {
            return Ok(Err(v1::RejectionReason::AgentOutOfScope.into()));
        }

        if collector_memory::is_stale(&mut tx.ledger.sessions, tx.writes, collector_id, event)? {
            return Ok(Err(v1::RejectionReason::StaleMemory.into()));
        }

        // Entering a new session takes the next ordinal, which is how the quota counts it.
        let ordinal_before = tx.ledger.log.next_session;
        let mut next = NextSession {
            first_index: tx.ledger.log.next(),
            ordinal: &mut tx.ledger.log.next_session,
        };
        let entered =
            tx.ledger
                .sessions
                .enter(tx.writes, claim, &mut next, tx.ledger.log.version)?;
        self.quota.sessions += tx.ledger.log.next_session - ordinal_before;

        // A sign-in asks to change its session.
        let is_kept = Feature::KeptReports.is_in(tx.ledger.log.version)
            && !is_request(event)
            && !matches!(event.body, Some(v1::event::Body::StepUpCleared(_)));
        Ok(match entered {
            Ok(slot) => Ok(AdmittedEvent {
                session: Some(slot),
                ..admitted
            }),
            Err(v1::RejectionReason::SessionMismatch) if is_kept => {
                let key = key::scoped(claim.tenant, claim.id);
                Ok(AdmittedEvent {
                    session: tx
                        .ledger
                        .sessions
                        .find(tx.writes, &key)?
                        .map(|it| it.slot()),
                    is_mismatch: true,
                    ..admitted
                })
            }
            Err(reason) => Err(reason.into()),
        })
    }

    /// Returns whether an event without an agent may join its session, judged by the session's
    /// agent. A session without an agent, including a new one, is open only to a collector scoped
    /// to all agents.
    fn may_write_for_agent_of(
        &self,
        ledger: &mut Ledger,
        writes: &WriteSet<'_>,
        claim: SessionClaim<'_>,
    ) -> Result<bool, StoreFault> {
        let session = ledger
            .sessions
            .find(writes, &key::scoped(claim.tenant, claim.id))?;
        let agent = session.map_or("", |session| session.agent());
        Ok(is_agent_in_scope(self.collector.registration, agent))
    }

    /// Records an event's rejection and the reason. From apply version 2 on, the entry names the
    /// invalid field or the sealed session. A seal does not stop an agent, so this shows what it
    /// did afterwards.
    fn reject(
        &self,
        tx: &mut Tx<'_, '_>,
        offset: usize,
        prepared: &PreparedEvent,
        content: &ParsedEvent,
        EventRejection {
            reason,
            field,
            duplicate_of,
        }: EventRejection,
    ) -> Result<v1::EventReceipt, StoreFault> {
        let has_details = Feature::RejectionDetails.is_in(tx.ledger.log.version);
        let mut body = v1::Rejection {
            at: Some(self.position(offset)),
            event_leaf: prepared.leaf.0.to_vec(),
            event_bytes: prepared.bytes,
            reason: reason.into(),
            field: if prepared.is_withheld() {
                prepared.private_field.clone()
            } else if has_details {
                field.to_owned()
            } else {
                String::new()
            },
            duplicate_of,
            ..Default::default()
        };

        // A replay has only what the entry names. Those of earlier builds name no session.
        let session = match content {
            Ok(event) => event.session.as_ref(),
            Err(_) => prepared.rejected_session.as_deref(),
        };
        if let Some(session) = session.filter(|it| !it.session_id.is_empty()) {
            self.name_session(tx, session, &mut body)?;
        }
        if Feature::EntryKinds.is_in(tx.ledger.log.version) {
            body.tenant_id
                .clone_from(&self.collector.registration.tenant_id);
        }

        let receipt = v1::EventReceipt {
            rejection: reason.into(),
            field: body.field.clone(),
            duplicate_of,
            ..Default::default()
        };
        tx.ledger
            .log
            .append(tx.writes, EntryDraft::from_body(Body::Rejection(body)));
        Ok(receipt)
    }

    /// Names the session in a rejection that was made because of it.
    fn name_session(
        &self,
        tx: &mut Tx<'_, '_>,
        session: &v1::SessionRef,
        rejection: &mut v1::Rejection,
    ) -> Result<(), StoreFault> {
        use v1::RejectionReason::{SessionMismatch, SessionSealed, SessionTooDeep};

        let tenant = &self.collector.registration.tenant_id;
        let version = tx.ledger.log.version;
        match rejection.reason() {
            SessionSealed if Feature::RejectionDetails.is_in(version) => {
                containment::record_rejected(tx, tenant, &session.session_id)?;
            }
            SessionTooDeep if Feature::ContainmentFollowsWork.is_in(version) => {
                containment::record_too_deep(tx.writes, tenant, session)?;
                rejection.parent_session_id = session.parent_session_id.clone();
            }
            SessionMismatch if Feature::KeptReports.is_in(version) => (),
            _ => return Ok(()),
        }

        rejection.tenant_id.clone_from(tenant);
        rejection.session_id.clone_from(&session.session_id);
        Ok(())
    }

    fn position(&self, offset: usize) -> v1::BatchPosition {
        let statement = &self.batch.statement;
        v1::BatchPosition {
            collector_id: statement.collector_id.clone(),
            lane: statement.lane,
            epoch: statement.epoch,
            sequence: statement.sequence,
            offset: batch_offset(offset),
            count: statement.event_count,
        }
    }

    /// Advances the lane past this batch, and writes the quota and the statement.
    fn close_batch(&mut self, writes: &mut WriteSet<'_>, first_index: EntryIndex) {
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
            group_roots: batch.group_roots.clone(),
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

/// Handles a batch at an occupied position: a retry gets the original receipt, and a different
/// batch is recorded as an equivocation.
fn repeated(
    tx: &mut Tx<'_, '_>,
    batch: &PreparedBatch,
    held: &StatementRow,
) -> Result<v1::AppendResponse, ApplyError> {
    // Only the key that signed the stored batch counts. Otherwise anyone could sign a second batch,
    // and have an equivocation recorded against the collector.
    let held_key = held
        .statement
        .as_ref()
        .map(|statement| &statement.public_key);
    if held_key != Some(&batch.statement.public_key) {
        return Err(Refusal::KeyNotRegistered(batch.statement.collector_id.clone()).into());
    }

    if held.digest == batch.digest.0 {
        let first_index = EntryIndex(held.first_index);
        return Ok(first_receipt(tx.ledger, tx.writes, batch, first_index)?);
    }

    let recorded = record_equivocation(tx, batch, held)?;
    Err(Refusal::Equivocation {
        epoch: batch.epoch,
        sequence: batch.sequence,
        recorded,
    }
    .into())
}

/// Opens a lane: assigns the next epoch, which fences the previous one. Idempotent: a nonce among
/// the lane's most recent gets its original response.
pub(crate) fn open_lane(
    tx: &mut Tx<'_, '_>,
    open: &PreparedOpenLane,
) -> Result<v1::OpenLaneResponse, ApplyError> {
    let row = read_collector(tx.writes, open.collector())?;
    let Some(collector) = CollectorRegistration::from_row(row.as_deref()) else {
        return Err(Refusal::UnknownCollector(open.collector().to_owned()).into());
    };
    check_key(&collector, &open.request.public_key)?;

    let lane_key = key::lane(open.collector(), open.lane);
    let lane: LaneRow = tx.writes.read(Table::Lanes, &lane_key)?.unwrap_or_default();
    if let Some(response) = original_response(tx.writes, open, Epoch(lane.epoch))? {
        return Ok(response);
    }

    let quota = quota::reserve_opening(tx.ledger, tx.writes, collector.registration)?;
    let last = lane.last.clone().unwrap_or_else(|| v1::LaneHead {
        digest: Hash::ZERO.0.to_vec(),
        ..Default::default()
    });
    let response = v1::OpenLaneResponse {
        epoch: lane.epoch + 1,
        last: Some(last),
    };

    tx.writes.put(
        Table::Lanes,
        lane_key,
        &LaneRow {
            epoch: response.epoch,
            sequence: 0,
            closed: false,
            last: lane.last,
        },
    );
    tx.writes
        .put(Table::Quotas, key::text(open.collector()), &quota);
    remember_opening(tx.writes, open, &response);

    // Nodes that do not know the key's field drop it.
    let mut request = open.request.clone();
    request.strip_later_fields(tx.ledger.log.version);
    let named = &request.pseudonym_key;
    pseudonym_keys::record_use(
        tx.writes,
        collector.registration,
        named,
        tx.ledger.log.next(),
    )?;

    let body = v1::LaneOpened {
        request: Some(request),
        epoch: response.epoch,
    };
    tx.ledger
        .log
        .append(tx.writes, EntryDraft::from_body(Body::LaneOpened(body)));
    Ok(response)
}
