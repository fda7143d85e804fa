//! How the Raft library is tuned, and why.
//!
//! Simultaneous candidates split the vote, so each node draws its election timeout from its own
//! slice of the range. A node votes for nobody until its own longest timeout has passed since it
//! heard its leader, which is why the slices are close together.

use std::{num::NonZeroU64, time::Duration};

use openraft::{Config, ConfigError, SnapshotPolicy};

use super::{Machine, Raft};

/// Stall timeout of a snapshot transfer. openraft only passes it on to `peer::network`.
const INSTALL_SNAPSHOT: Duration = Duration::from_secs(120);
/// Maximum entries per append; the Raft log's reader limits the bytes.
const APPEND_ENTRIES_MAX: u64 = 1024;

/// The timeouts of calls between nodes. All are multiples of the heartbeat interval, so that one
/// setting suits them to a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTimeouts {
    heartbeat: Duration,
}

impl RaftTimeouts {
    /// For nodes in one region.
    pub const DEFAULT: Self = Self {
        heartbeat: Duration::from_millis(250),
    };

    /// Takes a heartbeat interval of 100 to 1,000 ms. Beyond that, the fixed timeouts of connecting
    /// and cosigning would be too short.
    pub fn new(heartbeat_ms: u64) -> Option<Self> {
        (100..=1_000).contains(&heartbeat_ms).then(|| Self {
            heartbeat: Duration::from_millis(heartbeat_ms),
        })
    }

    /// Returns those that Raft was started with.
    pub(crate) fn from_raft(raft: &Raft<impl Machine>) -> Self {
        Self {
            heartbeat: Duration::from_millis(raft.config().heartbeat_interval),
        }
    }

    /// The heartbeat interval.
    pub(crate) fn heartbeat(self) -> Duration {
        self.heartbeat
    }

    /// The timeout of a short call to a node, such as a pre-vote, which is also the shortest
    /// election timeout.
    pub(crate) fn call(self) -> Duration {
        self.heartbeat * 2
    }

    /// The leader lease: after hearing from its leader, a node votes for no other node for this
    /// long. It is the longest election timeout, and a heartbeat's timeout: a later answer renews
    /// nothing.
    pub fn lease(self) -> Duration {
        self.heartbeat * 16 / 5
    }

    /// How long a leader waits for its successor: less than the election that this saves.
    pub(crate) fn handover(self) -> Duration {
        self.heartbeat * 14 / 5
    }

    /// How long a quorum may be silent before the leader counts as having lost it. Usually longer
    /// than a slow disk takes.
    pub fn quorum(self) -> Duration {
        self.heartbeat * 8
    }

    /// The longest round trip to a majority with which a leader works: its short calls still succeed.
    pub(crate) fn round_trip(self) -> Duration {
        self.heartbeat * 8 / 5
    }

    /// How long a leader without such a majority keeps the other voters from electing.
    pub(crate) fn step_down(self) -> Duration {
        self.heartbeat * 12
    }
}

impl Default for RaftTimeouts {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Raft entries between snapshots, which allow log compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotEntries(pub(super) u64);

impl SnapshotEntries {
    /// The default.
    pub const DEFAULT: Self = Self(20_000);

    /// Takes 100 to 1,000,000 entries.
    pub fn new(entries: u64) -> Option<Self> {
        (100..=1_000_000)
            .contains(&entries)
            .then_some(Self(entries))
    }

    /// Entries covered by a snapshot that are kept for slightly lagging followers.
    pub(super) fn kept(self) -> u64 {
        self.0 / 2
    }

    /// Only the library's blocking `add_learner` reads it, which is not used.
    fn lag(self) -> u64 {
        self.0 * 2
    }
}

/// Which part of the election range belongs to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionSlice {
    /// The node's position among the nodes, from 0; it wraps around after the last one.
    pub position: u64,
    /// Number of nodes.
    pub nodes: NonZeroU64,
    /// The timeouts that give the range.
    pub timeouts: RaftTimeouts,
}

impl ElectionSlice {
    fn millis(self) -> (u64, u64) {
        let low = millis(self.timeouts.call());
        let high = millis(self.timeouts.lease());
        let width = ((high - low) / self.nodes).max(1);
        let from = low + width * (self.position % self.nodes);
        (from, from + width)
    }
}

/// Builds the configuration of the Raft library for one node of the log `origin`.
///
/// # Errors
/// [`ConfigError`] when the values contradict each other.
pub fn raft_config(
    origin: &str,
    slice: ElectionSlice,
    snapshot: SnapshotEntries,
) -> Result<Config, Box<ConfigError>> {
    let (election_timeout_min, election_timeout_max) = slice.millis();
    Config {
        cluster_name: origin.to_owned(),
        heartbeat_interval: millis(slice.timeouts.heartbeat()),
        election_timeout_min,
        election_timeout_max,
        enable_pre_vote: Some(true),
        // Otherwise a restarted leader raises the term without a pre-vote.
        enable_leader_restore: Some(false),
        broadcast_submitted_on_append: Some(true),
        install_snapshot_timeout: millis(INSTALL_SNAPSHOT),
        max_payload_entries: APPEND_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot.0),
        // Only `compact_log` purges entries.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: snapshot.lag(),
        ..Config::default()
    }
    .validate()
    .map_err(Box::new)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slice(place: u64) -> (u64, u64) {
        ElectionSlice {
            position: place,
            nodes: NonZeroU64::new(3).unwrap(),
            timeouts: RaftTimeouts::DEFAULT,
        }
        .millis()
    }

    #[test]
    fn three_nodes_draw_from_disjoint_slices() {
        assert_eq!(
            [slice(0), slice(1), slice(2)],
            [(500, 600), (600, 700), (700, 800)]
        );
    }

    #[test]
    fn log_retention_is_configurable_within_bounds() {
        assert_eq!(
            [99, 100, 1_000_000, 1_000_001].map(|entries| SnapshotEntries::new(entries).is_some()),
            [false, true, true, false]
        );
        let slice = ElectionSlice {
            position: 0,
            nodes: NonZeroU64::new(3).unwrap(),
            timeouts: RaftTimeouts::DEFAULT,
        };
        let kept = |snapshot| {
            let config = raft_config("example.org/log", slice, snapshot).unwrap();
            (
                snapshot.kept(),
                config.replication_lag_threshold,
                config.max_in_snapshot_log_to_keep,
            )
        };
        assert_eq!(kept(SnapshotEntries::DEFAULT), (10_000, 40_000, u64::MAX));
        assert_eq!(
            kept(SnapshotEntries::new(100).unwrap()),
            (50, 200, u64::MAX)
        );
    }

    #[test]
    fn every_slice_makes_a_valid_configuration() {
        for timeouts in
            [100, 101, 250, 1_000].map(|heartbeat_ms| RaftTimeouts::new(heartbeat_ms).unwrap())
        {
            for (nodes, position) in
                (1..=9).flat_map(|nodes| (0..=nodes).map(move |position| (nodes, position)))
            {
                let slice = ElectionSlice {
                    position,
                    nodes: NonZeroU64::new(nodes).unwrap(),
                    timeouts,
                };
                let config =
                    raft_config("example.org/log", slice, SnapshotEntries::DEFAULT).unwrap();
                assert!(
                    config.election_timeout_min + config.election_timeout_max
                        > millis(timeouts.lease()),
                    "every lease ends before the first pre-vote: {slice:?}"
                );
            }
        }
    }

    #[test]
    fn heartbeat_outside_its_range_is_refused() {
        assert_eq!([0, 99, 1_001].map(RaftTimeouts::new), [None; 3]);
    }
}
