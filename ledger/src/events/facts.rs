//! Facts: the inputs that the ledger computes for its decision on an event.
//!
//! All are derived from the log: counters, sets, first-seen times, commit times and registrations.
//! A rule sees one [`v1::Facts`], whose digest is in the entry, so anyone with the facts can
//! reproduce the decision.

mod accesses;
mod ancestors;
mod authority;
pub(crate) mod calls;
mod context;
mod session;

use std::borrow::Cow;

use proofline_proto::{feature::Feature, v1};
use prost::Message as _;
use v1::event::Body;

use ancestors::Ancestor;
use calls::{FirstReport, IntentRecord, Recording};
use context::{InheritedContext, SessionContext};
use session::SessionState;

use crate::crypto::hash::Member;
use crate::entry::damaged;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{COUNT_MAX, ID_BYTES_MAX, MEMBERS_PER_EVENT_MAX};
use crate::model::act::{self, EventSummary};
use crate::model::event::facts_tenant;
use crate::state::Ledger;
use crate::state::approval_scope;
use crate::state::session::Slot;
use crate::storage::fact_rows::{AgentCounts, RefusedTool, TrackedRow};
use crate::storage::key::{self, RowKey};
use crate::storage::sets::{self, IntentAllowed, Set};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

const HOUR_NS: u64 = 3_600 * SECOND_NS;
const SECOND_NS: u64 = 1_000_000_000;

/// An event, its facts, and the rows that it changes once its verdict is known.
#[derive(Debug)]
pub(crate) struct Observation<'a> {
    pub(crate) facts: Box<v1::Facts>,
    event: &'a v1::Event,
    /// See [`facts_tenant`].
    tenant: Cow<'a, str>,
    pub(crate) inherited: InheritedContext,
    session: Option<SessionState>,
    agent: Option<TrackedRow<AgentCounts>>,
    /// The agent's state, if there is an agent. Rules see its name in the facts.
    pub(crate) agent_state: Option<v1::AgentState>,
    /// Its row in the registry.
    pub(crate) agent_row: Option<RowHandle>,
    is_intent: bool,
    amount: u64,
    learns: Vec<(Set, Member)>,
    /// The agent within its tenant.
    scope: RowKey,
    has_failed: bool,
    ends_turn: bool,
    resolves: Option<EntryIndex>,
    /// For a duplicate report of a call, the first report.
    pub(crate) first: Option<FirstReport>,
    now: UnixNanos,
}

