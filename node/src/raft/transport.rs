//! Raft between the nodes, over the `Peer` gRPC service.
//!
//! Contains both ends: the client that Raft uses to call other nodes, and the handlers for their
//! calls. The wire messages are the project's own; only `convert` knows both them and Raft's types.
//!
//! It serves no port. The node's `Peer` service handles more than Raft, and calls these handlers
//! for the Raft RPCs.

mod append_stream;
pub mod convert;
mod inbound;
mod network;
mod reachability;
mod transfer;
mod validation;

use openraft::{
    errors::{Fatal, NetworkError, RaftError, Unreachable},
    raft::TransferLeaderError,
};
use thiserror::Error;
use tonic::Status;

use crate::raft_types::TypeConfig;

pub(crate) use self::reachability::root_cause;
pub(crate) use self::transfer::{
    header as transfer_header, receive as receive_files, sender::stream_files,
};
pub use self::{
    append_stream::pipeline,
    inbound::{append_entries, arrivals, install_snapshot, request_vote, take_over},
    network::{MESSAGE_BYTES_MAX, PeerConnection, PeerNetwork},
    transfer::TransferError,
    validation::InvalidLog,
};

/// The error about a peer that lacks calls which this node relies on.
pub(crate) const TOO_OLD: &str = "it runs release 0.4.0 or earlier, which cannot be in one cluster with this release: \
see docs/operating/upgrade.md#from-040-or-earlier";

/// An error handling a peer's request.
#[derive(Debug, Error)]
pub enum PeerError {
    /// The message is malformed.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// The membership in the message cannot be read.
    #[error("malformed membership: {0}")]
    MalformedMembership(#[from] serde_json::Error),
    /// The message has entries that its sender did not have as the leader.
    #[error(transparent)]
    InvalidLog(#[from] InvalidLog),
    /// This node follows another leader than the one that hands over, or lacks part of its log.
    #[error("this node cannot take over: {0}")]
    NotTakenOver(Box<TransferLeaderError<TypeConfig>>),
    /// Raft has stopped on this node.
    #[error("Raft has stopped: {0}")]
    Stopped(Box<Fatal<TypeConfig>>),
    /// A snapshot transfer failed.
    #[error(transparent)]
    Transfer(#[from] TransferError),
}

impl From<Fatal<TypeConfig>> for PeerError {
    fn from(fatal: Fatal<TypeConfig>) -> Self {
        Self::Stopped(Box::new(fatal))
    }
}

impl From<RaftError<TypeConfig>> for PeerError {
    fn from(error: RaftError<TypeConfig>) -> Self {
        match error {
            RaftError::Fatal(fatal) => fatal.into(),
            RaftError::APIError(never) => match never {},
        }
    }
}

/// The node did not respond, or returned an error. Raft retries after a backoff.
fn unreachable(status: &Status) -> Unreachable<TypeConfig> {
    Unreachable::from_string(root_cause(status))
}

/// A message that this build does not understand, or cannot write.
fn unusable(error: &PeerError) -> NetworkError<TypeConfig> {
    NetworkError::new(error)
}
