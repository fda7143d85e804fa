//! `proofline cluster backup`: everything that a new cluster needs to continue.

mod check;
mod reach;

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::{ArgGroup, Args};
use indicatif::{HumanBytes, ProgressBar};
use proofline_backup::{Address, has_conditional_writes};
use proofline_backup_engine::{Backup, BackupReport, BackupUpdateError, PayloadBackupReport};
use proofline_proto::v1::{self, BackupContent};
use proofline_verifier::EntryError;
use proofline_views::{
    Connection,
    cluster::redundancy::CHOOSE_PAYLOADS,
    connection::CheckedCheckpoint,
    report::evidence::{BackupExport, BackupResult, PayloadBackupResult},
};
use rustix::fs::Mode;

use crate::{
    arguments::GlobalOptions,
    backup_address,
    exit::Exit,
    output::{CommandOutput, facts},
    progress,
};

/// Limit of files that the text names. JSON has all.
const NAMED_MAX: usize = 10;

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("uses_keys").args(["payloads", "check"]),
    after_help = "Examples:\n  proofline cluster backup /srv/backup --reason nightly --payloads --keys /etc/proofline/backup-keys\n  proofline cluster backup /srv/backup --check\n  proofline cluster backup 's3://bucket/ledger?region=eu-west-1' --reason nightly --without-payloads\n\n\
                        If the ledger has payloads, a run with neither --payloads nor --without-payloads saves the entries, and exits with 4.\n\
                        A bucket's credentials are in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.\n\
                        docs/operating/back-up.md says how to restore it."
)]
pub(crate) struct BackupArguments {
    /// Where the backup is: a directory, which is created if missing, or s3://BUCKET/PREFIX
    directory: PathBuf,
    /// Why the backup is made; recorded in the log
    #[arg(
        long = "reason",
        alias = "purpose",
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    purpose: String,
    /// MiB of old files to read again, beginning with those checked longest ago; or `all`
    #[arg(long, value_name = "MIB", default_value_t = Backup::REREAD_BYTES >> 20, value_parser = mib_or_all)]
    reread: u64,
    /// Back up payloads too, encrypted. Each run destroys the keys of those that were erased or
    /// have expired
    #[arg(long, requires = "keys")]
    payloads: bool,
    /// Back up only the entries. A restore then has no prompts, arguments or results
    #[arg(long, conflicts_with_all = ["uses_keys", "to_archive"])]
    without_payloads: bool,
    /// Also destroy, for good, the payloads of entries that the ledger lost in a recovery
    #[arg(long, requires = "payloads", conflicts_with = "check")]
    destroy_lost_payloads: bool,
    /// Directory for the keys of the payloads, outside the backup. Keep no old copy of it. With
    /// --check, each payload is decrypted
    #[arg(long, value_name = "DIR", requires = "uses_keys")]
    keys: Option<PathBuf>,
    /// Keep the payloads in this directory or bucket, and not with the entries. They never go into
    /// a locked or versioned bucket
    #[arg(long, value_name = "ADDRESS", requires = "uses_keys")]
    payloads_to: Option<PathBuf>,
    /// Write the backup's entries into this new directory as an archive of tiles; needs no cluster
    #[arg(long, value_name = "DIR", conflicts_with_all = ["purpose", "reread", "uses_keys"])]
    to_archive: Option<PathBuf>,
    /// Verify every file of the backup, and change nothing. It needs no cluster, but asks one that
    /// answers how far the backup should reach
    #[arg(long, conflicts_with_all = ["purpose", "reread", "payloads"])]
    check: bool,
    /// Trust policy for --check [default: that of the profile, if there is one]
    #[arg(long, value_name = "FILE", requires = "check")]
    policy: Option<PathBuf>,
}

fn mib_or_all(text: &str) -> Result<u64, String> {
    if text == "all" {
        Ok(u64::MAX)
    } else {
        text.parse()
            .map_err(|_| "give a whole number of MiB, or `all`".to_owned())
    }
}

pub(super) async fn run(
    arguments: &BackupArguments,
    global: &GlobalOptions,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    backup_address::warn_of_ignored_profile(&arguments.directory);

    if let Some(keys) = &arguments.keys {
        ensure!(
            matches!(Address::parse(keys), Ok(Address::Directory(_))),
            "--keys must name a local directory: keys in a bucket could not be destroyed"
        );
    }

    match &arguments.to_archive {
        Some(archive) => export(arguments, archive),
        None if arguments.check => check::run(arguments, global, connect).await,
        None => update(arguments, &connect()?).await,
    }
}

