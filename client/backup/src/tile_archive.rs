//! An archive: the log as C2SP tlog-tiles in a directory that any web server can serve.
//!
//! Invariant: `checkpoint` is written last, so everything that it covers exists and matches its
//! root. An interrupted run leaves complete files, from which the next run resumes.

mod successors;

use std::{
    collections::BTreeSet,
    fs::{self, TryLockError},
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use proofline_proto::logs;
use proofline_util::durable::{IfExists, write_file};
use proofline_verifier::{
    Checkpoint, EntryIndex, KeyName, LogHash, SignedNote, TreeHash, TreeHead, TreeSize,
    VerifiedCheckpoint,
};
use thiserror::Error;

use proofline_client::{CallError, Client, EntryReader, ReadMode};
use proofline_util::file_lock::FileLock;

use crate::tile::{TileFile, TileTree, WIDTH, bundle, bundle_path, tile_path, unbundle};

const CHECKPOINT: &str = "checkpoint";
const PART: &str = ".part";
/// Held by the run that extends the archive. It is never removed: a recreated lock file could be
/// held twice.
const LOCK: &str = ".lock";
/// The Linux error number when a network file system has no lock service.
const ENOLCK: i32 = 37;

/// An error reading or writing an archive.
#[derive(Debug, Error)]
pub enum TileArchiveError {
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A file operation failed.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A file of the archive is missing.
    #[error("{file} is missing")]
    Missing {
        /// Its path, relative to the archive.
        file: String,
    },
    /// A file does not match the entries.
    #[error(
        "{file} does not match the entries: it or the entries were changed; `proofline evidence \
         archive check` shows which"
    )]
    Differs {
        /// Its path, relative to the archive.
        file: String,
    },
    /// The entries are not those of the checkpoint.
    #[error("the entries lead to root {computed} at size {size}, not to {expected}")]
    OtherRoot {
        /// Number of entries.
        size: TreeSize,
        /// Root of what was read.
        computed: LogHash,
        /// Root in the checkpoint.
        expected: LogHash,
    },
    /// The directory holds the archive of a log of another name or key.
    #[error(
        "the directory has the archive of another log: its checkpoint is of {archived}, and not \
         signed by the key of {origin}"
    )]
    OtherLog {
        /// Origin in the archive's checkpoint.
        archived: KeyName,
        /// Origin of the log to be archived.
        origin: KeyName,
    },
    /// The archive is ahead of the checkpoint that was fetched.
    #[error(
        "the archive has {archived} entries already, but the ledger's checkpoint covers only \
         {size}"
    )]
    Newer {
        /// Size of the archive's checkpoint.
        archived: TreeSize,
        /// Size of the fetched checkpoint.
        size: TreeSize,
    },
    /// Another run is extending the archive, and concurrent writes would mix.
    #[error("{path} is in use by another run")]
    InUse {
        /// The archive.
        path: PathBuf,
    },
    /// An entry does not fit a bundle.
    #[error("an entry from {first} on is longer than 65,535 bytes")]
    TooLong {
        /// First entry of the bundle.
        first: EntryIndex,
    },
}

/// The entry counts of one archive run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveReport {
    /// Entries that were there already, and read again.
    pub kept: u64,
    /// Entries that were fetched.
    pub fetched: u64,
}

/// The result of checking an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveFinding {
    /// Every file exists and matches the checkpoint.
    Whole {
        /// Tiles, bundles and the checkpoint.
        files: u64,
    },
    /// A file does not match the checkpoint.
    Altered(String),
    /// Entries and tiles agree with each other, but not with the checkpoint.
    OtherRoot(LogHash),
    /// A file is missing.
    Missing(String),
    /// A file belongs to no archive of this size.
    Superfluous(String),
}

/// A directory with an archive, or for one.
#[derive(Clone, Debug)]
pub struct TileArchive {
    root: PathBuf,
}

