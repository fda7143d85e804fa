//! Limits on a quantity that is not known: the records of a tool whose results could not be counted,
//! or an unreadable payment.
//!
//! A rule is such a limit if it would stop the call at a very large quantity, and would not at the
//! one that was counted. Nobody knows whether it is exceeded, so it contains nothing.

use std::collections::BTreeMap;

use proofline_proto::{UNREADABLE_TAG, feature::Feature, v1};

use super::{Rule, RuleInput, RuleSet};
use crate::limits::COUNT_MAX;

/// How many numbers of a rule are tried as amounts, from its end.
const NUMBERS_MAX: usize = 16;

impl RuleSet {
    /// Returns the limits of an unreadable payment.
    pub(super) fn undecided_amounts(&self, input: RuleInput<'_>) -> Vec<&Rule> {
        let facts = input.facts;
        let is_payment = facts.action == "payment"
            || (!facts.currency.is_empty() && facts.action != "action_outcome");
        if !(is_payment
            && facts.tags.iter().any(|tag| tag == UNREADABLE_TAG)
            && Feature::UnreadableCalls.is_in(input.apply_version()))
        {
            return Vec::new();
        }

        let largest = &v1::Facts {
            amount: COUNT_MAX,
            session_amount: COUNT_MAX,
            person_amount_day: COUNT_MAX,
            agent_amount_day: COUNT_MAX,
            resource_amount_day: COUNT_MAX,
            ..facts.clone()
        };
        let exceeded = self.matches(RuleInput {
            facts: largest,
            ..input
        });
        let limits = exceeded
            .map(|(rule, _)| rule)
            .chain(self.ranges_of_amounts(input));
        limits.filter(|it| it.stops()).collect()
    }

    /// Returns the rules that match at an amount beside one of their own numbers, as one for a range
    /// does.
    fn ranges_of_amounts(&self, input: RuleInput<'_>) -> Vec<&Rule> {
        let Some(action_rules) = self.by_action.get(input.facts.action.as_str()) else {
            return Vec::new();
        };
        let spans = BTreeMap::from_iter(self.spans());
        let mut facts = input.facts.clone();

        let mut found = Vec::new();
        for candidate in self
            .for_action(action_rules)
            .filter(|it| it.reads("amount"))
        {
            let source = spans
                .get(candidate.id.as_str())
                .and_then(|it| self.text.get(it.clone()));
            let numbers = source
                .unwrap_or_default()
                .rsplit(|it: char| !it.is_ascii_digit());
            let numbers = numbers
                .filter_map(|it| it.parse::<u64>().ok())
                .take(NUMBERS_MAX);

            let mut amounts = numbers.flat_map(|it| it.saturating_sub(1)..=it.saturating_add(1));
            let is_range = amounts.any(|amount| {
                facts.amount = amount.min(COUNT_MAX);
                let input = RuleInput {
                    facts: &facts,
                    ..input
                };
                candidate.guard.may_match(input)
                    && self
                        .evaluate_rule(&action_rules.uid, candidate, input)
                        .is_some()
            });
            found.extend(self.rules.get(&candidate.id).filter(|_| is_range));
        }
        found
    }

    /// Returns the limits on records. They hold the call.
    pub(super) fn undecided_limits(&self, input: RuleInput<'_>) -> Vec<&Rule> {
        if !input.facts.records_unknown() {
            return Vec::new();
        }

        let outcome = v1::Facts {
            action: "action_outcome".to_owned(),
            status: "succeeded".to_owned(),
            ..input.facts.clone()
        };
        let stopping = |facts: &v1::Facts| -> Vec<&Rule> {
            let rules = self.matches(RuleInput { facts, ..input });
            rules
                .map(|(rule, _)| rule)
                .filter(|it| it.stops())
                .collect()
        };

        let mut limits = Vec::new();
        for (counted, records) in [(input.facts, input.facts.records), (&outcome, COUNT_MAX)] {
            let anyway = stopping(counted);
            let exceeded = stopping(&v1::Facts {
                records,
                session_records: COUNT_MAX,
                person_records_day: COUNT_MAX,
                agent_records_day: COUNT_MAX,
                ..counted.clone()
            });
            limits.extend(exceeded.into_iter().filter(|it| !anyway.contains(it)));
        }
        limits
    }
}
