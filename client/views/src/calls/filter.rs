//! Which calls a table shows.

use anyhow::Result;
use proofline_proto::v1::Dimension;

use super::row::{CallOutcome, CallRow, CallVerdict};
use crate::{connection::Connection, names};

/// A call matches if it meets every condition that is set.
#[derive(Clone, Debug, Default)]
pub struct CallFilter {
    /// Each is a kind of id with its alternatives, as the log spells them.
    pub keys: Vec<(Dimension, Vec<String>)>,
    /// One of its resources begins with one of these.
    pub prefixes: Vec<String>,
    /// Its outline contains this, ignoring the case of ASCII letters.
    pub outline: Option<String>,
    pub verdicts: Vec<CallVerdict>,
    pub outcome: Option<CallOutcome>,
    /// It happened at this time, or later.
    pub from_unix_ns: Option<u64>,
    pub to_unix_ns: Option<u64>,
}

impl CallFilter {
    /// Stands for both verdicts that make a call wait.
    pub const HELD: &str = "held";

    /// Returns the verdicts that a name stands for.
    pub fn verdicts_named(name: &str) -> Vec<CallVerdict> {
        if name == Self::HELD {
            return vec![CallVerdict::RequireApproval, CallVerdict::StepUp];
        }
        CallVerdict::ALL
            .into_iter()
            .filter(|it| it.name() == name)
            .collect()
    }

    /// Adds a resolved name in all its spellings.
    pub async fn add(
        &mut self,
        tenant: &str,
        name: &names::ResolvedName,
        connection: &Connection,
    ) -> Result<()> {
        let mut all = Vec::new();
        for value in &name.values {
            all.extend(names::spellings(tenant, name.dimension, value, connection).await?);
        }

        if name.is_prefix {
            self.prefixes = all;
        } else {
            self.keys.push((name.dimension, all));
        }
        Ok(())
    }

    /// Returns the ids that it has of one kind.
    pub fn values(&self, kind: Dimension) -> &[String] {
        let found = self.keys.iter().find(|(dimension, _)| *dimension == kind);
        found.map_or(&[], |(_, values)| values)
    }

    pub fn matches(&self, row: &CallRow) -> bool {
        let has_prefix = |uri: &String| self.prefixes.iter().any(|it| uri.starts_with(it));

        self.may_match(row)
            && self.keys.iter().all(|key| has_key(row, key))
            && (self.prefixes.is_empty() || row.resources.iter().any(has_prefix))
            && self.outcome.is_none_or(|outcome| outcome == row.outcome)
    }

    /// Checks the conditions that no outcome changes.
    pub(super) fn may_match(&self, row: &CallRow) -> bool {
        let time = row.happened_unix_ns.0;
        let is_in_outline = |part: &String| {
            row.outline
                .to_ascii_lowercase()
                .contains(&part.to_ascii_lowercase())
        };

        self.from_unix_ns.is_none_or(|from| time >= from)
            && self.to_unix_ns.is_none_or(|to| time < to)
            && (self.verdicts.is_empty() || self.verdicts.contains(&row.verdict))
            && self.outline.as_ref().is_none_or(is_in_outline)
    }
}

fn has_key(row: &CallRow, (dimension, values): &(Dimension, Vec<String>)) -> bool {
    match dimension {
        Dimension::Session => values.contains(&row.session),
        Dimension::Agent => values.contains(&row.agent),
        Dimension::Principal => values.contains(&row.principal().key()),
        Dimension::Tool => values.contains(&row.tool),
        Dimension::Resource => row.resources.iter().any(|it| values.contains(it)),
        Dimension::Rule => row.findings.iter().any(|it| values.contains(it)),
        _ => false,
    }
}
