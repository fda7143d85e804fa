//! The key-value interface through which the state machine reads its state, and the change set that
//! it writes.
//!
//! There are two real implementations: RocksDB in the node, and [`MapStore`] for tests, replay and
//! audit.

use std::collections::BTreeMap;

use thiserror::Error;

/// Declares the tables, each with its number, its name in a store, and four attributes. Numbers and
/// names appear in digests and on disk, so they never change.
///
/// - `Digested`: the state digest covers the rows, because later decisions read them. `Omitted`:
///   the entries alone determine them, or no decision reads them.
/// - `Present` or `Absent`: whether lookups usually hit or miss.
/// - `Held`: nearly every batch rereads the rows, so they are cached between applies. `Read`: they
///   are not cached.
/// - `Inherited`: the next log begins with the rows. `Left`: they stay with their log, except those
///   that `succession` picks. `Swept`: they remain in the state, and each node garbage-collects
///   unreferenced rows in the background.
macro_rules! tables {
    ($($(#[$about:meta])* $table:ident = $number:literal $name:literal $digest:ident $lookups:ident $memory:ident $fate:ident;)*) => {
        /// Names one keyspace. Keys sort as bytes; every integer in a key is big-endian, every
        /// string is length-prefixed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Table {
            $($(#[$about])* $table = $number,)*
        }

        impl Table {
            /// Every table, in the order of its number.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$table),*];

            /// Returns the name under which a store keeps the table.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$table => $name,)*
                }
            }

            /// Returns whether lookups in the table usually hit or miss.
            pub const fn lookups(self) -> Lookups {
                match self {
                    $(Self::$table => Lookups::$lookups,)*
                }
            }

            const fn digest(self) -> Digest {
                match self {
                    $(Self::$table => Digest::$digest,)*
                }
            }

            const fn fate(self) -> Fate {
                match self {
                    $(Self::$table => Fate::$fate,)*
                }
            }

            const fn memory(self) -> Memory {
                match self {
                    $(Self::$table => Memory::$memory,)*
                }
            }
        }
    };
}

/// Whether lookups in a table usually hit or miss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookups {
    /// Lookups usually hit, so a Bloom filter would not help.
    Present,
    /// Lookups often miss.
    Absent,
}

/// Whether the state digest covers a table.
#[derive(Clone, Copy)]
enum Digest {
    Digested,
    Omitted,
}

/// Whether rows are cached between applies.
#[derive(Clone, Copy)]
enum Memory {
    Held,
    Read,
}

/// What becomes of a table when its log ends.
#[derive(Clone, Copy)]
enum Fate {
    Inherited,
    Left,
    Swept,
}

