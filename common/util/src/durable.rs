//! File-system steps that must survive a power cut.
//!
//! Each function returns only after the kernel reported the bytes and the directory entry durable.
//! A crash inside one leaves the old content or the new, never a mixture.

use std::{
    fs::{self, File, OpenOptions},
    hash::{BuildHasher as _, RandomState},
    io::{self, Read as _, Write},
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

/// Who may read a new file. A replaced one keeps its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Whoever the umask allows.
    Default,
    Owner,
}

/// A file that is written to a temporary path until it is complete.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    temporary: PathBuf,
    /// Whether it takes over the permissions of the file that it replaces.
    inherits: bool,
}

impl AtomicFile {
    /// Creates a temporary file next to `path`. Its name is random, so writers may overlap.
    pub fn create(path: &Path, readers: Readers) -> io::Result<Self> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
        let random = RandomState::new().hash_one(name) >> 32;
        Self::create_at(
            path.with_file_name(format!(".{}.{random:08x}.part", name.display())),
            readers,
        )
    }

    /// Like [`Self::create`], but a private file stays so whichever file it replaces.
    pub fn create_export(path: &Path, readers: Readers) -> io::Result<Self> {
        let mut file = Self::create(path, readers)?;
        file.inherits = readers == Readers::Default;
        Ok(file)
    }

    /// For the only writer of a file. The name is fixed, so crashes leave one stray file at most.
    fn create_alone(path: &Path, readers: Readers) -> io::Result<Self> {
        let temporary = path.with_extension("new");
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Self::create_at(temporary, readers),
        }
    }

    fn create_at(temporary: PathBuf, readers: Readers) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        if readers == Readers::Owner {
            // Elsewhere a new file has the access list of its directory.
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        }
        let file = options.write(true).create_new(true).open(&temporary)?;
        Ok(Self {
            file,
            temporary,
            inherits: true,
        })
    }

    pub fn as_file(&self) -> &File {
        &self.file
    }

    /// Moves the file to `path`, durably.
    pub fn finish(self, path: &Path, existing: IfExists) -> io::Result<()> {
        if let (IfExists::Replaced, Ok(before)) = (existing, fs::metadata(path))
            && self.inherits
        {
            self.file.set_permissions(before.permissions())?;
        }
        self.file.sync_all()?;

        match existing {
            IfExists::Replaced => fs::rename(&self.temporary, path)?,
            IfExists::Kept => self.persist_new(path)?,
        }

        // A second link to a secret must not return after a crash.
        drop(self);
        sync_parent(path)
    }

    /// Like [`Self::finish`], after writing `content`.
    pub fn finish_with(
        mut self,
        content: &[u8],
        path: &Path,
        existing: IfExists,
    ) -> io::Result<()> {
        self.write_all(content)?;
        self.finish(path, existing)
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

impl io::Seek for AtomicFile {
    fn seek(&mut self, position: io::SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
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
    write_export(path, bytes, existing, Readers::Default)
}

/// Like [`write_file`]. With [`Readers::Owner`], also a file that replaces a readable one is private.
pub fn write_export(
    path: &Path,
    bytes: &[u8],
    existing: IfExists,
    readers: Readers,
) -> io::Result<()> {
    write_export_with(path, existing, readers, |file| file.write_all(bytes))
}

/// Like [`write_export`], for content that is not in memory.
pub fn write_export_with(
    path: &Path,
    existing: IfExists,
    readers: Readers,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let is_stream =
        fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
    if is_stream || path.starts_with("/dev") || path.starts_with("/proc") {
        return write(&mut File::create(path)?);
    }

    let path = &link_target(path);
    let mut file = AtomicFile::create_export(path, readers)?;
    write(&mut file)?;
    file.finish(path, existing)
}

/// Returns the directory for large temporary files. It is not `/tmp`, which is often in memory.
pub fn spool_directory() -> PathBuf {
    std::env::var_os("TMPDIR").map_or("/var/tmp".into(), PathBuf::from)
}

/// Writes a file atomically and durably. Only its owner can read a new one.
pub fn write_secret_file(path: &Path, bytes: &[u8], existing: IfExists) -> io::Result<()> {
    let path = &link_target(path);
    AtomicFile::create(path, Readers::Owner)?.finish_with(bytes, path, existing)
}

/// Replaces a file that no other writer has. A crash may leave a `.new` file beside it, which the
/// next call removes.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    AtomicFile::create_alone(path, Readers::Default)?.finish_with(content, path, IfExists::Replaced)
}

/// Like [`replace`]. Only its owner can read a new file.
pub fn write_secret(path: &Path, content: &[u8]) -> io::Result<()> {
    AtomicFile::create_alone(path, Readers::Owner)?.finish_with(content, path, IfExists::Replaced)
}

/// Like [`replace`], for an existing file. A symbolic link to it stays one.
pub fn renew(path: &Path, content: &[u8]) -> io::Result<()> {
    write_secret(&fs::canonicalize(path)?, content)
}

/// Overwrites a file with zeros, in place: removing it would leave its content in free blocks.
pub fn overwrite_with_zeros(path: &Path) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    io::copy(&mut io::repeat(0).take(file.metadata()?.len()), &mut file)?;
    file.sync_all()
}

/// Renames a file or a directory, and makes the new name durable.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Creates `directory`, whose parent exists, and makes its name durable.
pub fn create_directory(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    sync_parent(directory)
}

/// Makes the files of `directory` that `may_have_changed`, and the names of all, durable.
pub fn sync_files(directory: &Path, may_have_changed: impl Fn(&Path) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() && may_have_changed(&entry.path()) {
            File::open(entry.path())?.sync_all()?;
        }
    }
    sync_directory(directory)
}

/// Makes the names inside `directory` durable.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    // Windows does not open a directory as a file.
    if cfg!(unix) {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// Makes the name of a file or a directory durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    sync_directory(parent.unwrap_or(Path::new(".")))
}

/// Returns the file that a symbolic link names, so that a write keeps the link.
fn link_target(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn bare_file_name_is_in_a_directory_that_can_be_synced() {
        sync_parent(Path::new("log-0.members")).unwrap();
    }

    #[test]
    fn secret_is_private_despite_a_stray_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log.key");
        fs::write(path.with_extension("new"), "left by a crash").unwrap();

        write_secret(&path, b"key").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"key");
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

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
        let begun = AtomicFile::create(&path, Readers::Default).unwrap();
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
