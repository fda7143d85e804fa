//! The stored row types of the state tables.

use std::collections::BTreeMap;

use proofline_proto::v1;
use prost::Message;

use crate::crypto::hash::Hash;
use crate::storage::store::{Store, StoreFault, Table};

/// The one row of [`Table::Head`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HeadRow {
    #[prost(string, tag = "1")]
    pub(crate) origin: String,
    #[prost(uint32, tag = "2")]
    pub(crate) apply_version: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) size: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) peaks: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) state_digest: Vec<u8>,
    #[prost(fixed64, tag = "6")]
    pub(crate) last_unix_ns: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) next_session: u64,
    /// Targets that are contained now.
    #[prost(uint64, tag = "8")]
    pub(crate) contained: u64,
    /// Containments so far, released ones too.
    #[prost(uint64, tag = "9")]
    pub(crate) containments: u64,
    /// Holds so far, released ones too.
    #[prost(uint64, tag = "10")]
    pub(crate) holds: u64,
    /// Entries that the newest state commitment covers, 0 before the first.
    #[prost(uint64, tag = "11")]
    pub(crate) committed: u64,
    /// Erasures so far.
    #[prost(uint64, tag = "12")]
    pub(crate) erasures: u64,
    /// The last entry of the log, from the command that orders its end.
    #[prost(message, optional, tag = "13")]
    pub(crate) end: Option<v1::LogEnded>,
    /// Entries of an earlier log were lost, and responders have not confirmed the recovery yet.
    #[prost(bool, tag = "14")]
    pub(crate) unconfirmed: bool,
    /// Entries before this index may be swept, unless something refers to them.
    #[prost(uint64, tag = "15")]
    pub(crate) kept_from: u64,
    /// Every repair of the ledger's time, oldest first.
    #[prost(message, repeated, tag = "16")]
    pub(crate) misdated: Vec<v1::MisdatedStretch>,
}

/// A row of [`Table::Lanes`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LaneRow {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    /// Last accepted in `epoch`; 0 when nothing was.
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
    #[prost(bool, tag = "3")]
    pub(crate) closed: bool,
    /// The newest accepted batch of the lane, in whichever epoch.
    #[prost(message, optional, tag = "4")]
    pub(crate) last: Option<v1::LaneHead>,
}

/// A row of [`Table::LaneNonces`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OpeningRow {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) nonce: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(crate) answer: Option<v1::OpenLaneResponse>,
}

/// How many events of a batch share a stored root.
pub(crate) const BATCH_GROUP_EVENTS: u64 = 8;

/// A row of [`Table::Statements`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatementRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) statement: Option<v1::BatchStatement>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) digest: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(crate) first_index: u64,
    /// The root of each [`BATCH_GROUP_EVENTS`] events. Small batches and older rows have none.
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) group_roots: Vec<u8>,
}

/// A row of [`Table::Collectors`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CollectorRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) registration: Option<v1::RegisterCollector>,
    #[prost(uint64, tag = "2")]
    pub(crate) valid_from: u64,
    #[prost(uint64, optional, tag = "3")]
    pub(crate) revoked_at: Option<u64>,
    /// The leader checks its events for secrets and addresses.
    #[prost(bool, tag = "4")]
    pub(crate) privacy_check: bool,
    /// It was first registered when the ledger listed pseudonym keys.
    #[prost(bool, tag = "5")]
    pub(crate) follows_key_list: bool,
    /// Its calls can be allowed although no tool map has read them.
    #[prost(bool, tag = "6")]
    pub(crate) map_exempt: bool,
}

/// A row of [`Table::Quotas`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct QuotaRow {
    #[prost(uint64, tag = "1")]
    pub(crate) hour: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) events: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) sessions: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) payload_bytes: u64,
}

/// A row of [`Table::Agents`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AgentRow {
    #[prost(enumeration = "v1::AgentState", tag = "1")]
    pub(crate) state: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) first_seen_index: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) first_seen_unix_ns: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) registration: Option<v1::RegisterAgent>,
}

impl AgentRow {
    /// Whether the agent has owners and a revocation path.
    pub(crate) fn is_owned(&self) -> bool {
        let registration = self.registration.as_ref();
        registration.is_some_and(|registration| {
            !registration.business_owner.is_empty()
                && !registration.technical_owner.is_empty()
                && !registration.revocation_paths.is_empty()
        })
    }
}

