//! Which calls a table shows.

use std::{collections::BTreeSet, ops::Range};

use anyhow::Result;
use proofline_proto::v1::{Dimension, event::Body};
use proofline_verifier::{LogEntry, model::call};

use super::row::{CallOutcome, CallRow, CallVerdict};
use crate::{clock::HOUR_NS, connection::Connection, names};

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
    /// A session stands for itself alone. Otherwise it includes the sessions below it.
    pub without_sub_agents: bool,
}

impl CallFilter {
    /// Stands for both verdicts that make a call wait.
    pub const HELD: &str = "held";

    /// How long before its retry a call may have been held: a day for the answer, and a day to use it.
    pub const RETRY_DELAY_MAX_NS: u64 = 48 * HOUR_NS;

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

    /// Adds the sessions below its own. `children` gives those directly below one.
    pub fn add_sub_agents<E>(
        &mut self,
        mut children: impl FnMut(&str) -> Result<Vec<String>, E>,
    ) -> Result<(), E> {
        let sessions = self
            .keys
            .iter_mut()
            .find(|(kind, _)| *kind == Dimension::Session);
        let Some((_, sessions)) = sessions.filter(|_| !self.without_sub_agents) else {
            return Ok(());
        };

        let mut known: BTreeSet<_> = sessions.iter().cloned().collect();
        let mut pending = sessions.clone();
        while let Some(parent) = pending.pop() {
            let new = children(&parent)?
                .into_iter()
                .filter(|it| known.insert(it.clone()));
            pending.extend(new);
        }
        *sessions = known.into_iter().collect();
        Ok(())
    }

    pub fn matches(&self, row: &CallRow) -> bool {
        self.may_list(row) && self.outcome.is_none_or(|outcome| outcome == row.outcome)
    }

    /// Like [`Self::matches`], for a row that a target's log may still show to have run.
    pub(super) fn may_list(&self, row: &CallRow) -> bool {
        let may_have = |outcome| {
            outcome == row.outcome
                || (outcome == CallOutcome::RanDespiteBlock && row.strictest_verdict.stops())
        };
        let has_prefix = |uri: &String| self.prefixes.iter().any(|it| uri.starts_with(it));
        let retries = row.reports.iter().filter_map(|it| it.retried_unix_ns);
        let mut times = retries.chain([row.happened_unix_ns.0]);

        self.has_outline(row)
            && times.any(|time| self.period().contains(&time))
            && (self.verdicts.is_empty() || self.verdicts.iter().any(|it| has_verdict(row, *it)))
            && self.keys.iter().all(|key| has_key(row, key))
            && (self.prefixes.is_empty() || row.resources.iter().any(has_prefix))
            && self.outcome.is_none_or(may_have)
    }

    /// Checks a call's head for the conditions that no later entry changes.
    pub(super) fn may_match(&self, head: &CallRow) -> bool {
        let period = self.period();
        let earliest = period.start.saturating_sub(Self::RETRY_DELAY_MAX_NS);
        self.has_outline(head) && (earliest..period.end).contains(&head.happened_unix_ns.0)
    }

    fn period(&self) -> Range<u64> {
        self.from_unix_ns.unwrap_or(0)..self.to_unix_ns.unwrap_or(u64::MAX)
    }

    fn has_outline(&self, row: &CallRow) -> bool {
        let is_in_outline = |part: &String| {
            row.outline
                .to_ascii_lowercase()
                .contains(&part.to_ascii_lowercase())
        };
        self.outline.as_ref().is_none_or(is_in_outline)
    }
}

/// A denial or a hold of any report counts, but a refusal is no denial. A call is allowed only if nobody stopped it.
fn has_verdict(row: &CallRow, verdict: CallVerdict) -> bool {
    match verdict {
        CallVerdict::Allow => row.verdict == verdict && row.strictest_verdict == verdict,
        CallVerdict::Unasked => row.verdict == verdict,
        CallVerdict::Deny => row.strictest_verdict == verdict,
        CallVerdict::RequireApproval | CallVerdict::StepUp => {
            row.reports.iter().any(|it| it.verdict == verdict)
        }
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

/// Returns each session that an event puts directly below another, as the parent and the child.
pub fn sub_agent_links(entry: &LogEntry) -> impl Iterator<Item = (&str, &str)> {
    let own = call::session_id(entry);
    let session = entry.event.as_ref().and_then(|it| it.session.as_ref());
    let parents = session
        .map(|it| &it.parent_session_id)
        .into_iter()
        .chain(call::relations(entry).map(|it| &it.spawned_by));
    let spawned = match call::event_body(entry) {
        Some(Body::SubAgentSpawned(spawn)) => Some((own, spawn.child_session_id.as_str())),
        _ => None,
    };

    let links = parents
        .map(move |parent| (parent.as_str(), own))
        .chain(spawned);
    let counts = !call::is_mismatch(entry);
    links.filter(move |(parent, child)| counts && !parent.is_empty() && !child.is_empty())
}
