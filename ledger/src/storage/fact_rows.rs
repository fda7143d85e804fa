//! The rows that facts are computed from.

use prost::Message;

use crate::limits::{ID_BYTES_MAX, session_list_max};
use crate::storage::row;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

/// A row of [`Table::SessionCounts`]: the session state that nearly every event changes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionCounts {
    #[prost(uint64, tag = "1")]
    pub(crate) calls: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) resources: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) systems: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) records: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) bytes_read: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) bytes_out: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) amount: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) tokens: u64,
    #[prost(uint64, tag = "9")]
    pub(crate) denied: u64,
    #[prost(uint64, tag = "10")]
    pub(crate) failed: u64,
    #[prost(uint64, tag = "11")]
    pub(crate) writes: u64,
    #[prost(uint64, tag = "12")]
    pub(crate) deletes: u64,
    #[prost(uint64, tag = "13")]
    pub(crate) credentials: u64,
    #[prost(uint64, tag = "14")]
    pub(crate) scopes: u64,
    #[prost(uint64, tag = "15")]
    pub(crate) spawned: u64,
    #[prost(uint64, tag = "16")]
    pub(crate) classification: u64,
    #[prost(uint64, tag = "17")]
    pub(crate) egress: u64,
    #[prost(uint64, tag = "18")]
    pub(crate) turn_calls: u64,
    #[prost(uint64, tag = "19")]
    pub(crate) turn_writes: u64,
    #[prost(uint64, tag = "20")]
    pub(crate) reach_resources: u64,
    #[prost(uint64, tag = "21")]
    pub(crate) reach_systems: u64,
    #[prost(bool, tag = "22")]
    pub(crate) overflow: bool,
    /// The total amount of allowed intents, and from apply version 7 what was paid beyond that.
    #[prost(uint64, tag = "25")]
    pub(crate) asked: u64,
    /// The turn number, from 0.
    #[prost(uint64, tag = "23")]
    pub(crate) turn: u64,
    #[prost(uint64, tag = "24")]
    pub(crate) writes_failed: u64,
    #[prost(uint64, tag = "26")]
    pub(crate) outside_development: u64,
    #[prost(uint64, tag = "27")]
    pub(crate) reach_outside_development: u64,
    /// See [`crate::storage::session_scope`]. This and the later fields are of apply version 4.
    #[prost(bytes = "vec", tag = "28")]
    pub(crate) scope: Vec<u8>,
    /// The day of the last event of the session, or of a confirmed descendant.
    #[prost(uint32, optional, tag = "29")]
    pub(crate) active_day: Option<u32>,
    /// What `active_day` was when its sets were last removed.
    #[prost(uint32, optional, tag = "30")]
    pub(crate) forgotten_day: Option<u32>,
    /// The turn in which it last lost members.
    #[prost(uint64, optional, tag = "31")]
    pub(crate) forgotten_turn: Option<u64>,
    /// Whether it or a descendant lost members, so that its counters may be too high.
    #[prost(bool, tag = "32")]
    pub(crate) overcounts: bool,
    /// Whether it may have blocked resources. Other sessions need not look for them.
    #[prost(bool, tag = "33")]
    pub(crate) has_blocked_calls: bool,
    /// The fingerprints of its newest calls, oldest first.
    #[prost(fixed32, repeated, tag = "34")]
    pub(crate) recent_calls: Vec<u32>,
    /// The records that allowed calls have asked for, and not yet returned. From apply version 7.
    #[prost(uint64, tag = "35")]
    pub(crate) reserved_records: u64,
}

