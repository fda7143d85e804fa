//! Incidents, which track the response to containments, and holds, which preserve evidence.

use crate::state::Tx;
use proofline_proto::units::HOUR_NS;
use proofline_proto::v1;
use v1::{IncidentCause, IncidentStage};

use crate::commands::erasure::standing;
use crate::commands::holds;
use crate::commands::owner::Owner::{self, OfHold, Tenant};
use crate::commands::spec::commands;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::REASON_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::model::target::{is_person, names_something};
use crate::storage::key;
use crate::storage::lists::{ListKind, ListPosition, ListState};
use crate::storage::row::{CaseRow, HoldRow, IncidentRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [1 Responder from 1, 2 if !request.containment_ids.is_empty()]
    OpenIncident(request) of Tenant(&request.tenant_id), changes NoSigner =>
        open(tx.writes, request, context.index, context.now);
    [1 Responder from 1, 2 if !request.containment_ids.is_empty()]
    AdvanceIncident(request) of Tenant(&request.tenant_id), changes NoSigner =>
        advance(tx.writes, request, context.index, context.now);
    [1 Responder from 1, 4 if is_person(request.target.as_ref())]
    PlaceHold(request) of Owner::from_target(request.target.as_ref()), changes NoSigner =>
        place(tx, request, context.index);
    [2 Responder from 1] ReleaseHold(request) of OfHold(request.hold_id), changes NoSigner =>
        release(tx, request, context.index);
}

/// Maximum containments per incident.
const CONTAINMENTS_MAX: usize = 256;

/// The stages in their order.
const STAGES: [IncidentStage; 8] = [
    IncidentStage::Opened,
    IncidentStage::Contained,
    IncidentStage::Preserved,
    IncidentStage::Scoped,
    IncidentStage::Classified,
    IncidentStage::CredentialsRevoked,
    IncidentStage::PolicyRebuilt,
    IncidentStage::Closed,
];

/// Returns the next stage.
pub(crate) fn stage_after(reached: IncidentStage) -> IncidentStage {
    let at = STAGES.iter().position(|stage| *stage == reached);
    at.and_then(|at| STAGES.get(at + 1))
        .copied()
        .unwrap_or_default()
}

/// Returns a stage's due time, counted from the opening; `None` if it has none.
pub(crate) fn due(stage: IncidentStage, opened: UnixNanos) -> Option<UnixNanos> {
    let hours = match stage {
        IncidentStage::Contained | IncidentStage::Preserved => 24,
        IncidentStage::Scoped | IncidentStage::Classified | IncidentStage::CredentialsRevoked => 72,
        IncidentStage::Unspecified
        | IncidentStage::Opened
        | IncidentStage::PolicyRebuilt
        | IncidentStage::Closed => return None,
    };
    Some(UnixNanos(opened.0.saturating_add(hours * HOUR_NS)))
}

/// Opens an incident. The command becomes entry `index`.
fn open(
    writes: &mut WriteSet<'_>,
    request: &v1::OpenIncident,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), ApplyError> {
    if !is_identifier(&request.tenant_id)
        || !is_identifier(&request.incident_id)
        || request.title.is_empty()
        || request.title.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed("the incident has no tenant, no id or no title").into());
    }

    // A row without steps is not an open incident: it only lists containments that named the
    // incident in advance.
    let key = key::scoped(&request.tenant_id, &request.incident_id);
    if let Some(known) = writes.read::<IncidentRow>(Table::Incidents, &key)?
        && !known.steps.is_empty()
    {
        return Err(Refusal::AlreadyDone {
            what: "incident",
            name: request.incident_id.clone(),
            state: "opened",
        }
        .into());
    }

    let mut row = writes
        .read::<IncidentRow>(Table::Incidents, &key)?
        .unwrap_or_default();
    include(
        writes,
        &mut row,
        &request.tenant_id,
        &request.containment_ids,
    )?;

    row.title.clone_from(&request.title);
    row.severity = request.severity;
    row.steps
        .push(step(IncidentStage::Opened, index, now, String::new()));
    writes.put(Table::Incidents, key, &row);
    Ok(())
}

