//! Payloads: content that events commit to, and that the ledger stores outside the log.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use proofline_client::{CallError, Client, commit_to};
use proofline_proto::v1;

use crate::{request::Payload, response::ApiError};

const CONTENT_BYTES_MAX: usize = 1 << 20;
const PAYLOADS_MAX: usize = 16;

/// A payload to upload once its event is in the log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PayloadUpload {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) content: Vec<u8>,
}

/// Salts payloads, and returns their commitments and the content to upload.
pub(crate) fn commit(payloads: &[Payload]) -> Result<(Vec<v1::Commitment>, Vec<PayloadUpload>), ApiError> {
    if payloads.len() > PAYLOADS_MAX {
        return Err(ApiError::invalid("payloads", format!("at most {PAYLOADS_MAX}")));
    }
    let mut committed = (Vec::new(), Vec::new());
    for payload in payloads {
        let (content, media_type) = read(payload)?;
        if content.len() > CONTENT_BYTES_MAX {
            let message = format!("{:?} has {} bytes, and the limit is {CONTENT_BYTES_MAX}", payload.name, content.len());
            return Err(ApiError::too_large("payloads", message));
        }
        let mut salt = [0; 32];
        getrandom::fill(&mut salt).map_err(|error| ApiError::unreachable(format!("the system has no random numbers: {error}")))?;
        let media_type = if payload.media_type.is_empty() { media_type } else { &payload.media_type };
        let commitment = commit_to(&payload.name, media_type, &salt, &content);
        committed.1.push(PayloadUpload { digest: commitment.digest.clone(), salt: salt.to_vec(), content });
        committed.0.push(commitment);
    }
    Ok(committed)
}

/// Uploads the payloads of the event in entry `index`. Idempotent.
///
/// # Errors
/// When a retry may help. A content that the ledger refuses for good, as after an erasure, is logged and dropped.
pub(crate) async fn upload(client: &Client, collector_id: &str, index: u64, contents: &[PayloadUpload]) -> Result<(), CallError> {
    for PayloadUpload { digest, salt, content } in contents.iter().cloned() {
        match client.put_payload(v1::PutPayloadRequest { collector_id: collector_id.to_owned(), index, digest, salt, content }).await {
            Ok(_) => {}
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => tracing::warn!(%error, index, "the ledger does not store a payload"),
        }
    }
    Ok(())
}

fn read(payload: &Payload) -> Result<(Vec<u8>, &'static str), ApiError> {
    match (&payload.text, &payload.json, &payload.base64) {
        (Some(text), None, None) => Ok((text.clone().into_bytes(), "text/plain")),
        (None, Some(json), None) => Ok((json.to_string().into_bytes(), "application/json")),
        (None, None, Some(base64)) => {
            let content = BASE64_STANDARD.decode(base64).map_err(|error| ApiError::invalid("base64", error.to_string()))?;
            Ok((content, "application/octet-stream"))
        }
        _ => Err(ApiError::invalid("payloads", format!("{:?} needs exactly one of `text`, `json` and `base64`", payload.name))),
    }
}
