//! Long-polls the approval state of a collector's own intents.

use std::time::Duration;

use proofline_proto::v1::{self, ApprovalState};

use crate::connection::{
    client::Client,
    retry::{CallError, RetryPolicy},
};

/// The longest time that a node holds the request.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// Time allowed for transit, in addition to the wait.
const TRANSIT_MARGIN: Duration = Duration::from_secs(3);

impl Client {
    /// Waits until one of a collector's own approval requests is resolved, and returns the state of
    /// each, in order. After `wait`, at most 20 seconds, all of them may still be pending.
    ///
    /// # Errors
    /// [`CallError`]. A node of the first release returns UNIMPLEMENTED: the only way to learn the
    /// state then is to propose again.
    pub async fn await_approvals(
        &self,
        collector_id: &str,
        intents: &[u64],
        wait: Duration,
    ) -> Result<Vec<ApprovalState>, CallError> {
        let response = self.approvals_of(collector_id, intents, wait).await?;
        Ok(response.states().collect())
    }

    /// Returns the entry under which responders find the approval request of a collector's own
    /// intent. That is an earlier one if the same action was waiting already.
    ///
    /// # Errors
    /// As for [`Self::await_approvals`].
    pub async fn approval_request(
        &self,
        collector_id: &str,
        intent: u64,
    ) -> Result<u64, CallError> {
        let response = self
            .approvals_of(collector_id, &[intent], Duration::ZERO)
            .await?;

        // Nodes before release 0.4.0 do not say.
        Ok(response.request_indexes.first().copied().unwrap_or(intent))
    }

    /// Returns the reason that an approver gave for denying a collector's own intent.
    ///
    /// # Errors
    /// As for [`Self::await_approvals`].
    pub async fn denial_reason(
        &self,
        collector_id: &str,
        intent: u64,
    ) -> Result<Option<String>, CallError> {
        let mut response = self
            .approvals_of(collector_id, &[intent], Duration::ZERO)
            .await?;
        Ok(response.denial_reasons.pop().filter(|it| !it.is_empty()))
    }

    async fn approvals_of(
        &self,
        collector_id: &str,
        intents: &[u64],
        wait: Duration,
    ) -> Result<v1::AwaitApprovalsResponse, CallError> {
        let wait = wait.min(WAIT_MAX);
        let request = v1::AwaitApprovalsRequest {
            collector_id: collector_id.to_owned(),
            intent_indexes: intents.to_vec(),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
        };
        let within = wait + TRANSIT_MARGIN;
        self.quiet()
            .with_retry(RetryPolicy {
                within,
                attempt: within,
            })
            .send(&request)
            .await
    }
}
