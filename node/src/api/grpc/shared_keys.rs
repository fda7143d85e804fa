//! Serves the shared keys to a node that does not have them yet.

use proofline_ledger::cosigners;
use proofline_proto::{
    Reason,
    peer::{GetSharedKeysRequest, GetSharedKeysResponse},
};
use tonic::Status;

use super::{NodeContext, status::denied};
use crate::{
    raft::clock_guard::unix_ns,
    storage::shared_keys::{self, KeyRequestError},
};

impl NodeContext {
    /// Returns the keys to a node whose key is registered: in the state, or in the genesis file
    /// while there is no state.
    pub(super) async fn share_keys(
        &self,
        request: GetSharedKeysRequest,
    ) -> Result<GetSharedKeysResponse, Status> {
        let registered = if self.has_begun() {
            self.read_applied(cosigners).await?
        } else {
            self.founders.to_vec()
        };

        let node = request.node_id;
        if let Err(refused) = shared_keys::check(&request, &self.origin, &registered, unix_ns()) {
            tracing::warn!(node, %refused, "refused to give the shared keys to a node");
            let reason = match refused {
                KeyRequestError::ClockSkew => {
                    return Err(Status::failed_precondition(refused.to_string()));
                }
                KeyRequestError::NotRegistered => Reason::KeyNotRegistered,
                KeyRequestError::Forged => Reason::SignatureDoesNotVerify,
            };
            return Err(denied(reason, refused.to_string()));
        }

        let log_key = match &request.log_public_key[..] {
            [] => self.log_keys.first().cloned(),
            successor => Some(
                self.log_keys
                    .files
                    .read(successor)
                    .ok_or_else(|| Status::not_found("this node does not have that log key"))?,
            ),
        };

        let outlets = self.outlets.clone();
        let reading = tokio::task::spawn_blocking(move || {
            shared_keys::own(log_key.as_ref(), outlets.keys.as_deref())
        });
        let keys = reading
            .await
            .map_err(|_| Status::internal("a read was interrupted"))?;
        let keys = keys.map_err(|error| {
            Status::unavailable(format!("cannot read the outlet keys: {error}"))
        })?;

        tracing::info!(
            node,
            "gave the log key and the outlet keys to a registered node"
        );
        Ok(GetSharedKeysResponse {
            settings: self.shared_settings.to_vec(),
            ..keys
        })
    }
}
