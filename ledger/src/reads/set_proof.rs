//! One proof for several leaves of one tree: docs/reference/formats.md, section 17.2.

use crate::crypto::hash::{ContentHash, Hash, TreeHash as _};
use crate::storage::store::StoreFault;

/// Leaves `first..first + count` of a tree: aligned to their number, or the right edge of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Subtree {
    pub(crate) first: u64,
    pub(crate) count: u64,
}

impl Subtree {
    /// Splits at the largest power of two below the count. Only for two leaves and more.
    pub(crate) fn split(self) -> (Self, Self) {
        let left = 1 << (self.count - 1).ilog2();
        (
            Self {
                count: left,
                ..self
            },
            Self {
                first: self.first + left,
                count: self.count - left,
            },
        )
    }
}

/// Returns the set proof of the `listed` leaves in a tree of `leaves`. `listed` must be strictly
/// ascending and below `leaves`; an empty list gives an empty proof.
///
/// # Errors
/// Any error of `hash`, which returns the root of a subtree.
pub(crate) fn set_proof<F>(
    leaves: u64,
    listed: &[u64],
    hash: &mut F,
) -> Result<Vec<Hash>, StoreFault>
where
    F: FnMut(Subtree) -> Result<Hash, StoreFault>,
{
    let mut path = Vec::new();
    if !listed.is_empty() {
        descend(
            Subtree {
                first: 0,
                count: leaves,
            },
            listed,
            hash,
            &mut path,
        )?;
    }
    Ok(path)
}

fn descend<F>(
    span: Subtree,
    listed: &[u64],
    hash: &mut F,
    path: &mut Vec<Hash>,
) -> Result<(), StoreFault>
where
    F: FnMut(Subtree) -> Result<Hash, StoreFault>,
{
    if listed.is_empty() {
        path.push(hash(span)?);
        return Ok(());
    }
    if span.count <= 1 {
        return Ok(());
    }

    let (left, right) = span.split();
    let (in_left, in_right) =
        listed.split_at(listed.partition_point(|position| *position < right.first));
    descend(left, in_left, hash, path)?;
    descend(right, in_right, hash, path)
}

/// Returns the root over the given leaf hashes; `None` if there are none.
pub(crate) fn root_over(leaves: &[Hash]) -> Option<Hash> {
    match leaves {
        [] => None,
        [one] => Some(*one),
        _ => {
            let middle = 1 << (leaves.len() - 1).ilog2();
            let (left, right) = leaves.split_at(middle);
            Some(ContentHash::node(&root_over(left)?, &root_over(right)?))
        }
    }
}
