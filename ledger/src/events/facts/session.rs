//! Facts about a session and its ancestors.

use super::day_counters;
use super::intents::IntentRecord;
use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use super::ancestors::{Ancestor, reach_from_below};
use super::call_totals::{Increase, Quantities};
use super::{SECOND_NS, add};
use crate::ids::UnixNanos;
use crate::limits::{RECENT_NS, SESSION_DEPTH_MAX, session_list_max};
use crate::model::act::EventSummary;
use crate::model::event::is_identifier;
use crate::state::log::Log;
use crate::state::session::{SessionClaim, Slot};
use crate::storage::fact_rows::{
    CachedTraits, RefusedTool, SessionCounts, SessionTraits, TrackedRow,
};
use crate::storage::key::{self, RowKey};
use crate::storage::prefixes;
use crate::storage::row::{SessionRow, SpawnsRow};
use crate::storage::session_scope;
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Returns the [`session_scope`] of a session that the next entry uses, and notes that use. `depth`
/// is its distance from the entry's own session.
pub(super) fn open_scope(
    log: &Log,
    writes: &mut WriteSet<'_>,
    session: &[u8],
    depth: u8,
) -> Result<RowKey, StoreFault> {
    if !Feature::OrderedSessionRows.is_in(log.version) {
        return Ok(RowKey::from(session));
    }
    open_counts(log, writes, session, depth).map(|(scope, _)| scope)
}

/// Like [`open_scope`], and also returns the session's counters.
pub(super) fn open_counts(
    log: &Log,
    writes: &mut WriteSet<'_>,
    session: &[u8],
    depth: u8,
) -> Result<(RowKey, TrackedRow<SessionCounts>), StoreFault> {
    let mut counts = TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, session)?;
    let today = log.now().day();
    if Feature::OrderedSessionRows.is_in(log.version) && counts.now.active_day != Some(today) {
        let is_new =
            counts.now == SessionCounts::default() && !writes.has(Table::SessionTraits, session)?;
        if is_new {
            counts.now.scope = prefixes::ordered_scope(log.next(), depth);
        }
        counts.now.active_day = Some(today);
        counts.write(writes);
    }

    Ok((session_scope::scope_key(session, &counts.now.scope), counts))
}

/// A session's rows and its ancestors, nearest first.
#[derive(Debug)]
pub(super) struct SessionState {
    pub(super) key: RowKey,
    /// See [`session_scope`].
    pub(super) scope: RowKey,
    pub(super) counts: TrackedRow<SessionCounts>,
    pub(super) known: Box<CachedTraits>,
    pub(super) ancestors: Vec<Ancestor>,
    pub(super) now: UnixNanos,
    slot: Slot,
}

impl SessionState {
    /// Opens the session in a slot for an event of `agent`. Its rows are those of `tenant`: see
    /// [`crate::model::event::facts_tenant`].
    pub(super) fn open(
        tx: &mut Tx<'_, '_>,
        event: &v1::Event,
        tenant: &str,
        agent: &str,
        opened: Option<(Slot, TrackedRow<SessionCounts>)>,
        now: UnixNanos,
    ) -> Result<Option<Self>, StoreFault> {
        let Some((claim, (slot, counts))) = SessionClaim::from_event(event).zip(opened) else {
            return Ok(None);
        };

        let key = key::scoped(tenant, claim.id);
        let mut known = tx.ledger.sessions.take_traits(slot);
        known.read(tx.writes, tx.writes.find(Table::SessionTraits, &key)?)?;
        let traits = &mut known.traits;

        let had_no_parent = traits.above.is_empty();
        if had_no_parent {
            // A spawn may be recorded long after the child session started.
            traits.above = parent_of(tx.writes, claim, &key, agent)?;
        }

        let mut ancestors = load_ancestors(tx.writes, claim, tenant, agent, &traits.above)?;
        let confirmed = ancestors.iter_mut().take_while(|it| it.is_vouched);
        for (depth, ancestor) in (1..).zip(confirmed) {
            ancestor.scope = open_scope(&tx.ledger.log, tx.writes, &ancestor.key, depth)?;
        }

        let scope = session_scope::scope_key(&key, &counts.now.scope);
        if had_no_parent && !ancestors.is_empty() {
            reach_from_below(tx.writes, &scope, &counts.now, &ancestors)?;
        }

        Ok(Some(Self {
            key,
            scope,
            counts,
            known,
            ancestors,
            now,
            slot,
        }))
    }

