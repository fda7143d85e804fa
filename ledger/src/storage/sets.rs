//! What a session or an agent has accessed, as exact, bounded sets on disk with one row per member.

use std::borrow::Cow;

use crate::crypto::hash::Member;
use crate::ids::EntryIndex;
use crate::limits::{ID_BYTES_MAX, agent_set_max, session_set_max};
use crate::storage::key::{self, RowKey};
pub(crate) use crate::storage::prefixes::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Whether a session or only its descendants accessed a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessScope {
    /// Only descendants.
    Below,
    /// The session itself.
    Here,
}

impl AccessScope {
    fn byte(self) -> u8 {
        match self {
            Self::Below => 1,
            Self::Here => 2,
        }
    }
}

fn prefix(set: Set, scope: &[u8]) -> RowKey {
    key::join(&[&[set as u8], scope])
}

fn row_key(set: Set, scope: &[u8], member: Member) -> RowKey {
    key::join(&[&[set as u8], scope, &member.0])
}

/// Returns whether a session or only its descendants accessed a member.
pub(crate) fn touched(
    writes: &WriteSet<'_>,
    set: Set,
    scope: &[u8],
    member: Member,
) -> Result<Option<AccessScope>, StoreFault> {
    let by = |value: &[u8]| {
        if value.first() == Some(&AccessScope::Here.byte()) {
            AccessScope::Here
        } else {
            AccessScope::Below
        }
    };
    writes.look(Table::Members, &row_key(set, scope, member), |row| {
        Ok(row.map(by))
    })
}

pub(crate) fn touch(
    writes: &mut WriteSet<'_>,
    set: Set,
    scope: &[u8],
    member: Member,
    by: AccessScope,
) {
    writes.put_bytes(Table::Members, row_key(set, scope, member), [by.byte()]);
}

pub(crate) fn remove(writes: &mut WriteSet<'_>, set: Set, scope: &[u8], member: Member) {
    writes.remove(Table::Members, row_key(set, scope, member));
}

/// Returns every member of a set of a session.
pub(crate) fn members(
    writes: &WriteSet<'_>,
    set: Set,
    scope: &[u8],
) -> Result<Vec<Member>, StoreFault> {
    first_members(
        writes,
        set,
        scope,
        usize::try_from(session_set_max()).unwrap_or(usize::MAX),
    )
}

/// Returns members of a set, at most `limit` of them.
pub(crate) fn first_members(
    writes: &WriteSet<'_>,
    set: Set,
    scope: &[u8],
    limit: usize,
) -> Result<Vec<Member>, StoreFault> {
    let prefix = prefix(set, scope);
    let rows = writes.members_under(&prefix, limit)?;
    let member = |key: &Vec<u8>| {
        key.get(prefix.len()..)
            .and_then(|tail| tail.try_into().ok())
            .map(Member)
    };
    Ok(rows.iter().filter_map(member).collect())
}

/// Whether a member was new to a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InsertOutcome {
    New,
    Known,
    /// New, but not stored because the set is full.
    Full,
}

/// Returns whether a member is in a set.
pub(crate) fn knows(
    writes: &WriteSet<'_>,
    set: Set,
    scope: &[u8],
    member: Member,
) -> Result<bool, StoreFault> {
    writes.has(Table::Members, &row_key(set, scope, member))
}

/// Inserts a member into a set that has `size` members.
pub(crate) fn enter(
    writes: &mut WriteSet<'_>,
    set: Set,
    scope: &[u8],
    member: Member,
    size: u64,
) -> Result<InsertOutcome, StoreFault> {
    let key = row_key(set, scope, member);
    if writes.has(Table::Members, &key)? {
        return Ok(InsertOutcome::Known);
    }

    let is_of_agent = matches!(
        set,
        Set::AgentResources | Set::AgentTools | Set::AgentServers | Set::AgentCredentials
    );
    let size_max = if is_of_agent {
        agent_set_max()
    } else {
        session_set_max()
    };
    if size >= size_max {
        return Ok(InsertOutcome::Full);
    }

    writes.put_bytes(Table::Members, key, vec![AccessScope::Here.byte()]);
    Ok(InsertOutcome::New)
}

