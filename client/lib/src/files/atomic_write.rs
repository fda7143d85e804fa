//! Atomic file writes: after a crash, a file is either complete or absent.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    path::{Path, PathBuf},
};

/// What to do if the file already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    /// Keep it, and write nothing.
    Kept,
    /// Replace it.
    Replaced,
}

/// A file that is written to a temporary path until it is complete.
#[derive(Debug)]
pub(crate) struct AtomicFile {
    file: File,
    temporary: PathBuf,
}

impl AtomicFile {
    /// Creates a temporary file next to `path`.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Self::create_with(path, OpenOptions::new())
    }

    fn create_with(path: &Path, mut options: OpenOptions) -> io::Result<Self> {
        let name = path
            .file_name()
            .ok_or(io::ErrorKind::InvalidFilename)?
            .to_string_lossy();
        // A random name, because a crashed process may have left a temporary file.
        let beside = path.with_file_name(format!(".{name}.{:08x}.part", getrandom::u32()?));
        let file = options.write(true).create_new(true).open(&beside)?;
        Ok(Self {
            file,
            temporary: beside,
        })
    }

    /// Moves the file to `path`, durably.
    pub(crate) fn finish(self, path: &Path, existing: IfExists) -> io::Result<()> {
        self.file.sync_all()?;
        match existing {
            IfExists::Replaced => {
                if let Ok(before) = fs::metadata(path) {
                    self.file.set_permissions(before.permissions())?;
                }
                fs::rename(&self.temporary, path)?;
            }
            IfExists::Kept => self.persist_new(path)?,
        }
        let directory = path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        File::open(directory)?.sync_all()
    }

    /// A hard link fails if the file exists, whereas a rename would replace it. Rename is the
    /// fallback on file systems without links.
    fn persist_new(&self, path: &Path) -> io::Result<()> {
        match fs::hard_link(&self.temporary, path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists && !path.try_exists()? => {
                fs::rename(&self.temporary, path)
            }
            linked => linked,
        }
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Removes the temporary file.
impl Drop for AtomicFile {
    fn drop(&mut self) {
        // After a rename there is nothing left to remove.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Writes a file atomically and durably. A path that is not a regular file, such as a terminal or a
/// pipe, is written directly, as is everything under `/dev` and `/proc`.
///
/// # Errors
/// Any I/O error; [`io::ErrorKind::AlreadyExists`] if the file exists and must be kept.
pub fn write_file(path: &Path, bytes: &[u8], existing: IfExists) -> io::Result<()> {
    let is_stream =
        fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
    if is_stream || path.starts_with("/dev") || path.starts_with("/proc") {
        return fs::write(path, bytes);
    }
    // Write to a symbolic link's target, and keep the link.
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut file = AtomicFile::create(path)?;
    file.write_all(bytes)?;
    file.finish(path, existing)
}

/// Writes a file atomically and durably. Only its owner can read a new one.
pub(crate) fn write_secret_file(path: &Path, bytes: &[u8], existing: IfExists) -> io::Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut file = AtomicFile::create_with(path, options)?;
    file.write_all(bytes)?;
    file.finish(path, existing)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn write_is_atomic_and_leaves_no_temp_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.proof");
        write_file(&path, b"first", IfExists::Kept).unwrap();
        assert_eq!(
            write_file(&path, b"second", IfExists::Kept)
                .unwrap_err()
                .kind(),
            io::ErrorKind::AlreadyExists
        );
        assert_eq!(fs::read(&path).unwrap(), b"first");
        write_file(&path, b"third", IfExists::Replaced).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"third");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        write_file(&link, b"fourth", IfExists::Replaced).unwrap();
        assert_eq!(
            fs::read(&path).unwrap(),
            b"fourth",
            "what the link names is written"
        );
        assert!(
            fs::symlink_metadata(&link).unwrap().is_symlink()
                && fs::metadata(&path).unwrap().permissions().mode() & 0o777 == 0o600
        );
        fs::remove_file(link).unwrap();
        let begun = AtomicFile::create(&path).unwrap();
        assert_eq!(
            fs::read_dir(directory.path()).unwrap().count(),
            2,
            "the temporary file is beside the target"
        );
        drop(begun);
        write_file(Path::new("/dev/null"), b"nobody", IfExists::Kept).unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
