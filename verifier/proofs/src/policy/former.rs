//! Sets of nodes that were replaced. They are stored as comments in the policy file, so other
//! programs see only the current set.
//!
//! Keys of retired nodes end up on discarded disks. So a former set is trusted only for prefixes of
//! its last checkpoint.

use std::collections::BTreeSet;

use super::PolicyLineError;
use super::prefixes::{PrefixProofs, parse_last};
use crate::checkpoint::Checkpoint;
use crate::coordinate::TreeSize;
use crate::hash::LogHash;
use crate::key::{KeyName, SignatureType, VerifierKey};

/// First item of a line with a former set.
pub(super) const FORMER: &str = "#proofline-former";

/// Nodes that once cosigned for a log, and the checkpoint at which they were replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerSet {
    pub(super) proven: PrefixProofs,
    nodes: Vec<VerifierKey>,
}

impl FormerSet {
    /// Makes a set of which a majority cosigned, up to the checkpoint `last`.
    ///
    /// # Errors
    /// [`PolicyLineError`] without nodes, for a key that cannot cosign, and for one that is given
    /// twice.
    pub fn new(last: Checkpoint, nodes: Vec<VerifierKey>) -> Result<Self, PolicyLineError> {
        let mut seen = BTreeSet::new();
        for node in &nodes {
            if node.signature_type() != SignatureType::CosignatureV1 {
                return Err(PolicyLineError::KeyRole {
                    key: node.to_string(),
                    role: "witness",
                });
            }
            if !seen.insert(node.public_key()) {
                return Err(PolicyLineError::DuplicateKey(node.name().to_string()));
            }
        }
        if nodes.is_empty() {
            Err(PolicyLineError::FormerForm)
        } else {
            Ok(Self {
                proven: PrefixProofs::new(last),
                nodes,
            })
        }
    }

    /// Returns the checkpoint at which the set was replaced.
    pub fn last(&self) -> &Checkpoint {
        &self.proven.last
    }

    /// Returns the keys of its nodes.
    pub fn nodes(&self) -> &[VerifierKey] {
        &self.nodes
    }

    /// Returns the sizes from which the set holds a path to its last checkpoint.
    pub fn prefixes(&self) -> impl Iterator<Item = TreeSize> {
        self.proven.paths.keys().copied()
    }

    /// Adds the consistency path from a size to the last checkpoint. It is verified whenever it is
    /// used.
    pub fn add_prefix(&mut self, size: TreeSize, path: Vec<LogHash>) {
        self.proven.paths.insert(size, path);
    }

    /// Returns whether a checkpoint is the last one, or is proven to be a prefix of it.
    pub(crate) fn proves(&self, checkpoint: &Checkpoint) -> bool {
        self.proven.proves(checkpoint)
    }

    pub(super) fn parse(items: &[&str]) -> Result<Self, PolicyLineError> {
        let [origin, size, root, nodes @ ..] = items else {
            return Err(PolicyLineError::FormerForm);
        };
        let last =
            parse_last(KeyName::parse(origin)?, size, root).ok_or(PolicyLineError::FormerForm)?;
        Self::new(
            last,
            nodes
                .iter()
                .map(|node| VerifierKey::parse(node))
                .collect::<Result<_, _>>()?,
        )
    }

    pub(super) fn encode(&self) -> String {
        let nodes: Vec<_> = self.nodes.iter().map(ToString::to_string).collect();
        format!(
            "{FORMER} {} {} {}\n{}",
            self.last().origin,
            self.proven.encode_last(),
            nodes.join(" "),
            self.proven.encode_lines()
        )
    }
}
