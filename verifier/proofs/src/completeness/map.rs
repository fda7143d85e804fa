//! The map over all keys: a binary trie in which a subtree with one key is that key's leaf.

use thiserror::Error;

use super::key::KeyHash;
use crate::check::{Outcome, Refusal};

/// BLAKE3 `derive_key` context of a leaf of the map.
pub const MAP_LEAF_CONTEXT: &str = "proofline/v1 map leaf";
/// BLAKE3 `derive_key` context of an inner node of the map.
pub const MAP_NODE_CONTEXT: &str = "proofline/v1 map node";

/// The hash of an empty subtree.
const EMPTY: [u8; 32] = [0; 32];
const BITS: usize = 256;

/// An invalid membership or non-membership proof for a key.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MapError {
    /// A hash is not 32 bytes long, or another key's value is not 40.
    #[error("a {what} has {bytes} bytes instead of {expected}")]
    Length {
        /// The field.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// The expected length.
        expected: usize,
    },
    /// More hashes than a key has bits.
    #[error("the path has {0} hashes, a key has only 256 bits")]
    TooLong(usize),
    /// A membership proof with fields of a non-membership proof, or the reverse.
    #[error("the proof of a key that is {0} has a part of the other kind")]
    StrayPart(&'static str),
    #[error("the other key is not on the absent key's path")]
    OtherPlace,
    /// The proof leads to another root.
    #[error("the path does not lead to the root of the map that the commitment names")]
    OtherRoot,
}

impl Refusal for MapError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// The result of looking up a key in the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MapValue {
    /// The key is present, with its entry count and the root of its list.
    Listed { count: u64, root: [u8; 32] },
    /// The key is absent, and its path ends in an empty subtree.
    Nothing,
    /// The key is absent, and its path ends in another key's leaf.
    Other { key: KeyHash, value: [u8; 40] },
}

/// Verifies the path from a key's lookup result to the map's root.
///
/// The key's hash fixes every turn of the path, so a key has one place in the map and one provable
/// result. That rules out a shortened list, and a key with entries that is passed off as absent.
pub(super) fn verify(
    key_hash: &KeyHash,
    value: &MapValue,
    path: &[[u8; 32]],
    root: &[u8; 32],
) -> Result<(), MapError> {
    if path.len() > BITS {
        return Err(MapError::TooLong(path.len()));
    }

    let start = match value {
        MapValue::Listed { count, root } => {
            leaf(key_hash, &[&count.to_be_bytes()[..], root].concat())
        }
        MapValue::Nothing => EMPTY,
        // Another leaf proves absence only if it is a different key, and sits where this key would
        // be.
        MapValue::Other { key, .. }
            if key == key_hash || !key.shares_prefix(key_hash, path.len()) =>
        {
            return Err(MapError::OtherPlace);
        }
        MapValue::Other { key, value } => leaf(key, value),
    };

    // The path starts at the leaf: its last hash is the sibling of a child of the root.
    let folded =
        path.iter().zip((0..path.len()).rev()).fold(
            start,
            |folded, (sibling, depth)| match key_hash.bit(depth) {
                0 => node(&folded, sibling),
                _ => node(sibling, &folded),
            },
        );

    if folded == *root {
        Ok(())
    } else {
        Err(MapError::OtherRoot)
    }
}

fn leaf(key: &KeyHash, value: &[u8]) -> [u8; 32] {
    blake3::Hasher::new_derive_key(MAP_LEAF_CONTEXT)
        .update(&key.0)
        .update(value)
        .finalize()
        .into()
}

fn node(left: &[u8; 32], right: &[u8; 32]) -> [u8; 32] {
    blake3::Hasher::new_derive_key(MAP_NODE_CONTEXT)
        .update(left)
        .update(right)
        .finalize()
        .into()
}

/// Converts bytes to a fixed-length array.
pub(super) fn exactly<const N: usize>(
    what: &'static str,
    bytes: &[u8],
) -> Result<[u8; N], MapError> {
    bytes.try_into().map_err(|_| MapError::Length {
        what,
        bytes: bytes.len(),
        expected: N,
    })
}
