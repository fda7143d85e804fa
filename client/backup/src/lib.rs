//! Writes, checks and repairs backups and archives. [`proofline_backup`] has the format of a backup,
//! which the node reads too.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]

mod backup;
mod error_kind;
mod tile;
mod tile_archive;

pub use backup::{
    Backup, BackupCheck, BackupError, BackupReport, BackupUpdateError, PayloadBackupCheck,
    PayloadBackupError, PayloadBackupReport,
};
pub use tile_archive::{ArchiveFinding, ArchiveReport, TileArchive, TileArchiveError};
