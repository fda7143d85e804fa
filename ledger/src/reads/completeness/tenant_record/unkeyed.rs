//! A tenant's entries from before apply version 3. No list has them, so they are found by reading
//! the log.
//!
//! Only a stretch without a gap proves that none is missing. It is sent whole if it is short and
//! the ledger has no other tenant.

use std::collections::BTreeMap;
use std::ops::Range;

use proofline_proto::v1;
use prost::bytes::Bytes;
use v1::EntryKind;
use v1::command::Action;
use v1::entry_core::Body;

use super::{check_cancelled, window_of};
use crate::commands::owner::tenant_of_referent;
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::ParsedEntry;
use crate::index::entry_kinds::{
    ALL_TENANTS, Referent, kind_of_other, kinds_of_event, write_activity,
};
use crate::limits::{ACTIVITIES_MAX, UNKEYED_ENTRIES_MAX};
use crate::reads::completeness::lineage::LineageFault;
use crate::reads::listing;
use crate::storage::store::{Store, StoreFault};
use crate::storage::writes::{RowCache, WriteSet};

/// Entries per read.
const READ_ENTRIES: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct UnkeyedEntries {
    pub(super) entries: Vec<u64>,
    /// The period's actions, if the stretch is sent whole.
    pub(super) actions: Vec<u64>,
    /// The period's activity, if it is not.
    pub(super) activity: Vec<v1::ActivityCount>,
}

impl UnkeyedEntries {
    /// Reads the log up to `end`, which is the end of the period or before it.
    pub(super) fn read(
        store: &impl Store,
        request: &v1::ReadTenantRecordRequest,
        end: u64,
        period: &Range<u64>,
        size: TreeSize,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<Self, LineageFault> {
        let query = &request.query.clone().unwrap_or_default();
        let stretch = size.start().0..end;
        let within = period.start..stretch.end;
        let is_whole = !within.is_empty()
            && within.end - within.start <= UNKEYED_ENTRIES_MAX
            && is_only_tenant(store, &query.tenant_id)?;
        if request.count_only && !is_whole {
            return Ok(Self::default());
        }

        // The entries on either side show that the stretch is the period's.
        let whole = within.start.saturating_sub(1).max(size.start().0)..size.0.min(within.end + 1);
        let mut scan = Scan {
            query,
            period,
            has_context: request.context,
            found: Self::default(),
            activity: BTreeMap::new(),
            outlets: BTreeMap::new(),
            foreign: None,
        };

        let mut next = stretch.start;
        let end = if is_whole { whole.end } else { stretch.end };
        while next < end {
            check_cancelled(should_continue)?;
            let entries = entry::entries(store, EntryIndex(next), EntryIndex(end), READ_ENTRIES)?;
            if entries.is_empty() {
                return Err(damaged(EntryIndex(next)).into());
            }
            for exact in entries {
                let entry = ParsedEntry::parse(Bytes::from(exact))
                    .ok_or_else(|| damaged(EntryIndex(next)))?;
                scan.add(store, &entry, stretch.contains(&next))?;
                next += 1;
            }
        }

        let mut found = scan.found;
        if is_whole && scan.foreign.is_none_or(|last| last < whole.start) {
            found.entries.extend(whole);
        } else {
            found.actions.clear();
            found.activity = scan.activity.into_values().collect();
        }
        Ok(found)
    }
}

struct Scan<'a> {
    query: &'a v1::TenantQuery,
    period: &'a Range<u64>,
    has_context: bool,
    found: UnkeyedEntries,
    activity: BTreeMap<String, v1::ActivityCount>,
    /// The tenants of the outlets so far. The state forgets an outlet that is removed.
    outlets: BTreeMap<String, String>,
    /// The last entry that may be another tenant's.
    foreign: Option<u64>,
}

