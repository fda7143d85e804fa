//! The directory that the nodes share for ended logs. A copy in it is written once, and counts only
//! when it is finished.
//!
//! ```text
//! proofline-shared-logs              tells this directory from an empty mount point
//! <origin>-<root>/<writer>-<n>/      one copy of a log: the files of its database
//! <origin>-<root>/<writer>-<n>/done  their names and sizes, and a last line `end`
//! ```
//!
//! A writer copies the files, reads all of them back, and then writes `done`. Nothing is renamed or
//! locked, because a mounted bucket can do neither. Two writers may therefore both finish a copy.
//!
//! For example, node 1 is killed while it copies log 0, and leaves a folder without `done`. Node 2
//! finishes a copy beside it, which every node then serves. Node 1 deletes its folder when it returns,
//! if the mount allows that.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use proofline_ledger::{EntryIndex, Frontier, LogHash, TreeHash as _, listing};
use proofline_proto::{logs, v1};
use proofline_util::durable;

use super::{EndedLog, SnapshotFiles, StoreError, database};

pub(crate) const MARKER: &str = "proofline-shared-logs";
const DONE: &str = "done";
/// A `done` without this line was cut, by a crash or by damage, and finishes no copy.
const LAST_LINE: &str = "end\n";
const CHUNK_BYTES: u64 = 4 << 20;
const ENTRIES_AT_ONCE: usize = 1_024;
/// An unfinished copy that has not changed for this long is taken for abandoned.
const WRITER_TIMEOUT: Duration = Duration::from_mins(2);

/// Every method may block for as long as the mount does.
#[derive(Clone, Debug)]
pub(crate) struct SharedDir(pub(crate) PathBuf);

/// Whether a node has finished writing a folder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FolderState {
    Finished,
    Unfinished,
}

impl SharedDir {
    /// Returns whether the directory has its marker. It is an error if there is no directory.
    pub(crate) fn is_marked(&self) -> io::Result<bool> {
        fs::read_dir(&self.0)?;
        self.0.join(MARKER).try_exists()
    }

    /// Returns the finished copies of a log, in the same order on every node.
    pub(crate) fn copies(&self, end: &v1::Predecessor) -> io::Result<Vec<PathBuf>> {
        self.folders(end, FolderState::Finished)
    }

    /// Opens the first copy of a log that looks intact.
    pub(crate) fn open(&self, end: &v1::Predecessor) -> Option<EndedLog> {
        let open = |copy: &PathBuf| {
            check_files(copy).ok()?;
            EndedLog::open(copy, end).ok()
        };
        self.copies(end).ok()?.iter().find_map(open)
    }

    /// Tries to delete what this writer has left unfinished. Returns whether another one is at work.
    pub(crate) fn clean(&self, end: &v1::Predecessor, writer: &str) -> Result<bool, StoreError> {
        let mut is_busy = false;
        for folder in self
            .folders(end, FolderState::Unfinished)
            .map_err(failed(&self.0))?
        {
            let name = folder.file_name().unwrap_or_default().to_string_lossy();
            if !name.starts_with(writer) {
                is_busy |= has_changed_lately(&folder);
            } else if let Err(error) = fs::remove_dir_all(&folder) {
                tracing::info!(%error, folder = %folder.display(), "an unfinished copy stays");
            }
        }
        Ok(is_busy)
    }

    /// Adds a copy of the finished log in `own`, unless `is_wanted` turns false first. `step` reports
    /// progress. A failure leaves no finished copy.
    pub(crate) fn add(
        &self,
        own: &Path,
        end: &v1::Predecessor,
        writer: &str,
        is_wanted: impl Fn() -> bool,
        step: impl Fn(),
    ) -> Result<(), StoreError> {
        let number = getrandom::u32().map_err(|error| failed(&self.0)(error.into()))?;
        let copy = self.folder(end).join(format!("{writer}-{number:08x}"));

        let fill = || {
            self.mark().map_err(failed(&self.0))?;
            durable::create_directory(&self.folder(end))
                .and_then(|()| durable::create_directory(&copy))
                .map_err(failed(&copy))?;

            let mut names = String::new();
            for file in SnapshotFiles::named(own.to_owned()).list()? {
                copy_file(&file.path, &copy.join(&file.name), &step).map_err(failed(&copy))?;
                names += &format!("{} {}\n", file.name, file.size_bytes);
            }
            durable::sync_directory(&copy).map_err(failed(&copy))?;
            check_whole(&copy, end, &step)?;
            Ok(is_wanted().then_some(names + LAST_LINE))
        };

        match fill() {
            Ok(Some(names)) => write_new(&copy.join(DONE), &names).map_err(failed(&copy)),
            unfinished => {
                drop(fs::remove_dir_all(&copy));
                unfinished.map(drop)
            }
        }
    }

