//! `proofline rules activate`

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Result, bail, ensure};
use clap::Args;
use proofline_ledger::{ENGINE, RuleSet};
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action},
};
use proofline_verifier::escape;
use proofline_views::{self as views, Connection, rules::changes::RuleChanges};

use super::{
    addresses, bundle, dead_rules, exception, pack, simulate, trial::Policy, unknown_names,
    warnings,
};
use crate::{
    arguments::SigningArguments,
    command::signing::{rule_changes_text, submit_all},
    output::CommandOutput,
    prompt,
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
    /// vscode. Repeatable [default: those in force, and those that the packs need]
    #[arg(long, value_name = "MAP")]
    tools: Vec<PathBuf>,
    /// Remove the tool maps that are in force
    #[arg(long, conflicts_with = "tools")]
    no_tools: bool,
    /// Let --observe stop the enforcement of rules that are enforced now
    #[arg(long, requires = "observe")]
    demote: bool,
    /// Activate even if rules or tool maps are removed or weakened.
    /// Without it, a terminal asks and a script fails
    #[arg(long)]
    yes: bool,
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
    let loaded = arguments.rules.load()?;
    let mut maps = bundle::read_maps(&arguments.tools)?;

    let active = views::rules::activated(None, connection).await?.value;
    let active_set = active.parse()?;
    let active_maps = active.bundled_maps();
    let set = arguments.rules.applied_to(active_set.as_ref(), loaded)?;
    if !arguments.no_tools {
        maps = bundle::candidates(maps, &arguments.rules, &active)?;
    }
    addresses::refuse(&set, active_set.as_ref(), Some(connection))?;
    exception::check_expiries(&set, active_set.as_ref())?;

    let set = pack::fit(&set, active.apply_version)?;
    if set.denies_everything() && !arguments.denies_everything {
        bail!(
            "the set denies every event, even the most harmless one. If that is intended, give \
             --denies-everything"
        );
    }

    let changes = RuleChanges::between(active_set.as_ref(), &active_maps, &set, &maps);
    if arguments.rules.observes() && !arguments.demote {
        ensure!(
            changes.weakened.is_empty(),
            "these rules are enforced now, and would be removed or weakened: {}. Keep them with \
             --add, observe only the new pack with --observe=PACK, or give --demote",
            changes.weakened.join(", ")
        );

        ensure!(
            !set.enforces_any() || changes.tool_maps.removed.is_empty(),
            "enforced rules may need these tool maps, which would be removed: {}. Keep them with \
             --add, or give --demote",
            changes.tool_maps.removed.join(", ")
        );
    }

    bundle::check_keys(&maps, active.apply_version)?;

    let combined = bundle::combined(&maps);
    err!("{}", dead_rules::warnings(&set, &combined));
    err!(
        "{}",
        unknown_names::warnings(&set, &combined, Some(connection)).await
    );

    let unmapped = bundle::lost_tools(&active_maps, &maps);
    let (shared, exceptions) = if Feature::TenantExceptions.is_in(active.apply_version) {
        exception::split(&set, &active)
    } else {
        (set.text().to_owned(), BTreeMap::new())
    };
    let (old_shared, old_exceptions) = active_set
        .as_ref()
        .map(RuleSet::split_exceptions)
        .unwrap_or_default();
    let only_exceptions =
        !exceptions.is_empty() && shared.trim_end() == old_shared.trim_end() && maps == active_maps;
    let keeps_shared = only_exceptions && shared.trim_end() == active.rules.trim_end();

    let (rules, mut bundle) = if Feature::RuleBundles.is_in(active.apply_version) {
        bundle::pack(&shared, maps.clone())?
    } else if !maps.is_empty() {
        bail!(
            "tool maps in the log need apply version 3: omit --tools, or run `proofline cluster \
             upgrade`"
        );
    } else {
        (shared, None)
    };

    err!("{}", warnings(&set));
    if let Some(notice) = set.observing_notice() {
        err!("note: {notice}\n");
    }
    let (report, found) = match &arguments.simulation {
        Some(file) => (simulate::report_digest(file, &set, connection)?, None),
        None => {
            let window = arguments.from.map(|from| (from, None));
            let in_force = Policy {
                rules: active_set.as_ref(),
                maps: &active_maps,
            };
            let found = simulate::simulate(&set, &maps, in_force, window, connection).await?;
            // The signer sees the result first.
            err!("{}", simulate::text(&found, arguments.out.as_deref())?);
            if let Some(cedar) = arguments.rules.exception.to_cedar()? {
                exception::warn_if_unused(&cedar, &found.report);
            }
            (found.digest, Some(found))
        }
    };

    err!("{}", rule_changes_text(&changes));
    if maps != active_maps && !Feature::MapsInForce.is_in(active.apply_version) {
        errln!("note: below apply version 7, only relays with `activated_tool_maps` apply them");
    }
    if changes.tool_maps.removed.is_empty() && !unmapped.is_empty() {
        errln!(
            "warning: these tools lose their map, their amount or their number of records: {}",
            escape(&unmapped.join(", "))
        );
    }
    let loses_protection = changes.loses_protection() || !unmapped.is_empty();
    if loses_protection && !arguments.yes && !arguments.demote {
        let instead = "this would remove or weaken rules or tool maps. To keep what is in force, \
                       give --add; to give it up, --yes";
        ensure!(
            prompt::confirm("Give up that protection?", instead)?,
            "nothing was activated. To keep what is in force, give --add"
        );
    }

    // A reason is about one tenant's exception, so it stays out of the entries that only move others.
    let reason_unless = |only_moves: bool| {
        if only_moves {
            "exceptions move to their tenants".to_owned()
        } else {
            arguments.reason.clone()
        }
    };

    // The shared rules go first: an earlier set may hold exceptions that now move to their tenants.
    let mut commands = Vec::new();
    if !keeps_shared {
        if let Some(bundle) = &mut bundle {
            bundle::stage(bundle, &arguments.signing, connection).await?;
        }
        commands.push(Action::ActivateRules(v1::ActivateRules {
            rules,
            bundle,
            engine: ENGINE.to_owned(),
            simulation_digest: report.as_bytes().to_vec(),
            denies_everything: arguments.denies_everything,
            reason: reason_unless(only_exceptions),
        }));
    }
    for (tenant_id, text) in exceptions {
        let (exceptions, bundle) = bundle::pack(&text, Vec::new())?;
        commands.push(Action::ActivateExceptions(v1::ActivateExceptions {
            reason: reason_unless(old_exceptions.get(&tenant_id) == Some(&text)),
            tenant_id,
            exceptions,
            bundle,
            simulation_digest: report.as_bytes().to_vec(),
        }));
    }

    let label = |it: &Action| format!("exceptions of {}", it.tenant_id().unwrap_or_default());
    let mut submission = submit_all(commands, label, arguments.signing, connection).await?;
    submission.details().simulation = found;
    submission.details().changes = Some(changes);
    Ok(submission.into())
}
