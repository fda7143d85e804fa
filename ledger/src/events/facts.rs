//! Facts: the inputs that the ledger computes for its decision on an event.
//!
//! All are derived from the log: counters, sets, first-seen times, commit times and registrations.
//! A rule sees one [`v1::Facts`], whose digest is in the entry, so anyone with the facts can
//! reproduce the decision.
//!
//! [`observe`] computes them in these steps:
//!
//! 1. Relate the event to earlier ones: an outcome to its intent ([`intents`]), and a repeated
//!    report of a call to the first ([`calls`]). Find what it adds to its call ([`call_totals`]).
//! 2. Take what the event itself says ([`event_fields`]).
//! 3. Load its session with the ancestors ([`session`]), the purpose and credential that it
//!    inherits from them ([`context`]), and its agent's rows.
//! 4. Track the resources, memory, tools and credential that it uses ([`accesses`]). Some of these
//!    count for the ancestors too ([`ancestors`]).
//! 5. Compare it with the declared purposes and the agent's registration ([`authority`]).
//! 6. Count it in its session ([`session`]), in its agent's hour ([`agent_counts`]), and in the last
//!    day ([`daily`]).
//! 7. State its [`relations`] for the decision.
//!
//! The order matters: later steps read facts and counters that earlier ones set. Rows that do not
//! depend on the verdict, such as the members of a session's sets, are written along the way. The
//! rows of the session and the agent stay in the [`Observation`], and [`settle`] writes them once
//! the verdict is known.
//!
//! # Adding a fact
//!
//! Declare it `optional` in `facts.proto`, and list it in `rules/attributes.rs`. Compute it in the
//! submodule that has its inputs, behind a [`Feature`] of a new apply version: under earlier
//! versions it must stay unset, or the digests of old entries would change. State that it needs
//! goes in a row of `storage/fact_rows.rs`, and is updated in [`settle`] if it depends on the
//! verdict. `rules/check.rs` picks the schema by apply version, so an attribute of a new version
//! needs a schema of its own there.

mod accesses;
mod agent_counts;
mod ancestors;
mod authority;
mod call_totals;
pub(crate) mod calls;
mod context;
mod daily;
pub(crate) mod day_counters;
mod event_fields;
mod intents;
mod relations;
mod repeats;
mod session;
mod settle;

use crate::state::Tx;
use proofline_proto::units::{HOUR_NS, SECOND_NS};
use proofline_proto::{feature::Feature, v1};
use prost::Message as _;

use accesses::AccessTracker;
use call_totals::{CallTotalsRow, Increase};
use calls::FirstReport;
use context::{InheritedContext, SessionContext};
use daily::DailyUpdate;
use intents::IntentRecord;
use session::SessionState;
pub(crate) use settle::DeniedByContainment;

use crate::crypto::hash::Member;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{COUNT_MAX, ID_BYTES_MAX};
use crate::model::act::{EventSummary, is_typed_prompt};
use crate::model::event::{facts_tenant, is_self_test, is_target_report};
use crate::model::outcome;
use crate::state::Ledger;
use crate::state::session::Slot;
use crate::storage::fact_rows::{AgentCounts, TrackedRow};
use crate::storage::key::{self, RowKey};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::RowHandle;

