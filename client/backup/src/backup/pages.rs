//! The pages of signatures and facts of one log in a backup in tiles, checked against its entries.

use bytes::Bytes;
use proofline_backup::Segment;

use proofline_proto::{logs, v1};

use super::{
    BackupError,
    directory::{Directory, decode_exactly},
    signatures::{PageCursor, SignatureChecker},
};
use crate::tile::WIDTH;

/// A walk through the pages of one log.
pub(super) struct PageWalk<'a> {
    directory: &'a Directory,
    /// Size of the log's archive.
    size: u64,
    pub(super) checking: SignatureChecker,
    /// Digest of the pages of this walk, in order.
    pub(super) digest: blake3::Hasher,
    pub(super) pages: u64,
}

impl<'a> PageWalk<'a> {
    pub(super) fn new(directory: &'a Directory, size: u64) -> Self {
        Self {
            directory,
            size,
            checking: SignatureChecker::for_log(logs::log_of(size)),
            digest: blake3::Hasher::new(),
            pages: 0,
        }
    }

    /// Reads and verifies the next page, and returns it with its entries. `None` if it is missing or wrong.
    pub(super) fn next(&mut self) -> Result<Option<Segment>, BackupError> {
        let path = logs::backup_page(self.checking.next);
        let Some(content) = self.directory.read(&path)? else {
            return Ok(None);
        };
        let Some(page) = decode_exactly::<v1::SignaturesPage>(&content) else {
            return Ok(None);
        };
        let entries = match self.check(&page) {
            Err(BackupError::Wrong { .. }) => return Ok(None),
            entries => entries?,
        };

        self.pages += 1;
        self.digest.update(&content);
        Ok(Some(Segment {
            entries,
            statements: page.statements,
            facts: page.facts,
        }))
    }

    /// Compares the next page with its entries, and returns those.
    fn check(&mut self, page: &v1::SignaturesPage) -> Result<Vec<Bytes>, BackupError> {
        let archive = self.directory.archive().for_log(logs::log_of(self.size));
        let mut checking = self.checking.clone();
        let range = checking.next..page.next_index;
        let mut rest = PageCursor::over(&page.statements, &page.facts);
        let mut entries = Vec::new();
        let wrong = |index, problem| BackupError::Wrong { index, problem };
        if range.is_empty() || range.end > self.size {
            return Err(wrong(
                range.start,
                format!("its page ends at {}", range.end),
            ));
        }
        for first in (range.start / WIDTH..range.end.div_ceil(WIDTH)).map(|bundle| bundle * WIDTH) {
            let bundle =
                archive.read_bundle(logs::within(first) / WIDTH, WIDTH.min(self.size - first))?;
            for (index, entry) in (first..)
                .zip(bundle)
                .filter(|(index, _)| range.contains(index))
            {
                entries.push(entry.clone());
                checking
                    .check(entry, &mut rest)
                    .map_err(|problem| wrong(index, problem))?;
            }
        }
        if rest.is_used_up() {
            self.checking = checking;
            Ok(entries)
        } else {
            Err(wrong(
                range.end,
                "its page has more than the entries need".to_owned(),
            ))
        }
    }
}
