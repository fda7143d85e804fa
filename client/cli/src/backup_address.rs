//! The address of a backup, as an argument gives it.

use std::{env, fs::Permissions, os::unix::fs::PermissionsExt as _, path::Path};

use anyhow::{Context as _, Result};
use proofline_backup::{Address, ArchiveAddress, Manifests, continuation_warning};
use proofline_backup_engine::{Backup, BackupError, TileArchive};
use tempfile::TempDir;

use crate::progress;

/// Refers to the backup at an address. A directory must exist.
pub(crate) fn open(address: &Path) -> Result<Backup> {
    let address = Address::parse(address)?;
    Ok(Backup::new(address.open()?, address.directory()))
}

/// Warns whoever expects `AWS_PROFILE` to choose the role, as it does for Amazon's own tools.
pub(crate) fn warn_of_ignored_profile(address: &Path) {
    let has_profile = env::var_os("AWS_PROFILE").is_some_and(|name| !name.is_empty());
    if has_profile && address.to_string_lossy().contains("credentials=platform") {
        errln!(
            "warning: AWS_PROFILE is ignored: without AWS_ACCESS_KEY_ID, credentials=platform uses \
             the role of this machine or pod"
        );
    }
}

/// An archive to read. That of a backup in segments is a temporary copy.
pub(crate) struct OpenArchive {
    pub(crate) tiles: TileArchive,
    _temporary: Option<TempDir>,
}

/// Opens an archive, or the entries of a backup as one.
pub(crate) fn open_archive(path: &Path) -> Result<OpenArchive> {
    let address = match ArchiveAddress::parse(path)? {
        ArchiveAddress::Tiles(directory) => {
            return Ok(OpenArchive {
                tiles: TileArchive::at(&directory),
                _temporary: None,
            });
        }
        ArchiveAddress::Segments(address) => address,
    };

    let objects = address.open()?;
    let manifest = Manifests::read(&*objects)?.newest(&*objects)?;
    let manifest = manifest.with_context(|| address.not_a_backup())?;
    if let Some(segment) = manifest.continuation(&*objects)? {
        errln!("{}", continuation_warning(&segment));
    }

    let temporary = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir();
    let temporary =
        temporary.context("cannot unpack the backup: set TMPDIR to a writable directory")?;
    let spinner = progress::spinner("unpacking the backup");
    let exported = Backup::new(objects, address.directory()).export_archive(temporary.path());
    spinner.finish_and_clear();

    match exported {
        Ok(_) => Ok(OpenArchive {
            tiles: TileArchive::at(temporary.path()),
            _temporary: Some(temporary),
        }),
        Err(BackupError::Archive(error)) => Err(error.into()),
        Err(error) => Err(error.into()),
    }
}