/// Computes the facts of the next event.
pub(crate) fn observe<'a, S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    event: &'a v1::Event,
    agent: &str,
    session: Option<Slot>,
) -> Result<Observation<'a>, StoreFault> {
    let (committed, tenant) = (ledger.log.now(), facts_tenant(event));
    let now = if event.history {
        UnixNanos(event.observed_unix_ns.min(committed.0))
    } else {
        committed
    };
    let intended = intended(ledger, writes, event, &tenant)?;
    let first = match &intended {
        Some(of) => of.first(writes, &tenant)?,
        None if Feature::CallDeduplication.is_in(ledger.log.version) => {
            first_report(ledger, writes, event, &tenant)?
        }
        None => None,
    };
    let mut act = EventSummary::of(event, intended.as_ref().map(|it| &it.action));
    act.is_duplicate = first.is_some();
    act.is_unread_result = Feature::UnreadResults.is_in(ledger.log.version)
        && act.action == "action_outcome"
        && act.error_type == calls::UNREADABLE_RESULT;
    let mut facts = recycled_facts(ledger);
    of_event(&mut facts, event, &act, agent, now);
    facts.observed_gap_s = event.observed_unix_ns.abs_diff(committed.0) / SECOND_NS;
    of_outcome(&mut facts, event, intended.as_ref(), ledger.log.version);
    let mut session = SessionState::open(ledger, writes, event, (&tenant, agent), session, now)?;
    let context = SessionContext::bind(ledger, writes, event, &tenant, session.as_mut())?;
    let scope = key::scoped(&tenant, agent);
    let mut counts = (!agent.is_empty())
        .then(|| AgentCounts::open(writes, &scope, now))
        .transpose()?;
    let agent_row = (!agent.is_empty())
        .then(|| writes.find(Table::Agents, &key::scoped(&event.tenant_id, agent)))
        .transpose()?;
    let tool =
        (!facts.tool.is_empty()).then(|| writes.member(&sets::joined(&facts.server, &facts.tool)));
    let mut touching = accesses::AccessTracker {
        writes,
        event,
        tenant: &tenant,
        act: &act,
        agent,
        scope: &scope,
        tool,
        now,
        session: session.as_mut(),
        row: counts.as_mut(),
        version: ledger.log.version,
        learns: Vec::new(),
        budget: MEMBERS_PER_EVENT_MAX,
    };
    touching.sets(&mut facts)?;
    touching.owners(&mut facts)?;
    touching.memory(&mut facts)?;
    touching.tools(&mut facts)?;
    touching.credential(context.inherited_credential.as_ref(), &mut facts)?;
    if Feature::DevelopmentFacts.is_in(ledger.log.version) {
        touching.outside_development()?;
    }
    let learns = touching.learns;
    authority::purposes(&context, &act, &mut facts, (now, ledger.log.version));
    let above = session.as_ref().map_or(&[][..], |it| &it.ancestors);
    let agent_state = agent_row
        .map(|row| authority::agent(writes, event, row, above, &mut facts))
        .transpose()?;
    match &mut session {
        Some(session) => session.count(writes, event, &act, context.named_purpose, &mut facts)?,
        None => {
            facts.session_tool_names.clear();
            facts.session_tags.clear();
        }
    }
    if Feature::ApprovalScopes.is_in(ledger.log.version) {
        facts.approval_covers = Some(match &event.body {
            Some(Body::ActionIntent(intent)) if !agent.is_empty() => {
                approval_scope::covers(writes, &scope, intent, now)?
            }
            _ => false,
        });
        let (denied, spawned, reach) = session
            .as_mut()
            .map_or((0, 0, 0), |session| session.count_recent(event));
        (facts.session_denied_recent, facts.session_spawned_recent) = (Some(denied), Some(spawned));
        facts.reach_outside_development = Some(reach);
        facts.history = Some(event.history);
        // The hint changes only these facts: a tool that the map calls a read still counts as one.
        if act
            .tool
            .and_then(|tool| tool.declared_hints)
            .is_some_and(|hints| hints.destructive && !hints.read_only)
        {
            (facts.risk_tier, facts.writes) = (
                facts
                    .risk_tier
                    .max(number(v1::RiskTier::Destructive.into())),
                true,
            );
        }
        if let Some(provenance) = event.provenance.as_ref().filter(|_| act.is_intent) {
            facts.untrusted_target = Some(
                provenance
                    .targets
                    .iter()
                    .any(|target| !target.origin().is_trusted()),
            );
            facts.read_free_text = Some(provenance.read_free_text);
        }
    }
    if let Some(row) = &mut counts {
        row.now.count(&act, &learns, &mut facts);
    }
    Ok(Observation {
        facts,
        event,
        inherited: context.into_inherited(event),
        tenant,
        session,
        agent: counts,
        agent_row,
        agent_state,
        is_intent: act.is_intent,
        amount: act.amount,
        learns,
        scope,
        has_failed: act.has_failed() && !act.is_duplicate,
        ends_turn: act.ends_turn,
        resolves: intended.map(|it| it.resolves()),
        first,
        now,
    })
}

