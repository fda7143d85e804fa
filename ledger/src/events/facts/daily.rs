//! The amounts and records of the last day: of a person, of an agent, and the amount of a resource.
//!
//! | a call that | counts with |
//! |---|---|
//! | was allowed, and has no outcome or an unknown one | what it asked for, or more if an outcome says so |
//! | succeeded | what its outcomes report. Where they lack the amount or the count, what it asked for |
//! | failed, or was refused or cancelled | the records that its outcomes report |
//!
//! An unreadable payment that was allowed counts as unknown until an outcome says what it paid. A
//! later request to pay then reads each total that it is part of as full.
//!
//! The row of a call holds what its reports have said, in a form that does not depend on their order.
//! Each report changes the [counters](super::day_counters) by the difference that it makes there.

use std::collections::BTreeMap;

use proofline_proto::{UNREADABLE_TAG, cut, v1, v1::OutcomeStatus, v1::event::Body};
use prost::Message;

use super::add;
use super::call_totals::{CallRow, CallTotals, Increase};
use super::day_counters::{self, AgentCounters, CounterChange};
use super::intents::IntentRecord;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{COUNT_MAX, EVENT_LIST_MAX};
use crate::model::act::EventSummary;
use crate::model::event::is_unasked;
use crate::state::Tx;
use crate::storage::key::RowKey;
use crate::storage::sets;
use crate::storage::store::StoreFault;
use crate::storage::writes::WriteSet;

/// The unit of a counter of records. That of an amount is its currency, which may be empty.
const RECORDS: &str = "records";

/// With a currency after it, the unit of a counter of unreadable payments.
const UNKNOWN: &str = "unknown:";

/// These stand for the call itself, so all its calls would share a limit.
const PSEUDO_RESOURCES: [&str; 3] = ["shell:", "tool:", "unreadable:"];

/// What follows Latin, Greek, Cyrillic and Armenian. Unicode still adds cases there, and nodes of
/// different releases must agree.
const LATER_SCRIPTS: char = '\u{590}';

/// What the reports of one call have said.
#[derive(Clone, PartialEq, Message)]
struct CallUsage {
    /// The hour in which it counts.
    #[prost(uint64, tag = "1")]
    hour: u64,
    /// The digests of its agent and its person.
    #[prost(bytes = "vec", repeated, tag = "2")]
    actors: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    resources: Vec<Vec<u8>>,
    #[prost(btree_map = "string, uint64", tag = "4")]
    asked: BTreeMap<String, u64>,
    /// The outcomes that have an amount, by currency.
    #[prost(btree_map = "string, message", tag = "5")]
    paid: BTreeMap<String, CallTotals>,
    #[prost(uint64, tag = "6")]
    reported_records: u64,
    #[prost(bool, tag = "7")]
    has_failed: bool,
    #[prost(bool, tag = "8")]
    has_succeeded: bool,
    /// A success has said how many records it returned.
    #[prost(bool, tag = "9")]
    is_counted: bool,
    /// A success has said what it paid.
    #[prost(bool, tag = "10")]
    is_paid: bool,
    /// The digest of its session, if it is an unreadable payment.
    #[prost(bytes = "vec", optional, tag = "11")]
    session: Option<Vec<u8>>,
}

/// An event, and what is known of its call.
pub(super) struct Report<'a> {
    pub(super) event: &'a v1::Event,
    pub(super) act: &'a EventSummary<'a>,
    pub(super) increase: &'a Increase,
    /// The intent of an outcome.
    pub(super) intent: Option<&'a IntentRecord>,
    /// The first report of its call, if that is known.
    pub(super) call: Option<EntryIndex>,
    pub(super) session_scope: &'a [u8],
}

/// What an event changes. For an intent that is so only if its call may run.
#[derive(Debug)]
pub(super) struct DailyUpdate {
    /// The row of the call, the intent that keeps it from being swept, and its new content.
    call: Option<(CallRow, EntryIndex, CallUsage)>,
    counters: AgentCounters,
    /// The records that the call has asked for and not returned, before the event and with it.
    reserved_records: (u64, u64),
}