/// An event, its facts, and the rows that it changes once its verdict is known.
#[derive(Debug)]
pub(crate) struct Observation<'a> {
    pub(crate) facts: Box<v1::Facts>,
    pub(crate) event: &'a v1::Event,
    pub(crate) inherited: InheritedContext,
    session: Option<SessionState>,
    agent: Option<TrackedRow<AgentCounts>>,
    daily: Option<DailyUpdate>,
    /// The agent's state, if there is an agent. Rules see its name in the facts.
    pub(crate) agent_state: Option<v1::AgentState>,
    /// Its row in the registry.
    pub(crate) agent_row: Option<RowHandle>,
    is_intent: bool,
    amount: u64,
    /// What the agent uses for the first time. It enters the agent's sets only if the event is
    /// allowed.
    first_uses: Vec<(Set, Member)>,
    /// False for an outcome whose intent was not to add to the baseline.
    may_teach: bool,
    /// The key of the agent within its tenant.
    scope: RowKey,
    /// See [`crate::storage::session_scope`].
    session_scope: RowKey,
    has_failed: bool,
    ends_turn: bool,
    /// The fingerprint of a call that may count among the [`repeats`].
    new_call: Option<u32>,
    /// For an outcome, the intent that it takes off the list of unresolved ones.
    resolves: Option<EntryIndex>,
    /// Whether it is an outcome which shows that a denied or held call ran.
    pub(crate) ran_despite_block: bool,
    /// Whether it is an outcome which shows that a call ran after its agent had asked its user.
    pub(crate) ran_confirmed: bool,
    /// Whether it is an outcome that paid more than its intent named.
    pub(crate) is_overpaid: bool,
    /// Without the approval, which the verdict settles. `None` under earlier apply versions.
    pub(crate) relations: Option<v1::Relations>,
    /// The request of an approval whose scope covers the intent.
    pub(crate) covering_approval: Option<u64>,
    /// Whether another collector of its tenant has used other keys.
    pub(crate) has_other_keys: bool,
    /// Whether it is an intent that the tool maps in force should have read, and have not.
    pub(crate) is_unread: bool,
    /// Whether it is a report that contradicts its session.
    pub(crate) is_mismatch: bool,
    /// For a duplicate report of a call, the first report.
    pub(crate) first: Option<FirstReport>,
    now: UnixNanos,
}

impl Observation<'_> {
    /// Returns the encoded facts.
    pub(crate) fn encoded(&self) -> Vec<u8> {
        self.facts.encode_to_vec()
    }
}

/// How an event belongs to the session that it names.
#[derive(Clone, Copy)]
pub(crate) enum Membership {
    /// It counts in this one, or names none.
    Session(Option<Slot>),
    /// It contradicts its session, and counts nowhere.
    Mismatch,
}

