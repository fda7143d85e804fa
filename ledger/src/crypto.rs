//! Hashes, the edge of a Merkle tree, and the signed notes of checkpoints.

pub(crate) mod frontier;
pub(crate) mod hash;
pub(crate) mod note;
