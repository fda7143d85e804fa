//! Turns a backup into the directory of a survivor, or rehearses that in a temporary directory.

use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Instant,
};

use proofline_backup::continuation_warning;
use proofline_ledger::listing;
use proofline_proto::{logs, v1};
use proofline_text::shell;
use proofline_util::durable;

use super::{
    payloads::{self, RestoredPayloads},
    refuse,
    survivor::ScratchDir,
};
use crate::{
    cli::arguments::{RehearseArgs, RestoreArgs, SharedLogArgs},
    config::Config,
    error::NodeError,
    payloads::DiskReserve,
    server::{InitMode, initialise},
    storage::{
        backup::BackupReader,
        data_dir::{DataDir, NodeIdentity},
        state::{
            EndedLog, RestoreTarget, StateStore,
            shared_dir::{SharedDir, check_whole},
        },
    },
};

/// In the data directory: the checkpoint of the backup that its state was made from.
const RESTORED: &str = "restored-from";

pub(super) fn open(address: &Path, options: &RestoreArgs) -> Result<BackupReader, NodeError> {
    let mut backup = BackupReader::open(address)?;
    if let Some(address) = &options.payloads_from {
        backup.take_payloads_from(address)?;
    }
    if options.last_log {
        backup.skip_ended_logs();
    }
    backup.shared = options.shared_logs.clone().map(SharedDir);
    Ok(backup)
}