impl DailyUpdate {
    /// Fills in the facts of the last day, as they would be with the event.
    pub(super) fn observe(
        tx: &mut Tx<'_, '_>,
        report: &Report<'_>,
        facts: &mut v1::Facts,
    ) -> Result<Self, StoreFault> {
        let (tenant, hour) = (
            &report.event.tenant_id,
            day_counters::hour(tx.ledger.log.now()),
        );
        // A report that comes afterwards counts when its call ran.
        let call_hour = match report.event.observed_unix_ns {
            observed @ 1.. if is_unasked(report.event) => {
                hour.min(day_counters::hour(UnixNanos(observed)))
            }
            _ => hour,
        };
        let digest =
            |kind: &str, name: &str| tx.writes.member(&sets::joined(kind, name)).0.to_vec();
        let agent = digest("agent", &facts.agent);
        // Without the issuer, since two ways in may spell that differently, or leave it out.
        let person = (!facts.person.is_empty()).then(|| digest("person", &facts.person));
        let actors = Vec::from_iter([agent.clone()].into_iter().chain(person.clone()));

        let mut row = None;
        let mut before = None;
        if let Some(first) = report.call {
            let key = sets::call_usage(report.session_scope, first);
            let (found, usage) = CallRow::open::<CallUsage>(tx.ledger, tx.writes, tenant, key)?;
            (row, before) = (Some(found), usage);
        }
        let before = before.unwrap_or_else(|| CallUsage {
            hour: call_hour,
            actors: actors.clone(),
            ..CallUsage::default()
        });
        let mut after = before.clone();
        after.add(report);

        let is_request = report.act.is_intent && !is_unasked(report.event);
        let is_payment = facts.action == "payment" || !facts.currency.is_empty();
        let is_unreadable = facts.tags.iter().any(|tag| tag == UNREADABLE_TAG);
        if is_request && is_payment && is_unreadable {
            after
                .asked
                .insert(format!("{UNKNOWN}{}", facts.currency), 1);
            after.session = Some(report.session_digest(tx.writes));
        }

        let named = report.act.resources.iter().map(|it| it.uri.as_str());
        let named = named.filter(|uri| after.has_amount() && is_limited(uri));
        let (cut, named): (Vec<_>, Vec<_>) = named.partition(|uri| cut::is_placeholder(uri));
        for resource in named.iter().map(|uri| digest("resource", &folded(uri))) {
            if !after.resources.contains(&resource) && after.resources.len() < 2 * EVENT_LIST_MAX {
                after.resources.push(resource);
            }
        }

        let mut changes = after.changes_from(&before, tenant);
        let reported = report.new_records();
        changes.extend(
            actors
                .iter()
                .filter(|_| reported > 0)
                .map(|actor| CounterChange {
                    key: sets::day_counter(tenant, actor, RECORDS),
                    hour: call_hour,
                    before: 0,
                    after: reported,
                }),
        );
        let counters = AgentCounters::open(tx.writes, tenant, &agent, hour, changes)?;

        let total = |holder: &Vec<u8>, unit: &str| {
            counters.total(tx.writes, &sets::day_counter(tenant, holder, unit))
        };
        facts.agent_records_day = total(&agent, RECORDS)?;
        facts.person_records_day = person.as_ref().map_or(Ok(0), |it| total(it, RECORDS))?;
        if facts.amount > 0 || !facts.currency.is_empty() {
            let currency = facts.currency.as_str();
            // Limits stop an unreadable payment itself as undecided, which contains nothing.
            let unknown_units = (is_request && !is_unreadable)
                .then(|| [format!("{UNKNOWN}{currency}"), UNKNOWN.to_owned()]);
            let is_unknown = |holder: &Vec<u8>| -> Result<bool, StoreFault> {
                let mut units = unknown_units.iter().flatten();
                units.try_fold(false, |found, unit| Ok(found || total(holder, unit)? > 0))
            };
            let amount = |holder: &Vec<u8>| match is_unknown(holder)? {
                true => Ok(COUNT_MAX),
                false => total(holder, currency),
            };

            facts.agent_amount_day = amount(&agent)?;
            facts.person_amount_day = person.as_ref().map_or(Ok(0), amount)?;
            if facts.agent_amount_day == COUNT_MAX && is_unknown(&report.session_digest(tx.writes))?
            {
                facts.session_amount = COUNT_MAX;
            }

            // Nobody knows what the resources that were left out have had.
            let mut highest = if cut.is_empty() { 0 } else { COUNT_MAX };
            for resource in &after.resources {
                highest = highest.max(amount(resource)?);
            }
            facts.resource_amount_day = highest;
        }

        let named_intent = report.intent.map_or(tx.ledger.log.next(), |it| it.index);
        Ok(Self {
            reserved_records: (before.reserved_records(), after.reserved_records()),
            call: row
                .filter(|_| after != before && !after.is_empty())
                .map(|it| (it, named_intent, after)),
            counters,
        })
    }

    /// Returns a session's reserved records with this event, given those without it.
    pub(super) fn reserved_records(&self, of_session: u64) -> u64 {
        let (before, after) = self.reserved_records;
        day_counters::moved(of_session, before, after)
    }

    /// Counts the event.
    pub(super) fn commit(self, writes: &mut WriteSet<'_>) -> Result<(), StoreFault> {
        if let Some((row, intent, usage)) = self.call {
            row.write(writes, intent, &usage);
        }
        self.counters.commit(writes)
    }
}

