//! The inventory of one log: the size and hash of each of its files, and which run checked it last.
//!
//! Invariant: a file is recorded only after it was verified against a trusted checkpoint. So a file
//! that still has its recorded hash is intact, and a later run need not verify it again. Without an
//! inventory, a run verifies the whole log and writes one.

use std::collections::BTreeMap;

use proofline_proto::{logs, v1};
use prost::Message;

use super::{BackupError, directory::Directory};

/// Runs count from 1. A file that was found damaged keeps this number until a run has repaired its
/// log.
const DAMAGED: u64 = 0;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Inventory {
    /// A second copy, from which the head, the checkpoint and the genesis are repaired without a
    /// node.
    #[prost(message, required, tag = "1")]
    pub(super) head: v1::BackupHead,
    /// By path, relative to the backup.
    #[prost(btree_map = "string, message", tag = "2")]
    pub(super) files: BTreeMap<String, FileRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FileRecord {
    #[prost(uint64, tag = "1")]
    pub(super) size: u64,
    #[prost(bytes = "vec", tag = "2")]
    blake3: Vec<u8>,
    /// The run that wrote or read it last. A counter, because a clock may be set back.
    #[prost(uint64, tag = "3")]
    pub(super) checked_in_run: u64,
}

/// The result of loading an inventory.
pub(super) enum InventoryState {
    Intact(Inventory),
    Damaged,
    Missing,
}

impl FileRecord {
    pub(super) fn of(content: &[u8], run: u64) -> Self {
        Self {
            size: content.len() as u64,
            blake3: blake3::hash(content).as_bytes().to_vec(),
            checked_in_run: run,
        }
    }

    pub(super) fn matches(&self, content: &[u8]) -> bool {
        blake3::hash(content) == self.blake3[..]
    }
}

impl Inventory {
    pub(super) fn path(log: u32) -> String {
        format!("signatures/{log}/inventory")
    }

    pub(super) fn load(directory: &Directory, log: u32) -> Result<InventoryState, BackupError> {
        let Some(file) = directory.read(&Self::path(log))? else {
            return Ok(InventoryState::Missing);
        };
        let content = file
            .split_last_chunk::<32>()
            .filter(|(content, checksum)| blake3::hash(content) == **checksum);
        Ok(content
            .and_then(|(content, _)| Self::decode(content).ok())
            .map_or(InventoryState::Damaged, InventoryState::Intact))
    }

    pub(super) fn save(&self, directory: &Directory, log: u32) -> Result<(), BackupError> {
        let mut file = self.encode_to_vec();
        file.extend(blake3::hash(&file).as_bytes());
        directory.write(&Self::path(log), &file)
    }

    /// Returns the index after the last entry that it covers.
    pub(super) fn size(&self) -> Option<u64> {
        logs::note_size(&self.head.checkpoint)
    }

    pub(super) fn damaged(&self) -> impl Iterator<Item = &String> {
        self.files
            .iter()
            .filter(|(_, record)| record.checked_in_run == DAMAGED)
            .map(|(path, _)| path)
    }
}

/// Compares the size of every file with its record, and rereads the least recently checked files,
/// up to `reread_bytes`. Marks damaged and missing files, and returns the number of this run.
pub(super) fn scrub<'a>(
    directory: &Directory,
    inventories: impl Iterator<Item = &'a mut Inventory>,
    reread_bytes: u64,
) -> Result<u64, BackupError> {
    let mut files: Vec<_> = inventories
        .flat_map(|inventory| &mut inventory.files)
        .collect();
    files.sort_by_key(|(_, record)| record.checked_in_run);
    let run = files
        .last()
        .map_or(DAMAGED, |(_, record)| record.checked_in_run)
        .saturating_add(1);
    let mut left = reread_bytes;
    for (path, record) in files
        .into_iter()
        .filter(|(_, record)| record.checked_in_run != DAMAGED)
    {
        if directory.size(path)? != Some(record.size) {
            record.checked_in_run = DAMAGED;
        } else if left > 0 {
            left = left.saturating_sub(record.size);
            record.checked_in_run = if directory
                .read(path)?
                .is_some_and(|content| record.matches(&content))
            {
                run
            } else {
                DAMAGED
            };
        }
    }
    Ok(run)
}