tables! {
    /// One row: tree size and frontier, state digest, last committed time, counters.
    Head = 0 "head" Omitted Present Read Left;
    /// Entry index -> exact entry bytes.
    Entries = 1 "entries" Omitted Present Read Swept;
    /// Tile number -> the 256 leaf hashes of a full level-0 tile of the log tree.
    LogTiles = 2 "log_tiles" Omitted Present Read Left;
    /// Level (from 1) and number -> one hash of a higher tile row. Also level 0 and the number of
    /// a full tile -> the root of each 16 of its leaves.
    LogHashes = 3 "log_hashes" Omitted Present Read Left;
    /// Collector, lane, epoch, sequence -> what was signed, and where its events begin.
    Statements = 4 "statements" Omitted Absent Read Left;
    /// Collector and lane -> the lane's head.
    Lanes = 5 "lanes" Digested Absent Held Inherited;
    /// Collector, lane and recent epoch -> nonce of the `OpenLane`, and its response.
    LaneNonces = 6 "lane_nonces" Digested Absent Read Left;
    /// Collector, lane and epoch -> the entry that recorded an equivocation.
    Equivocations = 7 "equivocations" Digested Absent Read Left;
    /// Collector id -> registration.
    Collectors = 8 "collectors" Digested Absent Held Inherited;
    /// Collector id -> what it used of its quota in the current hour.
    Quotas = 9 "quotas" Digested Absent Held Inherited;
    /// Tenant and agent id -> agent.
    Agents = 10 "agents" Digested Absent Held Inherited;
    /// Operator id -> key and roles.
    Operators = 11 "operators" Digested Absent Read Inherited;
    /// Identity, role and tenant -> nothing: the row is the grant.
    Grants = 12 "grants" Digested Absent Read Inherited;
    /// Node id -> cosigner key.
    Nodes = 13 "nodes" Digested Present Read Inherited;
    /// Expiry and nonce of a command that was accepted.
    CommandNonces = 14 "command_nonces" Digested Absent Read Left;
    /// Subject and entry index of each command, to find the registrations of a key.
    Commands = 15 "commands" Omitted Present Read Inherited;
    /// Tenant and session id -> binding and ordinal.
    Sessions = 16 "sessions" Digested Absent Read Inherited;
    /// Session ordinal -> size, frontier, last entry.
    SessionHeads = 17 "session_heads" Omitted Present Read Inherited;
    /// Session ordinal and position -> entry index and leaf.
    SessionLeaves = 18 "session_leaves" Omitted Present Read Left;
    /// Session ordinal and chunk -> root of 1,024 leaves.
    SessionChunks = 19 "session_chunks" Omitted Present Read Left;
    /// Tenant and id of a declared parent session that has not been seen yet -> height of its
    /// subtree.
    AwaitedParents = 20 "awaited_parents" Digested Absent Read Inherited;
    /// The newest published checkpoint; and entry index of a change of nodes -> the one that was
    /// the newest then. Also the number of an earlier log -> the proof of its last entry.
    Checkpoint = 21 "checkpoint" Omitted Present Read Left;
    /// Session ordinal -> credentials and agent instances that the session was seen with.
    SessionUses = 22 "session_uses" Digested Absent Read Inherited;
    /// Tenant and session id -> the sessions that said they spawned it.
    Spawns = 23 "spawns" Digested Absent Held Inherited;
    /// Contained target -> its containments.
    Contained = 24 "contained" Digested Absent Held Inherited;
    /// Number of a containment -> its action and targets.
    ContainmentCases = 25 "containment_cases" Digested Present Read Inherited;
    /// Entry index of each containment change.
    ContainmentLog = 26 "containment_log" Omitted Present Read Inherited;
    /// Tenant and session id -> the session's counters.
    SessionCounts = 27 "session_counts" Digested Absent Held Inherited;
    /// Tenant and session id -> the session's traits: tools, tags, taint, refusals.
    SessionTraits = 28 "session_traits" Digested Absent Held Inherited;
    /// Set, owner of the set and member -> who touched it.
    Members = 29 "members" Digested Absent Held Inherited;
    /// Tenant and agent id -> what the agent did in the current hour.
    AgentCounts = 30 "agent_counts" Digested Absent Held Inherited;
    /// Tenant and resource -> its owner.
    ResourceOwners = 31 "resource_owners" Digested Absent Held Inherited;
    /// Tenant and credential -> the session it was issued to or first seen in.
    CredentialsSeen = 32 "credentials_seen" Digested Absent Held Inherited;
    /// Tenant and server id -> registration of an MCP server.
    Servers = 33 "servers" Digested Absent Held Inherited;
    /// Tenant, server and tool -> definitions of the tool.
    ToolDefinitions = 34 "tool_definitions" Digested Absent Held Inherited;
    /// Tenant, store and record -> who wrote a memory last.
    MemoryRecords = 35 "memory_records" Digested Absent Read Inherited;
    /// Session and event id of an intent, and whether it was allowed -> its entry. Also
    /// collector, session and id of an event that is deduplicated -> its entry.
    Intents = 36 "intents" Digested Absent Held Swept;
    /// Tenant and entry index of an intent that was allowed and has no outcome -> when it was
    /// committed.
    Unresolved = 37 "unresolved" Omitted Present Read Inherited;
    /// Tenant and purpose id -> what was declared.
    Purposes = 38 "purposes" Digested Absent Read Inherited;
    /// Tenant, session and action digest -> the approval request and its resolution.
    Approvals = 39 "approvals" Digested Absent Read Inherited;
    /// Entry index of an activation -> the rule set; the last is the active one.
    RuleSets = 40 "rule_sets" Digested Present Read Inherited;
    /// Entry index of an event on which a rule fired -> its facts.
    DecisionFacts = 41 "decision_facts" Omitted Present Read Left;
    /// Tenant and incident id -> the stages that it reached.
    Incidents = 42 "incidents" Digested Absent Read Inherited;
    /// Number of a hold -> what must not be erased.
    Holds = 43 "holds" Digested Present Read Inherited;
    /// Outlet id -> registration, state, counts.
    Outlets = 44 "outlets" Digested Present Read Inherited;
    /// Outlet id, entry index of a change and ordinal -> a queued message.
    Outbox = 45 "outbox" Digested Absent Read Inherited;
    /// Number of a containment and entry index -> nothing: an event that it covered, or a delivery
    /// that reports it.
    AfterContainment = 46 "after_containment" Omitted Present Read Inherited;
    /// Outlet id and entry index -> nothing: a delivery of the outlet.
    Deliveries = 47 "deliveries" Omitted Present Read Inherited;
    /// Entry index of a state commitment -> what it committed to; the last is the newest.
    StateCommitments = 48 "state_commitments" Digested Present Read Left;
    /// The log size that the tables below cover, and how far a received index is checked.
    KeyIndex = 49 "key_index" Omitted Present Read Left;
    /// Hash of a key -> its count, the frontier of its list, and the indexes of the block that is
    /// not full.
    KeyHeads = 50 "key_heads" Omitted Absent Read Left;
    /// Hash of a key and number -> 64 indexes of its list.
    KeyBlocks = 51 "key_blocks" Omitted Present Read Left;
    /// Hash of a key, level (from 1) and number -> root of 64^level leaves of its list.
    KeyHashes = 52 "key_hashes" Omitted Present Read Left;
    /// Depth and leading nibbles of a key's hash -> sixteen slots of the map.
    KeyMap = 53 "key_map" Omitted Absent Read Left;
    /// List, tenant, state and number -> the key of the listed row.
    Listed = 54 "listed" Omitted Present Read Inherited;
    /// Tenant, what a hold is on, and number of the hold -> nothing.
    HeldTargets = 55 "held_targets" Digested Absent Read Inherited;
    /// Tenant, issuer, subject, and a target linked to the subject's payloads -> nothing. Also the
    /// same for a session.
    SubjectTies = 56 "subject_ties" Digested Absent Held Inherited;
    /// An erasure scope -> its newest erasure. Also the deferred erasures, and one row: the entry
    /// that raised the apply version to 3.
    Erasures = 57 "erasures" Digested Absent Read Inherited;
    /// Ordinal of an erasure, from 1 -> the erasure.
    ErasureLog = 58 "erasure_log" Omitted Present Read Inherited;
    /// Tenant -> how long payloads are kept.
    Retention = 59 "retention" Digested Absent Read Inherited;
}

