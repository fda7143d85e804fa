//! Payloads: salted commitments, upload, and verified download.

mod batch_read;
mod batch_upload;

pub use proofline_proto::content::{PAYLOAD_BATCH_BYTES_MAX, PAYLOAD_BATCH_MAX};
use proofline_proto::{content::DroppedPayload, v1};
use proofline_verifier::{EntryIndex, PayloadMismatch, verify_payload};
use thiserror::Error;
use tonic::{Code, Status};

pub use self::{
    batch_read::{ContentItem, PayloadReader, PayloadState},
    batch_upload::PayloadUpload,
};
use crate::connection::{
    client::Client,
    refusal::{Reason, Refusal},
    retry::CallError,
};

/// An error fetching or verifying a payload.
#[derive(Debug, Error)]
pub enum PayloadError {
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The node's content does not match the entry's commitment.
    #[error("the node sent another payload than entry {index} commits to: {source}")]
    Wrong {
        /// The entry.
        index: EntryIndex,
        /// What is wrong.
        source: PayloadMismatch,
    },
}

/// The result of reading a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadRead {
    /// The payload, verified against the commitment.
    Given {
        /// The salt of its digest.
        salt: Vec<u8>,
        /// The content.
        content: Vec<u8>,
    },
    /// It was erased.
    Erased {
        /// The entry that erased it.
        by: EntryIndex,
    },
    /// The ledger does not have it: it expired, was dropped by its collector, or was never
    /// uploaded.
    NotHeld(Reason),
}

/// Computes the commitment to a payload, for use in an event. The salt must be random, and be kept
/// with the content.
pub fn commit_to(name: &str, media_type: &str, salt: &[u8; 32], content: &[u8]) -> v1::Commitment {
    v1::Commitment {
        name: name.to_owned(),
        algorithm: v1::CommitmentAlgorithm::Blake3Keyed.into(),
        digest: blake3::keyed_hash(salt, content).as_bytes().to_vec(),
        size_bytes: content.len() as u64,
        media_type: media_type.to_owned(),
        ..Default::default()
    }
}

impl Client {
    /// Uploads the payload that a collector's event commits to. Idempotent.
    ///
    /// On return: more than half of the voters have it on their disks.
    ///
    /// # Errors
    /// [`CallError`]; a payload that does not fit its commitment is refused with
    /// [`Reason::WrongPayload`].
    pub async fn put_payload(
        &self,
        request: v1::PutPayloadRequest,
    ) -> Result<v1::PutPayloadResponse, CallError> {
        self.send(&request).await
    }

    /// Reads a payload and verifies it against the commitment in a verified entry. The ledger
    /// records the access.
    pub async fn payload(
        &self,
        index: EntryIndex,
        commitment: &v1::Commitment,
        purpose: &str,
    ) -> Result<PayloadRead, PayloadError> {
        let request = v1::GetPayloadRequest {
            index: index.0,
            digest: commitment.digest.clone(),
            purpose: purpose.to_owned(),
        };

        let error = match self.send(&request).await {
            Ok(v1::GetPayloadResponse { salt, content, .. }) => {
                verify_payload(commitment, &salt, &content)
                    .map_err(|source| PayloadError::Wrong { index, source })?;
                return Ok(PayloadRead::Given { salt, content });
            }
            Err(error) => error,
        };

        let CallError::Refused(refusal) = &error else {
            return Err(error.into());
        };
        match (refusal.reason, refusal.number("entry")) {
            (Reason::PayloadErased, Some(by)) => Ok(PayloadRead::Erased { by: EntryIndex(by) }),
            (Reason::PayloadNotUploaded, _)
                if DroppedPayload::from_commitment(commitment).is_some() =>
            {
                Ok(PayloadRead::NotHeld(Reason::PayloadDropped))
            }
            (reason @ (Reason::PayloadNotUploaded | Reason::PayloadExpired), _) => {
                Ok(PayloadRead::NotHeld(reason))
            }
            _ => Err(error.into()),
        }
    }

    /// Returns the progress of an erasure on every node.
    pub async fn erasure(
        &self,
        request: v1::GetErasureRequest,
    ) -> Result<v1::GetErasureResponse, CallError> {
        self.send(&request).await
    }

    /// Returns the payload retention of a tenant.
    pub async fn retention(&self, tenant_id: &str) -> Result<v1::RetentionReport, CallError> {
        let request = v1::GetRetentionRequest {
            tenant_id: tenant_id.to_owned(),
        };
        self.send(&request).await
    }
}

/// Returns the refusal of one payload of a batch; `None` for success.
pub fn refusal_of(status: v1::PayloadStatus) -> Option<Refusal> {
    let code = Code::from(status.code);
    (code != Code::Ok).then(|| {
        Refusal::from_status(&Status::with_details(
            code,
            status.message,
            status.details.into(),
        ))
    })
}
