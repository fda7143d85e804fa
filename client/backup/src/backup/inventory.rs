//! The inventory of one log in a backup in tiles: the hash of each of its files.

use std::collections::BTreeMap;

use proofline_proto::{logs, v1};
use prost::Message;

use super::{BackupError, directory::Directory};

#[derive(Clone, PartialEq, Message)]
pub(super) struct Inventory {
    /// A second copy.
    #[prost(message, required, tag = "1")]
    pub(super) head: v1::BackupHead,
    /// By path, relative to the backup.
    #[prost(btree_map = "string, message", tag = "2")]
    pub(super) files: BTreeMap<String, FileRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FileRecord {
    #[prost(bytes = "vec", tag = "2")]
    blake3: Vec<u8>,
}

/// The result of loading an inventory.
pub(super) enum InventoryState {
    Intact(Inventory),
    Damaged,
    Missing,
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

    /// Returns the files that are missing, or differ from their records.
    pub(super) fn damaged(&self, directory: &Directory) -> Result<Vec<String>, BackupError> {
        let mut damaged = Vec::new();
        for (path, record) in &self.files {
            if directory
                .read(path)?
                .is_none_or(|content| blake3::hash(&content) != record.blake3[..])
            {
                damaged.push(path.clone());
            }
        }
        Ok(damaged)
    }

    /// Returns the index after the last entry that it covers.
    pub(super) fn size(&self) -> Option<u64> {
        logs::note_size(&self.head.checkpoint)
    }
}
