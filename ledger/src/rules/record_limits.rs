//! Limits on records, for a call whose tool has returned an unknown number of them.
//!
//! A rule is such a limit if it would stop this call or its outcome after very many records, and
//! would not after those that were counted. Nobody knows whether it is exceeded, so it holds the
//! call, and contains nothing.

use proofline_proto::v1;

use super::{Rule, RuleInput, RuleSet};
use crate::limits::COUNT_MAX;

impl RuleSet {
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
