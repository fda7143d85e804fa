//! Access tokens: the keys that sign them, and whether one may still be used.

use proofline_ledger::{EntryIndex, listing};
use proofline_proto::{
    Reason,
    v1::{CheckTokenRequest, CheckTokenResponse, ListTokenKeysRequest, ListTokenKeysResponse},
};
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate,
    status::{denied, malformed},
};
use crate::api::access::{Rpc, check_collector};

impl NodeContext {
    pub(super) async fn check_token(
        &self,
        request: Request<CheckTokenRequest>,
    ) -> Result<CheckTokenResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let collector = self.active_collector(&caller, &request.collector_id)?;

        // A follower may not have applied a containment that its responder was told is in force.
        self.read_barrier().await?;

        let index = EntryIndex(request.index);
        let token_id = request.token_id.clone();
        let checking = self.read_applied(move |state| match token_id.as_str() {
            "" => listing::check_token(&state.frozen(), &request.collector_id, index),
            id => listing::review_token(&state.frozen(), &collector.tenant_id, id),
        });
        let refusal = checking.await?.ok_or_else(|| {
            let message = match request.token_id.as_str() {
                "" => format!("entry {index} grants this collector no token"),
                _ => "this log grants the tenant no such token".to_owned(),
            };
            malformed(Reason::Malformed, message)
        })?;

        Ok(CheckTokenResponse {
            refusal: refusal.into(),
        })
    }

    pub(super) async fn list_token_keys(
        &self,
        request: Request<ListTokenKeysRequest>,
    ) -> Result<ListTokenKeysResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let ListTokenKeysRequest {
            tenant_id,
            collector_id,
        } = request;

        if collector_id.is_empty() {
            self.check_tenant(&caller, Rpc::ListTokenKeys, &tenant_id)?;
        } else {
            // A revoked relay must learn that its keys have left the set which it serves.
            self.check_begun()?;
            let collector = check_collector(&self.state.view(), &caller, &collector_id)?;
            if collector.registration.unwrap_or_default().tenant_id != tenant_id {
                let message = format!(
                    "collector {collector_id:?} is not registered for tenant {tenant_id:?}"
                );
                return Err(denied(Reason::LacksRole, message));
            }
        }

        // A node that is cut off could list a revoked key for ever.
        self.read_barrier().await?;
        let listing = self.read_applied(move |state| listing::token_keys(state, &tenant_id));
        Ok(ListTokenKeysResponse {
            keys: listing.await?,
        })
    }
}
