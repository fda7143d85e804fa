//! `proofline rules simulate`: runs candidate rules over the log, and writes a report that an activation can reference.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result, bail};
use proofline_client::{EntryReader, IfExists, ReadMode, write_file};
use proofline_ledger::{RuleDifference, RuleSet, Simulation};
use proofline_verifier::EntryIndex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{SimulateArguments, pack};
use crate::{
    connection::Connection,
    output::{CommandOutput, table},
    progress,
};

const SCHEMA: &str = "proofline.rule-simulation/v1";

/// The report file of a simulation.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SimulationReport {
    schema: String,
    pub(crate) origin: String,
    rule_set_digest: String,
    pub(crate) from: String,
    pub(crate) to: String,
    checkpoint_size: String,
    checkpoint_root: String,
    pub(crate) events: String,
    pub(crate) rules: BTreeMap<String, RuleReport>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RuleReport {
    pub(crate) kept: String,
    pub(crate) added: String,
    pub(crate) removed: String,
    pub(crate) examples: Vec<String>,
}

/// Returns the digest of a report that an activation of these rules may name: BLAKE3 of the file.
pub(super) fn report_digest(file: &Path, rules: &RuleSet, connection: &Connection) -> Result<blake3::Hash> {
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    let form: SimulationReport =
        serde_json::from_slice(&bytes).with_context(|| format!("{} is not a simulation report", file.display()))?;
    if form.schema != SCHEMA {
        bail!("{} is not a simulation report: its schema is {:?}", file.display(), form.schema);
    }
    if form.rule_set_digest != hex::encode(rules.digest().0) {
        bail!("{} is a report on other rules, with digest {}: simulate these, or omit --simulation", file.display(), form.rule_set_digest);
    }
    if form.origin != connection.profile.origin {
        bail!("{} is a report on another ledger, {}: simulate here, or omit --simulation", file.display(), form.origin);
    }
    Ok(blake3::hash(&bytes))
}

pub(super) async fn run(arguments: &SimulateArguments, connection: &Connection) -> Result<CommandOutput> {
    let found = simulate(&pack::load(&arguments.rules)?, arguments.from, arguments.to, connection).await?;
    let mut text = found.text(arguments.out.as_deref())?;
    if arguments.out.is_none() {
        text.push_str("the report was not kept: give --out FILE to use it for an activation\n");
    }
    Ok(CommandOutput::new(SCHEMA, found.json(), text))
}

/// The result of a simulation.
#[derive(Debug)]
pub(crate) struct SimulationResult {
    pub(crate) form: SimulationReport,
    rules: BTreeMap<String, RuleDifference>,
    /// The text of the report file, and its digest.
    report: String,
    pub(super) digest: blake3::Hash,
}

/// Evaluates the events of a window, or all acknowledged events, with candidate rules.
pub(crate) async fn simulate(candidate: &RuleSet, from: u64, to: Option<u64>, connection: &Connection) -> Result<SimulationResult> {
    connection.catch_up().await;
    let checkpoint = connection.checked_checkpoint().await?.checkpoint;
    let to = to.unwrap_or(checkpoint.size.0);
    if to > checkpoint.size.0 || from > to {
        bail!("the window is {from}..{to}, and the checkpoint covers {} entries", checkpoint.size);
    }
    let mut simulation = Simulation::new(candidate, from..to)?;
    // A batch that begins in the window may end after it, so read up to the checkpoint, which never splits a batch.
    let earlier: u64 = connection.ended_logs()?.iter().map(|ended| ended.last().size.within_log().0).sum();
    let bar = progress::bar(earlier + checkpoint.size.within_log().0, "entries");
    let mut entries = EntryReader::new(connection.client.clone(), EntryIndex(0), ReadMode::Until(EntryIndex(checkpoint.size.0)));
    while let Some(run) = entries.next().await? {
        bar.inc(run.entries.len() as u64);
        for entry in run.entries {
            simulation.push(entry).context("the log is not what its submissions produce")?;
        }
    }
    bar.finish_and_clear();
    connection.losses()?.iter().for_each(|lost| anstream::eprintln!("{lost}, and are not judged"));
    let (events, rules) = simulation.finish();
    let form = SimulationReport {
        schema: SCHEMA.to_owned(),
        origin: connection.profile.origin.clone(),
        rule_set_digest: hex::encode(candidate.digest().0),
        from: from.to_string(),
        to: to.to_string(),
        checkpoint_size: checkpoint.size.to_string(),
        checkpoint_root: checkpoint.root.to_string(),
        events: events.to_string(),
        rules: rules.iter().map(|(rule, it)| (rule.clone(), RuleReport::of(it))).collect(),
    };
    let report = format!("{}\n", serde_json::to_string_pretty(&form)?);
    Ok(SimulationResult { digest: blake3::hash(report.as_bytes()), form, rules, report })
}

impl RuleReport {
    fn of(difference: &RuleDifference) -> Self {
        let examples = difference.examples.iter().map(ToString::to_string).collect();
        Self { kept: difference.kept.to_string(), added: difference.added.to_string(), removed: difference.removed.to_string(), examples }
    }
}

impl SimulationResult {
    /// Formats the result, and writes the report if a file is given.
    pub(super) fn text(&self, out: Option<&Path>) -> Result<String> {
        let rows = self.rules.iter().map(|(rule, it)| {
            let examples: Vec<_> = it.examples.iter().map(ToString::to_string).collect();
            [rule.clone(), it.kept.to_string(), it.added.to_string(), it.removed.to_string(), examples.join(" ")]
        });
        let mut text = table(["RULE", "SAME", "ADDED", "REMOVED", "FIRST ENTRIES"], rows);
        text.push_str(&match self.form.events.as_str() {
            "0" => "no event to judge: the log has none yet\n".to_owned(),
            events => format!("{events} events judged, each by itself\n"),
        });
        if let Some(file) = out {
            write_file(file, self.report.as_bytes(), IfExists::Replaced).with_context(|| file.display().to_string())?;
            text.push_str(&format!("report {}, digest {}\n", file.display(), self.digest));
        }
        Ok(text)
    }

    pub(super) fn json(&self) -> Value {
        json!({ "report": self.form, "digest": self.digest.to_hex().as_str() })
    }
}
