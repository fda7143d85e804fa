//! Applies a candidate rule set to past events, and reports the findings that it would add and
//! remove.

use super::trial::{MapTrial, entries_in_ended_logs};
use std::{collections::BTreeMap, ops::Range};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{Client, EntryReader, ReadMode};
use proofline_ledger::{
    Divergence, RuleComparison, RuleDifference, RuleSet, Simulation, entry,
    limits::RECENT_EVENTS_MAX,
};
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry, VerifiedCheckpoint};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    basis::WithBasis, connection::Connection, describe, json::Document,
    temporary_store::TemporaryStore,
};

/// The file of a simulation. An activation signs its digest. Numbers are decimal strings.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SimulationReport {
    pub schema: String,
    pub origin: String,
    /// The digest of the candidate rule set, in hex.
    pub rule_set_digest: String,
    /// The first entry index of the window.
    pub from: String,
    /// Exclusive.
    pub to: String,
    /// The size of the newest checkpoint at the time of the simulation.
    checkpoint_size: String,
    /// The root hash of that checkpoint, in hex.
    checkpoint_root: String,
    /// The number of events that were evaluated.
    pub events: String,
    /// The comparison for each rule, by rule id.
    pub rules: BTreeMap<String, RuleReport>,
}

/// The findings of one rule, compared with those that the log records.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleReport {
    /// The number of events that the rule matches both in the log and in the candidate set.
    pub kept: String,
    /// The number of events that it matches only in the candidate set.
    pub added: String,
    /// The number of events that it matches only in the log.
    pub removed: String,
    /// The first entries that differ.
    pub examples: Vec<String>,
}

/// The findings that a rule set would add and remove.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SimulationResult {
    pub report: SimulationReport,
    /// BLAKE3 of the report's file.
    #[serde(serialize_with = "as_hex")]
    #[schemars(with = "String")]
    pub digest: blake3::Hash,
    /// The exact text of that file.
    #[serde(skip)]
    pub file: String,
    /// How the maps read the calls among the events. Absent if only shipped maps apply. It is not part
    /// of the report, whose rules are judged by the recorded facts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maps: Option<MapTrial>,
}

fn as_hex<S: serde::Serializer>(digest: &blake3::Hash, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(digest)
}

/// Judges the events from entry `from` until before `to`, or until the newest checkpoint.
/// `progress` gets the entries read, and their total.
pub async fn simulate(
    candidate: &RuleSet,
    from: u64,
    to: Option<u64>,
    connection: &Connection,
    progress: impl FnMut(u64, u64),
) -> Result<WithBasis<SimulationResult>> {
    connection.catch_up().await;
    let checkpoint = connection.checked_checkpoint().await?.checkpoint;
    let to = to.unwrap_or(checkpoint.size.0);
    if to > checkpoint.size.0 || from > to {
        bail!(
            "the window is {from}..{to}, and the checkpoint covers {} entries",
            checkpoint.size
        );
    }

    let mut simulation = Simulation::over(TemporaryStore::new()?, candidate, from..to)?;
    read_log(&checkpoint, connection, progress, |entry| {
        simulation.push(entry)
    })
    .await?;

    result(
        candidate,
        from..to,
        &checkpoint,
        simulation.into_comparison(),
        connection,
    )
}

/// Hands each entry up to a checkpoint to a replay. A checkpoint never splits a batch, which a window may.
pub(super) async fn read_log(
    checkpoint: &VerifiedCheckpoint,
    connection: &Connection,
    mut progress: impl FnMut(u64, u64),
    mut push: impl FnMut(prost::bytes::Bytes) -> Result<(), Divergence>,
) -> Result<()> {
    let total = entries_in_ended_logs(connection)? + checkpoint.size.within_log().0;
    let mut read = 0;

    let mut entries = EntryReader::new(
        connection.client.clone(),
        EntryIndex(0),
        ReadMode::Until(EntryIndex(checkpoint.size.0)),
    );
    while let Some(run) = entries.next().await? {
        read += run.entries.len() as u64;
        progress(read, total);

        for (index, entry) in (run.first.0..).zip(run.entries) {
            // It would look like a divergence. Its proof shows that it is no forgery.
            if let Err(error) = LogEntry::parse(&entry)
                && error.is_later_release()
            {
                let policy = connection.policy()?;
                let proving = connection
                    .client
                    .prove(&policy, EntryIndex(index), entry.into());
                proving.await?;
                return Err(error.into());
            }

            match push(entry) {
                Err(Divergence::Store(fault)) => return Err(fault.into()),
                pushed => pushed.context("the log is not what its submissions produce")?,
            }
        }
    }

    for lost in connection.losses()? {
        connection.warn(&format!("{lost}, and are not judged"));
    }
    Ok(())
}

