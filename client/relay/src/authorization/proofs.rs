//! Gives a caller the inclusion proof of its own entry.

use std::time::Duration;

use proofline_proto::v1::{ProveOwnEntryRequest, RequestKind};
use proofline_verifier::EntryIndex;

use super::Authorizer;
use crate::{
    identity::caller::Caller,
    protocol::response::{ApiError, ErrorCode},
    recording::event::request_id,
    sessions::call_record::CallRecord,
};

/// A checkpoint must cover the entry first.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProofSubject {
    Intent,
    Outcome,
    Event,
}

impl Authorizer {
    /// Returns a `.tlog-proof`. The id is looked up under the caller's name, so it names no other entry.
    pub(crate) async fn prove(
        &self,
        subject: ProofSubject,
        id: &str,
        caller: &Caller,
    ) -> Result<String, ApiError> {
        let key = request_id(caller, id);
        let kind = if subject == ProofSubject::Event {
            RequestKind::Event
        } else {
            RequestKind::Call
        };
        let index = match (
            self.logged
                .by_key(kind, &key, self.logged.deadline())
                .await?,
            subject,
        ) {
            (Some(logged), ProofSubject::Outcome) if logged.outcome_index == 0 => {
                return Err(ApiError::new(
                    ErrorCode::NotFound,
                    "the log has no outcome of this call yet: report it with `?wait=1`",
                ));
            }
            (Some(logged), ProofSubject::Outcome) => Some(logged.outcome_index),
            (Some(logged), _) => Some(logged.index),
            (None, ProofSubject::Intent) => {
                CallRecord::read(&self.storage.store, &key)?.and_then(|record| record.index())
            }
            (None, _) if self.sessions.shares_calls() => None,
            (None, _) => {
                return Err(ApiError::new(
                    ErrorCode::NotFound,
                    "this proof needs apply version 5: upgrade the cluster",
                ));
            }
        };
        let index = EntryIndex(index.ok_or_else(|| self.logged.unknown_id(id))?);

        let request = ProveOwnEntryRequest {
            index: index.0,
            following: 0,
            collector_id: self.registration.collector_id.clone(),
            request_key: self.sessions.request_key(kind, &key)?,
        };
        let proving = self.registration.client.own_tlog_proof(&request);
        match tokio::time::timeout(TIMEOUT, proving).await {
            Ok(Ok(proof)) => Ok(proof.encode()),
            Ok(Err(error)) => Err(ApiError::unreachable(format!(
                "cannot prove entry {index}: {error}"
            ))),
            Err(_) => Err(ApiError::unreachable(format!(
                "no checkpoint covers entry {index} yet"
            ))),
        }
    }
}
