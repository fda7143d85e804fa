//! Containment: starting one, its scope, and releasing it.
//!
//! A containment is a numbered case that stops its first target. Descendants of a contained session
//! are found by walking up from them, so one that starts later is covered from its first event. A
//! session's credentials and agent instances may also serve other sessions, so they are only
//! listed, unless the command asks to contain them; then those that the session uses later are
//! contained too. Under apply version 1 they were always contained.

mod ancestors;
mod cover;

use crate::state::Tx;
use std::collections::BTreeMap;

use proofline_proto::{feature::Feature, v1};
use v1::{ContainmentChange, TargetKind};

pub(crate) use self::ancestors::{record_spawn, record_too_deep, with_ancestors};
pub(crate) use self::cover::{
    Coverage, CoverageLookup, cases, cover, cover_of_event, cover_of_subject,
};
use crate::commands::incidents;
use crate::commands::outbox;
use crate::commands::owner::Owner::{self, OfContainment};
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::limits::{
    CONTAINMENT_CASES_MAX, ENTRY_BYTES_MAX, ID_BYTES_MAX, REASON_BYTES_MAX, containment_targets_max,
};
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::model::target::{check, is_person, is_short, shown, target, target_key, tokens};
use crate::state::log::{EntryDraft, InSession};
use crate::state::session::SessionClaim;
use crate::storage::key;
use crate::storage::lists::{self, ListKind, ListPosition, ListState};
use crate::storage::row::{CaseRow, HoldRow, TargetRow};
use crate::storage::sets::{self, AccessScope, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [1 Responder from 1, 4 if is_person(request.target.as_ref()), 2 if request.with_identities]
    Contain(request) of Owner::from_target(request.target.as_ref()), changes NoSigner =>
        contain(tx, request, context.index);
    [2 Responder from 1]
    Release(request) of OfContainment(request.containment_id), changes NoSigner =>
        release(tx, request, context.index);
}

/// Maximum targets per entry; more are split over several entries.
const ENTRY_TARGETS_MAX: usize = 64;
/// Limit when counting the other sessions that use a credential or an instance.
const OTHER_SESSIONS_MAX: usize = 1_000;

/// Indexes the event that becomes entry `index` under its containments, for `AfterContainment`
/// queries.
pub(crate) fn index_covered(writes: &mut WriteSet<'_>, cover: &Coverage, index: EntryIndex) {
    for case in cover.all.iter().take(CONTAINMENT_CASES_MAX) {
        writes.put_bytes(
            Table::AfterContainment,
            key::after_containment(*case, index),
            Vec::new(),
        );
    }
}

/// Indexes the next entry, a rejection for a sealed session, under the session and under the
/// containments that cover it.
pub(crate) fn record_rejected(
    tx: &mut Tx<'_, '_>,
    tenant: &str,
    session: &str,
) -> Result<(), StoreFault> {
    let index = tx.ledger.log.next();
    let owner = lists::session(tenant, session);
    ListPosition {
        list: ListKind::Rejected,
        tenant: &owner,
        state: ListState::Open,
        number: index.0,
    }
    .enter(tx.writes, &[]);

    // The log keeps nothing else of the event, so a replay gets the same result.
    let session = Some(v1::SessionRef {
        session_id: session.to_owned(),
        ..Default::default()
    });
    let named = v1::Event {
        tenant_id: tenant.to_owned(),
        session,
        ..Default::default()
    };
    let cover = cover(tx.ledger, tx.writes, &named, "")?;
    index_covered(tx.writes, &cover, index);
    Ok(())
}

