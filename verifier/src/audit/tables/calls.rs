//! The tables of denied and held calls, of those that ran anyway, and of findings. A call that
//! several sources report has one row.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{LogEntry, Moment, is_unasked};
use proofline_proto::v1::{self, Verdict, event::Body};

use super::{Table, joined, nonzero, optional, time, words};
use crate::model::call::{self, BlockedCall};
use crate::model::released::CallTally;
use crate::model::{Currency, Quantities, Rule, Totals};

/// What every table of calls says of an event.
#[derive(Clone, Debug)]
pub(in crate::audit) struct CallCells {
    pub(in crate::audit) at: Moment,
    pub(in crate::audit) observed_unix_ns: u64,
    pub(in crate::audit) agent: String,
    pub(in crate::audit) person: String,
    pub(in crate::audit) session: String,
    pub(in crate::audit) action: String,
    pub(in crate::audit) verdict: Verdict,
    /// Whether it was first reported after it ran, so that its verdict stopped nothing.
    pub(in crate::audit) is_unasked: bool,
    is_history: bool,
    pub(in crate::audit) awaits_confirmation: bool,
    pub(in crate::audit) rules: String,
}

#[derive(Clone, Debug)]
pub(in crate::audit) struct FindingRow {
    pub(in crate::audit) call: CallCells,
    pub(in crate::audit) finding: v1::Finding,
}

/// A blocked call that ran.
#[derive(Clone, Debug)]
pub(in crate::audit) struct RanRow {
    /// `None` if the file has only its outcome.
    pub(in crate::audit) call: Option<BlockedCall>,
    pub(in crate::audit) outcome: Moment,
    pub(in crate::audit) session: String,
    pub(in crate::audit) tally: CallTally,
}

#[derive(Clone, Debug, Default)]
pub(in crate::audit) struct CallRows {
    /// By the entry of the call's first report, each with whether it is of the period.
    refused: BTreeMap<u64, (CallCells, bool)>,
    pub(in crate::audit) ran: Vec<RanRow>,
    pub(in crate::audit) findings: Vec<FindingRow>,
    /// Each rule with a finding, as it was at the last one, if the file has its text.
    pub(in crate::audit) rules: BTreeMap<String, Rule>,
    found: BTreeSet<(u64, String)>,
}

impl CallRows {
    pub(in crate::audit) fn add_refusal(&mut self, entry: &LogEntry, is_within: bool) {
        let first = call::first_report(entry);
        let (_, is_of_period) = self
            .refused
            .entry(first)
            .or_insert_with(|| (CallCells::from_entry(entry), false));
        *is_of_period |= is_within;
    }

    pub(in crate::audit) fn add_ran(
        &mut self,
        outcome: &LogEntry,
        call: Option<&BlockedCall>,
        quantities: Quantities,
    ) {
        let mut tally = CallTally::default();
        tally.add(outcome, quantities);

        self.ran.push(RanRow {
            call: call.cloned(),
            outcome: Moment::from_entry(outcome),
            session: call::session_id(outcome).to_owned(),
            tally,
        });
    }

    pub(in crate::audit) fn add_finding(
        &mut self,
        entry: &LogEntry,
        finding: &v1::Finding,
        rule: Option<&Rule>,
    ) {
        let id = &finding.rule_id;
        if !self.found.insert((call::first_report(entry), id.clone())) {
            return;
        }

        match rule {
            Some(rule) if self.rules.get(id) == Some(rule) => (),
            Some(rule) => drop(self.rules.insert(id.clone(), rule.clone())),
            None => drop(self.rules.remove(id)),
        }
        self.findings.push(FindingRow {
            call: CallCells::from_entry(entry),
            finding: finding.clone(),
        });
    }

    /// Returns the denied and held calls of the period.
    pub(in crate::audit) fn refusals(&self) -> impl Iterator<Item = &CallCells> + Clone {
        self.refused
            .values()
            .filter_map(|(call, is_within)| is_within.then_some(call))
    }

    pub(in crate::audit) fn refusals_mut(&mut self) -> impl Iterator<Item = &mut CallCells> {
        self.refused.values_mut().map(|(call, _)| call)
    }

    /// Adds up what the blocked calls that ran report.
    pub(in crate::audit) fn ran_totals(&self) -> Totals {
        self.ran.iter().map(|ran| ran.tally.totals()).sum()
    }

    pub(super) fn refusal_table(&self) -> Table {
        let calls_that_ran = self
            .ran
            .iter()
            .filter_map(|ran| Some((ran.call.as_ref()?.at.index, ran.outcome.index)));
        let outcomes: BTreeMap<_, _> = calls_that_ran.collect();

        Table::new(
            "refusals",
            self.refusals(),
            &[
                ("entry", &|call| call.at.index.to_string()),
                ("committed", &|call| time(call.at.unix_ns)),
                ("observed", &|call| time(call.observed_unix_ns)),
                ("agent", &|call| call.agent.clone()),
                ("person", &|call| call.person.clone()),
                ("session", &|call| call.session.clone()),
                ("action", &|call| call.action.clone()),
                ("verdict", &|call| call.verdict_cell()),
                ("rules", &|call| call.rules.clone()),
                ("ran_by_entry", &|call| {
                    optional(outcomes.get(&call.at.index))
                }),
            ],
        )
    }

