//! The segment files of a sealed store.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{RecordId, SealingKey};
use crate::files::lock::FileLock;

const EXTENSION: &str = "segment";
const SEGMENT_BYTES: u64 = 4 << 20;
const TAG_OFFSET: u64 = 12;
const KEY_OFFSET: u64 = 20;
const HEADER_BYTES: usize = 52;
const NO_TAG: u64 = u64::MAX;
const DESTROYED_KEY: [u8; 32] = [0; 32];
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
    /// Records that were added since the last tick, and those that were added before it and are not synced.
    fresh: BTreeSet<RecordId>,
    unsynced: BTreeSet<RecordId>,
    /// Records whose removal failed.
    to_remove: Vec<RecordId>,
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
}

/// A record as it is read from a segment.
struct StoredRecord {
    id: RecordId,
    tag: Option<u64>,
    /// `None` if it was removed, or is damaged.
    plaintext: Option<Vec<u8>>,
    has_key: bool,
    end: u64,
}

impl Segments {
    /// Returns the segments, and the next free id.
    pub(super) fn open(directory: &Path, mut found: impl FnMut(RecordId, Option<u64>, Vec<u8>)) -> io::Result<(Self, RecordId)> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let lock = FileLock::try_acquire(&directory.join("lock"))?;
        let mut numbers = BTreeSet::new();
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name();
            numbers.extend(name.to_str().and_then(|name| name.strip_suffix(EXTENSION)?.strip_suffix('.')?.parse::<u64>().ok()));
        }
        let mut store = Self {
            directory: directory.to_owned(),
            segments: BTreeMap::new(),
            records: BTreeMap::new(),
            current: numbers.last().map_or(1, |last| last + 1),
            fresh: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            to_remove: Vec::new(),
            has_new_files: false,
            synced: Instant::now(),
            _lock: lock,
        };
        for number in numbers {
            let file = File::options().read(true).write(true).open(store.path(number))?;
            let mut segment = Segment { length: file.metadata()?.len(), file, records: 0, is_dirty: true };
            let mut offset = 0;
            while let Some(record) = segment.read(offset)? {
                if let Some(plaintext) = record.plaintext {
                    found(record.id, record.tag, plaintext);
                    store.records.insert(record.id, Location { segment: number, offset });
                    segment.records += 1;
                } else if record.has_key {
                    tracing::warn!(path = %store.path(number).display(), offset, "a record is damaged, and its content is lost");
                    segment.file.write_all_at(&DESTROYED_KEY, offset + KEY_OFFSET)?;
                }
                offset = record.end;
            }
            // What a crash tore cannot be read, but may still hold a key.
            let torn = usize::try_from(segment.length - offset).map_err(io::Error::other)?;
            segment.file.write_all_at(&vec![0; torn], offset)?;
            store.segments.insert(number, segment);
            store.delete_if_unused(number)?;
        }
        let next_id = RecordId(store.records.last_key_value().map_or(1, |(id, _)| id.0 + 1));
        Ok((store, next_id))
    }

    pub(super) fn put(&mut self, id: RecordId, tag: Option<u64>, mut record: Vec<u8>) -> io::Result<()> {
        if self.segments.get(&self.current).is_some_and(|segment| segment.length >= SEGMENT_BYTES) {
            self.current += 1;
            self.delete_if_unused(self.current - 1)?;
        }
        if !self.segments.contains_key(&self.current) {
            let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(self.path(self.current))?;
            self.segments.insert(self.current, Segment { file, length: 0, records: 0, is_dirty: true });
            self.has_new_files = true;
        }
        let key = SealingKey::seal(&mut record)?;
        let length = u32::try_from(record.len()).map_err(io::Error::other)?;
        let bytes =
            [&length.to_be_bytes()[..], &id.0.to_be_bytes(), &tag.unwrap_or(NO_TAG).to_be_bytes(), key.as_bytes(), &record].concat();
        let segment = self.segments.get_mut(&self.current).ok_or_else(missing)?;
        let offset = segment.length;
        if let Err(error) = segment.file.write_all_at(&bytes, offset) {
            // The part that was written holds the key.
            return segment.file.set_len(offset).and(Err(error));
        }
        (segment.length, segment.is_dirty) = (offset + bytes.len() as u64, true);
        segment.records += 1;
        self.records.insert(id, Location { segment: self.current, offset });
        self.fresh.insert(id);
        Ok(())
    }

    pub(super) fn tag(&mut self, id: RecordId, tag: u64) -> io::Result<()> {
        let Some(&location) = self.records.get(&id) else { return Ok(()) };
        self.fresh.insert(id);
        self.overwrite(location, TAG_OFFSET, &tag.to_be_bytes())
    }

    pub(super) fn remove(&mut self, id: RecordId) -> io::Result<()> {
        let Some(&location) = self.records.get(&id) else { return Ok(()) };
        self.overwrite(location, KEY_OFFSET, &DESTROYED_KEY).inspect_err(|_| self.to_remove.push(id))?;
        self.records.remove(&id);
        self.fresh.remove(&id);
        self.unsynced.remove(&id);
        self.segments.get_mut(&location.segment).ok_or_else(missing)?.records -= 1;
        self.delete_if_unused(location.segment)
    }

    pub(super) fn read(&self, id: RecordId) -> io::Result<Vec<u8>> {
        let location = self.records.get(&id).ok_or_else(missing)?;
        let record = self.segments.get(&location.segment).ok_or_else(missing)?.read(location.offset)?;
        record.and_then(|record| record.plaintext).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the record is damaged"))
    }

    pub(super) fn check_written(&self, ids: &[RecordId]) -> io::Result<()> {
        if ids.iter().all(|id| self.records.contains_key(id)) { Ok(()) } else { Err(missing()) }
    }

    /// Most records are removed within a second and never need a sync, which would compete with those that verdicts wait for.
    pub(super) fn tick(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.to_remove).into_iter().map(|id| self.remove(id)).fold(Ok(()), Result::and)?;
        if !self.unsynced.is_empty() || self.synced.elapsed() >= SYNC_INTERVAL {
            self.sync()?;
        }
        self.unsynced.append(&mut self.fresh);
        Ok(())
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        for segment in self.segments.values_mut().filter(|segment| segment.is_dirty) {
            segment.file.sync_data()?;
            segment.is_dirty = false;
        }
        if self.has_new_files {
            File::open(&self.directory)?.sync_all()?;
        }
        (self.has_new_files, self.synced) = (false, Instant::now());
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
                let [free, size] = [space.f_bavail, space.f_blocks].map(|blocks| blocks.saturating_mul(space.f_frsize));
                Ok(free.saturating_sub(DISK_RESERVE_BYTES.min(size / 4)))
            }
            Ok(_) | Err(rustix::io::Errno::NOSYS) => Ok(u64::MAX),
            Err(error) => Err(error.into()),
        }
    }

    fn overwrite(&mut self, location: Location, field: u64, bytes: &[u8]) -> io::Result<()> {
        let segment = self.segments.get_mut(&location.segment).ok_or_else(missing)?;
        segment.is_dirty = true;
        segment.file.write_all_at(bytes, location.offset + field)
    }

    fn delete_if_unused(&mut self, number: u64) -> io::Result<()> {
        let Some(segment) = self.segments.get(&number).filter(|segment| number != self.current && segment.records == 0) else {
            return Ok(());
        };
        // Deleting discards unwritten pages, and would leave keys that reached the disk earlier in its free blocks.
        if segment.is_dirty {
            segment.file.sync_data()?;
        }
        fs::remove_file(self.path(number))?;
        self.segments.remove(&number);
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number}.{EXTENSION}"))
    }
}