impl Table {
    /// The tables that each node builds locally from the entries. It takes them from another node
    /// only through [`crate::received_index`].
    pub const OF_ONE_NODE: [Self; 5] = [
        Self::KeyIndex,
        Self::KeyHeads,
        Self::KeyBlocks,
        Self::KeyHashes,
        Self::KeyMap,
    ];

    /// Returns the table of this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }

    /// Returns the fault for a row of this table that is missing or invalid.
    pub(crate) fn damaged(self, key: &[u8]) -> StoreFault {
        StoreFault::Damaged {
            table: self,
            key: key.to_vec(),
        }
    }

    /// Returns whether the state digest covers the rows of the table.
    pub(crate) const fn is_digested(self) -> bool {
        matches!(self.digest(), Digest::Digested)
    }

    /// Returns whether the next log begins with the rows of the table.
    pub const fn is_inherited(self) -> bool {
        matches!(self.fate(), Fate::Inherited)
    }

    /// Returns whether the next log begins with this table empty.
    pub const fn is_left(self) -> bool {
        matches!(self.fate(), Fate::Left)
    }

    /// Returns whether rows of the table are cached between applies.
    pub(crate) const fn is_cached(self) -> bool {
        matches!(self.memory(), Memory::Held)
    }
}

/// A failure of the local store. It says nothing about the input, and the replica that sees it must
/// stop.
#[derive(Debug, Error)]
pub enum StoreFault {
    /// The disk or the database failed.
    #[error("reading table {table} failed: {reason}", table = table.name())]
    Unreadable {
        /// Table that was read.
        table: Table,
        /// The store's error message.
        reason: String,
    },
    /// The store's data differs from what was written.
    #[error("reading table {table} failed: {reason}", table = table.name())]
    Corrupted {
        /// Table that was read.
        table: Table,
        /// The store's error message.
        reason: String,
    },
    /// A row exists, but is not one that this ledger writes.
    #[error("table {table} holds a damaged row under key {key:02x?}", table = table.name())]
    Damaged {
        /// Table of the row.
        table: Table,
        /// Its key.
        key: Vec<u8>,
    },
}