    pub(super) fn ran_table(&self) -> Table {
        let of_call = |ran: &RanRow, cell: fn(&CallCells) -> String| {
            let known = ran
                .call
                .as_ref()
                .and_then(|call| self.refused.get(&call.first_report));
            optional(known.map(|(call, _)| cell(call)))
        };

        Table::new(
            "ran-despite-block",
            &self.ran,
            &[
                ("entry", &|ran| {
                    of_call(ran, |call| call.at.index.to_string())
                }),
                ("committed", &|ran| {
                    of_call(ran, |call| time(call.at.unix_ns))
                }),
                ("agent", &|ran| of_call(ran, |call| call.agent.clone())),
                ("person", &|ran| of_call(ran, |call| call.person.clone())),
                ("session", &|ran| ran.session.clone()),
                ("action", &|ran| of_call(ran, |call| call.action.clone())),
                ("verdict", &|ran| of_call(ran, CallCells::verdict_cell)),
                ("rules", &|ran| of_call(ran, |call| call.rules.clone())),
                ("outcome_entry", &|ran| ran.outcome.index.to_string()),
                ("reported", &|ran| time(ran.outcome.unix_ns)),
                ("records", &|ran| ran.tally.totals().records.to_string()),
                ("amount", &|ran| amounts(&ran.tally.totals())),
            ],
        )
    }

    pub(super) fn finding_table(&self) -> Table {
        Table::new(
            "findings",
            &self.findings,
            &[
                ("entry", &|row| row.call.at.index.to_string()),
                ("committed", &|row| time(row.call.at.unix_ns)),
                ("observed", &|row| time(row.call.observed_unix_ns)),
                ("agent", &|row| row.call.agent.clone()),
                ("person", &|row| row.call.person.clone()),
                ("session", &|row| row.call.session.clone()),
                ("action", &|row| row.call.action.clone()),
                ("rule", &|row| row.finding.rule_id.clone()),
                ("severity", &|row| words(row.finding.severity().label())),
                ("match", &|row| words(row.finding.kind().label())),
                ("verdict", &|row| row.call.verdict_cell()),
                ("containment", &|row| nonzero(row.finding.containment_id)),
            ],
        )
    }
}

impl CallCells {
    pub(in crate::audit) fn from_entry(entry: &LogEntry) -> Self {
        let event = entry.event.as_ref();
        let person = event.and_then(|event| event.attribution.as_ref()?.initiator.as_ref());
        let is_late = |event: &v1::Event| is_unasked(event) && entry.same_call_as().is_none();

        Self {
            at: Moment::from_entry(entry),
            observed_unix_ns: event.map_or(0, |event| event.observed_unix_ns),
            agent: entry.agent_id().to_owned(),
            person: optional(person.map(|person| &person.subject)),
            session: call::session_id(entry).to_owned(),
            action: optional(call::event_body(entry).map(describe_event)),
            verdict: call::verdict(entry),
            is_unasked: event.is_some_and(is_late),
            is_history: event.is_some_and(|it| it.history),
            awaits_confirmation: call::awaits_confirmation(entry),
            rules: joined(call::deciding_rules(entry)),
        }
    }

    pub(in crate::audit) fn verdict_cell(&self) -> String {
        let verdict = match self.verdict {
            Verdict::Unspecified if self.is_history => return "history".to_owned(),
            Verdict::Unspecified => "no verdict",
            Verdict::Allow => "allowed",
            Verdict::Deny => "denied",
            Verdict::RequireApproval if self.awaits_confirmation => "left to confirm",
            Verdict::RequireApproval => "needs approval",
            Verdict::StepUp => "needs sign-in",
        };
        if self.is_unasked {
            format!("{verdict}, after it ran")
        } else {
            verdict.to_owned()
        }
    }
}

fn describe_event(body: &Body) -> String {
    match body {
        Body::ActionIntent(intent) => describe_call(intent),
        Body::ActionOutcome(outcome) => format!("outcome: {}", words(outcome.status().label())),
        Body::DataAccess(access) => phrase([
            "data access".to_owned(),
            words(access.verb().label()),
            joined(access.resource.iter().map(|resource| &resource.uri)),
        ]),
        other => words(other.name()),
    }
}

/// Gives a call's title or else its verb, its resources and its amount.
pub(super) fn describe_call(intent: &v1::ActionIntent) -> String {
    let name = match intent.title() {
        none if none.is_empty() => words(intent.verb().label()),
        title => title,
    };
    let money = match amount(intent.amount_minor, Currency::parse(&intent.currency)) {
        none if none.is_empty() => none,
        amount => format!("({amount})"),
    };
    phrase([
        name,
        joined(
            intent
                .resources_beside_title()
                .map(|resource| &resource.uri),
        ),
        money,
    ])
}

pub(in crate::audit) fn amounts(totals: &Totals) -> String {
    let paid = totals.paid.iter();
    joined(paid.map(|(currency, minor)| amount(*minor, *currency)))
}

pub(in crate::audit) fn amount(minor: u64, currency: Option<Currency>) -> String {
    match currency {
        _ if minor == 0 => String::new(),
        Some(currency) => currency.format(minor),
        None => format!("{minor} minor units"),
    }
}

fn phrase(parts: [String; 3]) -> String {
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(" ")
}
