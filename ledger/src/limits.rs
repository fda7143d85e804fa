//! The limits of the ledger.

pub use proofline_format::limits::*;

/// Longest entry, in bytes: an entry bundle of tlog-tiles carries 16-bit lengths.
pub const ENTRY_BYTES_MAX: usize = 65_535;
/// Most events in one batch.
pub const BATCH_EVENTS_MAX: usize = 4_096;
/// Most bytes of events in one batch.
pub const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Longest command, in bytes: a rule set plus its envelope.
pub const COMMAND_BYTES_MAX: usize = 52 * 1024;
/// Longest collector or operator id, in bytes.
pub const SIGNER_ID_BYTES_MAX: usize = 128;
/// Longest name of a node or log key, in bytes: the limit in policy files.
pub const KEY_NAME_BYTES_MAX: usize = 255;
/// Longest name of the log, in bytes.
pub const ORIGIN_BYTES_MAX: usize = 128;
/// Lanes of one collector.
pub const LANES_MAX: u32 = 64;
/// Recent openings of a lane whose nonces are stored, so that a retry gets the original response.
pub const OPENINGS_KEPT: u64 = 16;
/// Longest chain of a session and its ancestors.
pub const SESSION_DEPTH_MAX: u32 = 32;
/// Leaves of a session tree whose root is stored.
pub const SESSION_CHUNK_LEAVES: u64 = 1_024;
/// Longest validity of a command, in nanoseconds: 24 hours.
pub const COMMAND_LIFE_MAX_NS: u64 = 24 * 3_600 * 1_000_000_000;
/// Longest validity of a command that a passkey signed, in nanoseconds: five minutes.
pub const PASSKEY_COMMAND_LIFE_MAX_NS: u64 = 300 * 1_000_000_000;
/// Most passkeys of one operator.
pub const PASSKEYS_MAX: usize = 8;
/// Most tenants of one passkey.
pub const PASSKEY_TENANTS_MAX: usize = 64;
/// Longest credential id of a passkey, in bytes: the limit of WebAuthn.
pub const CREDENTIAL_ID_BYTES_MAX: usize = 1_023;
/// Longest authenticator data of a passkey's signature, in bytes.
pub const AUTHENTICATOR_DATA_BYTES_MAX: usize = 512;
/// Longest client data of a passkey's signature, in bytes.
pub const CLIENT_DATA_BYTES_MAX: usize = 1_024;
/// Most operators whose passkeys one request for registrations names.
pub const PASSKEY_OPERATORS_PER_REQUEST_MAX: usize = 100;
/// Timeout of an approval request, in nanoseconds: 24 hours.
pub const APPROVAL_WAITS_NS: u64 = 24 * 3_600 * 1_000_000_000;
/// How long an approval covers later calls on its `ask-first` resources, from its request, in
/// nanoseconds: 30 days.
pub const APPROVAL_COVERS_NS: u64 = 30 * 24 * 3_600 * 1_000_000_000;
/// How long a denial or a spawn counts as recent, in nanoseconds: ten minutes.
pub const RECENT_NS: u64 = 600 * 1_000_000_000;
/// Difference between observed time and commit time that triggers a finding, in nanoseconds: one
/// hour.
pub const OBSERVED_GAP_MAX_NS: u64 = 3_600 * 1_000_000_000;
/// Default hourly quota of events per collector.
pub const EVENTS_PER_HOUR_DEFAULT: u64 = 3_600_000;
/// Default hourly quota of new sessions per collector.
pub const SESSIONS_PER_HOUR_DEFAULT: u64 = 100_000;
/// Default hourly quota of committed payload bytes per collector: 16 GiB.
pub const PAYLOAD_BYTES_PER_HOUR_DEFAULT: u64 = 16 << 30;
/// Targets of one containment: the requested one, and those that share its identity.
pub const CONTAINMENT_TARGETS_MAX: usize = 256;
/// Containments that one target can be under at once.
pub const CONTAINMENT_CASES_MAX: usize = 64;
/// Most credentials, and most agent instances, stored per session.
pub const SESSION_USES_MAX: usize = 16;
/// Most credentials stored per session that only its self-reported events name. The newest are
/// kept.
pub const REPORTED_CREDENTIALS_MAX: usize = 64;
/// Most spawning sessions stored per session.
pub const SPAWNERS_MAX: usize = 4;
/// Most ancestor sessions visited per event.
pub const SESSIONS_ABOVE_MAX: usize = 128;
/// Longest reason of a containment or a release, in bytes.
pub const REASON_BYTES_MAX: usize = 1_024;
/// The value at which counters saturate, so that sums in a rule cannot overflow: 2^53.
pub const COUNT_MAX: u64 = 1 << 53;
/// Members of one set of a session.
pub const SESSION_SET_MAX: u64 = 4_096;
/// Most resources and systems that one event inserts into the sets of its session and its
/// ancestors.
pub const MEMBERS_PER_EVENT_MAX: usize = 128;
/// Most rule findings per entry; the most severe are kept.
pub const FINDINGS_MAX: usize = 40;
/// Largest facts stored alongside the log, in bytes. Larger ones are recovered by replay.
pub const FACTS_KEPT_BYTES_MAX: usize = 4_096;
/// Days without an event after which a session loses its sets when its log ends.
pub const SESSION_IDLE_DAYS: u32 = 90;
/// Most resources that an agent is known to have used, and as many tools, servers and credentials.
/// The oldest make room for new ones. Before apply version 4, the limit of all four together.
pub const AGENT_SET_MAX: u64 = 65_536;
/// Most tools, servers, tags and refused calls stored per session.
pub const SESSION_LIST_MAX: usize = 64;
/// A credential with a longer lifetime is a standing credential. In seconds: 12 hours.
pub const STANDING_CREDENTIAL_S: u64 = 12 * 3_600;
/// Definitions of one tool that can be pinned at once.
pub const TOOL_PINS_MAX: usize = 16;
/// Most rules of a rule set before apply version 3.
pub const RULES_MAX: usize = 200;
/// Longest rule set before apply version 3, in bytes. The whole set is stored in its entry.
pub const RULES_BYTES_MAX: usize = 48 * 1_024;
/// Most rules of a rule set, from apply version 3 on.
pub const BUNDLE_RULES_MAX: usize = 1_000;
/// Longest staged part of a bundle, in bytes.
pub const BUNDLE_PART_BYTES_MAX: usize = 40 * 1_024;
/// Most staged parts of one bundle.
pub const BUNDLE_PARTS_MAX: usize = 32;
/// Longest rule, in bytes, excluding comments. This bounds the parser's stack use.
pub const RULE_BYTES_MAX: usize = 4_096;
/// Deepest nesting of the conditions of a rule.
pub const RULE_DEPTH_MAX: usize = 32;
/// The highest apply version that this build supports. It supports all earlier ones.
pub const APPLY_VERSION: u32 = 8;
/// The highest frozen apply version. Later ones are drafts, for development clusters only.
pub const APPLY_VERSION_FINAL: u32 = 7;
/// Longest URL of an outlet, in bytes.
pub const URL_BYTES_MAX: usize = 1_024;
/// Longest id of an outlet or of its key, in bytes. They are used as file names.
pub const OUTLET_ID_BYTES_MAX: usize = 64;
/// Outlets that can be registered.
pub const OUTLETS_MAX: usize = 64;
/// Queue capacity of one outlet. Further messages are counted and dropped, except for one
/// `stream-updated`.
pub const OUTBOX_MAX: u64 = 4_096;
/// Queue length at which a stream's verification is refused.
pub const VERIFIED_BEHIND_MAX: u64 = 16;
/// Longest escalation timeout of an outlet, in seconds: a day.
pub const ESCALATE_AFTER_MAX_S: u32 = 86_400;
/// Longest state of a verification event, in bytes.
pub const VERIFICATION_STATE_BYTES_MAX: usize = 256;
/// Longest error code of a delivery, in bytes.
pub const DELIVERY_ERROR_BYTES_MAX: usize = 64;
/// Tenants without an old enough intent that one page of unresolved intents skips.
pub const TENANTS_SKIPPED_MAX: usize = 256;
/// Most agents scanned for one page when filtering by state.
pub const LOOKED_AT_MAX: usize = 1_000;
/// Most start keys of a lineage query.
pub const LINEAGE_STARTS_MAX: usize = 64;
/// Greatest depth of a lineage query.
pub const LINEAGE_DEPTH_MAX: u32 = 32;
/// Most keys that one lineage query can reach, counted once per direction.
pub const LINEAGE_STATES_MAX: usize = 100_000;
/// Most activities that a tenant's record counts separately, for each log. An activity is one
/// agent, purpose, tool and verdict.
pub const ACTIVITIES_MAX: usize = 10_000;
/// Most entries from before apply version 3 that a tenant's record sends without a gap, for each
/// log, to prove them complete.
pub const UNKEYED_ENTRIES_MAX: u64 = 100_000;
/// Most actions in the sample of an audit pack.
pub const SAMPLE_SIZE_MAX: usize = 1_000;
/// Longest name of a reader, and longest purpose of reading, in bytes.
pub const ACCESS_TEXT_BYTES_MAX: usize = 256;
/// Longest payload, in bytes: 1 MiB.
pub const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Most distinct subjects among the payloads of one event.
pub const SUBJECTS_PER_EVENT_MAX: usize = 8;
/// Most targets linked to one subject that an erasure scans while holds are active.
pub const SUBJECT_TIES_MAX: usize = 4_096;
/// Most holds of one tenant that an erasure scans.
pub const HOLDS_LOOKED_AT_MAX: usize = 4_096;
/// Most distinct owners among the payloads of one event. The payloads of an event with more are not
/// stored.
pub const OWNERS_PER_EVENT_MAX: usize = 256;
/// Most sessions that one erasure names.
pub const ERASED_SESSIONS_MAX: usize = 128;
/// Most quoting payloads that the erasure of an entry names.
pub const ERASED_QUOTES_MAX: usize = 128;
/// Most standing erasures that wait for holds, in all tenants.
pub const WAITING_ERASURES_MAX: usize = 10_000;
/// Most pseudonym keys that the ledger lists for one tenant, including retired ones.
pub const PSEUDONYM_KEYS_MAX: usize = 256;
/// Shortest retention of payloads, in days, from apply version 3 on.
pub const RETENTION_DAYS_MIN: u32 = 1;
/// Shortest retention of payloads before apply version 3, in days: six months.
pub const RETENTION_FLOOR_DAYS: u32 = 183;
/// Longest retention of payloads, in days.
pub const RETENTION_DAYS_MAX: u32 = 36_500;
/// Most keys that may sign one tenant's access tokens at a time.
pub const TOKEN_KEYS_MAX: usize = 32;
/// Longest recorded query, in bytes.
pub const ACCESS_QUESTION_BYTES_MAX: usize = 16 * 1_024;
/// Bytes of the last checkpoint of a log: the genesis of the successor holds it.
pub const LAST_CHECKPOINT_BYTES_MAX: usize = 24 * 1024;
/// Bytes of the keys of operators and nodes in the genesis of a successor.
pub const SUCCESSOR_KEYS_BYTES_MAX: usize = 32 * 1024;
/// The last entries of a log that its successor inherits even if nothing refers to them, so that
/// late reports still find their intents.
pub const RECENT_ENTRIES_INHERITED: u64 = 20_000;
/// How long the ledger remembers a relay's event, or a call after its outcome.
pub const REQUEST_KEPT_NS: u64 = 24 * 3_600 * 1_000_000_000;
/// The same for a call whose end is not known.
pub const OPEN_REQUEST_KEPT_NS: u64 = 7 * REQUEST_KEPT_NS;
/// How long the ledger remembers a denied or held call beyond the end of its log, from the call on.
pub const BLOCKED_CALL_KEPT_NS: u64 = 30 * 24 * 3_600 * 1_000_000_000;
/// Most daily counters that one agent has created and that have not run out.
pub const DAY_COUNTERS_MAX: u64 = 1_000_000;
/// Most groups of one key or passkey.
pub const GROUPS_MAX: usize = 16;
/// Most people of a group that a rule can need.
pub const QUORUM_MAX: u32 = 9;
/// The newest events whose facts a node keeps, for a simulation of rules without a replay.
pub const RECENT_EVENTS_MAX: usize = 20_000;

