//! Which data directory belongs to which member.
//!
//! A node whose disk was lost and initialised again has forgotten its acknowledgements and votes,
//! and must not take part under its old node id. So each directory has its own id, every member
//! stores those of the others, and each Raft request names the directory that it expects. A node
//! with another directory rejects the request.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proofline_proto::durable;
use tonic::{
    Request,
    metadata::{Ascii, MetadataMap, MetadataValue},
};

/// The metadata key that names the expected directory of the called node.
const NAMED: &str = "proofline-directory";
const OWN: &str = "directory-id";
const KNOWN: &str = "directory-ids-of-members";

/// The ids of directories that this node knows, its own among them. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DirectoryIds(Arc<DirectoryIdsInner>);

#[derive(Debug, Default)]
struct DirectoryIdsInner {
    own: String,
    /// None where nothing is kept on a disk.
    root: Option<PathBuf>,
    members: ArcSwap<BTreeMap<u64, String>>,
    /// Since when requests have named another directory.
    mistaken: Mutex<Option<Instant>>,
}

/// Whether a request is addressed to this directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryMatch {
    /// It is, or it names none.
    This,
    /// It names another one, as did all recent requests that named any.
    Another {
        /// For how long.
        duration: Duration,
    },
}

impl DirectoryIds {
    /// Reads the ids stored in the data directory `root`, and generates its own if it has none.
    ///
    /// On return: the id is durable.
    ///
    /// # Errors
    /// The I/O error.
    pub fn open(root: &Path) -> io::Result<Self> {
        let own = match read(&root.join(OWN))? {
            Some(own) => String::from_utf8_lossy(&own).trim().to_owned(),
            None => {
                let own = hex::encode(getrandom::u64()?.to_be_bytes())
                    + &hex::encode(getrandom::u64()?.to_be_bytes());
                durable::replace(&root.join(OWN), own.as_bytes())?;
                own
            }
        };
        let members = read(&root.join(KNOWN))?
            .map(|text| serde_json::from_slice(&text))
            .transpose()?
            .unwrap_or_default();
        Ok(Self(Arc::new(DirectoryIdsInner {
            own,
            root: Some(root.to_owned()),
            members: ArcSwap::from_pointee(members),
            mistaken: Mutex::default(),
        })))
    }

    /// Returns the id of this node's own directory.
    #[must_use]
    pub fn own(&self) -> &str {
        &self.0.own
    }

    /// Remembers the directory of each member that was not known, and forgets those of nodes that
    /// are no members any more.
    ///
    /// On return: what is remembered is durable.
    ///
    /// # Errors
    /// The I/O error.
    pub fn learn(
        &self,
        members: impl IntoIterator<Item = (u64, Option<String>)>,
    ) -> io::Result<()> {
        let before = self.0.members.load();
        let known = |(node, reported): (u64, Option<String>)| {
            Some((node, before.get(&node).cloned().or(reported)?))
        };
        let now: BTreeMap<u64, String> = members.into_iter().filter_map(known).collect();
        if now == **before {
            return Ok(());
        }
        if let Some(root) = &self.0.root {
            durable::replace(&root.join(KNOWN), &serde_json::to_vec(&now)?)?;
        }
        self.0.members.store(Arc::new(now));
        Ok(())
    }

    /// Builds a request to `node` that names its expected directory, if known.
    pub(crate) fn request<T>(&self, node: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let named = self
            .0
            .members
            .load()
            .get(&node)
            .and_then(|id| MetadataValue::<Ascii>::try_from(id.as_str()).ok());
        if let Some(named) = named {
            request.metadata_mut().insert(NAMED, named);
        }
        request
    }

    /// Returns whether a request with this metadata is addressed to this node's directory.
    #[must_use]
    pub fn match_request(&self, metadata: &MetadataMap) -> DirectoryMatch {
        let Some(named) = metadata.get(NAMED) else {
            return DirectoryMatch::This;
        };
        let mut mistaken = self.0.mistaken.lock();
        if named.as_bytes() == self.own().as_bytes() {
            *mistaken = None;
            return DirectoryMatch::This;
        }
        DirectoryMatch::Another {
            duration: mistaken.get_or_insert_with(Instant::now).elapsed(),
        }
    }
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_and_member_directory_ids_persist() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (first, second) = (
            DirectoryIds::open(one.path()).unwrap(),
            DirectoryIds::open(two.path()).unwrap(),
        );
        assert_ne!(first.own(), second.own());
        first
            .learn([(2, Some(second.own().to_owned())), (3, None)])
            .unwrap();
        let first = DirectoryIds::open(one.path()).unwrap();
        first
            .learn([(2, Some("of an empty disk".to_owned()))])
            .unwrap();
        let call = first.request(2, ());
        assert_eq!(
            second.match_request(call.metadata()),
            DirectoryMatch::This,
            "the first one that was seen counts"
        );
        assert!(matches!(
            first.match_request(call.metadata()),
            DirectoryMatch::Another { .. }
        ));
        assert_eq!(
            first.match_request(first.request(3, ()).metadata()),
            DirectoryMatch::This,
            "nobody knows node 3, so nobody is excluded"
        );
        first.learn([]).unwrap();
        assert!(
            first.request(2, ()).metadata().is_empty(),
            "node 2 is no member any more"
        );
    }
}