impl TileArchive {
    /// Refers to an archive directory, without reading it.
    pub fn at(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
        }
    }

    /// Returns the archive's checkpoint, a signed note. It is not verified.
    ///
    /// # Errors
    /// [`TileArchiveError`]; [`TileArchiveError::Missing`] when no run ended yet.
    pub fn checkpoint(&self) -> Result<Vec<u8>, TileArchiveError> {
        self.read(CHECKPOINT)?
            .ok_or_else(|| TileArchiveError::Missing {
                file: CHECKPOINT.to_owned(),
            })
    }

    /// Extends the archive to a verified checkpoint, whose signed note is `note`. Entries that it
    /// already has are not fetched again.
    ///
    /// On return: every tile follows from the entries, they lead to the checkpoint's root, and
    /// `checkpoint` says so.
    ///
    /// # Errors
    /// [`TileArchiveError`]. If the root does not match, the files written in this run are removed.
    pub async fn extend(
        &self,
        client: &Client,
        to: &VerifiedCheckpoint,
        note: &[u8],
        mut progress: impl FnMut(u64),
    ) -> Result<ArchiveReport, TileArchiveError> {
        let _lock = self.lock()?;
        let before = self.head(to)?;
        let size = to.size.within_log();
        let mut run = ArchiveUpdate {
            archive: self,
            tree: TileTree::default(),
            before,
            written: Vec::new(),
        };
        if let Some(before) = run.before.filter(|before| before.size > size) {
            return Err(TileArchiveError::Newer {
                archived: before.size,
                size,
            });
        }

        let kept = run.take_kept(to.size, &mut progress)?;
        let result = run.fetch(client, to, &mut progress).await;
        if let Err(TileArchiveError::OtherRoot { .. }) = result {
            run.written.iter().try_for_each(|path| self.remove(path))?;
        }

        let partial = result?;
        self.write(CHECKPOINT, note)?;
        self.remove_stale(&partial)?;
        Ok(ArchiveReport {
            kept,
            fetched: size.0 - kept,
        })
    }

    /// Recomputes every tile and the root from the entry bundles, and compares them with the stored
    /// ones.
    ///
    /// # Errors
    /// [`TileArchiveError::File`] when a file cannot be read.
    pub fn check(
        &self,
        checkpoint: &VerifiedCheckpoint,
        progress: impl FnMut(u64),
    ) -> Result<ArchiveFinding, TileArchiveError> {
        Ok(self
            .check_against(&checkpoint.to_checkpoint(), None, progress)?
            .0)
    }

    /// As [`Self::check`]; the entries must also lead to an `earlier` root. Also returns how many
    /// files were read.
    pub(crate) fn check_against(
        &self,
        checkpoint: &Checkpoint,
        earlier: Option<TreeHead<LogHash>>,
        mut progress: impl FnMut(u64),
    ) -> Result<(ArchiveFinding, u64), TileArchiveError> {
        let mut check = ArchiveChecker {
            archive: self,
            unseen: self.list()?,
            files: 1,
            altered: None,
            missing: None,
        };
        for file in [CHECKPOINT, LOCK] {
            check.unseen.remove(file);
        }
        check.unseen.retain(|file| {
            logs::log_of(checkpoint.size.0) > 0 || !successors::is_of_another_log(file)
        });

        let mut tree = TileTree::default();
        let mut other_root = None;
        for (number, width) in bundles(checkpoint.size) {
            let path = bundle_path(number, width);
            let Some(bytes) = check.see(&path)? else {
                return Ok((ArchiveFinding::Missing(path), check.files));
            };
            let Some(entries) = unbundle(&bytes, width) else {
                return Ok((ArchiveFinding::Altered(path), check.files));
            };
            for entry in entries {
                tree.push(entry)
                    .iter()
                    .try_for_each(|file| check.compare(file, &path))?;
                if let Some(earlier) = earlier
                    .filter(|earlier| earlier.size == tree.size() && earlier.root != tree.root())
                {
                    other_root = Some((tree.root(), earlier.root));
                }
            }

            if width < WIDTH {
                tree.partial()
                    .iter()
                    .filter(|file| file.path.starts_with("tile/0/"))
                    .try_for_each(|file| check.compare(file, &path))?;
            }
            progress(width);
        }

        let above = tree
            .partial()
            .into_iter()
            .filter(|file| !file.path.starts_with("tile/0/"));
        above
            .into_iter()
            .try_for_each(|file| check.compare(&file, CHECKPOINT))?;

        let (computed, expected) = other_root.unwrap_or((tree.root(), checkpoint.root));
        let files = check.files;
        Ok((check.finding(computed, expected), files))
    }

    /// Keeps other runs out for as long as the file is open.
    pub(crate) fn lock(&self) -> Result<Option<FileLock>, TileArchiveError> {
        let path = self.root.join(LOCK);
        let locked = fs::create_dir_all(&self.root)
            .map_err(TryLockError::Error)
            .and_then(|()| FileLock::try_acquire(&path));
        match locked {
            Ok(locked) => Ok(Some(locked)),
            // A file system without locks is no reason to have no archive.
            Err(TryLockError::Error(error)) if has_no_locks(&error) => Ok(None),
            Err(TryLockError::Error(source)) => Err(TileArchiveError::File { path, source }),
            Err(TryLockError::WouldBlock) => Err(TileArchiveError::InUse {
                path: self.root.clone(),
            }),
        }
    }

    /// Reads the entries below `size`, bundle by bundle. They are not verified: compare their root.
    pub fn entries(
        &self,
        size: TreeSize,
    ) -> impl Iterator<Item = Result<Vec<Bytes>, TileArchiveError>> + '_ {
        bundles(size).map(|(number, width)| self.read_bundle(number, width))
    }

    pub(crate) fn read_bundle(
        &self,
        number: u64,
        width: u64,
    ) -> Result<Vec<Bytes>, TileArchiveError> {
        let file = bundle_path(number, width);
        let Some(bytes) = self.read(&file)? else {
            return Err(TileArchiveError::Missing { file });
        };
        let entries = unbundle(&bytes, width).ok_or(TileArchiveError::Differs { file })?;
        Ok(entries.into_iter().map(Bytes::copy_from_slice).collect())
    }

    /// Like [`Self::read_bundle`], and compares the entries with their tile of hashes.
    pub(crate) fn read_intact_bundle(
        &self,
        number: u64,
        width: u64,
    ) -> Result<Vec<Bytes>, TileArchiveError> {
        let entries = self.read_bundle(number, width)?;
        let hashes = entries
            .iter()
            .flat_map(|entry| *LogHash::leaf(entry).as_bytes());

        let file = tile_path(0, number, width);
        match self.read(&file)? {
            Some(tile) if hashes.eq(tile.iter().copied()) => Ok(entries),
            Some(_) => Err(TileArchiveError::Differs {
                file: bundle_path(number, width),
            }),
            None => Err(TileArchiveError::Missing { file }),
        }
    }

    /// Size and root that the archive's checkpoint names, when there is one. It has to be of the
    /// same log as `to`.
    fn head(&self, to: &VerifiedCheckpoint) -> Result<Option<TreeHead<LogHash>>, TileArchiveError> {
        let Some(note) = self.read(CHECKPOINT)? else {
            return Ok(None);
        };
        let differs = || TileArchiveError::Differs {
            file: CHECKPOINT.to_owned(),
        };
        let (archived, note) = Checkpoint::parse_note(&note)
            .ok()
            .zip(SignedNote::parse(&note).ok())
            .ok_or_else(differs)?;
        let is_by_log = note
            .signatures()
            .iter()
            .any(|signature| signature.name == to.origin && signature.id == to.log_key.id());
        // After a loss the log's own key has not signed its last checkpoint.
        if !is_by_log && archived != to.to_checkpoint() {
            return Err(TileArchiveError::OtherLog {
                archived: archived.origin,
                origin: to.origin.clone(),
            });
        }
        Ok(Some(archived.head()))
    }

    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, TileArchiveError> {
        let path = self.root.join(path);
        match fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(TileArchiveError::File { path, source }),
        }
    }

    /// Writes a file atomically and durably.
    fn write(&self, path: &str, bytes: &[u8]) -> Result<(), TileArchiveError> {
        let path = self.root.join(path);
        let written = || {
            fs::create_dir_all(path.parent().ok_or(io::ErrorKind::InvalidFilename)?)?;
            write_file(&path, bytes, IfExists::Replaced)
        };
        written().map_err(|source| TileArchiveError::File {
            path: path.clone(),
            source,
        })
    }

    fn remove(&self, path: &str) -> Result<(), TileArchiveError> {
        let path = self.root.join(path);
        fs::remove_file(&path).map_err(|source| TileArchiveError::File {
            path: path.clone(),
            source,
        })?;
        if let Some(directory) = path
            .parent()
            .filter(|parent| parent.extension().is_some_and(|kind| kind == "p"))
        {
            // The directory of partial tiles stays while another one is in it.
            let _ = fs::remove_dir(directory);
        }
        Ok(())
    }

    /// Removes partial tiles of smaller sizes, and what interrupted runs left.
    pub(crate) fn remove_stale(&self, partial: &BTreeSet<String>) -> Result<(), TileArchiveError> {
        let is_stale = |path: &&String| {
            path.ends_with(PART) || (path.contains(".p/") && !partial.contains(*path))
        };
        let ours = self.list()?;
        let is_ours =
            |path: &&String| path.starts_with("tile/") || path.starts_with(".checkpoint.");
        ours.iter()
            .filter(is_ours)
            .filter(is_stale)
            .try_for_each(|path| self.remove(path))
    }

    /// Lists every file, relative to the archive.
    fn list(&self) -> Result<BTreeSet<String>, TileArchiveError> {
        let mut found = BTreeSet::new();
        let mut directories = vec![String::new()];
        while let Some(directory) = directories.pop() {
            let path = self.root.join(&directory);
            let failed = |source| TileArchiveError::File {
                path: path.clone(),
                source,
            };
            for entry in fs::read_dir(&path).map_err(failed)? {
                let entry = entry.map_err(failed)?;
                let name = format!("{directory}{}", entry.file_name().to_string_lossy());
                if entry.file_type().map_err(failed)?.is_dir() {
                    directories.push(format!("{name}/"));
                } else {
                    found.insert(name);
                }
            }
        }
        Ok(found)
    }
}

