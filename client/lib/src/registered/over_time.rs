//! The policy over all sets of nodes that a log has had.
//!
//! The present policy need not trust the newest checkpoint. It is enough that it trusts a prefix of the log: that fixes genesis
//! and with it the registrars, and their commands lead from there to the nodes of today.

use std::collections::BTreeSet;

use proofline_proto::v1;
use proofline_verifier::{Checkpoint, FormerSet, KeyName, Policy, TreeSize, TrustError, VerifierKey, verify_cosigned_by};

use super::{RegisteredError, Registrations};
use crate::{
    client::{Client, Link},
    genesis::{GenesisPolicyError, policy_of_nodes},
    held::{HeldError, consistency_proof},
};

/// A policy that was derived from a log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PolicyOverTime {
    /// The nodes that are registered, and every former set.
    pub policy: Policy,
    /// How far the present policy vouches for the log. Changes of nodes beyond that rest on the registrars' signatures.
    pub vouched: TreeSize,
}

impl Client {
    /// Reads the log up to the checkpoint `newest`, and returns its policy with every former set of nodes. The log must begin with
    /// each checkpoint of `earlier`, and the new policy trusts them. Tells how many entries came.
    ///
    /// # Errors
    /// [`RegisteredError`].
    pub async fn policy_over_time(
        &self,
        present: &Policy,
        newest: &[u8],
        earlier: &[Vec<u8>],
        read: impl Fn(u64),
    ) -> Result<PolicyOverTime, RegisteredError> {
        let request = v1::GetCheckpointRequest { with_former: true, ..Default::default() };
        let kept = self.call(|link: Link| async move { link.audit_api().get_checkpoint(request).await }).await?.former;
        let given = Given { present, newest, earlier, kept };
        let mut log = given.before_reading();
        log.read(self, parse(newest)?.size, read).await?;
        let PolicyOverTime { policy, vouched } = given.derive(&log)?;
        let mut former = policy.former().to_vec();
        for set in &mut former {
            for size in given.prefixes_wanted(&policy, set) {
                set.add_prefix(size, consistency_proof(self, size, set.last().size).await.map_err(no_path)?.path);
            }
        }
        let policy = policy.with_former(former);
        earlier.iter().try_for_each(|note| policy.verify_checkpoint(note).map(drop))?;
        Ok(PolicyOverTime { policy, vouched })
    }
}

/// What the log is compared with.
pub(super) struct Given<'a> {
    pub(super) present: &'a Policy,
    pub(super) newest: &'a [u8],
    pub(super) earlier: &'a [Vec<u8>],
    /// One node's word: a note counts only if it is cosigned, and a prefix of the log.
    pub(super) kept: Vec<v1::FormerCheckpoint>,
}

