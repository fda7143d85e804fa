//! What a record proves beyond its query: docs/reference/formats.md, section 22.6.
//!
//! No file needs any of it to pass its checks. What a file lacks here makes a figure unproven, and
//! never changes a proven one.

use std::collections::BTreeMap;
use std::ops::Range;

use proofline_proto::logs;
use proofline_proto::v1::EntryKind;

use super::log::{EventRun, LogRecord, Moment};
use super::{RecordError, RecordProof, RecordVerifier, Unproven, kind_key, overlap};
use crate::completeness::entry_kinds::ALL_TENANTS;

/// A request waits for a day at most, and its approval is valid for a day at most.
const APPROVAL_LIFE_MAX_NS: u64 = 48 * 3_600 * 1_000_000_000;

/// The kinds that say where a call differs from its activity.
const EXCEPTIONS: [EntryKind; 5] = [
    EntryKind::HoldLifted,
    EntryKind::NotRun,
    EntryKind::Excess,
    EntryKind::UnmatchedOutcome,
    EntryKind::ScopeUse,
];

/// When the counted events of a period happened, and what is known of the time before it.
#[derive(Clone, Debug, Default)]
pub struct RecordContext {
    /// The first index of the period, and its time: not before the ledger began.
    pub start: Moment,
    /// The index after the period, and the time up to which the file covers it.
    pub end: Moment,
    /// Whether the time of `start` is exact. An index bound has one only if the file has the entry
    /// at that bound.
    pub has_start_time: bool,
    /// The same for `end`.
    pub has_end_time: bool,
    /// The tenant's events, in log order.
    pub events: Vec<EventRun>,
    /// The events of each activity, in log order.
    pub activities: BTreeMap<String, Vec<EventRun>>,
    /// Whether the file has every containment from before the period.
    pub has_earlier_containments: bool,
    /// Whether it has every approval that may have lasted into the period.
    pub has_earlier_approvals: bool,
    /// Whether it has every outcome of the period which shows that a blocked call ran.
    pub has_blocked_calls_that_ran: bool,
}

/// What a record has of the entries that relate calls.
#[derive(Clone, Debug, Default)]
pub struct RelationCoverage {
    /// Whether it has every denied or held call up to the end of the period.
    pub has_earlier_refusals: bool,
    /// The kinds of which it may lack an entry of the period that states its relations.
    pub lacking_kinds: Vec<EntryKind>,
}