/// A row of [`Table::SessionTraits`]: the session state that rarely changes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionTraits {
    /// The parent session: the declared parent, or the session that spawned this one.
    #[prost(string, tag = "1")]
    pub(crate) above: String,
    #[prost(string, repeated, tag = "2")]
    pub(crate) tools: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub(crate) servers: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub(crate) tags: Vec<String>,
    /// The first owner whose data the session touched.
    #[prost(string, tag = "5")]
    pub(crate) owner: String,
    #[prost(bool, tag = "6")]
    pub(crate) tainted: bool,
    #[prost(fixed64, tag = "7")]
    pub(crate) stepped_up_unix_ns: u64,
    #[prost(string, tag = "8")]
    pub(crate) step_up_acr: String,
    #[prost(message, repeated, tag = "9")]
    pub(crate) refusals: Vec<RefusedTool>,
    #[prost(message, repeated, tag = "10")]
    pub(crate) reads: Vec<SystemReads>,
    /// The first purpose that the session named.
    #[prost(string, tag = "11")]
    pub(crate) purpose: String,
    /// When the newest denials happened, oldest first.
    #[prost(fixed64, repeated, tag = "12")]
    pub(crate) denied_unix_ns: Vec<u64>,
    /// When the newest sub-agents were spawned, oldest first.
    #[prost(fixed64, repeated, tag = "13")]
    pub(crate) spawned_unix_ns: Vec<u64>,
    /// The purpose that the session is bound to, if that is not the first one.
    #[prost(string, tag = "14")]
    pub(crate) later_purpose: String,
    /// The credential that the session is bound to. The whole of it is in
    /// [`crate::storage::sets::Set::SessionCredential`].
    #[prost(string, tag = "15")]
    pub(crate) credential_id: String,
    /// The tools that returned records which could not be counted, each after its server.
    #[prost(string, repeated, tag = "16")]
    pub(crate) uncounted_tools: Vec<String>,
}

/// How many distinct resources of a system a session read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SystemReads {
    #[prost(string, tag = "1")]
    pub(crate) system: String,
    #[prost(uint64, tag = "2")]
    pub(crate) resources: u64,
}

/// How often a tool was refused on a resource.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RefusedTool {
    #[prost(string, tag = "1")]
    pub(crate) tool: String,
    #[prost(string, tag = "2")]
    pub(crate) resource: String,
    #[prost(uint64, tag = "3")]
    pub(crate) times: u64,
    /// Whether a ledger verdict denied it.
    #[prost(bool, tag = "4")]
    pub(crate) denied: bool,
    /// How many of these were attempted and failed.
    #[prost(uint64, tag = "5")]
    pub(crate) failures: u64,
}

/// A row of [`Table::AgentCounts`]: what an agent did in one hour, over all sessions, and how large
/// its sets are.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AgentCounts {
    #[prost(uint64, tag = "1")]
    pub(crate) hour: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) calls: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) tokens: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) denied: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) new_tools: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) new_resources: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) new_credentials: u64,
    /// The members that its sets got before apply version 4.
    #[prost(uint64, tag = "8")]
    pub(crate) seen: u64,
    /// The members that each set got since. See [`crate::storage::agent_sets`].
    #[prost(message, optional, tag = "9")]
    pub(crate) added: Option<AddedMembers>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AddedMembers {
    #[prost(uint64, tag = "1")]
    pub(crate) resources: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) tools: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) servers: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) credentials: u64,
}

/// A row of [`Table::CredentialsSeen`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CredentialRow {
    /// The session that it was issued to, or first seen in.
    #[prost(string, tag = "1")]
    pub(crate) session: String,
    #[prost(fixed64, tag = "2")]
    pub(crate) first_seen_unix_ns: u64,
}

/// A row of [`Table::ToolDefinitions`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ToolRow {
    /// The definition that was seen first.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) first: Vec<u8>,
    /// The newest.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) newest: Vec<u8>,
    #[prost(fixed64, tag = "3")]
    pub(crate) newest_unix_ns: u64,
    #[prost(string, tag = "4")]
    pub(crate) server: String,
    #[prost(string, tag = "5")]
    pub(crate) name: String,
    /// Definitions pinned by operators. If there are any, the first is accepted only if it is among
    /// them.
    #[prost(bytes = "vec", repeated, tag = "6")]
    pub(crate) pinned: Vec<Vec<u8>>,
    /// The newest change that only an agent reported. It is listed, and judges no other agent's
    /// calls. From apply version 3.
    #[prost(message, optional, tag = "7")]
    pub(crate) reported: Option<ReportedChange>,
}

