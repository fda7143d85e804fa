//! The table of token scopes in `proofline review access`.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use proofline_verifier::escape;
use proofline_views::{
    Decimal,
    review::{AccessReport, ScopeUse},
};

use crate::output::table;

pub(super) fn text(report: &AccessReport) -> String {
    let requests = |by_verb: &BTreeMap<String, Decimal>| {
        by_verb
            .iter()
            .map(|(verb, count)| format!("{count} {verb}"))
            .join(", ")
    };
    let row = |it: &ScopeUse| {
        let finding = match it.unused {
            Some(true) => "never used",
            Some(false) => "used",
            None => "unknown without the target's log",
        };
        [
            it.audience.clone(),
            it.scope.clone(),
            it.tokens.to_string(),
            requests(&it.served),
            requests(&it.refused),
            finding.to_owned(),
        ]
    };

    let gap = report
        .targets_gap
        .iter()
        .map(|gap| format!("warning: {}\n", escape(gap)));
    table(
        [
            "AUDIENCE", "SCOPE", "TOKENS", "SERVED", "REFUSED", "FINDING",
        ],
        report.scopes.iter().map(row),
    ) + &String::from_iter(gap)
}
