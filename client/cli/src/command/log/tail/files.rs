//! The files of `log tail --out`. They are its only state.
//!
//! Each is named after its first entry, and no entry spans two. A reader may have consumed any
//! byte, so a restart removes none: it regenerates the lines of the last entry, and appends what is
//! missing.

use std::{
    collections::VecDeque,
    fs::{self, File, TryLockError},
    io::{self, BufRead as _, BufReader, BufWriter, Seek as _, SeekFrom, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;

use super::arguments::FileFormat;

/// The group is for the log shipper.
const MODE: u32 = 0o640;

#[derive(Clone, Copy)]
pub(super) struct Rotation {
    pub(super) bytes: u64,
    pub(super) keep: usize,
}

pub(super) struct RotatingFiles {
    directory: PathBuf,
    /// The directory, locked.
    handle: File,
    pub(super) format: FileFormat,
    rotation: Rotation,
    /// The first entry of each file, oldest first.
    firsts: VecDeque<u64>,
    newest: Option<BufWriter<File>>,
    /// Size of the newest file, up to its last complete line.
    bytes: u64,
    /// The entry that an earlier run wrote last, until it is compared with the log.
    last: Option<LastEntry>,
    /// What an earlier run wrote after its last whole line.
    fragment: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq)]
struct LastEntry {
    index: u64,
    leaf: String,
    lines: usize,
}

#[derive(Deserialize)]
struct OutputLine {
    unmapped: EntryMark,
}

#[derive(Deserialize)]
struct EntryMark {
    entry_index: String,
    leaf: String,
}

fn suffix(format: FileFormat) -> &'static str {
    match format {
        FileFormat::Ocsf => ".ocsf.jsonl",
        FileFormat::Json => ".entries.jsonl",
    }
}

impl RotatingFiles {
    /// Opens a directory, or makes it. Files that are there decide the format.
    pub(super) fn open(directory: &Path, format: FileFormat, rotation: Rotation) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let handle = File::open(directory)?;
        match handle.try_lock() {
            Err(TryLockError::WouldBlock) => bail!("another `proofline log tail` writes here"),
            locked => locked?,
        }

        let names = fs::read_dir(directory)?
            .map(|file| Ok(file?.file_name()))
            .collect::<io::Result<Vec<_>>>()?;
        let firsts = |format| {
            let numbers = names.iter().filter_map(|name| {
                name.to_str()?
                    .strip_suffix(suffix(format))
                    .filter(|digits| digits.len() == 16)
            });
            let mut firsts: Vec<u64> = numbers.filter_map(|digits| digits.parse().ok()).collect();
            firsts.sort_unstable();
            (!firsts.is_empty()).then(|| (format, firsts.into()))
        };
        let (format, firsts) = [format, FileFormat::Ocsf, FileFormat::Json]
            .into_iter()
            .find_map(firsts)
            .unwrap_or((format, VecDeque::new()));

