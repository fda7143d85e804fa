//! Long polling for the approvals that a collector's own intents need. Like containments, they are
//! served from applied state.

use std::time::Duration;

use proofline_ledger::{EntryIndex, StoreFault, UnixNanos, listing};
use proofline_proto::{
    Reason,
    v1::{Approval, ApprovalState, AwaitApprovalsRequest, AwaitApprovalsResponse, Verdict},
};
use tokio::time::Instant;
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate,
    status::{malformed, retryable_status, shutting_down, unknown},
};
use crate::{api::access::check_collector, raft::replica::Progress, storage::state::StateDb};

/// Maximum intents per request.
const INTENTS_MAX: usize = 64;
/// Shorter than the server's request timeout.
const WAIT_MAX: Duration = Duration::from_secs(25);

impl NodeContext {
    pub(super) async fn await_approvals(
        &self,
        request: Request<AwaitApprovalsRequest>,
    ) -> Result<AwaitApprovalsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let until = Instant::now() + Duration::from_millis(request.wait_ms.into()).min(WAIT_MAX);

        self.check_begun()?;
        check_collector(&self.state.view(), &caller, &request.collector_id)?;
        if !(1..=INTENTS_MAX).contains(&request.intent_indexes.len()) {
            return Err(malformed(
                Reason::Malformed,
                format!("give 1 to {INTENTS_MAX} intents"),
            ));
        }

        let mut progress = self.progress.clone();
        let mut is_current = false;
        loop {
            let seen = *progress.borrow_and_update();
            if let Some(ahead) = request
                .intent_indexes
                .iter()
                .find(|index| **index >= seen.tree_size.0)
            {
                return Err(retryable_status(
                    Reason::EntryNotApplied,
                    format!("this node has not applied entry {ahead} yet"),
                ));
            }

            let query = request.clone();
            let response = self
                .read_applied(move |applied| states(applied, &query, seen.last_committed))
                .await??;
            if response
                .states()
                .any(|state| state != ApprovalState::Waiting)
            {
                return Ok(response);
            }

            // A snapshot may contain approval decisions that this process did not apply.
            let version = |progress: &Progress| (progress.approval_generation, progress.installed);
            let changed = async {
                let found = progress.wait_for(|now| version(now) != version(&seen));
                found.await.map(drop)
            };
            match tokio::time::timeout_at(until, changed).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(shutting_down("the node is shutting down".to_owned())),
                Err(_) if is_current => return Ok(response),
                // A node that is cut off would say "waiting" for ever.
                Err(_) => {
                    self.read_barrier().await?;
                    is_current = true;
                }
            }
        }
    }
}

/// Reads the approvals' states, in request order. The inner error is a client error.
fn states(
    applied: &StateDb,
    request: &AwaitApprovalsRequest,
    now: UnixNanos,
) -> Result<Result<AwaitApprovalsResponse, Status>, StoreFault> {
    let mut response = AwaitApprovalsResponse::default();
    let registration = listing::collector(applied, &request.collector_id)?
        .and_then(|it| it.registration)
        .unwrap_or_default();
    for index in request.intent_indexes.iter().copied() {
        let is_shared = listing::shares_call(applied, &registration, EntryIndex(index))?;
        let found = match listing::asked_in(applied, EntryIndex(index))? {
            None => listing::refused_in(applied, EntryIndex(index))?,
            asked => asked,
        };
        match found.filter(|(collector, _)| is_shared || *collector == request.collector_id) {
            Some((_, approval)) => {
                let state = state(&approval, now);
                let denial = match state {
                    ApprovalState::Denied => {
                        listing::operator_decision(applied, EntryIndex(approval.resolved_index))?
                    }
                    _ => None,
                };
                response.push_states(state);
                response
                    .denial_reasons
                    .push(denial.map_or_else(String::new, |it| it.reason));
                response.request_indexes.push(approval.intent_index);
            }
            None => {
                let message = format!(
                    "entry {index} is not an intent of collector {:?} that needs an approval",
                    request.collector_id
                );
                return Ok(Err(unknown(Reason::UnknownSubject, message)));
            }
        }
    }
    Ok(Ok(response))
}

fn state(approval: &Approval, now: UnixNanos) -> ApprovalState {
    match approval.verdict() {
        Verdict::Unspecified => ApprovalState::Waiting,
        _ if approval.withdrawn_index != 0 => ApprovalState::Withdrawn,
        _ if approval.used_by_index != 0 => ApprovalState::Used,
        _ if approval.expires_unix_ns <= now.0 => ApprovalState::Expired,
        Verdict::Allow => ApprovalState::Granted,
        Verdict::Deny | Verdict::RequireApproval | Verdict::StepUp => ApprovalState::Denied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn use_withdrawal_and_expiry_override_verdict() {
        let of = |verdict: Verdict, expires_unix_ns, used_by_index, withdrawn_index| {
            state(
                &Approval {
                    verdict: verdict.into(),
                    expires_unix_ns,
                    used_by_index,
                    withdrawn_index,
                    ..Default::default()
                },
                UnixNanos(5),
            )
        };
        assert_eq!(of(Verdict::Unspecified, 0, 0, 0), ApprovalState::Waiting);
        assert_eq!(of(Verdict::Allow, 6, 0, 0), ApprovalState::Granted);
        assert_eq!(of(Verdict::Deny, 6, 0, 0), ApprovalState::Denied);
        assert_eq!(of(Verdict::Allow, 5, 0, 0), ApprovalState::Expired);
        assert_eq!(of(Verdict::Allow, 6, 9, 0), ApprovalState::Used);
        assert_eq!(of(Verdict::Allow, 6, 0, 9), ApprovalState::Withdrawn);
    }
}