fn open_with_payloads(arguments: &BackupArguments) -> Result<Backup> {
    let backup = backup_address::open(&arguments.directory)?;
    let Some(place) = &arguments.payloads_to else {
        return Ok(backup);
    };

    ensure!(
        *place == arguments.directory || !backup.has_payloads()?,
        "this backup holds payloads itself: move its folder `payloads` to {} first",
        place.display()
    );
    Ok(match Address::parse(place)? {
        Address::Directory(directory) => backup.with_payloads_at(&directory),
        bucket @ Address::Bucket(_) => backup.with_payloads_in(bucket.open()?),
    })
}

/// Erasures reach payloads only through a run that has their keys.
fn ensure_payloads_are_kept_up(arguments: &BackupArguments, backup: &Backup) -> Result<()> {
    if let Some(place) = backup.payloads_elsewhere()?
        && arguments.payloads_to.is_none()
    {
        bail!(
            "this backup has payloads in {place:?}, which erasures reach only through their keys: \
             give --payloads --keys DIR --payloads-to ADDRESS"
        );
    }

    match &arguments.keys {
        Some(keys) => backup.check_payload_places(keys)?,
        None => ensure!(
            !backup.has_payloads()?,
            "this backup holds payloads, which erasures reach only through their keys: give \
             --payloads --keys DIR"
        ),
    }
    Ok(())
}

