//! Uploads payloads in batches.

use std::fmt;

use proofline_proto::{
    content::{PAYLOAD_BATCH_BYTES_MAX, batch_len},
    v1,
};
use tonic::{Code, Status};

use super::refusal_of;
use crate::connection::{
    client::{Client, Link},
    fault::Fault,
    refusal::{Reason, Refusal},
    retry::CallError,
};

/// A payload to upload.
#[derive(Clone, PartialEq, Eq)]
pub struct PayloadUpload {
    /// The entry of the event that commits to it.
    pub index: u64,
    /// The digest of the commitment.
    pub digest: Vec<u8>,
    /// The salt of that digest.
    pub salt: Vec<u8>,
    /// The content.
    pub content: Vec<u8>,
}

impl fmt::Debug for PayloadUpload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("PayloadUpload")
            .field("index", &self.index)
            .field("bytes", &self.content.len())
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Uploads payloads that a collector's events commit to, in as few requests as the batch limits
    /// allow. Idempotent.
    ///
    /// Returns one result for each upload, in order. `Ok` means that more than half of the voters
    /// have it on their disks. Send an upload again if its error [is
    /// retryable](CallError::is_retryable).
    ///
    /// # Errors
    /// [`CallError`] when a whole request fails. Some of the payloads may be stored.
    pub async fn put_payloads(
        &self,
        collector_id: &str,
        mut uploads: Vec<PayloadUpload>,
    ) -> Result<Vec<Result<(), CallError>>, CallError> {
        let mut results = Vec::with_capacity(uploads.len());
        while let Some(first) = uploads.first() {
            // No request could carry it, so no node could refuse it.
            if first.content.len() > PAYLOAD_BATCH_BYTES_MAX {
                let status = Status::invalid_argument(format!(
                    "the payload has {} bytes, and the limit is 1 MiB",
                    first.content.len()
                ));
                results.push(Err(CallError::Refused(Refusal {
                    reason: Reason::TooLarge,
                    ..Refusal::from_status(&status)
                })));
                uploads.remove(0);
                continue;
            }

            let batch = uploads
                .drain(..batch_len(uploads.iter().map(|upload| upload.content.len() as u64)));
            let payloads = batch.map(|upload| v1::UploadedPayload {
                index: upload.index,
                digest: upload.digest,
                salt: upload.salt,
                content: upload.content,
            });
            let request = v1::PutPayloadsRequest {
                collector_id: collector_id.to_owned(),
                payloads: payloads.collect(),
            };

            results.extend(self.put_batch(&request).await?);
        }
        Ok(results)
    }

    async fn put_batch(
        &self,
        request: &v1::PutPayloadsRequest,
    ) -> Result<Vec<Result<(), CallError>>, CallError> {
        let attempts = self.unmonitored_attempts();
        let call = |link: Link| async move {
            let response = link.payloads_api().put_payloads(request.clone()).await?;
            let sent = request.payloads.len();
            let answered = response.get_ref().statuses.len();
            if sent != answered {
                return Err(Status::new(
                    Code::Unavailable,
                    format!("the node returned {answered} results for {sent} payloads"),
                ));
            }
            Ok(response.map(|response| (link, response.statuses)))
        };
        let (link, statuses) = self.call(call).await?;

        let result = |status| match refusal_of(status) {
            None => Ok(()),
            Some(refusal) if refusal.is_retryable() => {
                let fault = Fault::Refused(refusal);
                self.fail_over(&link, &fault);
                Err(attempts.gave_up(&link.endpoint(), fault))
            }
            Some(refusal) => Err(CallError::Refused(refusal)),
        };
        Ok(statuses.into_iter().map(result).collect())
    }
}
