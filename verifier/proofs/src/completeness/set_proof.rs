//! One proof for several leaves of one tree.

use thiserror::Error;

use crate::check::{Outcome, Refusal};
use crate::coordinate::{LeafIndex, TreeSize};
use crate::hash::TreeHash;
use crate::tree::TreeError;

/// An invalid set proof.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SetProofError {
    /// Nothing is listed.
    #[error("a set proof needs at least one leaf")]
    NoLeaf,
    /// The listed positions are not strictly increasing.
    #[error("leaf {0} is out of order")]
    NotRising(LeafIndex),
    /// A leaf lies outside the tree.
    #[error("leaf {index} is not in a tree of {size} leaves")]
    BeyondSize {
        /// Leaf that is listed.
        index: LeafIndex,
        /// Leaves in the tree.
        size: TreeSize,
    },
    /// The proof ends before the root is known.
    #[error("the set proof of {0} hashes is too short")]
    TooShort(usize),
    /// Hashes are left over.
    #[error("the set proof of {0} hashes is too long")]
    TooLong(usize),
    /// A hash is malformed, or the root is another.
    #[error(transparent)]
    Tree(#[from] TreeError),
}

impl Refusal for SetProofError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// Computes the root from the listed leaves and their sibling hashes.
///
/// Positions are strictly increasing; the hashes are those of the subtrees without a listed leaf,
/// from left to right.
///
/// # Errors
/// [`SetProofError`] if the positions are invalid for this size, or require a different number of
/// hashes.
pub fn fold_set<H: TreeHash>(
    size: TreeSize,
    leaves: &[(LeafIndex, H)],
    path: &[H],
) -> Result<H, SetProofError> {
    let (last, _) = leaves.last().ok_or(SetProofError::NoLeaf)?;
    // `subtree` splits the leaves by position. One that is repeated, out of order or beyond the
    // tree could go unhashed, and still pass as proven.
    if let Some((_, (index, _))) = leaves
        .iter()
        .zip(leaves.iter().skip(1))
        .find(|((one, _), (next, _))| one >= next)
    {
        return Err(SetProofError::NotRising(*index));
    }
    if last.0 >= size.0 {
        return Err(SetProofError::BeyondSize { index: *last, size });
    }

    let mut siblings = path.iter();
    let root =
        subtree(0, size.0, leaves, &mut siblings).ok_or(SetProofError::TooShort(path.len()))?;
    // Every hash must be used, so that a set has only one valid proof.
    if siblings.next().is_some() {
        Err(SetProofError::TooLong(path.len()))
    } else {
        Ok(root)
    }
}

/// The hash of the subtree over `leaves_count` leaves from `first` on, of which `listed` are in it.
/// At most 64 levels deep.
fn subtree<'a, H: TreeHash + 'a>(
    first: u64,
    leaves_count: u64,
    listed: &[(LeafIndex, H)],
    siblings: &mut impl Iterator<Item = &'a H>,
) -> Option<H> {
    let Some((_, leaf)) = listed.first() else {
        return siblings.next().copied();
    };
    if leaves_count == 1 {
        return Some(*leaf);
    }

    // The largest power of two that is smaller than the number of leaves.
    let left_count = 1 << (u64::BITS - 1 - (leaves_count - 1).leading_zeros());
    let middle = first + left_count;
    let (left, right) = listed.split_at(listed.partition_point(|(index, _)| index.0 < middle));
    let left = subtree(first, left_count, left, siblings)?;
    let right = subtree(middle, leaves_count - left_count, right, siblings)?;
    Some(H::node(&left, &right))
}
