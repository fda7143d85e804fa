//! What a collector may know of the log: the active rules, the tool maps that were activated with
//! them, and erasures.

use proofline_proto::v1::{self, command::Action, entry_core::Body};
use proofline_verifier::{EndedLog, EntryIndex, Policy, decode_canonical};
use thiserror::Error;

use crate::connection::{client::Client, retry::CallError};

const ACTIVATION_UNAVAILABLE: &str = "the entry is unavailable, because the node cannot read its \
    ended log. Make that log available to the nodes, or activate the rules again";

/// The node did not prove which files an entry has activated.
#[derive(Debug, Error)]
#[error("the activation in entry {index} is not proven: {cause}")]
pub struct UnprovenActivation {
    index: u64,
    cause: String,
}

impl Client {
    /// Returns the rules in force, without their text if entry `known_index` activated them.
    /// Returns `None` if the caller may not read them.
    pub async fn active_rules(
        &self,
        collector_id: &str,
        known_index: u64,
    ) -> Result<Option<v1::GetRulesResponse>, CallError> {
        let request = v1::GetRulesRequest {
            collector_id: collector_id.to_owned(),
            known_index,
            ..Default::default()
        };
        match self.send(&request).await {
            Ok(response) => Ok(Some(response)),
            Err(CallError::Refused(refusal)) if refusal.is_denial() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Proves the activation in a response of [`Self::active_rules`], and returns the files that it
    /// lists. The stream is the node's, and is checked against them when it is inflated.
    pub async fn proven_bundle(
        &self,
        policy: &Policy,
        rules: v1::GetRulesResponse,
    ) -> Result<Option<v1::RuleBundle>, UnprovenActivation> {
        let index = rules.rule_set.map_or(0, |set| set.activated_index);
        let error = |cause: String| UnprovenActivation { index, cause };
        if rules.entry.is_empty() {
            return Err(error(ACTIVATION_UNAVAILABLE.to_owned()));
        }

        let proven = self
            .prove_known(policy, EntryIndex(index), rules.entry)
            .await
            .map_err(|cause| error(cause.to_string()))?;

        let command = if let Body::Command(signed) = proven.entry.body {
            // An unknown field of the activation itself may change what its files mean.
            decode_canonical::<v1::Command>("Command", &signed.command)
                .map_err(|cause| error(cause.to_string()))?
                .action
        } else {
            None
        };
        let Some(Action::ActivateRules(activation)) = command else {
            return Err(error("it is another kind of entry".to_owned()));
        };

        let deflated = rules
            .bundle
            .map(|bundle| bundle.deflated)
            .unwrap_or_default();
        Ok(activation.bundle.map(|signed| v1::RuleBundle {
            files: signed.files,
            part_indexes: Vec::new(),
            deflated,
        }))
    }

    /// Returns whether the trust policy vouches for the newest log, and for the loss at `size` before
    /// it. A policy records a loss only with the order that two registrars have signed for it.
    pub async fn is_loss_trusted(&self, policy: &Policy, size: u64) -> bool {
        let known = self.known_logs();
        let newest = known.newest_origin();
        let policy = self.followed(policy).await;

        let mut names = policy.logs().iter().map(|log| log.key.name().as_str());
        let mut ends = policy.ended_logs(newest).map(EndedLog::end);
        names.any(|name| name == newest) && ends.any(|end| end.is_loss() && end.size().0 == size)
    }

    /// Returns the next erasures of a collector's tenant. `after` is 0, or the last response's
    /// `next_after`.
    pub async fn erasures_after(
        &self,
        collector_id: &str,
        after: u64,
    ) -> Result<v1::ListErasuresResponse, CallError> {
        let request = v1::ListErasuresRequest {
            collector_id: collector_id.to_owned(),
            after,
        };
        self.quiet().send(&request).await
    }
}
