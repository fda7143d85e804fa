//! The exit codes of `proofline-node`: each tells a supervisor what it may do next.
//!
//! Nothing else in this crate names an exit code. No code below `main` exits the process: a part
//! that detects a fatal condition reports a [`Failure`], and `main` turns it into one of these.

use std::process;

use crate::{
    failure::Failure,
    raft::log::RaftLogError,
    storage::{data_dir::DataDirError, state::StoreError},
};

/// Why the process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Asked to stop.
    Success = 0,
    /// Something that has no code of its own; the message says what.
    Generic = 1,
    /// Bytes on the disk are not what this node wrote. Restarting does not help.
    StorageDamaged = 10,
    /// The disk holds less than this node acknowledged. Replace the node, with an empty directory,
    /// a new node id and a new key.
    StorageRegressed = 11,
    /// The data directory belongs to another cluster or another node, or the log began with another
    /// genesis.
    ForeignDataDirectory = 12,
    /// A write or an fsync failed: what the disk holds is unknown until the next start has verified
    /// it.
    DiskFailed = 13,
    /// This node has another tree than the cluster published. It must not continue.
    Diverged = 14,
    /// A state commitment names another map over the keys than this node computed. It must not
    /// continue, and cosigns nothing that covers the commitment.
    OtherMap = 15,
    /// A state commitment names another state than this node had. It must not continue.
    OtherState = 16,
    /// The log was continued without this node, which was thought lost. It must not continue.
    LogEnded = 17,
    /// A restore has saved what it could, and the backup lacks payloads that the log commits to.
    PayloadsMissing = 18,
}

impl From<ExitCode> for process::ExitCode {
    fn from(code: ExitCode) -> Self {
        Self::from(code as u8)
    }
}

impl From<&RaftLogError> for ExitCode {
    fn from(error: &RaftLogError) -> Self {
        match error {
            RaftLogError::Corrupted { .. }
            | RaftLogError::RecordDamaged { .. }
            | RaftLogError::ChainBroken { .. }
            | RaftLogError::Hole { .. }
            | RaftLogError::MarkMissing { .. }
            | RaftLogError::Gone { .. }
            | RaftLogError::MarkDamaged { .. }
            | RaftLogError::MarkContradicted { .. } => Self::StorageDamaged,
            RaftLogError::Regressed { .. }
            | RaftLogError::VoteRegressed { .. }
            | RaftLogError::StateBehind { .. } => Self::StorageRegressed,
            RaftLogError::File { .. }
            | RaftLogError::Database { .. }
            | RaftLogError::StateNotFlushed { .. } => Self::DiskFailed,
            RaftLogError::OutOfOrder { .. }
            | RaftLogError::NotInLog { .. }
            | RaftLogError::Payload { .. }
            | RaftLogError::Thread { .. }
            | RaftLogError::Stopped => Self::Generic,
        }
    }
}

impl From<&DataDirError> for ExitCode {
    fn from(error: &DataDirError) -> Self {
        match error {
            DataDirError::Foreign { .. } => Self::ForeignDataDirectory,
            DataDirError::Damaged { .. } | DataDirError::Unidentified { .. } => {
                Self::StorageDamaged
            }
            DataDirError::File { .. } => Self::DiskFailed,
            DataDirError::InUse { .. } => Self::Generic,
        }
    }
}

impl From<&StoreError> for ExitCode {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Corrupted { .. }
            | StoreError::PositionDamaged { .. }
            | StoreError::PointerDamaged { .. } => Self::StorageDamaged,
            StoreError::File { .. } | StoreError::Database { .. } => Self::DiskFailed,
            StoreError::SnapshotUnlike { .. } | StoreError::LaterVersion(_) => Self::Generic,
        }
    }
}

impl From<&Failure> for ExitCode {
    fn from(failure: &Failure) -> Self {
        match failure {
            Failure::DiskFailed { .. } => Self::DiskFailed,
            Failure::StorageDamaged { .. } | Failure::PayloadsDamaged { .. } => {
                Self::StorageDamaged
            }
            Failure::DirectoryReplaced { .. } => Self::StorageRegressed,
            Failure::Diverged { .. } | Failure::FalseHistory { .. } => Self::Diverged,
            Failure::LogEnded { .. } => Self::LogEnded,
            Failure::OtherMap { .. } => Self::OtherMap,
            Failure::OtherState { .. } => Self::OtherState,
            Failure::OtherGenesis { .. } => Self::ForeignDataDirectory,
            Failure::GenesisRefused { .. } | Failure::TaskEnded { .. } => Self::Generic,
        }
    }
}
