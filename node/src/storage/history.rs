//! The file `history`: whose cosignatures this node trusts, and which entries it has yet to check.
//!
//! Invariant: entries are recorded as unchecked before any cosignature relies on skipping them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proofline_ledger::{Hash, TreeSize};
use proofline_proto::v1;
use proofline_util::durable;
use serde::{Deserialize, Serialize};

use super::signed_tree::{SignedTree, SignedTreeError};

/// A node whose cosignature counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrustedSigner {
    pub(crate) node_id: u64,
    /// In hex. A configuration names no keys, so there the registered one counts.
    public_key: Option<String>,
}

impl TrustedSigner {
    pub(crate) fn may_have(&self, public_key: &[u8]) -> bool {
        let known = self.public_key.as_ref();
        known.is_none_or(|known| *known == hex::encode(public_key))
    }
}

/// Entries that a quorum has cosigned, and this node has not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UncheckedHistory {
    /// The entries before these are checked.
    #[serde(with = "tree")]
    pub(crate) checked: SignedTree,
    /// The quorum's checkpoint.
    #[serde(with = "tree")]
    pub(crate) until: SignedTree,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HistoryRecord {
    /// The registered nodes when this one last cosigned.
    signers: Vec<TrustedSigner>,
    unchecked: Option<UncheckedHistory>,
}

/// The content of the file. Clones share it.
#[derive(Clone, Debug)]
pub struct HistoryFile {
    record: Arc<Mutex<HistoryRecord>>,
    /// Locked during a write, so that readers of the record never wait for the disk.
    path: Arc<Mutex<PathBuf>>,
    configured: Arc<[u64]>,
}

impl HistoryFile {
    /// Reads the file of a data directory. `configured` are the other members in the node's
    /// configuration, whom it trusts until it has cosigned once.
    ///
    /// # Errors
    /// [`SignedTreeError`] when the file is damaged or cannot be read.
    pub fn open(data_dir: &Path, configured: &[u64]) -> Result<Self, SignedTreeError> {
        let path = data_dir.join("history");
        let record = match fs::read(&path) {
            Ok(content) => {
                decode(&content).ok_or_else(|| SignedTreeError::Damaged { path: path.clone() })?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => HistoryRecord::default(),
            Err(source) => return Err(SignedTreeError::File { path, source }),
        };

        Ok(Self {
            record: Arc::new(Mutex::new(record)),
            path: Arc::new(Mutex::new(path)),
            configured: configured.into(),
        })
    }

    /// Returns the nodes that this one knows of without any snapshot.
    pub(crate) fn signers(&self) -> Vec<TrustedSigner> {
        let known = self.record.lock().signers.clone();
        if !known.is_empty() {
            return known;
        }

        let configured = |node_id: &u64| TrustedSigner {
            node_id: *node_id,
            public_key: None,
        };
        self.configured.iter().map(configured).collect()
    }

    pub(crate) fn unchecked(&self) -> Option<UncheckedHistory> {
        self.record.lock().unchecked
    }

    pub(crate) fn set_signers(&self, nodes: &[v1::NodeKey]) -> Result<(), SignedTreeError> {
        let signer = |node: &v1::NodeKey| TrustedSigner {
            node_id: node.node_id,
            public_key: Some(hex::encode(&node.public_key)),
        };
        self.update(|record| record.signers = nodes.iter().map(signer).collect())
    }

    pub(crate) fn set_unchecked(
        &self,
        unchecked: Option<UncheckedHistory>,
    ) -> Result<(), SignedTreeError> {
        self.update(|record| record.unchecked = unchecked)
    }

    /// On return, the change is durable.
    fn update(&self, change: impl FnOnce(&mut HistoryRecord)) -> Result<(), SignedTreeError> {
        let path = self.path.lock();
        let mut changed = self.record.lock().clone();
        change(&mut changed);
        if changed == *self.record.lock() {
            return Ok(());
        }

        let written = encode(&changed).and_then(|content| durable::replace(&path, &content));
        written.map_err(|source| SignedTreeError::File {
            path: path.clone(),
            source,
        })?;
        *self.record.lock() = changed;
        Ok(())
    }
}

/// A line of JSON, after a line with its checksum: a flipped digit must not skip entries.
fn encode(record: &HistoryRecord) -> io::Result<Vec<u8>> {
    let json = serde_json::to_string(record)?;
    Ok(format!("{}\n{json}", blake3::hash(json.as_bytes())).into_bytes())
}

fn decode(content: &[u8]) -> Option<HistoryRecord> {
    let (checksum, json) = std::str::from_utf8(content).ok()?.split_once('\n')?;
    let record = serde_json::from_str(json).ok();
    record.filter(|_| blake3::hash(json.as_bytes()).to_hex().as_str() == checksum)
}

/// A tree as its size and its root in hex.
mod tree {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de::Error as _};

    use super::{Hash, SignedTree, TreeSize};

    pub(super) fn serialize<S: Serializer>(tree: &SignedTree, out: S) -> Result<S::Ok, S::Error> {
        (tree.size.0, hex::encode(tree.root.0)).serialize(out)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<SignedTree, D::Error> {
        let (size, root) = <(u64, String)>::deserialize(from)?;
        let root = hex::decode(root).map_err(D::Error::custom)?;
        Ok(SignedTree {
            size: TreeSize(size),
            root: Hash::from_slice(&root).ok_or_else(|| D::Error::custom("not a root"))?,
        })
    }
}
