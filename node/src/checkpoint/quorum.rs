//! Finds what a node may accept from a snapshot because a quorum has cosigned it.
//!
//! The sender could omit the retirement of nodes whose keys it has. So the signers are those that
//! this node knows by itself, and only their names, and keys that it never saw, come from the log:
//! from registrations that operators signed.

use proofline_ledger::{
    CommitmentAt, Hash, LogTree, Store, StoreFault, TreeSize, listing, signed::is_cosigned_by,
};
use proofline_proto::{feature::Feature, v1};
use proofline_verifier::{Checkpoint, TreeHash as _};

use super::recheck::{RecheckError, SnapshotRecheck};
use crate::storage::{history::HistoryFile, signed_tree::SignedTree};

/// One signer could be the sender itself.
const SIGNERS_MIN: usize = 2;

/// Whom a node trusts.
#[derive(Clone, Debug)]
pub struct Quorum {
    /// The first entry, as this node was given it.
    pub genesis: v1::Genesis,
    /// The signers that it knows.
    pub history: HistoryFile,
}

impl Quorum {
    /// Returns the state's checkpoint, if it is of the state's tree and a majority of the trusted
    /// nodes has cosigned it.
    pub(crate) fn checkpoint(&self, state: &impl Store) -> Result<Option<SignedTree>, StoreFault> {
        Ok(self.cosigned(state)?.map(|walk| walk.target()))
    }

    /// Returns whether that checkpoint covers a commitment with exactly this content.
    pub(crate) fn vouches_for(
        &self,
        state: &impl Store,
        commitment: CommitmentAt,
    ) -> Result<bool, StoreFault> {
        let Some(walk) = self.cosigned(state)? else {
            return Ok(false);
        };
        Ok(unless_false(walk.check_commitment(state, commitment.index))?.is_some())
    }

    fn cosigned(&self, state: &impl Store) -> Result<Option<SnapshotRecheck>, StoreFault> {
        if !Feature::JoinFromCheckpoint.is_in(listing::apply_version(state)?) {
            return Ok(None);
        }
        let Some(note) = listing::checkpoint(state)? else {
            return Ok(None);
        };
        let Ok(checkpoint) = Checkpoint::parse_note(&note) else {
            return Ok(None);
        };

        let tree = SignedTree {
            size: TreeSize(checkpoint.size.0),
            root: Hash(*checkpoint.root.as_bytes()),
        };
        let size = listing::head(state)?.size;
        if tree.size.log() != size.log()
            || tree.size > size
            || LogTree::new(state, tree.size).root()? != tree.root
        {
            return Ok(None);
        }

        let begun = SnapshotRecheck::begin(state, self.genesis.clone(), tree.size, tree);
        let Some(walk) = unless_false(begun)? else {
            return Ok(None);
        };
        let trusted = self.history.signers();
        let cosigned = trusted
            .iter()
            .filter(|signer| {
                walk.node(signer.node_id).is_some_and(|node| {
                    signer.may_have(&node.public_key) && is_cosigned_by(&note, node)
                })
            })
            .count();

        let is_quorum = cosigned >= SIGNERS_MIN && cosigned > trusted.len() / 2;
        Ok((is_quorum && checkpoint.origin.as_str() == walk.origin()).then_some(walk))
    }
}

/// Nothing is taken from a false snapshot. The check of all its entries then names the fault.
fn unless_false<T>(result: Result<T, RecheckError>) -> Result<Option<T>, StoreFault> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(RecheckError::Store(fault)) => Err(fault),
        Err(_) => Ok(None),
    }
}