/// Computes the facts of the next event. `agent` is empty if neither the event nor its session
/// names one.
pub(crate) fn observe<'a>(
    tx: &mut Tx<'_, '_>,
    event: &'a v1::Event,
    agent: &str,
    membership: Membership,
) -> Result<Observation<'a>, StoreFault> {
    let slot = match membership {
        Membership::Session(slot) => slot,
        Membership::Mismatch => None,
    };
    let version = tx.ledger.log.version;
    let committed = tx.ledger.log.now();
    let now = evaluation_time(event, committed);
    let tenant = facts_tenant(event);

    // 1. Earlier events of the same call.
    let session_id = event.session.as_ref().map_or("", |it| &it.session_id);
    let session_key = key::scoped(&tenant, session_id);
    let (session_scope, counts) = match slot {
        Some(_) => {
            let (scope, counts) = session::open_counts(&tx.ledger.log, tx.writes, &session_key, 0)?;
            (scope, Some(counts))
        }
        None => (session_key, None),
    };

    let mut intent =
        intents::find_for_outcome(tx.ledger, tx.writes, event, &tenant, &session_scope)?;
    let first = calls::first_report(
        tx.ledger,
        tx.writes,
        event,
        &tenant,
        &session_scope,
        intent.as_ref(),
    )?;
    let mut totals = None;
    if let Some(intent) = &mut intent
        && slot.is_some()
        && Feature::WholeCallCounters.is_in(version)
    {
        let row = CallTotalsRow::open(
            tx.ledger,
            tx.writes,
            &tenant,
            &session_scope,
            intent.resolves(),
        )?;
        intent.was_blocked |= row.is_blocked();
        totals = Some((row, intent.index));
    }

    let act = summarize(event, intent.as_ref(), first.as_ref(), version);
    let increase = match totals.filter(|_| !is_self_test(event)) {
        Some((row, named)) => row.add_outcome(tx.writes, named, event, &act),
        None => Increase::for_event(&act),
    };
    let has_relations = Feature::Relations.is_in(version);
    let has_run = match &event.body {
        Some(v1::event::Body::ActionOutcome(outcome)) if has_relations => {
            outcome::shows_run(outcome)
        }
        Some(v1::event::Body::ActionOutcome(outcome)) => outcome::has_run(outcome),
        _ => false,
    };

    // 2. The event itself.
    let mut facts = recycled_facts(tx.ledger);
    event_fields::fill(&mut facts, event, &act, agent, now);
    event_fields::fill_outcome(&mut facts, event, intent.as_ref(), version);
    facts.observed_gap_s = event.observed_unix_ns.abs_diff(committed.0) / SECOND_NS;

    if Feature::PersonFacts.is_in(version) {
        let bound = slot.and_then(|slot| tx.ledger.sessions.at(slot)?.initiator());
        event_fields::fill_person(&mut facts, event, bound);
    }

    // 3. The rows of its session and agent.
    let mut session = SessionState::open(tx, event, &tenant, agent, slot.zip(counts), now)?;
    let mut context = SessionContext::bind(tx, event, &tenant, session.as_mut())?;
    let scope = key::scoped(&tenant, agent);
    let mut agent_counts = None;
    let mut agent_row = None;
    if !agent.is_empty() {
        agent_counts = Some(AgentCounts::open(tx.writes, &scope, now)?);
        agent_row = Some(
            tx.writes
                .find(Table::Agents, &key::scoped(&event.tenant_id, agent))?,
        );
    }

    // 4. What it accesses.
    let tool = accesses::called_tool(tx.writes, &facts);
    let mut writer = None;
    let tracker = AccessTracker {
        index: tx.ledger.log.next(),
        writer: &mut writer,
        writes: tx.writes,
        event,
        tenant: &tenant,
        act: &act,
        agent,
        scope: &scope,
        tool,
        now,
        session: session.as_mut(),
        agent_counts: agent_counts.as_mut(),
        version,
        first_uses: Vec::new(),
        budget: accesses::budget(event),
    };
    let first_uses = tracker.track(context.inherited_credential.as_ref(), &mut facts)?;

    // 5. What it is authorized to do.
    authority::purposes(&context, &act, &mut facts, now, version);
    let ancestors = session
        .as_ref()
        .map_or(&[][..], |session| &session.ancestors);
    let agent_state = agent_row
        .map(|row| authority::agent(tx.writes, event, agent, row, ancestors, version, &mut facts))
        .transpose()?;

    // 6. The counters, and the facts that earlier apply versions leave unset.
    match &mut session {
        Some(session) => session.count(
            tx.writes,
            event,
            &act,
            &increase,
            context.named_purpose,
            &mut facts,
        )?,
        None => session::clear_lists(&mut facts),
    }
    let mut covering_approval = None;
    if Feature::ApprovalScopes.is_in(version) {
        covering_approval = authority::approval_covers(tx.writes, event, agent, &scope, now)?;
        facts.approval_covers = Some(covering_approval.is_some());
        facts.history = Some(event.history);
        session::count_recent(session.as_mut(), event, &mut facts);
        event_fields::apply_destructive_hint(&mut facts, &act);
        event_fields::fill_provenance(&mut facts, event, &act, version);
    }
    event_fields::fill_outline(&mut facts, event);
    event_fields::apply_unseen_text(&mut facts, event);
    if Feature::ChosenScopes.is_in(version) && act.is_intent {
        let chosen = authority::scope_covers(tx.writes, event, &scope, now)?;
        facts.scope_covers = Some(chosen.is_some());
        covering_approval = chosen.or(covering_approval);
    }
    if Feature::UnknownFacts.is_in(version) {
        facts.purpose_unknown = Some(context.has_unknown_purpose(tx.writes, &event.tenant_id)?);
        session::track_uncounted(session.as_mut(), event, &act, &mut facts);
    }
    if let Some(row) = &mut agent_counts {
        row.now.count(&act, &first_uses, &mut facts);
    }

    let is_mismatch = matches!(membership, Membership::Mismatch);
    let mut daily = None;
    if Feature::DailyLimits.is_in(version) {
        let own_call = act
            .is_intent
            .then(|| first.as_ref().map_or(tx.ledger.log.next(), |it| it.index));
        let report = daily::Report {
            event,
            act: &act,
            increase: &increase,
            intent: intent.as_ref(),
            call: own_call.or(intent.as_ref().map(IntentRecord::resolves)),
            session_scope: &session_scope,
        };
        facts.currency.push_str(report.currency());
        if let Some((session, intent)) = session.as_mut().zip(intent.as_ref()) {
            session.count_overpayment(&increase, intent);
        }

        // A target reports calls that their own reporters have counted.
        let is_live = !event.history && !is_mismatch && !is_target_report(event, version);
        if is_live && (report.call.is_some() || act.records > 0 || act.amount > 0) {
            let update = daily.insert(DailyUpdate::observe(tx, &report, &mut facts)?);
            if let Some(session) = session.as_ref().filter(|_| act.is_intent) {
                let reserved = update.reserved_records(session.counts.now.reserved_records);
                facts.session_records = add(facts.session_records, reserved);
            }
        }
    }

    let has_volume_facts = Feature::VolumeFacts.is_in(version);
    let ends_turn =
        act.ends_turn || (has_volume_facts && facts.depth == 0 && is_typed_prompt(event));

    let purposes = std::mem::take(&mut context.limits);
    let mut observation = Observation {
        facts,
        event,
        inherited: context.into_inherited(event),
        session,
        agent: agent_counts,
        daily,
        agent_row,
        agent_state,
        is_intent: act.is_intent,
        amount: act.amount,
        first_uses,
        may_teach: intent.as_ref().is_none_or(|intent| intent.teaches_baseline),
        scope,
        session_scope,
        has_failed: increase.has_failed(),
        ends_turn,
        new_call: None,
        ran_despite_block: has_run && intent.as_ref().is_some_and(|intent| intent.was_blocked),
        ran_confirmed: has_run
            && intent
                .as_ref()
                .is_some_and(|intent| intent.awaited_confirmation),
        has_other_keys: false,
        is_unread: false,
        is_mismatch,
        is_overpaid: false,
        relations: None,
        covering_approval,
        resolves: intent.as_ref().map(IntentRecord::resolves),
        first,
        now,
    };

    if has_volume_facts {
        observation.count_repeats();
    }

    // 7. Its relations.
    if has_relations {
        let sources = relations::Sources {
            slot,
            intent: intent.as_ref(),
            purposes,
            writer,
        };
        observation.relate(tx, sources)?;
    }
    Ok(observation)
}