impl Report<'_> {
    fn new_records(&self) -> u64 {
        let Increase { before, after } = self.increase;
        after.records.saturating_sub(before.records)
    }

    fn session_digest(&self, writes: &WriteSet<'_>) -> Vec<u8> {
        let name = sets::joined("session", self.event.session_id());
        writes.member(&name).0.to_vec()
    }

    /// Returns the currency of the event's amount. An outcome that names none has its intent's.
    pub(super) fn currency(&self) -> &str {
        match &self.event.body {
            Some(Body::ActionIntent(intent)) => &intent.currency,
            Some(Body::ActionOutcome(outcome)) if !outcome.currency.is_empty() => &outcome.currency,
            _ => self.intent.map_or("", |it| &it.action.currency),
        }
    }
}

impl CallUsage {
    fn add(&mut self, report: &Report<'_>) {
        let outcome = match &report.event.body {
            Some(Body::ActionIntent(intent)) => return self.add_request(intent),
            Some(Body::ActionOutcome(outcome)) => outcome,
            _ => return,
        };

        match outcome.status() {
            OutcomeStatus::Succeeded => {
                // It may have run without a permission.
                if let Some(intent) = report.intent {
                    self.add_request(&intent.action);
                }
                self.has_succeeded = true;
                self.is_counted |= !outcome.has_unknown_records();
                self.is_paid |= outcome.amount_minor > 0;
            }
            OutcomeStatus::Failed | OutcomeStatus::Denied | OutcomeStatus::Cancelled => {
                self.has_failed = true;
            }
            _ => (),
        }

        self.reported_records = add(self.reported_records, report.new_records());
        if outcome.amount_minor > 0 {
            let intent = report.intent.map_or(EntryIndex(0), |it| it.index);
            let totals = self.paid.entry(report.currency().to_owned()).or_default();
            totals.add(intent, report.event, report.act);
        }
    }

    fn add_request(&mut self, intent: &v1::ActionIntent) {
        let quantities = [
            (intent.currency.as_str(), intent.amount_minor),
            (RECORDS, intent.requested_records),
        ];
        for (unit, quantity) in quantities.into_iter().filter(|(_, quantity)| *quantity > 0) {
            let asked = self.asked.entry(unit.to_owned()).or_default();
            *asked = quantity.clamp(*asked, COUNT_MAX);
        }
    }

    fn is_empty(&self) -> bool {
        self.asked.is_empty() && self.paid.is_empty()
    }

    fn has_amount(&self) -> bool {
        !self.paid.is_empty() || self.asked.keys().any(|unit| unit != RECORDS)
    }

    /// Returns what the call has asked for in a unit, unless an outcome has replaced that.
    fn open_request(&self, unit: &str) -> u64 {
        let is_reported = if unit == RECORDS {
            self.is_counted
        } else {
            self.is_paid
        };
        let is_void = self.has_failed && !self.has_succeeded;
        let asked = self.asked.get(unit).filter(|_| !is_reported && !is_void);
        asked.copied().unwrap_or(0)
    }

    fn reserved_records(&self) -> u64 {
        self.open_request(RECORDS)
            .saturating_sub(self.reported_records)
    }

    /// Returns what the call adds to each counter. Reported records are not among that: they count in
    /// the hour of their report.
    fn charges(&self, tenant: &str) -> BTreeMap<RowKey, u64> {
        let mut charges = BTreeMap::new();
        for unit in self.asked.keys().chain(self.paid.keys()) {
            let (quantity, resources) = if unit == RECORDS {
                (self.reserved_records(), &[][..])
            } else {
                let paid = self.paid.get(unit).map_or(0, |it| it.counted().amount);
                (paid.max(self.open_request(unit)), &self.resources[..])
            };

            let session = self.session.iter().filter(|_| unit.starts_with(UNKNOWN));
            let holders = self.actors.iter().chain(resources).chain(session);
            charges.extend(holders.map(|it| (sets::day_counter(tenant, it, unit), quantity)));
        }
        charges
    }

    /// A later state of a call has all the counters of an earlier one.
    fn changes_from(&self, earlier: &Self, tenant: &str) -> Vec<CounterChange> {
        let earlier = earlier.charges(tenant);
        let changes = self
            .charges(tenant)
            .into_iter()
            .map(|(key, after)| CounterChange {
                before: earlier.get(&key).copied().unwrap_or(0),
                hour: self.hour,
                after,
                key,
            });
        changes.filter(|it| it.before != it.after).collect()
    }
}

fn is_limited(uri: &str) -> bool {
    !uri.is_empty() && !PSEUDO_RESOURCES.iter().any(|it| uri.starts_with(it))
}

/// Returns one form for the spellings that a tool may take for the same id: they differ in case, in
/// spaces, in the zeros around a number, or in a final slash.
fn folded(uri: &str) -> String {
    let mut folded = String::with_capacity(uri.len());
    for character in uri.chars().filter(|it| !it.is_whitespace()) {
        match character {
            '0' if !folded.ends_with(|it: char| it.is_ascii_digit()) => (),
            ..LATER_SCRIPTS => folded.extend(character.to_uppercase().flat_map(char::to_lowercase)),
            _ => folded.push(character),
        }
    }
    folded.trim_end_matches(['.', '/']).to_owned()
}
