//! `proofline rules simulate`: runs candidate rules over the log, and writes a report that an
//! activation can reference.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, bail};
use proofline_client::{IfExists, write_file};
use proofline_ledger::{BundleFile, RuleSet};
use proofline_text::text_file::read_text_from;
use proofline_views::describe;
use proofline_views::{
    self as views, Connection, Document as _,
    rules::simulation::{SimulationReport, SimulationResult},
};

use super::{
    SimulateArguments, bundle, pack,
    trial::{self, Policy},
};
use crate::{
    output::{CommandOutput, table},
    progress,
};

/// Returns the digest of a report that an activation of these rules may name: BLAKE3 of the file.
pub(super) fn report_digest(
    file: &Path,
    rules: &RuleSet,
    connection: &Connection,
) -> Result<blake3::Hash> {
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    let text = read_text_from(&bytes[..]).with_context(|| file.display().to_string())?;
    let form: SimulationReport = serde_json::from_str(&text)
        .with_context(|| format!("{} is not a simulation report", file.display()))?;
    if form.schema != SimulationResult::SCHEMA {
        bail!(
            "{} is not a simulation report: its schema is {:?}",
            file.display(),
            form.schema
        );
    }
    if form.rule_set_digest != hex::encode(rules.digest().0) {
        bail!(
            "{} is a report on other rules, with digest {}: simulate these, or omit --simulation",
            file.display(),
            form.rule_set_digest
        );
    }
    if form.origin != connection.profile.origin {
        bail!(
            "{} is a report on another ledger, {}: simulate here, or omit --simulation",
            file.display(),
            form.origin
        );
    }
    Ok(blake3::hash(&bytes))
}

pub(super) async fn run(
    arguments: &SimulateArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let window = (!arguments.recent).then_some((arguments.from, arguments.to));
    let (loaded, given) = (
        arguments.rules.load()?,
        bundle::read_maps(&arguments.tools)?,
    );

    let active = views::rules::activated(None, connection).await?.value;
    let (active_set, active_maps) = (active.parse()?, active.bundled_maps());
    let set = arguments.rules.applied_to(active_set.as_ref(), loaded)?;
    let set = pack::fit(&set, active.apply_version)?;
    let maps = bundle::candidates(given, &arguments.rules, &active)?;

    let in_force = Policy {
        rules: active_set.as_ref(),
        maps: &active_maps,
    };
    let found = simulate(&set, &maps, in_force, window, connection).await?;
    let mut text = text(&found, arguments.out.as_deref())?;
    if arguments.out.is_none() {
        text.push_str("the report was not kept: give --out FILE to use it for an activation\n");
    }
    Ok(CommandOutput::new(text, found))
}

/// Evaluates candidate rules on the events from one entry until another or the end; without a
/// window, on the recent events. Then tries the maps on the calls among those.
pub(super) async fn simulate(
    candidate: &RuleSet,
    maps: &[BundleFile],
    in_force: Policy<'_>,
    window: Option<(u64, Option<u64>)>,
    connection: &Connection,
) -> Result<SimulationResult> {
    let bar = progress::bar(0, "entries");
    let advance = |read, total| {
        bar.set_length(total);
        bar.set_position(read);
    };
    let result = match window {
        Some((from, to)) => {
            views::rules::simulation::simulate(candidate, from, to, connection, advance).await
        }
        None => views::rules::simulation::simulate_recent(candidate, connection, advance).await,
    };
    bar.finish_and_clear();

    let mut result = result?.value;
    let judged = result.report.from.parse()?..result.report.to.parse()?;
    let candidate = Policy {
        rules: Some(candidate),
        maps,
    };
    result.maps = trial::run(in_force, candidate, judged, connection).await?;
    Ok(result)
}

/// Describes a result, and writes its report if a file is named.
pub(super) fn text(result: &SimulationResult, out: Option<&Path>) -> Result<String> {
    let rows = result.report.rules.iter().map(|(rule, changes)| {
        [
            rule,
            &changes.kept,
            &changes.added,
            &changes.removed,
            &changes.examples.join(" "),
        ]
        .map(String::clone)
    });
    let mut text = table(["RULE", "SAME", "ADDED", "REMOVED", "FIRST ENTRIES"], rows);
    let events = describe::count(&result.report.events, "event");
    text.push_str(&match result.report.events.as_str() {
        "0" if result.report.from == "0" => "no event to judge: the log has none yet\n".to_owned(),
        _ if result.report.from == "0" => format!("{events} judged, each by itself\n"),
        _ => format!(
            "{events} judged, each by itself: only those from entry {} until before {}\n",
            result.report.from, result.report.to
        ),
    });

    text.extend(result.maps.as_ref().map(trial::text));
    if let Some(file) = out {
        write_file(file, result.file.as_bytes(), IfExists::Replaced)
            .with_context(|| file.display().to_string())?;
        text.push_str(&format!(
            "report {}, digest {}\n",
            file.display(),
            result.digest
        ));
    }
    Ok(text)
}