impl RecordVerifier<'_> {
    pub(super) fn context(
        &self,
        proof: &RecordProof,
        period: &Range<u64>,
        newest: u32,
    ) -> Result<(RecordContext, RelationCoverage), RecordError> {
        let (start, end) = self.bounds(proof, period);
        let is_log = |stretch: &Unproven| matches!(stretch, Unproven::Log(_));
        let has_entry = |index| {
            let mut entries = self.logs.iter().flat_map(|log| &log.entries);
            entries.any(|entry| entry.index == index)
        };
        let starts_by_index = self.query.from_index != 0 && period.start == self.query.from_index;
        let ends_by_index = proof.reaches_end && self.ends_by_index(period);

        let mut context = RecordContext {
            start,
            end,
            has_start_time: !starts_by_index || has_entry(period.start),
            has_end_time: !ends_by_index || has_entry(period.end - 1),
            has_earlier_containments: !proof.unproven_before.iter().any(is_log),
            has_blocked_calls_that_ran: proof.unproven.is_empty(),
            ..RecordContext::default()
        };
        let mut coverage = RelationCoverage {
            has_earlier_refusals: !proof.unproven_before.iter().any(is_log),
            lacking_kinds: Vec::new(),
        };

        // A missing log matters to approvals unless a later one shows that it is too old.
        let horizon_ns = start.unix_ns.saturating_sub(APPROVAL_LIFE_MAX_NS);
        let entries = self.logs.iter().flat_map(|log| &log.entries);
        let too_old = entries
            .take_while(|entry| entry.index < period.start && entry.unix_ns < horizon_ns)
            .last()
            .map_or(0, |entry| entry.index + 1);
        context.has_earlier_approvals = !proof.unproven_before.iter().any(
            |stretch| matches!(stretch, Unproven::Log(number) if logs::first(number + 1) > too_old),
        );

        for log in &self.logs {
            let covered = self.covered(log, newest)?;
            let keyed = log.kinds_from.unwrap_or(covered.end).min(covered.end)..covered.end;
            let has_all = |kind, window: Range<u64>, listed_from: Option<u64>| {
                self.has_all(log, kind, &overlap(&window, &covered), listed_from)
            };

            context.has_earlier_containments &=
                has_all(EntryKind::Containment, 0..period.start, log.kinds_from);
            context.has_earlier_approvals &=
                has_all(EntryKind::Approval, too_old..period.start, log.kinds_from);
            context.has_blocked_calls_that_ran &= has_all(
                EntryKind::RanDespiteBlock,
                period.clone(),
                log.outcomes_judged_from,
            );

            coverage.has_earlier_refusals &=
                has_all(EntryKind::Refusal, 0..period.end, log.kinds_from);
            if let Some(from) = log.relations_from {
                let lacks = |kind: &EntryKind| {
                    !has_all(*kind, period.start.max(from)..period.end, Some(from))
                };
                coverage
                    .lacking_kinds
                    .extend(EXCEPTIONS.into_iter().filter(lacks));
            }

            if self.query.activity {
                let unkeyed = overlap(period, &(covered.start..keyed.start));
                context.add_unkeyed(log, &unkeyed);
                self.add_runs(&mut context, log, &overlap(period, &keyed))?;
            }
        }
        Ok((context, coverage))
    }

    fn bounds(&self, proof: &RecordProof, period: &Range<u64>) -> (Moment, Moment) {
        let query = self.query;
        let entries = || self.logs.iter().flat_map(|log| &log.entries);

        // The first entry of the file is a genesis.
        let first = entries().find(|entry| entry.index >= query.from_index);
        let has_first_log = self
            .logs
            .first()
            .is_some_and(|log| log.checkpoint.log() == 0);
        let first_ns = match first {
            Some(entry) if has_first_log || query.from_index != 0 => entry.unix_ns,
            Some(_) => 0,
            None => proof.covered_unix_ns,
        };
        let start = Moment {
            index: period.start,
            unix_ns: query.from_unix_ns.max(first_ns),
        };

        let end_ns = if !proof.reaches_end {
            proof.covered_unix_ns
        } else if self.ends_by_index(period) {
            let last = entries().rfind(|entry| entry.index < period.end);
            last.map_or(0, |entry| entry.unix_ns)
        } else {
            query.to_unix_ns
        };
        let end = Moment {
            index: period.end,
            unix_ns: end_ns,
        };
        (start, end)
    }

    fn ends_by_index(&self, period: &Range<u64>) -> bool {
        self.query.to_index != 0 && period.end == self.query.to_index
    }

    /// Returns whether the file has every entry of a kind in a window of one log. A list proves
    /// that from `listed_from` on, and before it only the whole window does.
    fn has_all(
        &self,
        log: &LogRecord,
        kind: EntryKind,
        window: &Range<u64>,
        listed_from: Option<u64>,
    ) -> bool {
        let listed = overlap(&(listed_from.unwrap_or(u64::MAX)..u64::MAX), window);
        let unlisted = window.start..listed.start;
        let has_list = |tenant: &str| {
            let key = kind_key(tenant, kind);
            log.positions(&key, &listed)
                .is_ok_and(|mut span| span.all(|position| log.listed(&key, position).is_ok()))
        };

        log.is_whole(&unlisted)
            && (listed.is_empty() || (has_list(&self.query.tenant_id) && has_list(ALL_TENANTS)))
    }

    fn add_runs(
        &self,
        context: &mut RecordContext,
        log: &LogRecord,
        window: &Range<u64>,
    ) -> Result<(), RecordError> {
        if window.is_empty() {
            return Ok(());
        }

        let key = kind_key(&self.query.tenant_id, EntryKind::Event);
        let events = log.runs(&key, log.positions(&key, window)?, Moment::default());
        // The first event is in the file, and bounds every activity.
        let Some(start) = events.first().map(|run| run.first) else {
            return Ok(());
        };
        context.events.extend(events);

        for key in log.activities() {
            let runs = log.runs(key, log.positions(key, window)?, start);
            context
                .activities
                .entry(key.value.clone())
                .or_default()
                .extend(runs);
        }
        Ok(())
    }
}

impl RecordContext {
    /// Adds the events from before apply version 3: each by itself, or else as the node counts.
    fn add_unkeyed(&mut self, log: &LogRecord, window: &Range<u64>) {
        if log.is_whole(window) {
            for (activity, at) in &log.unkeyed_events {
                let run = EventRun::single(*at);
                self.events.push(run);
                self.activities
                    .entry(activity.clone())
                    .or_default()
                    .push(run);
            }
            return;
        }

        for count in &log.reported_activity {
            let run = EventRun {
                events: count.events,
                first: Moment {
                    index: window.start,
                    ..self.start
                },
                last: Moment {
                    index: count.last_index,
                    unix_ns: count.last_unix_ns,
                },
            };
            self.activities
                .entry(count.activity.clone())
                .or_default()
                .push(run);
        }
    }
}
