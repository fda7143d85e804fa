//! Reads the entries of one log from an archive of tiles, or from a backup. It checks nothing:
//! callers compare the root.

use std::{
    fmt::Write as _,
    fs, io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf as _, Bytes};
use proofline_backup::{Address, ArchiveAddress, Manifests, Objects, PartRef};
use proofline_proto::logs;

const WIDTH: u64 = 256;

/// One log of an archive.
pub(crate) struct ArchiveReader {
    /// For a backup, its address.
    directory: PathBuf,
    /// Only of a backup in segments.
    segments: Option<(Arc<dyn Objects>, Vec<PartRef>)>,
    /// Its checkpoint.
    pub(crate) note: Vec<u8>,
    pub(crate) size: u64,
}

impl ArchiveReader {
    /// Fails with [`io::ErrorKind::NotFound`] if the log is not there.
    pub(crate) fn open(archive: &Path, log: u32) -> io::Result<Self> {
        match ArchiveAddress::parse(archive)? {
            ArchiveAddress::Tiles(directory) => Self::from_tiles(&directory, log),
            ArchiveAddress::Segments(address) => Self::from_segments(&address, log),
        }
    }

    fn from_segments(address: &Address, log: u32) -> io::Result<Self> {
        let objects = address.open()?;
        let manifest = Manifests::read(&*objects)?.newest(&*objects)?;
        let stored = manifest.and_then(|manifest| manifest.logs.into_iter().nth(log as usize));
        let stored = stored.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::NotFound,
                format!("{address} has no log {log}"),
            )
        })?;

        let note = stored.head.checkpoint;
        let size = logs::note_size(&note)
            .ok_or_else(|| io::Error::other(format!("{address} has no checkpoint of log {log}")))?;
        Ok(Self {
            directory: address.to_string().into(),
            segments: Some((objects, stored.segments)),
            note,
            size,
        })
    }

    fn from_tiles(archive: &Path, log: u32) -> io::Result<Self> {
        let directory = if log == 0 {
            archive.to_owned()
        } else {
            archive.join(format!("log/{log}"))
        };
        let path = directory.join("checkpoint");
        let note = read(&path)?;
        let size = logs::note_size(&note).filter(|size| logs::log_of(*size) == log);
        let size = size.ok_or_else(|| {
            io::Error::other(format!(
                "{} is not a checkpoint of log {log}",
                path.display()
            ))
        })?;
        Ok(Self {
            directory,
            segments: None,
            note,
            size,
        })
    }

    /// Calls `take` with each entry of a range and its index.
    pub(crate) fn each<E: From<io::Error>>(
        &self,
        range: Range<u64>,
        mut take: impl FnMut(u64, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        if range.end > self.size {
            let short = format!(
                "{} ends at {}, and the log at {}: run `proofline evidence archive export` again",
                self.directory.display(),
                self.size,
                range.end
            );
            return Err(io::Error::other(short).into());
        }

        let Some((objects, segments)) = &self.segments else {
            return self.each_in_tiles(range, take);
        };
        for part in segments
            .iter()
            .filter(|part| part.first < range.end && range.start < part.next)
        {
            let entries = (part.first..).zip(part.read_segment(&**objects)?.entries);
            for (index, entry) in entries.filter(|(index, _)| range.contains(index)) {
                take(index, entry)?;
            }
        }
        Ok(())
    }

    fn each_in_tiles<E: From<io::Error>>(
        &self,
        range: Range<u64>,
        mut take: impl FnMut(u64, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        for first in (range.start / WIDTH..range.end.div_ceil(WIDTH)).map(|bundle| bundle * WIDTH) {
            let name = number_path(logs::within(first) / WIDTH);
            let width = WIDTH.min(self.size - first);
            let path = self.directory.join("tile/entries").join(if width == WIDTH {
                name
            } else {
                format!("{name}.p/{width}")
            });

            let mut bundle = Bytes::from(read(&path)?);
            for index in first..first + width {
                let length = bundle
                    .try_get_u16()
                    .ok()
                    .map(usize::from)
                    .filter(|length| *length <= bundle.len());
                let entry =
                    bundle.split_to(length.ok_or_else(|| {
                        io::Error::other(format!("{} is cut short", path.display()))
                    })?);
                if range.contains(&index) {
                    take(index, entry)?;
                }
            }
        }
        Ok(())
    }
}

/// Reads a file. An error names it.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("cannot read {}: {error}", path.display()),
        )
    })
}

/// Formats a tile number as in its path: `x001/x234/067`.
pub(crate) fn number_path(number: u64) -> String {
    let mut groups = vec![number % 1000];
    let mut rest = number / 1000;
    while rest > 0 {
        groups.push(rest % 1000);
        rest /= 1000;
    }
    let mut path = String::new();
    for (position, group) in groups.iter().enumerate().rev() {
        let prefix = if position > 0 { "x" } else { "" };
        let slash = if position > 0 { "/" } else { "" };
        let _ = write!(path, "{prefix}{group:03}{slash}");
    }
    path
}