/// Advances an incident to its next stage.
fn advance(
    writes: &mut WriteSet<'_>,
    request: &v1::AdvanceIncident,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), ApplyError> {
    if request.note.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("the note is too long").into());
    }

    let key = key::scoped(&request.tenant_id, &request.incident_id);
    let known = writes
        .read::<IncidentRow>(Table::Incidents, &key)?
        .filter(|row| !row.steps.is_empty());
    let Some(mut row) = known else {
        return Err(Refusal::UnknownSubject {
            what: "incident",
            name: request.incident_id.clone(),
        }
        .into());
    };

    let next = stage_after(row.reached());
    if request.stage() != next || next == IncidentStage::Unspecified {
        return Err(Refusal::WrongStage {
            incident: request.incident_id.clone(),
            asked: request.stage(),
            next,
        }
        .into());
    }
    if (request.cause() == IncidentCause::Unspecified) == (next == IncidentStage::Classified) {
        return Err(
            Refusal::Malformed("a cause is named with CLASSIFIED, and with nothing else").into(),
        );
    }

    include(
        writes,
        &mut row,
        &request.tenant_id,
        &request.containment_ids,
    )?;
    if next == IncidentStage::Contained && row.containments.is_empty() {
        return Err(Refusal::NothingContained {
            incident: request.incident_id.clone(),
        }
        .into());
    }

    if next == IncidentStage::Classified {
        row.cause = request.cause;
    }
    row.steps.push(step(next, index, now, request.note.clone()));
    writes.put(Table::Incidents, key, &row);
    Ok(())
}

fn step(stage: IncidentStage, index: EntryIndex, now: UnixNanos, note: String) -> v1::IncidentStep {
    v1::IncidentStep {
        stage: stage.into(),
        index: index.0,
        at_unix_ns: now.0,
        note,
    }
}

/// Attaches containments of the tenant that began without the incident: by a rule, or before it was
/// opened.
fn include(
    writes: &mut WriteSet<'_>,
    row: &mut IncidentRow,
    tenant: &str,
    containments: &[u64],
) -> Result<(), ApplyError> {
    for id in containments {
        if row.containments.contains(id) {
            continue;
        }
        if row.containments.len() >= CONTAINMENTS_MAX {
            return Err(Refusal::TooLarge {
                what: "containments of one incident",
                actual: row.containments.len() as u64 + 1,
                limit: CONTAINMENTS_MAX as u64,
            }
            .into());
        }

        let case = writes.read::<CaseRow>(Table::ContainmentCases, &id.to_be_bytes())?;
        let owner = case
            .and_then(|case| case.targets.into_iter().next())
            .map(|target| target.tenant_id);
        if owner.as_deref() != Some(tenant) {
            return Err(Refusal::UnknownSubject {
                what: "containment",
                name: id.to_string(),
            }
            .into());
        }
        row.containments.push(*id);
    }

    // Only now, because a refused command changes nothing.
    Ok(containments
        .iter()
        .try_for_each(|id| keep_hold(writes, *id))?)
}

/// Makes a containment's hold outlast its release.
fn keep_hold(writes: &mut WriteSet<'_>, containment: u64) -> Result<(), StoreFault> {
    let key = containment.to_be_bytes();
    let case = writes.read::<CaseRow>(Table::ContainmentCases, &key)?;
    if let Some(case) = case.filter(|case| case.own_hold != 0) {
        let linked = CaseRow {
            own_hold: 0,
            ..case
        };
        writes.put(Table::ContainmentCases, key, &linked);
    }
    Ok(())
}

/// Links a containment to its incident, even if the incident is not yet open.
pub(crate) fn link_containment(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    incident: &str,
    containment: u64,
) -> Result<(), StoreFault> {
    if incident.is_empty() {
        return Ok(());
    }

    let key = key::scoped(tenant, incident);
    let mut row = writes
        .read::<IncidentRow>(Table::Incidents, &key)?
        .unwrap_or_default();
    if row.containments.len() < CONTAINMENTS_MAX {
        row.containments.push(containment);
        writes.put(Table::Incidents, key, &row);
    }
    Ok(())
}

pub(crate) fn is_closed(
    writes: &WriteSet<'_>,
    tenant: &str,
    incident: &str,
) -> Result<bool, StoreFault> {
    if incident.is_empty() {
        return Ok(false);
    }
    let row = writes.read::<IncidentRow>(Table::Incidents, &key::scoped(tenant, incident))?;
    Ok(row.is_some_and(|row| row.reached() == IncidentStage::Closed))
}

