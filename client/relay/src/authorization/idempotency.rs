//! The idempotency records that are stored on disk under a caller's request id.

use std::collections::HashSet;

use proofline_client::{JournalBacklog, LaneName, ProposalDecision};
use proofline_proto::v1::{self, event::Body};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::pending::{PendingApproval, PendingRequest};
use crate::{
    clock::now_s,
    issuing::Grant,
    protocol::{
        request::OutcomeReport,
        response::{ApiError, AuthorizationResponse, ErrorCode},
    },
    sessions::judged_calls::CONFIRMATION_KEPT_S,
    storage::{
        fault::{Fault, FaultCause},
        store::{RelayStore, WriteOp},
    },
};

/// A stored authorization response, and the outcome of the call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct IdempotencyRecord {
    pub(super) fingerprint: [u8; 32],
    pub(super) answer: AuthorizationResponse,
    /// Digest of what the caller reported, and the outcome that it became.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<(String, Vec<u8>)>,
    /// The commitment to the result, if that is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) result: Option<Vec<u8>>,
    /// For a request that awaits approval: what is proposed again afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) waits: Option<PendingApproval>,
    /// For a call that may not run: its intent as the log has it, for a report that it ran anyway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stopped_intent: Option<Vec<u8>>,
    /// For a running call: what its access token says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Box<Grant>>,
}

impl IdempotencyRecord {
    pub(super) fn new(fingerprint: [u8; 32], answer: AuthorizationResponse) -> Self {
        Self {
            fingerprint,
            answer,
            outcome: None,
            result: None,
            waits: None,
            stopped_intent: None,
            grant: None,
        }
    }

    /// Returns the record of a call that may not run.
    pub(super) fn stopped(
        pending: &PendingRequest,
        decision: &ProposalDecision,
        answer: AuthorizationResponse,
    ) -> Self {
        let intent = v1::Event {
            event_id: decision.event_id.clone(),
            payloads: Vec::new(),
            provenance: None,
            ..pending.event.clone()
        };
        Self {
            stopped_intent: Some(intent.encode_to_vec()),
            ..Self::new(pending.fingerprint, answer)
        }
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the record has only string keys")
    }

    /// Writes the record, which is on disk on return.
    pub(super) async fn store(&self, store: &RelayStore, key: String) -> Result<(), Fault> {
        let extra_s = if self.answer.awaits_confirmation {
            CONFIRMATION_KEPT_S
        } else {
            0
        };
        store
            .put_idempotency_record(key, self.encode(), now_s() + extra_s)
            .await
    }

    /// Returns the write of the record, to be committed with others.
    pub(super) fn write(&self, key: String) -> WriteOp {
        WriteOp::PutIdempotencyRecord {
            key,
            record: self.encode(),
            at_s: now_s(),
        }
    }

    pub(super) fn read(records: &RelayStore, key: &str) -> Result<Option<Self>, Fault> {
        records
            .idempotency_record(key)?
            .map(|record| serde_json::from_slice(&record).map_err(|error| unreadable(key, &error)))
            .transpose()
    }

    /// Checks a report on an allowed call that is completed. Repeating the same outcome is
    /// idempotent.
    pub(super) fn check_repeated_outcome(&self, digest: &str) -> Result<(), ApiError> {
        let conflict = |error, message: &str| Err(ApiError::new(error, message));
        match &self.outcome {
            Some((known, _)) if known == digest => Ok(()),
            Some(_) => conflict(ErrorCode::AlreadyReported, "another outcome was reported"),
            None => conflict(
                ErrorCode::AlreadyReported,
                "the time for a report is over, and the outcome is UNKNOWN",
            ),
        }
    }
}

/// Returns the outcome that a caller reported for the authorization request that became `event`,
/// and the commitment to its result.
pub(crate) fn stored_outcome(
    records: &RelayStore,
    event: &v1::Event,
) -> Result<Option<(v1::ActionOutcome, Option<v1::Commitment>)>, Fault> {
    let Some(correlation) = &event.correlation else {
        return Ok(None);
    };
    let key = correlation.request_id.as_str();

    let Some(record) = IdempotencyRecord::read(records, key)? else {
        return Ok(None);
    };
    let Some((_, outcome)) = record.outcome else {
        return Ok(None);
    };

    let result = record
        .result
        .map(|result| v1::Commitment::decode(result.as_slice()))
        .transpose()
        .map_err(|error| unreadable(key, &error))?;
    let outcome =
        v1::ActionOutcome::decode(outcome.as_slice()).map_err(|error| unreadable(key, &error))?;
    Ok(Some((outcome, result)))
}

/// Returns the ids of the intents whose outcomes the store has and their lanes' journals lack.
pub(crate) fn intents_with_stored_outcome(
    records: &RelayStore,
    lanes: &[(LaneName, JournalBacklog)],
) -> Result<HashSet<Vec<u8>>, Fault> {
    let events = lanes
        .iter()
        .flat_map(|(_, backlog)| backlog.missing_outcomes.iter().chain(&backlog.unanswered));

    let mut ids = HashSet::new();
    for event in events {
        let id = match &event.body {
            Some(Body::ActionOutcome(outcome)) => &outcome.intent_event_id,
            _ => &event.event_id,
        };

        // A request may have had several intents, of which only one ran.
        if stored_outcome(records, event)?.is_some_and(|(stored, _)| stored.intent_event_id == *id)
        {
            ids.insert(id.clone());
        }
    }
    Ok(ids)
}

pub(super) fn unreadable(key: &str, error: &dyn std::error::Error) -> Fault {
    Fault::new(
        FaultCause::DiskError,
        format!("the stored answer to {key:?} is damaged: {error}"),
    )
}

/// Digests what a caller reports.
pub(super) fn digest(report: &OutcomeReport) -> String {
    let result = report.result.as_ref().map(|result| {
        let mut result = result.clone();
        result.sort_all_objects();
        result.to_string()
    });
    let numbers = [
        report.records,
        report.bytes_in,
        report.bytes_out,
        report.duration_ms,
        report.amount_minor,
    ];

    let text = format!(
        "{:?} {:?} {numbers:?} {result:?}",
        report.status, report.error_type
    );
    hex::encode(Sha256::digest(text))
}
