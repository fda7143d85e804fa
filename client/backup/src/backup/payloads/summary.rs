//! What a run remembers of the backup's entries, so that the next one reads only those that are new.
//!
//! It has the entries that bear on erasure, and the right edge of the log's tree where it ends. The next
//! run continues that tree, and must arrive at the backup's checkpoint. So a summary of other entries,
//! as before a restore, is noticed, and then all entries are read again.
//!
//! The file is with the keys, where only someone who could destroy them can write. Its checksum is keyed
//! with the id that binds them to their backup.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use proofline_util::durable;
use prost::Message;

use super::holds::SavedSessions;

const FILE: &str = "history-summary";
/// Change it when another kind of entry bears on erasure: an older summary lacks those.
const CONTEXT: &str = "proofline backup history summary 2";

#[derive(Clone, PartialEq, Message)]
pub(super) struct Summary {
    /// The index after the last entry that was read.
    #[prost(uint64, tag = "1")]
    pub(super) size: u64,
    /// The roots of the full subtrees of that entry's log.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(super) peaks: Vec<Vec<u8>>,
    /// Their exact bytes, in order.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) entries: Vec<Bytes>,
    #[prost(fixed64, tag = "4")]
    pub(super) last_committed_ns: u64,
    #[prost(message, required, tag = "5")]
    pub(super) sessions: SavedSessions,
}

pub(super) struct SummaryFile {
    path: PathBuf,
    key: [u8; 32],
}

impl SummaryFile {
    pub(super) fn new(keys: &Path, key_directory_id: &[u8]) -> Self {
        Self {
            path: keys.join(FILE),
            key: blake3::derive_key(CONTEXT, key_directory_id),
        }
    }

    /// Returns `None` if it is missing, damaged, or of another backup.
    pub(super) fn read(&self) -> Option<Summary> {
        let stored = fs::read(&self.path).ok()?;
        let (checksum, content) = stored.split_first_chunk::<32>()?;
        let is_intact = blake3::keyed_hash(&self.key, content) == *checksum;
        Summary::decode(content).ok().filter(|_| is_intact)
    }

    pub(super) fn write(&self, summary: &Summary) -> io::Result<()> {
        let content = summary.encode_to_vec();
        let checksum = blake3::keyed_hash(&self.key, &content);
        durable::write_secret(&self.path, &[checksum.as_bytes(), &content[..]].concat())
    }
}