/// A row of [`Table::Operators`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OperatorRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) key: Option<v1::OperatorKey>,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) revoked_at: Option<u64>,
    #[prost(string, repeated, tag = "3")]
    pub(crate) other_subjects: Vec<String>,
    /// From apply version 7: the entry of its registration.
    #[prost(uint64, tag = "4")]
    pub(crate) registered_at: u64,
}

/// A row of [`Table::Operators`]: the passkeys of one person. They are apart from the signing keys,
/// which a genesis must hold.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PasskeysRow {
    #[prost(string, tag = "1")]
    pub(crate) operator_id: String,
    /// Those that are not revoked, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub(crate) passkeys: Vec<v1::RegisterPasskey>,
    /// The entry that revoked the last one; 0 while there is one.
    #[prost(uint64, tag = "3")]
    pub(crate) revoked_at: u64,
    /// From apply version 7: by tenant, the last entry that enrolled one, since any was revoked.
    #[prost(btree_map = "string, uint64", tag = "4")]
    pub(crate) enrolled_at: std::collections::BTreeMap<String, u64>,
}

/// A row of [`Table::Nodes`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct NodeRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) key: Option<v1::NodeKey>,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) retired_at: Option<u64>,
}

/// A row of [`Table::Sessions`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionRow {
    #[prost(uint64, tag = "1")]
    pub(crate) ordinal: u64,
    #[prost(string, tag = "2")]
    pub(crate) agent_id: String,
    #[prost(message, optional, tag = "3")]
    pub(crate) initiator: Option<v1::Principal>,
    #[prost(string, tag = "4")]
    pub(crate) parent: String,
    #[prost(uint64, tag = "5")]
    pub(crate) first_index: u64,
}

/// A row of [`Table::SessionHeads`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionHeadRow {
    #[prost(uint64, tag = "1")]
    pub(crate) size: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) peaks: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(crate) last_index: u64,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) sealed_at: Option<u64>,
}

/// A row of [`Table::SessionUses`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct UsesRow {
    #[prost(string, repeated, tag = "1")]
    pub(crate) credentials: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub(crate) instances: Vec<String>,
    /// The session used more identities than are stored.
    #[prost(bool, tag = "3")]
    pub(crate) incomplete: bool,
    /// The issuer of each credential that is a token.
    #[prost(btree_map = "string, string", tag = "4")]
    pub(crate) issuers: BTreeMap<String, String>,
    /// From apply version 3 on: the newest credentials that only self-reported events named, oldest
    /// first. Their containment stops the session, but the session's containment never reaches
    /// them.
    #[prost(string, repeated, tag = "5")]
    pub(crate) reported_credentials: Vec<String>,
    /// The credential that was last observed in an attribution. It is never evicted.
    #[prost(string, tag = "6")]
    pub(crate) current_credential: String,
    /// Digests of the newest combinations of parent, attribution and vantage.
    #[prost(bytes = "vec", repeated, tag = "7")]
    pub(crate) identity_digests: Vec<Vec<u8>>,
}

/// A row of [`Table::Spawns`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SpawnsRow {
    #[prost(message, repeated, tag = "1")]
    pub(crate) spawners: Vec<Spawner>,
}

impl SpawnsRow {
    /// Returns the sessions that spawned this one for its agent. Until the session starts, its
    /// agent is unknown, so all spawners count as parents; otherwise a descendant that starts first
    /// would escape containment.
    pub(crate) fn above(self, agent: Option<&str>) -> impl Iterator<Item = String> {
        let spawned = self.spawners.into_iter().filter(move |spawner| {
            spawner.child_agent == ANY_AGENT
                || agent.is_none_or(|agent| spawner.child_agent == agent)
        });
        spawned.map(|spawner| spawner.session_id)
    }
}

/// Stands for the agent of a child that was rejected for its depth. No id has a control character.
pub(crate) const ANY_AGENT: &str = "\0";

/// A session that reported spawning another, and the child's agent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Spawner {
    #[prost(string, tag = "1")]
    pub(crate) session_id: String,
    #[prost(string, tag = "2")]
    pub(crate) child_agent: String,
}

/// A row of [`Table::Contained`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TargetRow {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) cases: Vec<u64>,
}

