//! A checkpoint that a policy names, and the paths that prove older ones its prefixes.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proofline_proto::logs;

use crate::checkpoint::{Checkpoint, parse_base64_hash, parse_decimal};
use crate::coordinate::TreeSize;
use crate::hash::{LogHash, TreeHash as _};
use crate::key::KeyName;
use crate::tree::verify_consistency;

/// First item of a line with a path to the last checkpoint of the set or log above it.
pub(super) const PREFIX: &str = "#proofline-prefix";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PrefixProofs {
    pub(super) last: Checkpoint,
    /// Consistency paths to `last`, by the size that they start from.
    pub(super) paths: BTreeMap<TreeSize, Vec<LogHash>>,
}

impl PrefixProofs {
    pub(super) fn new(last: Checkpoint) -> Self {
        Self {
            last,
            paths: BTreeMap::new(),
        }
    }

    /// Returns whether a checkpoint is the last one, or is proven to be a prefix of it.
    pub(super) fn proves(&self, checkpoint: &Checkpoint) -> bool {
        let path = self
            .paths
            .get(&checkpoint.size)
            .map_or(&[][..], Vec::as_slice);
        checkpoint.origin == self.last.origin
            && verify_consistency(checkpoint.head(), self.last.head(), path).is_ok()
    }

    pub(super) fn parse_line(&mut self, items: &[&str]) -> Option<()> {
        let (entries, path) = items.split_first()?;
        let size = parse_size(&self.last.origin, entries)
            .filter(|size| *size < self.last.size && !self.paths.contains_key(size))?;
        self.paths.insert(
            size,
            path.iter()
                .map(|hash| parse_base64_hash(hash))
                .collect::<Option<_>>()?,
        );
        Some(())
    }

    /// Returns size and root of the last checkpoint, as its text has them.
    pub(super) fn encode_last(&self) -> String {
        format!(
            "{} {}",
            self.last.size.within_log(),
            STANDARD.encode(self.last.root.as_bytes())
        )
    }

    pub(super) fn encode_lines(&self) -> String {
        let mut text = String::new();
        for (size, path) in &self.paths {
            let path: Vec<_> = path
                .iter()
                .map(|hash| STANDARD.encode(hash.as_bytes()))
                .collect();
            text.push_str(&format!(
                "{PREFIX} {} {}\n",
                size.within_log(),
                path.join(" ")
            ));
        }
        text
    }
}

pub(super) fn parse_last(origin: KeyName, entries: &str, root: &str) -> Option<Checkpoint> {
    Some(Checkpoint {
        size: parse_size(&origin, entries)?,
        root: parse_base64_hash(root)?,
        origin,
    })
}

fn parse_size(origin: &KeyName, entries: &str) -> Option<TreeSize> {
    logs::size(origin.as_str(), parse_decimal(entries)?).map(TreeSize)
}
