//! Verifies a whole backup without a cluster, and without changing it.

use proofline_backup::{BackedUpLog, GENESIS, Manifest, Manifests, Objects, Segment};
use proofline_proto::{logs, v1};
use proofline_verifier::{Checkpoint, Policy, TreeHash as _};

use super::LogChecker;
use crate::{
    BackupCheck, BackupError,
    backup::{head::signed_checkpoint, signatures::exact_genesis},
};

/// See [`crate::Backup::check`].
pub(in crate::backup) fn check(
    objects: &dyn Objects,
    policy: Option<&Policy>,
    mut progress: impl FnMut(u64, u64),
) -> Result<BackupCheck, BackupError> {
    let manifests = Manifests::read(objects).map_err(BackupError::storage)?;
    let Manifest { run, logs, .. } = &manifests.intact;
    let mut faults = manifests.damaged.clone();
    let continuation = manifests.intact.continuation(objects);
    let mut found = BackupCheck {
        continuation: continuation.map_err(BackupError::storage)?,
        backup_id: manifests.intact.backup_id,
        ..BackupCheck::default()
    };

    // Without a run, or without a log that the policy knows, a later manifest is missing.
    let genesis = logs.first().and_then(BackedUpLog::genesis);
    let known = policy.zip(genesis.as_ref());
    let known = known.and_then(|(policy, genesis)| policy.newest_log(&genesis.origin));
    if logs.len() <= known.unwrap_or(0) as usize && faults.is_empty() {
        found.lacks_known_log = !logs.is_empty();
        faults.push(Manifest::name(manifests.last_run + 1));
    }
    if let Some(genesis) = logs
        .first()
        .and_then(|it| exact_genesis(&it.head.registrations))
    {
        let stored = objects.get(GENESIS).map_err(BackupError::storage)?;
        let is_wrong = stored.is_none_or(|stored| stored != genesis);
        faults.extend(is_wrong.then(|| GENESIS.to_owned()));
    }

    for (log, stored) in (0..).zip(logs) {
        let successor = logs.get(log as usize + 1).and_then(BackedUpLog::genesis);
        let end = successor.and_then(|genesis| genesis.predecessor);
        let Some(checkpoint) = authentic(log, stored, end.as_deref()) else {
            faults.push(Manifest::name(*run));
            continue;
        };

        let mut checker = LogChecker::for_log(log);
        let (wrong, last_entry) = wrong_objects(
            objects,
            stored,
            &checkpoint,
            *run,
            &mut checker,
            &mut progress,
        )?;
        if wrong.is_empty() {
            let note = &stored.head.checkpoint;
            let untrusted = policy.and_then(|policy| policy.verify_checkpoint(note).err());
            found.untrusted = found.untrusted.or(untrusted.map(|error| (log, error)));
            found.files += stored.parts().count() as u64;
            found.checkpoints.push(checkpoint);
            found.first_later_entry = found.first_later_entry.or(checker.signatures.first_later);
            found.last_committed_unix_ns = last_entry.map(|entry| entry.committed_unix_ns);
        }
        faults.extend(wrong);
    }

    faults.dedup();
    for name in faults {
        match objects.get(&name).map_err(BackupError::storage)? {
            Some(_) => found.damaged.push(name),
            None => found.missing.push(name),
        }
    }
    Ok(found)
}

/// Returns a log's checkpoint, if its successor names it or else its own key has signed it.
fn authentic(log: u32, stored: &BackedUpLog, end: Option<&v1::Predecessor>) -> Option<Checkpoint> {
    let note = &stored.head.checkpoint;
    let checkpoint = match end {
        Some(end) => Checkpoint::parse_note(note)
            .ok()
            .filter(|last| end.size == last.size.0 && end.root == last.root.as_bytes()),
        None => signed_checkpoint(note, &stored.genesis()?.log_public_key),
    };
    checkpoint.filter(|checkpoint| logs::log_of(checkpoint.size.0) == log)
}

/// Returns the objects of a log that are damaged or missing, and its last entry.
fn wrong_objects(
    objects: &dyn Objects,
    stored: &BackedUpLog,
    checkpoint: &Checkpoint,
    run: u64,
    checker: &mut LogChecker,
    progress: &mut impl FnMut(u64, u64),
) -> Result<(Vec<String>, Option<v1::EntryCore>), BackupError> {
    let mut wrong = Vec::new();
    let mut last_entry = None;

    // After a gap, only the digests of the later segments can be compared.
    for part in &stored.segments {
        let segment = part.try_read::<Segment>(objects);
        let is_right = segment.map_err(BackupError::storage)?.is_some_and(|it| {
            last_entry = it
                .entries
                .last()
                .and_then(|entry| v1::EntryCore::from_entry(entry.clone()).ok());
            !wrong.is_empty() || checker.take(&it).ok() == Some(part.first..part.next)
        });
        wrong.extend((!is_right).then(|| part.name.clone()));
        progress(logs::within(part.next), checkpoint.size.within_log().0);
    }

    let is_described = checker.check_root(checkpoint.head()).is_ok()
        && checker.peaks() == stored.peaks
        && checker.registrations() == stored.head.registrations;
    if wrong.is_empty() && !is_described {
        wrong.push(Manifest::name(run));
    }

    for part in &stored.state {
        let intact = part.intact(objects).map_err(BackupError::storage)?;
        wrong.extend(intact.is_none().then(|| part.name.clone()));
    }
    Ok((wrong, last_entry))
}
