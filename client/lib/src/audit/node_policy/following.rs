//! Follows changes of nodes without reading the log: from the commands that changed its signers,
//! each with an inclusion proof.
//!
//! As in [`Client::policy_over_time`], a checkpoint that the present policy trusts fixes the
//! genesis, and the registrars' signatures lead from there to today's nodes. Nothing proves that
//! the list of commands is complete. So every node is asked, the longest valid list wins, no
//! command that was seen before may be missing, and the quorum never shrinks. A loss and external
//! witnesses are left to a person.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proofline_proto::{
    logs,
    v1::{self, entry_core::Body},
};
use proofline_verifier::{
    Checkpoint, EntryIndex, LogEntry, Policy, TrustError, VerifierKey, verify_consistency,
};
use tokio::task::JoinSet;

use super::{
    PolicyDerivationError, RegistryReplay,
    over_time::{PolicyInputs, parse, proven_head},
};
use crate::{
    audit::checkpoint_store::consistency_proof,
    connection::{
        client::Client,
        retry::{CallError, RetryPolicy},
    },
};

/// A node that is down is not worth more.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// The proven signers of each log.
type Signers = BTreeMap<u32, v1::GetRegistrationsResponse>;

/// A policy, and the indexes of the commands that it rests on.
type Derived = Result<Option<(Policy, BTreeSet<u64>)>, PolicyDerivationError>;

impl Client {
    /// Returns a policy that trusts the checkpoint, if changes of nodes explain why `policy` does
    /// not. Otherwise returns `policy`.
    pub(crate) async fn follow_nodes(&self, policy: Policy, note: &[u8]) -> Policy {
        let Some(store) = self.followed_policy() else {
            return policy;
        };

        let Err(
            TrustError::QuorumNotKnown { .. }
            | TrustError::QuorumNotMet { .. }
            | TrustError::FormerNodes { .. }
            | TrustError::UnknownSuccessor { .. },
        ) = policy.verify_checkpoint(note)
        else {
            return policy;
        };

        let (Ok(own), Ok((stored, seen))) = (store.own(), store.load_with_commands()) else {
            return policy;
        };

        // Only the profile's policy is followed, now or as it was when the caller read it.
        let mut sets = [keys(&own), keys(&stored)]
            .into_iter()
            .chain(stored.former().iter().map(|set| set_keys(set.nodes())));
        if !sets.any(|set| set == keys(&policy)) {
            return policy;
        }

        let present = self.followed(&stored).await;
        if is_trusted(&present, note) {
            return present;
        }

        match Box::pin(self.derive_from_any_log(&present, note, &seen)).await {
            Ok(Some((derived, commands)))
                if is_trusted(&derived, note) && quorum(&derived) >= quorum(&own) =>
            {
                store.store(&own, &derived, &commands, keys(&derived) != keys(&stored));
                derived
            }
            Ok(_) => policy,
            Err(error) => {
                tracing::debug!(%error, "cannot follow the changes of nodes");
                policy
            }
        }
    }

    /// Begins with the policy's newest log. Its nodes may have changed before that, so earlier logs
    /// are tried too, back to a loss.
    async fn derive_from_any_log(
        &self,
        present: &Policy,
        note: &[u8],
        seen: &BTreeSet<u64>,
    ) -> Derived {
        let known = self.learn_logs().await?;
        let newest_trusted = present.newest_log(known.newest_origin()).unwrap_or(0);
        let is_planned = |log: u32| known.end(log).is_some_and(|end| end.loss().is_none());
        let leads_to_newest =
            |first: &u32| *first <= known.newest() && (*first..known.newest()).all(is_planned);
        for first in (0..=newest_trusted).rev().take_while(leads_to_newest) {
            match self.derive_from_signers(first, present, note, seen).await {
                Ok(None) | Err(PolicyDerivationError::NoAnchor) => (),
                decided => return decided,
            }
        }
        Ok(None)
    }

    async fn derive_from_signers(
        &self,
        first: u32,
        present: &Policy,
        note: &[u8],
        seen: &BTreeSet<u64>,
    ) -> Derived {
        let known = self.known_logs();
        let last = known.newest();
        let mut ended = Signers::new();
        for log in first..last {
            let mut signers = self.for_log(log).prove_signers(log).await?;
            signers.registrations.extend(
                known
                    .summaries()
                    .get(log as usize)
                    .and_then(|summary| summary.last.clone()),
            );
            ended.insert(log, signers);
        }

        let nodes = self.for_newest_log();
        let kept = self.kept(first, last).await?;

        // One node could leave out a command, so all are queried and the longest list is tried
        // first.
        let once = RetryPolicy {
            within: Duration::ZERO,
            attempt: self.retry().attempt.min(NODE_TIMEOUT),
        };
        let request_signers =
            |node: Self| async move { node.with_retry(once).prove_signers(last).await };
        let requests: JoinSet<_> = nodes.each_node().map(request_signers).collect();
        let mut lists: Vec<_> = requests.join_all().await.into_iter().flatten().collect();
        lists.sort_by_key(|list| {
            std::cmp::Reverse((list.registrations.len(), logs::note_size(&list.checkpoint)))
        });

        let mut found = Ok(None);
        for list in lists {
            let signers: Signers = ended.clone().into_iter().chain([(last, list)]).collect();
            let commands: BTreeSet<u64> = signers
                .values()
                .flat_map(|log| &log.registrations)
                .map(|entry| entry.index)
                .collect();
            // A list that lacks a command which was seen before could undo a change of nodes.
            if seen
                .range(logs::first(first)..)
                .all(|index| commands.contains(index))
            {
                found = self
                    .derive_from(&signers, present, note, kept.clone())
                    .await
                    .map(|policy| Some((policy?, commands)));
            }
            if matches!(found, Ok(Some(_))) {
                break;
            }
        }
        found
    }

