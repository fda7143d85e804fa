//! The address of a backup, as an argument gives it.

use std::path::Path;

use anyhow::Result;
use proofline_backup::Address;
use proofline_client::Backup;

/// Refers to the backup at an address. A directory must exist.
pub(crate) fn open(address: &Path) -> Result<Backup> {
    let address = Address::parse(address)?;
    Ok(match address.tile_directory() {
        Some(directory) => Backup::at(directory),
        None => Backup::in_segments(address.open()?, address.directory()),
    })
}
