//! The record of one tenant in a period, page by page: docs/reference/formats.md, sections 22.2 and
//! 22.3.
//!
//! Invariants: no page holds an entry of another tenant, and the period's edges are proven by
//! entries of no tenant, or else by the tenant's nearest entry. Memory is one integer for each
//! entry that is sent, plus one page.

mod chain;
mod context;
mod unkeyed;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;

use proofline_proto::v1;
use prost::bytes::Bytes;
use v1::{Dimension, EntryKind};

use self::unkeyed::UnkeyedEntries;
use super::commitment::{newest_commitment, next_commitment};
use super::lineage::{LineageBasis, LineageFault};
use super::list::KeyList;
use super::page::{ListSummary, PageBuilder};
use super::reach::first_at;
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::{Key, ParsedEntry};
use crate::index::entry_kinds::{ALL_TENANTS, kinds_from, write_activity};
use crate::limits::ACTIVITIES_MAX;
use crate::storage::store::{Store, StoreFault};

/// List positions in one range.
const RANGE_INDEXES_MAX: u64 = 8_192;
/// List positions scanned between cancellation checks.
const CANCEL_CHECK_INTERVAL: u64 = 4_096;
/// Activities on one page, by the bytes of their names.
const ACTIVITY_BYTES_MAX: usize = 1 << 19;

/// The pages of a tenant's record in one log.
#[derive(Debug)]
pub struct TenantRecord<'a, S> {
    store: &'a S,
    basis: LineageBasis,
    /// What is still to be sent.
    entries: VecDeque<u64>,
    ranges: VecDeque<(Key, Range<u64>)>,
    unproven_activity: VecDeque<v1::ActivityCount>,
    population: Option<v1::Population>,
    /// The number of the next page; `None` after the last.
    number: Option<u64>,
}

