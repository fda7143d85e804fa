//! One-time setup: initializes a node's directory and, on the first nodes, bootstraps the cluster.

use std::path::Path;

use itertools::Itertools as _;
use proofline_util::durable;

use super::NodeError;
use crate::{
    config::{Config, MemberEntry},
    raft::log::{RaftLog, RaftLogError, RaftLogPresence},
    storage::{
        data_dir::{DataDir, DataDirError, NodeIdentity},
        directories::DirectoryIds,
        signed_tree::{SignedTreeError, SignedTreeFile},
        state::StateStore,
    },
};

pub(super) const SIGNED_TREE: &str = "signed-tree";
const BOOTSTRAP: &str = "bootstrap";

/// Initializes the data directory of a new node, and returns a report.
///
/// On return: the directory belongs to this node, and with `bootstrap` the next start bootstraps
/// the cluster. Idempotent: after a crash, call it again. A complete directory is left unchanged,
/// and files lost by a node that ran before are not recreated.
///
/// # Errors
/// [`NodeError`] when the directory is in use, not accessible, or lost something.
pub fn initialise(config: &Config, founding: InitMode) -> Result<String, NodeError> {
    let is_new = !DataDir::is_initialised(&config.data_dir)?;
    let dir = DataDir::open(&config.data_dir, identity(config))?;

    let signed = dir.root().join(SIGNED_TREE);
    let high_water = dir.high_water();
    match (signed.exists(), RaftLog::trace(&dir)?) {
        (true, RaftLogPresence::None) => return Err(RaftLogError::Gone { path: high_water }.into()),
        (true, RaftLogPresence::Unused | RaftLogPresence::Used) => {
            drop(SignedTreeFile::open(&signed)?)
        }
        (false, RaftLogPresence::Used) => {
            return Err(SignedTreeError::Missing { path: signed }.into());
        }
        (false, RaftLogPresence::None | RaftLogPresence::Unused) if StateStore::exists(&dir) => {
            return Err(SignedTreeError::Missing { path: signed }.into());
        }
        (false, trace) => {
            // In this order, so that a signed-tree file without a high-water file indicates data
            // loss.
            if trace == RaftLogPresence::None {
                RaftLog::create(&dir)?;
            }
            SignedTreeFile::create(&signed)?;
        }
    }

    let file_error = DataDirError::file(dir.root());
    if founding == InitMode::Bootstrap {
        let marker = dir.root().join(BOOTSTRAP);
        durable::replace(&marker, b"founds the cluster at its first start\n")
            .map_err(file_error)?;
    }
    DirectoryIds::open(dir.root(), config.node_id).map_err(file_error)?;

    Ok(init_report(config, founding, is_new))
}

fn init_report(config: &Config, founding: InitMode, is_new: bool) -> String {
    let id = config.node_id;
    let origin = &config.genesis.origin;
    let path = config.data_dir.display();

    let done = if is_new {
        "is prepared"
    } else {
        "was prepared before, and has not changed"
    };
    let next = match founding {
        InitMode::Bootstrap => {
            let members = config
                .members
                .iter()
                .map(|member| member.node_id)
                .join(", ");
            format!("Its first start founds a new cluster of the nodes {members}.")
        }
        InitMode::Join => {
            format!("It waits to be added to its cluster: `proofline cluster node add {id}`.")
        }
    };

    format!(
        "{path} {done} for node {id} of {origin}. {next}\n\
         Use this only for a node that has never run. If node {id} ran before and lost its disk, \
         remove it from the cluster, and add one with a new node id and a new key instead."
    )
}

/// How a new node comes into its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitMode {
    /// It is one of the first members.
    Bootstrap,
    /// It will be added to a cluster that exists.
    Join,
}

pub(super) fn identity(config: &Config) -> NodeIdentity {
    NodeIdentity {
        origin: config.genesis.origin.clone(),
        node_id: config.node_id,
    }
}

/// Bootstraps the cluster, if `init --bootstrap` requested it and no other node has done so.
/// Returns whether it was requested.
pub(super) async fn bootstrap_cluster(
    log: &mut RaftLog,
    root: &Path,
    members: &[MemberEntry],
) -> Result<bool, NodeError> {
    let marker = root.join(BOOTSTRAP);
    if !marker.exists() {
        return Ok(false);
    }

    let members = members.iter().map(|member| (member.node_id, member.into()));
    log.found(members.collect()).await?;

    // A crash before this point leaves the marker, and the next start finds the work done.
    let failed = DataDirError::file(&marker);
    std::fs::remove_file(&marker).map_err(failed)?;
    durable::sync_directory(root).map_err(failed)?;
    Ok(true)
}
