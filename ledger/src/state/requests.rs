//! The rows by which the ledger recognizes the requests of relays' callers. A successor log inherits
//! them, and they expire by age alone.

use proofline_proto::v1;
use prost::Message;

use crate::ids::UnixNanos;
use crate::limits::{OPEN_REQUEST_KEPT_NS, REQUEST_KEPT_NS};
use crate::storage::key::{self, RowKey};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// A row passes through the queue once for each day of its life, so this keeps up with any load.
const CHECKED_PER_WRITE: usize = 8;
const QUEUE: [u8; 1] = [Set::RequestQueue as u8];

/// A row of [`Set::Requests`]. For a call, it describes the newest attempt.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RequestRow {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) fingerprint: Vec<u8>,
    #[prost(fixed64, tag = "2")]
    pub(crate) received_unix_ns: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) expires_unix_ns: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
    /// Those of the intent, and of its allowed repeats.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub(crate) event_ids: Vec<Vec<u8>>,
    #[prost(enumeration = "v1::Verdict", tag = "6")]
    pub(crate) verdict: i32,
    /// What its approval must reference; empty if it requested none.
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) approval_digest: Vec<u8>,
    /// Unspecified for an event.
    #[prost(enumeration = "v1::CallState", tag = "8")]
    pub(crate) state: i32,
    #[prost(uint64, tag = "9")]
    pub(crate) outcome_index: u64,
    #[prost(bytes = "vec", tag = "10")]
    pub(crate) report_digest: Vec<u8>,
    /// The first report of the call, which may be another reporter's.
    #[prost(uint64, tag = "11")]
    pub(crate) call_index: u64,
    /// The intents of the held attempts before this one. A relay in an outage knows only those.
    #[prost(bytes = "vec", repeated, tag = "12")]
    pub(crate) held_ids: Vec<Vec<u8>>,
    /// When this attempt was committed, if it has `held_ids`.
    #[prost(fixed64, tag = "13")]
    pub(crate) retried_unix_ns: u64,
    /// Whether an outcome has shown that the call ran.
    #[prost(bool, tag = "14")]
    pub(crate) has_run: bool,
    /// The most records that an outcome has reported. From apply version 6.
    #[prost(uint64, tag = "15")]
    pub(crate) records: u64,
    /// The same for minor units.
    #[prost(uint64, tag = "16")]
    pub(crate) amount_minor: u64,
}

#[derive(Clone, PartialEq, Message)]
struct RequestQueue {
    #[prost(uint64, tag = "1")]
    oldest: u64,
    #[prost(uint64, tag = "2")]
    next: u64,
}

#[derive(Clone, PartialEq, Message)]
struct QueuedKey {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(fixed64, tag = "2")]
    queued_unix_ns: u64,
}

pub(crate) fn row_key(tenant: &str, vantage: v1::Vantage, request_key: &[u8]) -> RowKey {
    key::join(&[
        &[Set::Requests as u8, vantage as u8],
        &key::text(tenant),
        request_key,
    ])
}

impl RequestRow {
    /// Returns whether an outcome names a held attempt, but was observed after this one was allowed.
    pub(crate) fn adopts(&self, outcome: &v1::ActionOutcome, observed_unix_ns: u64) -> bool {
        self.verdict() == v1::Verdict::Allow
            && self.state() != v1::CallState::Undelivered
            && self.held_ids.contains(&outcome.intent_event_id)
            && observed_unix_ns >= self.retried_unix_ns
    }

    /// Returns a row, unless it has expired.
    pub(crate) fn find(
        writes: &WriteSet<'_>,
        key: &[u8],
        now: UnixNanos,
    ) -> Result<Option<Self>, StoreFault> {
        Ok(writes
            .read::<Self>(Table::Members, key)?
            .filter(|row| row.expires_unix_ns > now.0))
    }

    /// Writes the row with a new expiry, and removes a few that have expired.
    pub(crate) fn write(
        mut self,
        writes: &mut WriteSet<'_>,
        key: &[u8],
        now: UnixNanos,
    ) -> Result<(), StoreFault> {
        let mut queue: RequestQueue = writes.read(Table::Members, &QUEUE)?.unwrap_or_default();
        queue.expire(writes, now)?;
        if !writes.has(Table::Members, key)? {
            queue.push(writes, key.to_vec(), now);
        }
        writes.put(Table::Members, QUEUE, &queue);

        let is_open = matches!(self.state(), v1::CallState::Open | v1::CallState::Unknown);
        self.expires_unix_ns = now.0.saturating_add(if is_open {
            OPEN_REQUEST_KEPT_NS
        } else {
            REQUEST_KEPT_NS
        });
        writes.put(Table::Members, key, &self);
        Ok(())
    }
}

impl RequestQueue {
    fn slot(number: u64) -> RowKey {
        key::join(&[&QUEUE, &number.to_be_bytes()])
    }

    fn push(&mut self, writes: &mut WriteSet<'_>, key: Vec<u8>, now: UnixNanos) {
        writes.put(
            Table::Members,
            Self::slot(self.next),
            &QueuedKey {
                key,
                queued_unix_ns: now.0,
            },
        );
        self.next += 1;
    }

    fn expire(&mut self, writes: &mut WriteSet<'_>, now: UnixNanos) -> Result<(), StoreFault> {
        for number in (self.oldest..self.next).take(CHECKED_PER_WRITE) {
            let slot = Self::slot(number);
            let queued: QueuedKey =
                writes
                    .read(Table::Members, &slot)?
                    .ok_or_else(|| StoreFault::Damaged {
                        table: Table::Members,
                        key: slot.to_vec(),
                    })?;
            // After a repair of time, a key from the future must not block the others.
            if queued.queued_unix_ns.abs_diff(now.0) < REQUEST_KEPT_NS {
                break;
            }

            writes.remove(Table::Members, slot);
            self.oldest += 1;
            match RequestRow::find(writes, &queued.key, now)? {
                Some(_) => self.push(writes, queued.key, now),
                None => writes.remove(Table::Members, queued.key),
            }
        }
        Ok(())
    }
}
