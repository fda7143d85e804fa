//! One backup run: scrubs the files of all logs, then repairs and extends each log in turn.
//!
//! A log is written in the order bundles and tiles, checkpoint, pages, genesis, head, inventory. A
//! crash leaves the old head, under which everything is still there, and an outdated inventory,
//! after which the next run verifies that whole log.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
};

use proofline_proto::{logs, v1};
use proofline_verifier::{Checkpoint, EndedLog, Policy, TrustError, VerifiedCheckpoint};
use prost::Message as _;
use thiserror::Error;

use super::{
    Backup, BackupError,
    directory::{ARCHIVE, Directory, GENESIS},
    entries::EntryUpdate,
    head::{self, StoredHead, authentic_checkpoint, checkpoint_path},
    inventory::{FileRecord, Inventory, InventoryState, scrub},
    pages::PageWalk,
    signatures::SignatureChecker,
};
use crate::{Client, TileArchive, TileArchiveError};

/// Maximum number of files listed in an error.
const NAMED_MAX: usize = 10;

/// Statistics of a backup run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// Entries of all logs.
    pub entries: u64,
    /// Entries that were fetched.
    pub fetched_entries: u64,
    /// Bytes of signatures and facts that were fetched.
    pub fetched_signature_bytes: u64,
    /// Files of all logs. Each exists and has the right size.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// Size of the files that this run wrote.
    pub written_bytes: u64,
    /// Size of the other files that this run read and found intact.
    pub reread_bytes: u64,
    /// Files that were damaged or missing, relative to the backup.
    pub repaired: Vec<String>,
    /// Folders or segments with entries that the ledger has lost.
    pub set_aside: Vec<PathBuf>,
    /// Why the backup lacks the rows from which its newest log begins, if a node did not give them.
    pub without_state: Option<String>,
    /// The first new entry that a later release wrote. Its exact bytes are in the backup, but only
    /// the fields that this release knows were checked.
    pub first_later_entry: Option<u64>,
    /// The id in its manifest; 0 for a backup in tiles.
    #[doc(hidden)]
    pub backup_id: u64,
}

/// An error that kept a run from producing a verified backup.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupUpdateError {
    /// Nothing is known to be damaged, but the backup was not extended.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A node returned a checkpoint of an ended log that the policy does not trust.
    #[error("the node's checkpoint of log {log} is not trusted")]
    Untrusted {
        /// The log.
        log: u32,
        /// The verification error.
        source: TrustError,
    },
    /// The policy lacks the end of a log.
    #[error(
        "the policy does not name the end of log {0}: derive one with `proofline cluster \
         trust-policy`"
    )]
    UnknownEnd(u32),
    /// A node returned a checkpoint of an ended log that is older than its last.
    #[error("the node does not show log {0} up to its end")]
    ShortLog(u32),
    /// The backup is ahead of the ledger.
    #[error(
        "the backup has log {archived} already, but the ledger's checkpoint is of log {newest}: \
         use another directory"
    )]
    LaterLog {
        /// The newest log of the backup.
        archived: u32,
        /// The newest log of the ledger.
        newest: u32,
    },
    /// Files are damaged, and could not be repaired.
    #[error(
        "the backup is damaged, and could not be repaired: {}. Run it again when a node serves \
         log {log}",
        named(files)
    )]
    Unrepaired {
        /// The log that they belong to.
        log: u32,
        /// Relative to the backup.
        files: Vec<String>,
        /// Why the repair failed.
        source: Box<Self>,
    },
    /// The backup was extended, but the storage did not give some of its old files.
    #[error(
        "the new entries are saved, but a restore also needs these objects, which could not be \
         read: {}",
        named(files)
    )]
    #[non_exhaustive]
    Unreadable {
        /// Relative to the backup.
        files: Vec<String>,
        /// What the run did.
        report: Box<BackupReport>,
        /// Why the first of them could not be read.
        source: std::io::Error,
    },
}

impl From<TileArchiveError> for BackupUpdateError {
    fn from(error: TileArchiveError) -> Self {
        Self::Backup(error.into())
    }
}