/// Records the identities that an event's session uses. Those of a contained session are added to
/// its containments.
///
/// An agent could name any credential, so a self-reported one can only get its own session stopped,
/// from apply version 3 on.
pub(crate) fn record_identities(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    agent: &str,
    cover: &Coverage,
) -> Result<(), StoreFault> {
    let is_self_reported = event.vantage() == v1::Vantage::SelfReported;
    let Some(claim) = SessionClaim::from_event(event) else {
        return Ok(());
    };
    if is_self_reported && !Feature::SelfReportedCredentials.is_in(tx.ledger.log.version) {
        return Ok(());
    }

    let shown = shown(event, agent);
    if shown.is_empty() {
        return Ok(());
    }

    if Feature::EffectiveIdentities.is_in(tx.ledger.log.version)
        && let Some(session) = tx
            .ledger
            .sessions
            .find(tx.writes, &key::scoped(claim.tenant, claim.id))?
    {
        session.make_room(tx.writes, event, &shown, |writes, kind, id| {
            Ok(!cases(writes, &target(kind, claim.tenant, id))?.is_empty())
        })?;
    }

    if is_self_reported {
        if let Some(session) = tx
            .ledger
            .sessions
            .find(tx.writes, &key::scoped(claim.tenant, claim.id))?
        {
            shown
                .iter()
                .filter(|(kind, _)| *kind == TargetKind::Credential)
                .for_each(|(_, id)| session.record_reported_use(tx.writes, id));
        }
        return Ok(());
    }

    if let Some(session) = tx
        .ledger
        .sessions
        .find(tx.writes, &key::scoped(claim.tenant, claim.id))?
    {
        let new = session.record_uses(tx.writes, &shown, tokens(event, tx.ledger.log.version));
        if Feature::SessionsByIdentity.is_in(tx.ledger.log.version) {
            let member = tx.writes.member(claim.id);
            for (kind, id) in new {
                sets::touch(
                    tx.writes,
                    Set::IdentitySessions,
                    &target_key(&target(*kind, claim.tenant, id)),
                    member,
                    AccessScope::Here,
                );
            }
        }
    }

    for case in &cover.of_sessions {
        extend(tx, *case, event, &shown)?;
    }
    Ok(())
}

/// Executes a responder's command, which becomes entry `cause`.
fn contain(
    tx: &mut Tx<'_, '_>,
    request: &v1::Contain,
    cause: EntryIndex,
) -> Result<(), ApplyError> {
    let requested = check(request)?;
    let held_by = cases(tx.writes, requested)?;
    if let Some(containment) = same_case(tx.writes, &held_by, request, requested)? {
        return Err(Refusal::AlreadyContained { containment }.into());
    }
    if held_by.len() >= CONTAINMENT_CASES_MAX {
        return Err(Refusal::TooLarge {
            what: "containments of one target",
            actual: held_by.len() as u64 + 1,
            limit: CONTAINMENT_CASES_MAX as u64,
        }
        .into());
    }

    begin(tx, request, requested, cause)?;
    Ok(())
}

/// Executes a rule's containment for the event that becomes entry `cause`, and returns the
/// containment now in effect.
pub(crate) fn by_rule(
    tx: &mut Tx<'_, '_>,
    request: &v1::Contain,
    cause: EntryIndex,
) -> Result<u64, StoreFault> {
    let Ok(requested) = check(request) else {
        return Ok(0);
    };

    let held_by = cases(tx.writes, requested)?;
    match same_case(tx.writes, &held_by, request, requested)? {
        Some(known) => Ok(known),
        // The target is at its containment limit; one more would change nothing.
        None if held_by.len() >= CONTAINMENT_CASES_MAX => {
            Ok(held_by.into_iter().min().unwrap_or_default())
        }
        None => begin(tx, request, requested, cause),
    }
}

/// Returns the active containment with the same action and target.
fn same_case(
    writes: &WriteSet<'_>,
    held_by: &[u64],
    request: &v1::Contain,
    requested: &v1::Target,
) -> Result<Option<u64>, StoreFault> {
    for id in held_by {
        let case = writes
            .read::<CaseRow>(Table::ContainmentCases, &id.to_be_bytes())?
            .unwrap_or_default();
        let does_less = case.is_of_session_alone && request.with_identities;
        if case.action == request.action && case.targets.first() == Some(requested) && !does_less {
            return Ok(Some(*id));
        }
    }
    Ok(None)
}