    /// Writes the rows that changed.
    pub(super) fn write(mut self, tx: &mut Tx<'_, '_>) {
        self.counts.write(tx.writes);
        self.known
            .write(tx.writes, &self.key, &mut tx.ledger.scratch.row);
        tx.ledger.sessions.keep_traits(self.slot, self.known);
    }

    /// Adds the event to the session, and fills in the session's facts.
    pub(super) fn count(
        &mut self,
        writes: &mut WriteSet<'_>,
        event: &v1::Event,
        act: &EventSummary<'_>,
        increase: &Increase,
        named_purpose: &str,
        facts: &mut v1::Facts,
    ) -> Result<(), StoreFault> {
        // These facts compare the event with what came before it, so they are taken first.
        facts.purpose_changed = !named_purpose.is_empty()
            && *sets::shortened(named_purpose) != self.known.traits.purpose;
        self.fill_turn(writes, act, facts)?;
        self.fill_refusals(facts);
        facts
            .session_tool_names
            .clone_from(&self.known.traits.tools);
        facts.session_tags.clone_from(&self.known.traits.tags);

        // A call counts once, however many reporters it has.
        self.update_traits(writes, event, act, facts)?;
        self.add_increase(act, increase);
        if !act.is_duplicate {
            self.update_counts(event, act);
        }
        if act.has_read() && (!act.is_duplicate || increase.after != Quantities::default()) {
            self.raise_classification(writes, facts.classification)?;
        }

        self.fill_totals(facts);

        // An intent is also judged by what was requested: outcomes of earlier intents may still be
        // missing.
        if act.is_intent {
            let counts = &self.counts.now;
            let requested = if act.is_duplicate {
                counts.asked
            } else {
                add(counts.asked, act.amount)
            };
            facts.session_amount = counts.amount.max(requested);
        }

        Ok(())
    }

    /// Counts what a call has paid beyond its permission as requested, so that later intents add to it.
    pub(super) fn count_overpayment(&mut self, increase: &Increase, intent: &IntentRecord) {
        let permitted = if intent.was_blocked {
            0
        } else {
            intent.action.amount_minor
        };
        let excess = |it: Quantities| it.amount.saturating_sub(permitted);

        // A success may report less than a timeout before it.
        let (before, after) = (excess(increase.before), excess(increase.after));
        self.counts.now.asked = day_counters::moved(self.counts.now.asked, before, after);
    }

    /// Returns whether the session or one of its ancestors is tainted by untrusted content.
    pub(super) fn is_tainted(&self) -> bool {
        self.known.traits.tainted || self.ancestors.iter().any(|ancestor| ancestor.tainted)
    }

    fn update_counts(&mut self, event: &v1::Event, act: &EventSummary<'_>) {
        let counts = &mut self.counts.now;
        counts.calls = add(counts.calls, u64::from(act.is_intent));
        counts.turn_calls = add(counts.turn_calls, u64::from(act.is_intent));
        counts.tokens = add(counts.tokens, act.tokens);

        let is_spawn = matches!(event.body, Some(Body::SubAgentSpawned(_)));
        counts.egress = add(counts.egress, u64::from(act.egress && act.is_intent));
        counts.spawned = add(counts.spawned, u64::from(is_spawn));
    }

    fn add_increase(&mut self, act: &EventSummary<'_>, increase: &Increase) {
        let counts = &mut self.counts.now;
        increase.apply(&mut counts.records, |it| it.records);
        increase.apply(&mut counts.bytes_read, |it| it.bytes_read);
        increase.apply(&mut counts.bytes_out, |it| it.bytes_out);
        increase.apply(&mut counts.amount, |it| it.amount);
        increase.apply(&mut counts.failed, |it| it.failures);

        if act.writes() {
            increase.apply(&mut counts.writes, |it| it.successes);
            increase.apply(&mut counts.turn_writes, |it| it.successes);
            increase.apply(&mut counts.writes_failed, |it| it.failures);
        }
        if act.verb == v1::ActionVerb::ResourceDelete {
            increase.apply(&mut counts.deletes, |it| it.successes);
        }
    }

