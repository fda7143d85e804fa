//! Learns each agent's limits from its sessions in a range of the log, and writes them as rules.
//!
//! Invariant: the text depends only on the entries before the end of the range.

mod history;
#[cfg(test)]
mod tests;

use std::ops::Range;

use anyhow::{Result, anyhow, ensure};
use proofline_ledger::{Replay, RuleSet};
use proofline_proto::feature::Feature;
use proofline_verifier::LogEntry;
use schemars::JsonSchema;
use serde::Serialize;

use self::history::History;
use super::{activated, format_problems, limits::MEASURES, simulation::read_log};
use crate::{
    basis::WithBasis, connection::Connection, json::Decimal, lineage::WindowBound,
    temporary_store::TemporaryStore,
};

/// A limit is this many times what nine in ten sessions stayed within.
const FACTOR: u64 = 4;

/// A limit needs this many sessions in which its fact was measured.
pub const SESSIONS_MIN: usize = 20;

/// Only the newest of more sessions count.
const SESSIONS_MAX: usize = 1_000;

/// The limits that a range of the log gives.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LearnedLimits {
    /// The first entry index of the range.
    pub from: Decimal,
    /// Exclusive.
    pub to: Decimal,
    /// One for each agent and fact.
    pub limits: Vec<LearnedLimit>,
    /// The Cedar text.
    pub rules: String,
}

/// One fact of one agent.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LearnedLimit {
    pub tenant_id: String,
    /// It also stands for each agent `NAME~SUFFIX`.
    pub agent_id: String,
    pub fact: &'static str,
    pub rule_id: String,
    /// How many sessions it was learned from.
    pub sessions: Decimal,
    /// What nine in ten of them stayed within; null if they are too few.
    pub usual: Option<Decimal>,
    /// The limit in force; null without one.
    pub old_limit: Option<Decimal>,
    /// Null if the sessions are too few.
    pub new_limit: Option<Decimal>,
}

/// Replays the log, and learns from the events in a window. `progress` gets the entries read, and their total.
pub async fn learn(
    tenant: Option<&str>,
    window: [Option<WindowBound>; 2],
    connection: &Connection,
    progress: impl FnMut(u64, u64),
) -> Result<WithBasis<LearnedLimits>> {
    connection.catch_up().await;
    let checkpoint = connection.checked_checkpoint().await?.checkpoint;
    for bound in window {
        if let Some(WindowBound::Index(index)) = bound {
            ensure!(
                index <= checkpoint.size.0,
                "the range reaches entry {index}, and the checkpoint covers {} entries",
                checkpoint.size
            );
        }
    }

    let active = activated(None, connection).await?.value;
    if !Feature::VolumeFacts.is_in(active.apply_version) {
        connection.warn("prompts end no turn on this log, so sessions of hooks give no limit for `turn_calls`: that needs `cluster upgrade`");
    }

    let mut history = History::new(tenant, window);
    let mut replay = Replay::over(TemporaryStore::new()?)?.observing();
    read_log(&checkpoint, connection, progress, |exact| {
        // The replay refuses an entry that cannot be read.
        if let Ok(entry) = LogEntry::parse(&exact) {
            history.add_entry(entry);
        }
        replay.push(exact)?;

        for (index, facts) in replay.observed() {
            history.add_facts(index.0, &facts);
        }
        Ok(())
    })
    .await?;

    let range = history.range(checkpoint.size.0);
    ensure!(range.start <= range.end, "the range ends before it begins");

    let learned = LearnedLimits::new(&history, range, active.parse()?.as_ref())?;
    Ok(connection.reported_at(Some(checkpoint.size.0), learned))
}

impl LearnedLimits {
    fn new(history: &History, range: Range<u64>, active: Option<&RuleSet>) -> Result<Self> {
        let mut rules = format!(
            "// Limits learned from the entries {} until before {}.\n",
            range.start, range.end
        );
        let mut limits = Vec::new();

        for (scope, peaks) in history.peaks() {
            for (measure, mut peaks) in MEASURES.into_iter().zip(peaks) {
                peaks.truncate(SESSIONS_MAX);
                let usual = usual(&mut peaks);
                let limit = usual.map(|usual| usual.saturating_mul(FACTOR).max(measure.floor));

                if let Some((limit, usual)) = limit.zip(usual) {
                    rules.push_str(&scope.rule(measure, limit, usual, peaks.len()));
                }
                limits.push(LearnedLimit {
                    tenant_id: scope.tenant.clone(),
                    agent_id: scope.agent.clone(),
                    fact: measure.fact,
                    rule_id: scope.rule_id(measure),
                    sessions: (peaks.len() as u64).into(),
                    usual: usual.map(Decimal::from),
                    old_limit: active
                        .and_then(|set| scope.limit_in(set, measure))
                        .map(Decimal::from),
                    new_limit: limit.map(Decimal::from),
                });
            }
        }

        if limits.iter().any(|limit| limit.new_limit.is_some()) {
            RuleSet::parse(&rules).map_err(|problems| {
                anyhow!(
                    "{}\nLearn for one tenant, or from a shorter range",
                    format_problems("the limits", &problems)
                )
            })?;
        }
        Ok(Self {
            from: range.start.into(),
            to: range.end.into(),
            limits,
            rules,
        })
    }
}

/// Returns the peak at rank ⌈9n/10⌉.
fn usual(peaks: &mut [u64]) -> Option<u64> {
    if peaks.len() < SESSIONS_MIN {
        return None;
    }

    peaks.sort_unstable();
    peaks.get((9 * peaks.len()).div_ceil(10) - 1).copied()
}
