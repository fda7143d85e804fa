//! Groups held calls by their named risks, to show which exception would spare the most approvals.

use anyhow::Result;
use std::{cmp::Reverse, collections::BTreeMap};

use proofline_proto::risk::Risk;
use proofline_text::shell::quote;
use proofline_verifier::{LogEntry, model::call};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    row::{CallOutcome, CallVerdict},
    rows::CallRows,
};
use crate::json::Decimal;

/// The held calls that have one risk. A call counts for each of its risks.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RiskGroup {
    /// Null for the calls that no exception can cover.
    pub risk: Option<String>,
    /// Null if it is not known.
    pub repository: Option<String>,
    pub held: Decimal,
    /// By a second person.
    pub approved: Decimal,
    /// By the developer, with a passkey or in the agent.
    pub confirmed: Decimal,
    pub refused: Decimal,
    /// The command that makes its exception.
    pub command: Option<String>,
}

fn risks_of(entry: &LogEntry) -> Vec<Risk> {
    let resources = call::intent(entry).into_iter().flat_map(|it| &it.resources);
    let mut risks: Vec<_> = resources
        .flat_map(|resource| &resource.tags)
        .filter_map(|tag| Risk::from_tag(tag))
        .collect();
    risks.sort();
    risks.dedup();
    risks
}

impl CallRows {
    /// Returns the groups of its held calls, the most approved first.
    pub fn group_by_risk(&self, tenant: &str) -> Result<Vec<RiskGroup>> {
        let mut answers = BTreeMap::<Option<Risk>, Vec<&str>>::new();
        for row in self.with_entries() {
            let (call, entry) = row?;
            if call.verdict != CallVerdict::RequireApproval {
                continue;
            }

            let has_run = matches!(call.outcome, CallOutcome::Succeeded | CallOutcome::Failed);
            let answer = match call.approval.as_ref().map_or("", |it| it.state) {
                "left-to-agent" if has_run => "confirmed",
                state => state,
            };
            let risks = risks_of(&entry);
            for risk in risks
                .iter()
                .map(Some)
                .chain(risks.is_empty().then_some(None))
            {
                answers.entry(risk.cloned()).or_default().push(answer);
            }
        }

        let group = |(risk, answers): (Option<Risk>, Vec<&str>)| {
            let risk = risk.as_ref();
            let count = |wanted| answers.iter().filter(|it| **it == wanted).count().into();
            RiskGroup {
                risk: risk.map(|it| it.name.clone()),
                repository: risk.and_then(|it| it.repository.clone()),
                held: answers.len().into(),
                approved: count("approved"),
                confirmed: count("confirmed"),
                refused: count("refused"),
                command: risk.map(|it| command(it, tenant)),
            }
        };
        let mut groups: Vec<_> = answers.into_iter().map(group).collect();
        groups.sort_by_key(|it| (it.risk.is_none(), Reverse((it.approved.0, it.held.0))));
        Ok(groups)
    }
}

fn command(risk: &Risk, tenant: &str) -> String {
    let repository = risk
        .repository
        .as_deref()
        .map_or_else(String::new, |name| format!(" --repository {}", quote(name)));
    format!(
        "proofline rules activate --except {}{repository} --tenant {} --days 30 --reason REASON \
         --sign-to exception.json",
        quote(&risk.name),
        quote(tenant)
    )
}