    pub(super) async fn prove_signers(
        &self,
        log: u32,
    ) -> Result<v1::GetRegistrationsResponse, CallError> {
        self.send(&v1::ProveSignersRequest { log }).await
    }

    /// Returns `None` if the present policy names a key that no node had.
    async fn derive_from(
        &self,
        signers: &Signers,
        present: &Policy,
        note: &[u8],
        kept: Vec<v1::FormerCheckpoint>,
    ) -> Result<Option<Policy>, PolicyDerivationError> {
        let Some(((first, _), (_, newest))) =
            signers.first_key_value().zip(signers.last_key_value())
        else {
            return Ok(None);
        };

        let earlier = Vec::from_iter(
            (parse(note)?.size < parse(&newest.checkpoint)?.size).then(|| note.to_vec()),
        );
        let given = PolicyInputs {
            present,
            newest: &newest.checkpoint,
            earlier: &earlier,
            kept,
        };

        let mut replay = RegistryReplay {
            log: *first,
            ..given.before_reading()
        };
        for (log, proven) in signers {
            let checkpoint = parse(&proven.checkpoint)?;
            replay.take_proven(*log, &proven.registrations, &checkpoint)?;
            for older in given
                .checkpoints()
                .iter()
                .filter(|older| older.origin == checkpoint.origin && older.size <= checkpoint.size)
            {
                if self.is_prefix(older, &checkpoint).await {
                    replay.roots.insert(older.size, Some(older.root));
                }
            }
        }

        let derived = given.derive(&replay)?;
        if !derived.external_witnesses.is_empty() {
            return Ok(None);
        }
        self.add_paths(derived.policy, &given).await.map(Some)
    }

    pub(super) async fn is_prefix(&self, older: &Checkpoint, newer: &Checkpoint) -> bool {
        if older.size == newer.size {
            return older.root == newer.root;
        }
        let proof = consistency_proof(self, older.size, newer.size).await;
        proof.is_ok_and(|proof| verify_consistency(older.head(), newer.head(), &proof.path).is_ok())
    }
}

impl RegistryReplay {
    /// Applies some entries of one log, in order and from its genesis on, and then skips to its
    /// checkpoint.
    fn take_proven(
        &mut self,
        log: u32,
        entries: &[v1::ProvenEntry],
        checkpoint: &Checkpoint,
    ) -> Result<(), PolicyDerivationError> {
        let head = checkpoint.head();
        let mut next = logs::first(log);
        let other_tree = || PolicyDerivationError::OtherTree { size: head.size };
        for (position, proven) in entries.iter().enumerate() {
            let index = EntryIndex(proven.index);
            let through = proven_head(proven, checkpoint)?;
            let entry = LogEntry::parse(&proven.entry)
                .map_err(|source| PolicyDerivationError::Entry { index, source })?;
            if entry.index != index || index.0 < next {
                return Err(other_tree());
            }

            match &entry.body {
                Body::Genesis(genesis) if through.size.0 == 1 => self.begin(genesis)?,
                _ if position == 0 => return Err(PolicyDerivationError::NoGenesis),
                _ => (),
            }
            self.proven = Some(through);
            next = index.0 + 1;
            self.apply(&entry)?;
        }

        if entries.is_empty() || self.log != log || logs::log_of(checkpoint.size.0) != log {
            return Err(other_tree());
        }
        self.proven = Some(head);
        Ok(())
    }
}

/// A checkpoint of an ended log may still lack its path, which the caller adds.
fn is_trusted(policy: &Policy, note: &[u8]) -> bool {
    matches!(
        policy.verify_checkpoint(note),
        Ok(_) | Err(TrustError::EndedLog { .. })
    )
}

fn keys(policy: &Policy) -> BTreeSet<Vec<u8>> {
    set_keys(policy.witnesses().map(|(_, witness)| &witness.key))
}

fn set_keys<'a>(keys: impl IntoIterator<Item = &'a VerifierKey>) -> BTreeSet<Vec<u8>> {
    keys.into_iter()
        .map(|key| key.public_key().to_vec())
        .collect()
}

/// Returns how many of a policy's nodes must cosign.
fn quorum(policy: &Policy) -> usize {
    let names: Vec<_> = policy.witnesses().map(|(name, _)| name).collect();
    (0..names.len())
        .find(|count| policy.is_met_by(&names.iter().copied().take(*count).collect()))
        .unwrap_or(names.len())
}
