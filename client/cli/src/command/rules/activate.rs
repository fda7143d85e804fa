//! `proofline rules activate`

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use clap::Args;
use proofline_ledger::{BundleFile, ENGINE, Mode, RuleSet};
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action},
};
use proofline_views::{self as views, Connection};

use super::{bundle, pack, simulate, warnings};
use crate::{
    arguments::SigningArguments, command::signing::sign_and_submit, output::CommandOutput,
};

#[derive(Debug, Args)]
pub(crate) struct ActivateArguments {
    #[command(flatten)]
    rules: pack::Selection,
    /// Report that `rules simulate --out` wrote for the same rules [default: simulates over the
    /// newest 20,000 events now]
    #[arg(long, value_name = "FILE")]
    simulation: Option<PathBuf>,
    /// Simulate from this entry index on, by replaying the whole log; 0 judges every event
    #[arg(long, value_name = "INDEX", conflicts_with = "simulation")]
    from: Option<u64>,
    /// File for the report of the simulation that this command runs
    #[arg(long, value_name = "FILE", conflicts_with = "simulation")]
    out: Option<PathBuf>,
    /// Tool map for relays: a file, or one of claude-code, codex, cursor, gemini-cli, mcp-servers,
    /// vscode. Repeatable; needs apply version 3 [default: those in force]
    #[arg(long, value_name = "MAP")]
    tools: Vec<PathBuf>,
    /// Remove the tool maps that are in force
    #[arg(long, conflicts_with = "tools")]
    no_tools: bool,
    /// Let --observe stop the enforcement of rules that are enforced now
    #[arg(long, requires = "observe")]
    demote: bool,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    /// Accept a set that denies every event
    #[arg(long)]
    denies_everything: bool,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(
    arguments: ActivateArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let set = arguments.rules.load()?;
    if set.denies_everything() && !arguments.denies_everything {
        bail!(
            "the set denies every event, even the most harmless one. If that is intended, give \
             --denies-everything"
        );
    }

    let mut maps = bundle::read_maps(&arguments.tools)?;
    let active = views::rules::activated(None, connection).await?.value;
    let set = pack::fit(&set, active.apply_version)?;
    if arguments.rules.observes() && !arguments.demote {
        refuse_demotion(&set, active.parse()?.as_ref())?;
    }

    if maps.is_empty() && !arguments.no_tools {
        maps.extend(active.tool_map_files.into_iter().map(|file| BundleFile {
            name: file.name,
            tool_maps: file.tool_maps,
            text: file.text,
        }));
    }

    // Relays of earlier releases could not read such a map.
    if !Feature::AccessTokens.is_in(active.apply_version) && bundle::gives_tokens(&maps) {
        bail!("access tokens need apply version 4: run `proofline cluster upgrade`");
    }

    let (rules, mut bundle) = if Feature::RuleBundles.is_in(active.apply_version) {
        bundle::pack(set.text(), maps)?
    } else if !maps.is_empty() {
        bail!(
            "tool maps in the log need apply version 3: omit --tools, or run `proofline cluster \
             upgrade`"
        );
    } else {
        (set.text().to_owned(), None)
    };

    err!("{}", warnings(&set));
    if let Some(notice) = set.observing_notice() {
        err!("note: {notice}\n");
    }
    let (report, found) = match &arguments.simulation {
        Some(file) => (simulate::report_digest(file, &set, connection)?, None),
        None => {
            let found =
                simulate::simulate(&set, arguments.from.map(|from| (from, None)), connection)
                    .await?;
            // The signer sees the result first.
            err!("{}", simulate::text(&found, arguments.out.as_deref())?);
            (found.digest, Some(found))
        }
    };

    if let Some(bundle) = &mut bundle {
        bundle::stage(bundle, &arguments.signing, connection).await?;
    }
    let activation = v1::ActivateRules {
        rules,
        bundle,
        engine: ENGINE.to_owned(),
        simulation_digest: report.as_bytes().to_vec(),
        denies_everything: arguments.denies_everything,
        reason: arguments.reason,
    };
    let mut submission = sign_and_submit(
        Action::ActivateRules(activation),
        &arguments.signing,
        connection,
    )
    .await?;
    submission.details().simulation = found;
    Ok(submission.into())
}

/// Refuses a set in which a rule only observes that is enforced now.
fn refuse_demotion(set: &RuleSet, active: Option<&RuleSet>) -> Result<()> {
    let is_enforced = |id: &&str| {
        let now = active.and_then(|active| active.rule(id));
        now.is_some_and(|rule| rule.stops() && rule.mode == Mode::Enforce)
    };
    let observing = set.observing_rules().map(|rule| rule.id.as_str());
    let demoted: Vec<_> = observing.filter(is_enforced).collect();

    ensure!(
        demoted.is_empty(),
        "these rules are enforced now, and would stop nothing: {}. Observe only the new pack with \
         --observe=PACK, or give --demote",
        demoted.join(", ")
    );
    Ok(())
}
