//! The scope of active holds: whether a payload may be deleted, and whether a subject or a session
//! may be erased.
//!
//! A hold targets a tenant, session, agent, instance, credential, server or person, and covers the
//! payloads of that target's events. It also covers the sessions that a containment of
//! the same target stops. Two tables
//! avoid a log scan: the held targets, and for each subject and session the targets linked to its
//! payloads.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::relayed::instance_of_product;
use proofline_proto::{feature::Feature, v1};
use v1::TargetKind;

use crate::ids::SessionOrdinal;
use crate::limits::{
    OWNERS_PER_EVENT_MAX, holds_looked_at_max, reported_credentials_max, session_uses_max,
    sessions_above_max, subject_ties_max,
};
use crate::model::erasure_scope::session_key;
use crate::model::subject::Subject;
use crate::model::target::{server, shown};
use crate::state::hand_offs;
use crate::state::products;
use crate::state::{ScratchBuffers, Tx};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{SessionRow, SpawnsRow, UsesRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// How many events' links are remembered, and the longest that are.
const RECENT_LINKS_MAX: usize = 4_096;
const RECENT_LINK_BYTES_MAX: usize = 1 << 10;

/// A kind of target and its id, within a tenant.
type TargetRef = (TargetKind, String);

/// Records a hold on a target.
pub(crate) fn begin(writes: &mut WriteSet<'_>, target: &v1::Target, hold: u64) {
    writes.put_bytes(Table::HeldTargets, row_key(target, hold), Vec::new());
}

/// Removes a hold from a target.
pub(crate) fn end(writes: &mut WriteSet<'_>, target: &v1::Target, hold: u64) {
    writes.remove(Table::HeldTargets, row_key(target, hold));
}

/// Links each subject of an event's payloads to the event's targets; from apply version 3 on, also
/// their owners and their session.
pub(crate) fn link_subjects(
    tx: &mut Tx<'_, '_>,
    event: &v1::Event,
    agent: &str,
    inherited_credential: &str,
) -> Result<(), StoreFault> {
    let ScratchBuffers {
        row: keys,
        recent_links,
        ..
    } = &mut tx.ledger.scratch;
    keys.clear();
    list_links(
        keys,
        event,
        agent,
        inherited_credential,
        tx.ledger.log.version,
    );

    // No link is ever removed, and most events have those of their session's previous one.
    if keys.is_empty() || recent_links.contains(keys.as_slice()) {
        return Ok(());
    }
    if recent_links.len() >= RECENT_LINKS_MAX {
        recent_links.clear();
    }
    if keys.len() <= RECENT_LINK_BYTES_MAX {
        recent_links.insert(keys.as_slice().into());
    }

    let mut rest = keys.as_slice();
    while let Some((length, tail)) = rest.split_first_chunk() {
        let (key, tail) = tail.split_at(usize::from_ne_bytes(*length));
        if !tx.writes.has(Table::SubjectTies, key)? {
            tx.writes.put_bytes(Table::SubjectTies, key, []);
        }
        rest = tail;
    }
    Ok(())
}

/// Appends the key of each link, after its length.
fn list_links(
    keys: &mut Vec<u8>,
    event: &v1::Event,
    agent: &str,
    inherited_credential: &str,
    version: u32,
) {
    // The tenant link makes the subject known even if the event names no other target.
    let of_subject = || {
        direct(event, agent, inherited_credential).chain([(TargetKind::Tenant, Cow::Borrowed(""))])
    };
    for key in Subject::row_keys(event) {
        link(keys, key, of_subject());
    }

    if !Feature::OwnerErasure.is_in(version) || event.payloads.is_empty() {
        return;
    }
    for owner in Subject::owners(event, &event.payloads)
        .iter()
        .take(OWNERS_PER_EVENT_MAX)
    {
        link(keys, owner.key().into(), of_subject());
    }

    let Some(session) = &event.session else {
        return;
    };
    let others =
        direct(event, agent, inherited_credential).filter(|(kind, _)| *kind != TargetKind::Session);
    link(
        keys,
        session_key(&event.tenant_id, &session.session_id),
        others,
    );
}

fn link<'e>(
    keys: &mut Vec<u8>,
    mut key: RowKey,
    targets: impl Iterator<Item = (TargetKind, Cow<'e, str>)>,
) {
    let prefix = key.len();
    for (kind, id) in targets {
        key.truncate(prefix);
        push_named(&mut key, kind, &id);
        keys.extend_from_slice(&key.len().to_ne_bytes());
        keys.extend_from_slice(&key);
    }
}

/// Returns whether any event committed to a payload of a subject.
pub(crate) fn is_known(writes: &WriteSet<'_>, subject: &Subject) -> Result<bool, StoreFault> {
    Ok(!writes
        .scan_prefix(Table::SubjectTies, &subject.key(), 1)?
        .is_empty())
}

/// Returns a hold that covers an event's payloads.
pub(crate) fn on_event(
    writes: &WriteSet<'_>,
    event: &v1::Event,
    inherited_credential: &str,
    version: u32,
) -> Result<Option<u64>, StoreFault> {
    let tenant = &event.tenant_id;
    let session = event.session_id();
    let bound = writes
        .read::<SessionRow>(Table::Sessions, &key::scoped(tenant, session))?
        .map(|row| row.agent_id);
    let named = event.agent().map(|agent| agent.agent_id.clone());
    let agent = bound
        .filter(|bound| !bound.is_empty())
        .or(named)
        .unwrap_or_default();

    if let Some(hold) = on_tenant(writes, tenant)? {
        return Ok(Some(hold));
    }

    let is_counted = Feature::EffectiveIdentities.is_in(version);
    let targets = direct(
        event,
        &agent,
        if is_counted { inherited_credential } else { "" },
    )
    .map(|(kind, id)| (kind, id.into_owned()))
    .collect();
    match on_any(writes, tenant, targets, sessions_above_max(), version)? {
        HoldLookup::Free => Ok(None),
        HoldLookup::Held(hold) => Ok(Some(hold)),
        HoldLookup::TooWide => Ok(held_under(writes, &key::text(tenant), 1)?
            .keys()
            .next()
            .and_then(|key| hold_of(key))),
    }
}

/// Returns a hold that covers any data of a subject. If a scan limit is exceeded, falls back to the
/// tenant's first hold.
pub(crate) fn on_subject(
    writes: &WriteSet<'_>,
    subject: &Subject,
    version: u32,
) -> Result<Option<u64>, StoreFault> {
    let tenant = subject.tenant.as_str();
    if let Some(hold) = on_tenant(writes, tenant)? {
        return Ok(Some(hold));
    }

    let held = held_under(writes, &key::text(tenant), holds_looked_at_max() + 1)?;
    let Some(first) = held.keys().next().and_then(|key| hold_of(key)) else {
        return Ok(None);
    };

    let ties = writes.scan_prefix(Table::SubjectTies, &subject.key(), subject_ties_max() + 1)?;
    if held.len() > holds_looked_at_max() || ties.len() > subject_ties_max() {
        return Ok(Some(first));
    }
    let ties: Vec<TargetRef> = ties.keys().filter_map(|key| tied(key, subject)).collect();
    match on_any(writes, tenant, ties, subject_ties_max(), version)? {
        HoldLookup::Free => {}
        HoldLookup::Held(hold) => return Ok(Some(hold)),
        HoldLookup::TooWide => return Ok(Some(first)),
    }

    // A held session that the subject initiated counts even if it has no payloads.
    for key in held.keys() {
        let Some((TargetKind::Session, id)) = target_of(key, tenant) else {
            continue;
        };
        let row = writes.read::<SessionRow>(Table::Sessions, &key::scoped(tenant, &id))?;
        let is_subject = |initiator: v1::Principal| {
            initiator.issuer == subject.issuer && initiator.subject == subject.subject
        };
        if row.and_then(|row| row.initiator).is_some_and(is_subject) {
            return Ok(hold_of(key));
        }
    }
    Ok(None)
}

/// Returns a hold that covers any payload of a session. Sessions are linked to their targets since
/// the entry `linked_from`, so for an older session every hold on a credential, an instance or a
/// server counts. If a scan limit is exceeded, falls back to the tenant's first hold.
pub(crate) fn on_session(
    writes: &WriteSet<'_>,
    tenant: &str,
    session: &str,
    linked_from: u64,
    version: u32,
) -> Result<Option<u64>, StoreFault> {
    if let Some(hold) = on_tenant(writes, tenant)? {
        return Ok(Some(hold));
    }

    let Some(first) = first_in_tenant(writes, tenant)? else {
        return Ok(None);
    };

    let predates_links = writes
        .read::<SessionRow>(Table::Sessions, &key::scoped(tenant, session))?
        .is_none_or(|row| row.first_index < linked_from);
    if predates_links {
        for kind in [
            TargetKind::Credential,
            TargetKind::AgentInstance,
            TargetKind::Server,
        ] {
            if let Some(hold) = on_kind(writes, tenant, kind)? {
                return Ok(Some(hold));
            }
        }
    }

    let prefix = session_key(tenant, session);
    let links = writes.scan_prefix(Table::SubjectTies, &prefix, subject_ties_max() + 1)?;
    if links.len() > subject_ties_max() {
        return Ok(Some(first));
    }

    let targets: Vec<TargetRef> = links
        .keys()
        .filter_map(|key| named(key.strip_prefix(&prefix[..])?))
        .chain([(TargetKind::Session, session.to_owned())])
        .collect();
    Ok(
        match on_any(writes, tenant, targets, sessions_above_max(), version)? {
            HoldLookup::Free => None,
            HoldLookup::Held(hold) => Some(hold),
            HoldLookup::TooWide => Some(first),
        },
    )
}

/// Returns a hold on all tenants, or on anything in one.
pub(crate) fn first_in_tenant(
    writes: &WriteSet<'_>,
    tenant: &str,
) -> Result<Option<u64>, StoreFault> {
    let within = held_under(writes, &key::text(tenant), 1)?
        .keys()
        .next()
        .and_then(|key| hold_of(key));
    Ok(on_tenant(writes, tenant)?.or(within))
}

fn on_tenant(writes: &WriteSet<'_>, tenant: &str) -> Result<Option<u64>, StoreFault> {
    for tenant in ["*", tenant] {
        if let Some(hold) = on(writes, tenant, TargetKind::Tenant, "")? {
            return Ok(Some(hold));
        }
    }
    Ok(None)
}

/// The result of a hold lookup.
enum HoldLookup {
    Free,
    Held(u64),
    /// Unknown: there are more ancestors than the scan limit.
    TooWide,
}

/// Looks for a hold on one of these targets, on an ancestor session, or on the agent or the
/// person of such a session.
fn on_any(
    writes: &WriteSet<'_>,
    tenant: &str,
    targets: Vec<TargetRef>,
    sessions_max: usize,
    version: u32,
) -> Result<HoldLookup, StoreFault> {
    let mut sessions = Vec::new();
    let mut seen = BTreeSet::new();
    for (kind, id) in targets {
        if let Some(hold) = on(writes, tenant, kind, &id)? {
            return Ok(HoldLookup::Held(hold));
        }
        if kind == TargetKind::Agent
            && let Some(product) = products::product_name(&id, version)
            && let Some(hold) = on(writes, tenant, kind, product)?
        {
            return Ok(HoldLookup::Held(hold));
        }
        if kind == TargetKind::AgentInstance
            && Feature::ContainmentFollowsWork.is_in(version)
            && let Some(agent) = id.rsplit_once('/').map(|(agent, _)| agent)
            && let Some(of_product) = instance_of_product(&id, agent)
            && let Some(hold) = on(writes, tenant, kind, &of_product)?
        {
            return Ok(HoldLookup::Held(hold));
        }
        if kind == TargetKind::Session && seen.insert(id.clone()) {
            sessions.push(id);
        }
    }

    while let Some(id) = sessions.pop() {
        let (bound, mut above) = binding_and_parents(writes, tenant, &id)?;
        if Feature::ContainmentFollowsWork.is_in(version) {
            above.extend(hand_offs::stored_senders(writes, tenant, &id)?);
        }
        if Feature::EffectiveIdentities.is_in(version)
            && let Some(bound) = &bound
            && let Some(hold) = on_identities(writes, tenant, bound)?
        {
            return Ok(HoldLookup::Held(hold));
        }

        let bound = bound.unwrap_or_default();
        let product = products::product_name(&bound.agent_id, version).map(str::to_owned);
        let person = bound.initiator.map(|person| person.key());
        for (kind, id) in above
            .iter()
            .map(|id| (TargetKind::Session, id))
            .chain([(TargetKind::Agent, &bound.agent_id)])
            .chain(product.iter().map(|product| (TargetKind::Agent, product)))
            .chain(person.iter().map(|person| (TargetKind::Person, person)))
        {
            if let Some(hold) = on(writes, tenant, kind, id)? {
                return Ok(HoldLookup::Held(hold));
            }
        }

        sessions.extend(above.into_iter().filter(|id| seen.insert(id.clone())));
        if seen.len() > sessions_max {
            return Ok(HoldLookup::TooWide);
        }
    }
    Ok(HoldLookup::Free)
}

/// Returns a hold on a credential or an instance that a session has used. A full list may have lost
/// one, so then any hold of that kind counts.
fn on_identities(
    writes: &WriteSet<'_>,
    tenant: &str,
    session: &SessionRow,
) -> Result<Option<u64>, StoreFault> {
    let key = key::session_head(SessionOrdinal(session.ordinal));
    let uses: UsesRow = writes.read(Table::SessionUses, &key)?.unwrap_or_default();
    let has_lost = |list: &[String]| uses.incomplete && list.len() >= session_uses_max();
    let reported = &uses.reported_credentials;

    for (kind, ids, is_in_doubt) in [
        (
            TargetKind::Credential,
            &uses.credentials,
            has_lost(&uses.credentials),
        ),
        (
            TargetKind::AgentInstance,
            &uses.instances,
            has_lost(&uses.instances),
        ),
        (
            TargetKind::Credential,
            reported,
            reported.len() >= reported_credentials_max(),
        ),
    ] {
        if ids.is_empty() {
            continue;
        }
        let Some(any) = on_kind(writes, tenant, kind)? else {
            continue;
        };

        for id in ids {
            if let Some(hold) = on(writes, tenant, kind, id)? {
                return Ok(Some(hold));
            }
        }
        if is_in_doubt {
            return Ok(Some(any));
        }
    }
    Ok(None)
}

/// Returns a hold on any target of a kind.
fn on_kind(
    writes: &WriteSet<'_>,
    tenant: &str,
    kind: TargetKind,
) -> Result<Option<u64>, StoreFault> {
    let prefix = [&key::text(tenant)[..], &[kind_byte(kind)]].concat();
    Ok(held_under(writes, &prefix, 1)?
        .keys()
        .next()
        .and_then(|key| hold_of(key)))
}

/// Returns whether a hold in force names a target itself.
pub(crate) fn names(
    store: &impl crate::storage::store::Store,
    target: &v1::Target,
) -> Result<bool, StoreFault> {
    let prefix = target_key(&target.tenant_id, target.kind(), &target.id);
    Ok(!crate::storage::scan::page(store, Table::HeldTargets, &prefix, &prefix, 1)?.is_empty())
}

/// Returns the first hold on a target itself.
fn on(
    writes: &WriteSet<'_>,
    tenant: &str,
    kind: TargetKind,
    id: &str,
) -> Result<Option<u64>, StoreFault> {
    let rows = held_under(writes, &target_key(tenant, kind, id), 1)?;
    Ok(rows.keys().next().and_then(|key| hold_of(key)))
}

/// Returns at least `wanted` of the rows under a prefix, or all.
fn held_under(
    writes: &WriteSet<'_>,
    prefix: &[u8],
    wanted: usize,
) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreFault> {
    writes.scan_prefix(
        Table::HeldTargets,
        prefix,
        wanted + writes.removed(Table::HeldTargets).len(),
    )
}

/// Returns a session's binding and its direct parents: the declared parent and the sessions that
/// spawned it.
fn binding_and_parents(
    writes: &WriteSet<'_>,
    tenant: &str,
    session: &str,
) -> Result<(Option<SessionRow>, Vec<String>), StoreFault> {
    let key = key::scoped(tenant, session);
    let begun = writes.read::<SessionRow>(Table::Sessions, &key)?;
    let spawns = writes
        .read::<SpawnsRow>(Table::Spawns, &key)?
        .unwrap_or_default();

    let spawners = spawns.above(begun.as_ref().map(|row| row.agent_id.as_str()));
    let parent = begun.as_ref().map(|row| row.parent.clone());
    let above = spawners
        .chain(parent)
        .filter(|above| !above.is_empty())
        .collect();
    Ok((begun, above))
}

/// Returns the targets that an event's payloads are directly linked to.
fn direct<'e>(
    event: &'e v1::Event,
    agent: &'e str,
    inherited_credential: &'e str,
) -> impl Iterator<Item = (TargetKind, Cow<'e, str>)> {
    let session = event
        .session
        .as_ref()
        .map(|session| (TargetKind::Session, session.session_id.as_str()));
    let agent_itself = (!agent.is_empty()).then_some((TargetKind::Agent, agent));
    let server = server(event).map(|id| (TargetKind::Server, id));

    let inherited = (!inherited_credential.is_empty())
        .then_some((TargetKind::Credential, inherited_credential));
    let named = session
        .into_iter()
        .chain(agent_itself)
        .chain(server)
        .chain(inherited)
        .map(|(kind, id)| (kind, Cow::Borrowed(id)));
    named.chain(
        shown(event, agent)
            .into_iter()
            .map(|(kind, id)| (kind, Cow::Owned(id))),
    )
}

