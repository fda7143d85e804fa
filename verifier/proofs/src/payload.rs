//! Payloads: finds their data subject, and verifies content against a commitment.
//! docs/reference/formats.md, section 20.

use proofline_proto::{content, v1};
use thiserror::Error;

/// The prefix of a key reference that names a data subject.
const SUBJECT_PREFIX: &str = "subject:";

/// What a file has of one payload.
pub enum Disclosure {
    Content(Vec<u8>),
    ErasedBy(u64),
    Absent,
}

/// A principal whose payloads an erasure destroys together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataSubject {
    /// Tenant.
    pub tenant_id: String,
    /// Issuer of the pseudonym; may be empty.
    pub issuer: String,
    /// The pseudonym.
    pub subject: String,
}

impl DataSubject {
    /// Returns the data subject of a committed payload; `None` if the event identifies none.
    pub fn from_event(event: &v1::Event, commitment: &v1::Commitment) -> Option<Self> {
        let (issuer, subject) = match commitment.key_ref.strip_prefix(SUBJECT_PREFIX) {
            Some(named) => named.split_once(' ')?,
            None => {
                let initiator = event.attribution.as_ref()?.initiator.as_ref()?;
                (initiator.issuer.as_str(), initiator.subject.as_str())
            }
        };
        let is_named = !subject.is_empty();
        is_named.then(|| Self {
            tenant_id: event.tenant_id.clone(),
            issuer: issuer.to_owned(),
            subject: subject.to_owned(),
        })
    }

    /// Returns the data subject of an erasure command.
    pub fn erased_by(command: &v1::EraseSubject) -> Self {
        Self {
            tenant_id: command.tenant_id.clone(),
            issuer: command.issuer.clone(),
            subject: command.subject.clone(),
        }
    }
}

/// Content does not match its commitment.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PayloadMismatch {
    /// The length differs.
    #[error("the content has {actual} bytes, the commitment says {committed}")]
    Size {
        /// The content's length.
        actual: u64,
        /// The committed length.
        committed: u64,
    },
    /// The salt has the wrong length for the algorithm.
    #[error("the salt is not 32 bytes")]
    Salt,
    /// The content or the salt differs.
    #[error("content and salt do not give the committed digest")]
    Digest,
    #[error("the commitment names an algorithm that this version does not know")]
    Algorithm,
}

/// Verifies content and salt against a commitment.
pub fn verify_payload(
    commitment: &v1::Commitment,
    salt: &[u8],
    content: &[u8],
) -> Result<(), PayloadMismatch> {
    if commitment.algorithm() != v1::CommitmentAlgorithm::Blake3Keyed {
        return Err(PayloadMismatch::Algorithm);
    }

    let actual = content.len() as u64;
    let committed = content::content_bytes(commitment);
    if actual != committed {
        return Err(PayloadMismatch::Size { actual, committed });
    }

    let salt: &[u8; 32] = salt.try_into().map_err(|_| PayloadMismatch::Salt)?;
    let computed = blake3::keyed_hash(salt, content);
    if computed.as_bytes()[..] == commitment.digest[..] {
        Ok(())
    } else {
        Err(PayloadMismatch::Digest)
    }
}