/// One row of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Exact key.
    pub key: Vec<u8>,
    /// Exact value.
    pub value: Vec<u8>,
}

/// Which way a scan walks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Smallest key first.
    Ascending,
    /// Greatest key first.
    Descending,
}

/// Keys from `from` (included) to `to` (excluded).
#[derive(Clone, Copy, Debug)]
pub struct KeyRange<'a> {
    /// First key.
    pub from: &'a [u8],
    /// First key after the range.
    pub to: &'a [u8],
}

/// Reads state. An implementation serves one consistent state: the result of the last committed
/// [`Changes`].
pub trait Store {
    /// Returns the value under `key`.
    ///
    /// # Errors
    /// [`StoreFault`] when the store itself fails; a missing key is `None`.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault>;

    /// Returns at most `limit` rows of `range`.
    ///
    /// # Errors
    /// [`StoreFault`] when the store itself fails; an empty range gives an empty result.
    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault>;
}

/// The rows of an inherited table that are swept: there is one for each call.
pub(crate) const CALLS: (Table, KeyRange<'static>) = (
    Table::Members,
    KeyRange {
        from: &[11],
        to: &[12],
    },
);

/// A store that a replay can fill.
pub trait WritableStore: Store {
    /// Commits `changes` atomically.
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault>;

    /// Removes what stays with a log that ends: the tables that are [left](Table::is_left).
    fn leave_log(&mut self) -> Result<(), StoreFault>;
}

/// One row to write (`Some`) or to remove (`None`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Table of the row.
    pub table: Table,
    /// Exact key.
    pub key: Vec<u8>,
    /// New value, or `None` to remove the row.
    pub value: Option<Vec<u8>>,
}

/// The writes of one apply, to be committed atomically. No key occurs twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The rows, in no promised order.
    pub rows: Vec<Change>,
}

/// A [`Change`] that is borrowed: table, key and value.
pub type ChangeRef<'a> = (Table, &'a [u8], Option<&'a [u8]>);

impl Changes {
    /// Returns the rows, borrowed.
    pub fn iter(&self) -> impl Iterator<Item = ChangeRef<'_>> + Clone {
        self.rows
            .iter()
            .map(|row| (row.table, row.key.as_slice(), row.value.as_deref()))
    }
}

impl<'a> FromIterator<ChangeRef<'a>> for Changes {
    fn from_iter<I: IntoIterator<Item = ChangeRef<'a>>>(rows: I) -> Self {
        let owned = |(table, key, value): ChangeRef<'_>| Change {
            table,
            key: key.to_vec(),
            value: value.map(<[u8]>::to_vec),
        };
        Self {
            rows: rows.into_iter().map(owned).collect(),
        }
    }
}

/// An ordered map in memory.
#[derive(Clone, Debug, Default)]
pub struct MapStore {
    tables: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
}

impl MapStore {
    /// Commits `changes` atomically.
    pub fn commit(&mut self, changes: Changes) {
        for Change { table, key, value } in changes.rows {
            match value {
                Some(value) => self.tables.insert((table, key), value),
                None => self.tables.remove(&(table, key)),
            };
        }
    }
}

impl WritableStore for MapStore {
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault> {
        self.commit(changes);
        Ok(())
    }

    fn leave_log(&mut self) -> Result<(), StoreFault> {
        self.tables.retain(|(table, _), _| !table.is_left());
        Ok(())
    }
}

/// Returns whether the next log inherits a row unconditionally.
pub(crate) fn is_inherited(table: Table, key: &[u8]) -> bool {
    let (of_calls, calls) = CALLS;
    table.is_inherited() && !(table == of_calls && (calls.from..calls.to).contains(&key))
}

impl Store for MapStore {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        Ok(self.tables.get(&(table, key.to_vec())).cloned())
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        if range.from >= range.to {
            return Ok(Vec::new());
        }
        let rows = self
            .tables
            .range((table, range.from.to_vec())..(table, range.to.to_vec()));
        let row = |((_, key), value): (&(Table, Vec<u8>), &Vec<u8>)| Row {
            key: key.clone(),
            value: value.clone(),
        };
        Ok(match direction {
            Direction::Ascending => rows.map(row).take(limit).collect(),
            Direction::Descending => rows.rev().map(row).take(limit).collect(),
        })
    }
}