impl Scan<'_> {
    fn add(
        &mut self,
        store: &impl Store,
        ParsedEntry { core, event }: &ParsedEntry,
        is_wanted: bool,
    ) -> Result<(), StoreFault> {
        let wants = |kind| {
            let is_context = self.has_context && kind == EntryKind::Containment;
            is_wanted
                && self.query.kinds.contains(&i32::from(kind))
                && (is_context || window_of(kind, self.period).contains(&core.index))
        };

        if let (Some(event), Some(decision)) = (event, &core.decision) {
            if event.tenant_id != self.query.tenant_id {
                self.foreign = Some(core.index);
            } else if is_wanted && self.period.contains(&core.index) {
                let kinds = kinds_of_event(event, decision);
                self.found
                    .entries
                    .extend(kinds.iter().any(wants).then_some(core.index));
                let is_short = (self.found.actions.len() as u64) < UNKEYED_ENTRIES_MAX;
                self.found
                    .actions
                    .extend((is_short && kinds.contains(EntryKind::Action)).then_some(core.index));
                self.count(core, event, decision);
            }
        } else if let Some((named, kind)) = kind_of_other(core) {
            let is_wanted = wants(kind);
            match self.tenant_of(store, core, named)? {
                Some(tenant) if tenant == self.query.tenant_id || tenant == ALL_TENANTS => {
                    self.found.entries.extend(is_wanted.then_some(core.index))
                }
                Some(_) | None => self.foreign = Some(core.index),
            }
        }

        Ok(())
    }

    fn count(&mut self, core: &v1::EntryCore, event: &v1::Event, decision: &v1::Decision) {
        if !self.query.activity {
            return;
        }
        let mut activity = String::new();
        write_activity(event, decision, &mut activity);
        if self.activity.len() >= ACTIVITIES_MAX && !self.activity.contains_key(&activity) {
            // The rest is counted under no name.
            activity.clear();
        }

        let count = self
            .activity
            .entry(activity)
            .or_insert_with_key(|name| v1::ActivityCount {
                activity: name.clone(),
                ..Default::default()
            });
        count.events += 1;
        count.last_index = core.index;
        count.last_unix_ns = core.committed_unix_ns;
    }

    /// Returns the tenant that an entry names, or else looks it up.
    fn tenant_of(
        &mut self,
        store: &impl Store,
        core: &v1::EntryCore,
        named: String,
    ) -> Result<Option<String>, StoreFault> {
        let action = match &core.body {
            Some(Body::Command(signed)) => signed.decode_action().ok(),
            _ => None,
        };

        if let Some(Action::RegisterOutlet(v1::RegisterOutlet {
            outlet: Some(outlet),
        })) = &action
        {
            self.outlets
                .insert(outlet.outlet_id.clone(), outlet.tenant_id.clone());
        }

        let referent = match &core.body {
            _ if !named.is_empty() => return Ok(Some(named)),
            Some(Body::Rejection(rejection)) => rejection
                .at
                .as_ref()
                .map(|at| Referent::Collector(&at.collector_id)),
            Some(Body::Equivocation(equivocation)) => equivocation
                .second
                .as_ref()
                .map(|second| Referent::Collector(&second.collector_id)),
            _ => action.as_ref().and_then(Referent::from_action),
        };
        match referent {
            Some(Referent::Outlet(id)) => Ok(self.outlets.get(id).cloned()),
            Some(referent) => {
                tenant_of_referent(&WriteSet::new(store, &mut RowCache::default()), referent)
            }
            None => Ok(None),
        }
    }
}

/// Returns whether no collector and no role is another tenant's. Entries such as recorded reads
/// name no tenant, and may still reveal one.
fn is_only_tenant(store: &impl Store, tenant: &str) -> Result<bool, StoreFault> {
    let mut collectors = listing::collectors(store, "", usize::MAX)?
        .into_iter()
        .filter_map(|collector| collector.registration);
    let (grants, _) = listing::grants(store, &[], usize::MAX)?;
    Ok(collectors.all(|collector| collector.tenant_id == tenant)
        && grants
            .iter()
            .all(|grant| grant.tenant_id == tenant || grant.tenant_id == ALL_TENANTS))
}