fn has_no_locks(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported || error.raw_os_error() == Some(ENOLCK)
}

/// Numbers and widths of the bundles of a log of this size.
pub(crate) fn bundles(size: TreeSize) -> impl Iterator<Item = (u64, u64)> {
    let size = size.within_log();
    (0..size.0.div_ceil(WIDTH)).map(move |number| (number, WIDTH.min(size.0 - number * WIDTH)))
}

/// One run that extends an archive.
struct ArchiveUpdate<'a> {
    archive: &'a TileArchive,
    tree: TileTree,
    /// The archive's previous checkpoint.
    before: Option<TreeHead<LogHash>>,
    /// Files that this run made.
    written: Vec<String>,
}

impl ArchiveUpdate<'_> {
    /// Reads the consecutive full bundles already on disk, and returns their number of entries.
    fn take_kept(
        &mut self,
        size: TreeSize,
        progress: &mut impl FnMut(u64),
    ) -> Result<u64, TileArchiveError> {
        for (number, width) in bundles(size).filter(|(_, width)| *width == WIDTH) {
            match self.archive.read_bundle(number, width) {
                Ok(entries) => self.push(&entries)?,
                Err(TileArchiveError::Missing { .. }) => break,
                Err(error) => return Err(error),
            }
            progress(width);
        }
        Ok(self.tree.size().0)
    }

    /// Fetches what is missing up to a checkpoint, and returns the files that are not full.
    async fn fetch(
        &mut self,
        client: &Client,
        to: &VerifiedCheckpoint,
        progress: &mut impl FnMut(u64),
    ) -> Result<BTreeSet<String>, TileArchiveError> {
        let from = EntryIndex(logs::start(to.size.0) + self.tree.size().0);
        let mut reader = EntryReader::new(
            client.for_log(to.log()),
            from,
            ReadMode::Until(EntryIndex(to.size.0)),
        );
        let mut waiting: Vec<Bytes> = Vec::new();
        while let Some(run) = reader.next().await? {
            progress(run.entries.len() as u64);
            for entry in run.entries {
                waiting.push(entry);
                if waiting.len() as u64 == WIDTH {
                    self.add_bundle(&waiting)?;
                    waiting.clear();
                }
            }
        }

        let first = self.tree.size().0;
        self.push(&waiting)?;
        let size = self.tree.size();
        let computed = self.tree.root();
        if (size, computed) != (to.size.within_log(), to.root) {
            return Err(TileArchiveError::OtherRoot {
                size,
                computed,
                expected: to.root,
            });
        }

        let mut partial = self.tree.partial();
        if !waiting.is_empty() {
            let bytes = bundle(&waiting).ok_or(TileArchiveError::TooLong {
                first: EntryIndex(first),
            })?;
            partial.push(TileFile {
                path: bundle_path(first / WIDTH, waiting.len() as u64),
                bytes,
            });
        }
        partial.iter().try_for_each(|file| self.keep(file))?;
        Ok(partial.into_iter().map(|file| file.path).collect())
    }

    /// The bundle is written first: if the run is interrupted after that, the next one recomputes
    /// its tiles.
    fn add_bundle(&mut self, entries: &[Bytes]) -> Result<(), TileArchiveError> {
        let first = self.tree.size().0;
        let bytes = bundle(entries).ok_or(TileArchiveError::TooLong {
            first: EntryIndex(first),
        })?;
        self.keep(&TileFile {
            path: bundle_path(first / WIDTH, WIDTH),
            bytes,
        })?;
        self.push(entries)
    }

    fn push(&mut self, entries: &[Bytes]) -> Result<(), TileArchiveError> {
        for entry in entries {
            let full = self.tree.push(entry);
            full.iter().try_for_each(|file| self.keep(file))?;
            let size = self.tree.size();
            if let Some(before) = self.before.filter(|before| before.size == size) {
                let computed = self.tree.root();
                if computed != before.root {
                    return Err(TileArchiveError::OtherRoot {
                        size,
                        computed,
                        expected: before.root,
                    });
                }
            }
        }
        Ok(())
    }

    /// Writes a file unless it exists; an existing file must have the same content.
    fn keep(&mut self, file: &TileFile) -> Result<(), TileArchiveError> {
        match self.archive.read(&file.path)? {
            Some(bytes) if bytes == file.bytes => Ok(()),
            Some(_) => Err(TileArchiveError::Differs {
                file: file.path.clone(),
            }),
            None => {
                self.archive.write(&file.path, &file.bytes)?;
                self.written.push(file.path.clone());
                Ok(())
            }
        }
    }
}