impl<'a, S: Store> TenantRecord<'a, S> {
    /// Selects the entries and ranges for a request that [`crate::tenant_query_problem`] accepts.
    /// It polls `should_continue`, because it may read every entry from before apply version 3.
    ///
    /// # Errors
    /// [`LineageFault`] if there is no commitment, the request is cancelled, or the store fails.
    pub fn begin(
        store: &'a S,
        request: &v1::ReadTenantRecordRequest,
        basis: LineageBasis,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<Self, LineageFault> {
        let query = request.query.clone().unwrap_or_default();
        let mut plan = Plan::new(store, &query, &basis)?;
        let unkeyed_end = plan.keyed.start.min(plan.period.end);
        let unkeyed = UnkeyedEntries::read(
            store,
            request,
            unkeyed_end,
            &plan.period,
            basis.size,
            should_continue,
        )?;

        let sample_end = if request.sample_before_index == 0 {
            plan.period.end
        } else {
            request.sample_before_index.min(plan.period.end)
        };
        let unkeyed_actions = unkeyed
            .actions
            .get(..unkeyed.actions.partition_point(|index| *index < sample_end))
            .unwrap_or_default();
        let mut actions = plan.list(&Key::for_kind(&query.tenant_id, EntryKind::Action))?;
        let keyed_actions = positions(
            &mut actions,
            &plan.keyed_part(plan.period.start..sample_end),
        )?;

        let mut record = Self {
            store,
            basis,
            entries: VecDeque::new(),
            ranges: VecDeque::new(),
            unproven_activity: VecDeque::new(),
            population: None,
            number: Some(0),
        };
        if request.count_only {
            let actions = unkeyed_actions.len() as u64 + (keyed_actions.end - keyed_actions.start);
            record.population = Some(v1::Population {
                actions,
                size: plan.keyed.end,
                period_ended: plan.period.end < plan.keyed.end,
            });
            return Ok(record);
        }

        plan.add_kinds()?;
        if query.activity {
            plan.add_activity(should_continue)?;

            // The verifier counts the actions of the whole period, and those that the sample is
            // drawn from.
            for end in [plan.period.end, sample_end] {
                plan.add_count(
                    Key::for_kind(&query.tenant_id, EntryKind::Action),
                    plan.period.start..end,
                )?;
            }
        }

        if request.context {
            plan.add_context(record.basis.size, request, should_continue)?;
        }

        for offset in &request.sample_offsets {
            let index = match offset
                .checked_sub(unkeyed_actions.len() as u64)
                .map(|offset| keyed_actions.start.saturating_add(offset))
            {
                None => usize::try_from(*offset)
                    .ok()
                    .and_then(|offset| unkeyed_actions.get(offset))
                    .copied(),
                Some(position) if keyed_actions.contains(&position) => {
                    plan.want(
                        Key::for_kind(&query.tenant_id, EntryKind::Action),
                        position..position + 1,
                    );
                    Some(actions.index(position)?)
                }
                Some(_) => None,
            };
            if let Some(index) = index {
                plan.entries
                    .extend(chain::action_chain(store, index, record.basis.size)?);
            }
            check_cancelled(should_continue)?;
        }

        plan.entries.extend(unkeyed.entries);
        plan.add_anchors(&record.basis)?;
        record.unproven_activity = unkeyed.activity.into();
        (record.entries, record.ranges) = plan.finish();
        Ok(record)
    }

    /// Returns the next page, or `None` after the last.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails. No further page follows.
    pub fn next_page(&mut self) -> Result<Option<v1::TenantRecordPage>, StoreFault> {
        let Some(number) = self.number.take() else {
            return Ok(None);
        };

        let mut page = PageBuilder::new(self.basis.page_entries);
        while !page.is_full() {
            if let Some(index) = self.entries.pop_front() {
                let exact = entry::entry(self.store, EntryIndex(index))?
                    .ok_or_else(|| damaged(EntryIndex(index)))?;
                page.add(index, Bytes::from(exact));
                page.count_entry();
            } else if let Some((key, positions)) = self.ranges.pop_front() {
                self.add_range(&mut page, key, positions)?;
            } else {
                break;
            }
        }

        let mut unproven_activity = Vec::new();
        let mut bytes = 0;
        while let Some(count) = self
            .unproven_activity
            .pop_front_if(|_| bytes < ACTIVITY_BYTES_MAX)
        {
            bytes += count.activity.len() + size_of::<v1::ActivityCount>();
            unproven_activity.push(count);
        }

        let last =
            self.entries.is_empty() && self.ranges.is_empty() && self.unproven_activity.is_empty();
        let frame = v1::LineagePage {
            number,
            last,
            checkpoint: self.basis.note.clone(),
            commitment_index: self
                .basis
                .commitment
                .map_or(0, |commitment| commitment.index.0),
            ..v1::LineagePage::default()
        };
        let proof = page.finish(self.store, self.basis.size, frame)?;

        self.number = (!last).then_some(number + 1);
        Ok(Some(v1::TenantRecordPage {
            proof: Some(proof),
            unproven_activity,
            population: self.population.take(),
        }))
    }

    /// Adds as much of a range as one page holds, and queues the rest.
    fn add_range(
        &mut self,
        page: &mut PageBuilder,
        key: Key,
        positions: Range<u64>,
    ) -> Result<(), StoreFault> {
        let end = positions.end.min(positions.start + RANGE_INDEXES_MAX);
        if end < positions.end {
            self.ranges.push_front((key.clone(), end..positions.end));
        }

        let hash = key.hash();
        let mut list = KeyList::open(self.store, hash)?;
        page.begin_range(
            self.store,
            &ListSummary {
                key,
                hash,
                count: list.count(),
                root: list.root(),
            },
            positions.start,
        )?;

        for position in positions.start..end {
            page.list(list.index(position)?);
        }
        page.end_range(&mut list)
    }
}

/// Collects the entries and list positions that prove a query.
struct Plan<'a, 'q, S> {
    store: &'a S,
    query: &'q v1::TenantQuery,
    /// The indexes of the period in this log.
    period: Range<u64>,
    /// The entries whose kinds the commitment proves. Without any, it is empty and at the end of
    /// the log.
    keyed: Range<u64>,
    entries: Vec<u64>,
    positions: BTreeMap<Key, Vec<Range<u64>>>,
    /// The nearest indexes before and after the period that the ranges show.
    before: Option<u64>,
    after: Option<u64>,
}

impl<'a, 'q, S: Store> Plan<'a, 'q, S> {
    fn new(
        store: &'a S,
        query: &'q v1::TenantQuery,
        basis: &LineageBasis,
    ) -> Result<Self, LineageFault> {
        let size = basis.size;
        let from = first_at(store, query.from_unix_ns, size)?
            .max(query.from_index)
            .min(size.0);
        let by_time = if query.to_unix_ns == 0 {
            size.0
        } else {
            first_at(store, query.to_unix_ns, size)?
        };
        let to = if query.to_index == 0 {
            by_time
        } else {
            by_time.min(query.to_index)
        }
        .max(from);

        let keyed = match (kinds_from(store)?.max(size.start().0), basis.commitment) {
            (first, _) if first >= size.0 => size.0..size.0,
            (first, Some(commitment)) => first..commitment.size.0.max(first),
            (_, None) => return Err(LineageFault::NothingCommitted),
        };

        Ok(Self {
            store,
            query,
            period: from..to,
            keyed,
            entries: Vec::new(),
            positions: BTreeMap::new(),
            before: None,
            after: None,
        })
    }

