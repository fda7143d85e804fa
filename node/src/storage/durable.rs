//! File-system steps that must survive a power cut.
//!
//! Each function returns only after the kernel reported the bytes and the directory entry durable.
//! A crash inside one leaves the old content or the new, never a mixture.

use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

/// The mode of a file that only its owner may read.
const OWNER_ONLY: u32 = 0o600;

/// Replaces the content of `path`.
///
/// On return: the file holds `content` after any crash. Before: it holds what it held, and a stray
/// `.new` file may lie beside it, which the next call overwrites.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let staged = path.with_extension("new");
    put(path, &staged, File::create(&staged)?, content)
}

/// Like [`replace`], for an existing file: preserves its permissions and any symlink to it.
pub(crate) fn renew(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    write_as(&path, content, fs::metadata(&path)?.permissions())
}

/// Like [`replace`], for a file that only its owner may ever read.
pub(crate) fn write_secret(path: &Path, content: &[u8]) -> io::Result<()> {
    write_as(path, content, Permissions::from_mode(OWNER_ONLY))
}

fn write_as(path: &Path, content: &[u8], permissions: Permissions) -> io::Result<()> {
    let staged = path.with_extension("new");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(OWNER_ONLY)
        .open(&staged)?;
    file.set_permissions(permissions)?;
    put(path, &staged, file, content)
}

fn put(path: &Path, staged: &Path, mut file: File, content: &[u8]) -> io::Result<()> {
    file.write_all(content)?;
    file.sync_all()?;
    rename(staged, path)
}

/// Renames a file or a directory, and makes the new name durable.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(parent(to)?)
}

/// Makes the names inside `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Makes the files of `directory` that `may_have_changed`, and the names of all, durable.
pub(crate) fn sync_files(
    directory: &Path,
    may_have_changed: impl Fn(&Path) -> bool,
) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() && may_have_changed(&entry.path()) {
            File::open(entry.path())?.sync_all()?;
        }
    }
    sync_directory(directory)
}

/// Creates `directory` (its parent exists) and makes its name durable.
pub(crate) fn create_directory(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    sync_directory(parent(directory)?)
}

fn parent(path: &Path) -> io::Result<&Path> {
    match path.parent() {
        Some(none) if none.as_os_str().is_empty() => Ok(Path::new(".")),
        Some(parent) => Ok(parent),
        None => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "a path without a parent directory",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_file_name_is_in_a_directory_that_can_be_synced() {
        sync_directory(parent(Path::new("log-0.members")).unwrap()).unwrap();
    }
}