fn target_key(tenant: &str, kind: TargetKind, id: &str) -> RowKey {
    let mut key = key::text(tenant);
    push_named(&mut key, kind, id);
    key
}

fn push_named(key: &mut RowKey, kind: TargetKind, id: &str) {
    key.push(kind_byte(kind));
    key::push_text(key, id);
}

fn row_key(target: &v1::Target, hold: u64) -> RowKey {
    let mut key = target_key(&target.tenant_id, target.kind(), &target.id);
    key.extend(hold.to_be_bytes());
    key
}

fn hold_of(row_key: &[u8]) -> Option<u64> {
    row_key.last_chunk().map(|id| u64::from_be_bytes(*id))
}

fn tied(key: &[u8], subject: &Subject) -> Option<TargetRef> {
    named(key.strip_prefix(&subject.key()[..])?)
}

fn target_of(row_key: &[u8], tenant: &str) -> Option<TargetRef> {
    let (target, _) = row_key.split_last_chunk::<8>()?;
    named(target.strip_prefix(&key::text(tenant)[..])?)
}

/// Reads a kind and an id.
fn named(bytes: &[u8]) -> Option<TargetRef> {
    let (kind, text) = bytes.split_first()?;
    let (_, id) = text.split_first_chunk::<2>()?;
    Some((
        TargetKind::try_from(i32::from(*kind)).ok()?,
        String::from_utf8(id.to_vec()).ok()?,
    ))
}

fn kind_byte(kind: TargetKind) -> u8 {
    u8::try_from(i32::from(kind)).unwrap_or_default()
}
