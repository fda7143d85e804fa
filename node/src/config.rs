//! Node configuration: the command line, and the validated `Config`.
//!
//! Flags override the environment, which overrides the file. Unknown keys in the file are errors.
//! Secrets are given by path.

mod error;
mod file;

use std::{
    fs, io,
    net::SocketAddr,
    num::NonZeroU64,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use ed25519_dalek::{SigningKey, pkcs8::DecodePrivateKey as _};
use proofline_ledger::{Endpoint, check_genesis};
use proofline_proto::v1::Genesis;
use proofline_text::text_file::read_text;
use prost::Message as _;

pub(crate) use self::file::TlsPaths;
use self::file::{NodeConfigFile, OutletEntry};
pub use self::{error::ConfigError, file::MemberEntry};
use crate::storage::log_keys::LogKeyFiles;
use crate::{
    checkpoint::{timestamps::TimestampSettings, witnesses::Witness},
    member::{AddressBook, Member},
    net::tls::TlsFiles,
    outlets::{OutletSettings, PlaintextPolicy},
    payloads::DiskReserve,
    raft::replica::{ElectionSlice, RaftTimeouts, SnapshotEntries},
};

/// Where the configuration comes from.
#[derive(Debug, Args)]
pub struct ConfigSource {
    /// Configuration file (TOML)
    #[arg(long, env = "PROOFLINE_CONFIG", value_name = "FILE", default_value = PACKAGED_CONFIG)]
    pub config: PathBuf,
    /// Data directory [default: the configuration's]
    #[arg(long, env = "PROOFLINE_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Directory of the outlet keys [default: the configuration's]
    #[arg(long, env = "PROOFLINE_OUTLET_KEYS", value_name = "DIR")]
    pub outlet_keys: Option<PathBuf>,
    /// Serve without TLS, on loopback addresses only, for development: every caller has every role
    #[arg(long)]
    pub insecure_loopback: bool,
}

/// The configuration that the packaged service reads.
pub(crate) const PACKAGED_CONFIG: &str = "/etc/proofline/node.toml";

const LOG_END_DUE_ENTRIES: u64 = 50_000_000;

/// The shared directory for ended logs.
#[derive(Clone, Debug)]
pub struct SharedLogs {
    /// It may be missing, or hang.
    pub directory: PathBuf,
    /// Whether the node deletes its own copy of a log that is there.
    pub deletes_own_copies: bool,
}

/// The validated configuration of a node.
pub struct Config {
    /// Raft id.
    pub node_id: u64,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The first entry of the ledger.
    pub genesis: Genesis,
    /// Signs checkpoints; the same on every voter.
    pub log_key: LogKey,
    /// Cosigns; this node's own.
    pub node_key: SigningKey,
    /// The listen address for peers.
    pub peer_listen: SocketAddr,
    /// The listen address for clients.
    pub client_listen: SocketAddr,
    /// The listen address for tiles and metrics.
    pub tiles_listen: SocketAddr,
    /// How listeners and connections are secured.
    pub security: TransportSecurity,
    /// Outlet keys, timeouts and retry settings.
    pub outlets: OutletSettings,
    /// How often a leader commits to the state while entries with keys come.
    pub commitment_interval: Duration,
    /// The external witnesses that are asked to cosign.
    pub witnesses: Vec<Witness>,
    /// The timestamp authorities, and how often attestations are recorded.
    pub timestamps: TimestampSettings,
    /// How long the Raft log grows before a snapshot is made.
    pub snapshot_entries: SnapshotEntries,
    /// The timeouts of calls between nodes.
    pub raft_timeouts: RaftTimeouts,
    /// Disk space that payloads must leave free for the log.
    pub payload_reserve: DiskReserve,
    /// Where ended logs go.
    pub shared_logs: Option<SharedLogs>,
    /// The number of entries at which a log should be ended.
    pub log_end_due: u64,
    /// The maximum number of concurrent client connections.
    pub client_connections: usize,
    /// Members of a new cluster.
    pub members: Vec<MemberEntry>,
}

/// The log key, as this node has it.
pub enum LogKey {
    /// Loaded from its file.
    Here(Box<SigningKey>),
    /// Its file is missing, and the key is fetched from the other members.
    Awaited(PathBuf),
    /// Its file is missing, and its log has ended.
    Ended,
}

/// How a node is secured.
#[derive(Debug)]
pub enum TransportSecurity {
    /// Not at all; loopback only.
    Loopback,
    /// By certificates under two separate roots.
    Mutual {
        /// Between nodes.
        peers: TlsFiles,
        /// For clients.
        clients: TlsFiles,
    },
}

/// Why a configuration is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadFor {
    Recovery,
    Running,
}