/// Judges the newest events by the facts that the nodes keep of them. A short log is replayed
/// whole, and so is one without such facts.
pub async fn simulate_recent(
    candidate: &RuleSet,
    connection: &Connection,
    mut progress: impl FnMut(u64, u64),
) -> Result<WithBasis<SimulationResult>> {
    connection.catch_up().await;
    let ended = entries_in_ended_logs(connection)?;
    let size = connection.checked_checkpoint().await?.checkpoint.size;
    if ended + size.within_log().0 <= RECENT_EVENTS_MAX as u64 {
        return simulate(candidate, 0, None, connection, progress).await;
    }

    // The checkpoint is fetched again after the facts, and those that it does not cover are
    // dropped.
    let mut facts = recent_facts(connection).await;
    connection.catch_up().await;
    let checkpoint = connection.checked_checkpoint().await?.checkpoint;
    facts.split_off(&checkpoint.size.0);
    let Some(((&first, _), (&last, _))) = facts.first_key_value().zip(facts.last_key_value())
    else {
        connection.warn(
            "no node has the facts of recent events, as after an upgrade or a restore: replaying \
             the whole log",
        );
        return simulate(candidate, 0, None, connection, progress).await;
    };

    let mut window = first..last + 1;
    let mut comparison = RuleComparison::new(candidate);
    let mut read = 0;
    let mut entries = EntryReader::new(
        connection.client.clone(),
        EntryIndex(first),
        ReadMode::Until(EntryIndex(window.end)),
    );
    while let Some(run) = entries.next().await? {
        for exact in &run.entries {
            let (_, core) = entry::parse(exact).context("an entry cannot be read")?;
            let index = core.index;
            if core.decision.is_none() {
                continue;
            }

            match facts.get(&index) {
                Some(facts) => {
                    ensure!(
                        comparison.judge_entry(&core, facts),
                        "a node gave other facts than entry {index} has the digest of"
                    );
                    read += 1;
                }
                // The report names one window without gaps, so start again after an event without
                // facts.
                None => {
                    window.start = index + 1;
                    comparison = RuleComparison::new(candidate);
                }
            }
        }
        progress(read, facts.len() as u64);
    }

    result(candidate, window, &checkpoint, comparison, connection)
}

/// Returns the facts of recent events by their index, from as many nodes as it takes. A node lacks
/// those that it got in a snapshot.
async fn recent_facts(connection: &Connection) -> BTreeMap<u64, Vec<u8>> {
    let mut all = BTreeMap::new();
    for node in connection
        .with_short_timeout()
        .client
        .for_newest_log()
        .each_node()
    {
        if let Err(error) = read_facts(&node, &mut all).await {
            connection.warn(&format!(
                "{} gives no facts of recent events: {error:#}",
                node.link().endpoint()
            ));
        }
        if all.len() >= RECENT_EVENTS_MAX {
            break;
        }
    }
    all.into_iter().rev().take(RECENT_EVENTS_MAX).collect()
}

async fn read_facts(node: &Client, all: &mut BTreeMap<u64, Vec<u8>>) -> Result<()> {
    let mut pages = node.send(&v1::ReadRecentFactsRequest {}).await?;
    while let Some(page) = tokio::time::timeout(node.retry().attempt, pages.message()).await?? {
        all.extend(
            page.facts
                .into_iter()
                .map(|facts| (facts.index, facts.entry.into())),
        );
    }
    Ok(())
}

fn result(
    candidate: &RuleSet,
    Range {
        start: from,
        end: to,
    }: Range<u64>,
    checkpoint: &VerifiedCheckpoint,
    comparison: RuleComparison<'_>,
    connection: &Connection,
) -> Result<WithBasis<SimulationResult>> {
    if comparison.without_first_report > 0 {
        connection.warn(&format!(
            "new and changed rules were not tried on {}: the call's first report is before the \
             window, or too long ago",
            describe::count(comparison.without_first_report, "further report")
        ));
    }

    let (events, rules) = comparison.finish();
    let report = SimulationReport {
        schema: SimulationResult::SCHEMA.to_owned(),
        origin: connection.profile.origin.clone(),
        rule_set_digest: hex::encode(candidate.digest().0),
        from: from.to_string(),
        to: to.to_string(),
        checkpoint_size: checkpoint.size.to_string(),
        checkpoint_root: checkpoint.root.to_string(),
        events: events.to_string(),
        rules: rules
            .iter()
            .map(|(rule, difference)| (rule.clone(), difference.into()))
            .collect(),
    };
    let file = format!("{}\n", serde_json::to_string_pretty(&report)?);

    // The entries are not compared with the checkpoint's root.
    Ok(connection.reported_at(
        Some(checkpoint.size.0),
        SimulationResult {
            digest: blake3::hash(file.as_bytes()),
            report,
            file,
            maps: None,
        },
    ))
}

impl From<&RuleDifference> for RuleReport {
    fn from(difference: &RuleDifference) -> Self {
        let RuleDifference {
            kept,
            added,
            removed,
            examples,
            ..
        } = difference;
        Self {
            kept: kept.to_string(),
            added: added.to_string(),
            removed: removed.to_string(),
            examples: examples.iter().map(ToString::to_string).collect(),
        }
    }
}
