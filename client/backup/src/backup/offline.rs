//! Verifies a whole backup in tiles offline, without modifying it.

use proofline_proto::{logs, v1};
use proofline_verifier::{Checkpoint, Policy, TreeHash as _};

use super::{
    BackupCheck, BackupError,
    directory::{Directory, GENESIS, archive_path},
    head::{self, StoredHead, checkpoint_path, signed_checkpoint},
    inventory::{Inventory, InventoryState},
    pages::PageWalk,
    signatures::{exact_genesis, genesis_of},
};
use crate::ArchiveFinding;

/// Why a log is not intact.
enum CheckFailure {
    /// These files are damaged or missing.
    Files(Vec<String>),
    Error(BackupError),
}

impl<E: Into<BackupError>> From<E> for CheckFailure {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

fn bad(path: String) -> CheckFailure {
    CheckFailure::Files(vec![path])
}

/// See [`super::Backup::check`].
pub(super) fn check(
    directory: &Directory,
    genesis: Option<v1::Genesis>,
    policy: Option<&Policy>,
    mut progress: impl FnMut(u64, u64),
) -> Result<BackupCheck, BackupError> {
    let mut found = BackupCheck::default();
    let known = policy
        .zip(genesis)
        .and_then(|(policy, genesis)| policy.newest_log(&genesis.origin));
    let newest = directory.newest_log()?.max(known.unwrap_or(0));

    // From the newest log back, because each genesis vouches for the end of the log before it.
    let mut end = None;
    for log in (0..=newest).rev() {
        match check_log(directory, log, end.take().as_deref(), &mut progress) {
            Ok(intact) => {
                let untrusted =
                    policy.and_then(|policy| policy.verify_checkpoint(&intact.note).err());
                found.untrusted = untrusted
                    .map(|error| (log, error))
                    .or(found.untrusted.take());
                found.checkpoints.insert(0, intact.checkpoint);
                found.files += intact.files;
                found.first_later_entry = intact.first_later.or(found.first_later_entry);
                end = intact.genesis.predecessor;
            }
            Err(CheckFailure::Files(paths)) => {
                for path in paths {
                    if directory.size(&path)?.is_some() {
                        found.damaged.push(path)
                    } else {
                        found.missing.push(path)
                    }
                }
            }
            Err(CheckFailure::Error(error)) => return Err(error),
        }
    }

    Ok(found)
}

/// Returns the damaged and missing files of a log.
pub(super) fn damaged_files(directory: &Directory, log: u32) -> Result<Vec<String>, BackupError> {
    match check_log(directory, log, None, &mut |_, _| ()) {
        Ok(_) => Ok(Vec::new()),
        Err(CheckFailure::Files(paths)) => Ok(paths),
        Err(CheckFailure::Error(error)) => Err(error),
    }
}

struct IntactLog {
    note: Vec<u8>,
    checkpoint: Checkpoint,
    genesis: v1::Genesis,
    files: u64,
    first_later: Option<u64>,
}

fn check_log(
    directory: &Directory,
    log: u32,
    end: Option<&v1::Predecessor>,
    progress: &mut impl FnMut(u64, u64),
) -> Result<IntactLog, CheckFailure> {
    let stored = StoredHead::read(directory, log)?;
    let head_path = logs::backup_head(log);
    let has_inventory = check_inventory(directory, log, &stored)?;
    let note = stored.note.ok_or_else(|| bad(checkpoint_path(log)))?;
    let head = stored.head.ok_or_else(|| bad(head_path.clone()))?;
    if head.pages_digest.is_empty() && !has_inventory {
        return Err(bad(Inventory::path(log)));
    }

    let genesis = genesis_of(&head.registrations).ok_or_else(|| bad(head_path.clone()))?;
    let newest = directory.newest_log()?;
    let authentic = |note: &[u8]| {
        let checkpoint = Checkpoint::parse_note(note)
            .ok()
            .filter(|checkpoint| logs::log_of(checkpoint.size.0) == log)?;
        match end {
            Some(end) => (end.size == checkpoint.size.0 && end.root == checkpoint.root.as_bytes())
                .then_some(checkpoint),
            // The successor may be damaged, and after a loss only its key has signed.
            None if log < newest => Some(checkpoint),
            None => signed_checkpoint(note, &genesis.log_public_key),
        }
    };

    let (archived, checkpoint) = match (authentic(&note), authentic(&head.checkpoint)) {
        // An interrupted run leaves the archive ahead of the head.
        (Some(archived), Some(checkpoint))
            if note == head.checkpoint || archived.size > checkpoint.size =>
        {
            (archived, checkpoint)
        }
        (None, Some(_)) => return Err(bad(checkpoint_path(log))),
        (Some(_), None) => return Err(bad(head_path)),
        (Some(_), Some(_)) | (None, None) => {
            return Err(CheckFailure::Files(vec![checkpoint_path(log), head_path]));
        }
    };

    let total = archived.size.within_log().0;
    let mut done = 0;
    let counting = |entries| {
        done += entries;
        progress(done, total);
    };
    let files = match directory.archive().for_log(log).check_against(
        &archived,
        Some(checkpoint.head()),
        counting,
    )? {
        // A restore does not read what an interrupted run left.
        (ArchiveFinding::Whole { .. } | ArchiveFinding::Superfluous(_), files) => files,
        (ArchiveFinding::Altered(file) | ArchiveFinding::Missing(file), _) => {
            return Err(bad(archive_path(log, &file)));
        }
        (ArchiveFinding::OtherRoot(_), _) => return Err(bad(checkpoint_path(log))),
    };

    let mut walk = PageWalk::new(directory, archived.size.0);
    while walk.checking.next < checkpoint.size.0 {
        if walk.next()?.is_none() {
            return Err(bad(logs::backup_page(walk.checking.next)));
        }
        progress(logs::within(walk.checking.next), total);
    }

    if !head::matches_pages(&head, &walk) {
        return Err(bad(head_path));
    }
    if log == 0 && directory.read(GENESIS)? != exact_genesis(&head.registrations) {
        return Err(bad(GENESIS.to_owned()));
    }

    let files = files + walk.pages + 1 + u64::from(log == 0);
    Ok(IntactLog {
        note: head.checkpoint,
        checkpoint,
        genesis,
        files,
        first_later: walk.checking.first_later,
    })
}

/// Compares every file with the inventory, unless a later run has outdated that. Returns whether
/// the log has one.
fn check_inventory(
    directory: &Directory,
    log: u32,
    stored: &StoredHead,
) -> Result<bool, CheckFailure> {
    let inventory = match Inventory::load(directory, log)? {
        InventoryState::Intact(inventory) => inventory,
        InventoryState::Damaged => return Err(bad(Inventory::path(log))),
        InventoryState::Missing => return Ok(false),
    };

    let log_key = genesis_of(&inventory.head.registrations).map(|genesis| genesis.log_public_key);
    let size = inventory.size();
    let later = stored
        .notes()
        .filter_map(|note| signed_checkpoint(note, log_key.as_ref()?))
        .any(|checkpoint| Some(checkpoint.size.0) > size);
    if later || stored.has_digest() {
        return Ok(true);
    }

    let damaged = inventory.damaged(directory)?;
    if damaged.is_empty() {
        Ok(true)
    } else {
        Err(CheckFailure::Files(damaged))
    }
}