    fn list(&self, key: &Key) -> Result<KeyList<'a, S>, StoreFault> {
        KeyList::open(self.store, key.hash())
    }

    fn keyed_part(&self, window: Range<u64>) -> Range<u64> {
        let end = window.end.clamp(self.keyed.start, self.keyed.end);
        window.start.clamp(self.keyed.start, end)..end
    }

    fn want(&mut self, key: Key, positions: Range<u64>) {
        if !self.keyed.is_empty() {
            self.positions.entry(key).or_default().push(positions);
        }
    }

    /// Adds the ranges that show where a window begins and ends in a list, and returns its
    /// positions there.
    fn add_count(&mut self, key: Key, window: Range<u64>) -> Result<Range<u64>, StoreFault> {
        let mut list = self.list(&key)?;
        let span = positions(&mut list, &self.keyed_part(window))?;
        for edge in [span.start, span.end] {
            let around = edge.saturating_sub(1)..list.count().min(edge + 1);
            for position in around.clone() {
                let index = list.index(position)?;
                if index < self.period.start {
                    self.before = self.before.max(Some(index));
                }
                if index >= self.period.end {
                    self.after = Some(self.after.map_or(index, |after| after.min(index)));
                }
            }
            self.want(key.clone(), around);
        }
        Ok(span)
    }

    /// Adds every entry of the wanted kinds.
    fn add_kinds(&mut self) -> Result<(), StoreFault> {
        for kind in self.query.kinds() {
            let added = self.add_entries_of(kind, window_of(kind, &self.period))?;
            for gap in added.into_iter().filter(|_| kind == EntryKind::Gap) {
                let related = chain::around_gap(self.store, gap, TreeSize(self.keyed.end))?;
                self.entries.extend(related);
            }
        }
        Ok(())
    }

    /// Adds every entry of a kind in a window, and returns them.
    fn add_entries_of(
        &mut self,
        kind: EntryKind,
        window: Range<u64>,
    ) -> Result<Vec<u64>, StoreFault> {
        let mut added = Vec::new();
        for tenant in [self.query.tenant_id.as_str(), ALL_TENANTS] {
            let key = Key::for_kind(tenant, kind);
            let span = self.add_count(key.clone(), window.clone())?;
            let mut list = self.list(&key)?;
            for position in span.clone() {
                added.push(list.index(position)?);
            }

            if !span.is_empty() {
                self.want(key, span);
            }
        }

        self.entries.extend(&added);
        Ok(added)
    }