        let directory = directory.to_owned();
        let mut files = Self {
            directory,
            handle,
            format,
            rotation,
            firsts,
            newest: None,
            bytes: 0,
            last: None,
            fragment: Vec::new(),
        };
        if let Some(path) = files.firsts.back().map(|first| files.path(*first)) {
            files
                .read_newest(&path)
                .with_context(|| path.display().to_string())?;
        }
        Ok(files)
    }

    fn path(&self, first: u64) -> PathBuf {
        self.directory
            .join(format!("{first:016}{}", suffix(self.format)))
    }

    fn read_newest(&mut self, path: &Path) -> Result<()> {
        let mut file = BufReader::new(File::options().read(true).write(true).open(path)?);
        for number in 1_u64.. {
            self.fragment.clear();
            file.read_until(b'\n', &mut self.fragment)?;
            if !self.fragment.ends_with(b"\n") {
                break;
            }

            let damaged = || {
                format!(
                    "line {number} is damaged. Delete it and all lines after it: the next run \
                     writes them again"
                )
            };
            let OutputLine {
                unmapped: EntryMark { entry_index, leaf },
            } = serde_json::from_slice(&self.fragment).with_context(damaged)?;
            let index = entry_index.parse().with_context(damaged)?;

            let before = self
                .last
                .as_ref()
                .filter(|last| last.index == index)
                .map_or(0, |last| last.lines);
            self.last = Some(LastEntry {
                index,
                leaf,
                lines: before + 1,
            });
            self.bytes += self.fragment.len() as u64;
        }
        self.newest = Some(BufWriter::new(file.into_inner()));
        Ok(())
    }

    /// Returns the entry to write first after opening; `None` without files.
    pub(super) fn resumes_at(&self) -> Option<u64> {
        self.last
            .as_ref()
            .map(|last| last.index)
            .or(self.firsts.back().copied())
    }

    /// Writes the lines of the next entry, each with its newline, and tells whether any was new.
    pub(super) fn write(&mut self, index: u64, leaf: &str, lines: &[String]) -> Result<bool> {
        let present = match self.last.take().filter(|last| last.index == index) {
            Some(last) => {
                ensure!(
                    last.leaf == leaf,
                    "entry {index} in the files is not the ledger's: they are from another \
                     ledger, or were changed"
                );
                last.lines
            }
            None => 0,
        };

        let is_full = self.bytes >= self.rotation.bytes && present == 0 && self.fragment.is_empty();
        if is_full || self.newest.is_none() {
            self.begin_file(index)?;
        }

        let file = self.newest.as_mut().context("no file is open")?;
        for line in lines.iter().skip(present) {
            let missing = match line
                .as_bytes()
                .strip_prefix(std::mem::take(&mut self.fragment).as_slice())
            {
                Some(missing) => missing,
                // A power cut left zeros, or another release began the line.
                None => {
                    file.get_ref().set_len(self.bytes)?;
                    file.seek(SeekFrom::Start(self.bytes))?;
                    line.as_bytes()
                }
            };
            file.write_all(missing)?;
            self.bytes += line.len() as u64;
        }
        Ok(present < lines.len())
    }

    fn begin_file(&mut self, first: u64) -> io::Result<()> {
        // A restart reads only the newest file, so the others must be whole.
        self.sync()?;
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(MODE)
            .open(self.path(first))?;
        self.handle.sync_all()?;
        self.newest = Some(BufWriter::new(file));
        self.bytes = 0;
        self.firsts.push_back(first);

        while self.firsts.len() > self.rotation.keep
            && let Some(oldest) = self.firsts.pop_front()
        {
            fs::remove_file(self.path(oldest)).or_else(|error| {
                if error.kind() == io::ErrorKind::NotFound {
                    Ok(())
                } else {
                    Err(error)
                }
            })?;
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        let Some(file) = &mut self.newest else {
            return Ok(());
        };
        file.flush()?;
        file.get_ref().sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: Rotation = Rotation {
        bytes: 130,
        keep: usize::MAX,
    };

    fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
        let mut paths: Vec<_> = fs::read_dir(directory)
            .unwrap()
            .map(|it| it.unwrap().path())
            .collect();
        paths.sort();
        paths
            .into_iter()
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    /// Writes up to entry 4, with one to three lines for each.
    fn run(directory: &Path, leaf: &str, rotation: Rotation) -> Result<()> {
        let mut files = RotatingFiles::open(directory, FileFormat::Ocsf, rotation)?;
        for index in files.resumes_at().unwrap_or(0)..5 {
            let line = |n| {
                format!(
                    "{{\"é\":{n},\"unmapped\":{{\"entry_index\":\"{index}\",\"leaf\":\"{leaf}\"}}}}\n"
                )
            };
            files.write(index, leaf, &(0..=index % 3).map(line).collect::<Vec<_>>())?;
        }
        Ok(files.sync()?)
    }

    #[test]
    fn write_interrupted_at_any_byte_resumes() {
        let directory = tempfile::tempdir_in("/dev/shm").unwrap();
        run(directory.path(), "a", SMALL).unwrap();
        let whole = contents(directory.path());
        assert_eq!(whole.len(), 3);
        for (place, (path, bytes)) in whole.iter().enumerate() {
            for (end, zeros) in (0..bytes.len())
                .flat_map(|end| [(end, 0), (end, 99)])
                .chain([(bytes.len(), 0)])
            {
                whole[place + 1..]
                    .iter()
                    .for_each(|(later, _)| fs::remove_file(later).unwrap());
                fs::write(path, [&bytes[..end], &vec![0; zeros]].concat()).unwrap();
                run(directory.path(), "a", SMALL).unwrap();
                assert_eq!(
                    contents(directory.path()),
                    whole,
                    "file {place}, {end} bytes, {zeros} zeros"
                );
            }
        }
    }

    #[test]
    fn foreign_and_damaged_files_are_untouched() {
        let directory = tempfile::tempdir().unwrap();
        run(directory.path(), "a", Rotation { keep: 2, ..SMALL }).unwrap();
        let before = contents(directory.path());
        assert_eq!(before.len(), 2);
        assert!(
            run(directory.path(), "b", SMALL)
                .unwrap_err()
                .to_string()
                .contains("another ledger")
        );
        assert_eq!(contents(directory.path()), before);
        fs::write(&before[1].0, "notes\n").unwrap();
        assert!(
            format!("{:#}", run(directory.path(), "a", SMALL).unwrap_err())
                .contains("line 1 is damaged")
        );
    }
}
