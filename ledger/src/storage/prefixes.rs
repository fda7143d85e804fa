//! How the keys of sets and intents begin: with the kind of set, and with a session's scope.

use crate::ids::EntryIndex;
use crate::storage::key;
use crate::storage::store::{CALLS, Table};

/// Begins a prefix that is ordered by time. A tenant's length begins with a smaller byte.
const ORDERED: u8 = 0x80;

/// The kind of set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Set {
    /// Resources of a session and its descendants.
    SessionResources = 1,
    /// Systems of a session and its descendants.
    SessionSystems = 2,
    SessionCredentials = 3,
    SessionScopes = 4,
    /// Resources that were read, each with the turn that read it first.
    SessionReads = 5,
    AgentResources = 6,
    AgentTools = 7,
    AgentServers = 8,
    AgentCredentials = 9,
    /// Sessions that were seen with a credential or an agent instance; each is a target of
    /// containments.
    IdentitySessions = 10,
    /// Calls of a session by id and by content, with their reporters.
    SessionCalls = 11,
    /// Rules for which a notice was sent in a session.
    SessionNotices = 12,
    /// Tools and resources that approvals cover for an agent, each with its expiry.
    AgentApprovals = 13,
    /// Resources of a session and its descendants that are not in development.
    SessionOutsideDevelopment = 14,
    /// One row without a member: the credential that a session is bound to.
    SessionCredential = 15,
    /// One row for each vantage: the collector that remembers a session.
    SessionCollectors = 16,
    /// One row without a member: the keys that a tenant's collectors use.
    TenantKeys = 17,
    /// One row without a member: the keys that may sign a tenant's access tokens.
    TokenKeys = 18,
    /// The issuers and keys of access tokens that were ever registered, each with its tenant.
    TokenNames = 19,
    /// The members of each set of an agent, by their position in its ring.
    AgentOrder = 20,
    /// One row without a member, while the sets of idle sessions are removed: how far that is.
    IdleSessionsCursor = 21,
    /// One row without a member: the entry that raised the ledger to link keys.
    LinksFrom = 22,
    /// The reports of calls that were not allowed at first, by their entries.
    BlockedCalls = 23,
    /// Their entries by a running number, and without a member the ends of that queue.
    BlockedCallQueue = 24,
    /// The resources whose newest call in a session was blocked, each with that call.
    BlockedResources = 25,
    /// The requests of relays' callers, by tenant, vantage and key.
    Requests = 26,
    /// Their keys by a running number, and without a member the ends of that queue.
    RequestQueue = 27,
    /// The calls of a tenant that await a confirmation in their agent.
    OpenPrompts = 28,
    /// One row without a member: the ordinal from which each person's sessions are listed.
    PersonSessionsFrom = 29,
    /// One row without a member: the fingerprints of a tenant's pseudonym keys.
    PseudonymKeys = 30,
    /// One row without a member: a tenant's exceptions in force.
    Exceptions = 31,
    /// Every set of exceptions that a tenant has had, by its digest.
    ExceptionHistory = 32,
    /// One row without a member: the sessions that handed off to a session before it began.
    HandOffSenders = 33,
    /// The access tokens that may not have expired by a running number, and without a member the ends
    /// of that queue.
    LiveTokens = 34,
    /// The totals of the last day by tenant, by person, agent or resource, and by unit.
    DayCounters = 35,
    /// For each agent, the ends of the queue of the counters that it has created.
    DayQueues = 36,
    /// Their keys, by agent and running number.
    DayQueueSlots = 37,
    /// The approvers of each rule that has ever named a group.
    RuleApprovers = 38,
}

/// Returns whether the set with this number has its rows under a session's scope.
fn is_of_session(number: u8) -> bool {
    const OF_SESSION: [Set; 7] = [
        Set::SessionResources,
        Set::SessionSystems,
        Set::SessionCredentials,
        Set::SessionScopes,
        Set::SessionReads,
        Set::SessionCalls,
        Set::SessionOutsideDevelopment,
    ];
    OF_SESSION.iter().any(|set| *set as u8 == number)
}

const _: () = assert!(matches!(CALLS.1.from, [set] if *set == Set::SessionCalls as u8));

/// Returns the scope of a session that begins at an entry. `depth` tells the sessions of one entry
/// apart: 0 for its own, 1 for the parent, and so on.
pub(crate) fn ordered_scope(began: EntryIndex, depth: u8) -> Vec<u8> {
    [&[ORDERED], &key::entry(began)[..], &[depth]].concat()
}

/// Returns the entry at which a row's session began, if its key says so. No earlier entry can have
/// written such a row.
pub(crate) fn began_at(table: Table, key: &[u8]) -> Option<EntryIndex> {
    let (_, rest) = split_ordered(table, key)?;
    Some(EntryIndex(u64::from_be_bytes(*rest.first_chunk()?)))
}

/// Splits the key of a row under an ordered scope: into what all such rows of its table or set begin
/// with, and the rest.
pub(crate) fn split_ordered(table: Table, key: &[u8]) -> Option<(&[u8], &[u8])> {
    match (table, key) {
        (Table::Members, [set, ORDERED, ..]) if is_of_session(*set) => key.split_at_checked(2),
        (Table::Intents, [ORDERED, ..]) => key.split_at_checked(1),
        _ => None,
    }
}
