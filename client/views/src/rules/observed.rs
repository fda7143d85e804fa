//! What the rules in observe mode would have stopped.

use std::{cmp::Reverse, collections::BTreeSet};

use anyhow::{Context as _, Result};
use proofline_ledger::Rule;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{LogEntry, model::call};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    connection::Connection,
    json::Decimal,
    lineage::{self, Completeness, QueryResult, Window},
};

/// How many calls are listed for each rule.
const EXAMPLES_MAX: usize = 5;

/// The events that were allowed only because a rule was observing.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Observations {
    /// Each event once, however many rules matched it.
    pub events: Decimal,
    /// The sessions that those events are in.
    pub sessions: Decimal,
    /// The rules in force that matched while they observed, the most matches first.
    pub rules: Vec<ObservedRule>,
    pub completeness: Completeness,
    /// One for each query.
    pub summaries: Vec<QueryResult>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ObservedRule {
    pub id: String,
    /// What it does when it is enforced.
    pub containment: &'static str,
    /// Whether the person that a call is made for could have confirmed it.
    pub initiator_may_confirm: bool,
    pub events: Decimal,
    /// The newest, each with another summary.
    pub examples: Vec<ObservedEvent>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ObservedEvent {
    pub index: Decimal,
    pub session_id: String,
    /// The call's outline, or its tool. Empty for an event that is no call.
    pub summary: String,
}

/// The matches of one rule so far.
struct Tally<'a> {
    rule: &'a Rule,
    events: BTreeSet<u64>,
    examples: Vec<ObservedEvent>,
}

impl Observations {
    /// Queries the findings of the rules in force. `progress` is called for each entry.
    pub async fn find(
        tenant: &str,
        window: &Window,
        connection: &Connection,
        progress: impl Fn(),
    ) -> Result<WithBasis<Self>> {
        let active = super::activated(None, connection).await?.value;
        let set = active.parse()?.context("no rules are in force")?;

        // A rule that is enforced now may have observed earlier in the window.
        let stopping = set.rules().filter(|rule| rule.stops());
        let mut tallies: Vec<_> = stopping.map(Tally::new).collect();
        let keys: Vec<_> = tallies
            .iter()
            .map(|tally| lineage::key(tenant, Dimension::Rule, &tally.rule.id))
            .collect();

        let mut sessions = BTreeSet::new();
        let add = |entry: &LogEntry| {
            progress();
            for tally in tallies
                .iter_mut()
                .filter(|tally| was_let_through(entry, tally.rule))
            {
                tally.add(entry);
                sessions.insert(call::session_id(entry).to_owned());
            }
        };
        let summaries = lineage::each_entry(&keys, window, connection, add).await?;

        tallies.retain(|tally| !tally.events.is_empty());
        tallies.sort_by_key(|tally| Reverse(tally.events.len()));
        let events: BTreeSet<_> = tallies.iter().flat_map(|tally| &tally.events).collect();
        let events = events.len().into();

        let rules = tallies.into_iter().map(|tally| ObservedRule {
            id: tally.rule.id.clone(),
            containment: tally.rule.consequence.name(),
            initiator_may_confirm: set.allows_confirmation([tally.rule.id.as_str()]),
            events: tally.events.len().into(),
            examples: tally.examples,
        });
        let mut states = summaries.iter().map(QueryResult::completeness);

        Ok(connection.reported(Self {
            events,
            sessions: sessions.len().into(),
            rules: rules.collect(),
            completeness: states
                .find(|state| *state != Completeness::Complete)
                .unwrap_or(Completeness::Complete),
            summaries,
        }))
    }
}

impl<'a> Tally<'a> {
    fn new(rule: &'a Rule) -> Self {
        Self {
            rule,
            events: BTreeSet::new(),
            examples: Vec::new(),
        }
    }

    fn add(&mut self, entry: &LogEntry) {
        if !self.events.insert(call::first_report(entry)) {
            return;
        }

        let example = ObservedEvent {
            index: entry.index.into(),
            session_id: call::session_id(entry).to_owned(),
            summary: call::intent(entry).map_or_else(String::new, v1::ActionIntent::title),
        };
        self.examples
            .retain(|earlier| earlier.summary != example.summary);
        self.examples.insert(0, example);
        self.examples.truncate(EXAMPLES_MAX);
    }
}

fn was_let_through(entry: &LogEntry, rule: &Rule) -> bool {
    call::verdict(entry) == v1::Verdict::Allow
        && call::rule_findings(entry).any(|finding| {
            finding.kind() == v1::FindingKind::ObserveOnly && finding.rule_id == rule.id
        })
}
