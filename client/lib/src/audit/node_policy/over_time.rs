//! The policy over all sets of nodes and all logs that a ledger has had.
//!
//! The present policy need not trust the newest checkpoint. It is enough that it trusts a prefix of
//! the log: that fixes genesis and with it the registrars, and their commands lead from there to
//! the nodes and the log of today. Logs that the present policy pins already are not read again, so
//! they may have moved to cheap storage.

use std::collections::BTreeSet;

use proofline_proto::{
    logs,
    v1::{self, command::Action, entry_core::Body},
};
use proofline_verifier::{
    Checkpoint, EndedLog, FormerSet, LeafIndex, LogEntry, LogHash, Policy, TreeHash as _, TreeHead,
    TreeSize, TrustError, VerifierKey, action_of, fold_path, parse_path, verify_cosigned_by,
};

use super::{PolicyDerivationError, RegistryReplay};
use crate::{
    admin::genesis::GenesisPolicyError,
    audit::checkpoint_store::{HeldError, consistency_proof},
    connection::client::Client,
};

/// A policy that was derived from a log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PolicyOverTime {
    /// The nodes that are registered, the former sets, and the ended logs.
    pub policy: Policy,
    /// How far the present policy vouches for the log. Changes of nodes and logs beyond that rest
    /// on the registrars' signatures.
    pub vouched: TreeSize,
    /// The cosigners in the present policy whose keys no node had. The new policy lacks them.
    pub external_witnesses: Vec<String>,
}

/// Whether a checkpoint is already known to be authentic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Trusted,
    Unverified,
}

impl PolicyOverTime {
    /// A policy that follows from the present one alone, with all its witnesses.
    pub fn vouched_by_present(policy: Policy, vouched: TreeSize) -> Self {
        Self {
            policy,
            vouched,
            external_witnesses: Vec::new(),
        }
    }
}

impl Client {
    /// Reads the log up to the checkpoint `newest`, and returns its policy with every former set of
    /// nodes. Each checkpoint of `earlier` must be a prefix of the log, and the new policy trusts
    /// them. One that goes beyond what survived a loss is not trusted: the policy reports its
    /// entries as lost. Of a long log whose newest checkpoint `present` trusts, only the commands
    /// are read. Calls `read` with the number of entries as they arrive.
    pub async fn policy_over_time(
        &self,
        present: &Policy,
        newest: &[u8],
        earlier: &[Vec<u8>],
        read: impl Fn(u64),
    ) -> Result<PolicyOverTime, PolicyDerivationError> {
        let present = &self.followed(present).await;
        let last = parse(newest)?;
        let mut first = present
            .newest_log(last.origin.as_str())
            .unwrap_or(0)
            .min(logs::log_of(last.size.0));

        loop {
            let given = PolicyInputs {
                present,
                newest,
                earlier,
                kept: self.kept(first, logs::log_of(last.size.0)).await?,
            };

            let listed = if first == logs::log_of(last.size.0) {
                self.replay_listed(&given, &read).await
            } else {
                None
            };
            let mut log = listed.unwrap_or_else(|| RegistryReplay {
                log: first,
                ..given.before_reading()
            });
            if log.size() < last.size {
                log.read(self, last.size, &read).await?;
            }

            match given.derive(&log) {
                // The end of the log before it is an anchor too.
                Err(PolicyDerivationError::NoAnchor) if first > 0 => first -= 1,
                derived => {
                    let mut derived = derived?;
                    self.drop_former_nodes(&mut derived, present, &last, first)
                        .await;
                    return Ok(PolicyOverTime {
                        policy: self.add_paths(derived.policy, &given).await?,
                        ..derived
                    });
                }
            }
        }
    }