fn named(files: &[String]) -> String {
    let more = (files.len() > NAMED_MAX).then(|| format!("and {} more", files.len() - NAMED_MAX));
    files
        .iter()
        .take(NAMED_MAX)
        .cloned()
        .chain(more)
        .collect::<Vec<_>>()
        .join(", ")
}

impl Backup {
    /// [`Self::update`] for a backup in tiles.
    pub(super) async fn update_tiles(
        &self,
        client: &Client,
        policy: &Policy,
        (to, note): (&VerifiedCheckpoint, &[u8]),
        peer_roots: &[Vec<u8>],
        mut progress: impl FnMut(u64, u64),
    ) -> Result<BackupReport, BackupUpdateError> {
        let directory = &self.directory;
        let newest = to.log();
        let _lock = TileArchive::at(&directory.root).lock()?;
        let archived = directory.newest_log()?;
        if archived > newest {
            return Err(BackupUpdateError::LaterLog { archived, newest });
        }

        let end = |log| {
            policy
                .ended_logs(to.origin.as_str())
                .find(|ended| ended.number() == log)
                .ok_or(BackupUpdateError::UnknownEnd(log))
        };
        let ended = (0..newest).map(end).collect::<Result<Vec<_>, _>>()?;

        let mut all = (0..=newest)
            .map(|log| LogUpdate::load(directory, client, log))
            .collect::<Result<Vec<_>, _>>()?;
        let run = scrub(
            directory,
            all.iter_mut().filter_map(|log| log.inventory.as_mut()),
            self.reread_bytes,
        )?;
        // Damage is recorded until it is repaired, whichever files the next run rereads.
        all.iter().try_for_each(LogUpdate::remember_damage)?;

        let mut report = BackupReport::default();
        let mut unrepaired = None;
        for (mut log, ended) in all
            .into_iter()
            .zip(ended.into_iter().map(Some).chain([None]))
        {
            let had_end = ended.is_some_and(|ended| log.notes().any(|note| is_last(note, ended)));
            let result = async {
                let (to, note) = match ended {
                    Some(ended) => log.last_checkpoint(ended, policy, &mut report).await?,
                    None => (to.clone(), note.to_vec()),
                };
                let mut progress = |done| progress(done, to.size.within_log().0);
                Ok(log
                    .update((&to, &note), peer_roots, run, &mut report, &mut progress)
                    .await?)
            };
            match result.await {
                Ok(()) => report.repaired.extend(log.damaged),
                Err(error) if log.damaged.is_empty() => return Err(unrepaired.unwrap_or(error)),
                Err(error) => {
                    let files = log.damaged.into_iter().collect();
                    unrepaired.get_or_insert(BackupUpdateError::Unrepaired {
                        log: log.log,
                        files,
                        source: Box::new(error),
                    });
                    // A later log must not be written without the end of an earlier one.
                    if !had_end {
                        break;
                    }
                }
            }
        }
        unrepaired.map_or(Ok(report), Err)
    }

    /// In a backup in tiles, adds what belongs to the archived entries of one log, up to the
    /// archive's checkpoint `to`. Pages that are missing or damaged are fetched again. Returns the
    /// bytes fetched.
    ///
    /// It verifies all pages of the log each time, and repairs no entries: prefer [`Self::update`].
    ///
    /// # Errors
    /// [`BackupError`].
    pub async fn extend(
        &self,
        client: &Client,
        to: &VerifiedCheckpoint,
        peer_roots: &[Vec<u8>],
        mut progress: impl FnMut(u64),
    ) -> Result<u64, BackupError> {
        let directory = &self.directory;
        let log = to.log();
        let size = to.size.0;
        let archive = self.archive().of_log(log);
        let client = client.of_log(log);

        let _lock = archive.lock()?;
        let note = archive.checkpoint()?;
        if logs::note_size(&note) != Some(size) {
            let source = io::Error::other("another backup has run here meanwhile");
            return Err(BackupError::File {
                path: directory.root.clone(),
                source,
            });
        }

        let mut walk = PageWalk::new(directory, SignatureChecker::of_log(log), size, 0);
        let mut reported = 0;
        walk.update(&client, 0, &mut BTreeSet::new(), &mut |done| {
            progress(done - std::mem::replace(&mut reported, done))
        })
        .await?;

        if let Some(genesis) = walk.checking.exact_genesis().filter(|_| log == 0) {
            directory.write(GENESIS, &genesis)?;
        }

        if !StoredHead::read(directory, log)?
            .head
            .is_some_and(|head| head.checkpoint == note && head::matches_pages(&head, &walk))
        {
            let head = head::fetch(
                &client,
                (to, &note),
                walk.checking.registrations.clone(),
                peer_roots,
            )
            .await?;
            // The digest marks a head that has no inventory.
            let head = v1::BackupHead {
                pages_digest: walk.digest.finalize().as_bytes().to_vec(),
                ..head
            };
            directory.write(&logs::backup_head(log), &head.encode_to_vec())?;
        }

        Ok(walk.fetched_bytes())
    }
}