async fn update(arguments: &BackupArguments, connection: &Connection) -> Result<CommandOutput> {
    // New files are for their owner alone.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    prepare_storage(&Address::parse(&arguments.directory)?)?;
    let mut backup =
        open_with_payloads(arguments)?.rereading(arguments.reread.saturating_mul(1 << 20));
    if arguments.destroy_lost_payloads {
        backup = backup.destroying_lost_payloads();
    }
    ensure_payloads_are_kept_up(arguments, &backup)?;

    let request = v1::BeginBackupRequest {
        purpose: proofline_views::names::free_text("*", &arguments.purpose, connection),
    };
    let begun = connection.client.send(&request).await?;
    connection.client.all_published().await?;
    let CheckedCheckpoint {
        note, checkpoint, ..
    } = connection.checked_checkpoint().await?;
    let policy = connection.policy()?;
    let bar = progress::bar(0, "entries");
    let report = backup
        .update(
            &connection.client,
            &policy,
            &checkpoint,
            &note,
            &begun.peer_roots,
            advancing(&bar),
        )
        .await;
    bar.finish_and_clear();

    // The payloads are saved before unreadable objects fail the run.
    let (report, unreadable, failure) = match report {
        Ok(report) => (report, Vec::new(), None),
        Err(error) => match &error {
            BackupUpdateError::Unreadable { report, files, .. } => {
                ((**report).clone(), files.clone(), Some(error))
            }
            _ => return Err(error.into()),
        },
    };
    let BackupReport {
        backup_id,
        entries,
        fetched_entries,
        fetched_signature_bytes,
        files,
        bytes,
        written_bytes,
        reread_bytes,
        repaired,
        set_aside,
        without_state,
        first_later_entry,
        ..
    } = report;
    for folder in set_aside {
        errln!(
            "the backup has entries that the ledger may lack: they are kept in {}",
            folder.display()
        );
    }
    if let Some(why) = without_state {
        errln!(
            "warning: a restore must replay all logs, because no node gave the state from which \
             the last one begins: {why}"
        );
    }

    let payloads = match &arguments.keys {
        Some(keys) => {
            let updated = update_payloads(&backup, keys, &request.purpose, connection).await;
            if let (Err(_), Some(failure)) = (&updated, &failure) {
                errln!("error: {failure}");
            }
            Some(updated?)
        }
        None => None,
    };
    let unavailable = payloads
        .as_ref()
        .map_or(0, |payloads| payloads.unavailable.0);
    let (content, lacking) = match (&payloads, arguments.without_payloads) {
        (Some(_), _) => (BackupContent::Complete, None),
        (None, true) => (BackupContent::PayloadsDeclined, None),
        (None, false) => match ensure_no_payloads(connection).await {
            Ok(()) => (BackupContent::Complete, None),
            Err(error) => (BackupContent::PayloadsMissing, Some(error)),
        },
    };
    if unavailable == 0 && failure.is_none() {
        let record = v1::BackupRecord {
            backup_id,
            size: checkpoint.size.0,
            address_digest: Address::parse(&arguments.directory)?.digest()?,
        };
        report_finished(connection, record, content).await;
    }

    let kept_keys = payloads
        .as_ref()
        .and_then(|it| ensure_no_key_is_left(it).err());
    let state = failure
        .as_ref()
        .map_or("verified", |_| "extended, but partly UNREADABLE");
    let directory = arguments.directory.display().to_string();
    let reread = HumanBytes(reread_bytes);
    let old = HumanBytes(bytes - written_bytes);
    let mut rows = vec![
        ("backup", format!("{directory}, {state}")),
        ("origin", checkpoint.origin.to_string()),
        ("entries", entries.to_string()),
        (
            "fetched",
            format!(
                "{fetched_entries} entries, and {fetched_signature_bytes} bytes of signatures and \
                 facts"
            ),
        ),
        (
            "checked",
            format!(
                "{files} files exist with the right size; reread {reread} of {old}; wrote {}",
                HumanBytes(written_bytes)
            ),
        ),
        ("repaired", named(&repaired)),
    ];
    rows.extend(payloads.iter().map(|counts| {
        (
            "payloads",
            format!(
                "{} added, {} destroyed, {} not uploaded yet; {} files repaired; reread {} of \
                 payloads; read {} of segments",
                counts.added,
                counts.destroyed,
                counts.waiting,
                counts.repaired_files,
                HumanBytes(counts.reread_bytes.0),
                HumanBytes(counts.read_segment_bytes.0)
            ),
        )
    }));
    rows.push((
        "not in it",
        format!(
            "{}private keys, certificates, the trust policy",
            if payloads.is_some() { "" } else { "payloads, " }
        ),
    ));
    let result = BackupResult {
        directory,
        origin: checkpoint.origin.to_string(),
        size: checkpoint.size.into(),
        root: checkpoint.root.to_string(),
        entries: entries.into(),
        fetched: fetched_entries.into(),
        fetched_signature_bytes: fetched_signature_bytes.into(),
        files: files.into(),
        bytes: bytes.into(),
        written_bytes: written_bytes.into(),
        reread_bytes: reread_bytes.into(),
        repaired,
        unreadable,
        payloads,
    };
    let output = CommandOutput::new(facts(rows), result);
    if let Some(failure) = failure {
        return Ok(output.with_error(failure.into()));
    }
    if let Some(error) = lacking {
        let error = anyhow!("only the entries are saved, and {error:#}: {CHOOSE_PAYLOADS}");
        return Ok(output.with_error(error).with_exit(Exit::Undecided));
    }
    if unavailable > 0 {
        let error = anyhow!(
            "{unavailable} payloads are not in the backup, because no node could read them: see \
             `proofline cluster status`"
        );
        return Ok(output.with_error(error).with_exit(Exit::Undecided));
    }
    if let Some(error) = kept_keys {
        return Ok(output.with_error(error).with_exit(Exit::Undecided));
    }
    if let Some(index) = first_later_entry {
        let error = anyhow::Error::from(EntryError::later_release()).context(format!(
            "the backup has the exact bytes of every entry, but entry {index} is not fully checked"
        ));
        return Ok(output.with_error(error).with_exit(Exit::Undecided));
    }
    Ok(output)
}

fn prepare_storage(address: &Address) -> Result<()> {
    if let Some(directory) = address.directory() {
        return make_private(directory).with_context(|| address.to_string());
    }

    if !has_conditional_writes(&*address.open()?)? {
        errln!(
            "warning: {address} ignores conditional writes (If-None-Match), so one run can \
             overwrite the manifest of another: never let two overlap"
        );
    }
    Ok(())
}

/// Creates a directory, or closes an existing one to all but its owner and group.
fn make_private(directory: &Path) -> io::Result<()> {
    match fs::metadata(directory).map(|found| found.permissions().mode()) {
        Ok(mode) if mode & 0o007 != 0 => {
            fs::set_permissions(directory, Permissions::from_mode(mode & !0o007)).or_else(|error| {
                errln!(
                    "warning: every user of this machine may enter {}: {error}",
                    directory.display()
                );
                Ok(())
            })
        }
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(directory),
        Err(error) => Err(error),
    }
}

