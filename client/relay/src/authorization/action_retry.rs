//! Authorization for agents that retry a call under a new id: the ledger recognizes the same action
//! whatever the call's id.

use proofline_util::clock;
use tokio::time::Instant;

use super::{
    Authorizer,
    approvals::{ActionRecord, cwd_digest},
};
use crate::{
    identity::caller::Caller,
    protocol::{
        request::{self, AuthorizationRequest},
        response::{ApiError, AuthorizationResponse, Verdict},
    },
    recording::event::request_id,
};

impl Authorizer {
    /// Requests a verdict. While an approval of the same `action` is pending, the response names
    /// the entry that first requested it, because responders can find it only under that index.
    pub(crate) async fn authorize_action(
        &self,
        mut request: AuthorizationRequest,
        action: &str,
        caller: &Caller,
    ) -> Result<AuthorizationResponse, ApiError> {
        let id = request::id(request.id.as_deref())?;
        let deadline = Instant::now() + request.timeout()?;
        self.intents.recall(&request, caller, deadline).await?;
        self.expect_telemetry(&request, &id, caller).await?;

        let action_key = format!("action:{}", request_id(caller, action));
        let first_answer = self.approvals.pending_for_action(&action_key).await;
        let tool_maps = self.intents.tool_maps(caller)?;
        let cwd_digest = cwd_digest(&request);

        request.id = Some(id.clone());
        request.action_key = Some(action_key.clone());
        let mut answer = self.authorize_recalled(request, caller, deadline).await?;
        if answer.verdict != Verdict::RequireApproval || answer.awaits_confirmation {
            return Ok(answer);
        }

        // No caller waits under this id. A retry finds it on disk.
        self.requests.close(&request_id(caller, &id));

        match first_answer {
            // Other commits, or another reading by the maps, make another request.
            Some(first) if first.why == answer.why && first.approval == answer.approval => {
                answer.index = first.index;
                answer.grant = first.grant;
                answer.confirm = first.confirm;
            }
            _ => {
                let record = ActionRecord {
                    answer: answer.clone(),
                    tool_maps,
                    cwd_digest,
                };
                self.approvals
                    .remember_action(action_key, record, self.sessions.shares_calls())
                    .await?;
            }
        }
        Ok(answer)
    }

    /// Tells the session monitor that the session is active, so that it notices missing telemetry.
    async fn expect_telemetry(
        &self,
        request: &AuthorizationRequest,
        id: &str,
        caller: &Caller,
    ) -> Result<(), ApiError> {
        let mut event = self.intents.unclassified(request, id, caller)?;
        event.observed_unix_ns = clock::now_unix_ns();

        self.telemetry
            .record_authorization(caller, request.via, event)
            .await;
        Ok(())
    }
}
