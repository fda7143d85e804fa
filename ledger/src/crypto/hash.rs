//! The hashes of the ledger: SHA-256 for the log tree, BLAKE3 with one `derive_key` context per
//! purpose for the rest.

use std::sync::LazyLock;

use blake3::Hasher;
use blake3::hazmat::{ContextKey, HasherExt as _, hash_derive_key_context};
use proofline_proto::v1::Dimension;
use sha2::{Digest as _, Sha256};

use self::many::BatchHasher;
use crate::ids::EntryIndex;

mod many;

/// A 32-byte hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Hash(pub [u8; 32]);

impl Hash {
    /// 32 zero bytes: "nothing before this one" in a chain.
    pub const ZERO: Self = Self([0; 32]);

    /// Reads a hash from exactly 32 bytes.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl std::fmt::Debug for Hash {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

/// A set member, identified by a 128-bit BLAKE3 digest of its possibly long name. Collisions are
/// infeasible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member(pub(crate) [u8; 16]);

impl Member {
    pub(crate) fn from_name(name: &str) -> Self {
        let [member @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] =
            *blake3::hash(name.as_bytes()).as_bytes();
        Self(member)
    }
}

/// How one kind of tree hashes its leaves and nodes. Both kinds have the shape of RFC 6962 section
/// 2.1.
pub trait TreeHash {
    /// Hashes the exact bytes of a leaf.
    fn leaf(data: &[u8]) -> Hash;
    /// Hashes two children.
    fn node(left: &Hash, right: &Hash) -> Hash;
    /// Hashes consecutive pairs of children like [`Self::node`], possibly as a SIMD batch.
    fn nodes(children: &[Hash]) -> Vec<Hash> {
        let (pairs, _) = children.as_chunks();
        pairs
            .iter()
            .map(|[left, right]| Self::node(left, right))
            .collect()
    }
    /// Returns the root of the tree without leaves.
    fn empty() -> Hash;
}

/// The log tree: SHA-256 with the prefixes of RFC 6962.
#[derive(Clone, Copy, Debug)]
pub enum LogHash {}

impl TreeHash for LogHash {
    fn leaf(data: &[u8]) -> Hash {
        Hash(
            Sha256::new()
                .chain_update([0])
                .chain_update(data)
                .finalize()
                .into(),
        )
    }

    fn node(left: &Hash, right: &Hash) -> Hash {
        let mut input = [1; 65];
        input[1..].copy_from_slice([left.0, right.0].as_flattened());
        Hash(Sha256::digest(input).into())
    }

    fn empty() -> Hash {
        Hash(Sha256::digest([]).into())
    }
}

/// Session trees and batch trees: BLAKE3, leaves and nodes under contexts of their own.
#[derive(Clone, Copy, Debug)]
pub enum ContentHash {}

static LEAVES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&LEAF));
static NODES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&NODE));
static MANY_FACTS: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&FACTS));
static STATES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&STATE));
static KEY_ENTRIES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&KEY_ENTRY));
static MANY_KEYS: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&MAP_KEY));
static MAP_LEAVES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&MAP_LEAF));
static MAP_NODES: LazyLock<BatchHasher> = LazyLock::new(|| BatchHasher::new(&MAP_NODE));
static LEAF: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 tree leaf"));
static NODE: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 tree node"));
static BATCH: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 batch statement"));
static STATE: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 state digest"));
static FACTS: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 facts"));
static RULES: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 rule set"));
static ACTION: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 action"));
static READING: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 reading"));
static MAP_KEY: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 map key"));
static KEY_ENTRY: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 key entry"));
static MAP_LEAF: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 map leaf"));
static MAP_NODE: LazyLock<ContextKey> =
    LazyLock::new(|| hash_derive_key_context("proofline/v1 map node"));

/// Hashes a few bytes. Building a hasher from its key is cheaper than cloning a prepared one, which
/// is two kilobytes.
fn keyed(context: &ContextKey, parts: &[&[u8]]) -> Hash {
    let mut hasher = Hasher::new_from_context_key(context);
    for part in parts {
        hasher.update(part);
    }
    Hash(hasher.finalize().into())
}

impl TreeHash for ContentHash {
    fn leaf(data: &[u8]) -> Hash {
        LEAVES.one(data)
    }

    fn node(left: &Hash, right: &Hash) -> Hash {
        NODES.one([left.0, right.0].as_flattened())
    }

    fn nodes(children: &[Hash]) -> Vec<Hash> {
        let (pairs, _) = children.as_chunks();
        NODES.blocks(pairs)
    }

    fn empty() -> Hash {
        keyed(&NODE, &[])
    }
}

impl ContentHash {
    /// Hashes several leaves like [`TreeHash::leaf`], as a batch.
    pub(crate) fn leaves(inputs: &[impl AsRef<[u8]>]) -> Vec<Hash> {
        match inputs {
            [one] => vec![Self::leaf(one.as_ref())],
            _ => LEAVES.texts(inputs),
        }
    }
}

/// Digests the signed bytes of a batch: what the next batch of the lane names as `previous`.
pub fn batch_digest(signed_bytes: &[u8]) -> Hash {
    keyed(&BATCH, &[signed_bytes])
}

/// Digests the exact bytes of facts.
pub fn facts_digest(facts: &[u8]) -> Hash {
    keyed(&FACTS, &[facts])
}

/// Digests the exact bytes of the facts of several events, as [`facts_digest`] does of one.
pub(crate) fn facts_digests(inputs: &[impl AsRef<[u8]>]) -> Vec<Hash> {
    MANY_FACTS.texts(inputs)
}

