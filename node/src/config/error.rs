//! The errors of a configuration.

use std::{io, path::PathBuf};

use proofline_ledger::Refusal;
use thiserror::Error;

use crate::checkpoint::{timestamps::TimestampConfigError, witnesses::WitnessError};

/// Why a configuration cannot be used.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// Ended logs would be deleted without a copy.
    #[error("delete_own_copies needs shared_logs, the directory that keeps the ended logs")]
    DeletionWithoutSharing,
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The configuration is not valid TOML, or has unknown or missing keys.
    #[error("{path}: {reason}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// What is wrong and where.
        reason: String,
    },
    /// A key file holds no Ed25519 key in PKCS#8 PEM.
    #[error(
        "{path} is not an Ed25519 private key (PKCS#8 PEM); `proofline access keys generate` \
         makes one"
    )]
    Key {
        /// The file.
        path: PathBuf,
    },
    /// The genesis file cannot be decoded.
    #[error("{path} is not a genesis file")]
    Genesis {
        /// The file.
        path: PathBuf,
    },
    /// The genesis is invalid.
    #[error("{path}: {refusal}")]
    GenesisRefused {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        refusal: Box<Refusal>,
    },
    /// TLS is neither configured nor turned off.
    #[error(
        "peer_tls and client_tls are missing: add them, or start with --insecure-loopback for \
         development on this machine"
    )]
    NoTls,
    /// The issuer is no URL that receivers could look up.
    #[error("the issuer of outlets must be an https URL without a path or a query: {0:?}")]
    Issuer(String),
    #[error("outlets.{0} is zero or too long")]
    OutletTime(&'static str),
    /// The commitment interval is out of range.
    #[error("commitment_interval_ms must be 100 to 60000")]
    CommitmentInterval,
    /// A witness is misconfigured.
    #[error("witnesses: {0}")]
    Witness(#[from] WitnessError),
    /// The table `[timestamps]` is invalid.
    #[error("timestamps: {0}")]
    Timestamps(#[from] TimestampConfigError),
    /// The snapshot interval is out of range.
    #[error("snapshot_entries must be 100 to 1000000")]
    SnapshotEntries,
    /// The heartbeat interval is out of range.
    #[error("raft_heartbeat_ms must be 100 to 1000, and is {0}")]
    RaftHeartbeat(u64),
    /// The connection limit is out of range.
    #[error("client_connections_max must be 16 to 65536")]
    ClientConnections,
    /// A key differs from the one in the genesis.
    #[error(
        "the {which} key is not the one in the genesis file: use the right key file, or the right \
         genesis"
    )]
    ForeignKey {
        /// Which one.
        which: &'static str,
    },
}