/// One check of an archive.
struct ArchiveChecker<'a> {
    archive: &'a TileArchive,
    unseen: BTreeSet<String>,
    files: u64,
    /// The first tile that does not match the entries, and the bundle or file that it was computed
    /// from.
    altered: Option<(String, String)>,
    missing: Option<String>,
}

impl ArchiveChecker<'_> {
    fn see(&mut self, path: &str) -> Result<Option<Vec<u8>>, TileArchiveError> {
        self.unseen.remove(path);
        self.files += 1;
        self.archive.read(path)
    }

    fn compare(&mut self, computed: &TileFile, made_of: &str) -> Result<(), TileArchiveError> {
        match self.see(&computed.path)? {
            None => _ = self.missing.get_or_insert(computed.path.clone()),
            Some(bytes) if bytes != computed.bytes => {
                self.altered
                    .get_or_insert((computed.path.clone(), made_of.to_owned()));
            }
            Some(_) => (),
        }
        Ok(())
    }

    /// With the right root every entry is right, so that a tile which differs was altered; else the
    /// entries were.
    fn finding(self, computed: LogHash, expected: LogHash) -> ArchiveFinding {
        match (self.altered, self.missing, self.unseen.into_iter().next()) {
            (Some((tile, _)), ..) if computed == expected => ArchiveFinding::Altered(tile),
            (Some((_, made_of)), ..) => ArchiveFinding::Altered(made_of),
            (None, ..) if computed != expected => ArchiveFinding::OtherRoot(computed),
            (None, Some(missing), _) => ArchiveFinding::Missing(missing),
            (None, None, Some(superfluous)) => ArchiveFinding::Superfluous(superfluous),
            (None, None, None) => ArchiveFinding::Whole { files: self.files },
        }
    }
}
