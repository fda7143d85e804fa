//! Keeps what a query has read in a temporary file, so that memory does not grow with it.
//!
//! The file has no name, so not even a killed process leaves it behind.

use std::{fs::File, io::Write as _, ops::Range, os::unix::fs::FileExt as _};

use anyhow::{Context as _, Result};
use proofline_util::durable::spool_directory;
use proofline_verifier::{
    LogEntry,
    model::fold::{CallGrouper, Part},
};

/// A smaller result needs no file.
const MEMORY_BYTES_MAX: usize = 4 << 20;

/// Records of any length.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    file: Option<File>,
    file_bytes: u64,
    /// What follows the file.
    tail: Vec<u8>,
}

/// Where a record is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    offset: u64,
    length: usize,
}

impl Spool {
    pub(crate) fn push(&mut self, record: &[u8]) -> Result<Span> {
        if self.tail.len() > MEMORY_BYTES_MAX {
            self.flush()
                .context("cannot write a temporary file: set TMPDIR to a disk with room")?;
        }

        let offset = self.file_bytes + self.tail.len() as u64;
        self.tail.extend_from_slice(record);
        Ok(Span {
            offset,
            length: record.len(),
        })
    }

    pub(crate) fn get(&self, Span { offset, length }: Span) -> Result<Vec<u8>> {
        if let Some(file) = self.file.as_ref().filter(|_| offset < self.file_bytes) {
            let mut record = vec![0; length];
            file.read_exact_at(&mut record, offset)
                .context("cannot read a temporary file")?;
            return Ok(record);
        }

        let start = usize::try_from(offset - self.file_bytes)?;
        let record = self.tail.get(start..start + length);
        Ok(record.expect("the span is of this spool").to_vec())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        let file = match self.file.take() {
            Some(file) => file,
            None => tempfile::tempfile_in(spool_directory())?,
        };
        self.file.insert(file).write_all(&self.tail)?;
        self.file_bytes += self.tail.len() as u64;
        self.tail.clear();
        Ok(())
    }
}

/// Entries that may come in any order, and more than once.
#[derive(Debug, Default)]
pub(crate) struct SpooledEntries {
    spool: Spool,
    entries: Vec<(u64, Span)>,
    grouper: CallGrouper,
}

impl SpooledEntries {
    pub(crate) fn push(&mut self, entry: &LogEntry, exact: &[u8]) -> Result<()> {
        self.entries.push((entry.index.0, self.spool.push(exact)?));
        self.grouper.add(Part::from_entry(entry).as_ref());
        Ok(())
    }

    /// Passes the entries of a window to `read`, in log order.
    pub(crate) fn read<T>(
        &self,
        window: &Range<u64>,
        read: impl FnOnce(&mut dyn Iterator<Item = LogEntry>) -> T,
    ) -> Result<T> {
        let mut order = Vec::from_iter(self.entries.iter().filter(|it| window.contains(&it.0)));
        order.sort_by_key(|(index, _)| *index);
        order.dedup_by_key(|(index, _)| *index);

        let parse = |(_, span): &(u64, Span)| anyhow::Ok(LogEntry::parse(&self.spool.get(*span)?)?);
        itertools::process_results(order.into_iter().map(parse), |mut it| read(&mut it))
    }

    /// Passes on the entries of a window in groups that hold whole calls, each with its exact bytes. A
    /// group is in log order.
    pub(crate) fn for_each_group(
        &mut self,
        window: &Range<u64>,
        mut each: impl FnMut(&[LogEntry], &[Vec<u8>]) -> Result<()>,
    ) -> Result<()> {
        let grouped = self.grouper.groups().into_iter().zip(&self.entries);
        let mut order = Vec::from_iter(grouped.filter(|(_, it)| window.contains(&it.0)));
        order.sort_by_key(|(group, (index, _))| (*group, *index));
        order.dedup_by_key(|(_, (index, _))| *index);

        for group in order.chunk_by(|one, other| one.0 == other.0) {
            let exact = group.iter().map(|(_, (_, span))| self.spool.get(*span));
            let exact = exact.collect::<Result<Vec<_>>>()?;
            let entries = exact.iter().map(|it| LogEntry::parse(it));
            each(&entries.collect::<Result<Vec<_>, _>>()?, &exact)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_from_the_file_and_the_tail() -> Result<()> {
        let record = |number: u8| vec![number; usize::from(number) * 1_000];
        let mut spool = Spool::default();
        let spans = Vec::from_iter((0..=200).map(|it| spool.push(&record(it)).unwrap()));

        assert!(spool.file_bytes > 0 && !spool.tail.is_empty());
        for (number, span) in (0..).zip(spans) {
            assert_eq!(spool.get(span)?, record(number));
        }
        Ok(())
    }
}