impl Given<'_> {
    pub(super) fn before_reading(&self) -> Registrations {
        let notes = self.notes().filter_map(|note| parse(note).ok()).map(|checkpoint| checkpoint.size);
        let sizes = notes.chain(self.present.former().iter().map(|set| set.last().size));
        Registrations { roots: sizes.map(|size| (size, None)).collect(), ..Default::default() }
    }

    pub(super) fn derive(&self, log: &Registrations) -> Result<PolicyOverTime, RegisteredError> {
        let newest = parse(self.newest)?;
        let policy = log.policy(newest.head())?.with_former(self.former_sets(log, &newest.origin)?);
        let vouched = match self.present.verify_checkpoint(self.newest) {
            Ok(verified) => verified.size,
            Err(error @ (TrustError::QuorumNotKnown { .. } | TrustError::QuorumNotMet { .. })) => {
                policy.verify_checkpoint(self.newest)?;
                let anchors = self.notes().filter_map(|note| trusted_prefix(log, self.present, note));
                let vouched = anchors.map(|anchor| anchor.size).max().ok_or(RegisteredError::NoAnchor)?;
                self.lacks_only_nodes(log, vouched).then_some(vouched).ok_or(error)?
            }
            Err(error) => return Err(error.into()),
        };
        for set in self.present.former().iter().filter(|set| set.last().origin == newest.origin) {
            check_prefix(log, set.last(), true)?;
        }
        for note in self.earlier {
            let is_trusted = self.present.verify_checkpoint(note).is_ok_and(|trusted| trusted.origin == newest.origin);
            check_prefix(log, &parse(note)?, is_trusted)?;
        }
        Ok(PolicyOverTime { policy, vouched })
    }

    fn notes(&self) -> impl Iterator<Item = &[u8]> {
        self.earlier.iter().chain(self.kept.iter().map(|kept| &kept.checkpoint)).map(Vec::as_slice)
    }

    /// Each set ends with the checkpoint that the ledger kept of it, or else with the command that replaced it.
    fn former_sets(&self, log: &Registrations, origin: &KeyName) -> Result<Vec<FormerSet>, RegisteredError> {
        let (genesis, _) = log.known.as_ref().ok_or(RegisteredError::NoGenesis)?;
        let mut sets = Vec::new();
        for (with_command, nodes) in &log.replaced {
            let policy = policy_of_nodes(genesis, nodes)?;
            let kept = self.kept.iter().find(|kept| kept.command_index == with_command.size.0 - 1);
            let kept = kept.and_then(|kept| trusted_prefix(log, &policy, &kept.checkpoint)).filter(|kept| kept.size < with_command.size);
            let last = kept.unwrap_or_else(|| Checkpoint { origin: origin.clone(), size: with_command.size, root: with_command.root });
            let nodes = policy.witnesses().map(|(_, node)| node.key.clone()).collect();
            sets.push(FormerSet::new(last, nodes).map_err(GenesisPolicyError::from)?);
        }
        Ok(sets)
    }

    /// Registrars replace nodes, but not the external witnesses that a reader asks for. Only the nodes at the size `vouched` are
    /// excused: a later command could register the key of a witness as that of a node.
    fn lacks_only_nodes(&self, log: &Registrations, vouched: TreeSize) -> bool {
        let Some((_, nodes)) = log.replaced.iter().find(|(with_command, _)| with_command.size > vouched) else { return false };
        let is_node = |key: &VerifierKey| nodes.iter().any(|node| node.public_key == key.public_key());
        let counted = self.present.witnesses().filter(|(_, it)| is_node(&it.key) || verify_cosigned_by(self.newest, &it.key).is_ok());
        self.present.is_met_by(&counted.map(|(name, _)| name).collect())
    }

    /// The sizes that need a path to the last checkpoint of a set: those that were given, and those that the present policy has.
    fn prefixes_wanted(&self, found: &Policy, set: &FormerSet) -> BTreeSet<TreeSize> {
        let given = self.earlier.iter().filter_map(|note| match found.verify_checkpoint(note) {
            Err(TrustError::FormerNodes { size, last }) if last == set.last().size => Some(size),
            _ => None,
        });
        let before = self.present.former().iter().filter(|known| known.nodes() == set.nodes());
        let before = before.flat_map(|known| known.prefixes().chain([known.last().size]));
        given.chain(before).filter(|size| *size < set.last().size).collect()
    }
}

fn parse(note: &[u8]) -> Result<Checkpoint, TrustError> {
    Ok(Checkpoint::parse_note(note)?)
}

fn trusted_prefix(log: &Registrations, policy: &Policy, note: &[u8]) -> Option<Checkpoint> {
    parse(note).ok().filter(|checkpoint| check_prefix(log, checkpoint, true).is_ok() && policy.verify_checkpoint(note).is_ok())
}

/// Only a trusted checkpoint can prove the log wrong.
fn check_prefix(log: &Registrations, checkpoint: &Checkpoint, is_trusted: bool) -> Result<(), RegisteredError> {
    let size = checkpoint.size;
    match log.roots.get(&size).copied().flatten() {
        Some(root) if root == checkpoint.root => Ok(()),
        Some(_) if is_trusted => Err(RegisteredError::Contradicted { size }),
        Some(_) | None => Err(RegisteredError::NoPrefix { size }),
    }
}

fn no_path(error: HeldError) -> RegisteredError {
    match error {
        HeldError::Call(call) => call.into(),
        other => RegisteredError::Path(Box::new(other)),
    }
}