/// The sentinel turn for a resource that the session only knows from its own write, and never read.
pub(crate) const OWN_WRITE: u64 = u64::MAX;

/// Returns the turn in which a session first read a resource, or `OWN_WRITE`.
pub(crate) fn turn_of_read(
    writes: &WriteSet<'_>,
    scope: &[u8],
    uri: &str,
) -> Result<Option<u64>, StoreFault> {
    turn_at(
        writes,
        &row_key(Set::SessionReads, scope, writes.member(uri)),
    )
}

fn turn_at(writes: &WriteSet<'_>, key: &[u8]) -> Result<Option<u64>, StoreFault> {
    writes.look(Table::Members, key, |row| {
        Ok(row
            .and_then(|value| value.try_into().ok())
            .map(u64::from_be_bytes))
    })
}

/// Records the first read of a resource, and returns whether this was it.
pub(crate) fn record_read(
    writes: &mut WriteSet<'_>,
    scope: &[u8],
    uri: &str,
    turn: u64,
) -> Result<bool, StoreFault> {
    let key = row_key(Set::SessionReads, scope, writes.member(uri));
    let is_first = turn_at(writes, &key)?.is_none_or(|known| known == OWN_WRITE);
    if is_first {
        writes.put_bytes(Table::Members, key, turn.to_be_bytes());
    }
    Ok(is_first)
}

/// Records a resource returned by the outcome of the session's own write.
pub(crate) fn record_shown(
    writes: &mut WriteSet<'_>,
    scope: &[u8],
    uri: &str,
) -> Result<(), StoreFault> {
    let key = row_key(Set::SessionReads, scope, writes.member(uri));
    if turn_at(writes, &key)?.is_none() {
        writes.put_bytes(Table::Members, key, OWN_WRITE.to_be_bytes());
    }
    Ok(())
}

/// The key of the calls of a session that share an id or a content.
pub(crate) fn calls(writes: &WriteSet<'_>, scope: &[u8], name: &str) -> RowKey {
    row_key(Set::SessionCalls, scope, writes.member(name))
}

/// The key of the totals of a session's call. It is shorter than any key that [`calls`] makes.
pub(crate) fn call_totals(scope: &[u8], first_report: EntryIndex) -> RowKey {
    key::join(&[&[Set::SessionCalls as u8], scope, &key::entry(first_report)])
}

/// The key of what a session's call counts towards the daily limits.
pub(crate) fn call_usage(scope: &[u8], first_report: EntryIndex) -> RowKey {
    key::join(&[&call_totals(scope, first_report), &[0]])
}

/// The key of a daily counter. `holder` is the digest of a person, an agent or a resource.
pub(crate) fn day_counter(tenant: &str, holder: &[u8], unit: &str) -> RowKey {
    key::join(&[
        &[Set::DayCounters as u8],
        &key::length(tenant),
        tenant.as_bytes(),
        holder,
        unit.as_bytes(),
    ])
}

/// The key of the queue of an agent's daily counters.
pub(crate) fn day_queue(tenant: &str, agent: &[u8]) -> RowKey {
    key::join(&[
        &[Set::DayQueues as u8],
        &key::length(tenant),
        tenant.as_bytes(),
        agent,
    ])
}

/// The key of a rule's approvers.
pub(crate) fn rule_approvers(rule: &str) -> RowKey {
    prefix(Set::RuleApprovers, rule.as_bytes())
}

/// The key of the credential that a session is bound to.
pub(crate) fn bound_credential(session: &[u8]) -> RowKey {
    prefix(Set::SessionCredential, session)
}

/// The key of the sessions that handed off to a session.
pub(crate) fn hand_off_senders(session: &[u8]) -> RowKey {
    prefix(Set::HandOffSenders, session)
}