    /// Raises the highest classification read, in the session and its confirmed ancestors.
    fn raise_classification(
        &mut self,
        writes: &mut WriteSet<'_>,
        classification: u64,
    ) -> Result<(), StoreFault> {
        if classification <= self.counts.now.classification {
            return Ok(());
        }

        self.counts.now.classification = classification;
        for ancestor in self
            .ancestors
            .iter()
            .take_while(|ancestor| ancestor.is_vouched)
        {
            let mut row =
                TrackedRow::<SessionCounts>::read(writes, Table::SessionCounts, &ancestor.key)?;
            row.now.classification = row.now.classification.max(classification);
            row.write(writes);
        }

        Ok(())
    }

    /// Computes the turn facts of a write: whether its target was ever read, and whether it was
    /// first read in this same turn.
    fn fill_turn(
        &self,
        writes: &WriteSet<'_>,
        act: &EventSummary<'_>,
        facts: &mut v1::Facts,
    ) -> Result<(), StoreFault> {
        if act.writes() {
            for uri in &facts.resources {
                let counts = &self.counts.now;
                let read_in = sets::turn_of_read(writes, &self.scope, uri)?;
                facts.resource_unread |= read_in.is_none();

                // A read that is forgotten may have been in the turn that was then under way.
                let read_in = read_in.filter(|turn| *turn != sets::OWN_WRITE);
                facts.turn_first_read |= read_in.or(counts.forgotten_turn) == Some(counts.turn);
            }
        }
        Ok(())
    }

    /// Fills in the session's earlier failures and denials on the event's resources.
    fn fill_refusals(&self, facts: &mut v1::Facts) {
        if self.known.traits.refusals.is_empty() {
            return;
        }

        let resources: Vec<String> = facts.resources.iter().map(|uri| sets::short(uri)).collect();
        let tool = sets::short(&facts.tool);
        let is_here = |refusal: &RefusedTool| {
            refusal.resource.is_empty() && resources.is_empty()
                || resources.contains(&refusal.resource)
        };
        let here = || {
            self.known
                .traits
                .refusals
                .iter()
                .filter(|refusal| is_here(refusal))
        };
        let by_this_tool = || here().filter(|refusal| refusal.tool == tool);

        facts.refusals_here = by_this_tool().fold(0, |sum, refusal| add(sum, refusal.times));
        facts.failures_here = by_this_tool().fold(0, |sum, refusal| add(sum, refusal.failures));
        facts.denied_by_other_tool = here()
            .any(|refusal| refusal.denied && refusal.tool != tool && !refusal.resource.is_empty());
    }

    /// Updates the session's traits from this event.
    fn update_traits(
        &mut self,
        writes: &mut WriteSet<'_>,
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
            for resource in act
                .resources
                .iter()
                .filter(|resource| !resource.uri.is_empty())
            {
                if sets::record_read(writes, &self.scope, &resource.uri, self.counts.now.turn)? {
                    is_full |= !traits.count_read(&resource.system);
                }
            }
        }

        // What the session's own write returned does not count as unread when it writes there
        // again.
        if let Some(Body::ActionOutcome(outcome)) = &event.body
            && act.has_written()
        {
            for shown in outcome
                .accesses
                .iter()
                .filter_map(|access| access.resource.as_ref())
                .filter(|resource| !resource.uri.is_empty())
            {
                sets::record_shown(writes, &self.scope, &shown.uri)?;
            }
        }

        if !traits.tainted && (act.has_read_untrusted() || facts.memory_tainted) {
            traits.tainted = true;
            for ancestor in self
                .ancestors
                .iter()
                .take_while(|ancestor| ancestor.is_vouched)
            {
                let mut row =
                    TrackedRow::<SessionTraits>::read(writes, Table::SessionTraits, &ancestor.key)?;
                row.now.tainted = true;
                row.write(writes);
            }
        }

        // Only the identity provider can attest authentication, not the agent.
        if let Some(Body::StepUpCleared(step_up)) = &event.body
            && event.vantage() == v1::Vantage::IdpObserved
            && step_up.authenticated_unix_ns > traits.stepped_up_unix_ns
        {
            traits.stepped_up_unix_ns = step_up.authenticated_unix_ns.min(self.now.0);
            traits.step_up_acr = step_up.acr.chars().take(64).collect();
        }