    /// Takes the nodes of the logs before `first`, which were not read, off the external witnesses.
    /// If a log cannot be asked, its nodes stay among them.
    async fn drop_former_nodes(
        &self,
        derived: &mut PolicyOverTime,
        present: &Policy,
        newest: &Checkpoint,
        first: u32,
    ) {
        let ended = derived.policy.ended_logs(newest.origin.as_str());
        for ended in ended.filter(|ended| ended.number() < first) {
            if derived.external_witnesses.is_empty() {
                return;
            }

            let log = ended.number();
            let signers = match self.for_log(log).prove_signers(log).await {
                Ok(signers) => signers.registrations,
                Err(error) => {
                    tracing::debug!(%error, log, "cannot list the nodes of an ended log");
                    continue;
                }
            };

            let keys = node_keys(&signers, ended.last());
            let was_node = |name: &str| {
                present.witnesses().any(|(known, witness)| {
                    known == name && keys.contains(witness.key.public_key().as_slice())
                })
            };
            derived.external_witnesses.retain(|name| !was_node(name));
        }
    }

    /// Fetches the old checkpoints that the ledger keeps of these logs.
    pub(super) async fn kept(
        &self,
        first: u32,
        last: u32,
    ) -> Result<Vec<v1::FormerCheckpoint>, PolicyDerivationError> {
        let request = v1::GetCheckpointRequest {
            with_former: true,
            ..Default::default()
        };
        let mut kept = Vec::new();
        for log in first..=last {
            kept.extend(self.for_log(log).send(&request).await?.former);
            if let Some(end) = self.known_logs().end(log) {
                let checkpoint = end
                    .loss()
                    .map_or_else(|| end.checkpoint.clone(), |loss| loss.known_checkpoint);
                kept.push(v1::FormerCheckpoint {
                    command_index: end.size,
                    checkpoint,
                });
            }
        }
        Ok(kept)
    }

    /// Adds the paths that make a policy trust the earlier checkpoints.
    pub(super) async fn add_paths(
        &self,
        policy: Policy,
        given: &PolicyInputs<'_>,
    ) -> Result<Policy, PolicyDerivationError> {
        let mut former = policy.former().to_vec();
        for set in &mut former {
            for size in given.prefixes_wanted(&policy, set) {
                set.add_prefix(
                    size,
                    consistency_proof(self, size, set.last().size)
                        .await
                        .map_err(no_path)?
                        .path,
                );
            }
        }

        let mut policy = policy.with_former(former);
        for note in given.earlier {
            let checkpoint = parse(note)?;
            match (
                policy.verify_checkpoint(note),
                policy.ended(&checkpoint.origin).cloned(),
            ) {
                (Err(TrustError::Lost { size, .. }), Some(mut ended)) => {
                    ended.add_lost(size);
                    policy = policy.with_ended(ended);
                }
                (Err(TrustError::EndedLog { size, last }), Some(mut ended)) => {
                    ended.add_prefix(
                        size,
                        consistency_proof(self, size, last)
                            .await
                            .map_err(no_path)?
                            .path,
                    );
                    if !ended.proves(&checkpoint) {
                        return Err(PolicyDerivationError::NoPrefix { size });
                    }
                    policy = policy.with_ended(ended);
                }
                (Err(TrustError::BeyondEnd { size, .. }), _) => {
                    return Err(PolicyDerivationError::NoPrefix { size });
                }
                (verified, _) => drop(verified?),
            }
        }
        Ok(policy)
    }
}

/// The policy and checkpoints that the log is checked against.
pub(super) struct PolicyInputs<'a> {
    pub(super) present: &'a Policy,
    pub(super) newest: &'a [u8],
    pub(super) earlier: &'a [Vec<u8>],
    /// Unverified, from one node: a note counts only if it is cosigned and a prefix of the log.
    pub(super) kept: Vec<v1::FormerCheckpoint>,
}

