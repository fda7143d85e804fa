//! The high-water file: what the Raft log must at least hold.
//!
//! A database that recovers from a damaged log tail silently comes back shorter. A node that forgot
//! entries or a vote may vote wrongly. So the last vote and the end of the log are kept in a small
//! separate file, written after the log's fsync returned and before the write is acknowledged. The
//! writer decides when the file is synced.
//!
//! ```text
//! file  two slots of 4,096 bytes, written in turn
//! slot  magic 8 | generation 8 | vote 1 + 17 | last log id 1 + 24 | chain hash 32 | checksum 32 | zeros
//! ```
//! Invariants: the file has its full size from the start, so that a write never changes the file's
//! metadata; the slot that is written is never the newest durable one, so that a torn write leaves
//! the previous mark.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use proofline_util::durable;

use super::{
    RaftLogError,
    layout::{ByteCursor, put_log_id, put_optional, put_vote},
    record::ChainHash,
};
use crate::raft_types::{LogId, Vote, leader_id};

const MAGIC: &[u8; 8] = b"PLHWMRK1";
const CONTEXT: &str = "proofline/v1 high-water mark";
const SLOT_BYTES: usize = 4096;
const BODY_BYTES: usize = 8 + 8 + 18 + 25 + 32;

/// The end of the log: its last log id, and the chain hash that the next record names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogTip {
    pub(super) log_id: Option<LogId>,
    pub(super) chain: ChainHash,
}

impl LogTip {
    pub(super) const EMPTY: Self = Self {
        log_id: None,
        chain: ChainHash::START,
    };

    /// Returns the index of the record that comes next.
    pub(super) fn next_index(&self) -> u64 {
        self.log_id
            .map_or(0, |log_id| log_id.index.saturating_add(1))
    }
}

/// What the Raft log must at least hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HighWaterMark {
    pub(super) vote: Option<Vote>,
    pub(super) tip: LogTip,
}

impl HighWaterMark {
    pub(super) const EMPTY: Self = Self {
        vote: None,
        tip: LogTip::EMPTY,
    };
}

#[derive(Clone, Copy, Debug)]
enum MarkSlot {
    First,
    Second,
}

impl MarkSlot {
    /// Returns the slot for `generation`.
    fn for_generation(generation: u64) -> Self {
        if generation.is_multiple_of(2) {
            Self::First
        } else {
            Self::Second
        }
    }

    fn offset(self) -> u64 {
        match self {
            Self::First => 0,
            Self::Second => SLOT_BYTES as u64,
        }
    }
}

/// The open high-water file.
#[derive(Debug)]
pub(super) struct HighWaterFile {
    file: File,
    path: PathBuf,
    /// The generation of the newest durable mark.
    generation: u64,
    /// A newer one was written since.
    is_ahead: bool,
}

impl HighWaterFile {
    /// Creates the file for an empty Raft log.
    ///
    /// On return: both slots and the file's name are durable. A crash inside leaves no file, and no
    /// Raft log either.
    pub(super) fn create(path: &Path) -> Result<(), RaftLogError> {
        let mut content = encode(0, &HighWaterMark::EMPTY);
        content.extend_from_slice(&encode(1, &HighWaterMark::EMPTY));
        durable::replace(path, &content).map_err(|source| file_error("creating", path, source))
    }

    /// Opens the file and returns the newest mark that can be read.
    pub(super) fn open(path: &Path) -> Result<(Self, HighWaterMark), RaftLogError> {
        let failed = |source| file_error("opening", path, source);
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(RaftLogError::MarkMissing {
                    path: path.to_owned(),
                });
            }
            other => other.map_err(failed)?,
        };
        let (generation, mark) =
            newest(&file)
                .map_err(failed)?
                .ok_or_else(|| RaftLogError::MarkDamaged {
                    path: path.to_owned(),
                })?;
        // A process that was killed may have left it unsynced.
        file.sync_data().map_err(failed)?;
        Ok((
            Self {
                file,
                path: path.to_owned(),
                generation,
                is_ahead: false,
            },
            mark,
        ))
    }

    /// Replaces the mark.
    ///
    /// On return: `mark` is durable. A crash inside leaves it or the one before.
    pub(super) fn write(&mut self, mark: &HighWaterMark) -> Result<(), RaftLogError> {
        self.raise(mark)?;
        self.sync()
    }

    /// Replaces the mark without waiting for the disk.
    ///
    /// On return: `mark` survives the end of the process. A power cut before [`Self::sync`] may
    /// leave the one that was synced last.
    pub(super) fn raise(&mut self, mark: &HighWaterMark) -> Result<(), RaftLogError> {
        let generation = self.generation.saturating_add(1);
        self.is_ahead = true;
        let written = self.file.write_all_at(
            &encode(generation, mark),
            MarkSlot::for_generation(generation).offset(),
        );
        written.map_err(|source| file_error("writing", &self.path, source))
    }

    /// On return: the newest mark is durable.
    pub(super) fn sync(&mut self) -> Result<(), RaftLogError> {
        if self.is_ahead {
            self.file
                .sync_data()
                .map_err(|source| file_error("writing", &self.path, source))?;
            self.generation = self.generation.saturating_add(1);
            self.is_ahead = false;
        }
        Ok(())
    }
}

