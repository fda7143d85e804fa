//! Counters over the current hour and the 24 before it, so over at least a day.
//!
//! All agents of a tenant share a counter, but it takes room only from the one that created it. Each
//! agent has a queue of those, from whose head it removes the ones that have run out. An agent whose
//! queue is full reads every counter as full, so a limit stops its calls. What it still reports is
//! still counted, or the other agents would read too little. The collectors' quotas bound that.

use proofline_proto::units::HOUR_NS;
use prost::Message;

use super::add;
use crate::ids::UnixNanos;
use crate::limits::{COUNT_MAX, day_counters_max};
use crate::storage::key::{self, RowKey};
use crate::storage::sets::{self, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

const EARLIER_HOURS: u64 = 24;

/// A row of [`Set::DayCounters`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CounterRow {
    #[prost(message, repeated, tag = "1")]
    pub(crate) hours: Vec<HourTotal>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct HourTotal {
    #[prost(uint64, tag = "1")]
    pub(crate) hour: u64,
    #[prost(uint64, tag = "2")]
    total: u64,
}

/// A row of [`Set::DayQueues`].
#[derive(Clone, Copy, PartialEq, Message)]
struct QueueRow {
    #[prost(uint64, tag = "1")]
    oldest: u64,
    #[prost(uint64, tag = "2")]
    next: u64,
}

/// A row of [`Set::DayQueueSlots`].
#[derive(Clone, PartialEq, Message)]
struct SlotRow {
    #[prost(bytes = "vec", tag = "1")]
    counter: Vec<u8>,
    #[prost(uint64, tag = "2")]
    queued_hour: u64,
}

/// What one call adds to an hour of a counter, before an event and with it.
#[derive(Debug)]
pub(super) struct CounterChange {
    pub(super) key: RowKey,
    pub(super) hour: u64,
    pub(super) before: u64,
    pub(super) after: u64,
}

/// The counters as one agent sees them, with the changes of an event.
#[derive(Debug)]
pub(super) struct AgentCounters {
    queue_key: RowKey,
    queue: QueueRow,
    hour: u64,
    changes: Vec<CounterChange>,
    lacks_room: bool,
}

pub(crate) fn hour(time: UnixNanos) -> u64 {
    time.0 / HOUR_NS
}

/// Replaces one part of a total. A total at its bound no longer knows its true value, and stays there.
pub(super) fn moved(total: u64, before: u64, after: u64) -> u64 {
    if total >= COUNT_MAX {
        total
    } else {
        add(total.saturating_sub(before), after)
    }
}

impl AgentCounters {
    /// Makes room for the changes. A denied call does so too, or a full queue would stay full.
    pub(super) fn open(
        writes: &mut WriteSet<'_>,
        tenant: &str,
        agent: &[u8],
        hour: u64,
        mut changes: Vec<CounterChange>,
    ) -> Result<Self, StoreFault> {
        changes.retain(|it| it.hour + EARLIER_HOURS >= hour);
        let queue_key = sets::day_queue(tenant, agent);
        let mut counters = Self {
            queue: writes.read(Table::Members, &queue_key)?.unwrap_or_default(),
            queue_key,
            hour,
            changes,
            lacks_room: false,
        };

        counters.expire(writes, 2 * counters.changes.len())?;
        let mut needed = counters.queue.next - counters.queue.oldest;
        let may_lack_room = needed + counters.changes.len() as u64 > day_counters_max();
        for change in counters.changes.iter().filter(|_| may_lack_room) {
            needed += u64::from(!writes.has(Table::Members, &change.key)?);
        }
        counters.lacks_room = needed > day_counters_max();
        Ok(counters)
    }

    /// Returns a counter's total with the changes.
    pub(super) fn total(&self, writes: &WriteSet<'_>, key: &RowKey) -> Result<u64, StoreFault> {
        if self.lacks_room {
            return Ok(COUNT_MAX);
        }

        let mut row = self.read(writes, key)?.unwrap_or_default();
        for change in self.changes.iter().filter(|it| it.key == *key) {
            row.apply(change, self.hour);
        }
        Ok(row.hours.iter().fold(0, |sum, it| add(sum, it.total)))
    }

    pub(super) fn commit(mut self, writes: &mut WriteSet<'_>) -> Result<(), StoreFault> {
        let before = self.queue;
        for change in std::mem::take(&mut self.changes) {
            let mut row = match self.read(writes, &change.key)? {
                Some(row) => row,

                None => {
                    self.enqueue(writes, change.key.to_vec());
                    CounterRow::default()
                }
            };
            row.apply(&change, self.hour);
            writes.put(Table::Members, change.key, &row);
        }

        if self.queue != before {
            writes.put(Table::Members, self.queue_key, &self.queue);
        }
        Ok(())
    }

    /// Looks at the oldest counters. One that is still in use goes to the end of the queue.
    fn expire(&mut self, writes: &mut WriteSet<'_>, limit: usize) -> Result<(), StoreFault> {
        let oldest = self.queue.oldest;
        for number in (oldest..self.queue.next).take(limit) {
            let key = self.slot(number);
            let slot: Option<SlotRow> = writes.read(Table::Members, &key)?;
            let slot = slot.ok_or_else(|| Table::Members.damaged(&key))?;

            // After a repair of time, a slot from the future must not block the others.
            if self.is_recent(slot.queued_hour) && slot.queued_hour <= self.hour {
                break;
            }
            writes.remove(Table::Members, key);
            self.queue.oldest += 1;

            if self
                .read(writes, &slot.counter)?
                .is_some_and(|it| !it.hours.is_empty())
            {
                self.enqueue(writes, slot.counter);
            } else {
                writes.remove(Table::Members, slot.counter);
            }
        }

        if self.queue.oldest != oldest {
            writes.put(Table::Members, &self.queue_key, &self.queue);
        }
        Ok(())
    }

    fn enqueue(&mut self, writes: &mut WriteSet<'_>, counter: Vec<u8>) {
        let slot = SlotRow {
            counter,
            queued_hour: self.hour,
        };
        writes.put(Table::Members, self.slot(self.queue.next), &slot);
        self.queue.next += 1;
    }

    fn slot(&self, number: u64) -> RowKey {
        key::join(&[
            &[Set::DayQueueSlots as u8],
            &self.queue_key,
            &number.to_be_bytes(),
        ])
    }

    /// Reads a counter, without the hours that no longer count.
    fn read(&self, writes: &WriteSet<'_>, key: &[u8]) -> Result<Option<CounterRow>, StoreFault> {
        let mut row: Option<CounterRow> = writes.read(Table::Members, key)?;
        if let Some(row) = &mut row {
            row.hours.retain(|it| self.is_recent(it.hour));
        }
        Ok(row)
    }

    fn is_recent(&self, hour: u64) -> bool {
        hour + EARLIER_HOURS >= self.hour
    }
}

impl CounterRow {
    fn apply(&mut self, change: &CounterChange, now: u64) {
        let hour = change.hour.min(now);
        match self.hours.iter_mut().find(|it| it.hour == hour) {
            Some(known) => known.total = moved(known.total, change.before, change.after),
            None => self.hours.push(HourTotal {
                hour,
                total: change.after.saturating_sub(change.before),
            }),
        }
    }
}