/// The first and the newest definition of a tool, as one agent reported them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReportedChange {
    #[prost(string, tag = "1")]
    pub(crate) agent: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) first: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) newest: Vec<u8>,
    #[prost(fixed64, tag = "4")]
    pub(crate) unix_ns: u64,
}

/// A row of [`Table::MemoryRecords`]: the last writer of a record.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct MemoryRow {
    #[prost(string, tag = "1")]
    pub(crate) agent: String,
    #[prost(bool, tag = "2")]
    pub(crate) tainted: bool,
    /// The entry that last wrote the record, and its session.
    #[prost(uint64, tag = "3")]
    pub(crate) writer_index: u64,
    #[prost(string, tag = "4")]
    pub(crate) writer_session: String,
}

impl SessionTraits {
    /// Returns the purpose that the session itself is bound to; empty if it has none.
    pub(crate) fn bound_purpose(&self) -> &str {
        if self.later_purpose.is_empty() {
            &self.purpose
        } else {
            &self.later_purpose
        }
    }

    /// Counts the first read of a resource in a system, and returns whether it fit within the
    /// limit.
    pub(crate) fn count_read(&mut self, system: &str) -> bool {
        if let Some(known) = self.reads.iter_mut().find(|reads| reads.system == system) {
            known.resources = known.resources.saturating_add(1);
        } else if self.reads.len() < session_list_max() && system.len() <= ID_BYTES_MAX {
            self.reads.push(SystemReads {
                system: system.to_owned(),
                resources: 1,
            });
        } else {
            return false;
        }
        true
    }
}

/// Memory overhead per string.
const TEXT_BYTES: usize = 48;

/// A cache of decoded traits. Few events change them, so the row rarely needs decoding again.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedTraits {
    pub(crate) traits: SessionTraits,
    pub(crate) row: Vec<u8>,
}

impl CachedTraits {
    #[cfg(test)]
    pub(crate) fn from_row(row: Vec<u8>) -> Box<Self> {
        Box::new(Self {
            row,
            ..Self::default()
        })
    }

    /// Returns their approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        let traits = &self.traits;
        let texts = traits.tools.len()
            + traits.servers.len()
            + traits.tags.len()
            + 2 * traits.refusals.len()
            + traits.reads.len();
        size_of::<Self>() + 2 * self.row.len() + TEXT_BYTES * texts
    }

    /// Decodes the traits from a row, unless the row is unchanged.
    pub(crate) fn read(
        &mut self,
        writes: &WriteSet<'_>,
        found: RowHandle,
    ) -> Result<(), StoreFault> {
        writes.see(found, |key, row| {
            // A missing row reads as all defaults.
            let row = row.unwrap_or_default();
            if row != self.row {
                *self = Self {
                    traits: row::decode(Table::SessionTraits, key, row)?,
                    row: row.to_vec(),
                };
            }
            Ok(())
        })
    }

    /// Writes the row if the traits changed since they were read. `buffer` is scratch space for
    /// encoding.
    pub(crate) fn write(&mut self, writes: &mut WriteSet<'_>, key: &[u8], buffer: &mut Vec<u8>) {
        buffer.clear();
        self.traits.encode_raw(buffer);
        if *buffer != self.row {
            writes.put_bytes(Table::SessionTraits, key, &buffer);
            self.row.clone_from(buffer);
        }
    }
}

/// A row that may be missing, and is written only when it changed.
#[derive(Debug)]
pub(crate) struct TrackedRow<T> {
    found: RowHandle,
    pub(crate) now: T,
}

impl<T: Message + Default> TrackedRow<T> {
    #[inline]
    pub(crate) fn read(
        writes: &WriteSet<'_>,
        table: Table,
        key: &[u8],
    ) -> Result<Self, StoreFault> {
        let mut held = Self {
            found: writes.find(table, key)?,
            now: T::default(),
        };
        let merged = writes.see(held.found, |_, row| held.now.merge(row.unwrap_or_default()));
        merged.map(|()| held).map_err(|_| StoreFault::Damaged {
            table,
            key: key.to_vec(),
        })
    }

    pub(crate) fn write(&self, writes: &mut WriteSet<'_>) {
        writes.update(self.found, &self.now);
    }
}
