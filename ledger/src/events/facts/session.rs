//! Facts about a session and its ancestors.

use proofline_proto::v1;
use v1::event::Body;

use super::ancestors::{Ancestor, reach_from_below};
use super::{SECOND_NS, add};
use crate::ids::UnixNanos;
use crate::limits::{RECENT_NS, SESSION_DEPTH_MAX, SESSION_LIST_MAX};
use crate::model::act::EventSummary;
use crate::model::event::is_identifier;
use crate::state::Ledger;
use crate::state::session::{SessionClaim, Slot};
use crate::storage::fact_rows::{
    CachedTraits, RefusedTool, SessionCounts, SessionTraits, TrackedRow,
};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{SessionRow, SpawnsRow};
use crate::storage::sets;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// A session's rows and its ancestors, nearest first.
#[derive(Debug)]
pub(super) struct SessionState {
    pub(super) key: RowKey,
    pub(super) counts: TrackedRow<SessionCounts>,
    pub(super) known: Box<CachedTraits>,
    pub(super) ancestors: Vec<Ancestor>,
    pub(super) now: UnixNanos,
    slot: Slot,
}

impl SessionState {
    /// Opens the session in a slot for an event of `agent`. Its rows are those of `tenant`: see
    /// [`crate::model::event::facts_tenant`].
    pub(super) fn open<S: Store>(
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        event: &v1::Event,
        (tenant, agent): (&str, &str),
        slot: Option<Slot>,
        now: UnixNanos,
    ) -> Result<Option<Self>, StoreFault> {
        let Some((claim, slot)) = SessionClaim::of(event).zip(slot) else {
            return Ok(None);
        };
        let key = key::scoped(tenant, claim.id);
        let mut known = ledger.sessions.take_traits(slot);
        known.read(writes, writes.find(Table::SessionTraits, &key)?)?;
        let traits = &mut known.traits;
        let counts = TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &key)?;
        let was_alone = traits.above.is_empty();
        if was_alone {
            // A spawn may be recorded long after the child session started.
            traits.above = above_of(writes, claim, &key, agent)?;
        }
        let above = load_ancestors(writes, claim, (tenant, agent), &traits.above)?;
        if was_alone && !above.is_empty() {
            reach_from_below(writes, &key, &above)?;
        }
        Ok(Some(Self {
            key,
            counts,
            known,
            ancestors: above,
            now,
            slot,
        }))
    }

    /// Writes the rows that changed.
    pub(super) fn write<S: Store>(mut self, ledger: &mut Ledger, writes: &mut WriteSet<'_, S>) {
        self.counts.write(writes);
        self.known.write(writes, &self.key, &mut ledger.scratch.row);
        ledger.sessions.keep_traits(self.slot, self.known);
    }

    pub(super) fn count<S: Store>(
        &mut self,
        writes: &mut WriteSet<'_, S>,
        event: &v1::Event,
        act: &EventSummary<'_>,
        named_purpose: &str,
        facts: &mut v1::Facts,
    ) -> Result<(), StoreFault> {
        facts.purpose_changed = !named_purpose.is_empty()
            && *sets::shortened(named_purpose) != self.known.traits.purpose;
        self.turn(writes, act, facts)?;
        self.refusals(facts);
        facts
            .session_tool_names
            .clone_from(&self.known.traits.tools);
        facts.session_tags.clone_from(&self.known.traits.tags);
        self.note(writes, event, act, facts)?;
        if act.is_duplicate {
            self.tell(facts);
            if act.is_intent {
                facts.session_amount = self.counts.now.amount.max(self.counts.now.asked);
            }
            return Ok(());
        }
        let counts = &mut self.counts.now;
        counts.calls = add(counts.calls, u64::from(act.is_intent));
        counts.turn_calls = add(counts.turn_calls, u64::from(act.is_intent));
        if !act.is_intent {
            counts.records = add(counts.records, act.records);
            counts.bytes_read = add(counts.bytes_read, act.bytes_read);
            counts.bytes_out = add(counts.bytes_out, act.bytes_out);
            counts.amount = add(counts.amount, act.amount);
        }
        counts.tokens = add(counts.tokens, act.tokens);
        counts.failed = add(counts.failed, u64::from(act.has_failed()));
        counts.writes = add(counts.writes, u64::from(act.has_written()));
        counts.writes_failed = add(
            counts.writes_failed,
            u64::from(act.has_failed() && act.writes()),
        );
        counts.turn_writes = add(counts.turn_writes, u64::from(act.has_written()));
        let has_deleted = act.has_written() && act.verb == v1::ActionVerb::ResourceDelete;
        counts.deletes = add(counts.deletes, u64::from(has_deleted));
        counts.egress = add(counts.egress, u64::from(act.egress && act.is_intent));
        counts.spawned = add(
            counts.spawned,
            u64::from(matches!(event.body, Some(Body::SubAgentSpawned(_)))),
        );
        if act.has_read() && facts.classification > counts.classification {
            counts.classification = facts.classification;
            for above in self.ancestors.iter().take_while(|it| it.is_vouched) {
                let mut row =
                    TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &above.key)?;
                row.now.classification = row.now.classification.max(facts.classification);
                row.write(writes);
            }
        }
        self.tell(facts);
        if act.is_intent {
            let asked = add(self.counts.now.asked, act.amount);
            facts.session_amount = self.counts.now.amount.max(asked);
        }
        Ok(())
    }

    /// Computes the turn facts of a write: whether its target was ever read, and whether it was
    /// first read in this same turn.
    fn turn<S: Store>(
        &self,
        writes: &WriteSet<'_, S>,
        act: &EventSummary<'_>,
        facts: &mut v1::Facts,
    ) -> Result<(), StoreFault> {
        if act.writes() {
            for uri in &facts.resources {
                match sets::turn_of_read(writes, &self.key, uri)? {
                    None => facts.resource_unread = true,
                    Some(turn) => facts.turn_first_read |= turn == self.counts.now.turn,
                }
            }
        }
        Ok(())
    }

    fn refusals(&self, facts: &mut v1::Facts) {
        if self.known.traits.refusals.is_empty() {
            return;
        }
        let resources: Vec<String> = facts.resources.iter().map(|uri| sets::short(uri)).collect();
        let tool = sets::short(&facts.tool);
        let is_here = |it: &RefusedTool| {
            it.resource.is_empty() && resources.is_empty() || resources.contains(&it.resource)
        };
        let here = || self.known.traits.refusals.iter().filter(|it| is_here(it));
        let by_this_tool = || here().filter(|it| it.tool == tool);
        facts.refusals_here = by_this_tool().fold(0, |sum, it| add(sum, it.times));
        facts.failures_here = by_this_tool().fold(0, |sum, it| add(sum, it.failures));
        facts.denied_by_other_tool =
            here().any(|it| it.denied && it.tool != tool && !it.resource.is_empty());
    }

    /// Updates the session's traits from this event.
    fn note<S: Store>(
        &mut self,
        writes: &mut WriteSet<'_, S>,
        event: &v1::Event,
        act: &EventSummary<'_>,
        facts: &v1::Facts,
    ) -> Result<(), StoreFault> {
        let traits = &mut self.known.traits;
        let mut is_full = remember(&mut traits.tools, &facts.tool);
        is_full |= remember(&mut traits.servers, &facts.server);
        if act.has_read() {
            // Ownership is a separate fact.
            for tag in facts.tags.iter().filter(|tag| !tag.starts_with("owner:")) {
                is_full |= remember(&mut traits.tags, tag);
            }
            for resource in act.resources.iter().filter(|it| !it.uri.is_empty()) {
                if sets::note_read(writes, &self.key, &resource.uri, self.counts.now.turn)? {
                    is_full |= !traits.count_read(&resource.system);
                }
            }
        }
        if let Some(Body::ActionOutcome(it)) = &event.body
            && act.has_written()
        {
            for shown in it
                .accesses
                .iter()
                .filter_map(|access| access.resource.as_ref())
                .filter(|it| !it.uri.is_empty())
            {
                sets::note_shown(writes, &self.key, &shown.uri)?;
            }
        }
        if !traits.tainted && (act.has_read_untrusted() || facts.memory_tainted) {
            traits.tainted = true;
            for above in self.ancestors.iter().take_while(|it| it.is_vouched) {
                let mut row =
                    TrackedRow::<SessionTraits>::read(writes, Table::SessionTraits, &above.key)?;
                row.now.tainted = true;
                row.write(writes);
            }
        }
        // Only the identity provider can attest authentication, not the agent.
        if let Some(Body::StepUpCleared(it)) = &event.body
            && event.vantage() == v1::Vantage::IdpObserved
            && it.authenticated_unix_ns > traits.stepped_up_unix_ns
        {
            traits.stepped_up_unix_ns = it.authenticated_unix_ns.min(self.now.0);
            traits.step_up_acr = it.acr.chars().take(64).collect();
        }
        self.counts.now.overflow |= is_full;
        Ok(())
    }

    fn tell(&self, facts: &mut v1::Facts) {
        let (counts, traits) = (&self.counts.now, &self.known.traits);
        facts.session_calls = counts.calls;
        facts.session_tools = traits.tools.len() as u64;
        facts.session_servers = traits.servers.len() as u64;
        facts.session_resources = counts.resources;
        facts.session_systems = counts.systems;
        facts.session_records = counts.records;
        facts.session_bytes_read = counts.bytes_read;
        facts.session_bytes_out = counts.bytes_out;
        facts.session_amount = counts.amount;
        facts.session_tokens = counts.tokens;
        facts.session_denied = counts.denied;
        facts.session_failed = counts.failed;
        facts.session_writes = counts.writes;
        facts.session_writes_failed = counts.writes_failed;
        facts.session_deletes = counts.deletes;
        facts.session_credentials = counts.credentials;
        facts.session_scopes = counts.scopes;
        facts.session_spawned = counts.spawned;
        facts.session_classification = self
            .ancestors
            .iter()
            .map(|it| it.classification)
            .max()
            .unwrap_or(0)
            .max(counts.classification);
        facts.session_egress = counts.egress;
        facts.turn_calls = counts.turn_calls;
        facts.turn_writes = counts.turn_writes;
        facts.reach_resources = counts.reach_resources;
        facts.reach_systems = counts.reach_systems;
        facts.overflow = counts.overflow;
        facts.depth = self.ancestors.len() as u64;
        let reads_here = traits
            .reads
            .iter()
            .filter(|it| facts.systems.contains(&it.system))
            .map(|it| it.resources)
            .max();
        facts.reads_here = reads_here.unwrap_or_default();
        facts.tainted = traits.tainted || self.ancestors.iter().any(|it| it.tainted);
        facts.session_purpose.clone_from(&traits.purpose);
        facts.step_up_acr.clone_from(&traits.step_up_acr);
        if traits.stepped_up_unix_ns != 0 {
            facts.step_up_age_s = self.now.0.saturating_sub(traits.stepped_up_unix_ns) / SECOND_NS;
        }
    }

    /// Counts the event if it is a spawn. Returns the recent denials, the recent spawns, and the
    /// reach outside development.
    pub(super) fn count_recent(&mut self, event: &v1::Event) -> (u64, u64, u64) {
        let (traits, now) = (&mut self.known.traits, self.now);
        if matches!(event.body, Some(Body::SubAgentSpawned(_))) {
            push_time(&mut traits.spawned_unix_ns, now);
        }
        let recent =
            |times: &[u64]| times.iter().filter(|time| is_recent(**time, now)).count() as u64;
        (
            recent(&traits.denied_unix_ns),
            recent(&traits.spawned_unix_ns),
            self.counts.now.reach_outside_development,
        )
    }

    pub(super) fn note_denial(&mut self) {
        push_time(&mut self.known.traits.denied_unix_ns, self.now);
    }

    pub(super) fn refuse(&mut self, refused: &RefusedTool, tool: &str, resources: &[String]) {
        let none = [String::new()];
        for resource in if resources.is_empty() {
            &none
        } else {
            resources
        } {
            let refusals = &mut self.known.traits.refusals;
            let (tool, resource) = (sets::short(tool), sets::short(resource));
            if let Some(known) = refusals
                .iter_mut()
                .find(|it| it.tool == tool && it.resource == resource)
            {
                known.times = add(known.times, refused.times);
                known.failures = add(known.failures, refused.failures);
                known.denied |= refused.denied;
            } else if refusals.len() < SESSION_LIST_MAX {
                refusals.push(RefusedTool {
                    tool,
                    resource,
                    ..refused.clone()
                });
            } else {
                self.counts.now.overflow = true;
            }
        }
    }
}