/// Defines the functions through which the ledger reads the limits that the test kit can make small.
macro_rules! adjustable {
    ($($function:ident: $type:ty = $limit:ident or $shipped:ident;)*) => {$(
        pub(crate) fn $function() -> $type {
            proofline_proto::test_limits::Limit::$limit.or($shipped)
        }
    )*};
}

adjustable! {
    agent_set_max: u64 = AgentSet or AGENT_SET_MAX;
    containment_targets_max: usize = ContainmentTargets or CONTAINMENT_TARGETS_MAX;
    day_counters_max: u64 = DayCounters or DAY_COUNTERS_MAX;
    holds_looked_at_max: usize = HoldsLookedAt or HOLDS_LOOKED_AT_MAX;
    lineage_states_max: usize = LineageStates or LINEAGE_STATES_MAX;
    outbox_max: u64 = Outbox or OUTBOX_MAX;
    recent_entries_inherited: u64 = RecentEntriesInherited or RECENT_ENTRIES_INHERITED;
    reported_credentials_max: usize = ReportedCredentials or REPORTED_CREDENTIALS_MAX;
    session_list_max: usize = SessionList or SESSION_LIST_MAX;
    session_set_max: u64 = SessionSet or SESSION_SET_MAX;
    session_uses_max: usize = SessionUses or SESSION_USES_MAX;
    sessions_above_max: usize = SessionsAbove or SESSIONS_ABOVE_MAX;
    spawners_max: usize = Spawners or SPAWNERS_MAX;
    subject_ties_max: usize = SubjectTies or SUBJECT_TIES_MAX;
}