impl Observation<'_> {
    /// Returns the encoded facts.
    pub(crate) fn encoded(&self) -> Vec<u8> {
        self.facts.encode_to_vec()
    }

    /// Writes the event's state changes for its verdict, as part of its entry, and returns the
    /// facts.
    ///
    /// Pending approvals do not count as denials, and neither do denials by a containment, which
    /// say nothing new about the agent.
    pub(crate) fn settle<S: Store>(
        mut self,
        ledger: &mut Ledger,
        writes: &mut WriteSet<'_, S>,
        decision: &v1::Decision,
        contained: DeniedByContainment,
    ) -> Result<Box<v1::Facts>, StoreFault> {
        let index = ledger.log.next();
        // History has happened, whatever the rules say of it.
        let is_allowed = decision.verdict() == v1::Verdict::Allow || self.event.history;
        let is_new = self.first.is_none();
        let is_denied = self.is_intent
            && is_new
            && decision.verdict() == v1::Verdict::Deny
            && contained == DeniedByContainment::No;
        // An approved access counts as known, even if it is self-reported.
        let is_approved = Feature::ApprovedAccessIsKnown.is_in(ledger.log.version)
            && decision
                .findings
                .iter()
                .any(|it| it.kind() == v1::FindingKind::Approved);
        if is_allowed && (is_approved || self.event.vantage() != v1::Vantage::SelfReported) {
            self.learn(writes)?;
        }
        if let Some(session) = &mut self.session {
            session.counts.now.denied = add(session.counts.now.denied, u64::from(is_denied));
            if is_denied && Feature::DenialMemory.is_in(ledger.log.version) {
                session.note_denial();
            }
            if self.is_intent && is_allowed && is_new {
                session.counts.now.asked = add(session.counts.now.asked, self.amount);
            }
            if self.has_failed || is_denied {
                let refused = RefusedTool {
                    times: 1,
                    failures: u64::from(self.has_failed),
                    denied: is_denied,
                    ..Default::default()
                };
                session.refuse(&refused, &self.facts.tool, &self.facts.resources);
            }
            if self.ends_turn {
                let counts = &mut session.counts.now;
                (counts.turn, counts.turn_calls, counts.turn_writes) = (add(counts.turn, 1), 0, 0);
            }
        }
        if let Some(row) = &mut self.agent {
            row.now.denied = add(row.now.denied, u64::from(is_denied));
        }
        if self.is_intent {
            let granted = if is_allowed {
                IntentAllowed::Yes
            } else {
                IntentAllowed::No
            };
            let key = sets::intent(
                &self.tenant,
                &self.facts.session,
                &self.event.event_id,
                granted,
            );
            writes.put_bytes(Table::Intents, key, index.0.to_be_bytes());
            if is_allowed && is_new && !self.event.history {
                writes.put_bytes(
                    Table::Unresolved,
                    sets::unresolved(&self.event.tenant_id, index),
                    self.now.0.to_be_bytes(),
                );
            }
        }
        if let Some(intent) = self.resolves.filter(|_| !self.event.history) {
            writes.remove(
                Table::Unresolved,
                sets::unresolved(&self.event.tenant_id, intent),
            );
        }
        if let Some(session) = self.session {
            session.write(ledger, writes);
        }
        if let Some(row) = &self.agent {
            row.write(writes);
        }
        Ok(self.facts)
    }

    /// Records what the agent was allowed to access. Denied and unapproved self-reported accesses
    /// stay first-seen.
    fn learn<S: Store>(&mut self, writes: &mut WriteSet<'_, S>) -> Result<(), StoreFault> {
        let Some(row) = &mut self.agent else {
            return Ok(());
        };
        for (set, member) in &self.learns {
            let entered = sets::enter(writes, *set, &self.scope, *member, row.now.seen)?;
            let is_new = u64::from(entered == sets::InsertOutcome::New);
            row.now.seen = add(row.now.seen, is_new);
            match set {
                Set::AgentTools => row.now.new_tools = add(row.now.new_tools, is_new),
                Set::AgentResources => row.now.new_resources = add(row.now.new_resources, is_new),
                Set::AgentCredentials => {
                    row.now.new_credentials = add(row.now.new_credentials, is_new)
                }
                Set::AgentServers
                | Set::SessionResources
                | Set::SessionSystems
                | Set::SessionCredentials
                | Set::SessionScopes
                | Set::SessionReads
                | Set::IdentitySessions
                | Set::SessionCalls
                | Set::SessionNotices
                | Set::AgentApprovals
                | Set::SessionOutsideDevelopment
                | Set::SessionCredential => (),
            }
        }
        Ok(())
    }
}

/// Whether an existing containment denied the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeniedByContainment {
    Yes,
    No,
}

/// Reads the intent that an outcome names, from its entry.
fn intended<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    event: &v1::Event,
    tenant: &str,
) -> Result<Option<IntentRecord>, StoreFault> {
    let Some(Body::ActionOutcome(outcome)) = &event.body else {
        return Ok(None);
    };
    let session = event
        .session
        .as_ref()
        .map_or("", |it| it.session_id.as_str());
    let Some(index) =
        intent_at(ledger, writes, tenant, session, &outcome.intent_event_id)?.map(EntryIndex)
    else {
        return Ok(None);
    };
    let Some((decision, action)) = intent_in(ledger, writes, index)? else {
        return Ok(None);
    };
    Ok(Some(IntentRecord {
        index,
        verdict: decision.verdict(),
        same_call_as: decision.same_call_as,
        action,
    }))
}

/// Reads the intent in an entry, and its decision.
fn intent_in<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    index: EntryIndex,
) -> Result<Option<(v1::Decision, v1::ActionIntent)>, StoreFault> {
    let Some(core) = ledger.log.core(writes, index)? else {
        return Ok(None);
    };
    let Some(v1::entry_core::Body::Event(recorded)) = &core.body else {
        return Err(damaged(index));
    };
    match v1::Event::decode(&*recorded.event)
        .map_err(|_| damaged(index))?
        .body
    {
        Some(Body::ActionIntent(action)) => Ok(Some((core.decision.unwrap_or_default(), action))),
        _ => Err(damaged(index)),
    }
}