impl Config {
    /// Names the optional settings that it has, and that only the leader acts on.
    pub fn shared_settings(&self) -> Vec<String> {
        let settings = [
            ("[[witnesses]]", !self.witnesses.is_empty()),
            (
                "[[timestamps.authorities]]",
                !self.timestamps.authorities.is_empty(),
            ),
            ("outlets.issuer", self.outlets.issuer.is_some()),
        ];
        let present = settings.into_iter().filter(|(_, is_set)| *is_set);
        present.map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns this node's slice of the election timeout.
    pub fn election_slice(&self) -> ElectionSlice {
        let nodes = NonZeroU64::new(self.members.len() as u64).unwrap_or(NonZeroU64::MIN);
        ElectionSlice {
            position: self.node_id.saturating_sub(1),
            nodes,
            timeouts: self.raft_timeouts,
        }
    }

    /// Returns the addresses of the members.
    pub fn address_book(&self) -> AddressBook {
        self.members
            .iter()
            .map(|member| (member.node_id, Member::from(member)))
            .collect()
    }

    /// Returns the members but this node.
    pub fn other_members(&self) -> impl Iterator<Item = &MemberEntry> {
        self.members
            .iter()
            .filter(|member| member.node_id != self.node_id)
    }

    /// Reads the configuration that `source` names.
    pub fn load(source: &ConfigSource) -> Result<Self, ConfigError> {
        Self::read(source, ReadFor::Running)
    }

    /// As [`Self::load`], for a recovery: that does not need the log key.
    pub fn load_to_recover(source: &ConfigSource) -> Result<Self, ConfigError> {
        Self::read(source, ReadFor::Recovery)
    }

    fn read(source: &ConfigSource, read_for: ReadFor) -> Result<Self, ConfigError> {
        let text = read_text(&source.config).map_err(|error| ConfigError::File {
            path: source.config.clone(),
            source: error,
        })?;
        let syntax = |error: toml::de::Error| ConfigError::Syntax {
            path: source.config.clone(),
            reason: error.to_string(),
        };
        let file: NodeConfigFile = toml::from_str(&text).map_err(syntax)?;

        let base = source.config.parent().unwrap_or(Path::new("."));
        let genesis_path = base.join(&file.genesis);
        let genesis =
            Genesis::decode(&read(&genesis_path)?[..]).map_err(|_| ConfigError::Genesis {
                path: genesis_path.clone(),
            })?;
        check_genesis(&genesis).map_err(|refusal| ConfigError::GenesisRefused {
            path: genesis_path,
            refusal: Box::new(refusal),
        })?;

        let data_dir = source
            .data_dir
            .clone()
            .unwrap_or_else(|| base.join(&file.data_dir));
        let log_key = match base.join(&file.log_key) {
            path if !path.exists()
                && (read_for == ReadFor::Recovery
                    || LogKeyFiles::in_directory(&data_dir).has_first_ended()) =>
            {
                LogKey::Ended
            }
            path => {
                let has_peers = file
                    .members
                    .iter()
                    .any(|member| member.node_id != file.node_id);
                log_key(&path, has_peers)?
            }
        };

        let shared_logs = file.shared_logs.map(|directory| SharedLogs {
            directory: base.join(directory),
            deletes_own_copies: file.delete_own_copies,
        });
        if file.delete_own_copies && shared_logs.is_none() {
            return Err(ConfigError::DeletionWithoutSharing);
        }

        let config = Self {
            node_id: file.node_id,
            shared_logs,
            log_end_due: file
                .log_end_due_entries
                .map_or(LOG_END_DUE_ENTRIES, NonZeroU64::get),
            data_dir,
            log_key,
            node_key: signing_key(&base.join(&file.node_key))?,
            genesis,
            peer_listen: file.peer_listen,
            client_listen: file.client_listen,
            tiles_listen: file.tiles_listen,
            security: secured(source, base, file.peer_tls, file.client_tls)?,
            outlets: outlets(source, base, file.outlets)?,
            commitment_interval: commitment_interval(file.commitment_interval_ms)?,
            witnesses: Witness::from_entries(&file.witnesses, plaintext(source))?,
            timestamps: file.timestamps.load(base)?,
            snapshot_entries: snapshot_entries(file.snapshot_entries)?,
            raft_timeouts: raft_timeouts(file.raft_heartbeat_ms)?,
            payload_reserve: file
                .payload_reserve_mib
                .map_or(DiskReserve::Default, |mib| {
                    DiskReserve::Bytes(u64::from(mib) << 20)
                }),
            client_connections: client_connections(file.client_connections_max)?,
            members: file.members,
        };
        config.check_keys()?;
        Ok(config)
    }

    /// A node with another log key would publish unverifiable checkpoints. Its own key may have
    /// been registered later.
    fn check_keys(&self) -> Result<(), ConfigError> {
        if let LogKey::Here(key) = &self.log_key
            && self.genesis.log_public_key != key.verifying_key().as_bytes()
        {
            return Err(ConfigError::ForeignKey { which: "log" });
        }
        let registered = self
            .genesis
            .nodes
            .iter()
            .find(|node| node.node_id == self.node_id);
        if registered
            .is_some_and(|node| node.public_key != self.node_key.verifying_key().as_bytes())
        {
            return Err(ConfigError::ForeignKey { which: "node" });
        }
        Ok(())
    }
}

/// Validates the leader's interval between two state commitments.
fn commitment_interval(milliseconds: Option<u64>) -> Result<Duration, ConfigError> {
    match milliseconds.unwrap_or(1_000) {
        allowed @ 100..=60_000 => Ok(Duration::from_millis(allowed)),
        _ => Err(ConfigError::CommitmentInterval),
    }
}

fn snapshot_entries(given: Option<u64>) -> Result<SnapshotEntries, ConfigError> {
    given
        .map_or(Some(SnapshotEntries::DEFAULT), SnapshotEntries::new)
        .ok_or(ConfigError::SnapshotEntries)
}

fn raft_timeouts(heartbeat_ms: Option<u64>) -> Result<RaftTimeouts, ConfigError> {
    let Some(heartbeat_ms) = heartbeat_ms else {
        return Ok(RaftTimeouts::DEFAULT);
    };
    RaftTimeouts::new(heartbeat_ms).ok_or(ConfigError::RaftHeartbeat(heartbeat_ms))
}

/// The default limit on concurrent client connections: about 64 MiB of memory.
pub(crate) const CLIENT_CONNECTIONS: u64 = 2_048;

fn client_connections(given: Option<u64>) -> Result<usize, ConfigError> {
    let given =
        Some(given.unwrap_or(CLIENT_CONNECTIONS)).filter(|given| (16..=65_536).contains(given));
    given
        .and_then(|given| usize::try_from(given).ok())
        .ok_or(ConfigError::ClientConnections)
}

fn secured(
    source: &ConfigSource,
    base: &Path,
    peers: Option<TlsPaths>,
    clients: Option<TlsPaths>,
) -> Result<TransportSecurity, ConfigError> {
    match (source.insecure_loopback, peers, clients) {
        (true, _, _) => Ok(TransportSecurity::Loopback),
        (false, Some(peers), Some(clients)) => Ok(TransportSecurity::Mutual {
            peers: peers.below(base),
            clients: clients.below(base),
        }),
        (false, _, _) => Err(ConfigError::NoTls),
    }
}

const fn plaintext(source: &ConfigSource) -> PlaintextPolicy {
    if source.insecure_loopback {
        PlaintextPolicy::Loopback
    } else {
        PlaintextPolicy::Refused
    }
}

const MILLISECOND: Duration = Duration::from_millis(1);

fn outlets(
    source: &ConfigSource,
    base: &Path,
    entry: OutletEntry,
) -> Result<OutletSettings, ConfigError> {
    let is_issuer =
        |url: &String| Endpoint::parse(url).is_some_and(|url| matches!(url.path, "" | "/"));
    if let Some(issuer) = entry.issuer.as_ref().filter(|issuer| !is_issuer(issuer)) {
        return Err(ConfigError::Issuer(issuer.clone()));
    }

    let time = |name, given: Option<u64>, unit: Duration, default: Duration, max: Duration| {
        let time = given.map_or(Some(default), |given| {
            unit.checked_mul(u32::try_from(given).ok()?)
        });
        time.filter(|time| !time.is_zero() && *time <= max)
            .ok_or(ConfigError::OutletTime(name))
    };

    Ok(OutletSettings {
        keys: source
            .outlet_keys
            .clone()
            .or_else(|| entry.keys.map(|keys| base.join(keys))),
        issuer: entry.issuer,
        roots: entry.roots.map(|roots| base.join(roots)),
        retry_first: time(
            "retry_first_ms",
            entry.retry_first_ms,
            MILLISECOND,
            5_000 * MILLISECOND,
            60_000 * MILLISECOND,
        )?,
        give_up_after: time(
            "give_up_after_s",
            entry.give_up_after_s,
            1_000 * MILLISECOND,
            Duration::from_hours(72),
            Duration::from_hours(720),
        )?,
        timeout: time(
            "timeout_ms",
            entry.timeout_ms,
            MILLISECOND,
            10_000 * MILLISECOND,
            60_000 * MILLISECOND,
        )?,
        plaintext: plaintext(source),
    })
}

fn read(path: &Path) -> Result<Vec<u8>, ConfigError> {
    fs::read(path).map_err(|source| ConfigError::File {
        path: path.to_owned(),
        source,
    })
}

/// A missing file is not an error if another member may have the key.
fn log_key(path: &Path, has_others: bool) -> Result<LogKey, ConfigError> {
    match signing_key(path) {
        Ok(key) => Ok(LogKey::Here(Box::new(key))),
        Err(ConfigError::File { source, .. })
            if source.kind() == io::ErrorKind::NotFound && has_others =>
        {
            Ok(LogKey::Awaited(path.to_owned()))
        }
        Err(error) => Err(error),
    }
}

fn signing_key(path: &Path) -> Result<SigningKey, ConfigError> {
    let pem = zeroize::Zeroizing::new(
        String::from_utf8_lossy(&proofline_text::text_file::restore_text(read(path)?)).into_owned(),
    );
    SigningKey::from_pkcs8_pem(&pem).map_err(|_| ConfigError::Key {
        path: path.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outlet_settings(text: &str) -> Result<OutletSettings, ConfigError> {
        let source = ConfigSource {
            config: "node.toml".into(),
            data_dir: None,
            outlet_keys: None,
            insecure_loopback: false,
        };
        outlets(
            &source,
            Path::new("/etc/proofline"),
            toml::from_str(text).unwrap(),
        )
    }

    #[test]
    fn outlets_have_defaults_and_relative_paths() {
        let settings = outlet_settings("").unwrap();
        assert_eq!(
            (settings.keys, settings.issuer, settings.plaintext),
            (None, None, PlaintextPolicy::Refused)
        );
        assert_eq!(
            (settings.retry_first, settings.timeout),
            (Duration::from_secs(5), Duration::from_secs(10))
        );
        assert_eq!(settings.give_up_after, Duration::from_hours(72));
        let settings = outlet_settings(
            "keys = 'outlets'\nissuer = 'https://ledger.example/'\nretry_first_ms = 50",
        )
        .unwrap();
        assert_eq!(settings.keys.unwrap(), Path::new("/etc/proofline/outlets"));
        assert_eq!(
            (settings.issuer.as_deref(), settings.retry_first),
            (Some("https://ledger.example/"), Duration::from_millis(50))
        );
    }

    #[test]
    fn invalid_issuer_and_durations_are_refused() {
        for issuer in [
            "http://ledger.example",
            "https://ledger.example/log",
            "https://ledger.example?x",
            "ledger.example",
            "",
        ] {
            assert!(
                matches!(
                    outlet_settings(&format!("issuer = '{issuer}'")),
                    Err(ConfigError::Issuer(_))
                ),
                "{issuer:?}"
            );
        }
        for time in [
            "retry_first_ms = 0",
            "retry_first_ms = 60001",
            "give_up_after_s = 99999999",
            "timeout_ms = 18446744073709551",
        ] {
            assert!(
                matches!(outlet_settings(time), Err(ConfigError::OutletTime(_))),
                "{time}"
            );
        }
    }

    #[test]
    fn commitment_interval_has_default_and_bounds() {
        assert_eq!(commitment_interval(None).unwrap(), Duration::from_secs(1));
        assert_eq!(
            commitment_interval(Some(100)).unwrap(),
            Duration::from_millis(100)
        );
        for wrong in [0, 99, 60_001] {
            assert!(
                matches!(
                    commitment_interval(Some(wrong)),
                    Err(ConfigError::CommitmentInterval)
                ),
                "{wrong}"
            );
        }
    }
}
