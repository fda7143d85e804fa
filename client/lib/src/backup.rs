//! A backup: an archive, and beside it the signatures, facts and registrations.
//!
//! ```text
//! genesis.bin           the genesis file, for the configuration of a restored node
//! archive/              the entries of all logs, as tiles
//! signatures/N/X/Y      a `SignaturesPage` of log N, from its entry X * 1,000,000 + Y on
//! signatures/N/head     a `BackupHead`
//! ```
//! Always true: a head is written last, and everything under its checkpoint is there and verified.

mod checking;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proofline_proto::{logs, v1};
use proofline_verifier::VerifiedCheckpoint;
use prost::Message;
use thiserror::Error;

use self::checking::Checking;
use crate::{CallError, Client, Existing, Link, TileArchive, TileArchiveError, tile::WIDTH, write_file};

/// The facts of one large batch are far more than a usual answer.
const PAGE_BYTES_MAX: usize = 256 << 20;

/// Why a backup was not brought up to date. It is still whole as far as it reached before.
#[derive(Debug, Error)]
pub enum BackupError {
    /// No node answered, or the ledger refused.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The entries cannot be read.
    #[error(transparent)]
    Archive(#[from] TileArchiveError),
    /// A file cannot be written.
    #[error("cannot write {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// What the node sent does not belong to the entries.
    #[error("what the node sent for entry {index} is wrong: {problem}")]
    Wrong {
        /// The entry.
        index: u64,
        /// What is wrong.
        problem: String,
    },
}

/// The directory of a backup.
#[derive(Clone, Debug)]
pub struct Backup {
    root: PathBuf,
}

impl Backup {
    /// Names the directory; nothing is read yet.
    #[must_use]
    pub fn at(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// Returns the archive in it. Extend that first.
    #[must_use]
    pub fn archive(&self) -> TileArchive {
        TileArchive::at(&self.root.join("archive"))
    }

    /// Returns the genesis of the first log, if the backup has it.
    #[must_use]
    pub fn genesis(&self) -> Option<v1::Genesis> {
        self.read("genesis.bin")
    }

    /// Returns every node that any of its logs registered.
    pub fn nodes(&self) -> impl Iterator<Item = v1::NodeKey> {
        (0..).map_while(|log| self.read::<v1::BackupHead>(&logs::backup_head(log))).flat_map(|head| head.nodes())
    }

    /// Adds what belongs to the archived entries of one log, up to the archive's checkpoint `to`. Pages that are missing or damaged are
    /// fetched again. Returns the bytes fetched.
    ///
    /// # Errors
    /// [`BackupError`].
    pub async fn extend(
        &self,
        client: &Client,
        to: &VerifiedCheckpoint,
        peer_roots: &[Vec<u8>],
        mut progress: impl FnMut(u64),
    ) -> Result<u64, BackupError> {
        let (log, size) = (to.log(), to.size.0);
        let (archive, client) = (self.archive().of_log(log), client.of_log(log));
        let (_lock, checkpoint) = (archive.lock()?, archive.checkpoint()?);
        if logs::note_size(&checkpoint) != Some(size) {
            return Err(BackupError::File { path: self.root.clone(), source: io::Error::other("another backup has run here meanwhile") });
        }
        let (mut checking, mut digest) = self.verified_part(to).unwrap_or_else(|| (Checking::of_log(log), blake3::Hasher::new()));
        progress(logs::within(checking.next));
        if checking.next == size {
            return Ok(0);
        }
        let mut fetched = 0;
        while checking.next < size {
            let from = checking.next;
            let check = |page: &v1::SignaturesPage| check_page(checking.clone(), page, &archive, size);
            let kept = self.read(&logs::backup_page(from)).and_then(|page| Some((check(&page).ok()?, page)));
            let (checked, page) = match kept {
                Some(kept) => kept,
                None => {
                    let page = fetch(&client, v1::ReadSignaturesRequest { from_index: from, to_index: size }).await?;
                    let checked = check(&page)?;
                    self.write(&logs::backup_page(from), &page)?;
                    fetched += page.encoded_len() as u64;
                    (checked, page)
                }
            };
            checking = checked;
            digest.update(&page.encode_to_vec());
            progress(checking.next - from);
        }
        if let Some(genesis) = checking.genesis().filter(|_| log == 0) {
            self.write("genesis.bin", &genesis)?;
        }
        let request = v1::GetCheckpointRequest { with_former: true, ..Default::default() };
        let mut former = client.call(|link: Link| async move { link.audit_api().get_checkpoint(request).await }).await?.former;
        former.retain(|it| it.command_index < size || to.end.is_some());
        let (registrations, pages_digest) = (checking.registrations, digest.finalize().as_bytes().to_vec());
        self.write(
            &logs::backup_head(log),
            &v1::BackupHead { checkpoint, former, registrations, pages_digest, peer_roots: peer_roots.to_vec() },
        )?;
        Ok(fetched)
    }

    /// Returns where an earlier run ended, if its pages are still what it verified.
    fn verified_part(&self, to: &VerifiedCheckpoint) -> Option<(Checking, blake3::Hasher)> {
        let head: v1::BackupHead = self.read(&logs::backup_head(to.log()))?;
        let size = logs::note_size(&head.checkpoint).filter(|size| *size <= to.size.0)?;
        let (mut next, mut digest) = (logs::start(size), blake3::Hasher::new());
        while next < size {
            let page = self.read::<v1::SignaturesPage>(&logs::backup_page(next)).filter(|page| page.next_index > next)?;
            digest.update(&page.encode_to_vec());
            next = page.next_index;
        }
        (next == size && digest.finalize() == head.pages_digest[..]).then_some((Checking::resumed(size, head.registrations)?, digest))
    }

    fn read<T: Message + Default>(&self, name: &str) -> Option<T> {
        T::decode(&fs::read(self.root.join(name)).ok()?[..]).ok()
    }

    fn write(&self, name: &str, content: &impl Message) -> Result<(), BackupError> {
        let path = self.root.join(name);
        let made = path.parent().map_or(Ok(()), fs::create_dir_all);
        made.and_then(|()| write_file(&path, &content.encode_to_vec(), Existing::Replaced))
            .map_err(|source| BackupError::File { path, source })
    }
}

async fn fetch(client: &Client, request: v1::ReadSignaturesRequest) -> Result<v1::SignaturesPage, CallError> {
    client.call(|link: Link| async move { link.logs_api().max_decoding_message_size(PAGE_BYTES_MAX).read_signatures(request).await }).await
}

/// Compares a page with the entries of an archive that ends at `size`.
fn check_page(mut checking: Checking, page: &v1::SignaturesPage, archive: &TileArchive, size: u64) -> Result<Checking, BackupError> {
    let (range, mut rest) = (checking.next..page.next_index, checking::Rest::of(page));
    let wrong = |index, problem| BackupError::Wrong { index, problem };
    if range.is_empty() || range.end > size {
        return Err(wrong(range.start, format!("its page ends at {}", range.end)));
    }
    for first in (range.start / WIDTH..range.end.div_ceil(WIDTH)).map(|bundle| bundle * WIDTH) {
        let bundle = archive.read_bundle(logs::within(first) / WIDTH, WIDTH.min(size - first))?;
        for (index, entry) in (first..).zip(bundle).filter(|(index, _)| range.contains(index)) {
            checking.check(entry, &mut rest).map_err(|problem| wrong(index, problem))?;
        }
    }
    if rest.is_used_up() { Ok(checking) } else { Err(wrong(range.end, "its page has more than the entries need".to_owned())) }
}
