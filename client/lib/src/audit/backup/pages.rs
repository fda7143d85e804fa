//! The pages of signatures and facts of one log: checked against its verified entries, and fetched
//! where they are missing or wrong.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{logs, v1};
use prost::Message as _;

use super::{
    BackupError,
    directory::{Directory, decode_exactly},
    inventory::FileRecord,
    signatures::{PageCursor, SignatureChecker},
};
use crate::{CallError, Client, Link, audit::tile::WIDTH};

/// The facts of one large batch far exceed a typical response.
const PAGE_BYTES_MAX: usize = 256 << 20;
/// Entries whose pages share a folder: see [`logs::backup_page`].
const FOLDER_ENTRIES: u64 = 1_000_000;

/// A walk through the pages of one log.
pub(super) struct PageWalk<'a> {
    directory: &'a Directory,
    /// Size of the log's archive.
    size: u64,
    run: u64,
    pub(super) checking: SignatureChecker,
    /// Digest of the pages of this walk, in order.
    pub(super) digest: blake3::Hasher,
    pub(super) files: BTreeMap<String, FileRecord>,
    pub(super) written: BTreeSet<String>,
}

impl<'a> PageWalk<'a> {
    pub(super) fn new(
        directory: &'a Directory,
        checking: SignatureChecker,
        size: u64,
        run: u64,
    ) -> Self {
        Self {
            directory,
            size,
            run,
            checking,
            digest: blake3::Hasher::new(),
            files: BTreeMap::new(),
            written: BTreeSet::new(),
        }
    }

    /// Reads and verifies the next page from disk. Returns `false` if it is missing or wrong.
    pub(super) fn take_stored(&mut self) -> Result<bool, BackupError> {
        let Some(content) = self
            .directory
            .read(&logs::backup_page(self.checking.next))?
        else {
            return Ok(false);
        };
        match decode_exactly(&content).map(|page| self.check(&page)) {
            Some(Ok(checking)) => self.advance(checking, &content),
            Some(Err(BackupError::Wrong { .. })) | None => return Ok(false),
            Some(Err(error)) => return Err(error),
        }
        Ok(true)
    }

    /// Walks to the end of the archive. `damaged` gains the pages below `stored_to` that had to be
    /// fetched.
    pub(super) async fn update(
        &mut self,
        client: &Client,
        stored_to: u64,
        damaged: &mut BTreeSet<String>,
        progress: &mut impl FnMut(u64),
    ) -> Result<(), BackupError> {
        // A repaired page ends where the next one begins, so that the later pages stay in use.
        let mut boundaries = self.stored_pages()?;
        boundaries.insert(stored_to);
        while self.checking.next < self.size {
            if !self.take_stored()? {
                let (from_index, path) =
                    (self.checking.next, logs::backup_page(self.checking.next));
                damaged.extend((from_index < stored_to).then(|| path.clone()));
                let to_index = boundaries
                    .range(from_index + 1..)
                    .next()
                    .map_or(self.size, |next| self.size.min(*next));
                let page = fetch(
                    client,
                    v1::ReadSignaturesRequest {
                        from_index,
                        to_index,
                    },
                )
                .await?;
                let (checking, content) = (self.check(&page)?, page.encode_to_vec());
                self.directory.write(&path, &content)?;
                self.advance(checking, &content);
                self.written.insert(path);
            }
            progress(logs::within(self.checking.next));
        }
        Ok(())
    }

    pub(super) fn fetched_bytes(&self) -> u64 {
        self.written
            .iter()
            .filter_map(|path| self.files.get(path))
            .map(|record| record.size)
            .sum()
    }

    /// Returns the first index of each page on the disk, from the folder that the walk is in.
    fn stored_pages(&self) -> Result<BTreeSet<u64>, BackupError> {
        let (log, mut found) = (logs::log_of(self.size), BTreeSet::new());
        for folder in logs::within(self.checking.next) / FOLDER_ENTRIES
            ..=logs::within(self.size) / FOLDER_ENTRIES
        {
            let pages = self
                .directory
                .numbered(&format!("signatures/{log}/{folder}"))?
                .into_iter()
                .filter(|page| *page < FOLDER_ENTRIES);
            found.extend(pages.map(|page| logs::first(log) + folder * FOLDER_ENTRIES + page));
        }
        Ok(found)
    }

    fn advance(&mut self, checking: SignatureChecker, content: &[u8]) {
        self.files.insert(
            logs::backup_page(self.checking.next),
            FileRecord::of(content, self.run),
        );
        self.digest.update(content);
        self.checking = checking;
    }

    /// Compares the next page with the entries, and returns the state after it.
    fn check(&self, page: &v1::SignaturesPage) -> Result<SignatureChecker, BackupError> {
        let (mut checking, archive) = (
            self.checking.clone(),
            self.directory.archive().of_log(logs::log_of(self.size)),
        );
        let (range, mut rest) = (checking.next..page.next_index, PageCursor::of(page));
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
                checking
                    .check(entry, &mut rest)
                    .map_err(|problem| wrong(index, problem))?;
            }
        }
        if rest.is_used_up() {
            Ok(checking)
        } else {
            Err(wrong(
                range.end,
                "its page has more than the entries need".to_owned(),
            ))
        }
    }
}

pub(super) async fn fetch(
    client: &Client,
    request: v1::ReadSignaturesRequest,
) -> Result<v1::SignaturesPage, CallError> {
    client
        .call(|link: Link| async move {
            link.logs_api()
                .max_decoding_message_size(PAGE_BYTES_MAX)
                .read_signatures(request)
                .await
        })
        .await
}
