//! The head of one log, and the checkpoints that a backup holds of that log.

use ed25519_dalek::{Signature, VerifyingKey};
use proofline_proto::{logs, v1};
use proofline_verifier::{Checkpoint, EndedLog, Policy, SignedNote, VerifiedCheckpoint};

use super::{
    BackupError, BackupUpdateError,
    directory::{Directory, archive_path, decode_exactly},
    pages::PageWalk,
};
use proofline_client::Client;

/// The two files that record the size of a log, as read from disk.
pub(super) struct StoredHead {
    /// The archive's checkpoint.
    pub(super) note: Option<Vec<u8>>,
    pub(super) head: Option<v1::BackupHead>,
}

impl StoredHead {
    pub(super) fn read(directory: &Directory, log: u32) -> Result<Self, BackupError> {
        let head = directory
            .read(&logs::backup_head(log))?
            .and_then(|content| decode_exactly(&content));
        Ok(Self {
            note: directory.read(&checkpoint_path(log))?,
            head,
        })
    }

    /// Returns whether the head was written without an inventory, as release 0.2.0 does. Any
    /// inventory next to it is outdated.
    pub(super) fn has_digest(&self) -> bool {
        self.head
            .as_ref()
            .is_some_and(|head| !head.pages_digest.is_empty())
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.note
            .iter()
            .chain(self.head.iter().map(|head| &head.checkpoint))
    }
}

pub(super) fn checkpoint_path(log: u32) -> String {
    archive_path(log, "checkpoint")
}

/// Returns the checkpoint of a note that this log key has signed.
pub(super) fn signed_checkpoint(note: &[u8], log_key: &[u8]) -> Option<Checkpoint> {
    let (checkpoint, note) = (
        Checkpoint::parse_note(note).ok()?,
        SignedNote::parse(note).ok()?,
    );
    let key = VerifyingKey::try_from(log_key).ok()?;
    let mut signatures = note
        .signatures()
        .iter()
        .filter_map(|line| Signature::from_slice(&line.signature).ok());
    signatures
        .any(|signature| {
            key.verify_strict(note.text().as_bytes(), &signature)
                .is_ok()
        })
        .then_some(checkpoint)
}

/// Returns the checkpoint of a note of the same log as `to`. After a loss, the log's own key has
/// not signed its last checkpoint.
pub(super) fn authentic_checkpoint(note: &[u8], to: &VerifiedCheckpoint) -> Option<Checkpoint> {
    let same = Checkpoint::parse_note(note)
        .ok()
        .filter(|checkpoint| *checkpoint == to.to_checkpoint());
    same.or_else(|| signed_checkpoint(note, to.log_key.public_key()))
}

/// Compares a head with a walk through all pages of its log.
pub(super) fn matches_pages(head: &v1::BackupHead, walk: &PageWalk<'_>) -> bool {
    head.registrations == walk.checking.registrations
        && (head.pages_digest.is_empty() || walk.digest.finalize() == head.pages_digest[..])
        && head
            .former
            .iter()
            .all(|former| Checkpoint::parse_note(&former.checkpoint).is_ok())
}

/// Builds the head of a log whose pages are verified up to `to`.
pub(super) async fn fetch(
    client: &Client,
    to: &VerifiedCheckpoint,
    note: &[u8],
    registrations: Vec<v1::IndexedEntry>,
    peer_roots: &[Vec<u8>],
) -> Result<v1::BackupHead, BackupError> {
    let request = v1::GetCheckpointRequest {
        with_former: true,
        ..Default::default()
    };
    let mut former = client.send(&request).await?.former;
    former.retain(|kept| kept.command_index < to.size.0 || to.end.is_some());
    Ok(v1::BackupHead {
        checkpoint: note.to_vec(),
        former,
        registrations,
        pages_digest: Vec::new(),
        peer_roots: peer_roots.to_vec(),
    })
}

pub(super) fn is_last(note: &[u8], ended: &EndedLog) -> bool {
    Checkpoint::parse_note(note).is_ok_and(|checkpoint| &checkpoint == ended.last())
}

/// Fetches the last checkpoint of an ended log, through a client of that log.
pub(super) async fn fetch_last_checkpoint(
    client: &Client,
    ended: &EndedLog,
    policy: &Policy,
) -> Result<(VerifiedCheckpoint, Vec<u8>), BackupUpdateError> {
    let log = ended.number();
    let note = client.checkpoint().await.map_err(BackupError::from)?;
    let last = policy.verify_checkpoint(&note);
    let last = last.map_err(|source| BackupUpdateError::Untrusted { log, source })?;

    if is_last(&note, ended) {
        Ok((last, note))
    } else {
        Err(BackupUpdateError::ShortLog(log))
    }
}