        self.counts.now.overflow |= is_full;
        Ok(())
    }

    /// Copies the session's counters and traits into the facts. They include this event, except for
    /// what its verdict changes.
    fn fill_totals(&self, facts: &mut v1::Facts) {
        let counts = &self.counts.now;
        let traits = &self.known.traits;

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
        facts.session_egress = counts.egress;
        facts.turn_calls = counts.turn_calls;
        facts.turn_writes = counts.turn_writes;
        facts.reach_resources = counts.reach_resources;
        facts.reach_systems = counts.reach_systems;
        facts.overflow = counts.overflow;

        let highest_above = self
            .ancestors
            .iter()
            .map(|ancestor| ancestor.classification)
            .max()
            .unwrap_or(0);
        facts.session_classification = highest_above.max(counts.classification);
        facts.tainted = self.is_tainted();
        facts.depth = self.ancestors.len() as u64;

        let reads_here = traits
            .reads
            .iter()
            .filter(|reads| facts.systems.contains(&reads.system))
            .map(|reads| reads.resources)
            .max();
        facts.reads_here = reads_here.unwrap_or_default();

        facts.session_purpose.clone_from(&traits.purpose);
        facts.step_up_acr.clone_from(&traits.step_up_acr);
        if traits.stepped_up_unix_ns != 0 {
            facts.step_up_age_s = self.now.0.saturating_sub(traits.stepped_up_unix_ns) / SECOND_NS;
        }
    }

    pub(super) fn count_denial(&mut self) {
        push_time(&mut self.known.traits.denied_unix_ns, self.now);
    }

    /// Records that a tool failed or was denied on each of these resources.
    pub(super) fn record_refusal(
        &mut self,
        refused: &RefusedTool,
        tool: &str,
        resources: &[String],
    ) {
        // A call without resources is recorded under the empty name.
        let unnamed = [String::new()];
        let resources: &[String] = if resources.is_empty() {
            &unnamed
        } else {
            resources
        };

        for resource in resources {
            let refusals = &mut self.known.traits.refusals;
            let tool = sets::short(tool);
            let resource = sets::short(resource);

            if let Some(known) = refusals
                .iter_mut()
                .find(|refusal| refusal.tool == tool && refusal.resource == resource)
            {
                known.times = add(known.times, refused.times);
                known.failures = add(known.failures, refused.failures);
                known.denied |= refused.denied;
            } else if refusals.len() < session_list_max() {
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

/// Empties the session's lists for an event without a session. Recycled facts still hold those of
/// the previous event.
pub(super) fn clear_lists(facts: &mut v1::Facts) {
    facts.session_tool_names.clear();
    facts.session_tags.clear();
}

/// Counts the event if it is a spawn, and fills in the recent denials, the recent spawns, and the
/// reach outside development. Without a session they are set too, to 0.
pub(super) fn count_recent(
    session: Option<&mut SessionState>,
    event: &v1::Event,
    facts: &mut v1::Facts,
) {
    let Some(session) = session else {
        facts.session_denied_recent = Some(0);
        facts.session_spawned_recent = Some(0);
        facts.reach_outside_development = Some(0);
        return;
    };

    let now = session.now;
    let traits = &mut session.known.traits;
    if matches!(event.body, Some(Body::SubAgentSpawned(_))) {
        push_time(&mut traits.spawned_unix_ns, now);
    }

    let recent = |times: &[u64]| times.iter().filter(|time| is_recent(**time, now)).count() as u64;
    facts.session_denied_recent = Some(recent(&traits.denied_unix_ns));
    facts.session_spawned_recent = Some(recent(&traits.spawned_unix_ns));
    facts.reach_outside_development = Some(session.counts.now.reach_outside_development);
}

/// Remembers the tool of an outcome whose records could not be counted, and says so of its later
/// calls. Past the limit of the list, that holds for every tool.
pub(super) fn track_uncounted(
    session: Option<&mut SessionState>,
    event: &v1::Event,
    act: &EventSummary<'_>,
    facts: &mut v1::Facts,
) {
    facts.records_unknown = act.is_intent.then_some(false);
    let Some(session) = session else {
        return;
    };

    let tools = &mut session.known.traits.uncounted_tools;
    let tool = || sets::short(&format!("{}/{}", facts.server, facts.tool));
    match &event.body {
        Some(Body::ActionOutcome(outcome)) if outcome.has_unknown_records() => {
            remember(tools, &tool());
        }
        Some(Body::ActionIntent(_)) if !tools.is_empty() => {
            let is_uncounted = tools.len() >= session_list_max() || tools.contains(&tool());
            facts.records_unknown = Some(is_uncounted);
        }
        _ => (),
    }
}

fn is_recent(unix_ns: u64, now: UnixNanos) -> bool {
    now.0.saturating_sub(unix_ns) < RECENT_NS
}

/// Appends to a bounded list of recent times.
fn push_time(times: &mut Vec<u64>, now: UnixNanos) {
    times.retain(|time| is_recent(*time, now));
    if times.len() >= session_list_max() {
        times.remove(0);
    }
    times.push(now.0);
}

/// Returns a new session's parent: the declared one, or the session that reported spawning it.
fn parent_of(
    writes: &WriteSet<'_>,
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
        .find(|spawner| spawner.child_agent == agent)
        .map(|spawner| spawner.session_id)
        .unwrap_or_default())
}

/// Loads a session's ancestors, nearest first, beginning with `parent`.
fn load_ancestors(
    writes: &WriteSet<'_>,
    claim: SessionClaim<'_>,
    tenant: &str,
    agent: &str,
    parent: &str,
) -> Result<Vec<Ancestor>, StoreFault> {
    let mut ancestors: Vec<Ancestor> = Vec::new();
    if parent.is_empty() {
        return Ok(ancestors);
    }

    let mut id = parent.to_owned();
    let mut child = claim.id.to_owned();
    let mut child_agent = agent.to_owned();

    // Spawn records may contradict declared parents, so stop at a cycle.
    while is_identifier(&id)
        && ancestors.len() < SESSION_DEPTH_MAX as usize
        && ancestors.iter().all(|ancestor| ancestor.id != id)
    {
        let key = key::scoped(tenant, &id);
        let traits: SessionTraits = writes.read(Table::SessionTraits, &key)?.unwrap_or_default();
        let counts: SessionCounts = writes.read(Table::SessionCounts, &key)?.unwrap_or_default();
        // This is `None` if the session has not started.
        let bound_agent = writes
            .read::<SessionRow>(Table::Sessions, &key::scoped(claim.tenant, &id))?
            .map(|row| row.agent_id);

        // One unconfirmed link leaves all above it unconfirmed.
        let is_child_vouched = ancestors.last().is_none_or(|ancestor| ancestor.is_vouched);
        let needs_no_spawn = bound_agent
            .as_ref()
            .is_none_or(|bound| *bound == child_agent && !child_agent.is_empty());
        let is_vouched = is_child_vouched
            && (needs_no_spawn || is_spawned(writes, tenant, &id, &child, &child_agent)?);

        // A spawned session that has not started does not hide its ancestors.
        let next = match &bound_agent {
            Some(_) => traits.above,
            None => writes
                .read::<SpawnsRow>(Table::Spawns, &key)?
                .and_then(|row| row.above(None).next())
                .unwrap_or_default(),
        };

        child = id.clone();
        child_agent = bound_agent.unwrap_or_default();
        ancestors.push(Ancestor {
            id,
            scope: session_scope::scope_key(&key, &counts.scope),
            key,
            overcounts: counts.overcounts,
            tainted: traits.tainted,
            classification: counts.classification,
            is_vouched,
        });
        id = next;
    }

    Ok(ancestors)
}

/// Returns whether a session recorded that it spawned another for its agent.
fn is_spawned(
    writes: &WriteSet<'_>,
    tenant: &str,
    parent: &str,
    child: &str,
    agent: &str,
) -> Result<bool, StoreFault> {
    let spawns = writes
        .read::<SpawnsRow>(Table::Spawns, &key::scoped(tenant, child))?
        .unwrap_or_default();
    Ok(spawns
        .spawners
        .iter()
        .any(|spawner| spawner.session_id == parent && spawner.child_agent == agent))
}

/// Inserts into a bounded sorted list, and returns whether it was full.
fn remember(list: &mut Vec<String>, name: &str) -> bool {
    if name.is_empty() {
        return false;
    }

    match list.binary_search_by(|known| known.as_str().cmp(name)) {
        Ok(_) => false,
        Err(_) if list.len() >= session_list_max() || name.len() > 256 => true,
        Err(at) => {
            list.insert(at, name.to_owned());
            false
        }
    }
}
