//! The calls of a pack that bear on nothing but their own rows: allowed at once, and ended in the period.
//!
//! A pack with every event may have millions of them. They are folded before the other entries are
//! read, and only their compressed rows are kept.

use std::collections::BTreeMap;
use std::io::{BufReader, Write as _};

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use proofline_proofs::LogEntry;
use proofline_proto::built_in::UNMATCHED_OUTCOME;
use proofline_proto::risk::EXCEPTION_PREFIX;
use proofline_proto::v1::Verdict;

use super::layout6::{CallTable, Row};
use crate::model::call;
use crate::model::call_record::{CallHead, CallRecord};
use crate::model::fold::{Call, CallGrouper, Calls, Fate, Part};

/// The rows of later calls wait for a group to end. So one that spreads over more entries is not plain.
const GROUP_SPAN_MAX: u32 = 50_000;

#[derive(Clone, Debug, Default)]
pub(super) struct PlainCalls {
    /// Their entries, in order.
    entries: Vec<u64>,
    /// Their first reports, in order.
    pub(super) firsts: Vec<u64>,
    /// How many of them have the outcome `unknown`.
    pub(super) unknown: u64,
    /// The rows of each [`CallTable`] with the entries of their calls, as deflated JSON.
    tables: [Vec<u8>; 2],
}

/// The entries so far of a group that may be plain.
#[derive(Default)]
struct OpenGroup {
    entries: Vec<u64>,
    calls: Calls,
    heads: BTreeMap<u64, CallHead>,
}

impl PlainCalls {
    /// `entries` gives those of the record up to the period's end, each with whether it is of the
    /// period. It is called twice. `listed` has the file's other entries.
    pub(super) fn find<I: Iterator<Item = (LogEntry, bool)>>(
        entries: impl Fn() -> I,
        listed: impl Iterator<Item = LogEntry>,
    ) -> Self {
        let (groups, ends) = group(entries(), listed);
        let mut plain = Self::default();
        let mut tables = [(); 2].map(|()| DeflateEncoder::new(Vec::new(), Compression::fast()));
        let mut open = BTreeMap::<u32, OpenGroup>::new();
        let mut waiting = BTreeMap::new();

        for (((entry, _), group), number) in entries().zip(groups).zip(0..) {
            let Some(Some(last)) = ends.get(group as usize) else {
                continue;
            };
            open.entry(group).or_default().add(&entry);
            if let Some(ended) = (number == *last).then(|| open.remove(&group)).flatten()
                && let calls = ended.calls.whole()
                && let Some(rows) = ended.rows(&calls)
            {
                plain.unknown += calls.iter().filter(|it| it.is_outcome_unknown()).count() as u64;
                plain.entries.extend(ended.entries);
                waiting.extend(rows);
            }

            let oldest = open.values().next().and_then(|it| it.entries.first());
            let oldest = oldest.copied().unwrap_or(u64::MAX);
            for (first, rows) in waiting.extract_if(..oldest, |_, _| true) {
                plain.firsts.push(first);
                for (table, rows) in tables.iter_mut().zip(rows) {
                    let json = serde_json::to_vec(&(first, rows)).expect("rows are texts");
                    table.write_all(&json).expect("a vector takes any bytes");
                }
            }
        }

        plain.entries.sort_unstable();
        plain.tables = tables.map(|it| it.finish().expect("a vector takes any bytes"));
        plain
    }

    pub(super) fn has(&self, entry: &LogEntry) -> bool {
        self.entries.binary_search(&entry.index.0).is_ok()
    }

    /// Returns each call's entry and its rows of a table, in order.
    pub(super) fn rows(&self, table: CallTable) -> impl Iterator<Item = (u64, Vec<Row>)> {
        let deflated = self.tables.get(table as usize).filter(|it| !it.is_empty());
        deflated.into_iter().flat_map(|deflated| {
            let json = BufReader::new(DeflateDecoder::new(&deflated[..]));
            let calls = serde_json::Deserializer::from_reader(json).into_iter();
            calls.map(|call| call.expect("this process has written it"))
        })
    }
}

/// Returns the group of each entry. Also returns for each group that may be plain its last entry's number.
fn group(
    entries: impl Iterator<Item = (LogEntry, bool)>,
    listed: impl Iterator<Item = LogEntry>,
) -> (Vec<u32>, Vec<Option<u32>>) {
    let mut grouper = CallGrouper::default();
    let mut ends = Vec::new();
    for ((entry, is_within), number) in entries.chain(listed.map(|it| (it, false))).zip(0..) {
        let part = Part::from_entry(&entry);
        let is_call = matches!(part, Some((_, Part::Report(_) | Part::End(_))));
        let is_remarkable = call::findings(&entry)
            .any(|it| it.rule_id == UNMATCHED_OUTCOME || it.rule_id.starts_with(EXCEPTION_PREFIX));
        ends.push((is_within && is_call && !is_remarkable).then_some(number));
        grouper.add(part.as_ref());
    }

    let groups = grouper.groups();
    for (position, group) in groups.iter().enumerate() {
        let own = ends.get(position).copied().flatten();
        if let Some(last) = ends.get_mut(*group as usize) {
            *last = last.and(own).filter(|it| it - group <= GROUP_SPAN_MAX);
        }
    }
    (groups, ends)
}

impl OpenGroup {
    fn add(&mut self, entry: &LogEntry) {
        self.entries.push(entry.index.0);
        self.calls.add(entry);
        self.heads
            .extend(CallHead::new(entry).map(|head| (entry.index.0, head)));
    }

    /// Returns the rows of each call in each table; `None` unless all calls are plain.
    fn rows(&self, calls: &[Call]) -> Option<BTreeMap<u64, [Vec<Row>; 2]>> {
        let row = |call: &Call| {
            let first = call.first_report().filter(|_| is_plain(call))?.index;
            let record = CallRecord {
                head: self.heads.get(&first)?,
                call,
                start: 0,
                is_carried_over: false,
                now_ns: 0,
            };
            Some((first, CallTable::ALL.map(|it| it.rows(&record))))
        };
        calls.iter().map(row).collect()
    }
}

/// No other table, figure or concern needs more of such a call than the record counts.
fn is_plain(call: &Call) -> bool {
    let is_allowed = call.reports.iter().all(|report| {
        matches!(report.verdict(), Verdict::Allow | Verdict::Unspecified)
            && report.used_request.is_none()
            && Some(report.attempt()) == call.first
    });
    is_allowed
        && !call.ends.is_empty()
        && call.fate() == Fate::Ran
        && call.run_despite_block().is_none()
        && !call.is_self_test()
        && !call.exceeds_purpose()
}