pub(super) fn is_last(note: &[u8], ended: &EndedLog) -> bool {
    Checkpoint::parse_note(note).is_ok_and(|checkpoint| &checkpoint == ended.last())
}

/// Fetches the last checkpoint of an ended log, through a client of that log.
pub(super) async fn fetch_last_checkpoint(
    client: &Client,
    ended: &EndedLog,
    policy: &Policy,
) -> Result<(VerifiedCheckpoint, Vec<u8>), BackupUpdateError> {
    let log = ended.number();
    let note = client.checkpoint().await.map_err(BackupError::from)?;
    let last = policy.verify_checkpoint(&note);
    let last = last.map_err(|source| BackupUpdateError::Untrusted { log, source })?;

    if is_last(&note, ended) {
        Ok((last, note))
    } else {
        Err(BackupUpdateError::ShortLog(log))
    }
}

/// One log during a run.
struct LogUpdate<'a> {
    directory: &'a Directory,
    client: Client,
    log: u32,
    stored: StoredHead,
    inventory: Option<Inventory>,
    damaged: BTreeSet<String>,
    /// Files that this run has verified, and which of them it wrote.
    verified: BTreeMap<String, FileRecord>,
    written: BTreeSet<String>,
    first_later: Option<u64>,
}

impl<'a> LogUpdate<'a> {
    fn load(directory: &'a Directory, client: &Client, log: u32) -> Result<Self, BackupError> {
        let stored = StoredHead::read(directory, log)?;
        let (inventory, is_damaged) = match Inventory::load(directory, log)? {
            InventoryState::Intact(inventory) => {
                ((!stored.has_digest()).then_some(inventory), false)
            }
            InventoryState::Damaged => (None, true),
            InventoryState::Missing => (None, stored.head.is_some() && !stored.has_digest()),
        };
        let damaged = is_damaged
            .then(|| Inventory::path(log))
            .into_iter()
            .collect();
        let client = client.of_log(log);
        Ok(Self {
            directory,
            client,
            log,
            stored,
            inventory,
            damaged,
            verified: BTreeMap::new(),
            written: BTreeSet::new(),
            first_later: None,
        })
    }

    fn remember_damage(&self) -> Result<(), BackupError> {
        let damaged = self
            .inventory
            .iter()
            .filter(|inventory| inventory.damaged().next().is_some());
        damaged
            .into_iter()
            .try_for_each(|inventory| inventory.save(self.directory, self.log))
    }

    fn notes(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.inventory
            .iter()
            .map(|inventory| &inventory.head.checkpoint)
            .chain(self.stored.notes())
    }

    /// Returns the last checkpoint of an ended log. Once the backup has it, no server is needed for
    /// that log.
    async fn last_checkpoint(
        &mut self,
        ended: &EndedLog,
        policy: &Policy,
        report: &mut BackupReport,
    ) -> Result<(VerifiedCheckpoint, Vec<u8>), BackupUpdateError> {
        let trusted = |note: &Vec<u8>| {
            let verified = policy.verify_checkpoint(note).ok()?;
            is_last(note, ended).then(|| (verified, note.clone()))
        };
        if let Some(last) = self
            .inventory
            .as_ref()
            .and_then(|inventory| trusted(&inventory.head.checkpoint))
        {
            return Ok(last);
        }

        let mut copies: Vec<_> = self.stored.notes().filter_map(trusted).collect();
        copies.dedup_by(|(_, one), (_, other)| one == other);
        match copies.pop() {
            Some(last) if copies.is_empty() => return Ok(last),
            // A signature line of one copy is damaged, and only a node can tell which.
            Some(_) => self
                .damaged
                .extend([checkpoint_path(self.log), logs::backup_head(self.log)]),
            None => {}
        }

        let (last, note) = fetch_last_checkpoint(&self.client, ended, policy).await?;
        report
            .set_aside
            .extend(self.directory.archive().set_aside_lost(ended)?);
        Ok((last, note))
    }

