//! Extends the archive of one log to a checkpoint, and repairs damaged files.
//!
//! Invariant: no file is replaced until the entries match the new checkpoint and every earlier one
//! in the backup. So neither a lying node nor a rewritten log can overwrite a good backup.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use proofline_proto::logs;
use proofline_verifier::{EntryIndex, LogHash, TreeHash as _, TreeHead, VerifiedCheckpoint};

use super::{
    BackupError,
    directory::{Directory, archive_path},
    inventory::{FileRecord, Inventory},
};
use crate::{
    Client, EntryReader, ReadMode, TileArchiveError,
    audit::{
        tile::{TileFile, TileTree, WIDTH, bundle, bundle_path, tile_path, unbundle},
        tile_archive::bundles,
    },
};

/// The archive of one log, and its target checkpoint.
pub(super) struct EntryUpdate<'a> {
    pub(super) directory: &'a Directory,
    pub(super) client: &'a Client,
    pub(super) to: &'a VerifiedCheckpoint,
    /// Checkpoints of this log that the backup holds.
    pub(super) earlier: &'a [TreeHead<LogHash>],
    pub(super) inventory: Option<&'a Inventory>,
    pub(super) run: u64,
}

/// What an update verified.
#[derive(Default)]
pub(super) struct VerifiedEntries {
    pub(super) files: BTreeMap<String, FileRecord>,
    pub(super) written: BTreeSet<String>,
    /// Partial tiles and bundles, relative to the log's archive.
    pub(super) partial: BTreeSet<String>,
    pub(super) fetched: u64,
}

/// Which bundles an attempt reuses from disk. It fetches the others.
#[derive(Clone, Copy)]
enum BundleReuse {
    Readable,
    MatchingTheirTile,
    None,
}

/// One pass over the entries.
#[derive(Default)]
struct Attempt {
    verified: VerifiedEntries,
    /// Files whose replacement is staged next to them.
    staged: BTreeSet<String>,
    /// Files of an earlier run that are missing or wrong, provided that this attempt ends at the
    /// right root.
    damaged: BTreeSet<String>,
    reused_any: bool,
    reader: Option<BundleReader>,
}

struct BundleReader {
    entries: EntryReader,
    waiting: VecDeque<Bytes>,
    next_bundle: u64,
}