    pub(crate) fn mark(&self) -> io::Result<()> {
        if self.is_marked()? {
            return Ok(());
        }

        let text = "Proofline's nodes keep ended logs here. Do not delete this file.\n";
        write_new(&self.0.join(MARKER), text).or_else(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Ok(()),
            _ => Err(error),
        })
    }

    /// A restore can reuse a log's number, and even its origin, so the name also has the root.
    fn folder(&self, end: &v1::Predecessor) -> PathBuf {
        let name = folder_prefix(&end.origin) + &hex::encode(&end.root);
        self.0.join(name)
    }

    /// Returns whether a log with this origin has ended, and a node has begun to copy it.
    pub(crate) fn has_origin(&self, origin: &str) -> io::Result<bool> {
        let is_root = |rest: &str| rest.len() == 64 && hex::decode(rest).is_ok();
        let prefix = folder_prefix(origin);

        for entry in fs::read_dir(&self.0)? {
            let name = entry?.file_name();
            if name
                .to_string_lossy()
                .strip_prefix(&prefix)
                .is_some_and(is_root)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn folders(
        &self,
        end: &v1::Predecessor,
        folder_state: FolderState,
    ) -> io::Result<Vec<PathBuf>> {
        let listed = match fs::read_dir(self.folder(end)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            listed => listed?,
        };

        let mut folders = Vec::new();
        for entry in listed {
            let path = entry?.path();

            // What cannot be read may be a finished copy, so it is checked, and never cleaned.
            let is_file = fs::metadata(&path).is_ok_and(|it| !it.is_dir());
            let is_unfinished = matches!(listed_files(&path), Ok(None));
            if !is_file && is_unfinished == (folder_state == FolderState::Unfinished) {
                folders.push(path);
            }
        }
        folders.sort();
        Ok(folders)
    }
}

fn folder_prefix(origin: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '.' || it == '-';
    let origin = origin.replace(|it| !is_plain(it), "_");
    let tail = origin.get(origin.len().saturating_sub(150)..).unwrap_or("");
    format!("{tail}-")
}

/// Checks that a finished copy has each of its files, at its size.
pub(crate) fn check_files(copy: &Path) -> Result<(), StoreError> {
    let unreadable = || StoreError::Corrupted {
        reason: format!("its file `{DONE}` cannot be read"),
    };
    let names = listed_files(copy).map_err(failed(copy))?;

    for line in names.ok_or_else(unreadable)?.lines() {
        let (name, size) = line.split_once(' ').ok_or_else(unreadable)?;
        let path = copy.join(name);
        let found = fs::metadata(&path).map_err(failed(&path))?.len();
        if found.to_string() != size {
            let reason = format!("{name} has {found} bytes, and not {size}");
            return Err(StoreError::Corrupted { reason });
        }
    }
    Ok(())
}

/// Returns the lines of `done` that name files; `None` if the copy is not finished.
fn listed_files(copy: &Path) -> io::Result<Option<String>> {
    let bytes = match fs::read(copy.join(DONE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.strip_suffix(LAST_LINE).map(str::to_owned))
}

/// Reads every row of a copy with its checksum, and checks that its entries give the log's root.
pub(crate) fn check_whole(
    copy: &Path,
    end: &v1::Predecessor,
    step: impl Fn(),
) -> Result<(), StoreError> {
    database::read_all_at(copy, &step)?;
    let log = EndedLog::open(copy, end)?;

    let mut tree = Frontier::<LogHash>::default();
    loop {
        let next = EntryIndex(logs::start(end.size) + tree.size());
        let entries = listing::entries(&*log.state, next, EntryIndex(end.size), ENTRIES_AT_ONCE)?;
        if entries.is_empty() {
            break;
        }
        entries
            .iter()
            .for_each(|entry| tree.push(LogHash::leaf(entry), |_, _| ()));
        step();
    }

    if tree.root().0[..] == end.root {
        return Ok(());
    }
    let reason = "its entries do not give the log's root".to_owned();
    Err(StoreError::Corrupted { reason })
}

fn copy_file(from: &Path, to: &Path, step: impl Fn()) -> io::Result<()> {
    let (mut from, mut to) = (File::open(from)?, File::create_new(to)?);
    while io::copy(&mut (&mut from).take(CHUNK_BYTES), &mut to)? > 0 {
        step();
    }
    to.sync_all()
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    durable::sync_parent(path)
}

fn has_changed_lately(folder: &Path) -> bool {
    let age = |entry: fs::DirEntry| entry.metadata().ok()?.modified().ok()?.elapsed().ok();
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(age).any(|age| age < WRITER_TIMEOUT)
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    move |source| StoreError::File {
        action: "using",
        path: path.to_owned(),
        source,
    }
}