async fn update_payloads(
    backup: &Backup,
    keys: &Path,
    purpose: &str,
    connection: &Connection,
) -> Result<PayloadBackupResult> {
    let counter = progress::counter("payloads");
    let purpose = if purpose.is_empty() {
        "backup"
    } else {
        purpose
    };
    let report = backup
        .update_payloads(&connection.client, keys, purpose, || counter.inc(1))
        .await;
    counter.finish_and_clear();
    let PayloadBackupReport {
        added,
        destroyed,
        missing,
        unconfirmed,
        of_lost_entries,
        waiting,
        unavailable,
        repaired_files,
        reread_bytes,
        read_segment_bytes,
        ..
    } = report?;

    if missing > 0 {
        errln!(
            "warning: {missing} payloads are kept that the answering node lacks. This backup may \
             be their only copy: a restore of all logs with --payload-keys brings them back"
        );
    }

    Ok(PayloadBackupResult {
        added: added.into(),
        destroyed: destroyed.into(),
        missing: missing.into(),
        unconfirmed: unconfirmed.into(),
        of_lost_entries: of_lost_entries.into(),
        waiting: waiting.into(),
        unavailable: unavailable.into(),
        repaired_files: repaired_files.into(),
        reread_bytes: reread_bytes.into(),
        read_segment_bytes: read_segment_bytes.into(),
    })
}

/// Fails if the backup can still open a payload that the ledger has erased, or no longer knows.
fn ensure_no_key_is_left(payloads: &PayloadBackupResult) -> Result<()> {
    let (unconfirmed, lost) = (payloads.unconfirmed.0, payloads.of_lost_entries.0);
    ensure!(
        unconfirmed == 0,
        "the nodes call {unconfirmed} payloads erased or expired, which the backup's entries do not \
         confirm, so no key of theirs was destroyed. If the next run says so too, check the clocks and \
         the nodes"
    );
    ensure!(
        lost == 0,
        "{lost} payloads are kept whose entries the ledger lost. No erasure or retention reaches them: \
         destroy them with --destroy-lost-payloads"
    );
    Ok(())
}

/// Fails if a node has ever stored a payload, or if too few nodes answer to rule that out.
async fn ensure_no_payloads(connection: &Connection) -> Result<()> {
    const UNKNOWN: &str = "it is not known whether the ledger has payloads";
    let status = connection.client.send(&v1::ClusterStatusRequest {}).await;
    let nodes = status.context(UNKNOWN)?.nodes;

    let stores = || nodes.iter().filter_map(|node| node.payloads.as_ref());
    ensure!(
        stores().all(|store| store.last == 0),
        "the ledger has payloads, such as prompts"
    );

    // A payload is acknowledged once a majority has it.
    ensure!(stores().count() > nodes.len() / 2, UNKNOWN);
    Ok(())
}

/// Tells the nodes the time, size and content of this backup.
async fn report_finished(
    connection: &Connection,
    record: v1::BackupRecord,
    content: BackupContent,
) {
    let request = v1::FinishBackupRequest {
        record: Some(record),
        content: content.into(),
    };
    if let Err(error) = connection.with_short_timeout().client.send(&request).await {
        errln!("warning: `proofline cluster status` will not show this backup: {error}");
    }
}

fn export(arguments: &BackupArguments, archive: &Path) -> Result<CommandOutput> {
    let address = Address::parse(&arguments.directory)?;
    ensure!(
        address.tile_directory().is_none(),
        "this backup has an archive already: {address}/archive"
    );
    ensure!(
        !archive.exists(),
        "{} exists: name a new directory",
        archive.display()
    );

    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let entries = backup_address::open(&arguments.directory)?.export_archive(archive)?;
    let entries = entries.with_context(|| address.not_a_backup())?;

    let result = BackupExport {
        directory: archive.display().to_string(),
        entries: entries.into(),
    };
    let rows = [
        ("archive", result.directory.clone()),
        ("entries", entries.to_string()),
    ];
    Ok(CommandOutput::new(facts(rows), result))
}

fn advancing(bar: &ProgressBar) -> impl FnMut(u64, u64) {
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    }
}

fn named(files: &[String]) -> String {
    match files.split_at_checked(NAMED_MAX) {
        _ if files.is_empty() => "none".to_owned(),
        Some((first, rest)) if !rest.is_empty() => {
            format!("{}, and {} more", first.join(", "), rest.len())
        }
        _ => files.join(", "),
    }
}