fn newest(file: &File) -> io::Result<Option<(u64, HighWaterMark)>> {
    let mut marks = Vec::with_capacity(2);
    let mut slot = [0; SLOT_BYTES];
    for which in [MarkSlot::First, MarkSlot::Second] {
        match file.read_exact_at(&mut slot, which.offset()) {
            Ok(()) => marks.extend(decode(&slot)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            Err(error) => return Err(error),
        }
    }
    Ok(marks.into_iter().max_by_key(|(generation, _)| *generation))
}

fn encode(generation: u64, mark: &HighWaterMark) -> Vec<u8> {
    let mut slot = Vec::with_capacity(SLOT_BYTES);
    slot.extend_from_slice(MAGIC);
    slot.extend_from_slice(&generation.to_be_bytes());
    put_optional(&mut slot, mark.vote, Vote::new(0, 0), put_vote);
    put_optional(
        &mut slot,
        mark.tip.log_id,
        LogId::new(leader_id(0, 0), 0),
        put_log_id,
    );
    slot.extend_from_slice(&mark.tip.chain.0);
    let checksum = blake3::derive_key(CONTEXT, &slot);
    slot.extend_from_slice(&checksum);
    slot.resize(SLOT_BYTES, 0);
    slot
}

fn decode(slot: &[u8]) -> Option<(u64, HighWaterMark)> {
    let (body, rest) = slot.split_at_checked(BODY_BYTES)?;
    let (checksum, padding) = rest.split_first_chunk::<32>()?;
    if blake3::derive_key(CONTEXT, body) != *checksum || padding.iter().any(|byte| *byte != 0) {
        return None;
    }
    let mut cursor = ByteCursor(body);
    if cursor.array::<8>()? != *MAGIC {
        return None;
    }
    let generation = cursor.u64()?;
    let vote = cursor.optional(ByteCursor::vote)?;
    let log_id = cursor.optional(ByteCursor::log_id)?;
    let chain = ChainHash(cursor.array()?);
    cursor.end()?;
    Some((
        generation,
        HighWaterMark {
            vote,
            tip: LogTip { log_id, chain },
        },
    ))
}

fn file_error(action: &'static str, path: &Path, source: io::Error) -> RaftLogError {
    RaftLogError::File {
        action,
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
impl HighWaterFile {
    /// Makes every write from now on fail, as a disk does that went read-only.
    pub(super) fn break_disk(&mut self) {
        self.file = File::open(&self.path).unwrap();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    struct World {
        _root: TempDir,
        path: PathBuf,
    }

    impl World {
        fn with_marks(indexes: &[u64]) -> Self {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("high-water");
            HighWaterFile::create(&path).unwrap();
            let (mut file, _) = HighWaterFile::open(&path).unwrap();
            indexes
                .iter()
                .for_each(|index| file.write(&mark(*index)).unwrap());
            Self { _root: root, path }
        }

        fn damage(&self, slot: MarkSlot) {
            let file = OpenOptions::new().write(true).open(&self.path).unwrap();
            file.write_all_at(&[0xff; 16], slot.offset() + 40).unwrap();
        }

        fn read(&self) -> Result<HighWaterMark, RaftLogError> {
            HighWaterFile::open(&self.path).map(|(_, mark)| mark)
        }
    }

    fn mark(index: u64) -> HighWaterMark {
        let log_id = Some(LogId::new(leader_id(2, 1), index));
        HighWaterMark {
            vote: Some(Vote::new_committed(2, 1)),
            tip: LogTip {
                log_id,
                chain: ChainHash([9; 32]),
            },
        }
    }

    #[test]
    fn new_file_marks_an_empty_journal() {
        assert_eq!(World::with_marks(&[]).read().unwrap(), HighWaterMark::EMPTY);
    }

    #[test]
    fn newest_mark_is_read_back() {
        for count in 1..5 {
            let indexes: Vec<u64> = (0..count).collect();
            assert_eq!(World::with_marks(&indexes).read().unwrap(), mark(count - 1));
        }
    }

    #[test]
    fn torn_slot_falls_back_to_the_previous_mark() {
        // Generations 2, 3 and 4 were written: the newest lies in the first slot.
        let world = World::with_marks(&[10, 11, 12]);
        world.damage(MarkSlot::First);
        assert_eq!(world.read().unwrap(), mark(11));
    }

    #[test]
    fn unsynced_marks_never_overwrite_the_synced() {
        let world = World::with_marks(&[10]);
        let (mut file, _) = HighWaterFile::open(&world.path).unwrap();
        (11..=14).for_each(|index| file.raise(&mark(index)).unwrap());
        assert_eq!(world.read().unwrap(), mark(14));
        world.damage(MarkSlot::Second);
        assert_eq!(world.read().unwrap(), mark(10));
    }

    #[test]
    fn next_write_heals_a_damaged_slot() {
        let world = World::with_marks(&[10, 11, 12]);
        world.damage(MarkSlot::First);
        let (mut file, _) = HighWaterFile::open(&world.path).unwrap();
        file.write(&mark(13)).unwrap();
        world.damage(MarkSlot::Second);
        assert_eq!(world.read().unwrap(), mark(13));
    }

    #[test]
    fn two_damaged_slots_are_refused() {
        let world = World::with_marks(&[10, 11]);
        world.damage(MarkSlot::First);
        world.damage(MarkSlot::Second);
        assert!(matches!(
            world.read(),
            Err(RaftLogError::MarkDamaged { .. })
        ));
    }

    #[test]
    fn emptied_file_is_refused() {
        let world = World::with_marks(&[10]);
        fs::write(&world.path, []).unwrap();
        assert!(matches!(
            world.read(),
            Err(RaftLogError::MarkDamaged { .. })
        ));
    }

    #[test]
    fn missing_file_is_refused() {
        let world = World::with_marks(&[10]);
        fs::remove_file(&world.path).unwrap();
        assert!(matches!(
            world.read(),
            Err(RaftLogError::MarkMissing { .. })
        ));
    }
}
