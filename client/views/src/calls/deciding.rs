//! Tells the rule that gave a verdict from those that only alerted, by the rules of that time.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_ledger::{Consequence, Rule};

use super::row::{CallReport, CallRow, CallVerdict};
use crate::{connection::Connection, error::could_not_check, rules};

/// The rules of some sets, by each set's digest.
#[derive(Debug, Default)]
pub struct RuleCatalog(BTreeMap<String, Vec<Rule>>);

impl RuleCatalog {
    /// Fetches the sets of the calls that several rules matched. A failure is only a warning.
    pub async fn load(rows: &[CallRow], connection: &Connection) -> Self {
        Self::from_digests(
            rows.iter().flat_map(Self::unclear_sets).collect(),
            connection,
        )
        .await
    }

    /// Returns the sets of a call's reports that several rules matched.
    pub(super) fn unclear_sets(row: &CallRow) -> impl Iterator<Item = String> {
        let unclear = row.reports.iter().filter(|it| it.deciding_rules.len() > 1);
        unclear.map(|it| it.rule_set.clone())
    }

    pub(super) async fn from_digests(digests: BTreeSet<String>, connection: &Connection) -> Self {
        let mut catalog = Self::default();
        if !digests.is_empty()
            && let Err(error) = catalog
                .fetch(digests, &connection.with_short_timeout())
                .await
        {
            connection.warn(&could_not_check("which of several rules decided", &error));
        }
        catalog
    }

    /// Removes the deciding rules that cannot have given a call's verdict.
    pub fn narrow_all(&self, rows: &mut [CallRow]) {
        for row in rows {
            for report in &mut row.reports {
                self.narrow(report);
                if report.index == row.index {
                    row.deciding_rules.clone_from(&report.deciding_rules);
                }
            }
        }
    }

    fn narrow(&self, report: &mut CallReport) {
        let Some(rules) = self.0.get(&report.rule_set) else {
            return;
        };

        let decides = |rule: &Rule| match (rule.consequence, report.verdict) {
            (Consequence::Alert, _) => false,
            (_, CallVerdict::Allow | CallVerdict::Unasked) => true,
            (Consequence::RequireApproval, verdict) => verdict == CallVerdict::RequireApproval,
            (Consequence::StepUp, verdict) => verdict == CallVerdict::StepUp,
            (_, verdict) => verdict == CallVerdict::Deny,
        };
        let mut deciding = report.deciding_rules.clone();
        deciding.retain(|id| rules.iter().find(|rule| rule.id == *id).is_none_or(decides));

        // None is left if a rule's error decided.
        if !deciding.is_empty() {
            report.deciding_rules = deciding;
        }
    }

    async fn fetch(
        &mut self,
        mut digests: BTreeSet<String>,
        connection: &Connection,
    ) -> Result<()> {
        for activation in rules::activated(None, connection).await?.value.activations {
            if digests.remove(&activation.digest) {
                let found =
                    rules::activated(Some(activation.activated_index.0), connection).await?;
                if let Some(set) = found.parse()? {
                    self.0
                        .insert(hex::encode(set.digest().0), set.rules().cloned().collect());
                }
            }
        }
        Ok(())
    }
}