    /// Counts the events of each activity. Every event has exactly one, so an event that no known
    /// activity lists reveals the next, and only one entry is read for each.
    fn add_activity(
        &mut self,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<(), LineageFault> {
        let key = Key::for_kind(&self.query.tenant_id, EntryKind::Event);
        let mut events = self.list(&key)?;
        let span = self.add_count(key, self.period.clone())?;
        for edge in [span.clone().next(), span.clone().next_back()]
            .into_iter()
            .flatten()
        {
            self.entries.push(events.index(edge)?);
        }

        // A bitmap of the entries whose activity is already counted, 64 to a word.
        let mut counted = HashMap::<u64, u64>::new();
        let mut activities = 0;
        for position in span {
            if position.is_multiple_of(CANCEL_CHECK_INTERVAL) {
                check_cancelled(should_continue)?;
            }

            let index = events.index(position)?;
            if counted
                .get(&(index / 64))
                .is_some_and(|word| word & (1 << (index % 64)) != 0)
            {
                continue;
            }
            if activities == ACTIVITIES_MAX {
                break;
            }
            activities += 1;

            let ParsedEntry { core, event } = ParsedEntry::read(self.store, index)?;
            let mut value = String::new();
            write_activity(
                &event.ok_or_else(|| damaged(EntryIndex(index)))?,
                &core.decision.unwrap_or_default(),
                &mut value,
            );
            let key = Key {
                dimension: Dimension::Activity,
                tenant: self.query.tenant_id.clone(),
                value,
            };

            let mut list = self.list(&key)?;
            let mut last = index;
            for position in self.add_count(key, self.period.clone())? {
                last = list.index(position)?;
                *counted.entry(last / 64).or_default() |= 1 << (last % 64);
            }
            self.entries.push(last);
        }

        Ok(())
    }

    /// Adds the entries that the lists rest on, and those that show the period's edges.
    fn add_anchors(&mut self, basis: &LineageBasis) -> Result<(), StoreFault> {
        let is_entry = |index: &u64| basis.size.contains(EntryIndex(*index));
        let commitment = basis.commitment.map(|commitment| commitment.index.0);
        let before = newest_commitment(self.store, TreeSize(self.period.start))?
            .map(|commitment| commitment.index.0)
            .filter(is_entry);
        let after = next_commitment(self.store, EntryIndex(self.period.end))?
            .map(|commitment| commitment.index.0)
            .filter(is_entry);

        // The first keyed entry is the genesis, or the command that raised the apply version.
        self.entries.extend(
            [
                Some(basis.size.start().0),
                Some(self.keyed.start),
                commitment,
                before,
                after,
            ]
            .into_iter()
            .flatten()
            .filter(is_entry),
        );

        // A list's nearest entry is needed only where it is closer to the period than a commitment.
        self.entries
            .extend(self.before.filter(|nearest| Some(*nearest) > before));
        self.entries.extend(
            self.after
                .filter(|nearest| after.is_none_or(|after| *nearest < after)),
        );

        // The entry that records this read shows how far the commitment reaches in time.
        let mut reads = self.list(&Key::for_kind(&self.query.tenant_id, EntryKind::Read))?;
        if after.is_none_or(|after| after > self.keyed.end)
            && let Some(newest) = reads.count().checked_sub(1)
        {
            self.entries.push(reads.index(newest)?);
        }
        Ok(())
    }

    /// Returns the entries in log order, and each list's ranges without overlap.
    fn finish(mut self) -> (VecDeque<u64>, VecDeque<(Key, Range<u64>)>) {
        self.entries.sort_unstable();
        self.entries.dedup();

        let mut ranges = VecDeque::<(Key, Range<u64>)>::new();
        for (key, mut wanted) in self.positions {
            wanted.sort_unstable_by_key(|range| range.start);
            for range in wanted {
                match ranges
                    .back_mut()
                    .filter(|(last_key, last)| *last_key == key && range.start <= last.end)
                {
                    Some((_, last)) => last.end = last.end.max(range.end),
                    None => ranges.push_back((key.clone(), range)),
                }
            }
        }

        (self.entries.into(), ranges)
    }
}

/// Returns the indexes from which a record holds the entries of a kind. Changes and incidents
/// explain what was in force, and a review is signed off after its period.
fn window_of(kind: EntryKind, period: &Range<u64>) -> Range<u64> {
    match kind {
        EntryKind::Change | EntryKind::Incident => 0..period.end,
        EntryKind::Review => period.start..u64::MAX,
        _ => period.clone(),
    }
}

fn positions(
    list: &mut KeyList<'_, impl Store>,
    window: &Range<u64>,
) -> Result<Range<u64>, StoreFault> {
    Ok(list.position_of(window.start)?..list.position_of(window.end)?)
}

fn check_cancelled(should_continue: &mut dyn FnMut() -> bool) -> Result<(), LineageFault> {
    if should_continue() {
        Ok(())
    } else {
        Err(LineageFault::Stopped)
    }
}
