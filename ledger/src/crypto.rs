//! Hashes, and the edge of a Merkle tree.

pub(crate) mod frontier;
pub(crate) mod hash;