fn is_recent(unix_ns: u64, now: UnixNanos) -> bool {
    now.0.saturating_sub(unix_ns) < RECENT_NS
}

/// Appends to a bounded list of recent times.
fn push_time(times: &mut Vec<u64>, now: UnixNanos) {
    times.retain(|time| is_recent(*time, now));
    if times.len() >= SESSION_LIST_MAX {
        times.remove(0);
    }
    times.push(now.0);
}

/// Returns a new session's parent: the declared one, or the session that reported spawning it.
fn above_of<S: Store>(
    writes: &WriteSet<'_, S>,
    claim: SessionClaim<'_>,
    key: &[u8],
    agent: &str,
) -> Result<String, StoreFault> {
    if !claim.parent.is_empty() {
        return Ok(claim.parent.to_owned());
    }
    let spawns = writes
        .read::<SpawnsRow>(Table::Spawns, key)?
        .unwrap_or_default();
    Ok(spawns
        .spawners
        .into_iter()
        .find(|it| it.child_agent == agent)
        .map(|it| it.session_id)
        .unwrap_or_default())
}

fn load_ancestors<S: Store>(
    writes: &WriteSet<'_, S>,
    claim: SessionClaim<'_>,
    (tenant, agent): (&str, &str),
    first: &str,
) -> Result<Vec<Ancestor>, StoreFault> {
    let mut found: Vec<Ancestor> = Vec::new();
    if first.is_empty() {
        return Ok(found);
    }
    let (mut next, mut below, mut agent) =
        (first.to_owned(), claim.id.to_owned(), agent.to_owned());
    // Spawn records may contradict declared parents, so stop at a cycle.
    while is_identifier(&next)
        && found.len() < SESSION_DEPTH_MAX as usize
        && found.iter().all(|it| it.id != next)
    {
        let key = key::scoped(tenant, &next);
        let traits: SessionTraits = writes.read(Table::SessionTraits, &key)?.unwrap_or_default();
        let counts: SessionCounts = writes.read(Table::SessionCounts, &key)?.unwrap_or_default();
        let bound = writes
            .read::<SessionRow>(Table::Sessions, &key::scoped(claim.tenant, &next))?
            .map(|row| row.agent_id);
        let is_vouched = found.last().is_none_or(|it| it.is_vouched)
            && (bound
                .as_ref()
                .is_none_or(|bound| *bound == agent && !agent.is_empty())
                || is_spawned(writes, tenant, &next, &below, &agent)?);
        // A spawned session that has not started does not hide its ancestors.
        let above = match &bound {
            Some(_) => traits.above,
            None => writes
                .read::<SpawnsRow>(Table::Spawns, &key)?
                .and_then(|row| row.above(None).next())
                .unwrap_or_default(),
        };
        (below, agent) = (next.clone(), bound.unwrap_or_default());
        found.push(Ancestor {
            id: next,
            key,
            tainted: traits.tainted,
            classification: counts.classification,
            is_vouched,
        });
        next = above;
    }
    Ok(found)
}

/// Returns whether a session recorded that it spawned another for its agent.
fn is_spawned<S: Store>(
    writes: &WriteSet<'_, S>,
    tenant: &str,
    above: &str,
    below: &str,
    agent: &str,
) -> Result<bool, StoreFault> {
    let spawns = writes
        .read::<SpawnsRow>(Table::Spawns, &key::scoped(tenant, below))?
        .unwrap_or_default();
    Ok(spawns
        .spawners
        .iter()
        .any(|it| it.session_id == above && it.child_agent == agent))
}

/// Inserts into a bounded sorted list, and returns whether it was full.
fn remember(list: &mut Vec<String>, name: &str) -> bool {
    if name.is_empty() {
        return false;
    }
    match list.binary_search_by(|known| known.as_str().cmp(name)) {
        Ok(_) => false,
        Err(_) if list.len() >= SESSION_LIST_MAX || name.len() > 256 => true,
        Err(at) => {
            list.insert(at, name.to_owned());
            false
        }
    }
}
