//! Converts a backup in tiles into segments, at the start of its next run.
//!
//! The entries come from the backup's own files, which may be the only copy of an ended log, or of
//! entries that the ledger lost. The first manifest is the switch: a crash before it leaves a whole
//! backup in tiles, and a crash after it leaves tiles that the next run removes.

use std::{fs, io, path::PathBuf};

use proofline_backup::{BackedUpLog, Segment};
use proofline_proto::{logs, v1};
use proofline_verifier::{Checkpoint, EndedLog, Policy, VerifiedCheckpoint};
use prost::Message as _;

use super::Run;
use crate::{
    BackupError, BackupUpdateError, TileArchiveError,
    backup::{
        directory::{Directory, GENESIS, archive_path},
        head::{self, StoredHead},
        offline::damaged_files,
        pages::PageWalk,
        segmented::{
            LogChecker,
            fetch::{SegmentFetcher, has_room},
        },
    },
};

impl Run<'_> {
    /// Returns each log up to the checkpoint that the tiles have of it.
    pub(super) async fn convert(
        &mut self,
        tiles: &Directory,
        policy: &Policy,
        to: &VerifiedCheckpoint,
        progress: &mut impl FnMut(u64, u64),
    ) -> Result<Vec<BackedUpLog>, BackupUpdateError> {
        let mut converted = Vec::new();
        for log in 0..=tiles.newest_log()? {
            let stored = StoredHead::read(tiles, log)?;
            let mut files = damaged_files(tiles, log)?;
            files.retain(|file| file != GENESIS);

            let copied = match self.copy(tiles, &stored, progress) {
                Err(
                    BackupError::Wrong { .. }
                    | BackupError::Archive(
                        TileArchiveError::Missing { .. }
                        | TileArchiveError::Differs { .. }
                        | TileArchiveError::OtherRoot { .. },
                    ),
                ) => None,
                copied => copied?,
            };
            let ended = policy
                .ended_logs(to.origin.as_str())
                .find(|it| it.number() == log);
            let end = ended.map_or(to.size, |it| it.last().size);

            // What the ledger lost cannot be fetched. Those tiles are set aside as they are.
            let is_set_aside = ended.is_some_and(|it| it.end().is_loss())
                && stored.note.as_deref().and_then(logs::note_size) > Some(end.0);
            let note = stored
                .notes()
                .find(|note| logs::note_size(note).is_some_and(|size| size <= end.0));
            converted.push(match (copied, note) {
                (Some(copied), _) => copied,
                (None, None) if is_set_aside || stored.notes().next().is_none() => {
                    BackedUpLog::default()
                }
                // Nothing shows that the ledger has these entries, so the tiles must stay.
                (None, None) => {
                    let source = Box::new(
                        TileArchiveError::Differs {
                            file: head::checkpoint_path(log),
                        }
                        .into(),
                    );
                    return Err(BackupUpdateError::Unrepaired { log, files, source });
                }
                (None, Some(note)) => self.fetch_again(log, note).await.map_err(|error| {
                    BackupUpdateError::Unrepaired {
                        log,
                        files: files.clone(),
                        source: Box::new(error.into()),
                    }
                })?,
            });
            self.report.repaired.extend(files);
        }
        Ok(converted)
    }

    /// Writes the segments of a log from its tiles and pages. `None` if its head or a page is damaged.
    fn copy(
        &mut self,
        tiles: &Directory,
        stored: &StoredHead,
        progress: &mut impl FnMut(u64, u64),
    ) -> Result<Option<BackedUpLog>, BackupError> {
        let Some(head) = &stored.head else {
            return Ok(None);
        };
        let Ok(checkpoint) = Checkpoint::parse_note(&head.checkpoint) else {
            return Ok(None);
        };
        let size = checkpoint.size.0;

        // An interrupted run leaves the archive ahead of the head.
        let archived = stored.notes().filter_map(|it| logs::note_size(it)).max();
        let mut pages = PageWalk::new(tiles, archived.unwrap_or(size));
        let mut checker = LogChecker::for_log(logs::log_of(size));
        let mut segments = Vec::new();
        while pages.checking.next < size {
            let (mut segment, mut bytes) = (Segment::default(), 0);
            while pages.checking.next < size && has_room(&segment, bytes) {
                let Some(page) = pages.next()? else {
                    return Ok(None);
                };
                bytes += page.encoded_len();
                segment.entries.extend(page.entries);
                segment.statements.extend(page.statements);
                segment.facts.extend(page.facts);
            }

            let range = checker.take(&segment)?;
            segments.push(self.write_segment(range.start, &segment)?);
            progress(logs::within(range.end), logs::within(size));
        }
        checker.check_root(checkpoint.head())?;

        Ok(head::matches_pages(head, &pages).then(|| BackedUpLog {
            head: v1::BackupHead {
                pages_digest: Vec::new(),
                ..head.clone()
            },
            peaks: checker.peaks(),
            segments,
            ..BackedUpLog::default()
        }))
    }

    /// Writes the segments of a log from a node's entries, which must lead to the backup's checkpoint.
    async fn fetch_again(&mut self, log: u32, note: &[u8]) -> Result<BackedUpLog, BackupError> {
        let differs = |_| TileArchiveError::Differs {
            file: head::checkpoint_path(log),
        };
        let checkpoint = Checkpoint::parse_note(note).map_err(differs)?;

        let mut checker = LogChecker::for_log(log);
        let mut fetcher = SegmentFetcher::new(self.client, checker.next()..checkpoint.size.0);
        let mut segments = Vec::new();
        while let Some(segment) = fetcher.next().await? {
            let range = checker.take(&segment)?;
            self.count_fetched(&segment);
            segments.push(self.write_segment(range.start, &segment)?);
        }
        checker.check_root(checkpoint.head())?;

        self.lost_heads.insert(log);
        Ok(BackedUpLog {
            head: v1::BackupHead {
                checkpoint: note.to_vec(),
                registrations: checker.registrations(),
                ..Default::default()
            },
            peaks: checker.peaks(),
            segments,
            ..BackedUpLog::default()
        })
    }
}

/// Removes the tiles that a manifest has replaced. Those that may have further entries stay as an
/// archive in `archive/lost/N`; returns the folders that were moved there.
pub(super) fn remove_tiles<'a>(
    tiles: &Directory,
    ended: impl Iterator<Item = &'a EndedLog>,
) -> Result<Vec<PathBuf>, BackupError> {
    let mut set_aside = Vec::new();
    if tiles.size("signatures")?.is_none() {
        return Ok(set_aside);
    }
    for log in ended {
        set_aside.extend(tiles.archive().set_aside_lost(log)?);
    }

    // The conversion has compared the entries only up to the head. Its folder goes last, and may be
    // half removed: no tiles are left by then.
    for log in 0..=tiles.newest_log()? {
        let stored = StoredHead::read(tiles, log)?;
        let head = stored.head.map(|head| head.checkpoint);
        let is_compared = head.is_some() && (stored.note.is_none() || stored.note == head);
        if !is_compared && tiles.size(&archive_path(log, "tile"))?.is_some() {
            set_aside.push(tiles.archive().set_aside(log)?);
        }
    }

    // The last one marks that this is unfinished.
    for name in [
        "archive/checkpoint",
        "archive/tile",
        "archive/log",
        "signatures",
    ] {
        let path = tiles.root.join(name);
        let removed = if path.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        if let Err(source) = removed
            && source.kind() != io::ErrorKind::NotFound
        {
            return Err(BackupError::File { path, source });
        }
    }
    Ok(set_aside)
}
