//! Gap analysis of a collector's sequence numbers: epochs that were not closed cleanly, events that
//! it reports as dropped, and late or missing heartbeats. Silence does not prove that nothing
//! happened; this shows where the collector was silent.

use std::{borrow::Borrow, collections::BTreeMap};

use proofline_proto::relayed::is_lost_directory;
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry};
use v1::entry_core::Body as EntryBody;
use v1::event::Body;

/// The default threshold for reporting a silence: five minutes.
pub const SILENCE_MAX_NS: u64 = 300_000_000_000;

/// One epoch of a lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochNumbering {
    /// The entry that opened it; absent when the entries begin later.
    pub opened: Option<EntryIndex>,
    /// Number of batches, from the highest sequence seen: the ledger accepts no batch out of order.
    pub batches: u64,
    /// Sequence numbers without an entry.
    pub missing: Vec<u64>,
    /// Events that were recorded.
    pub events: u64,
    /// Events that were refused, each with an entry that says so. Duplicates do not count.
    pub rejected: u64,
    /// Whether it ended with a closing batch. If not, the collector's remaining events were lost or
    /// are still to come.
    pub closed: bool,
}

/// The gap analysis of one collector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CollectorNumbering {
    /// By lane and epoch.
    pub epochs: BTreeMap<(u32, u64), EpochNumbering>,
    /// Heartbeats.
    pub heartbeats: u64,
    /// Events that it says it had to drop.
    pub dropped: u64,
    /// Heartbeats whose event count differs from the events recorded since the previous one: index,
    /// reported count, actual count.
    pub miscounted: Vec<(EntryIndex, u64, u64)>,
    /// Silences longer than the threshold: the entry before, the entry after, and the duration in
    /// nanoseconds.
    pub silences: Vec<(EntryIndex, EntryIndex, u64)>,
    /// Entries that record two different batches signed for one position.
    pub equivocations: Vec<EntryIndex>,
    /// Entries that report a replaced directory.
    pub lost_directories: Vec<EntryIndex>,
}

/// Reads every entry of a collector, in log order. A silence counts when it is longer than
/// `silence_max_ns`.
pub fn numbering_of(
    entries: impl IntoIterator<Item = impl Borrow<LogEntry>>,
    silence_max_ns: u64,
) -> CollectorNumbering {
    let mut reading = NumberingBuilder {
        silence_max_ns,
        ..NumberingBuilder::default()
    };
    for entry in entries {
        reading.take(entry.borrow());
    }
    reading.numbering
}

#[derive(Default)]
struct NumberingBuilder {
    numbering: CollectorNumbering,
    silence_max_ns: u64,
    last: Option<(EntryIndex, u64)>,
    since_heartbeat: u64,
    has_begun: bool,
}

impl NumberingBuilder {
    fn take(&mut self, entry: &LogEntry) {
        let now = entry.committed_unix_ns;
        if let Some((before, then)) = self.last.replace((entry.index, now))
            && now.saturating_sub(then) > self.silence_max_ns
        {
            self.numbering
                .silences
                .push((before, entry.index, now.saturating_sub(then)));
        }
        match &entry.body {
            EntryBody::LaneOpened(opened) => {
                let lane = opened.request.as_ref().map_or(0, |request| request.lane);
                self.numbering
                    .epochs
                    .entry((lane, opened.epoch))
                    .or_default()
                    .opened = Some(entry.index);
            }
            EntryBody::LaneClosed(closed) => {
                if let Some(epoch) = closed.at.as_ref().map(|at| self.at(at)) {
                    epoch.closed = true;
                }
            }
            EntryBody::Event(recorded) => {
                if let Some(epoch) = recorded.at.as_ref().map(|at| self.at(at)) {
                    epoch.events += 1;
                }
                self.event(entry);
            }
            EntryBody::Rejection(rejection) => {
                if let Some(epoch) = rejection.at.as_ref().map(|at| self.at(at)) {
                    epoch.rejected += u64::from(rejection.is_gap());
                }
                self.since_heartbeat += 1;
            }
            EntryBody::Equivocation(_) => self.numbering.equivocations.push(entry.index),
            _ => (),
        }
    }

    /// Returns the epoch of a batch position, and records any skipped sequence numbers.
    fn at(&mut self, at: &v1::BatchPosition) -> &mut EpochNumbering {
        let epoch = self
            .numbering
            .epochs
            .entry((at.lane, at.epoch))
            .or_default();
        // Where the entries begin in the middle of an epoch, what came before is not missing.
        let expected = if epoch.batches == 0 && epoch.opened.is_none() {
            at.sequence
        } else {
            epoch.batches + 1
        };
        epoch.missing.extend((expected..at.sequence).take(1_000));
        epoch.batches = epoch.batches.max(at.sequence);
        epoch
    }

    /// A heartbeat counts what was sent since the one before it, itself not included.
    fn event(&mut self, entry: &LogEntry) {
        if entry.event.as_ref().is_some_and(is_lost_directory) {
            self.numbering.lost_directories.push(entry.index);
            return;
        }

        let Some(Body::Heartbeat(heartbeat)) =
            entry.event.as_ref().and_then(|event| event.body.as_ref())
        else {
            self.since_heartbeat += 1;
            return;
        };
        self.numbering.heartbeats += 1;
        self.numbering.dropped = self
            .numbering
            .dropped
            .saturating_add(heartbeat.dropped_since_last);

        // An importer keeps no count, and sends a heartbeat only to report a record that it lost.
        let reports_only_a_gap =
            heartbeat.events_since_last == 0 && heartbeat.dropped_since_last > 0;
        if self.has_begun
            && !reports_only_a_gap
            && heartbeat.events_since_last != self.since_heartbeat
        {
            self.numbering.miscounted.push((
                entry.index,
                heartbeat.events_since_last,
                self.since_heartbeat,
            ));
        }
        (self.has_begun, self.since_heartbeat) = (true, 0);
    }
}
