//! Reads evidence. A zip file is read in parts, so that memory does not grow with it.
//!
//! Invariant: a part is the same whenever it is read. A verifier reads a page once to check it and
//! again to use it, so a file that changes in between must fail.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    ops::Range,
    path::Path,
    sync::{Mutex, OnceLock, PoisonError},
};

use crate::text_file::read_evidence;

/// The first bytes of a zip file.
pub const ZIP_PREFIX: &[u8] = b"PK\x03\x04";
const BLOCK_BYTES: usize = 16 << 10;

/// A file of evidence.
#[derive(Debug)]
pub enum Evidence {
    Whole(Vec<u8>),
    Zip(PinnedFile),
}

/// The bytes of a file of evidence.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    Whole(&'a [u8]),
    Zip(&'a PinnedFile),
}

/// An open file, and the digest of each of its blocks.
pub struct PinnedFile {
    reader: Mutex<Box<dyn ReadSeek>>,
    size: usize,
    digests: Vec<blake3::Hash>,
    failure: OnceLock<String>,
}

trait ReadSeek: Read + Seek + Send {}

impl<T: Read + Seek + Send> ReadSeek for T {}

impl Evidence {
    /// Opens a zip file. Anything else, and a pipe, is [read whole](read_evidence).
    pub fn open(path: &Path) -> io::Result<Self> {
        if path.is_file() {
            let (file, mut prefix) = (File::open(path)?, Vec::new());
            (&file)
                .take(ZIP_PREFIX.len() as u64)
                .read_to_end(&mut prefix)?;
            if prefix == ZIP_PREFIX {
                return PinnedFile::new(file).map(Self::Zip);
            }
        }
        read_evidence(path).map(Self::Whole)
    }

    pub fn source(&self) -> Source<'_> {
        match self {
            Self::Whole(bytes) => Source::Whole(bytes),
            Self::Zip(file) => Source::Zip(file),
        }
    }
}

impl<'a, T: AsRef<[u8]> + ?Sized> From<&'a T> for Source<'a> {
    fn from(bytes: &'a T) -> Self {
        Self::Whole(bytes.as_ref())
    }
}

impl<'a> Source<'a> {
    pub fn size(self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Zip(file) => file.size,
        }
    }

    /// Returns `None` beyond the end, and after a [failure](Self::failure).
    pub fn get(self, range: Range<usize>) -> Option<Cow<'a, [u8]>> {
        match self {
            Self::Whole(bytes) => bytes.get(range).map(Cow::Borrowed),
            Self::Zip(file) if range.start > range.end || range.end > file.size => None,
            Self::Zip(file) => file
                .read(range)
                .inspect_err(|error| drop(file.failure.set(error.to_string())))
                .ok()
                .map(Cow::Owned),
        }
    }

    /// Says why a read has failed. Nothing that was concluded from the file holds then.
    pub fn failure(self) -> Option<&'a str> {
        match self {
            Self::Whole(_) => None,
            Self::Zip(file) => file.failure.get().map(String::as_str),
        }
    }
}

impl PinnedFile {
    /// Reads the file once, from its start. Zip's offsets allow 4 GiB.
    pub fn new(mut reader: impl Read + Seek + Send + 'static) -> io::Result<Self> {
        let size = u32::try_from(reader.seek(SeekFrom::End(0))?)
            .map_err(|_| io::Error::new(io::ErrorKind::FileTooLarge, "it has 4 GiB or more"))?;
        let size = size as usize;
        reader.rewind()?;

        let (mut digests, mut block) = (Vec::new(), Vec::new());
        for start in (0..size).step_by(BLOCK_BYTES) {
            block.resize(BLOCK_BYTES.min(size - start), 0);
            reader.read_exact(&mut block)?;
            digests.push(blake3::hash(&block));
        }

        Ok(Self {
            reader: Mutex::new(Box::new(reader)),
            size,
            digests,
            failure: OnceLock::new(),
        })
    }

    pub fn write_to(&self, output: &mut dyn Write) -> io::Result<()> {
        const STEP: usize = 64 * BLOCK_BYTES;
        let mut starts = (0..self.size).step_by(STEP);
        starts.try_for_each(|at| output.write_all(&self.read(at..self.size.min(at + STEP))?))
    }

    fn read(&self, range: Range<usize>) -> io::Result<Vec<u8>> {
        let first = range.start / BLOCK_BYTES;
        let start = first * BLOCK_BYTES;
        let mut bytes = vec![0; self.size.min(range.end.next_multiple_of(BLOCK_BYTES)) - start];

        let mut reader = self.reader.lock().unwrap_or_else(PoisonError::into_inner);
        reader.seek(SeekFrom::Start(start as u64))?;
        reader.read_exact(&mut bytes)?;

        let digests = bytes.chunks(BLOCK_BYTES).map(blake3::hash);
        let pinned = self.digests.iter().skip(first);
        if digests.zip(pinned).any(|(found, pinned)| found != *pinned) {
            return Err(io::Error::other("the file changed while it was read"));
        }

        bytes.truncate(range.end - start);
        bytes.drain(..range.start - start);
        Ok(bytes)
    }
}

impl std::fmt::Debug for PinnedFile {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "a file of {} bytes", self.size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zip_bytes() -> Vec<u8> {
        let rest = (0..=250).cycle().take(3 * BLOCK_BYTES);
        ZIP_PREFIX.iter().copied().chain(rest).collect()
    }

    #[test]
    fn parts_are_those_of_the_bytes() {
        let bytes = zip_bytes();
        let file = PinnedFile::new(io::Cursor::new(bytes.clone())).unwrap();
        let size = bytes.len();
        let offsets = [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, size - 1, size, size + 1];

        for (start, end) in offsets.iter().flat_map(|it| offsets.map(|end| (*it, end))) {
            let part = Source::Zip(&file).get(start..end);
            assert_eq!(part.as_deref(), bytes.get(start..end), "{start}..{end}");
        }
        assert_eq!(Source::Zip(&file).failure(), None);

        let mut copy = Vec::new();
        file.write_to(&mut copy).unwrap();
        assert_eq!(copy, bytes);
    }

    #[test]
    fn file_that_changes_fails() {
        let mut saved = tempfile::NamedTempFile::new().unwrap();
        saved.write_all(&zip_bytes()).unwrap();
        let evidence = Evidence::open(saved.path()).unwrap();

        saved.seek(SeekFrom::Start(BLOCK_BYTES as u64)).unwrap();
        saved.write_all(b"forged").unwrap();
        assert_eq!(evidence.source().get(BLOCK_BYTES..BLOCK_BYTES + 1), None);
        assert_eq!(
            evidence.source().failure(),
            Some("the file changed while it was read")
        );
    }
}
