//! The canonical encoding: fields in number order, defaults omitted, nothing unknown, nothing after
//! the end.

use proofline_proto::later;
use prost::Message;
use thiserror::Error;

use crate::check::{Outcome, Refusal};

const LATER_RELEASE: &str = "it was written by a later release, so upgrade this program";

/// An error decoding a canonical protobuf message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CanonicalError {
    /// The bytes cannot be parsed: truncated, another format, or
    /// [of a later release](Self::is_later_release).
    #[error("{message} cannot be parsed: {reason}")]
    Unreadable {
        /// Name of the message type.
        message: &'static str,
        /// The parser's error.
        reason: String,
    },
    /// The bytes parse, but a writer of this version would have written others: they are a second
    /// encoding.
    #[error(
        "{message} has {bytes} bytes, its canonical encoding in this version {canonical}, and \
         they differ"
    )]
    NotCanonical {
        /// Name of the message type.
        message: &'static str,
        /// Bytes given.
        bytes: usize,
        /// Bytes of the canonical encoding.
        canonical: usize,
    },
}

impl CanonicalError {
    /// Returns whether the message is well formed, and has something that this release does not
    /// know. That says nothing about who wrote it.
    pub fn is_later_release(&self) -> bool {
        matches!(self, Self::Unreadable { reason, .. } if reason == LATER_RELEASE)
    }

    pub(crate) fn later_release(message: &'static str) -> Self {
        let reason = LATER_RELEASE.to_owned();
        Self::Unreadable { message, reason }
    }
}

/// Whether this release knows all that a message has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Understood {
    Fully,
    /// A later release has added to it.
    InPart,
}

impl Refusal for CanonicalError {
    fn outcome(&self) -> Outcome {
        Outcome::NotChecked
    }
}

/// Decodes a message and compares its re-encoding with the bytes, so that one message has one
/// encoding.
///
/// # Errors
/// [`CanonicalError`]; a message that is not canonical has no agreed meaning and is undecided.
pub fn decode_canonical<M: Message + Default>(
    message: &'static str,
    bytes: &[u8],
) -> Result<M, CanonicalError> {
    match decode_known(message, bytes)? {
        (decoded, Understood::Fully) => Ok(decoded),
        (_, Understood::InPart) => Err(CanonicalError::later_release(message)),
    }
}

/// Like [`decode_canonical`], but passes over the fields that a later release has added.
pub(crate) fn decode_known<M: Message + Default>(
    message: &'static str,
    bytes: &[u8],
) -> Result<(M, Understood), CanonicalError> {
    let decoded = M::decode(bytes).map_err(|error| CanonicalError::Unreadable {
        message,
        reason: error.to_string(),
    })?;
    let canonical = decoded.encode_to_vec();
    if canonical == bytes {
        Ok((decoded, Understood::Fully))
    } else if later::only_adds_fields(message, bytes, &canonical) {
        Ok((decoded, Understood::InPart))
    } else {
        Err(CanonicalError::NotCanonical {
            message,
            bytes: bytes.len(),
            canonical: canonical.len(),
        })
    }
}