fn begin(
    tx: &mut Tx<'_, '_>,
    request: &v1::Contain,
    requested: &v1::Target,
    cause: EntryIndex,
) -> Result<u64, StoreFault> {
    let mut targets = vec![requested.clone()];
    let mut incomplete = false;
    let mut in_use = Vec::new();
    let mut issuers = BTreeMap::new();
    let is_of_session_alone = requested.kind() == TargetKind::Session
        && Feature::ContainmentWithIdentities.is_in(tx.ledger.log.version)
        && !request.with_identities;

    if requested.kind() == TargetKind::Session
        && let Some(session) = tx
            .ledger
            .sessions
            .find(tx.writes, &key::scoped(&requested.tenant_id, &requested.id))?
    {
        incomplete = session.shows_more();
        let identities = session
            .uses()
            .map(|(kind, id)| target(kind, &requested.tenant_id, id));
        if is_of_session_alone {
            in_use = identities
                .map(|identity| used_by_others(tx.writes, identity, &requested.id))
                .collect::<Result<_, _>>()?;
        } else {
            targets.extend(identities);
            issuers.clone_from(session.issuers());
        }
    }

    // A refusal would let the target go on, so the containment only loses its link.
    let is_closed = Feature::ClosedIncidents.is_in(tx.ledger.log.version)
        && incidents::is_closed(tx.writes, &requested.tenant_id, &request.incident_id)?;
    let incident_id = if is_closed { "" } else { &request.incident_id };

    tx.ledger.log.containments += 1;
    let id = tx.ledger.log.containments;
    let mut case = CaseRow {
        action: request.action,
        targets: Vec::new(),
        cause_index: cause.0,
        began_unix_ns: tx.ledger.log.now().0,
        released_by: None,
        reason: request.reason.clone(),
        incident_id: incident_id.to_owned(),
        incomplete,
        is_of_session_alone,
        in_use: in_use.clone(),
        issuers,
        own_hold: 0,
    };
    if Feature::StandingErasures.is_in(tx.ledger.log.version) && incident_id.is_empty() {
        case.own_hold = tx.ledger.log.holds + 1;
    }
    let added = add_targets(tx, id, &mut case, targets)?;
    for position in listed(&case, ListState::Open, id) {
        position.enter(tx.writes, &[]);
    }

    tx.writes
        .put(Table::ContainmentCases, id.to_be_bytes(), &case);
    tx.ledger.changes.push(v1::Containment {
        in_use,
        ..case.change(ContainmentChange::Began, id, added, cause)
    });

    // Preserve the contained target's evidence.
    let hold = HoldRow {
        target: Some(requested.clone()),
        matter: format!("containment {id}"),
        authority: request.reason.clone(),
        placed_index: cause.0,
        containment_id: id,
        released_by: None,
    };
    incidents::hold(tx, &hold);

    incidents::link_containment(tx.writes, &requested.tenant_id, incident_id, id)?;
    Ok(id)
}

/// Counts the other sessions that used one of a session's identities.
fn used_by_others(
    writes: &WriteSet<'_>,
    identity: v1::Target,
    session: &str,
) -> Result<v1::IdentityInUse, StoreFault> {
    let sessions = sets::first_members(
        writes,
        Set::IdentitySessions,
        &target_key(&identity),
        OTHER_SESSIONS_MAX + 1,
    )?;
    // Past the limit, which members were read depends on the store.
    let others = if sessions.len() > OTHER_SESSIONS_MAX {
        OTHER_SESSIONS_MAX
    } else {
        sessions
            .iter()
            .filter(|member| **member != writes.member(session))
            .count()
    };

    Ok(v1::IdentityInUse {
        target: Some(identity),
        other_sessions: u32::try_from(others).unwrap_or(u32::MAX),
    })
}

fn listed(case: &CaseRow, state: ListState, number: u64) -> [ListPosition<'_>; 2] {
    let tenant = case.targets.first().map_or("*", |target| &target.tenant_id);
    [
        (ListKind::Containments, tenant),
        (ListKind::ContainmentsOfAll, "*"),
    ]
    .map(|(list, tenant)| ListPosition {
        list,
        tenant,
        state,
        number,
    })
}