    async fn update(
        &mut self,
        (to, note): (&VerifiedCheckpoint, &[u8]),
        peer_roots: &[Vec<u8>],
        run: u64,
        report: &mut BackupReport,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), BackupError> {
        let directory = self.directory;
        let archive = self.directory.archive().of_log(self.log);
        let _lock = archive.lock()?;
        let earlier = self.earlier_checkpoints(to)?;
        let reached = earlier.iter().max_by_key(|checkpoint| checkpoint.size);
        let is_current = |inventory: &Inventory| {
            reached.is_some()
                && authentic_checkpoint(&inventory.head.checkpoint, to).as_ref() == reached
        };
        let inventory = self.inventory.take().filter(is_current);

        self.damaged
            .extend(inventory.iter().flat_map(Inventory::damaged).cloned());
        let is_complete = reached.is_some_and(|checkpoint| checkpoint.size == to.size);
        let note = inventory
            .as_ref()
            .filter(|_| is_complete)
            .map_or(note, |inventory| &inventory.head.checkpoint)
            .to_vec();

        let client = self.client.clone();
        let heads: Vec<_> = earlier.iter().map(Checkpoint::head).collect();
        let update = EntryUpdate {
            directory,
            client: &client,
            to,
            earlier: &heads,
            inventory: inventory.as_ref(),
            run,
        };

        let is_intact = inventory.is_some()
            && !self
                .damaged
                .iter()
                .any(|path| path.starts_with(ARCHIVE) && path.contains("/tile/"));
        let start = reached
            .filter(|_| is_intact)
            .map(|checkpoint| update.resume(checkpoint.head()))
            .transpose()?
            .flatten();
        let entries = update
            .run(&start.unwrap_or_default(), &mut self.damaged, progress)
            .await?;

        self.verified.extend(entries.files);
        self.written.extend(entries.written);
        self.store(
            checkpoint_path(self.log),
            &note,
            run,
            FileExpectation::when(is_complete),
        )?;
        archive.remove_stale(&entries.partial)?;

        let (head, fetched_bytes) = self
            .update_pages((to, &note), inventory.as_ref(), peer_roots, run, progress)
            .await?;

        let is_final = |path: &str| !path.contains(".p/");
        let kept = inventory.into_iter().flat_map(|inventory| inventory.files);
        let kept = kept.filter(|(path, _)| is_final(path) && !self.damaged.contains(path));
        let inventory = Inventory {
            head,
            files: kept.chain(std::mem::take(&mut self.verified)).collect(),
        };
        inventory.save(directory, self.log)?;

        report.entries += to.size.within_log().0;
        report.fetched_entries += entries.fetched;
        report.first_later_entry = report.first_later_entry.or(self.first_later);
        report.fetched_signature_bytes += fetched_bytes;
        for (path, record) in &inventory.files {
            report.files += 1;
            report.bytes += record.size;
            if self.written.contains(path) {
                report.written_bytes += record.size;
            } else if record.checked_in_run == run {
                report.reread_bytes += record.size;
            }
        }
        Ok(())
    }

    /// Returns the checkpoints that the backup holds of this log, and that the log must continue.
    fn earlier_checkpoints(
        &mut self,
        to: &VerifiedCheckpoint,
    ) -> Result<Vec<Checkpoint>, BackupError> {
        let mut earlier: Vec<_> = self
            .notes()
            .filter_map(|note| authentic_checkpoint(note, to))
            .collect();
        if let Some(other) = self
            .notes()
            .find_map(|note| Checkpoint::parse_note(note).ok())
            .filter(|_| earlier.is_empty())
        {
            return Err(TileArchiveError::OtherLog {
                archived: other.origin,
                origin: to.origin.clone(),
            }
            .into());
        }
        if self
            .stored
            .note
            .as_ref()
            .map_or(!earlier.is_empty(), |note| {
                authentic_checkpoint(note, to).is_none()
            })
        {
            self.damaged.insert(checkpoint_path(self.log));
        }

        if to.end.is_some_and(|end| end.is_loss()) {
            earlier.retain(|checkpoint| checkpoint.size <= to.size);
        }
        match earlier.iter().find(|checkpoint| checkpoint.size > to.size) {
            Some(newer) => Err(TileArchiveError::Newer {
                archived: newer.size.within_log(),
                size: to.size.within_log(),
            }
            .into()),
            None => Ok(earlier),
        }
    }