/// A row of [`Table::ContainmentCases`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CaseRow {
    #[prost(enumeration = "v1::ContainmentAction", tag = "1")]
    pub(crate) action: i32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) targets: Vec<v1::Target>,
    #[prost(uint64, tag = "3")]
    pub(crate) cause_index: u64,
    #[prost(fixed64, tag = "4")]
    pub(crate) began_unix_ns: u64,
    #[prost(uint64, optional, tag = "5")]
    pub(crate) released_by: Option<u64>,
    #[prost(string, tag = "6")]
    pub(crate) reason: String,
    #[prost(string, tag = "7")]
    pub(crate) incident_id: String,
    /// More targets share the contained identity than the case can hold.
    #[prost(bool, tag = "8")]
    pub(crate) incomplete: bool,
    /// The credentials and agent instances of the session are not contained with it.
    #[prost(bool, tag = "9")]
    pub(crate) is_of_session_alone: bool,
    /// Those identities when the containment began.
    #[prost(message, repeated, tag = "10")]
    pub(crate) in_use: Vec<v1::IdentityInUse>,
    /// The issuers of the tokens among the targets.
    #[prost(btree_map = "string, string", tag = "11")]
    pub(crate) issuers: BTreeMap<String, String>,
    /// Its own hold, while that may end with its release; 0 once an incident is linked to it.
    #[prost(uint64, tag = "12")]
    pub(crate) own_hold: u64,
}

/// A row of [`Table::Outlets`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OutletRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) outlet: Option<v1::Outlet>,
    #[prost(enumeration = "v1::OutletState", tag = "2")]
    pub(crate) state: i32,
    /// The entry that put it into its state.
    #[prost(uint64, tag = "3")]
    pub(crate) state_by: u64,
    #[prost(fixed64, tag = "4")]
    pub(crate) active_since_unix_ns: u64,
    /// The number of queued messages.
    #[prost(uint64, tag = "5")]
    pub(crate) pending: u64,
    /// Messages dropped because the queue was full.
    #[prost(uint64, tag = "6")]
    pub(crate) dropped: u64,
    /// Changes whose subject it cannot address.
    #[prost(uint64, tag = "7")]
    pub(crate) not_addressable: u64,
    /// Entry of its newest delivery, 0 before the first.
    #[prost(uint64, tag = "8")]
    pub(crate) last_index: u64,
    /// A `stream-updated` is queued. Never under apply version 1.
    #[prost(bool, tag = "9")]
    pub(crate) update_waits: bool,
}

/// A row of [`Table::Outbox`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OutboxRow {
    #[prost(uint64, tag = "1")]
    pub(crate) containment_id: u64,
    #[prost(enumeration = "v1::ContainmentChange", tag = "2")]
    pub(crate) change: i32,
    /// When the change was committed.
    #[prost(fixed64, tag = "3")]
    pub(crate) committed_unix_ns: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) signal: Option<v1::Signal>,
    /// It was also enqueued for the escalation outlet.
    #[prost(bool, tag = "5")]
    pub(crate) escalated: bool,
    /// The outlet that escalated it; empty if none did.
    #[prost(string, tag = "6")]
    pub(crate) escalated_from: String,
}

/// A row of [`Table::Servers`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServerRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) registration: Option<v1::RegisterServer>,
    #[prost(fixed64, tag = "2")]
    pub(crate) first_seen_unix_ns: u64,
}

/// A row of [`Table::RuleSets`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RuleSetRow {
    #[prost(string, tag = "1")]
    pub(crate) rules: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) simulation_digest: Vec<u8>,
    #[prost(fixed64, tag = "4")]
    pub(crate) activated_unix_ns: u64,
    /// With its whole stream.
    #[prost(message, optional, tag = "5")]
    pub(crate) bundle: Option<v1::RuleBundle>,
}

/// A row of [`Table::Approvals`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ApprovalRow {
    #[prost(string, tag = "1")]
    pub(crate) tenant_id: String,
    #[prost(string, tag = "2")]
    pub(crate) session_id: String,
    #[prost(string, tag = "3")]
    pub(crate) agent_id: String,
    /// The latest entry that requested the approval.
    #[prost(uint64, tag = "4")]
    pub(crate) intent_index: u64,
    /// For whom the agent acts.
    #[prost(message, optional, tag = "5")]
    pub(crate) requester: Option<v1::Principal>,
    #[prost(string, repeated, tag = "6")]
    pub(crate) rules: Vec<String>,
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) action_digest: Vec<u8>,
    /// Unspecified until resolved.
    #[prost(enumeration = "v1::Verdict", tag = "8")]
    pub(crate) verdict: i32,
    #[prost(fixed64, tag = "9")]
    pub(crate) expires_unix_ns: u64,
    #[prost(uint64, tag = "10")]
    pub(crate) resolved_index: u64,
    /// The entry that consumed the approval.
    #[prost(uint64, optional, tag = "11")]
    pub(crate) used_by: Option<u64>,
    #[prost(fixed64, tag = "12")]
    pub(crate) asked_unix_ns: u64,
    /// The entry that withdrew the approval.
    #[prost(uint64, optional, tag = "13")]
    pub(crate) withdrawn_by: Option<u64>,
    /// The requester answered, and no second person did.
    #[prost(bool, tag = "14")]
    pub(crate) is_confirmation: bool,
    /// The end of the scope that the approver chose; 0 if they chose none.
    #[prost(fixed64, tag = "15")]
    pub(crate) scope_until_unix_ns: u64,
    /// Those who have approved, if a rule names a group.
    #[prost(message, repeated, tag = "16")]
    pub(crate) approvers: Vec<v1::Approver>,
    /// From apply version 7: the operators who signed the last answer.
    #[prost(string, repeated, tag = "17")]
    pub(crate) signers: Vec<String>,
}