fn extend(
    tx: &mut Tx<'_, '_>,
    id: u64,
    event: &v1::Event,
    shown: &[(TargetKind, String)],
) -> Result<(), StoreFault> {
    let mut targets = Vec::new();
    for (kind, identity_id) in shown {
        let target = target(*kind, &event.tenant_id, identity_id);
        if !cases(tx.writes, &target)?.contains(&id) {
            targets.push(target);
        }
    }
    if targets.is_empty() {
        return Ok(());
    }

    let key = id.to_be_bytes().to_vec();
    let case = tx.writes.read::<CaseRow>(Table::ContainmentCases, &key)?;
    let Some(mut case) = case.filter(|case| !case.is_of_session_alone) else {
        return Ok(());
    };

    let before = case.clone();
    let added = add_targets(tx, id, &mut case, targets)?;
    for (token, issuer) in tokens(event, tx.ledger.log.version)
        .filter(|(token, _)| added.iter().any(|target| target.id == **token))
    {
        case.issuers
            .entry(token.clone())
            .or_insert_with(|| issuer.clone());
    }

    if case != before {
        tx.writes.put(Table::ContainmentCases, key, &case);
    }
    if !added.is_empty() {
        let cause = tx.ledger.log.next();
        tx.ledger
            .changes
            .push(case.change(ContainmentChange::Extended, id, added, cause));
    }
    Ok(())
}

/// Adds targets to a case, within the limits of both, and returns the newly added ones.
fn add_targets(
    tx: &mut Tx<'_, '_>,
    id: u64,
    case: &mut CaseRow,
    targets: Vec<v1::Target>,
) -> Result<Vec<v1::Target>, StoreFault> {
    let mut added = Vec::new();
    for target in targets {
        let key = target_key(&target);
        let mut row = tx
            .writes
            .read::<TargetRow>(Table::Contained, &key)?
            .unwrap_or_default();
        let has_room = case.targets.len() < containment_targets_max()
            && row.cases.len() < CONTAINMENT_CASES_MAX;

        if row.cases.contains(&id) {
            continue;
        }
        if !has_room {
            case.incomplete = true;
            continue;
        }

        tx.ledger.generation += 1;
        tx.ledger.log.contained += u64::from(row.cases.is_empty());
        row.cases.push(id);
        tx.writes.put(Table::Contained, key, &row);
        case.targets.push(target.clone());
        added.push(target);
    }
    Ok(added)
}

/// Releases a containment. The command becomes entry `cause`. Targets of other containments stay
/// contained.
fn release(
    tx: &mut Tx<'_, '_>,
    request: &v1::Release,
    cause: EntryIndex,
) -> Result<(), ApplyError> {
    if request.reason.is_empty() || !is_short(&request.reason, &request.incident_id) {
        return Err(Refusal::Malformed(
            "a release gives no reason, or a reason or an incident that is too long",
        )
        .into());
    }

    let key = request.containment_id.to_be_bytes().to_vec();
    let name = request.containment_id.to_string();
    let Some(mut case) = tx.writes.read::<CaseRow>(Table::ContainmentCases, &key)? else {
        return Err(Refusal::UnknownSubject {
            what: "containment",
            name,
        }
        .into());
    };
    if case.released_by.is_some() {
        return Err(Refusal::AlreadyDone {
            what: "containment",
            name,
            state: "released",
        }
        .into());
    }

    for target in &case.targets {
        let key = target_key(target);
        let mut row = tx
            .writes
            .read::<TargetRow>(Table::Contained, &key)?
            .unwrap_or_default();
        row.cases.retain(|id| *id != request.containment_id);
        if row.cases.is_empty() {
            tx.ledger.log.contained = tx.ledger.log.contained.saturating_sub(1);
            tx.writes.remove(Table::Contained, key);
        } else {
            tx.writes.put(Table::Contained, key, &row);
        }
    }
    tx.ledger.generation += 1;

    case.released_by = Some(cause.0);
    for position in listed(&case, ListState::Open, request.containment_id) {
        position.leave(tx.writes);
    }
    for position in listed(&case, ListState::Closed, request.containment_id) {
        position.enter(tx.writes, &[]);
    }
    tx.writes.put(Table::ContainmentCases, key, &case);

    let own_hold = incidents::hold_in_force(tx.writes, case.own_hold)?;
    let own_hold = own_hold.filter(|_| request.ends_hold && request.incident_id.is_empty());
    let released_hold_id = own_hold.as_ref().map_or(0, |(id, _)| *id);
    if let Some((id, hold)) = own_hold {
        incidents::end_hold(tx, id, hold, cause)?;
    }

    let targets = case.targets.clone();
    let change = case.change(
        ContainmentChange::Released,
        request.containment_id,
        targets,
        cause,
    );
    tx.ledger.changes.push(v1::Containment {
        reason: request.reason.clone(),
        incident_id: request.incident_id.clone(),
        released_hold_id,
        ..change
    });
    Ok(())
}