    /// Writes the pages, the genesis and the head. Returns the head, and the bytes of pages that
    /// were fetched.
    async fn update_pages(
        &mut self,
        (to, note): (&VerifiedCheckpoint, &[u8]),
        inventory: Option<&Inventory>,
        peer_roots: &[Vec<u8>],
        run: u64,
        progress: &mut impl FnMut(u64),
    ) -> Result<(v1::BackupHead, u64), BackupError> {
        let log = self.log;
        let size = to.size.0;
        let old_head = inventory
            .map(|inventory| &inventory.head)
            .or(self.stored.head.as_ref())
            .cloned();
        let old_size = old_head
            .as_ref()
            .and_then(|head| authentic_checkpoint(&head.checkpoint, to))
            .map(|checkpoint| checkpoint.size.0);
        let stored_to = old_size.filter(|old_size| *old_size <= size).unwrap_or(0);

        let is_page =
            |path: &String| path.starts_with("signatures/") && *path != logs::backup_head(log);
        let intact = inventory.filter(|_| !self.damaged.iter().any(is_page));
        let resumed = intact.and_then(|inventory| {
            SignatureChecker::resumed(inventory.size()?, inventory.head.registrations.clone())
        });

        let mut walk = PageWalk::new(
            self.directory,
            resumed.unwrap_or_else(|| SignatureChecker::of_log(log)),
            size,
            run,
        );
        walk.update(&self.client, stored_to, &mut self.damaged, progress)
            .await?;

        self.first_later = walk.checking.first_later;
        if let Some(genesis) = walk.checking.exact_genesis().filter(|_| log == 0) {
            self.store(
                GENESIS.to_owned(),
                &genesis,
                run,
                FileExpectation::when(old_head.is_some()),
            )?;
        }

        let head = match old_head {
            Some(head)
                if head.checkpoint == note
                    && (inventory.is_some() || head::matches_pages(&head, &walk)) =>
            {
                head
            }
            _ => {
                head::fetch(
                    &self.client,
                    (to, note),
                    walk.checking.registrations.clone(),
                    peer_roots,
                )
                .await?
            }
        };

        // Without a digest, the head says that an inventory belongs to it.
        let head = v1::BackupHead {
            pages_digest: Vec::new(),
            ..head
        };
        let was_right = self.stored.head.take().is_some_and(|old| {
            v1::BackupHead {
                pages_digest: Vec::new(),
                ..old
            } == head
        });
        let had_size = old_size.map_or(self.stored.note.is_some(), |old_size| old_size == size);
        self.store(
            logs::backup_head(log),
            &head.encode_to_vec(),
            run,
            FileExpectation::when(had_size && !was_right),
        )?;

        let fetched_bytes = walk.fetched_bytes();
        self.verified.extend(walk.files);
        self.written.extend(walk.written);
        Ok((head, fetched_bytes))
    }

    /// Writes a small file, unless it already has this content.
    fn store(
        &mut self,
        path: String,
        content: &[u8],
        run: u64,
        expected: FileExpectation,
    ) -> Result<(), BackupError> {
        if self.directory.read(&path)?.as_deref() != Some(content) {
            self.directory.write(&path, content)?;
            self.written.insert(path.clone());
            self.damaged
                .extend((expected == FileExpectation::Stored).then(|| path.clone()));
        }
        self.verified.insert(path, FileRecord::of(content, run));
        Ok(())
    }
}

/// Whether an earlier run should have left the file with this content, in which case writing it
/// counts as a repair.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileExpectation {
    Stored,
    New,
}

impl FileExpectation {
    fn when(is_stored: bool) -> Self {
        if is_stored { Self::Stored } else { Self::New }
    }
}
