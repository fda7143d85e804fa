//! One backup run: scrubs the objects, repairs and extends each log, and then writes a manifest.
//!
//! The new entries continue the tree of the last manifest's checkpoint, and must end at the new
//! one. So neither a lying node nor a rewritten log gets into a manifest.

mod tiles;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use proofline_backup::{
    BackedUpLog, GENESIS, LostEntries, Manifest, Manifests, Objects, PartRef, Segment,
};
use proofline_proto::logs;
use proofline_verifier::{Checkpoint, Frontier, Policy, VerifiedCheckpoint, parse_path};
use prost::Message as _;

use self::tiles::remove_tiles;
use super::{
    LogChecker,
    fetch::{SegmentFetcher, StateFetcher},
};
use crate::{
    Backup, BackupError, BackupReport, BackupUpdateError, TileArchive, TileArchiveError,
    backup::{
        head::{self, authentic_checkpoint, fetch_last_checkpoint, is_last},
        signatures::{SignatureChecker, exact_genesis},
        unreadable::UnreadableObjects,
    },
};
use proofline_client::Client;

struct Run<'a> {
    objects: &'a dyn Objects,
    client: &'a Client,
    peer_roots: &'a [Vec<u8>],
    number: u64,
    report: BackupReport,
    unreadable: UnreadableObjects,
    /// The logs of a backup in tiles whose head was damaged.
    lost_heads: BTreeSet<u32>,
}

/// See [`Backup::update`].
pub(in crate::backup) async fn update(
    backup: &Backup,
    client: &Client,
    policy: &Policy,
    to: &VerifiedCheckpoint,
    note: &[u8],
    peer_roots: &[Vec<u8>],
    mut progress: impl FnMut(u64, u64),
) -> Result<BackupReport, BackupUpdateError> {
    let objects = &*backup.objects;
    let found = Manifests::read(objects).map_err(BackupError::storage)?;
    let mut manifest = Manifest {
        run: found.last_run + 1,
        ..found.intact
    };
    manifest.payloads_address = backup
        .payloads_address()
        .unwrap_or(manifest.payloads_address);
    if manifest.backup_id == 0 {
        manifest.backup_id =
            getrandom::u64().map_err(|error| BackupError::storage(error.into()))?;
    }

    let mut run = Run {
        objects,
        client,
        peer_roots,
        number: manifest.run,
        unreadable: UnreadableObjects::default(),
        lost_heads: BTreeSet::new(),
        report: BackupReport {
            repaired: found.damaged,
            backup_id: manifest.backup_id,
            ..BackupReport::default()
        },
    };

    // An earlier release may still run on its tiles.
    let mut _lock = None;
    if backup.segments().is_none() {
        _lock = TileArchive::at(&backup.directory.root).lock()?;
        manifest.logs = run
            .convert(&backup.directory, policy, to, &mut progress)
            .await?;
    }

    let newest = to.log();
    let archived = u32::try_from(manifest.logs.len().saturating_sub(1)).unwrap_or(u32::MAX);
    if archived > newest {
        return Err(BackupUpdateError::LaterLog { archived, newest });
    }
    run.scrub(&mut manifest, backup.reread_bytes)?;
    manifest
        .logs
        .resize_with(newest as usize + 1, BackedUpLog::default);

    let mut unrepaired = None;
    for (log, stored) in (0..).zip(&mut manifest.logs) {
        let mut ended = policy.ended_logs(to.origin.as_str());
        let (to, note) = match ended.find(|ended| ended.number() == log) {
            _ if log == newest => (to.clone(), note.to_vec()),
            None => return Err(BackupUpdateError::UnknownEnd(log)),
            Some(ended) => match policy.verify_checkpoint(&stored.head.checkpoint) {
                Ok(last) if is_last(&stored.head.checkpoint, ended) => {
                    (last, stored.head.checkpoint.clone())
                }
                _ => fetch_last_checkpoint(&client.for_log(log), ended, policy).await?,
            },
        };

        // A log that no node serves any more must not keep the later ones out of the backup.
        if let Err(error) = run.repair(log, stored, &to).await {
            unrepaired.get_or_insert(BackupUpdateError::Unrepaired {
                log,
                files: damaged(stored),
                source: Box::new(error.into()),
            });
        }
        let total = to.size.within_log().0;
        run.extend(stored, &to, &note, &mut |done| progress(done, total))
            .await?;
        run.report.entries += total;
    }

    if let Some(last) = manifest.logs.last_mut() {
        run.add_state(newest, last).await?;
    }
    run.finish(&manifest)?;
    if unrepaired.is_none() {
        let ended = policy.ended_logs(to.origin.as_str());
        run.report
            .set_aside
            .extend(remove_tiles(&backup.directory, ended)?);
    }

    match (unrepaired, run.unreadable.finish()) {
        (Some(error), _) => Err(error),
        (None, Some((files, source))) => Err(BackupUpdateError::Unreadable {
            files,
            report: Box::new(run.report),
            source,
        }),
        (None, None) => Ok(run.report),
    }
}

