//! The segment files of a sealed store.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use proofline_util::durable;
use proofline_util::file_lock::FileLock;
use zeroize::Zeroizing;

use super::{
    RecordId, legacy,
    record::{self, DESTROYED_KEY, KEY_OFFSET, Record, TAG_OFFSET},
};

const SUFFIX: &str = ".v2.segment";
const LEGACY_SUFFIX: &str = ".segment";
const SEGMENT_BYTES: u64 = 4 << 20;
/// Records leave this much of the disk free for the journals, or a quarter of a small disk.
const DISK_RESERVE_BYTES: u64 = 64 << 20;
/// An overwritten key is on disk within this time.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Segments {
    directory: PathBuf,
    segments: BTreeMap<u64, Segment>,
    records: BTreeMap<RecordId, Location>,
    /// The segment that is appended to. No process appends to another's, whose end may be torn.
    current: u64,
    /// Records that were added since the last tick, and those that were added before it and are not
    /// synced.
    fresh: BTreeSet<RecordId>,
    unsynced: BTreeSet<RecordId>,
    /// Records whose removal failed.
    to_remove: Vec<RecordId>,
    /// Records that were damaged on opening, and those that a read found so.
    damaged_on_opening: u64,
    unreadable: BTreeSet<RecordId>,
    has_new_files: bool,
    synced: Instant,
    _lock: FileLock,
}

struct Segment {
    file: File,
    length: u64,
    records: usize,
    is_dirty: bool,
}

#[derive(Clone, Copy)]
struct Location {
    segment: u64,
    offset: u64,
    bytes: usize,
}

impl Segments {
    /// Returns the segments, and the next free id.
    pub(super) fn open(
        directory: &Path,
        mut found: impl FnMut(RecordId, Option<u64>, Vec<u8>),
    ) -> io::Result<(Self, RecordId)> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        let lock = FileLock::try_acquire(&directory.join("lock"))?;
        let numbers = list(directory, SUFFIX)?;
        let mut store = Self {
            directory: directory.to_owned(),
            segments: BTreeMap::new(),
            records: BTreeMap::new(),
            current: numbers.last().map_or(1, |last| last + 1),
            fresh: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            to_remove: Vec::new(),
            damaged_on_opening: 0,
            unreadable: BTreeSet::new(),
            has_new_files: false,
            synced: Instant::now(),
            _lock: lock,
        };

        for number in numbers {
            store.load(number, &mut found)?;
        }
        for number in list(directory, LEGACY_SUFFIX)? {
            store.migrate(
                &directory.join(format!("{number}{LEGACY_SUFFIX}")),
                &mut found,
            )?;
        }

