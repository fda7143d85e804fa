//! Trust across a planned change of logs: the policy of the old log vouches for the entry that
//! names the next one.
//!
//! After a loss there is no such entry. Then nothing is followed here, and a person has to derive a
//! new policy.

use std::time::Duration;

use proofline_proto::{logs, v1};
use proofline_verifier::{
    Checkpoint, EntryIndex, LogHash, Policy, TlogProof, TrustError, VerifiedCheckpoint, parse_path,
};

use crate::connection::{
    client::Client,
    retry::{CallError, RetryPolicy},
};

/// Retry policy for additional nodes: one that is down is not worth waiting for.
pub(crate) const SHORT_RETRY: RetryPolicy = RetryPolicy {
    within: Duration::from_secs(1),
    attempt: Duration::from_secs(1),
};

impl Client {
    /// Verifies a checkpoint from a node, under the policy that [`Self::policy_for`] returns for
    /// it.
    pub async fn trusted(
        &self,
        policy: &Policy,
        note: &[u8],
    ) -> Result<VerifiedCheckpoint, TrustError> {
        self.policy_for(policy, note).await.verify_checkpoint(note)
    }

    /// Returns the policy after every planned change of logs that the client knows and can prove
    /// under it.
    pub async fn followed(&self, policy: &Policy) -> Policy {
        self.follow_ends(policy.clone()).await.0
    }

    /// As [`Self::followed`]. If the log of a checkpoint has ended since, the path to its end is
    /// added too, if a node gives one.
    pub async fn policy_for(&self, policy: &Policy, note: &[u8]) -> Policy {
        self.with_path(self.followed(policy).await, note).await
    }

    /// Returns a client that reads the log of an entry. An index beyond all logs is left to the
    /// newest one to refuse.
    pub async fn for_entry(&self, index: EntryIndex) -> Result<Self, CallError> {
        let log = logs::log_of(index.0);
        if log > self.newest_log() {
            self.learn_logs().await?;
        }
        Ok(self.for_log(log.min(self.newest_log())))
    }

    /// Also returns the proof of each change that was followed.
    pub(crate) async fn follow_ends(&self, mut policy: Policy) -> (Policy, Vec<TlogProof>) {
        let (known, mut proofs) = (self.known_logs(), Vec::new());
        let is_planned = |log: &u32| known.end(*log).is_some_and(|end| end.loss().is_none());
        while let Some(log) = policy.newest_log(known.newest_origin()).filter(is_planned) {
            let mut next = follow(&policy, known.summaries(), log);
            // One node's bad proof must not keep a reader in the old log.
            for node in self.each_node() {
                if next.is_some() {
                    break;
                }
                next = node
                    .with_retry(SHORT_RETRY)
                    .send(&v1::ListLogsRequest {})
                    .await
                    .ok()
                    .and_then(|answer| follow(&policy, &answer.logs, log));
            }
            let Some((followed, proof)) = next else { break };
            policy = followed;
            proofs.push(proof);
        }
        (policy, proofs)
    }

    pub(crate) async fn with_path(&self, policy: Policy, note: &[u8]) -> Policy {
        let policy = self.follow_nodes(policy, note).await;
        let Ok(shown) = Checkpoint::parse_note(note) else {
            return policy;
        };
        let unproven = policy
            .ended(&shown.origin)
            .filter(|ended| shown.size < ended.last().size && !ended.proves(&shown));
        let Some(mut ended) = unproven.cloned() else {
            return policy;
        };
        let request = v1::GetConsistencyProofRequest {
            first_size: shown.size.0,
            second_size: ended.last().size.0,
        };
        let answer = self.for_log(ended.number()).send(&request).await;
        // Without a path the checkpoint stays untrusted, and the error says why.
        let Some(path) = answer
            .ok()
            .and_then(|answer| parse_path::<LogHash>(&answer.path).ok())
        else {
            return policy;
        };
        ended.add_prefix(shown.size, path);
        policy.with_ended(ended)
    }
}

fn follow(policy: &Policy, all: &[v1::LogSummary], log: u32) -> Option<(Policy, TlogProof)> {
    let summary = all.get(log as usize)?;
    let (last, end) = summary.last.as_ref().zip(summary.end.as_ref())?;
    let proof = TlogProof {
        entry: Some(last.entry.clone()),
        index: EntryIndex(last.index),
        path: parse_path(&last.log_path).ok()?,
        checkpoint: String::from_utf8(end.checkpoint.clone()).ok()?,
    };
    Some((policy.follow(&proof)?, proof))
}