/// The key of the collector that remembers a session from one vantage.
pub(crate) fn served(session: &[u8], vantage: proofline_proto::v1::Vantage) -> RowKey {
    key::join(&[&[Set::SessionCollectors as u8], session, &[vantage as u8]])
}

/// The key of the keys that a tenant's collectors use.
pub(crate) fn tenant_keys(tenant: &str) -> RowKey {
    prefix(Set::TenantKeys, &key::text(tenant))
}

/// The key of the fingerprints of a tenant's pseudonym keys.
pub(crate) fn pseudonym_keys(tenant: &str) -> RowKey {
    prefix(Set::PseudonymKeys, &key::text(tenant))
}

/// The key of a tenant's exceptions in force.
pub(crate) fn exceptions(tenant: &str) -> RowKey {
    prefix(Set::Exceptions, &key::text(tenant))
}

/// The key of the exceptions with a digest.
pub(crate) fn exceptions_by_digest(digest: &[u8]) -> RowKey {
    prefix(Set::ExceptionHistory, digest)
}

/// The key of the keys that may sign a tenant's access tokens.
pub(crate) fn token_keys(tenant: &str) -> RowKey {
    prefix(Set::TokenKeys, &key::text(tenant))
}

/// The key of an issuer or a public key of access tokens.
pub(crate) fn token_name(name: &[u8]) -> RowKey {
    prefix(Set::TokenNames, blake3::hash(name).as_bytes())
}

/// The key of what approvals cover for an agent.
pub(crate) fn approved(writes: &WriteSet<'_>, agent: &[u8], name: &str) -> RowKey {
    row_key(Set::AgentApprovals, agent, writes.member(name))
}

/// The key of a row about a name that may be long.
pub(crate) fn named(writes: &WriteSet<'_>, tenant: &str, name: &str) -> RowKey {
    member_key(tenant, writes.member(name))
}

/// Like `named`, given the digest of the name.
pub(crate) fn member_key(tenant: &str, member: Member) -> RowKey {
    key::join(&[&key::length(tenant), tenant.as_bytes(), &member.0])
}

/// Returns a name short enough for a frequently written row: the name itself, or its digest.
pub(crate) fn short(name: &str) -> String {
    shortened(name).into_owned()
}

/// Like `short`, but borrows where possible.
pub(crate) fn shortened(name: &str) -> Cow<'_, str> {
    if name.len() <= ID_BYTES_MAX {
        name.into()
    } else {
        format!("blake3:{}", blake3::hash(name.as_bytes()).to_hex()).into()
    }
}

/// Space for a name's length digits and the separators.
const LENGTH_DIGITS: usize = 8;

/// Joins two names unambiguously.
pub(crate) fn joined(one: &str, other: &str) -> String {
    let mut joined = String::with_capacity(one.len() + other.len() + LENGTH_DIGITS);
    joined.push_str(itoa::Buffer::new().format(one.len()));
    joined.push(':');
    joined.push_str(one);
    joined.push('/');
    joined.push_str(other);
    joined
}

/// Whether an intent was allowed. Each value has its own row, so a write needs no read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum IntentAllowed {
    No = 0,
    Yes = 1,
}

/// The key of an intent, under the scope of its session.
pub(crate) fn intent(scope: &[u8], event_id: &[u8], granted: IntentAllowed) -> RowKey {
    key::join(&[scope, event_id, &[granted as u8]])
}

pub(crate) fn unresolved(tenant: &str, index: EntryIndex) -> RowKey {
    key::join(&[&key::length(tenant), tenant.as_bytes(), &key::entry(index)])
}

/// Reads a key that [`unresolved`] made.
pub(crate) fn parse_unresolved(key: &[u8]) -> Option<(&str, EntryIndex)> {
    let (tenant, index) = key.split_last_chunk()?;
    let tenant = std::str::from_utf8(tenant.get(2..)?).ok()?;
    Some((tenant, EntryIndex(u64::from_be_bytes(*index))))
}