fn damaged(log: &BackedUpLog) -> Vec<String> {
    let damaged = log.parts().filter(|part| part.is_damaged);
    damaged.map(|part| part.name.clone()).collect()
}

impl Run<'_> {
    /// Compares the size of every object with its record, and rereads those that were checked
    /// longest ago, up to `reread_bytes`. Marks the damaged and missing ones. An unreadable one
    /// stays first in line for the next run.
    fn scrub(&mut self, manifest: &mut Manifest, reread_bytes: u64) -> Result<(), BackupError> {
        let mut sizes = BTreeMap::new();
        for folder in ["segments", "states"] {
            sizes.extend(self.objects.list(folder).map_err(BackupError::storage)?);
        }

        let mut parts: Vec<_> = manifest
            .logs
            .iter_mut()
            .flat_map(|log| log.segments.iter_mut().chain(&mut log.state))
            .collect();
        parts.sort_by_key(|part| part.checked_in_run);

        for part in parts {
            if sizes.get(&part.name) != Some(&part.size) {
                part.is_damaged = true;
            } else if part.is_damaged || self.report.reread_bytes < reread_bytes {
                // The operator may have copied a damaged object back.
                let read = || part.intact(self.objects);
                let Some(intact) = self.unreadable.attempt(&part.name, read) else {
                    continue;
                };

                part.is_damaged = intact.is_none();
                part.checked_in_run = self.number;
                self.report.reread_bytes += intact.map_or(0, |_| part.size);
            }
        }
        Ok(())
    }

    /// Fetches the damaged objects of a log again.
    async fn repair(
        &mut self,
        log: u32,
        stored: &mut BackedUpLog,
        to: &VerifiedCheckpoint,
    ) -> Result<(), BackupError> {
        let surviving = stored.segments.iter_mut().filter(|it| it.next <= to.size.0);
        for part in surviving.filter(|part| part.is_damaged) {
            let segment = SegmentFetcher::new(self.client, part.first..part.next);
            let segment = segment.all().await?;
            if !part.is_of(&segment) {
                return Err(BackupError::Wrong {
                    index: part.first,
                    problem: "its segment is not the one that was backed up".to_owned(),
                });
            }

            self.count_fetched(&segment);
            let repaired = self.write_segment(part.first, &segment)?;
            self.report
                .repaired
                .push(std::mem::replace(part, repaired).name);
        }

        if stored.state.iter().any(|part| part.is_damaged) {
            let state = self.fetch_state(log).await?;
            let before = std::mem::replace(&mut stored.state, state).into_iter();
            let names = before.filter(|part| part.is_damaged).map(|part| part.name);
            self.report.repaired.extend(names);
        }
        Ok(())
    }

    /// Extends a log to a checkpoint.
    async fn extend(
        &mut self,
        stored: &mut BackedUpLog,
        to: &VerifiedCheckpoint,
        note: &[u8],
        progress: &mut impl FnMut(u64),
    ) -> Result<(), BackupError> {
        let mut checker = self.resume(stored, to)?;
        let mut segments = SegmentFetcher::new(self.client, checker.next()..to.size.0);
        while let Some(segment) = segments.next().await? {
            let range = checker.take(&segment)?;
            // What contradicts the checkpoint could not be deleted from a locked bucket.
            if range.end == to.size.0 {
                checker.check_root(to.head())?;
            }

            self.count_fetched(&segment);
            stored
                .segments
                .push(self.write_segment(range.start, &segment)?);
            progress(logs::within(range.end));
        }
        checker.check_root(to.head())?;
        let first_later = &mut self.report.first_later_entry;
        *first_later = first_later.or(checker.signatures.first_later);

        // An ended log needs no server once the backup has its last checkpoint.
        if stored.head.checkpoint != note || self.lost_heads.contains(&to.log()) {
            let client = self.client.for_log(to.log());
            let registrations = checker.registrations();
            stored.head = head::fetch(&client, to, note, registrations, self.peer_roots).await?;
            stored.peaks = checker.peaks();
        }
        Ok(())
    }

    /// Returns the checker after the entries that the backup has of a log.
    fn resume(
        &mut self,
        stored: &mut BackedUpLog,
        to: &VerifiedCheckpoint,
    ) -> Result<LogChecker, BackupError> {
        let Ok(named) = Checkpoint::parse_note(&stored.head.checkpoint) else {
            return Ok(LogChecker::for_log(to.log()));
        };
        let Some(earlier) = authentic_checkpoint(&stored.head.checkpoint, to) else {
            let (archived, origin) = (named.origin, to.origin.clone());
            return Err(TileArchiveError::OtherLog { archived, origin }.into());
        };

        if earlier.size > to.size {
            if to.end.is_some_and(|end| end.is_loss()) {
                return self.set_aside_lost(stored, to);
            }
            let (archived, size) = (earlier.size.within_log(), to.size.within_log());
            return Err(TileArchiveError::Newer { archived, size }.into());
        }

        let peaks = parse_path(&stored.peaks).ok();
        let tree = peaks.and_then(|peaks| Frontier::from_peaks(earlier.head().size, peaks));
        let registrations = stored.head.registrations.clone();
        let signatures = SignatureChecker::resumed(earlier.size.0, registrations);
        let (tree, signatures) = tree.zip(signatures).ok_or(TileArchiveError::Differs {
            file: "the manifest".to_owned(),
        })?;

        let checker = LogChecker { signatures, tree };
        checker.check_root(earlier.head())?;
        Ok(checker)
    }

    /// Takes the segments with entries that the ledger lost out of a log. They may be the only copy,
    /// so the manifest still lists them.
    fn set_aside_lost(
        &mut self,
        stored: &mut BackedUpLog,
        to: &VerifiedCheckpoint,
    ) -> Result<LogChecker, BackupError> {
        let surviving = stored.segments.partition_point(|it| it.next <= to.size.0);
        let segments = stored.segments.split_off(surviving);
        let names = segments.iter().map(|part| PathBuf::from(&part.name));
        self.report.set_aside.extend(names);
        stored.lost = Some(LostEntries {
            checkpoint: stored.head.checkpoint.clone(),
            segments,
        });

        let mut checker = LogChecker::for_log(to.log());
        for part in &mut stored.segments {
            let segment = part.read_segment(self.objects);
            checker.take(&segment.map_err(BackupError::storage)?)?;
            if std::mem::replace(&mut part.checked_in_run, self.number) != self.number {
                self.report.reread_bytes += part.size;
            }
        }
        Ok(checker)
    }

    /// Adds the rows from which the newest log begins. The backup is complete without them.
    async fn add_state(&mut self, log: u32, stored: &mut BackedUpLog) -> Result<(), BackupError> {
        if log == 0 || !stored.state.is_empty() {
            return Ok(());
        }

        match self.fetch_state(log).await {
            Ok(state) => stored.state = state,
            Err(BackupError::Call(error)) => self.report.without_state = Some(error.to_string()),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn fetch_state(&mut self, log: u32) -> Result<Vec<PartRef>, BackupError> {
        let (mut state, mut parts) = (StateFetcher::new(self.client, log), Vec::new());
        while let Some(part) = state.next().await? {
            parts.push(self.write(&format!("states/{log}/{:06}", parts.len()), &part)?);
        }
        Ok(parts)
    }

    fn count_fetched(&mut self, segment: &Segment) {
        let signatures = segment.statements.iter().map(|it| it.encoded_len());
        let facts = segment.facts.iter().map(|it| it.encoded_len());
        self.report.fetched_entries += segment.entries.len() as u64;
        self.report.fetched_signature_bytes += signatures.chain(facts).sum::<usize>() as u64;
    }

    fn write_segment(&mut self, first: u64, segment: &Segment) -> Result<PartRef, BackupError> {
        let stem = PartRef::segment_stem(first);
        Ok(PartRef {
            first,
            next: first + segment.entries.len() as u64,
            ..self.write(&stem, segment)?
        })
    }

    fn write(&mut self, stem: &str, part: &impl prost::Message) -> Result<PartRef, BackupError> {
        let written = PartRef::write(self.objects, stem, part).map_err(BackupError::storage)?;
        self.report.written_bytes += written.size;
        Ok(PartRef {
            checked_in_run: self.number,
            ..written
        })
    }

    /// Writes the genesis file if it is missing or wrong, and the manifest.
    fn finish(&mut self, manifest: &Manifest) -> Result<(), BackupError> {
        let objects = self.objects;
        let first = manifest.logs.first();
        let genesis = first.and_then(|log| exact_genesis(&log.head.registrations));
        let genesis = genesis.ok_or_else(|| BackupError::Wrong {
            index: 0,
            problem: "it is not a genesis".to_owned(),
        })?;

        let stored = self.unreadable.attempt(GENESIS, || objects.get(GENESIS));
        if stored == Some(None) {
            let written = objects.create(GENESIS, genesis.clone().into());
            written.map_err(BackupError::storage)?;
            let is_repair = self.number > 1;
            self.report
                .repaired
                .extend(is_repair.then(|| GENESIS.to_owned()));
        }

        if !manifest.create(objects).map_err(BackupError::storage)? {
            let path = PathBuf::from(objects.to_string());
            return Err(TileArchiveError::InUse { path }.into());
        }

        // After the manifest, because a bucket's policy may forbid overwriting.
        if let Some(Some(stored)) = stored
            && stored != genesis
        {
            objects
                .replace(GENESIS, genesis.into())
                .map_err(BackupError::storage)?;
            self.report.repaired.push(GENESIS.to_owned());
        }

        for part in manifest.logs.iter().flat_map(BackedUpLog::parts) {
            self.report.files += 1;
            self.report.bytes += part.size;
        }
        Ok(())
    }
}