impl EntryUpdate<'_> {
    /// Returns the tree of the full bundles under an earlier checkpoint, if the partial tiles still
    /// lead to its root.
    pub(super) fn resume(&self, head: TreeHead<LogHash>) -> Result<Option<TileTree>, BackupError> {
        let tiles = TileTree::partial_paths(head.size)
            .map(|path| self.directory.read(&self.path(&path)))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(tiles
            .into_iter()
            .collect::<Option<Vec<_>>>()
            .and_then(|tiles| TileTree::resume(head, &tiles)))
    }

    /// Verifies the archive from `start` on, and writes what is new, missing or wrong, except for
    /// the checkpoint.
    ///
    /// `damaged` gains the files of earlier runs that are missing or wrong.
    pub(super) async fn run(
        &self,
        start: &TileTree,
        damaged: &mut BTreeSet<String>,
        progress: &mut impl FnMut(u64),
    ) -> Result<VerifiedEntries, BackupError> {
        let mut reuse = BundleReuse::Readable;
        loop {
            let mut attempt = Attempt::default();
            let result = self
                .attempt(&mut attempt, start.clone(), reuse, damaged, progress)
                .await;
            let Err(error) = result else {
                // The entries match every checkpoint, so the staged files may now replace the old
                // ones.
                attempt
                    .staged
                    .iter()
                    .try_for_each(|path| self.directory.rename(&staged(path), path))?;
                damaged.extend(attempt.damaged);
                return Ok(attempt.verified);
            };

            attempt
                .staged
                .iter()
                .try_for_each(|path| self.directory.remove(&staged(path)))?;
            if !matches!(
                error,
                BackupError::Archive(TileArchiveError::OtherRoot { .. })
            ) {
                // New bundles are kept, so that the next run resumes from them.
                return Err(error);
            }

            // The entries led to a wrong root, so nothing that this attempt wrote can be trusted. A
            // bundle on disk may be the cause: each retry reuses fewer of them.
            attempt
                .verified
                .written
                .difference(&attempt.staged)
                .try_for_each(|path| self.directory.remove(path))?;
            reuse = match reuse {
                BundleReuse::Readable if attempt.reused_any => BundleReuse::MatchingTheirTile,
                BundleReuse::MatchingTheirTile if attempt.reused_any => BundleReuse::None,
                BundleReuse::Readable | BundleReuse::MatchingTheirTile | BundleReuse::None => {
                    return Err(error);
                }
            };
        }
    }

    async fn attempt(
        &self,
        attempt: &mut Attempt,
        mut tree: TileTree,
        reuse: BundleReuse,
        damaged: &mut BTreeSet<String>,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), BackupError> {
        let first_bundle = tree.size().0 / WIDTH;
        let to = self.to.head();
        for (number, width) in
            bundles(self.to.size).skip_while(|(number, _)| *number < first_bundle)
        {
            let name = bundle_path(number, width);
            let end = number * WIDTH + width;
            let path = self.path(&name);
            let stored = self.reusable(number, width, reuse)?;
            attempt.reused_any |= stored.is_some();
            let entries = match stored {
                Some(entries) => entries,
                None => self
                    .fetch(attempt, number, width)
                    .await
                    .inspect_err(|_| damaged.extend(self.was_stored(end).then_some(path)))?,
            };

            let bytes = bundle(&entries).ok_or(TileArchiveError::TooLong {
                first: EntryIndex(number * WIDTH),
            })?;
            self.store(
                attempt,
                &TileFile {
                    path: name.clone(),
                    bytes,
                },
                end,
            )?;
            attempt
                .verified
                .partial
                .extend((width < WIDTH).then_some(name));

            for entry in &entries {
                tree.push(entry)
                    .iter()
                    .try_for_each(|tile| self.store(attempt, tile, end))?;
                for expected in self
                    .earlier
                    .iter()
                    .chain([&to])
                    .filter(|head| head.size == tree.size())
                {
                    if tree.root() != expected.root {
                        return Err(TileArchiveError::OtherRoot {
                            size: expected.size,
                            computed: tree.root(),
                            expected: expected.root,
                        }
                        .into());
                    }
                }
            }
            progress(end);
        }

        for tile in tree.partial() {
            self.store(attempt, &tile, to.size.0)?;
            attempt.verified.partial.insert(tile.path);
        }
        Ok(())
    }

    fn reusable(
        &self,
        number: u64,
        width: u64,
        reuse: BundleReuse,
    ) -> Result<Option<Vec<Bytes>>, BackupError> {
        let path = self.path(&bundle_path(number, width));
        let record = self
            .inventory
            .and_then(|inventory| inventory.files.get(&path));
        let content = self
            .directory
            .read(&path)?
            .filter(|content| record.is_none_or(|record| record.matches(content)));
        let Some(content) = content.map(Bytes::from) else {
            return Ok(None);
        };
        let Some(entries) = unbundle(&content, width) else {
            return Ok(None);
        };

        let is_reusable = match reuse {
            BundleReuse::Readable => true,
            BundleReuse::MatchingTheirTile => {
                let leaves = entries
                    .iter()
                    .flat_map(|entry| *LogHash::leaf(entry).as_bytes())
                    .collect();
                self.directory
                    .read(&self.path(&tile_path(0, number, width)))?
                    == Some(leaves)
            }
            BundleReuse::None => false,
        };
        Ok(is_reusable.then(|| {
            entries
                .into_iter()
                .map(|entry| content.slice_ref(entry))
                .collect()
        }))
    }

    /// Fetches the entries of a bundle. Consecutive bundles share one stream.
    async fn fetch(
        &self,
        attempt: &mut Attempt,
        number: u64,
        width: u64,
    ) -> Result<Vec<Bytes>, BackupError> {
        let mut reader = attempt
            .reader
            .take()
            .filter(|reader| reader.next_bundle == number)
            .unwrap_or_else(|| {
                let from = EntryIndex(logs::start(self.to.size.0) + number * WIDTH);
                let end = EntryIndex(self.to.size.0);
                let entries = EntryReader::new(
                    self.client.of_log(self.to.log()),
                    from,
                    ReadMode::Until(end),
                );
                BundleReader {
                    entries,
                    waiting: VecDeque::new(),
                    next_bundle: number,
                }
            });

        let mut entries = Vec::new();
        while (entries.len() as u64) < width {
            if reader.waiting.is_empty() {
                let index = logs::start(self.to.size.0) + number * WIDTH + entries.len() as u64;
                let ended = || BackupError::Wrong {
                    index,
                    problem: "the log ends before it, and the checkpoint covers it".to_owned(),
                };
                reader
                    .waiting
                    .extend(reader.entries.next().await?.ok_or_else(ended)?.entries);
            }
            entries.extend(reader.waiting.pop_front());
        }

        attempt.verified.fetched += width;
        attempt.reader = Some(BundleReader {
            next_bundle: number + 1,
            ..reader
        });
        Ok(entries)
    }

    /// Writes a missing file at once, and stages the replacement of one that differs. `end` is the
    /// log size that completes the file.
    fn store(&self, attempt: &mut Attempt, file: &TileFile, end: u64) -> Result<(), BackupError> {
        let path = self.path(&file.path);
        attempt
            .verified
            .files
            .insert(path.clone(), FileRecord::of(&file.bytes, self.run));

        match self.directory.read(&path)? {
            Some(content) if content == file.bytes => return Ok(()),
            Some(_) => {
                self.directory.write(&staged(&path), &file.bytes)?;
                attempt.staged.insert(path.clone());
            }
            None => self.directory.write(&path, &file.bytes)?,
        }
        attempt
            .damaged
            .extend(self.was_stored(end).then(|| path.clone()));
        attempt.verified.written.insert(path);
        Ok(())
    }

    /// Returns whether an earlier run reached this log size.
    fn was_stored(&self, end: u64) -> bool {
        self.earlier.iter().any(|head| head.size.0 >= end)
    }

    fn path(&self, file: &str) -> String {
        archive_path(self.to.log(), file)
    }
}

/// The next run removes such a file, if a crash leaves it.
fn staged(path: &str) -> String {
    format!("{path}.part")
}