/// A row of [`Table::Incidents`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct IncidentRow {
    #[prost(string, tag = "1")]
    pub(crate) title: String,
    #[prost(enumeration = "v1::Severity", tag = "2")]
    pub(crate) severity: i32,
    /// Empty while only containments have named the incident.
    #[prost(message, repeated, tag = "3")]
    pub(crate) steps: Vec<v1::IncidentStep>,
    #[prost(enumeration = "v1::IncidentCause", tag = "4")]
    pub(crate) cause: i32,
    #[prost(uint64, repeated, tag = "5")]
    pub(crate) containments: Vec<u64>,
}

/// A row of [`Table::Holds`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HoldRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) target: Option<v1::Target>,
    #[prost(string, tag = "2")]
    pub(crate) matter: String,
    #[prost(string, tag = "3")]
    pub(crate) authority: String,
    #[prost(uint64, tag = "4")]
    pub(crate) placed_index: u64,
    /// The containment that placed it; 0 if placed manually.
    #[prost(uint64, tag = "5")]
    pub(crate) containment_id: u64,
    #[prost(uint64, optional, tag = "6")]
    pub(crate) released_by: Option<u64>,
}

/// A row of [`Table::Erasures`] and of [`Table::ErasureLog`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ErasureRow {
    #[prost(string, tag = "1")]
    pub(crate) tenant_id: String,
    #[prost(string, tag = "2")]
    pub(crate) issuer: String,
    #[prost(string, tag = "3")]
    pub(crate) subject: String,
    /// The entry with the signed command. The payloads of earlier entries are erased.
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
    /// When it was carried out.
    #[prost(fixed64, tag = "5")]
    pub(crate) at_unix_ns: u64,
    /// From apply version 3 on, for a subject: the first entry whose owners count.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) owners_from: Option<u64>,
    /// In [`Table::ErasureLog`], instead of a subject: the command, without its ground.
    #[prost(message, optional, tag = "7")]
    pub(crate) payloads: Option<v1::ErasePayloads>,
    /// The entry that carried it out, if a hold had deferred it.
    #[prost(uint64, optional, tag = "8")]
    pub(crate) carried_out_by: Option<u64>,
}

/// A row of [`Table::Retention`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RetentionRow {
    #[prost(string, tag = "1")]
    pub(crate) tenant_id: String,
    #[prost(uint32, tag = "2")]
    pub(crate) days: u32,
    /// The entry.
    #[prost(uint64, tag = "3")]
    pub(crate) set_by: u64,
}

/// A row of [`Table::AwaitedParents`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AwaitedRow {
    #[prost(uint32, tag = "1")]
    pub(crate) height: u32,
}

/// Reads a row as its type.
pub(crate) fn decode<T: Message + Default>(
    table: Table,
    key: &[u8],
    value: &[u8],
) -> Result<T, StoreFault> {
    T::decode(value).map_err(|_| table.damaged(key))
}

/// Reads the row under `key` as its type.
pub(crate) fn read<T: Message + Default>(
    store: &impl Store,
    table: Table,
    key: &[u8],
) -> Result<Option<T>, StoreFault> {
    store
        .get(table, key)?
        .map(|value| decode(table, key, &value))
        .transpose()
}

/// Joins hashes into one value.
pub(crate) fn join(hashes: &[Hash]) -> Vec<u8> {
    hashes.iter().flat_map(|hash| hash.0).collect()
}

/// Splits a value into hashes; `None` when its length is no multiple of 32.
pub(crate) fn split(bytes: &[u8]) -> Option<Vec<Hash>> {
    let (chunks, rest) = bytes.as_chunks();
    rest.is_empty()
        .then(|| chunks.iter().copied().map(Hash).collect())
}