        let next_id = RecordId(store.records.last_key_value().map_or(1, |(id, _)| id.0 + 1));
        Ok((store, next_id))
    }

    fn load(
        &mut self,
        number: u64,
        found: &mut impl FnMut(RecordId, Option<u64>, Vec<u8>),
    ) -> io::Result<()> {
        let path = self.path(number);
        let file = File::options().read(true).write(true).open(&path)?;
        let content = Zeroizing::new(fs::read(&path)?);
        let mut segment = Segment {
            length: content.len() as u64,
            file,
            records: 0,
            is_dirty: true,
        };

        let mut rest = content.as_slice();
        while !rest.is_empty() {
            let offset = segment.length - rest.len() as u64;
            let (record, bytes) = record::decode(offset, rest);
            rest = rest.split_at(bytes).1;

            match record {
                Record::Intact { id, tag, plaintext } => {
                    found(id, tag, plaintext);
                    self.records.insert(
                        id,
                        Location {
                            segment: number,
                            offset,
                            bytes,
                        },
                    );
                    segment.records += 1;
                }
                Record::Removed => (),
                Record::Damaged => {
                    self.record_damage(&path);
                    segment.blank(offset, bytes)?;
                }
            }
        }

        self.segments.insert(number, segment);
        self.delete_if_unused(number)
    }

    /// Copies the records of release 0.3.0, and then destroys their file. After a crash in between,
    /// the copies count.
    fn migrate(
        &mut self,
        path: &Path,
        found: &mut impl FnMut(RecordId, Option<u64>, Vec<u8>),
    ) -> io::Result<()> {
        let content = Zeroizing::new(fs::read(path)?);
        for record in legacy::records(&content) {
            match record {
                Record::Intact { id, tag, plaintext } if !self.records.contains_key(&id) => {
                    self.put(id, tag, plaintext.clone())?;
                    found(id, tag, plaintext);
                }
                Record::Intact { .. } | Record::Removed => (),
                Record::Damaged => self.record_damage(path),
            }
        }
        self.sync()?;

        let file = File::options().write(true).open(path)?;
        file.write_all_at(&vec![0; content.len()], 0)?;
        file.sync_data()?;
        fs::remove_file(path)
    }

    fn record_damage(&mut self, path: &Path) {
        tracing::error!(path = %path.display(), "a record is damaged or incomplete, and its content is lost");
        self.damaged_on_opening += 1;
    }

    pub(super) fn damaged(&self) -> u64 {
        self.damaged_on_opening + self.unreadable.len() as u64
    }

    pub(super) fn put(
        &mut self,
        id: RecordId,
        tag: Option<u64>,
        plaintext: Vec<u8>,
    ) -> io::Result<()> {
        if self
            .segments
            .get(&self.current)
            .is_some_and(|segment| segment.length >= SEGMENT_BYTES)
        {
            self.current += 1;
            self.delete_if_unused(self.current - 1)?;
        }

        if !self.segments.contains_key(&self.current) {
            let file = File::options()
                .read(true)
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(self.path(self.current))?;
            self.segments.insert(
                self.current,
                Segment {
                    file,
                    length: 0,
                    records: 0,
                    is_dirty: true,
                },
            );
            self.has_new_files = true;
        }

        let segment = self.segments.get_mut(&self.current).ok_or_else(missing)?;
        let offset = segment.length;
        let bytes = record::encode(offset, id, tag, plaintext)?;
        if let Err(error) = segment.file.write_all_at(&bytes, offset) {
            // The part that was written holds the key.
            return segment.file.set_len(offset).and(Err(error));
        }

        segment.length = offset + bytes.len() as u64;
        segment.is_dirty = true;
        segment.records += 1;
        self.records.insert(
            id,
            Location {
                segment: self.current,
                offset,
                bytes: bytes.len(),
            },
        );
        self.fresh.insert(id);
        Ok(())
    }

    pub(super) fn tag(&mut self, id: RecordId, tag: u64) -> io::Result<()> {
        let Some(&location) = self.records.get(&id) else {
            return Ok(());
        };
        self.fresh.insert(id);
        self.overwrite(location, TAG_OFFSET, &record::encode_tag(Some(tag)))
    }

    pub(super) fn remove(&mut self, id: RecordId) -> io::Result<()> {
        let Some(&location) = self.records.get(&id) else {
            return Ok(());
        };
        self.overwrite(location, KEY_OFFSET, &DESTROYED_KEY)
            .inspect_err(|_| self.to_remove.push(id))?;
        self.records.remove(&id);
        self.fresh.remove(&id);
        self.unsynced.remove(&id);
        self.segments
            .get_mut(&location.segment)
            .ok_or_else(missing)?
            .records -= 1;
        self.delete_if_unused(location.segment)
    }

    pub(super) fn read(&mut self, id: RecordId) -> io::Result<Vec<u8>> {
        let location = *self.records.get(&id).ok_or_else(missing)?;
        let mut bytes = Zeroizing::new(vec![0; location.bytes]);
        self.segments
            .get(&location.segment)
            .ok_or_else(missing)?
            .file
            .read_exact_at(&mut bytes, location.offset)?;

        if let (Record::Intact { plaintext, .. }, _) = record::decode(location.offset, &bytes) {
            return Ok(plaintext);
        }
        if self.unreadable.insert(id) {
            tracing::error!(path = %self.path(location.segment).display(), "a record is damaged, and its content is lost");
        }
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the record is damaged",
        ))
    }

    pub(super) fn check_written(&self, ids: &[RecordId]) -> io::Result<()> {
        if ids.iter().all(|id| self.records.contains_key(id)) {
            Ok(())
        } else {
            Err(missing())
        }
    }

    /// Most records are removed within a second and never need a sync, which would compete with
    /// those that verdicts wait for.
    pub(super) fn tick(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.to_remove)
            .into_iter()
            .map(|id| self.remove(id))
            .fold(Ok(()), Result::and)?;
        if !self.unsynced.is_empty() || self.synced.elapsed() >= SYNC_INTERVAL {
            self.sync()?;
        }
        self.unsynced.append(&mut self.fresh);
        Ok(())
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        for segment in self
            .segments
            .values_mut()
            .filter(|segment| segment.is_dirty)
        {
            segment.file.sync_data()?;
            segment.is_dirty = false;
        }
        if self.has_new_files {
            durable::sync_directory(&self.directory)?;
        }
        self.has_new_files = false;
        self.synced = Instant::now();
        self.fresh.clear();
        self.unsynced.clear();
        Ok(())
    }

    pub(super) fn close(mut self) -> io::Result<()> {
        self.current += 1;
        self.delete_if_unused(self.current - 1)?;
        self.sync()
    }

    /// Returns the free space beyond the reserve, or [`u64::MAX`] for a file system without a size.
    pub(super) fn free_bytes(&self) -> io::Result<u64> {
        match rustix::fs::statvfs(&self.directory) {
            Ok(space) if space.f_blocks > 0 => {
                let [free, size] = [space.f_bavail, space.f_blocks]
                    .map(|blocks| blocks.saturating_mul(space.f_frsize));
                Ok(free.saturating_sub(DISK_RESERVE_BYTES.min(size / 4)))
            }
            Ok(_) | Err(rustix::io::Errno::NOSYS) => Ok(u64::MAX),
            Err(error) => Err(error.into()),
        }
    }

    fn overwrite(&mut self, location: Location, field: u64, bytes: &[u8]) -> io::Result<()> {
        let segment = self
            .segments
            .get_mut(&location.segment)
            .ok_or_else(missing)?;
        segment.is_dirty = true;
        segment.file.write_all_at(bytes, location.offset + field)
    }

    fn delete_if_unused(&mut self, number: u64) -> io::Result<()> {
        let Some(segment) = self
            .segments
            .get(&number)
            .filter(|segment| number != self.current && segment.records == 0)
        else {
            return Ok(());
        };
        // Deleting discards unwritten pages, and would leave keys that reached the disk earlier in
        // its free blocks.
        if segment.is_dirty {
            segment.file.sync_data()?;
        }
        fs::remove_file(self.path(number))?;
        self.segments.remove(&number);
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number}{SUFFIX}"))
    }
}

impl Segment {
    /// Overwrites a damaged record, which may still hold a key. Only the torn end of a file is
    /// shorter than a header.
    fn blank(&mut self, offset: u64, bytes: usize) -> io::Result<()> {
        match record::filler(offset, bytes)? {
            Some(filler) => self.file.write_all_at(&filler, offset),
            None if offset + bytes as u64 == self.length => self.file.set_len(offset),
            None => self.file.write_all_at(&vec![0; bytes], offset),
        }
    }
}

/// Returns the numbers of the segments with a suffix.
fn list(directory: &Path, suffix: &str) -> io::Result<BTreeSet<u64>> {
    let number = |entry: io::Result<fs::DirEntry>| {
        Ok(entry?
            .file_name()
            .to_str()
            .and_then(|name| name.strip_suffix(suffix)?.parse().ok()))
    };
    fs::read_dir(directory)?
        .map(number)
        .filter_map(Result::transpose)
        .collect()
}

fn missing() -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        "the record could not be written to disk",
    )
}