fn first_report<S: Store>(
    ledger: &Ledger,
    writes: &mut WriteSet<'_, S>,
    event: &v1::Event,
    tenant: &str,
) -> Result<Option<FirstReport>, StoreFault> {
    let Some(session) = &event.session else {
        return Ok(None);
    };
    // Old telemetry may repeat a call that was recorded live.
    if event.history
        && let Some(live) = calls::report(
            ledger,
            writes,
            event,
            (&event.tenant_id, &session.session_id),
            Recording::No,
        )?
    {
        return Ok(Some(live));
    }
    calls::report(
        ledger,
        writes,
        event,
        (tenant, &session.session_id),
        Recording::Yes,
    )
}

/// Returns whether decisions may use an intent. Nodes sweep the resolved intents of earlier logs at
/// different times, so those must count as absent on all nodes.
fn is_remembered<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    tenant: &str,
    index: u64,
) -> Result<bool, StoreFault> {
    Ok(index >= ledger.log.kept_from
        || writes.has(
            Table::Unresolved,
            &sets::unresolved(tenant, EntryIndex(index)),
        )?)
}

/// Finds the entry of an intent. If a session reuses an event id, the strictest verdict wins: a
/// later intent cannot legitimize a denied one.
fn intent_at<S: Store>(
    ledger: &Ledger,
    writes: &WriteSet<'_, S>,
    tenant: &str,
    session: &str,
    event_id: &[u8],
) -> Result<Option<u64>, StoreFault> {
    for granted in [IntentAllowed::No, IntentAllowed::Yes] {
        let key = sets::intent(tenant, session, event_id, granted);
        if let Some(index) = writes.bytes(Table::Intents, &key)? {
            let index = index.try_into().map(u64::from_be_bytes);
            let index = index.map_err(|_| StoreFault::Damaged {
                table: Table::Intents,
                key: key.to_vec(),
            })?;
            if is_remembered(ledger, writes, tenant, index)? {
                return Ok(Some(index));
            }
        }
    }
    Ok(None)
}

/// Returns empty facts that reuse the previous allocation, since string lengths are similar between
/// events.
fn recycled_facts(ledger: &mut Ledger) -> Box<v1::Facts> {
    let mut facts = ledger.scratch.facts.take().unwrap_or_default();
    let kept = lists(&mut facts).map(std::mem::take);
    facts.clear();
    lists(&mut facts)
        .into_iter()
        .zip(kept)
        .for_each(|(list, kept)| *list = kept);
    facts
}

/// The lists that each event overwrites.
fn lists(facts: &mut v1::Facts) -> [&mut Vec<String>; 6] {
    [
        &mut facts.resources,
        &mut facts.systems,
        &mut facts.tags,
        &mut facts.regions,
        &mut facts.session_tool_names,
        &mut facts.session_tags,
    ]
}

fn of_event(
    facts: &mut v1::Facts,
    event: &v1::Event,
    act: &EventSummary<'_>,
    agent: &str,
    now: UnixNanos,
) {
    let attribution = event.attribution.as_ref();
    let hops = attribution.map_or(&[][..], |it| &it.delegation);
    let most_exposed = act
        .resources
        .iter()
        .map(|it| it.environment())
        .max()
        .unwrap_or_default();
    facts.action.push_str(act.action);
    facts.tenant.push_str(&event.tenant_id);
    facts.agent.push_str(agent);
    facts
        .session
        .push_str(event.session.as_ref().map_or("", |it| &it.session_id));
    facts.vantage.push_str(act::vantage_name(event.vantage()));
    facts.tool.push_str(act.tool_name());
    facts.server.push_str(act.server);
    facts.status.push_str(act::status_name(act.status));
    facts.error_type.push_str(act.error_type);
    distinct(
        &mut facts.resources,
        act.resources.iter().map(|it| it.uri.as_str()),
    );
    distinct(
        &mut facts.systems,
        act.resources.iter().map(|it| it.system.as_str()),
    );
    distinct(
        &mut facts.tags,
        act.resources
            .iter()
            .flat_map(|it| it.tags.iter().map(String::as_str)),
    );
    distinct(
        &mut facts.regions,
        act.resources.iter().map(|it| it.region.as_str()),
    );
    facts
        .environment
        .push_str(act::environment_name(most_exposed));
    facts.classification = number(
        act.resources
            .iter()
            .map(|it| it.classification)
            .max()
            .unwrap_or_default(),
    );
    facts.egress = act.egress;
    facts.risk_tier = number(act.tier().into());
    facts.records = act.records.min(COUNT_MAX);
    facts.bytes_read = act.bytes_read.min(COUNT_MAX);
    facts.bytes_out = act.bytes_out.min(COUNT_MAX);
    facts.amount = act.amount.min(COUNT_MAX);
    facts.tokens = act.tokens.min(COUNT_MAX);
    facts.unattributed =
        attribution.is_some_and(|it| it.unattributed() != v1::UnattributedReason::Unspecified);
    facts.asserted_delegation = hops.iter().any(|hop| hop.proof() == v1::HopProof::Asserted);
    facts.writes = act.writes();
    facts.hour = hour(now.0);
    facts.weekday = weekday(now.0);
    facts.observed_hour = hour(event.observed_unix_ns);
    facts.observed_weekday = weekday(event.observed_unix_ns);
    facts.step_up_age_s = COUNT_MAX;
}

