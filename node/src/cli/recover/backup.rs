//! Turns a backup into the directory of a survivor. The replay checks every entry, signature and state commitment on the way.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use proofline_ledger::{Divergence, Replay, listing};
use proofline_proto::{logs, v1};
use prost::Message;

use super::refuse;
use crate::{
    config::Config,
    error::NodeError,
    server::{InitMode, initialise},
    storage::{
        archive::{TileArchiveReader, read},
        data_dir::DataDir,
        durable,
        state::{RestoreTarget, StateStore},
    },
};

/// In the data directory: the checkpoint of the backup that its state was made from.
const RESTORED: &str = "restored-from";
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Backup {
    root: PathBuf,
    /// Of each log, in order. There is at least one.
    heads: Vec<v1::BackupHead>,
}

fn decoded<T: Message + Default>(path: &Path) -> Result<T, NodeError> {
    T::decode(&read(path)?[..]).or_else(|_| refuse(format!("{} is damaged", path.display())))
}

impl Backup {
    pub(super) fn open(root: &Path) -> Result<Self, NodeError> {
        let paths = (0..).map(|log| root.join(logs::backup_head(log))).take_while(|path| path.exists());
        let heads: Vec<_> = paths.map(|path| decoded(&path)).collect::<Result<_, _>>()?;
        if heads.is_empty() {
            return refuse(format!("{} is not a backup, or `proofline cluster backup` never finished there", root.display()));
        }
        Ok(Self { root: root.to_owned(), heads })
    }

    pub(super) fn archive(&self) -> PathBuf {
        self.root.join("archive")
    }

    pub(super) fn peer_roots(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.heads.iter().flat_map(|head| &head.peer_roots)
    }

    /// Returns the key of the restored node. Refuses what any node before it had, before the long replay begins.
    pub(super) fn new_node(&self, config: &Config) -> Result<v1::NodeKey, NodeError> {
        let (node_id, public_key) = (config.node_id, config.node_key.verifying_key().to_bytes().to_vec());
        let Some(member) = config.members.iter().find(|it| it.node_id == node_id) else {
            return refuse(format!("node {node_id} is not among the members of its configuration"));
        };
        let before: Vec<_> = self.heads.iter().flat_map(v1::BackupHead::nodes).collect();
        // A cosigner's name begins with the domain of its cluster.
        let domain = before.last().and_then(|it| it.name.rsplit_once('/'));
        let name = domain.map_or_else(|| member.name.clone(), |(domain, _)| format!("{domain}/{}", member.name));
        match before.iter().find(|it| it.node_id == node_id || it.public_key == public_key || it.name == name) {
            Some(used) => refuse(format!("a restored node needs a new id, name and key, and this one shares one with {}", used.name)),
            None => Ok(v1::NodeKey { node_id, name, public_key }),
        }
    }

    /// Fills the node's empty data directory, unless an earlier plan did so from the same backup.
    pub(super) fn restore(&self, config: &Config) -> Result<(), NodeError> {
        let (marker, newest) = (config.data_dir.join(RESTORED), self.heads.last().map(|head| head.checkpoint.clone()).unwrap_or_default());
        initialise(config, InitMode::Join)?;
        let dir = DataDir::open_any(&config.data_dir, &config.genesis.origin)?;
        if StateStore::exists(&dir) {
            let is_same = fs::read(&marker).is_ok_and(|from| from == newest)
                && listing::checkpoint(&*StateStore::open(&dir)?.0.view())? == Some(newest);
            return if is_same {
                Ok(())
            } else {
                refuse(format!("{} has another state: restore into an empty directory", dir.root().display()))
            };
        }
        let diverged = |divergence: Divergence| NodeError::Refused(format!("cannot restore {}: {divergence}", self.root.display()));
        let (mut replay, mut told) = (Replay::over(RestoreTarget::begin(&dir)?).map_err(diverged)?, Instant::now());
        for (log, head) in (0..).zip(&self.heads) {
            let archived = TileArchiveReader::open(&self.archive(), log)?;
            let Some(size) = logs::note_size(&head.checkpoint) else {
                return refuse(format!("{} is damaged: its checkpoint cannot be read", self.root.join(logs::backup_head(log)).display()));
            };
            let mut signed_to = logs::first(log);
            archived.each(signed_to..size, |index, entry| {
                if index == signed_to {
                    let page: v1::SignaturesPage = decoded(&self.root.join(logs::backup_page(index)))?;
                    replay.sign_with(page.statements);
                    signed_to = page.next_index;
                    if told.elapsed() > LOG_INTERVAL {
                        tracing::info!(log, done = logs::within(index), of = logs::within(size), "restoring");
                        told = Instant::now();
                    }
                }
                replay.push(entry).map_err(diverged)
            })?;
            replay.keep_checkpoints(head.checkpoint.clone(), head.former.clone()).map_err(diverged)?;
        }
        replay.finish().map_err(diverged)?.1.finish()?;
        Ok(durable::replace(&marker, &newest)?)
    }
}
