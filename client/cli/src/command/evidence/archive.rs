//! `proofline evidence archive export` and `proofline evidence archive check`: the log as
//! tlog-tiles in a directory.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use proofline_backup_engine::{ArchiveFinding, ArchiveReport, TileArchive, TileArchiveError};
use proofline_verifier::{Checkpoint, EndedLog, Policy, VerifiedCheckpoint};
use proofline_views::{
    Connection,
    checkpoint::EndedLogs,
    connection::CheckedCheckpoint,
    report::evidence::{ArchiveResult, ArchiveVerification},
};

use super::{checkpoint::ended_rows, verify};
use crate::{
    arguments::GlobalOptions,
    backup_address::open_archive,
    exit::Exit,
    output::{CommandOutput, facts},
    progress,
};

pub(crate) const EVERY_END: &str = "the trust policy does not name the end of every earlier log: \
                                    derive one with `proofline cluster trust-policy`";
const NOT_IN_IT: &str =
    "signatures of collectors over batches, facts of decisions, payloads, the trust policy";

#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Copy the verified log into a directory as C2SP tlog-tiles; a later run adds the new entries
    Export(ArchiveArguments),
    /// Verify every file of an archive against its checkpoint, offline
    Check(ArchiveCheckArguments),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  proofline evidence archive export /srv/ledger        # then serve the directory with any web server

