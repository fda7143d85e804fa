//! Why a node could not start or ended, and the exit code for it.

use std::io;

use thiserror::Error;

use crate::{
    exit::ExitCode,
    failure::Failure,
    genesis::GenesisError,
    net::tls::{CredentialsError, ListenError},
    payloads::VaultError,
    raft::{
        log::RaftLogError,
        replica::{ApplyError, RecoveryError},
    },
    storage::{
        data_dir::DataDirError, shared_keys::SharedKeysError, signed_tree::SignedTreeError,
        state::StoreError,
    },
};

/// Why a node could not start, or ended by itself.
#[derive(Debug, Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The node was never initialised, or its directory is lost or not mounted.
    #[error(
        "{0} is not initialised. For a node that never ran, run `proofline-node init` once. If \
         this node ran before, its disk is lost or not mounted: mount it, or replace the node by \
         one with a new node id and a new key. Never run `init` for it, because its votes are lost"
    )]
    NotInitialised(String),
    /// The Raft log cannot be used.
    #[error(transparent)]
    RaftLog(#[from] RaftLogError),
    /// The state cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// What was signed before cannot be read.
    #[error(transparent)]
    SignedTree(#[from] SignedTreeError),
    /// Committed entries could not be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// Log and state could not be brought in line.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The log's genesis differs from the configured one.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// Witnesses are configured, and their certificates could not be checked.
    #[error("cannot call witnesses: {0}")]
    Witnesses(String),
    /// Timestamp authorities are configured, and their TLS certificates could not be checked.
    #[error("cannot call timestamp authorities: {0}")]
    Timestamps(String),
    /// A certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// A port cannot be served.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The address.
        address: std::net::SocketAddr,
        /// The I/O error.
        source: io::Error,
    },
    /// A port may not be served this way.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The shared keys fetched from a peer cannot be stored.
    #[error(transparent)]
    SharedKeys(SharedKeysError),
    /// A file that the command was given cannot be read or written. The error names it.
    #[error(transparent)]
    File(#[from] io::Error),
    /// The command's input is not acceptable.
    #[error("{0}")]
    Refused(String),
    /// A restore or its rehearsal is done, without some payloads.
    #[error(
        "the backup lacks {missing} payloads that the log commits to; everything else is restored"
    )]
    PayloadsMissing {
        /// How many.
        missing: u64,
        /// What the command prints anyway.
        report: String,
    },
    /// Raft did not start.
    #[error("cannot start Raft: {0}")]
    Raft(String),
    /// A fatal failure.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// Reflection cannot be served.
    #[error(transparent)]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// An unusable payload store is the same failure at startup as at run time.
impl From<VaultError> for NodeError {
    fn from(error: VaultError) -> Self {
        Self::Failed(Failure::from(&error))
    }
}

impl From<proofline_ledger::StoreFault> for NodeError {
    fn from(fault: proofline_ledger::StoreFault) -> Self {
        Self::Store(fault.into())
    }
}

impl From<&NodeError> for ExitCode {
    fn from(error: &NodeError) -> Self {
        match error {
            NodeError::DataDir(error) => error.into(),
            NodeError::RaftLog(error) | NodeError::Recovery(RecoveryError::Journal(error)) => {
                error.into()
            }
            NodeError::Store(error)
            | NodeError::Recovery(RecoveryError::Store(error))
            | NodeError::Apply(ApplyError::Store(error))
            | NodeError::Recovery(RecoveryError::Apply(ApplyError::Store(error))) => error.into(),
            NodeError::SignedTree(
                SignedTreeError::Damaged { .. } | SignedTreeError::Missing { .. },
            ) => Self::StorageDamaged,
            NodeError::SignedTree(SignedTreeError::File { .. }) => Self::DiskFailed,
            NodeError::Failed(failure) => failure.into(),
            NodeError::PayloadsMissing { .. } => Self::PayloadsMissing,
            NodeError::Genesis(GenesisError::Other { .. }) => Self::ForeignDataDirectory,
            NodeError::Genesis(GenesisError::NoGenesis | GenesisError::Store(_)) => {
                Self::StorageDamaged
            }
            NodeError::Apply(_)
            | NodeError::Recovery(RecoveryError::Apply(_) | RecoveryError::Read(_)) => {
                Self::StorageDamaged
            }
            NodeError::NotInitialised(_)
            | NodeError::Witnesses(_)
            | NodeError::Timestamps(_)
            | NodeError::Credentials(_)
            | NodeError::Bind { .. }
            | NodeError::Listen(_)
            | NodeError::SharedKeys(_)
            | NodeError::File(_)
            | NodeError::Refused(_)
            | NodeError::Raft(_)
            | NodeError::Reflection(_) => Self::Generic,
        }
    }
}
