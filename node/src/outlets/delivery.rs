//! Records delivery results in the log: signed by this node, and retried until they are applied or
//! leadership is lost.

use std::time::Duration;

use ed25519_dalek::Signer as _;
use proofline_ledger::{Outcome, PreparedDelivery, PreparedItem, QueuedMessage, Refusal, signed};
use proofline_proto::{
    peer::{Item, item},
    v1::{DeliveryResult, Outlet, OutletDelivery},
};

use super::OutletDispatcher;
use crate::raft::inbox::{AdmissionError, AppliedSubmission, Submission, SubmissionError};

/// Delay before a rejected result is proposed again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The result of delivering a message.
#[derive(Clone, Debug)]
pub(super) struct DeliveryReport {
    pub(super) result: DeliveryResult,
    pub(super) http_status: u32,
    pub(super) error: String,
    pub(super) attempts: u32,
    pub(super) first_attempt_unix_ns: u64,
    pub(super) answered_unix_ns: u64,
}

/// The outcome of recording a result.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RecordDeliveryOutcome {
    /// It is in the log, or another one is.
    Settled,
    /// The ledger refused it.
    Refused(Box<Refusal>),
    /// This node no longer records results.
    Lost,
}

impl OutletDispatcher {
    /// Records a delivery result in the log.
    pub(super) async fn record(
        &self,
        outlet: &Outlet,
        message: &QueuedMessage,
        report: DeliveryReport,
    ) -> RecordDeliveryOutcome {
        let unsigned = self.delivery(outlet, message, report);
        loop {
            // Signed anew on each attempt: the signature covers the origin, which changes when the
            // log ends.
            let origin = self.state.view().origin(&self.origin);
            let signature = self
                .node_key
                .sign(&signed::outlet_delivery(&origin, &unsigned))
                .to_bytes()
                .to_vec();
            let delivery = OutletDelivery {
                signature,
                ..unsigned.clone()
            };

            let prepared = match PreparedDelivery::new(delivery.clone(), &origin) {
                Ok(prepared) => prepared,
                Err(refusal) => return RecordDeliveryOutcome::Refused(Box::new(refusal)),
            };
            let item = Item {
                item: Some(item::Item::Delivery(delivery.clone())),
            };
            let result = match self
                .inbox
                .admit_command(Submission::new(item, PreparedItem::Delivery(prepared)))
            {
                Ok(ticket) => ticket.result().await,
                Err(AdmissionError::ShuttingDown) => return RecordDeliveryOutcome::Lost,
                Err(AdmissionError::Full) => Err(SubmissionError::NotLeader),
            };

            match result {
                Ok(AppliedSubmission {
                    outcome: Outcome::Refused(Refusal::AlreadyDone { .. }) | Outcome::Delivered(_),
                    ..
                }) => {
                    return RecordDeliveryOutcome::Settled;
                }
                // The successor log inherits the message, and accepts the result.
                Ok(AppliedSubmission {
                    outcome: Outcome::Refused(Refusal::LogEnding { .. } | Refusal::Forged { .. }),
                    ..
                }) => tokio::time::sleep(RETRY_DELAY).await,
                Ok(AppliedSubmission {
                    outcome: Outcome::Refused(refusal),
                    ..
                }) => {
                    return RecordDeliveryOutcome::Refused(Box::new(refusal));
                }
                Ok(AppliedSubmission { .. }) | Err(SubmissionError::ShuttingDown) => {
                    return RecordDeliveryOutcome::Lost;
                }
                // Either this node stays the leader and a retry succeeds, or it loses leadership
                // and this future is dropped.
                Err(
                    SubmissionError::NotLeader
                    | SubmissionError::NoQuorum
                    | SubmissionError::ClockNotTrusted
                    | SubmissionError::FateUnknown,
                ) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    fn delivery(
        &self,
        outlet: &Outlet,
        message: &QueuedMessage,
        report: DeliveryReport,
    ) -> OutletDelivery {
        OutletDelivery {
            outlet_id: outlet.outlet_id.clone(),
            containment_id: message.containment,
            entry_index: message.entry.0,
            ordinal: message.ordinal,
            jti: message.jti.clone(),
            result: report.result.into(),
            http_status: report.http_status,
            error: report.error,
            attempts: report.attempts,
            first_attempt_unix_ns: report.first_attempt_unix_ns,
            answered_unix_ns: report.answered_unix_ns,
            node_id: self.node_id,
            public_key: self.node_key.verifying_key().to_bytes().to_vec(),
            signature: Vec::new(),
        }
    }
}