The files are `checkpoint`, `tile/<L>/<N>[.p/<W>]` and `tile/entries/<N>[.p/<W>]` (C2SP tlog-tiles). The command verifies
every tile, and writes the checkpoint last. `proofline evidence replay --archive` needs nothing else. A successor log N goes to `log/N`.
An archive has no collector signatures, facts of decisions, payloads or trust policy.
Entries say what agents did: serve `tile/entries` to auditors only.")]
pub(crate) struct ArchiveArguments {
    /// Directory of the archive, created if missing
    pub(crate) directory: PathBuf,
    /// Archive only this log [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  proofline evidence archive check /srv/ledger --policy ledger.policy

Exit code 3: a file contradicts the checkpoint. Exit code 4: a file is missing, or does not belong there.")]
pub(crate) struct ArchiveCheckArguments {
    /// Directory of the archive, or a backup
    pub(crate) directory: PathBuf,
    /// Check only this log [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
    /// Trust policy file [default: the profile's]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
}

pub(super) async fn export(
    arguments: &ArchiveArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let CheckedCheckpoint {
        note, checkpoint, ..
    } = connection.checked_checkpoint().await?;
    let archive = TileArchive::at(&arguments.directory);

    let is_wanted = |log| arguments.log.is_none_or(|wanted| wanted == log);
    let ended: Vec<_> = connection
        .ended_logs()?
        .into_iter()
        .filter(|log| is_wanted(log.number()) && log.number() < checkpoint.log())
        .collect();
    ensure!(
        arguments.log.is_some() || ended.len() == checkpoint.log() as usize,
        EVERY_END
    );

    let mut runs = Vec::new();
    for log in &ended {
        runs.push((log.last().clone(), finish(&archive, log, connection).await?));
    }
    if is_wanted(checkpoint.log()) {
        runs.push((
            checkpoint.to_checkpoint(),
            extend(&archive, &checkpoint, &note, connection).await?,
        ));
    }

    let archived = ArchiveReport {
        kept: runs.iter().map(|(_, report)| report.kept).sum(),
        fetched: runs.iter().map(|(_, report)| report.fetched).sum(),
    };
    let (checkpoint, _) = runs.last().context("the trust policy names no such log")?;
    let entries = archived.kept + archived.fetched;

    let directory = arguments.directory.display().to_string();
    let rows = [
        ("archive", directory.clone()),
        ("origin", checkpoint.origin.to_string()),
        ("entries", entries.to_string()),
        ("root", checkpoint.root.to_string()),
        ("fetched", archived.fetched.to_string()),
        ("kept", archived.kept.to_string()),
        ("not in it", NOT_IN_IT.to_owned()),
    ];
    let ended = EndedLogs::new(&ended);
    let text = facts([rows.to_vec(), ended_rows(&ended)].concat());
    let result = ArchiveResult {
        directory,
        origin: checkpoint.origin.to_string(),
        entries: entries.into(),
        root: checkpoint.root.to_string(),
        fetched: archived.fetched.into(),
        kept: archived.kept.into(),
        ended,
    };
    Ok(CommandOutput::new(text, result))
}

async fn extend(
    archive: &TileArchive,
    to: &VerifiedCheckpoint,
    note: &[u8],
    connection: &Connection,
) -> Result<ArchiveReport> {
    let bar = progress::bar(to.size.within_log().0, "entries");
    let archived = archive
        .for_log(to.log())
        .extend(&connection.client, to, note, |entries| bar.inc(entries))
        .await;
    bar.finish_and_clear();
    Ok(archived?)
}

/// Archives an ended log up to its end. After that, no node has to serve it.
async fn finish(
    archive: &TileArchive,
    ended: &EndedLog,
    connection: &Connection,
) -> Result<ArchiveReport> {
    let log = ended.number();
    let is_last = |note: &[u8]| {
        Checkpoint::parse_note(note).is_ok_and(|checkpoint| &checkpoint == ended.last())
    };

    // An archive that is complete already needs no node.
    if let Some(note) = archive
        .for_log(log)
        .checkpoint()
        .ok()
        .filter(|note| is_last(note))
    {
        match find(archive, &[connection.policy()?.verify_checkpoint(&note)?])?.0 {
            ArchiveFinding::Whole { .. } | ArchiveFinding::Superfluous(_) => {
                return Ok(ArchiveReport {
                    kept: ended.last().size.within_log().0,
                    fetched: 0,
                });
            }
            ArchiveFinding::Altered(file) => return Err(TileArchiveError::Differs { file }.into()),
            ArchiveFinding::OtherRoot(computed) => {
                return Err(TileArchiveError::OtherRoot {
                    size: ended.last().size,
                    computed,
                    expected: ended.last().root,
                }
                .into());
            }
            ArchiveFinding::Missing(_) => {}
        }
    }

    let note = connection.client.for_log(log).checkpoint().await?;
    let checkpoint = connection.policy()?.verify_checkpoint(&note)?;
    ensure!(
        is_last(&note),
        "the node does not show log {log} up to its end"
    );

    if let Some(aside) = archive.set_aside_lost(ended)? {
        errln!(
            "the archive has entries of log {log} that the ledger lost: they are kept in {}",
            aside.display()
        );
    }
    extend(archive, &checkpoint, &note, connection).await
}

/// Returns the trusted checkpoint of one log of an archive, or of every log in the archive or the
/// trust policy.
pub(crate) fn checkpoints(
    archive: &TileArchive,
    policy: &Policy,
    only: Option<u32>,
) -> Result<Vec<VerifiedCheckpoint>> {
    let read = |log| -> Result<VerifiedCheckpoint> {
        let missing = || TileArchiveError::Missing {
            file: in_log(log, "checkpoint"),
        };
        let note = archive.for_log(log).checkpoint().map_err(|error| {
            if matches!(error, TileArchiveError::Missing { .. }) {
                missing()
            } else {
                error
            }
        })?;

        let checkpoint = policy.verify_checkpoint(&note)?;
        ensure!(
            checkpoint.log() == log,
            "{} is of log {}: name the directory above `log/`",
            in_log(log, "checkpoint"),
            checkpoint.log()
        );
        Ok(checkpoint)
    };

    let first = read(only.unwrap_or(0))?;
    let newest = match only {
        Some(log) => log,
        None => archive
            .newest_log()?
            .max(policy.newest_log(first.origin.as_str()).unwrap_or(0)),
    };
    let later = (first.log() + 1..=newest).map(read);
    let all = std::iter::once(Ok(first))
        .chain(later)
        .collect::<Result<Vec<_>>>()?;

    // Every log but the newest must be archived up to its end.
    let is_short = |checkpoint: &VerifiedCheckpoint| {
        checkpoint.end.map_or(checkpoint.log() < newest, |end| {
            end.size() != checkpoint.size
        })
    };
    match all.iter().find(|checkpoint| is_short(checkpoint)) {
        Some(short) => Err(TileArchiveError::Missing {
            file: format!("the end of log {}", short.log()),
        }
        .into()),
        None => Ok(all),
    }
}

fn in_log(log: u32, file: &str) -> String {
    if log == 0 {
        file.to_owned()
    } else {
        format!("log/{log}/{file}")
    }
}

/// Checks the logs in order; returns the first that is not intact, or the last.
fn find<'a>(
    archive: &TileArchive,
    all: &'a [VerifiedCheckpoint],
) -> Result<(ArchiveFinding, &'a VerifiedCheckpoint)> {
    let mut whole = 0;
    for checkpoint in all {
        let log = checkpoint.log();
        let bar = progress::bar(checkpoint.size.within_log().0, "entries");
        let finding = archive
            .for_log(log)
            .check(checkpoint, |entries| bar.inc(entries));
        bar.finish_and_clear();

        let mut finding = finding?;
        match &mut finding {
            ArchiveFinding::Whole { files } => {
                whole += *files;
                continue;
            }
            ArchiveFinding::Altered(file)
            | ArchiveFinding::Missing(file)
            | ArchiveFinding::Superfluous(file) => *file = in_log(log, file),
            ArchiveFinding::OtherRoot(_) => {}
        }
        return Ok((finding, checkpoint));
    }
    Ok((
        ArchiveFinding::Whole { files: whole },
        all.last().context("the archive has no log")?,
    ))
}