/// Records the containment changes of the last submission: one entry per change, in the affected
/// session.
pub(crate) fn record_changes(tx: &mut Tx<'_, '_>) -> Result<(), StoreFault> {
    for change in std::mem::take(&mut tx.ledger.changes)
        .into_iter()
        .flat_map(in_entries)
    {
        let index = tx.ledger.log.next();
        tx.writes
            .put_bytes(Table::ContainmentLog, key::entry(index), Vec::new());
        outbox::enqueue(tx, &change, index)?;

        let about = change
            .targets
            .first()
            .filter(|target| target.kind() == TargetKind::Session)
            .cloned();
        let session = match &about {
            Some(about) => {
                let key = key::scoped(&about.tenant_id, &about.id);
                let found = tx.ledger.sessions.find(tx.writes, &key)?;
                let is_sealed = found.is_some_and(|session| session.is_sealed());

                let open = if is_sealed && Feature::SealedHeads.is_in(tx.ledger.log.version) {
                    None
                } else {
                    tx.ledger
                        .sessions
                        .grow(tx.writes, &key)?
                        .filter(|_| !is_sealed)
                };
                open.map(|session| InSession {
                    tenant: &about.tenant_id,
                    id: &about.id,
                    session,
                })
            }
            None => None,
        };

        tx.ledger.log.append(
            tx.writes,
            EntryDraft {
                session,
                ..EntryDraft::from_body(v1::entry_core::Body::Containment(change))
            },
        );
        tx.ledger.complete_many(tx.writes);
    }
    Ok(())
}

/// Splits a change into as many entries as its targets need.
fn in_entries(change: v1::Containment) -> impl Iterator<Item = v1::Containment> {
    let parts: Vec<Vec<v1::Target>> = change
        .targets
        .chunks(ENTRY_TARGETS_MAX)
        .map(<[v1::Target]>::to_vec)
        .collect();
    parts.into_iter().map(move |targets| v1::Containment {
        targets,
        ..change.clone()
    })
}

const _: () = assert!(
    ENTRY_TARGETS_MAX * (3 * ID_BYTES_MAX + 16) + REASON_BYTES_MAX + 2 * ID_BYTES_MAX + 4_096
        < ENTRY_BYTES_MAX
);

impl CaseRow {
    pub(crate) fn summary(self, id: u64) -> v1::ContainmentSummary {
        v1::ContainmentSummary {
            containment_id: id,
            action: self.action,
            targets: self.targets,
            cause_index: self.cause_index,
            began_unix_ns: self.began_unix_ns,
            released_by_index: self.released_by.unwrap_or(0),
            reason: self.reason,
            incident_id: self.incident_id,
            incomplete: self.incomplete,
            in_use: self.in_use,
            order: None,
            release: None,
        }
    }

    fn change(
        &self,
        change: ContainmentChange,
        id: u64,
        targets: Vec<v1::Target>,
        cause: EntryIndex,
    ) -> v1::Containment {
        v1::Containment {
            change: change.into(),
            containment_id: id,
            action: self.action,
            targets,
            cause_index: cause.0,
            reason: self.reason.clone(),
            incident_id: self.incident_id.clone(),
            incomplete: self.incomplete,
            in_use: Vec::new(),
            released_hold_id: 0,
        }
    }
}