/// Describes what was restored beside the entries that were replayed.
pub(super) fn describe(backup: &BackupReader, payloads: &RestoredPayloads) -> String {
    let beyond = backup.continuation.as_deref().map(continuation_warning);
    let lines = [
        beyond,
        ended_since(backup),
        skipped_logs(backup),
        Some(payloads.to_string()),
    ];
    lines.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// Warns if the shared directory shows that the backup's last log has ended since.
fn ended_since(backup: &BackupReader) -> Option<String> {
    let note = String::from_utf8_lossy(&backup.heads.last()?.checkpoint);
    let origin = note.lines().next()?;

    match backup.shared.as_ref()?.has_origin(origin) {
        Ok(false) => None,
        Ok(true) => Some(format!(
            "WARNING: the shared directory has {origin} as an ended log, so the ledger continued \
             after this backup. Look for a newer backup."
        )),
        Err(error) => Some(format!(
            "WARNING: could not check whether the ledger continued after this backup, because the \
             shared directory cannot be read: {error}"
        )),
    }
}

fn skipped_logs(backup: &BackupReader) -> Option<String> {
    let logs = match backup.first_replayed {
        0 => return None,
        1 => "log 0".to_owned(),
        first => format!("logs 0 to {}", first - 1),
    };
    let is_shared = |end: &v1::Predecessor| {
        backup
            .shared
            .as_ref()
            .is_some_and(|it| it.open(end).is_some())
    };
    let ends = backup.ends().unwrap_or_default();
    let unshared = ends.iter().filter(|end| !is_shared(end));
    let unshared: Vec<_> = unshared
        .map(|end| logs::log_of(end.size).to_string())
        .collect();

    let served = match unshared.as_slice() {
        [] => "The nodes serve them from the shared directory.".to_owned(),
        logs => format!(
            "Nobody serves log {} until `proofline-node recover shared-log` or `proofline-node \
             serve-log` rebuilds it from the backup.",
            logs.join(", ")
        ),
    };
    Some(format!(
        "NOT REPLAYED: {logs}. The inherited rows match the last log's genesis, and the kept \
         entries their logs. {served}"
    ))
}

/// Returns the key of the restored node. Refuses what any node before it had, before the long
/// replay begins.
pub(super) fn new_node(backup: &BackupReader, config: &Config) -> Result<v1::NodeKey, NodeError> {
    let node_id = config.node_id;
    let public_key = config.node_key.verifying_key().to_bytes().to_vec();
    let Some(member) = config
        .members
        .iter()
        .find(|member| member.node_id == node_id)
    else {
        return refuse(format!(
            "node {node_id} is not among the members of its configuration"
        ));
    };

    let before: Vec<_> = backup
        .heads
        .iter()
        .flat_map(v1::BackupHead::nodes)
        .collect();
    // A cosigner's name begins with the domain of its cluster.
    let domain = before.last().and_then(|node| node.name.rsplit_once('/'));
    let name = domain.map_or_else(
        || member.name.clone(),
        |(domain, _)| format!("{domain}/{}", member.name),
    );

    let clash = before
        .iter()
        .find(|node| node.node_id == node_id || node.public_key == public_key || node.name == name);
    match clash {
        Some(used) => refuse(format!(
            "a restored node needs a new id, name and key, and this one shares one with {}",
            used.name
        )),
        None => Ok(v1::NodeKey {
            node_id,
            name,
            public_key,
        }),
    }
}

/// Fills the node's empty data directory, unless an earlier plan did so from the same backup.
/// Returns what became of the payloads.
pub(super) fn restore(
    backup: &BackupReader,
    config: &Config,
    payload_keys: Option<&Path>,
) -> Result<RestoredPayloads, NodeError> {
    if let Some(keys) = payload_keys {
        backup.check_payload_keys(keys)?;
    }

    let marker = config.data_dir.join(RESTORED);
    let newest = backup
        .heads
        .last()
        .map(|head| head.checkpoint.clone())
        .unwrap_or_default();
    let mut source = newest.clone();
    if backup.first_replayed > 0 {
        source.extend(b"last log only\n");
    }

    initialise(config, InitMode::Join)?;
    let dir = DataDir::open_any(&config.data_dir, &config.genesis.origin)?;
    if !StateStore::exists(&dir) {
        replay(backup, &dir)?;
        durable::replace(&marker, &source)?;
    } else if !fs::read(&marker).is_ok_and(|from| from == source)
        || listing::checkpoint(&*StateStore::open(&dir)?.0.view())? != Some(newest)
    {
        return refuse(format!(
            "{} has another state: restore into an empty directory",
            dir.root().display()
        ));
    }

    payloads::restore(backup, &dir, payload_keys, config.payload_reserve)
}

/// Restores a backup into a temporary directory, which it then deletes. Opens no connection, and
/// makes no successor.
///
/// # Errors
/// [`NodeError`] when the backup cannot be restored.
pub fn rehearse(arguments: &RehearseArgs) -> Result<String, NodeError> {
    let backup = open(&arguments.backup, &arguments.restore)?;
    let began = Instant::now();
    let keys = arguments.restore.payload_keys.as_deref();
    if let Some(keys) = keys {
        backup.check_payload_keys(keys)?;
    }
    let genesis = backup.genesis()?;

    let scratch = scratch_directory(arguments.temp_dir.as_deref())?;
    let identity = NodeIdentity {
        origin: genesis.origin.clone(),
        node_id: 1,
    };
    let dir = DataDir::open(&scratch.0, identity)?;
    replay(&backup, &dir)?;
    crate::genesis::check(&*StateStore::open(&dir)?.0.view(), &genesis)?;
    let payloads = payloads::restore(&backup, &dir, keys, DiskReserve::Bytes(0))?;

    let sizes = backup.sizes()?.split_off(backup.first_replayed as usize);
    let described = describe(&backup, &payloads);
    let logs = match sizes.len() {
        1 => "1 log".to_owned(),
        count => format!("{count} logs"),
    };
    payloads.conclude(format!(
        "{} can be restored: {} entries of {logs} of {} replayed in {} s, with every signature \
         and state commitment.\n\
         {described}\n\
         Nothing was kept. To check whose backup it is, and that no later run is missing: \
         proofline cluster backup {} --check",
        backup.name,
        sizes.iter().copied().map(logs::within).sum::<u64>(),
        genesis.origin,
        began.elapsed().as_secs(),
        shell::quote(&backup.name)
    ))
}

/// Replays an ended log from a backup, and adds it to the shared directory.
///
/// # Errors
/// [`NodeError`] when the backup lacks the log, or the directory cannot be written.
pub fn rebuild_shared_log(arguments: &SharedLogArgs) -> Result<String, NodeError> {
    let (log, shared) = (arguments.log, SharedDir(arguments.shared_logs.clone()));
    let path = shared.0.display();
    if let Err(error) = shared.is_marked() {
        return refuse(format!("cannot read {path}: {error}"));
    }

    let backup = BackupReader::open(&arguments.backup)?;
    let mut ends = backup.ends()?;
    let sizes: Vec<_> = ends
        .iter()
        .take(log as usize + 1)
        .map(|end| end.size)
        .collect();
    if log as usize >= ends.len() {
        return refuse(format!(
            "{} does not reach past the end of log {log}",
            backup.name
        ));
    }
    let end = ends.swap_remove(log as usize);

    let is_intact = |copy: &PathBuf| check_whole(copy, &end, || ()).is_ok();
    if let Some(copy) = shared.copies(&end)?.iter().find(|it| is_intact(it)) {
        return Ok(format!(
            "{} is an intact copy of log {log}, so nothing was rebuilt.",
            copy.display()
        ));
    }

    let scratch = scratch_directory(arguments.temp_dir.as_deref())?;
    let rebuilt = scratch.0.join("log");
    EndedLog::rebuild(&rebuilt, &end, true, |empty| {
        Ok::<_, NodeError>(backup.replay(empty, &sizes, || false)?)
    })?;
    shared.add(&rebuilt, &end, "rebuilt", || true, || ())?;
    Ok(format!(
        "Log {log} is in {path}, with {} entries. The nodes attach it by themselves.",
        logs::within(end.size)
    ))
}

fn scratch_directory(parent: Option<&Path>) -> Result<ScratchDir, NodeError> {
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    let path = parent.join(format!("proofline-rehearsal-{}", std::process::id()));
    match fs::DirBuilder::new().mode(0o700).create(&path) {
        Ok(()) => Ok(ScratchDir(path)),
        Err(error) => refuse(format!(
            "cannot create {}: {error}; name another place with --temp-dir",
            path.display()
        )),
    }
}

fn replay(backup: &BackupReader, dir: &DataDir) -> Result<(), NodeError> {
    let empty = RestoreTarget::begin(dir, backup.first_replayed)?;
    Ok(backup.replay(empty, &backup.sizes()?, || false)?.finish()?)
}
