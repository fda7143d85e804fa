//! `proofline cluster backup --check`

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use proofline_backup::{Address, Manifest, continuation_warning};
use proofline_backup_engine::{Backup, PayloadBackupCheck};
use proofline_text::shell;
use proofline_views::{
    Connection,
    report::evidence::{BackupVerification, PayloadVerification},
};

use super::{
    BackupArguments, advancing, named, open_with_payloads,
    reach::{self, BackupExtent},
};
use crate::{
    arguments::GlobalOptions,
    command::evidence::verify,
    exit::Exit,
    identity,
    output::{CommandOutput, facts},
    progress,
};

/// Works offline too.
pub(super) async fn run(
    arguments: &BackupArguments,
    global: &GlobalOptions,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let directory = arguments.directory.display().to_string();
    let backup = open_with_payloads(arguments)?;
    let has_profile = global.profile.is_some() || identity::profile().is_some();
    let has_policy = arguments.policy.is_some() || has_profile;
    let policy = has_policy
        .then(|| verify::policy(arguments.policy.as_deref(), global))
        .transpose()?;

    let status = if has_profile {
        reach::ledger_status(connect()).await
    } else {
        Err(anyhow!("there is no profile"))
    };
    let bar = progress::bar(0, "entries");
    let found = backup.check(policy.as_ref(), advancing(&bar));
    bar.finish_and_clear();
    let mut found = found?;
    let address = Address::parse(&arguments.directory)?;
    let reach = BackupExtent::new(&found, &address, status);
    if let Some(segment) = &found.continuation {
        errln!("{}", continuation_warning(segment));
    }

    // An older copy never had the manifests of the later logs. The next one is listed first, as
    // missing, or as damaged if a run has written it during the check.
    let is_outdated = found.lacks_known_log && found.damaged.is_empty() && reach.is_older_copy();
    if is_outdated {
        found.missing.remove(0);
    }

    // The entries say which payloads there should be.
    let has_entries = found.damaged.is_empty() && found.missing.is_empty();
    let mut payloads = if has_entries {
        backup.check_payloads(arguments.keys.as_deref())?
    } else {
        None
    };
    if let Some(payloads) = &mut payloads {
        found.damaged.append(&mut payloads.damaged);
        found.missing.append(&mut payloads.missing);
    }
    if let (Some(_), None, Some(place)) = (&arguments.keys, &payloads, backup.payloads_elsewhere()?)
        && has_entries
    {
        bail!("the payloads of this backup are in {place:?}: name that place with --payloads-to");
    }
    ensure!(
        arguments.keys.is_none() || payloads.is_some() || !has_entries,
        "{directory} has no payloads with an inventory: run `proofline cluster backup --payloads` \
         first"
    );

    let with_payloads = if backup.has_payloads()? {
        " --payloads --keys DIR"
    } else {
        ""
    };
    let repair = format!(
        "repair it with `proofline cluster backup {} --reread all{with_payloads}`",
        shell::quote(&directory)
    );
    let hint = address.deletion_hint();
    let (verdict, exit) = if !found.damaged.is_empty() {
        (format!("DAMAGED: {repair}"), Exit::ProvenWrong)
    } else if found.missing == [Manifest::name(1)] {
        (
            format!(
                "INCOMPLETE: this is not a backup, or `proofline cluster backup` never finished \
                 there{hint}"
            ),
            Exit::Undecided,
        )
    } else if !found.missing.is_empty()
        || payloads
            .as_ref()
            .is_some_and(|payloads| payloads.lacking > 0)
    {
        (format!("INCOMPLETE: {repair}{hint}"), Exit::Undecided)
    } else if is_outdated {
        let verdict = "INCOMPLETE: this older copy lacks the newest log. Its files are intact; to \
                       check whose they are, give the --policy of its time";
        (verdict.to_owned(), Exit::Undecided)
    } else if let Some((log, error)) = found.untrusted {
        return Err(error).with_context(|| {
            format!(
                "every file is intact, but the trust policy does not accept the checkpoint of log \
                 {log}"
            )
        });
    } else if reach.is_short() {
        (
            format!(
                "INCOMPLETE: it is shorter than the ledger recorded, so it has lost its last runs, \
                 or an old copy has replaced it{hint}"
            ),
            Exit::Undecided,
        )
    } else if let Some(index) = found.first_later_entry {
        (
            format!(
                "UNDECIDED: every file is intact, but entry {index} was written by a later release. \
                 Upgrade this program to check all of it"
            ),
            Exit::Undecided,
        )
    } else if has_policy {
        (
            "VERIFIED: every file is intact, and the policy trusts every checkpoint".to_owned(),
            Exit::Done,
        )
    } else {
        (
            "INTACT: every file matches the backup's own checkpoints; give --policy to check \
             whose they are"
                .to_owned(),
            Exit::Done,
        )
    };
    let logs = found.checkpoints.len();
    let entries = found
        .checkpoints
        .iter()
        .map(|checkpoint| checkpoint.size.within_log().0)
        .sum::<u64>();
    let rows = [
        ("backup", directory.clone()),
        ("verdict", verdict.clone()),
        ("reaches", reach.describe_end()),
        ("ledger", reach.describe_record()),
        (
            "intact logs",
            format!("{logs}, with {entries} entries in {} files", found.files),
        ),
        ("payloads", describe_payloads(&backup, payloads.as_ref())?),
        ("damaged", named(&found.damaged)),
        ("missing", named(&found.missing)),
    ];
    let result = BackupVerification {
        exit_code: exit.number(),
        verdict,
        directory,
        compared_with_policy: has_policy,
        size: reach.size.map(Into::into),
        last_committed_unix_ns: reach.last_committed_unix_ns.map(Into::into),
        is_older_copy: reach.is_older_copy(),
        recorded_size: reach.recorded.ok().map(|it| it.size.into()),
        logs: logs.into(),
        entries: entries.into(),
        files: found.files.into(),
        damaged: found.damaged,
        missing: found.missing,
        payloads: payloads.map(|found| PayloadVerification {
            readable: found.readable.map(Into::into),
            lacking: found.lacking.into(),
        }),
    };
    Ok(CommandOutput::new(facts(rows), result).with_exit(exit))
}

fn describe_payloads(backup: &Backup, found: Option<&PayloadBackupCheck>) -> Result<String> {
    if let (None, Some(place)) = (found, backup.payloads_elsewhere()?) {
        return Ok(format!(
            "NOT CHECKED: they are in {place:?}; name that with --payloads-to"
        ));
    }

    Ok(match found {
        None if backup.has_payloads()? => {
            "NOT CHECKED: they have no inventory yet, or the entries are damaged".to_owned()
        }
        None => "none".to_owned(),
        Some(PayloadBackupCheck {
            readable: Some(readable),
            lacking,
            ..
        }) => format!("{readable} decrypted, {lacking} lacking"),
        Some(PayloadBackupCheck { lacking, .. }) => {
            format!("{lacking} lacking; their keys are NOT CHECKED: give --keys DIR")
        }
    })
}
