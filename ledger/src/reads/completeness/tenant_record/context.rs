//! What a record holds beyond its query: docs/reference/formats.md, section 22.6.
//!
//! A record only counts most events. Here it gets the few that place those counts in time: on both
//! sides of each change of a grant and of each attested checkpoint, and about one for each day.

use std::collections::BTreeSet;
use std::ops::Range;

use proofline_proto::feature::Feature;
use proofline_proto::logs;
use proofline_proto::v1::{
    self, DeclarePurpose, Dimension, EntryKind, command::Action, entry_core::Body,
};

use super::{Plan, chain, check_cancelled, positions};
use crate::ids::TreeSize;
use crate::index::entry_keys::{Key, ParsedEntry};
use crate::index::entry_kinds::ALL_TENANTS;
use crate::limits::{APPROVAL_WAITS_NS, COMMAND_LIFE_MAX_NS};
use crate::reads::completeness::attestations::{self, RecordedAttestation};
use crate::reads::completeness::commitment::newest_commitment;
use crate::reads::completeness::lineage::LineageFault;
use crate::reads::completeness::reach::{committed, first_at};
use crate::storage::store::{Store, StoreFault};

/// A longer time without an event is a gap in an audit.
const SILENCE_NS: u64 = 24 * 3_600 * 1_000_000_000;

/// What the changes up to the end of the period say.
struct Changes {
    /// Each purpose with an index at which its grant changes.
    grant_edges: BTreeSet<(String, u64)>,
    /// The first entry that gets a finding if it shows that a blocked call ran.
    outcomes_judged_from: u64,
    /// Whether decisions state their relations by then.
    has_relations: bool,
}

