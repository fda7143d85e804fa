//! The apply version: raised when every member knows the new one.

use proofline_proto::{
    Reason,
    v1::{self, command::Action},
};
use tonic::Status;

use super::{NodeContext, status::refused};

impl NodeContext {
    /// Refuses an erasure under a hold that the log's apply version would overlook.
    pub(super) async fn check_holds(&self, command: &v1::SignedCommand) -> Result<(), Status> {
        let Ok(Action::ErasePayloads(_) | Action::EraseSubject(_)) = command.decode_action() else {
            return Ok(());
        };

        let command = command.clone();
        let hold = self.read_applied(move |state| {
            proofline_ledger::payloads::overlooked_hold(&state.frozen(), command)
        });
        let Some(hold) = hold.await? else {
            return Ok(());
        };
        let message = format!(
            "hold {hold} covers a credential or an instance that these sessions used or inherited, \
             so nothing was erased. Before apply version 5, the log does not record this request"
        );
        Err(refused(Reason::ErasureDeferred, message))
    }

    /// Refuses a command that raises the apply version beyond what a member knows: that member
    /// would keep applying the old rules, and diverge.
    pub(super) async fn check_raise(&self, command: &v1::SignedCommand) -> Result<(), Status> {
        let action = command.decode_action().ok();
        let Some(Action::RaiseApplyVersion(raise)) = action else {
            return Ok(());
        };

        let nodes = self.cluster().await.nodes;
        let reasons = nodes.iter().filter_map(|node| match known(node) {
            _ if !node.error.is_empty() => {
                Some(format!("{} does not answer ({})", node.name, node.error))
            }
            version if version < raise.to => Some(format!(
                "{} runs {}, which knows apply version {version}",
                node.name, node.version
            )),
            _ => None,
        });
        let reasons: Vec<String> = reasons.collect();
        if reasons.is_empty() {
            return Ok(());
        }

        let message = format!(
            "every member must know apply version {}, but {}",
            raise.to,
            reasons.join("; ")
        );
        Err(refused(Reason::NotKnownEverywhere, message))
    }
}

/// Returns the newest apply version that a node knows. The first release reports none, and knows
/// version 1.
pub(super) fn known(node: &v1::NodeStatus) -> u32 {
    node.apply_version_known.max(1)
}
