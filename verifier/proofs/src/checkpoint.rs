//! Checkpoints: the signed statement "this log has this size and this root".

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proofline_proto::logs;
use thiserror::Error;

use crate::check::{Outcome, Refusal};
use crate::coordinate::TreeSize;
use crate::hash::{LogHash, TreeHash};
use crate::key::{KeyError, KeyName};
use crate::note::{NoteError, SignedNote};
use crate::tree::TreeHead;

/// An error parsing a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CheckpointError {
    /// It is not a signed note.
    #[error(transparent)]
    Note(#[from] NoteError),
    /// Its text is not exactly origin, size and root.
    #[error("a checkpoint's text is three lines: origin, size, root")]
    Form,
    /// The origin is not a valid key name.
    #[error("the origin is malformed: {0}")]
    Origin(#[source] KeyError),
    /// The size is not a decimal number without leading zeros.
    #[error("the tree size is not a plain decimal number")]
    Size,
    #[error("the root is not canonical base64 of 32 bytes")]
    Root,
}

impl Refusal for CheckpointError {
    fn outcome(&self) -> Outcome {
        Outcome::NotChecked
    }
}

/// A parsed checkpoint body. Its signatures are not verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The log.
    pub origin: KeyName,
    /// The index after the last entry. In the first log that is the number of entries.
    pub size: TreeSize,
    /// Root of the log tree at that size.
    pub root: LogHash,
}

impl Checkpoint {
    /// Parses the text of a note: exactly three lines, no extension lines.
    pub fn parse_text(text: &str) -> Result<Self, CheckpointError> {
        let mut lines = text
            .strip_suffix('\n')
            .ok_or(CheckpointError::Form)?
            .split('\n');
        let (Some(origin), Some(size), Some(root), None) =
            (lines.next(), lines.next(), lines.next(), lines.next())
        else {
            return Err(CheckpointError::Form);
        };

        let key_name = KeyName::parse(origin).map_err(CheckpointError::Origin)?;
        // The text counts the entries of its own log, while indexes run across all logs of a
        // ledger.
        let size = parse_decimal(size)
            .and_then(|entries| logs::size(origin, entries))
            .ok_or(CheckpointError::Size)?;
        let root = parse_base64_hash(root).ok_or(CheckpointError::Root)?;

        Ok(Self {
            origin: key_name,
            size: TreeSize(size),
            root,
        })
    }

    /// Parses the text of any log's checkpoint, and ignores its extension lines. Proofline's own
    /// have none.
    ///
    /// # Errors
    /// [`CheckpointError`] when the first three lines are wrong, or an extension line is empty.
    pub fn parse_extended(text: &str) -> Result<Self, CheckpointError> {
        if text.contains("\n\n") || !text.ends_with('\n') {
            return Err(CheckpointError::Form);
        }

        Self::parse_text(&text.split_inclusive('\n').take(3).collect::<String>())
    }

    /// Parses the checkpoint in a signed note. No signature is verified.
    pub fn parse_note(note: &[u8]) -> Result<Self, CheckpointError> {
        Self::parse_text(SignedNote::parse(note)?.text())
    }

    /// Returns the text that the log signs.
    pub fn note_text(&self) -> String {
        format!(
            "{}\n{}\n{}\n",
            self.origin,
            self.size.within_log(),
            STANDARD.encode(self.root.as_bytes())
        )
    }

    /// Returns size and root of the log's own tree.
    pub fn head(&self) -> TreeHead<LogHash> {
        TreeHead {
            size: self.size.within_log(),
            root: self.root,
        }
    }
}

/// Returns the bytes that a cosignature/v1 made at `unix_s` covers.
pub fn cosignature_signed_bytes(unix_s: u64, note_text: &str) -> Vec<u8> {
    format!("cosignature/v1\ntime {unix_s}\n{note_text}").into_bytes()
}

/// Parses a canonical decimal number: digits, no sign, no leading zero.
pub(crate) fn parse_decimal(text: &str) -> Option<u64> {
    let number: u64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// Parses a hash of the log tree from canonical base64.
pub(crate) fn parse_base64_hash(text: &str) -> Option<LogHash> {
    STANDARD
        .decode(text)
        .ok()?
        .try_into()
        .ok()
        .map(LogHash::from_bytes)
}