/// Works offline.
pub(crate) fn check(
    arguments: &ArchiveCheckArguments,
    global: &GlobalOptions,
) -> Result<CommandOutput> {
    let policy = verify::policy(arguments.policy.as_deref(), global)?;
    let archive = open_archive(&arguments.directory)?;
    let all = checkpoints(&archive.tiles, &policy, arguments.log)?;

    let ended: Vec<_> = all
        .iter()
        .filter_map(|checkpoint| policy.ended(&checkpoint.origin))
        .cloned()
        .collect();
    let entries: u64 = all
        .iter()
        .map(|checkpoint| checkpoint.size.within_log().0)
        .sum();

    let (finding, checkpoint) = find(&archive.tiles, &all)?;
    let (verdict, file, exit) = match finding {
        ArchiveFinding::Whole { files } => (
            format!("VERIFIED: {files} files are what the checkpoint says"),
            None,
            Exit::Done,
        ),
        ArchiveFinding::Altered(file) => (
            format!("PROVEN WRONG: {file} is not what the checkpoint says"),
            Some(file),
            Exit::ProvenWrong,
        ),
        ArchiveFinding::OtherRoot(root) => (
            format!("PROVEN WRONG: entries and tiles lead to root {root}"),
            Some(in_log(checkpoint.log(), "checkpoint")),
            Exit::ProvenWrong,
        ),
        ArchiveFinding::Missing(file) => (
            format!("COULD NOT BE DECIDED: {file} is missing"),
            Some(file),
            Exit::Undecided,
        ),
        ArchiveFinding::Superfluous(file) => (
            format!("COULD NOT BE DECIDED: {file} belongs to no archive of this size"),
            Some(file),
            Exit::Undecided,
        ),
    };

    let rows = [
        ("verdict", verdict.clone()),
        ("origin", checkpoint.origin.to_string()),
        ("entries", entries.to_string()),
        ("root", checkpoint.root.to_string()),
        ("cosigned by", checkpoint.cosigners.len().to_string()),
    ];
    let ended = EndedLogs::new(&ended);
    let text = facts([rows.to_vec(), ended_rows(&ended)].concat());
    let result = ArchiveVerification {
        exit_code: exit.number(),
        verdict,
        file,
        origin: checkpoint.origin.to_string(),
        entries: entries.into(),
        root: checkpoint.root.to_string(),
        ended,
    };
    Ok(CommandOutput::new(text, result).with_exit(exit))
}