/// Returns the time that an event is judged at. For a live event that is the commit time, which its
/// collector cannot choose. Imported history is judged at the time when it happened.
fn evaluation_time(event: &v1::Event, committed: UnixNanos) -> UnixNanos {
    if event.history {
        UnixNanos(event.observed_unix_ns.min(committed.0))
    } else {
        committed
    }
}

fn summarize<'a>(
    event: &'a v1::Event,
    intent: Option<&'a IntentRecord>,
    first: Option<&FirstReport>,
    version: u32,
) -> EventSummary<'a> {
    let mut act = EventSummary::new(event, intent.map(|intent| &intent.action));
    // Like a repeated report, a self-test adds to no counter.
    act.is_duplicate = first.is_some() || is_self_test(event);
    act.is_unread_result = Feature::UnreadResults.is_in(version)
        && act.action == "action_outcome"
        && act.error_type == outcome::UNREADABLE_RESULT;
    act
}

/// Returns facts that reuse the previous event's allocations, since string lengths are similar
/// between events. They are empty except for the [`lists`].
fn recycled_facts(ledger: &mut Ledger) -> Box<v1::Facts> {
    let mut facts = ledger.scratch.facts.take().unwrap_or_default();

    // Clearing a list would free its strings, so the lists are set aside meanwhile.
    let kept = lists(&mut facts).map(std::mem::take);
    facts.clear();
    for (list, kept) in lists(&mut facts).into_iter().zip(kept) {
        *list = kept;
    }

    facts
}

/// The lists that each event must overwrite, because they still hold the previous event's names.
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

/// Overwrites `list` with the names that are not empty, sorted and without duplicates.
fn distinct<'a>(list: &mut Vec<String>, names: impl Iterator<Item = &'a str>) {
    let mut count = 0;
    for name in names.filter(|name| !name.is_empty()) {
        match list.get_mut(count) {
            Some(old) if old.capacity() <= ID_BYTES_MAX => name.clone_into(old),
            // Do not retain the capacity of a long name: a list can have thousands of elements.
            Some(old) => *old = name.to_owned(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_list_drops_old_names_and_capacity() {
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