fn of_outcome(
    facts: &mut v1::Facts,
    event: &v1::Event,
    intended: Option<&IntentRecord>,
    version: u32,
) {
    if matches!(event.body, Some(Body::ActionOutcome(_))) {
        facts.intent_unknown = intended.is_none();
        let has_run = facts.status == "succeeded"
            || (Feature::ExitCodes.is_in(version)
                && facts.error_type.starts_with(calls::EXIT_CODE));
        facts.outcome_of_denied =
            has_run && intended.is_some_and(|it| it.verdict == v1::Verdict::Deny);
    }
}

impl AgentCounts {
    fn open<S: Store>(
        writes: &WriteSet<'_, S>,
        scope: &[u8],
        now: UnixNanos,
    ) -> Result<TrackedRow<Self>, StoreFault> {
        let mut row = TrackedRow::<Self>::read(writes, Table::AgentCounts, scope)?;
        let hour = now.0 / HOUR_NS;
        if row.now.hour != hour {
            row.now = Self {
                hour,
                seen: row.now.seen,
                ..Self::default()
            };
        }
        Ok(row)
    }

    fn count(&mut self, act: &EventSummary<'_>, learns: &[(Set, Member)], facts: &mut v1::Facts) {
        let new = |set: Set| learns.iter().filter(|(of, _)| *of == set).count() as u64;
        self.calls = add(self.calls, u64::from(act.is_intent && !act.is_duplicate));
        self.tokens = add(self.tokens, act.tokens);
        facts.agent_calls_hour = self.calls;
        facts.agent_tokens_hour = self.tokens;
        facts.agent_denied_hour = self.denied;
        facts.agent_new_tools_hour = add(self.new_tools, new(Set::AgentTools));
        facts.agent_new_resources_hour = add(self.new_resources, new(Set::AgentResources));
        facts.agent_new_credentials_hour = add(self.new_credentials, new(Set::AgentCredentials));
    }
}

/// Overwrites `list` with the names that are not empty, sorted and without duplicates.
fn distinct<'a>(list: &mut Vec<String>, names: impl Iterator<Item = &'a str>) {
    let mut count = 0;
    for name in names.filter(|name| !name.is_empty()) {
        match list.get_mut(count) {
            Some(room) if room.capacity() <= ID_BYTES_MAX => name.clone_into(room),
            // Do not retain the capacity of a long name: a list can have thousands of elements.
            Some(room) => *room = name.to_owned(),
            None => list.push(name.to_owned()),
        }
        count += 1;
    }
    list.truncate(count);
    if count > 1 {
        list.sort_unstable();
        list.dedup();
    }
}

/// Adds to a counter, saturating at a bound that keeps sums in rules from overflowing.
fn add(count: u64, more: u64) -> u64 {
    count.saturating_add(more).min(COUNT_MAX)
}

fn number(value: i32) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn hour(unix_ns: u64) -> u64 {
    unix_ns / HOUR_NS % 24
}

/// The first of January 1970 was a Thursday, the fourth day of the week.
fn weekday(unix_ns: u64) -> u64 {
    (unix_ns / HOUR_NS / 24 + 3) % 7 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_neither_names_nor_large_room_of_the_one_before() {
        let mut list = vec![
            "z".repeat(40_000),
            "y".to_owned(),
            "x".to_owned(),
            "w".to_owned(),
        ];
        distinct(&mut list, ["b", "", "a", "b"].into_iter());
        assert_eq!(list, ["a", "b"]);
        distinct(&mut list, ["c", &"d".repeat(40_000)].into_iter());
        distinct(&mut list, ["c", "d"].into_iter());
        assert!(list.iter().all(|name| name.capacity() <= ID_BYTES_MAX));
    }
}