/// Digests a sequence of length-prefixed strings.
fn hash_texts(context: &LazyLock<ContextKey>, texts: &[&[u8]]) -> Hash {
    let mut hasher = Hasher::new_from_context_key(context);
    for text in texts {
        hasher
            .update(&(text.len() as u64).to_be_bytes())
            .update(text);
    }
    Hash(hasher.finalize().into())
}

/// Digests a rule set: the engine that evaluates it, the schema that it was checked against, its
/// exact text.
pub(crate) fn rule_set_digest(engine: &str, schema: &str, rules: &str) -> Hash {
    hash_texts(
        &RULES,
        &[engine.as_bytes(), schema.as_bytes(), rules.as_bytes()],
    )
}

/// Digests an action for approval: tenant, session, agent, and the intent without its call id.
pub(crate) fn action_digest(tenant: &str, session: &str, agent: &str, intent: &[u8]) -> Hash {
    hash_texts(
        &ACTION,
        &[
            tenant.as_bytes(),
            session.as_bytes(),
            agent.as_bytes(),
            intent,
        ],
    )
}

/// Digests a log reader and their purpose.
pub(crate) fn log_read_digest(reader: &str, purpose: &str) -> Hash {
    hash_texts(&READING, &[reader.as_bytes(), purpose.as_bytes()])
}

/// What [`state_digest`] puts before the writes of an entry.
pub(crate) const STATE_HEAD_BYTES: usize = 80;

/// Computes the state digest after an entry from the previous digest, its leaf and its writes.
/// `written` begins with space reserved for the header.
pub(crate) fn state_digest(
    before: &Hash,
    index: EntryIndex,
    leaf: &Hash,
    next_session: u64,
    written: &mut [u8],
) -> Hash {
    debug_assert!(
        written.len() >= STATE_HEAD_BYTES,
        "the digest would not cover the entry"
    );
    if let Some(head) = written.first_chunk_mut::<STATE_HEAD_BYTES>() {
        head[..32].copy_from_slice(&before.0);
        head[32..40].copy_from_slice(&index.0.to_be_bytes());
        head[40..72].copy_from_slice(&leaf.0);
        head[72..].copy_from_slice(&next_session.to_be_bytes());
    }
    STATES.one(written)
}

/// Hashes a key to its position in the map. Values are no longer than an event.
pub(crate) fn map_key(dimension: Dimension, tenant: &str, value: &str) -> Hash {
    let mut encoded = Vec::with_capacity(tenant.len() + value.len() + 5);
    encode_map_key(dimension, tenant, &[value], &mut encoded);
    keyed(&MAP_KEY, &[&encoded])
}

/// Encodes a key for hashing. The value is given in pieces.
pub(crate) fn encode_map_key(
    dimension: Dimension,
    tenant: &str,
    value: &[&str],
    encoded: &mut Vec<u8>,
) {
    map_key_parts(dimension, tenant, value, |part| {
        encoded.extend_from_slice(part);
        true
    });
}

/// Returns whether [`encode_map_key`] produces these bytes.
#[inline]
pub(crate) fn is_encoded_key(
    dimension: Dimension,
    tenant: &str,
    value: &[&str],
    mut encoded: &[u8],
) -> bool {
    map_key_parts(dimension, tenant, value, |part| {
        encoded
            .strip_prefix(part)
            .map(|rest| encoded = rest)
            .is_some()
    }) && encoded.is_empty()
}

/// Passes each part of a key to `visit` until it returns false, and returns whether all were
/// accepted.
#[inline(always)]
fn map_key_parts(
    dimension: Dimension,
    tenant: &str,
    value: &[&str],
    mut visit: impl FnMut(&[u8]) -> bool,
) -> bool {
    let length = |bytes: usize| u16::try_from(bytes).unwrap_or(u16::MAX).to_be_bytes();
    visit(&[u8::try_from(i32::from(dimension)).unwrap_or_default()])
        && visit(&length(tenant.len()))
        && visit(tenant.as_bytes())
        && visit(&length(value.iter().map(|piece| piece.len()).sum()))
        && value
            .iter()
            .all(|piece| piece.is_empty() || visit(piece.as_bytes()))
}

/// Hashes keys encoded by [`encode_map_key`].
pub(crate) fn map_keys(encoded: &[impl AsRef<[u8]>]) -> Vec<Hash> {
    MANY_KEYS.texts(encoded)
}

/// Hashes one index of a key's list.
pub(crate) fn key_entry(index: u64) -> Hash {
    KEY_ENTRIES.one(&index.to_be_bytes())
}

/// Hashes a key's leaf in the map: the key, its count and its root.
pub(crate) fn map_leaf(encoded: &[u8]) -> Hash {
    keyed(&MAP_LEAF, &[encoded])
}

/// Like [`map_leaf`], side by side.
pub(crate) fn map_leaves(encoded: &[impl AsRef<[u8]>]) -> Vec<Hash> {
    MAP_LEAVES.texts(encoded)
}

/// Like [`map_node`], side by side.
pub(crate) fn map_nodes(children: &[[Hash; 2]]) -> Vec<Hash> {
    MAP_NODES.blocks(children)
}

/// Hashes two subtrees of the map.
pub(crate) fn map_node(left: &Hash, right: &Hash) -> Hash {
    keyed(&MAP_NODE, &[&left.0, &right.0])
}
