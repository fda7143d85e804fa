//! Which data directory belongs to which member.
//!
//! A node whose disk was lost and initialised again has forgotten its acknowledgements and votes,
//! and must not take part under its old node id. So each directory has its own id, every member
//! stores those of the others, and each Raft request names the directory that it expects. A node
//! with another directory rejects the request.
//!
//! The rule: a node has a member's id on its disk before it counts that member's vote or
//! acknowledgement, and its leader's id before it acknowledges anything. Ids that were only polled
//! left a second in which a lost disk went unnoticed. So requests and responses carry their sender's
//! ids, and a leader's requests pass those of all members on.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use http::HeaderMap;
use itertools::Itertools as _;
use parking_lot::Mutex;
use proofline_util::durable;
use tonic::{
    Request,
    metadata::{Ascii, MetadataMap, MetadataValue},
};

/// The metadata key that names the expected directory of the called node.
const NAMED: &str = "proofline-directory";
/// The metadata key of an [`Announcement`], such as `2=ab12,1=cd34`. The sender comes first.
const ANNOUNCED: &str = "proofline-directories";
const OWN: &str = "directory-id";
const KNOWN: &str = "directory-ids-of-members";

/// The ids of directories that this node knows, its own among them. Clones share them.
#[derive(Clone, Debug)]
pub struct DirectoryIds(Arc<DirectoryIdsInner>);

#[derive(Debug)]
struct DirectoryIdsInner {
    node_id: u64,
    own: String,
    root: PathBuf,
    members: ArcSwap<BTreeMap<u64, String>>,
    /// Held while `members` is changed and written.
    writing: Mutex<()>,
    /// Since when requests have named another directory.
    mistaken: Mutex<Option<Instant>>,
}

/// The directories that the sender of a request or a response knows.
#[derive(Debug)]
pub(crate) struct Announcement {
    pub(crate) node_id: u64,
    pub(crate) own: String,
    pub(crate) others: Vec<(u64, String)>,
}

impl Announcement {
    /// Returns `None` if there is none, as from release 0.6.0, or if it is malformed.
    pub(crate) fn from_metadata(metadata: &MetadataMap) -> Option<Self> {
        let text = metadata.get(ANNOUNCED)?.to_str().ok()?;
        let mut pairs = text.split(',').map(|pair| {
            let (node, id) = pair.split_once('=')?;
            Some((node.parse().ok()?, id.to_owned()))
        });

        let (node_id, own) = pairs.next()??;
        let others = pairs.collect::<Option<_>>()?;
        Some(Self {
            node_id,
            own,
            others,
        })
    }

    pub(crate) fn into_ids(self) -> impl Iterator<Item = (u64, String)> {
        self.others.into_iter().chain([(self.node_id, self.own)])
    }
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
    pub fn open(root: &Path, node_id: u64) -> io::Result<Self> {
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
            node_id,
            own,
            root: root.to_owned(),
            members: ArcSwap::from_pointee(members),
            writing: Mutex::default(),
            mistaken: Mutex::default(),
        })))
    }

    /// Returns the id of this node's own directory.
    pub fn own(&self) -> &str {
        &self.0.own
    }

    /// Returns the other nodes whose directories are known.
    pub(crate) fn known(&self) -> BTreeSet<u64> {
        self.0.members.load().keys().copied().collect()
    }

    /// Returns whether a node is known with another directory.
    pub(crate) fn contradicts(&self, node: u64, id: &str) -> bool {
        let members = self.0.members.load();
        members.get(&node).is_some_and(|known| known != id)
    }

    /// Remembers the directory of each other node that was not known.
    ///
    /// On return: what is remembered is durable.
    pub(crate) async fn learn(&self, ids: impl Iterator<Item = (u64, String)>) -> io::Result<()> {
        let is_new = |(node, id): &(u64, String)| {
            *node != self.0.node_id && !id.is_empty() && !self.0.members.load().contains_key(node)
        };
        let new: Vec<_> = ids.filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }

        self.update(|members| {
            for (node, id) in new {
                members.entry(node).or_insert(id);
            }
        })
        .await
    }

    /// Forgets the directories of nodes that are no members any more.
    pub(crate) async fn forget(&self, nodes: BTreeSet<u64>) -> io::Result<()> {
        if nodes.is_empty() {
            return Ok(());
        }
        self.update(move |members| members.retain(|node, _| !nodes.contains(node)))
            .await
    }

    async fn update(
        &self,
        change: impl FnOnce(&mut BTreeMap<u64, String>) + Send + 'static,
    ) -> io::Result<()> {
        let ids = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || {
            let _writing = ids.writing.lock();
            let mut members = BTreeMap::clone(&ids.members.load());
            change(&mut members);

            durable::replace(&ids.root.join(KNOWN), &serde_json::to_vec(&members)?)?;
            ids.members.store(Arc::new(members));
            Ok(())
        })
        .await?
    }

    /// Adds this node's announcement to a request or a response.
    pub fn announce(&self, headers: &mut HeaderMap) {
        let members = self.0.members.load();
        let ids = [(&self.0.node_id, &self.0.own)]
            .into_iter()
            .chain(&**members);
        let text = ids.map(|(node, id)| format!("{node}={id}")).join(",");
        if let Ok(value) = text.try_into() {
            headers.insert(ANNOUNCED, value);
        }
    }

    /// Builds a request to `node` that names its expected directory, if known.
    pub(crate) fn request<T>(&self, node: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        self.announce(request.metadata_mut().as_mut());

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

    #[tokio::test]
    async fn own_and_member_directory_ids_persist() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let first = DirectoryIds::open(one.path(), 1).unwrap();
        let second = DirectoryIds::open(two.path(), 2).unwrap();
        assert_ne!(first.own(), second.own());

        let announced = Announcement::from_metadata(second.request(1, ()).metadata()).unwrap();
        first.learn(announced.into_ids()).await.unwrap();
        let first = DirectoryIds::open(one.path(), 1).unwrap();
        let later = [(2, "of an empty disk".to_owned())];
        first.learn(later.into_iter()).await.unwrap();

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

        first.forget([2].into()).await.unwrap();
        assert_eq!(
            DirectoryIds::open(one.path(), 1).unwrap().known(),
            [].into()
        );
    }
}