impl Segment {
    /// Returns `None` at the end of the segment, or of what a crash left intact.
    fn read(&self, offset: u64) -> io::Result<Option<StoredRecord>> {
        let start = offset + HEADER_BYTES as u64;
        if start > self.length {
            return Ok(None);
        }
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, offset)?;
        let parse = || {
            let (length, rest) = header.split_first_chunk()?;
            let (id, rest) = rest.split_first_chunk()?;
            let (tag, key) = rest.split_first_chunk()?;
            Some((u32::from_be_bytes(*length), u64::from_be_bytes(*id), u64::from_be_bytes(*tag), key))
        };
        let Some((length, id, tag, key)) = parse().filter(|(length, ..)| *length > 0 && start + u64::from(*length) <= self.length) else {
            return Ok(None);
        };
        let (has_key, mut plaintext) = (key != DESTROYED_KEY, None);
        if has_key {
            let mut ciphertext = vec![0; length as usize];
            self.file.read_exact_at(&mut ciphertext, start)?;
            plaintext = SealingKey::from_bytes(key).and_then(|key| key.open(ciphertext));
        }
        let tag = Some(tag).filter(|tag| *tag != NO_TAG);
        Ok(Some(StoredRecord { id: RecordId(id), tag, plaintext, has_key, end: start + u64::from(length) }))
    }
}

fn missing() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the record could not be written to disk")
}
