//! How approvals stand that a collector's own intents need.

use std::time::Duration;

use proofline_proto::v1::{self, ApprovalState};

use crate::{
    call::{CallError, RetryPolicy},
    client::{Client, Link},
};

/// A node waits no longer for an answer.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// How long an answer may be under way beside the time that it waits.
const ON_THE_WAY: Duration = Duration::from_secs(3);

impl Client {
    /// Waits until somebody has answered one of a collector's own intents that need an approval, and returns how each stands, in the same
    /// order. After `wait`, or 20 seconds, all of them may still be waiting.
    ///
    /// # Errors
    /// [`CallError`]. A node of the first release refuses with the code UNIMPLEMENTED: then only proposing again tells.
    pub async fn await_approvals(&self, collector_id: &str, intents: &[u64], wait: Duration) -> Result<Vec<ApprovalState>, CallError> {
        let wait = wait.min(WAIT_MAX);
        let request = v1::AwaitApprovalsRequest {
            collector_id: collector_id.to_owned(),
            intent_indexes: intents.to_vec(),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
        };
        let call = |link: Link| {
            let request = request.clone();
            async move { link.ingest_api().await_approvals(request).await }
        };
        let within = wait + ON_THE_WAY;
        let answer = self.quiet().with_retry(RetryPolicy { within, attempt: within }).call(call).await?;
        Ok(answer.states().collect())
    }
}
