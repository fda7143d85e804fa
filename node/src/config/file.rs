//! The configuration file as it is parsed. Its doc comments are the reference of the keys.

use std::{
    net::SocketAddr,
    num::NonZeroU64,
    path::{Path, PathBuf},
};

use serde::Deserialize;

use crate::{
    checkpoint::{timestamps::TimestampsEntry, witnesses::WitnessEntry},
    member::Member,
    net::tls::TlsFiles,
};

/// The configuration file. Paths are relative to it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeConfigFile {
    /// The Raft id, from 1. Never reuse it for another node or another disk.
    pub(super) node_id: u64,
    /// The data directory.
    pub(super) data_dir: PathBuf,
    /// The genesis file, the same on every node.
    pub(super) genesis: PathBuf,
    /// The log's private key, the same on every node. A node without the file fetches it from the
    /// other members.
    pub(super) log_key: PathBuf,
    /// This node's own private key, which cosigns checkpoints.
    pub(super) node_key: PathBuf,
    /// The IP address and port for other nodes.
    pub(super) peer_listen: SocketAddr,
    /// The IP address and port for gRPC clients.
    pub(super) client_listen: SocketAddr,
    /// The IP address and port for tiles, metrics and health checks.
    pub(super) tiles_listen: SocketAddr,
    /// Mutual TLS between nodes. Both TLS tables are required unless the node runs with
    /// `--insecure-loopback`.
    #[serde(default)]
    pub(super) peer_tls: Option<TlsPaths>,
    /// Mutual TLS for clients.
    #[serde(default)]
    pub(super) client_tls: Option<TlsPaths>,
    /// Settings for notifications. See docs/guides/send-notifications.md.
    #[serde(default)]
    pub(super) outlets: OutletEntry,
    /// How often the leader commits to the state, which verified queries need: 100 to 60,000.
    /// Default: 1,000.
    pub(super) commitment_interval_ms: Option<u64>,
    /// Witnesses outside the cluster. See docs/operating/timestamps.md#witnesses.
    #[serde(default)]
    pub(super) witnesses: Vec<WitnessEntry>,
    /// Timestamp authorities (RFC 3161). See docs/operating/timestamps.md.
    #[serde(default)]
    pub(super) timestamps: TimestampsEntry,
    /// Raft entries between snapshots, of which half stay in the Raft log: 100 to 1,000,000.
    /// Default: 20,000.
    pub(super) snapshot_entries: Option<u64>,
    /// Raft's heartbeat interval and append timeout, the same on every node: 100 to 1,000. The
    /// other timeouts between nodes scale with it. See docs/operating/deploy.md#slow-networks.
    /// Default: 250.
    pub(super) raft_heartbeat_ms: Option<u64>,
    /// Disk space that payloads leave free. Default: a twentieth of the disk, between 1 GiB and 16
    /// GiB.
    pub(super) payload_reserve_mib: Option<u32>,
    /// A directory that all nodes share, such as NFS or a mounted bucket. The node copies ended logs
    /// there, and serves them from there. See docs/operating/end-a-log.md#share-ended-logs.
    pub(super) shared_logs: Option<PathBuf>,
    /// Delete this node's copy of a shared log, once it has checked the shared one and a backup
    /// reaches past that log's end. Default: false.
    #[serde(default)]
    pub(super) delete_own_copies: bool,
    /// The number of entries from which health says that the log should be ended. Default: 50,000,000,
    /// which take about 32 GiB.
    pub(super) log_end_due_entries: Option<NonZeroU64>,
    /// Client connections: 16 to 65,536, and at most half of the open files. Default: 2,048.
    pub(super) client_connections_max: Option<u64>,
    /// Every node of the cluster. The first start founds the membership from them. Later, the
    /// addresses here replace those of a member with the same id and name. Their number also sets
    /// the election timeout (1.1 to 1.6 s by default), so give a node that joins later the full
    /// list too.
    pub(super) members: Vec<MemberEntry>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsPaths {
    /// The node's certificate, then the intermediates up to the root (PEM).
    certificate: PathBuf,
    /// Its private key (PEM).
    key: PathBuf,
    /// One or more root certificates that the other side must chain to (PEM).
    roots: PathBuf,
}

impl TlsPaths {
    pub(crate) fn below(self, base: &Path) -> TlsFiles {
        TlsFiles {
            certificate: base.join(self.certificate),
            key: base.join(self.key),
            roots: base.join(self.roots),
        }
    }
}

/// The `outlets` table, for containment notifications. Every key has a default.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OutletEntry {
    /// The directory of `<key id>.key.pem`, `<key id>.secret`, `<key id>.url` and
    /// `<outlet id>.token`, the same on every node.
    pub(super) keys: Option<PathBuf>,
    /// The issuer of security event streams. With it, the node serves
    /// `/.well-known/ssf-configuration`.
    pub(super) issuer: Option<String>,
    /// Root certificates of receivers, in place of the system's.
    pub(super) roots: Option<PathBuf>,
    /// The first retry delay; the whole schedule scales with it. Default: 5,000.
    pub(super) retry_first_ms: Option<u64>,
    /// How long a stream's message is retried. Default: 259,200 (72 hours).
    pub(super) give_up_after_s: Option<u64>,
    /// The timeout of one attempt. Default: 10,000.
    pub(super) timeout_ms: Option<u64>,
}

/// A member of a new cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberEntry {
    /// Raft id.
    pub node_id: u64,
    /// Its name, as in the SPIFFE id of its peer certificate.
    pub name: String,
    /// `host:port` for the other nodes.
    pub peer_address: String,
    /// `host:port` for clients.
    pub client_address: String,
}

impl From<&MemberEntry> for Member {
    fn from(entry: &MemberEntry) -> Self {
        Self {
            name: entry.name.clone(),
            peer_address: entry.peer_address.clone(),
            client_address: entry.client_address.clone(),
        }
    }
}