/// Places a hold for a command or a containment.
pub(crate) fn hold(tx: &mut Tx<'_, '_>, row: &HoldRow) {
    tx.ledger.log.holds += 1;
    listed(row, ListState::Open, tx.ledger.log.holds).enter(tx.writes, &[]);
    tx.writes
        .put(Table::Holds, tx.ledger.log.holds.to_be_bytes(), row);
    if let Some(target) = &row.target {
        holds::begin(tx.writes, target, tx.ledger.log.holds);
    }
}

fn listed(hold_row: &HoldRow, state: ListState, number: u64) -> ListPosition<'_> {
    ListPosition {
        list: ListKind::Holds,
        tenant: hold_row
            .target
            .as_ref()
            .map_or("*", |target| &target.tenant_id),
        state,
        number,
    }
}

/// Executes a responder's command to place a hold.
fn place(tx: &mut Tx<'_, '_>, request: &v1::PlaceHold, index: EntryIndex) -> Result<(), Refusal> {
    let is_explained = [&request.matter, &request.authority]
        .iter()
        .all(|text| !text.is_empty() && text.len() <= REASON_BYTES_MAX);
    let Some(target) = request
        .target
        .as_ref()
        .filter(|target| names_something(target) && is_explained)
    else {
        return Err(Refusal::Malformed(
            "a hold names what is held, in which matter, and by whose authority",
        ));
    };

    let row = HoldRow {
        target: Some(target.clone()),
        matter: request.matter.clone(),
        authority: request.authority.clone(),
        placed_index: index.0,
        containment_id: 0,
        released_by: None,
    };
    hold(tx, &row);
    Ok(())
}

/// Releases a hold. Data covered by another hold stays held.
fn release(
    tx: &mut Tx<'_, '_>,
    request: &v1::ReleaseHold,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    if request.reason.is_empty() || request.reason.len() > REASON_BYTES_MAX {
        return Err(
            Refusal::Malformed("a release gives no reason, or one that is too long").into(),
        );
    }

    let name = request.hold_id.to_string();
    let Some(row) = tx
        .writes
        .read::<HoldRow>(Table::Holds, &request.hold_id.to_be_bytes())?
    else {
        return Err(Refusal::UnknownSubject { what: "hold", name }.into());
    };
    if row.released_by.is_some() {
        return Err(Refusal::AlreadyDone {
            what: "hold",
            name,
            state: "released",
        }
        .into());
    }

    Ok(end_hold(tx, request.hold_id, row, index)?)
}

/// Returns a hold if it is in force.
pub(crate) fn hold_in_force(
    writes: &WriteSet<'_>,
    id: u64,
) -> Result<Option<(u64, HoldRow)>, StoreFault> {
    let row = writes.read::<HoldRow>(Table::Holds, &id.to_be_bytes())?;
    Ok(row.filter(|it| it.released_by.is_none()).map(|it| (id, it)))
}

/// Ends a hold in force by the command that becomes entry `index`.
pub(crate) fn end_hold(
    tx: &mut Tx<'_, '_>,
    id: u64,
    mut row: HoldRow,
    index: EntryIndex,
) -> Result<(), StoreFault> {
    row.released_by = Some(index.0);
    listed(&row, ListState::Open, id).leave(tx.writes);
    listed(&row, ListState::Closed, id).enter(tx.writes, &[]);
    tx.writes.put(Table::Holds, id.to_be_bytes(), &row);
    if let Some(target) = &row.target {
        holds::end(tx.writes, target, id);
    }

    tx.ledger.due_erasures = (standing::pass_hold(&tx.ledger.log, tx.writes, id)?, id);
    Ok(())
}

impl IncidentRow {
    pub(crate) fn reached(&self) -> IncidentStage {
        self.steps
            .last()
            .map(v1::IncidentStep::stage)
            .unwrap_or_default()
    }

    pub(crate) fn summary(self, incident_id: String) -> v1::IncidentSummary {
        let next = stage_after(self.reached());
        let opened = self
            .steps
            .first()
            .map_or(UnixNanos(0), |step| UnixNanos(step.at_unix_ns));

        v1::IncidentSummary {
            incident_id,
            severity: self.severity,
            cause: self.cause,
            next: next.into(),
            next_due_unix_ns: due(next, opened).map_or(0, |due| due.0),
            title: self.title,
            steps: self.steps,
            containments: self.containments,
        }
    }
}