impl<S: Store> Plan<'_, '_, S> {
    /// Call it once the activities are added.
    pub(super) fn add_context(
        &mut self,
        size: TreeSize,
        request: &v1::ReadTenantRecordRequest,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<(), LineageFault> {
        let query = self.query;
        let asks = |kind| query.kinds.contains(&i32::from(kind));
        let changes = self.read_changes(size, &request.inherited_purposes)?;

        if asks(EntryKind::Containment) || query.activity {
            self.add_entries_of(EntryKind::Containment, 0..self.period.end)?;
        }
        if asks(EntryKind::Approval) {
            self.add_earlier_approvals(size)?;
        }
        if asks(EntryKind::Refusal) || query.activity {
            self.add_blocked_calls_that_ran(changes.outcomes_judged_from, should_continue)?;
        }

        if request.earlier_refusals {
            self.add_entries_of(EntryKind::Refusal, 0..self.period.end)?;
        }
        if changes.has_relations {
            self.add_exceptions(should_continue)?;
        }
        if query.activity {
            self.add_grant_edges(&changes.grant_edges)?;
            check_cancelled(should_continue)?;
            self.add_attested_edges()?;
            self.add_days(size)?;
        }
        Ok(())
    }

    fn read_changes(
        &self,
        size: TreeSize,
        inherited: &[DeclarePurpose],
    ) -> Result<Changes, StoreFault> {
        let start = size.start().0;
        let mut indexes = vec![start];
        for tenant in [self.query.tenant_id.as_str(), ALL_TENANTS] {
            indexes.extend(self.indexes(
                &Key::for_kind(tenant, EntryKind::Change),
                0..self.period.end,
            )?);
        }

        // A purpose that an earlier log declared may expire in this one.
        let mut purposes = inherited.to_vec();
        let mut changes = Changes {
            grant_edges: BTreeSet::new(),
            outcomes_judged_from: u64::MAX,
            has_relations: false,
        };
        for index in indexes {
            let version = match ParsedEntry::read(self.store, index)?.core.body {
                Some(Body::Genesis(genesis)) => genesis.apply_version,
                Some(Body::Command(signed)) => match action_of(&signed) {
                    Some(Action::RaiseApplyVersion(raise)) => raise.to,
                    Some(Action::DeclarePurpose(purpose)) => {
                        changes
                            .grant_edges
                            .insert((purpose.purpose_id.clone(), index));
                        purposes.push(purpose);
                        continue;
                    }
                    _ => continue,
                },
                _ => continue,
            };
            changes.has_relations |= Feature::Relations.is_in(version);
            if Feature::RanDespiteBlock.is_in(version) {
                changes.outcomes_judged_from = changes.outcomes_judged_from.min(index);
            }
        }

        for purpose in purposes
            .into_iter()
            .filter(|purpose| purpose.expires_unix_ns != 0)
        {
            let expired = first_at(self.store, purpose.expires_unix_ns.saturating_add(1), size)?;
            changes.grant_edges.insert((purpose.purpose_id, expired));
        }
        Ok(changes)
    }

    /// Adds the approvals that may have lasted into the period, and an entry which shows that no
    /// earlier one can.
    fn add_earlier_approvals(&mut self, size: TreeSize) -> Result<(), StoreFault> {
        let by_index = match self.query.from_index {
            index if index > size.start().0 => committed(self.store, index.min(size.0 - 1))?,
            _ => 0,
        };
        let start_ns = self.query.from_unix_ns.max(by_index);
        let horizon_ns = start_ns.saturating_sub(APPROVAL_WAITS_NS + COMMAND_LIFE_MAX_NS);

        let horizon = TreeSize(first_at(self.store, horizon_ns, size)?);
        let anchor = newest_commitment(self.store, horizon)?.map(|commitment| commitment.index.0);
        let anchor = anchor.filter(|index| (size.start().0..horizon.0).contains(index));
        self.entries.extend(anchor);
        self.add_entries_of(EntryKind::Approval, anchor.unwrap_or(0)..self.period.start)
            .map(drop)
    }

    /// A list has these outcomes from `listed_from` on. Before that they are searched for, and
    /// nothing proves that all are found.
    fn add_blocked_calls_that_ran(
        &mut self,
        listed_from: u64,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<(), LineageFault> {
        for outcome in self.add_entries_of(EntryKind::RanDespiteBlock, self.period.clone())? {
            check_cancelled(should_continue)?;
            self.entries.extend(chain::call_of(self.store, outcome)?);
        }

        let refusals = Key::for_kind(&self.query.tenant_id, EntryKind::Refusal);
        for call in self.indexes(
            &refusals,
            self.period.start..self.period.end.min(listed_from),
        )? {
            check_cancelled(should_continue)?;
            let outcome =
                chain::outcome_of(self.store, call)?.filter(|index| *index < self.period.end);
            self.entries
                .extend(outcome.into_iter().flat_map(|outcome| [call, outcome]));
        }
        Ok(())
    }

    /// Adds the events whose decisions state an exception, each with its call if this log has it.
    fn add_exceptions(
        &mut self,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<(), LineageFault> {
        let query = self.query;
        let asks = |kind| query.kinds.contains(&i32::from(kind));
        let has_outcomes = query.activity || asks(EntryKind::Refusal);
        let kinds = [
            (EntryKind::RanDespiteBlock, has_outcomes),
            (
                EntryKind::UnmatchedOutcome,
                has_outcomes || asks(EntryKind::Approval),
            ),
            (EntryKind::NotRun, query.activity),
            (
                EntryKind::Excess,
                query.activity || asks(EntryKind::Finding),
            ),
            (EntryKind::ScopeUse, asks(EntryKind::Approval)),
            (EntryKind::HoldLifted, query.activity),
        ];

        for (kind, _) in kinds.into_iter().filter(|(_, is_needed)| *is_needed) {
            for index in self.add_entries_of(kind, self.period.clone())? {
                check_cancelled(should_continue)?;
                let Some(decision) = ParsedEntry::read(self.store, index)?.core.decision else {
                    continue;
                };
                let calls = decision
                    .relations
                    .map(|it| it.call_index)
                    .into_iter()
                    .chain([decision.same_call_as]);
                self.entries
                    .extend(calls.filter(|call| *call > logs::start(index)));
            }
        }
        Ok(())
    }

    fn add_grant_edges(&mut self, edges: &BTreeSet<(String, u64)>) -> Result<(), StoreFault> {
        let keys = self
            .positions
            .keys()
            .filter(|key| key.dimension == Dimension::Activity);
        for key in keys.cloned().collect::<Vec<_>>() {
            let purpose = key.value.split('\n').nth(2).unwrap_or("").to_owned();
            let own = edges.range((purpose.clone(), self.period.start)..(purpose, self.period.end));
            for (_, index) in own {
                self.add_around(&key, *index)?;
            }
        }
        Ok(())
    }

    fn add_attested_edges(&mut self) -> Result<(), StoreFault> {
        let events = Key::for_kind(&self.query.tenant_id, EntryKind::Event);
        let mut list = attestations::list(self.store)?;

        for position in list.position_of(self.period.start)?..list.count() {
            let size = RecordedAttestation::read(self.store, list.index(position)?)?.size;
            if size.0 >= self.period.end {
                break;
            }
            self.add_around(&events, size.0)?;
        }
        Ok(())
    }

    /// Adds events that are at most a day apart, or are neighbours in the list.
    fn add_days(&mut self, size: TreeSize) -> Result<(), StoreFault> {
        let events = Key::for_kind(&self.query.tenant_id, EntryKind::Event);
        let mut list = self.list(&events)?;
        let span = positions(&mut list, &self.keyed_part(self.period.clone()))?;

        let mut position = span.start;
        while position < span.end {
            let today = committed(self.store, list.index(position)?)?;
            let tomorrow = first_at(self.store, today.saturating_add(SILENCE_NS), size)?;
            self.add_around(&events, tomorrow)?;
            position = list.position_of(tomorrow)?.max(position + 1);
        }
        Ok(())
    }

    /// Adds the period's entries in a list that are just before and just after an index.
    fn add_around(&mut self, key: &Key, index: u64) -> Result<(), StoreFault> {
        let mut list = self.list(key)?;
        let span = positions(&mut list, &self.keyed_part(self.period.clone()))?;
        let edge = list.position_of(index)?;

        let around = edge.saturating_sub(1).max(span.start)..(edge + 1).min(span.end);
        for position in around.clone() {
            self.entries.push(list.index(position)?);
        }
        if !around.is_empty() {
            self.want(key.clone(), around);
        }
        Ok(())
    }

    fn indexes(&self, key: &Key, window: Range<u64>) -> Result<Vec<u64>, StoreFault> {
        let mut list = self.list(key)?;
        let span = positions(&mut list, &self.keyed_part(window))?;
        span.map(|position| list.index(position)).collect()
    }
}

fn action_of(signed: &v1::SignedCommand) -> Option<Action> {
    signed.decode_action().ok()
}
