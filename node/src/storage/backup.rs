//! Reads a backup that `proofline cluster backup` wrote. A replay checks every entry, signature and
//! state commitment on the way.

mod ended_entries;
mod replay;
mod starting_state;

use std::{
    collections::BTreeSet,
    fmt, io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proofline_backup::{Address, BackedUpLog, Manifests, Objects, Segment, payloads::BackupFiles};
use proofline_proto::{logs, v1};
use prost::Message;

pub(crate) use self::ended_entries::EndedEntries;
use super::{
    archive::{ArchiveReader, read},
    state::shared_dir::SharedDir,
};

pub(crate) struct BackupReader {
    /// Its address, for messages.
    pub(crate) name: String,
    /// Of each log, in order. There is at least one.
    pub(crate) heads: Vec<v1::BackupHead>,
    /// The first log that a restore replays.
    pub(crate) first_replayed: u32,
    pub(crate) payloads: BackupFiles,
    /// Where the backup says that its payloads are, unless they are with it.
    pub(crate) payloads_elsewhere: Option<String>,
    /// A segment beyond the last manifest.
    pub(crate) continuation: Option<String>,
    /// Its logs prove their entries, so that those of the backup need not be read.
    pub(crate) shared: Option<SharedDir>,
    /// The logs that are not replayed, and whose entries in the backup give their roots.
    hashed: Mutex<BTreeSet<u32>>,
    layout: Layout,
}

enum Layout {
    /// As releases up to 0.3.0 wrote it: an archive, and pages of signatures.
    Tiles(PathBuf),
    Segments {
        objects: Arc<dyn Objects>,
        logs: Vec<BackedUpLog>,
    },
}

/// Reads the entries of a range with their signatures, on any thread.
type SegmentLoader<'a> = Box<dyn FnOnce() -> io::Result<Segment> + Send + 'a>;

fn damaged(path: &Path) -> io::Error {
    io::Error::other(format!("{} is damaged", path.display()))
}

fn decoded<T: Message + Default>(path: &Path) -> io::Result<T> {
    T::decode(&read(path)?[..]).map_err(|_| damaged(path))
}

impl BackupReader {
    /// Opens a directory or a bucket.
    pub(crate) fn open(address: &Path) -> io::Result<Self> {
        let address = Address::parse(address)?;
        let (mut payloads_elsewhere, mut continuation) = (None, None);
        let (heads, layout): (Vec<_>, _) = match address.tile_directory() {
            Some(root) => {
                let paths = (0..)
                    .map(|log| root.join(logs::backup_head(log)))
                    // A head that cannot be looked up must fail below, and not end the backup early.
                    .take_while(|path| !matches!(path.try_exists(), Ok(false)));
                let heads = paths.map(|path| decoded(&path));
                let heads = heads.collect::<Result<_, _>>()?;
                (heads, Layout::Tiles(root.to_owned()))
            }
            None => {
                let objects = address.open()?;
                let manifest = Manifests::read(&*objects)?.newest(&*objects)?;
                let manifest = manifest.unwrap_or_default();
                continuation = manifest.continuation(&*objects)?;
                payloads_elsewhere = Some(manifest.payloads_address).filter(|it| !it.is_empty());

                let logs = manifest.logs;
                let heads = logs.iter().map(|log| log.head.clone()).collect();
                (heads, Layout::Segments { objects, logs })
            }
        };

        if heads.is_empty() {
            return Err(io::Error::other(address.not_a_backup()));
        }
        Ok(Self {
            name: address.to_string(),
            heads,
            first_replayed: 0,
            payloads: payload_files(&address)?,
            payloads_elsewhere,
            continuation,
            shared: None,
            hashed: Mutex::default(),
            layout,
        })
    }

    /// Takes the payloads from another directory or bucket.
    pub(crate) fn take_payloads_from(&mut self, address: &Path) -> io::Result<()> {
        self.payloads = payload_files(&Address::parse(address)?)?;
        self.payloads_elsewhere = None;
        Ok(())
    }

    /// Lets a restore replay the last log alone.
    pub(crate) fn skip_ended_logs(&mut self) {
        self.first_replayed = u32::try_from(self.heads.len() - 1).unwrap_or(u32::MAX);
    }

    /// Returns the archive of a backup in tiles. After an interrupted run it is ahead of the heads.
    pub(crate) fn archive(&self) -> Option<PathBuf> {
        match &self.layout {
            Layout::Tiles(root) => Some(root.join("archive")),
            Layout::Segments { .. } => None,
        }
    }

    pub(crate) fn genesis(&self) -> io::Result<v1::Genesis> {
        match &self.layout {
            Layout::Tiles(root) => decoded(&root.join(proofline_backup::GENESIS)),
            Layout::Segments { logs, .. } => logs
                .first()
                .and_then(BackedUpLog::genesis)
                .ok_or_else(|| self.diverged(&"its first log has no genesis")),
        }
    }

    /// Returns where each log of the backup ends.
    pub(crate) fn sizes(&self) -> io::Result<Vec<u64>> {
        let size = |(log, head): (u32, &v1::BackupHead)| {
            let unreadable = || {
                self.diverged(&format!(
                    "the head of log {log} is damaged: its checkpoint cannot be read"
                ))
            };
            logs::note_size(&head.checkpoint).ok_or_else(unreadable)
        };
        (0..).zip(&self.heads).map(size).collect()
    }

    /// Checks that a directory holds the keys of this backup's payloads.
    pub(crate) fn check_payload_keys(&self, keys: &Path) -> io::Result<()> {
        if let Some(address) = &self.payloads_elsewhere {
            return Err(io::Error::other(format!(
                "the payloads of {} were backed up to {address:?}: name that place with \
                 --payloads-from",
                self.name
            )));
        }
        if !self.payloads.exist()? {
            return Err(io::Error::other(format!(
                "{} has no payloads: check the address, and that the backup was made with --payloads",
                self.payloads.root.display()
            )));
        }
        if !self.payloads.belong_to(keys)? {
            return Err(io::Error::other(format!(
                "{} does not hold the keys of this backup",
                keys.display()
            )));
        }
        Ok(())
    }

    /// Finds the segment or page that begins a range. Returns where it ends within the range, and
    /// how to read it.
    fn segment_at(&self, range: Range<u64>) -> io::Result<(u64, SegmentLoader<'_>)> {
        let (first, log) = (range.start, logs::log_of(range.start));
        match &self.layout {
            Layout::Tiles(root) => {
                let path = root.join(logs::backup_page(first));
                let page: v1::SignaturesPage = decoded(&path)?;
                if page.next_index <= first {
                    return Err(damaged(&path));
                }

                let next = page.next_index.min(range.end);
                let load = move || {
                    let mut entries = Vec::new();
                    let archive = ArchiveReader::open(&root.join("archive"), log)?;
                    archive.each(first..next, |_, entry| {
                        entries.push(entry);
                        io::Result::Ok(())
                    })?;
                    Ok(Segment {
                        entries,
                        statements: page.statements,
                        facts: page.facts,
                    })
                };
                Ok((next, Box::new(load)))
            }
            Layout::Segments { objects, logs } => {
                let segments = logs.get(log as usize).map_or(&[][..], |log| &log.segments);
                let part = segments
                    .iter()
                    .find(|part| part.first == first && part.next > first)
                    .ok_or_else(|| self.diverged(&format!("no segment begins at {first}")))?;

                let next = part.next.min(range.end);
                let load = move || {
                    let mut segment = part.read_segment(&**objects)?;
                    let entries = usize::try_from(next - first).unwrap_or(usize::MAX);
                    segment.entries.truncate(entries);
                    Ok(segment)
                };
                Ok((next, Box::new(load)))
            }
        }
    }

    /// Calls `take` with each entry of a range that begins a log. Nothing is verified.
    fn each_entry(
        &self,
        mut range: Range<u64>,
        mut take: impl FnMut(u64, Bytes) -> io::Result<()>,
    ) -> io::Result<()> {
        while !range.is_empty() {
            let (next, load) = self.segment_at(range.clone())?;
            for (index, entry) in (range.start..).zip(load()?.entries) {
                take(index, entry)?;
            }
            range.start = next;
        }
        Ok(())
    }

    fn diverged(&self, why: &dyn fmt::Display) -> io::Error {
        io::Error::other(format!("cannot restore {}: {why}", self.name))
    }
}

fn payload_files(address: &Address) -> io::Result<BackupFiles> {
    match address.directory() {
        Some(root) => Ok(BackupFiles::in_directory(root)),
        None => Ok(BackupFiles::in_bucket(address.open()?)),
    }
}
