//! Sets of nodes that were replaced. They stand in comments of the policy file, so other programs see the current set alone.
//!
//! Keys of retired nodes end up on discarded disks. So a former set vouches for nothing but prefixes of its last checkpoint.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::PolicyLineError;
use crate::checkpoint::{Checkpoint, parse_base64_hash, parse_decimal};
use crate::coordinate::TreeSize;
use crate::hash::{LogHash, TreeHash as _};
use crate::key::{KeyName, SignatureType, VerifierKey};
use crate::tree::verify_consistency;

/// First item of a line with a former set.
pub(super) const FORMER: &str = "#proofline-former";
/// First item of a line with a path to the last checkpoint of the set above it.
pub(super) const PREFIX: &str = "#proofline-prefix";

/// Nodes that once cosigned for a log, and the checkpoint at which they were replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerSet {
    last: Checkpoint,
    nodes: Vec<VerifierKey>,
    /// Consistency paths to `last`, by the size that they start from.
    paths: BTreeMap<TreeSize, Vec<LogHash>>,
}

impl FormerSet {
    /// Makes a set of which a majority cosigned, up to the checkpoint `last`.
    ///
    /// # Errors
    /// [`PolicyLineError`] without nodes, for a key that cannot cosign, and for one that is given twice.
    pub fn new(last: Checkpoint, nodes: Vec<VerifierKey>) -> Result<Self, PolicyLineError> {
        let mut seen = BTreeSet::new();
        for node in &nodes {
            if node.signature_type() != SignatureType::CosignatureV1 {
                return Err(PolicyLineError::KeyRole { key: node.to_string(), role: "witness" });
            }
            if !seen.insert(node.public_key()) {
                return Err(PolicyLineError::DuplicateKey(node.name().to_string()));
            }
        }
        if nodes.is_empty() { Err(PolicyLineError::FormerForm) } else { Ok(Self { last, nodes, paths: BTreeMap::new() }) }
    }

    /// Returns the checkpoint at which the set was replaced.
    #[must_use]
    pub fn last(&self) -> &Checkpoint {
        &self.last
    }

    /// Returns the keys of its nodes.
    #[must_use]
    pub fn nodes(&self) -> &[VerifierKey] {
        &self.nodes
    }

    /// Returns the sizes from which the set holds a path to its last checkpoint.
    pub fn prefixes(&self) -> impl Iterator<Item = TreeSize> {
        self.paths.keys().copied()
    }

    /// Adds the consistency path from a size to the last checkpoint. It is verified whenever it is used.
    pub fn add_prefix(&mut self, size: TreeSize, path: Vec<LogHash>) {
        self.paths.insert(size, path);
    }

    /// Tells whether a checkpoint is the last one, or is proven to be a prefix of it.
    pub(crate) fn proves(&self, checkpoint: &Checkpoint) -> bool {
        let path = self.paths.get(&checkpoint.size).map_or(&[][..], Vec::as_slice);
        verify_consistency(checkpoint.head(), self.last.head(), path).is_ok()
    }

    pub(super) fn parse(items: &[&str]) -> Result<Self, PolicyLineError> {
        let [origin, size, root, nodes @ ..] = items else { return Err(PolicyLineError::FormerForm) };
        let (size, root) = parse_decimal(size).zip(parse_base64_hash(root)).ok_or(PolicyLineError::FormerForm)?;
        let nodes = nodes.iter().map(|node| VerifierKey::parse(node)).collect::<Result<_, _>>()?;
        Self::new(Checkpoint { origin: KeyName::parse(origin)?, size: TreeSize(size), root }, nodes)
    }

    pub(super) fn parse_prefix(&mut self, items: &[&str]) -> Option<()> {
        let (size, path) = items.split_first()?;
        let size = parse_decimal(size).map(TreeSize).filter(|size| *size < self.last.size && !self.paths.contains_key(size))?;
        self.add_prefix(size, path.iter().map(|hash| parse_base64_hash(hash)).collect::<Option<_>>()?);
        Some(())
    }

    pub(super) fn encode(&self) -> String {
        let hash = |hash: &LogHash| STANDARD.encode(hash.as_bytes());
        let nodes: Vec<_> = self.nodes.iter().map(ToString::to_string).collect();
        let mut text = format!("{FORMER} {} {} {} {}\n", self.last.origin, self.last.size, hash(&self.last.root), nodes.join(" "));
        for (size, path) in &self.paths {
            text.push_str(&format!("{PREFIX} {size} {}\n", path.iter().map(hash).collect::<Vec<_>>().join(" ")));
        }
        text
    }
}
