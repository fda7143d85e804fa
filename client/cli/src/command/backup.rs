//! `proofline backup`: everything that a new cluster needs to go on.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use proofline_client::{Backup, Link};
use proofline_proto::v1;
use serde_json::json;

use super::archive::{EVERY_END, extend, finish};
use crate::{
    connection::{Checked, Connection},
    output::{Answer, facts},
    progress,
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline backup /srv/backup --purpose nightly\n\ndocs/BACKUP.md says how to restore it.")]
pub(crate) struct BackupArguments {
    /// Directory of the backup, created if missing
    directory: PathBuf,
    /// Why the backup is made; recorded in the log
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    purpose: String,
}

pub(super) async fn run(arguments: &BackupArguments, connection: &Connection) -> Result<Answer> {
    let (backup, request) = (Backup::at(&arguments.directory), &v1::BeginBackupRequest { purpose: arguments.purpose.clone() });
    let begun = connection.client.call(|link: Link| async move { link.logs_api().begin_backup(request.clone()).await }).await?;
    connection.client.all_published().await?;
    let Checked { note, checkpoint, .. } = connection.checked_checkpoint().await?;
    let ended: Vec<_> = connection.ended_logs()?.into_iter().filter(|it| it.number() < checkpoint.log()).collect();
    ensure!(ended.len() == checkpoint.log() as usize, EVERY_END);

    // Log by log: an interrupted run must not leave a later log without the end of an earlier one.
    let (archive, mut entries, mut fetched, mut bytes) = (backup.archive(), 0, 0, 0);
    for log in ended.iter().map(Some).chain([None]) {
        let (archived, to) = match log {
            Some(log) => (
                finish(&archive, log, connection).await?,
                connection.policy()?.verify_checkpoint(&archive.of_log(log.number()).checkpoint()?)?,
            ),
            None => (extend(&archive, &checkpoint, &note, connection).await?, checkpoint.clone()),
        };
        let bar = progress::bar(to.size.within_log().0, "entries with signatures");
        let added = backup.extend(&connection.client, &to, &begun.peer_roots, |entries| bar.inc(entries)).await;
        bar.finish_and_clear();
        (entries, fetched, bytes) = (entries + archived.kept + archived.fetched, fetched + archived.fetched, bytes + added?);
    }
    let directory = arguments.directory.display().to_string();
    let rows = [
        ("backup", format!("{directory}, verified")),
        ("origin", checkpoint.origin.to_string()),
        ("entries", entries.to_string()),
        ("fetched", format!("{fetched} entries, and {bytes} bytes of signatures and facts")),
        ("not in it", "payloads, private keys, certificates, the policy file".to_owned()),
    ];
    let json = json!({
        "directory": directory,
        "origin": checkpoint.origin.as_str(),
        "size": checkpoint.size.to_string(),
        "root": checkpoint.root.to_string(),
        "entries": entries.to_string(),
        "fetched": fetched.to_string(),
        "fetched_signature_bytes": bytes.to_string(),
    });
    Ok(Answer::new("proofline.backup/v1", json, facts(rows)))
}
