//! Derives the names by which the ledger recognizes a request. Relays that share the tenant's keys
//! derive the same ones.

use proofline_proto::v1::{self, RequestKind};
use proofline_util::clock;

use super::Sessions;
use crate::storage::fault::Fault;

const KEY_BYTES: usize = 16;

impl Sessions {
    /// `request_id` has the caller's name, so no caller can name another's request.
    pub(crate) fn request_key(
        &self,
        kind: RequestKind,
        request_id: &str,
    ) -> Result<Vec<u8>, Fault> {
        self.derived_id(&[
            if kind == RequestKind::Event {
                "event key"
            } else {
                "call key"
            },
            request_id,
        ])
    }

    /// Describes a request that has just arrived. Returns `None` if the log would not take that.
    pub(crate) fn caller_request(
        &self,
        kind: RequestKind,
        request_id: &str,
        fingerprint: &[u8],
    ) -> Result<Option<Box<v1::CallerRequest>>, Fault> {
        if !self.shares_calls() {
            return Ok(None);
        }
        Ok(Some(Box::new(v1::CallerRequest {
            kind: kind.into(),
            key: self.request_key(kind, request_id)?,
            fingerprint: self
                .keyed(&["fingerprint", &hex::encode(fingerprint)])?
                .to_vec(),
            received_unix_ns: clock::now_unix_ns(),
            kept_s: self.registration.config.ids_kept_s,
        })))
    }

    /// Returns a keyed digest with the length of an id.
    pub(crate) fn derived_id(&self, texts: &[&str]) -> Result<Vec<u8>, Fault> {
        Ok(self.keyed(texts)?.into_iter().take(KEY_BYTES).collect())
    }

    fn keyed(&self, texts: &[&str]) -> Result<[u8; 32], Fault> {
        Ok(self
            .storage
            .content
            .policy
            .keyed_digest(self.registration.tenant_id(), texts)?)
    }
}