impl PolicyInputs<'_> {
    pub(super) fn before_reading(&self) -> RegistryReplay {
        RegistryReplay {
            roots: self
                .checkpoints()
                .iter()
                .map(|checkpoint| (checkpoint.size, None))
                .collect(),
            ..Default::default()
        }
    }

    /// Returns every checkpoint that is to be compared with the log.
    pub(super) fn checkpoints(&self) -> Vec<Checkpoint> {
        self.notes()
            .filter_map(|note| parse(note).ok())
            .chain(self.named())
            .collect()
    }

    pub(super) fn derive(
        &self,
        log: &RegistryReplay,
    ) -> Result<PolicyOverTime, PolicyDerivationError> {
        let newest = parse(self.newest)?;
        let first = TreeSize(logs::first(
            log.ended
                .first()
                .map_or(log.log, |(ended, _)| ended.number()),
        ));

        let unread = self.present.former().iter().filter(|set| {
            set.last().size < first && self.present.ended(&set.last().origin).is_some()
        });
        let policy = log
            .policy(newest.head())?
            .with_former(unread.cloned().chain(self.former_sets(log)?).collect());

        // The current trust policy's data on a log comes last: it has paths, and may list more lost
        // entries.
        let ended = log
            .ended
            .iter()
            .map(|(ended, _)| ended)
            .chain(self.present.ended_logs(newest.origin.as_str()));
        let mut policy = ended.cloned().fold(policy, Policy::with_ended);
        let vouched = self.vouched(log, &policy)?;

        // Every checkpoint that the present policy names must be a prefix of what was read, unless
        // it goes beyond a loss.
        let lost_from = |policy: &Policy, checkpoint: &Checkpoint| {
            policy
                .ended(&checkpoint.origin)
                .filter(|ended| ended.end().is_loss() && ended.last().size < checkpoint.size)
                .cloned()
        };
        for named in self.named().iter().filter(|named| named.size > first) {
            match lost_from(&policy, named) {
                Some(mut ended) => {
                    ended.add_lost(named.size);
                    policy = policy.with_ended(ended);
                }
                None => check_prefix(log, named, Trust::Trusted)?,
            }
        }

        // A log must end where the present policy says that it did.
        let moved = log
            .ended
            .iter()
            .map(|(read, _)| read.last())
            .find(|last| policy.ended(&last.origin).map(EndedLog::last) != Some(last));
        if let Some(last) = moved {
            return Err(PolicyDerivationError::Contradicted { size: last.size });
        }

        for note in self.earlier {
            let checkpoint = parse(note)?;
            // The paths of the new policy decide about logs that were not read.
            if checkpoint.size >= first && lost_from(&policy, &checkpoint).is_none() {
                check_prefix(
                    log,
                    &checkpoint,
                    if is_same_ledger(&checkpoint, &newest)
                        && self.present.verify_checkpoint(note).is_ok()
                    {
                        Trust::Trusted
                    } else {
                        Trust::Unverified
                    },
                )?;
            }
        }

        // A witness whose key no node ever had is external.
        let node_sets = log
            .replaced
            .iter()
            .map(|(_, nodes)| nodes)
            .chain(log.ended.iter().map(|(_, nodes)| nodes))
            .chain([&policy]);
        let node_keys: Vec<_> = node_sets
            .flat_map(Policy::witnesses)
            .map(|(_, node)| node.key.public_key())
            .collect();
        let external = self
            .present
            .witnesses()
            .filter(|(_, witness)| !node_keys.contains(&witness.key.public_key()));
        let external_witnesses = external.map(|(name, _)| name.to_owned()).collect();

        Ok(PolicyOverTime {
            policy,
            vouched,
            external_witnesses,
        })
    }

    /// Returns how far the present policy vouches for what was read.
    fn vouched(
        &self,
        log: &RegistryReplay,
        found: &Policy,
    ) -> Result<TreeSize, PolicyDerivationError> {
        match self.present.verify_checkpoint(self.newest) {
            Ok(verified) => Ok(verified.size),
            Err(
                error @ (TrustError::QuorumNotKnown { .. }
                | TrustError::QuorumNotMet { .. }
                | TrustError::UnknownSuccessor { .. }),
            ) => {
                found.verify_checkpoint(self.newest)?;
                let anchors = self
                    .notes()
                    .filter_map(|note| trusted_prefix(log, self.present, note))
                    .map(|anchor| anchor.size);
                let ends = log.ended.iter().map(|(ended, _)| ended.last());
                let pinned = ends.filter(|last| {
                    self.present
                        .ended(&last.origin)
                        .is_some_and(|ended| ended.last() == *last)
                });

                let vouched = anchors
                    .chain(pinned.map(|last| last.size))
                    .max()
                    .ok_or(PolicyDerivationError::NoAnchor)?;
                match error {
                    _ if self.lacks_only_nodes(log, vouched) => Ok(vouched),
                    TrustError::UnknownSuccessor { .. } => Err(PolicyDerivationError::Unwitnessed),
                    other => Err(other.into()),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the checkpoints of this ledger that the present policy names itself.
    fn named(&self) -> Vec<Checkpoint> {
        let Ok(newest) = parse(self.newest) else {
            return Vec::new();
        };
        let ends = self
            .present
            .ended_logs(newest.origin.as_str())
            .map(EndedLog::last);
        self.present
            .former()
            .iter()
            .map(FormerSet::last)
            .filter(|last| is_same_ledger(last, &newest))
            .chain(ends)
            .cloned()
            .collect()
    }

    fn notes(&self) -> impl Iterator<Item = &[u8]> {
        self.earlier
            .iter()
            .chain(self.kept.iter().map(|kept| &kept.checkpoint))
            .map(Vec::as_slice)
    }

    /// Each set ends with the checkpoint that the ledger kept of it, or else with the command that
    /// replaced it.
    fn former_sets(&self, log: &RegistryReplay) -> Result<Vec<FormerSet>, PolicyDerivationError> {
        let mut sets = Vec::new();
        for (with_command, policy) in &log.replaced {
            let kept = self
                .kept
                .iter()
                .find(|kept| kept.command_index == with_command.size.0 - 1);
            let kept = kept
                .and_then(|kept| trusted_prefix(log, policy, &kept.checkpoint))
                .filter(|kept| kept.size < with_command.size);
            let last = kept.unwrap_or_else(|| with_command.clone());
            let nodes = policy
                .witnesses()
                .map(|(_, node)| node.key.clone())
                .collect();
            sets.push(FormerSet::new(last, nodes).map_err(GenesisPolicyError::from)?);
        }
        Ok(sets)
    }

    /// Registrars replace nodes, but not the external witnesses that a reader asks for. Only the
    /// nodes at the size `vouched` are excused: a later command could register the key of a witness
    /// as that of a node.
    fn lacks_only_nodes(&self, log: &RegistryReplay, vouched: TreeSize) -> bool {
        let replaced = log
            .replaced
            .iter()
            .map(|(with_command, nodes)| (with_command.size, nodes))
            .filter(|(size, _)| *size > vouched);
        let ended = log
            .ended
            .iter()
            .map(|(ended, nodes)| (ended.last().size, nodes))
            .filter(|(size, _)| *size >= vouched);
        let Some((_, nodes)) = replaced.chain(ended).min_by_key(|(size, _)| *size) else {
            return false;
        };
        let is_node = |key: &VerifierKey| {
            nodes
                .witnesses()
                .any(|(_, node)| node.key.public_key() == key.public_key())
        };
        let counted = self.present.witnesses().filter(|(_, witness)| {
            is_node(&witness.key) || verify_cosigned_by(self.newest, &witness.key).is_ok()
        });
        self.present
            .is_met_by(&counted.map(|(name, _)| name).collect())
    }

    /// The sizes that need a path to the last checkpoint of a set: those that were given, and those
    /// that the present policy has.
    fn prefixes_wanted(&self, found: &Policy, set: &FormerSet) -> BTreeSet<TreeSize> {
        let given = self
            .earlier
            .iter()
            .filter_map(|note| match found.verify_checkpoint(note) {
                Err(TrustError::FormerNodes { size, last }) if last == set.last().size => {
                    Some(size)
                }
                _ => None,
            });
        let before = self.present.former().iter().filter(|known| {
            known.nodes() == set.nodes() && known.last().origin == set.last().origin
        });
        let before = before.flat_map(|known| known.prefixes().chain([known.last().size]));
        given
            .chain(before)
            .filter(|size| *size < set.last().size && set.prefixes().all(|known| known != *size))
            .collect()
    }
}

/// Verifies an entry's inclusion proof, and returns the tree that ends with the entry.
pub(super) fn proven_head(
    proven: &v1::ProvenEntry,
    checkpoint: &Checkpoint,
) -> Result<TreeHead<LogHash>, PolicyDerivationError> {
    let head = checkpoint.head();
    let within = logs::within(proven.index);
    let roots = parse_path(&proven.log_path).and_then(|path| {
        fold_path(
            LogHash::leaf(&proven.entry),
            LeafIndex(within),
            head.size,
            &path,
        )
    });
    let is_in_log = (logs::start(checkpoint.size.0)..checkpoint.size.0).contains(&proven.index);
    let roots = roots
        .ok()
        .filter(|roots| roots.whole == head.root && is_in_log)
        .ok_or(PolicyDerivationError::OtherTree { size: head.size })?;
    Ok(TreeHead {
        size: TreeSize(within + 1),
        root: roots.through_leaf,
    })
}

/// Returns the keys of the nodes that these entries register, if they are proven to be in the log.
fn node_keys(entries: &[v1::ProvenEntry], last: &Checkpoint) -> BTreeSet<Vec<u8>> {
    let nodes = |entry: LogEntry| match (&entry.body, action_of(&entry)) {
        (Body::Genesis(genesis), _) => genesis.nodes.clone(),
        (_, Some(Action::RegisterNode(registration))) => Vec::from_iter(registration.node),
        _ => Vec::new(),
    };
    entries
        .iter()
        .filter(|proven| proven_head(proven, last).is_ok())
        .filter_map(|proven| LogEntry::parse(&proven.entry).ok())
        .flat_map(nodes)
        .map(|node| node.public_key)
        .collect()
}

pub(super) fn parse(note: &[u8]) -> Result<Checkpoint, TrustError> {
    Ok(Checkpoint::parse_note(note)?)
}

fn is_same_ledger(one: &Checkpoint, other: &Checkpoint) -> bool {
    logs::split(one.origin.as_str()).0 == logs::split(other.origin.as_str()).0
}

fn trusted_prefix(log: &RegistryReplay, policy: &Policy, note: &[u8]) -> Option<Checkpoint> {
    parse(note).ok().filter(|checkpoint| {
        check_prefix(log, checkpoint, Trust::Trusted).is_ok()
            && policy.verify_checkpoint(note).is_ok()
    })
}

/// Only a trusted checkpoint can prove the log wrong.
fn check_prefix(
    log: &RegistryReplay,
    checkpoint: &Checkpoint,
    trust: Trust,
) -> Result<(), PolicyDerivationError> {
    let size = checkpoint.size;
    match log.roots.get(&size).copied().flatten() {
        Some(root) if root == checkpoint.root => Ok(()),
        Some(_) if trust == Trust::Trusted => Err(PolicyDerivationError::Contradicted { size }),
        Some(_) | None => Err(PolicyDerivationError::NoPrefix { size }),
    }
}

fn no_path(error: HeldError) -> PolicyDerivationError {
    match error {
        HeldError::Call(call) => call.into(),
        other => PolicyDerivationError::Path(Box::new(other)),
    }
}
