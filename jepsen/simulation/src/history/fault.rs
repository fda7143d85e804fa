//! Faults, and other observations of the run from outside.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::value::{Moment, NodeId};

/// Numbers the faults of a history, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FaultId(pub u64);

/// A fault that is injected into the nodes, the network or the files.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// A node hears no other, and no other hears it
    Isolate,
    /// The same, with the node that leads
    IsolateLeader,
    /// The leader can send but not receive
    DeafLeader,
    /// As deaf-leader, long enough for an election, and shorter than clients wait
    DeafLeaderBriefly,
    /// The leader can receive but not send
    MuteLeader,
    /// The leader and another node lose the others, and up to 150 ms later each other
    Split,
    /// Two nodes hear each other only through the third
    Bridge,
    /// Each node is heard by the next one only
    Ring,
    /// A node's links go down and up, every 0.2 to 2 s
    Flap,
    /// Links are cut one after the other, and healed in another order
    Swizzle,
    /// Every packet is 5 to 100 ms late, each link by its own
    SlowNetwork,
    /// 1 to 20 % of all packets are lost
    LossyNetwork,
    /// Packets overtake each other and come twice
    UnorderedNetwork,
    /// Bits of TCP payloads are flipped, under checksums that are right
    AlteredPackets,
    /// A node can be called, and can call no other; the leader is cut off for the first 3 s
    CannotCall,
    /// Clients do not reach one node; the others do
    CutClients,
    /// `kill -9` of a node
    Kill,
    /// `kill -9` of the node that leads
    KillLeader,
    /// `kill -9` of all nodes at once
    KillAll,
    /// SIGSTOP of a node, later SIGCONT
    Pause,
    /// SIGSTOP of the node that leads, later SIGCONT
    PauseLeader,
    /// A node's standard error is a pipe whose reader has gone
    BrokenLogPipe,
    /// `kill -9` of a node after `status` has said for some seconds that one may fail; another
    /// one's disk may be stuck meanwhile
    KillSpare,
    /// A node loses power: what is not on its disk is gone
    PowerLoss,
    /// All nodes but one lose power at once: two of three
    PowerLossTwo,
    /// All nodes lose power at once
    PowerLossAll,
    /// The disk of a node is full
    DiskFull,
    /// The disk of a node takes no writes
    ReadOnlyDisk,
    /// The disk of a node does 5 to 40 writes in a second
    SlowDisk,
    /// Every write to the disk of a node waits
    StuckDisk,
    /// The wall clock of a node jumps by up to an hour
    ClockJump,
    /// The wall clock of a node is off by 1 to 10 s
    ClockSkew,
    /// The clock of a node runs at half or double speed, timers too
    ClockRate,
    /// The wall clocks of a majority jump ahead by 2 to 25 days while the nodes run
    ClocksStep,
    /// The nodes of a majority restart with clocks that are ahead by as much, and then with right
    /// ones; comes last
    ClocksRestart,
    /// One bit of a file of a killed node is flipped
    BitFlip,
    /// One bit of a killed node's payloads, or of their keys, is flipped
    PayloadBitFlip,
    /// A file of a killed node loses its end
    Truncate,
    /// A file of a killed node gets back what it held some seconds before
    OldCopy,
    /// A file of a killed node is gone
    Delete,
    /// The Raft logs of a majority lose their ends, while all nodes are down
    LostTails,
    /// Three voters are damaged, each in another part; comes last
    Helix,
    /// The leader leaves the cluster while it lives, and another node joins in its place
    RemoveLeader,
    /// A node loses its disk, and another one joins in its place
    ReplaceNode,
    /// A node loses its disk, and is prepared again under its old id, while half of the other
    /// voters lag and the rest are down
    InitAgain,
    /// A node is away until the others have cut their logs, and gets a snapshot
    SnapshotInstall,
    /// All nodes are stopped and started, one after the other
    RollingRestart,
    /// The same, and then the apply version is raised; with --from an earlier release is replaced
    /// by today's on the way
    Upgrade,
    /// The relay is sent an event and an outcome that exceed the ledger's limits
    RelayOversized,
    /// The relay is started from a copy of its directory, whose waiting events were delivered since
    RelayOldCopy,
    /// A second relay is started from such a copy, beside the first
    RelayClone,
    /// The disk of the relay is full
    RelayDiskFull,
    /// The relay loses power while events wait
    RelayPowerLoss,
    /// One bit of an event in the queue of the stopped relay is flipped
    RelayBitFlip,
}

impl Fault {
    /// Tells whether it is done to the relay, and to no node.
    pub const fn is_of_relay(self) -> bool {
        matches!(
            self,
            Self::RelayOversized
                | Self::RelayOldCopy
                | Self::RelayClone
                | Self::RelayDiskFull
                | Self::RelayPowerLoss
                | Self::RelayBitFlip
        )
    }

    /// Tells whether it could cost payloads, so that a run with it must have stored some.
    pub const fn threatens_payloads(self) -> bool {
        matches!(
            self,
            Self::ClocksStep | Self::ClocksRestart | Self::PayloadBitFlip
        )
    }

    /// Tells whether the leader must change by it, so that a run with it must have seen that.
    pub const fn changes_leader(self) -> bool {
        matches!(
            self,
            Self::KillLeader | Self::RemoveLeader | Self::RollingRestart | Self::Upgrade
        )
    }

    /// Tells whether disks lose what was not synced.
    pub const fn loses_power(self) -> bool {
        matches!(
            self,
            Self::PowerLoss | Self::PowerLossTwo | Self::PowerLossAll
        )
    }

    /// Tells whether files are damaged.
    pub const fn damages(self) -> bool {
        matches!(
            self,
            Self::BitFlip
                | Self::Truncate
                | Self::OldCopy
                | Self::Delete
                | Self::LostTails
                | Self::Helix
        )
    }
}

/// Whether a fault was installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Installed {
    /// It was there.
    Installed,
    /// It was not tried: it did not fit what the cluster was like.
    Skipped,
    /// It is unknown whether the fault took effect.
    Indeterminate,
}

/// Named counts that show that a fault took effect: messages dropped, bytes lost, the term before
/// and after.
pub type FaultEvidence = BTreeMap<String, u64>;

/// One fault, from its beginning to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultRecord {
    /// Number.
    pub id: FaultId,
    /// What was done.
    pub fault: Fault,
    /// Nodes that it was aimed at.
    pub targets: Vec<NodeId>,
    /// For people: which file, how many milliseconds.
    pub detail: String,
    /// When it began.
    pub began: Moment,
    /// When it was healed; [`Moment::NEVER`] if that was not recorded.
    pub ended: Moment,
    /// Whether it was installed.
    pub installed: Installed,
    /// What shows it. A fault that was installed and shows nothing counts as not seen.
    pub evidence: FaultEvidence,
}

impl FaultRecord {
    /// Tells whether the fault was there and showed.
    pub fn was_seen(&self) -> bool {
        self.installed == Installed::Installed && self.evidence.values().any(|count| *count > 0)
    }
}

/// An observation of the run from outside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "mark", rename_all = "kebab-case")]
pub enum Mark {
    /// A node's process was started.
    Started {
        /// Which.
        node: NodeId,
    },
    /// A node's process ended.
    Ended {
        /// Which.
        node: NodeId,
        /// Its exit code; none when a signal ended it.
        code: Option<i32>,
    },
    /// A node is wiped, and another one takes over its slot and address: from here on, requests to
    /// that address reach the new node.
    Follows {
        /// The new one.
        node: NodeId,
        /// The one that is gone.
        after: NodeId,
    },
    /// A replacement node is a member, has caught up and votes.
    Joined {
        /// Which.
        node: NodeId,
    },
    /// A leader was observed.
    Leads {
        /// Who.
        node: NodeId,
        /// Raft term.
        term: u64,
    },
    /// All faults are healed: from here on the cluster must recover.
    Healed,
    /// A majority is connected and stable, also with faults elsewhere: from here on the cluster
    /// must take writes.
    Stable,
    /// The cluster is no longer stable.
    Unstable,
    /// A node installed a snapshot to catch up after everything was healed.
    SnapshotInstalled {
        /// Which node.
        node: NodeId,
    },
    /// All nodes that should run have applied what any of them had when everything was healed.
    CaughtUp {
        /// Entries.
        size: u64,
    },
    /// A majority can cosign again. Since everything was healed, too many nodes were verifying the
    /// snapshots that they had installed.
    SnapshotsVerified,
    /// All nodes that should run had the same applied size and state digest.
    Recovered {
        /// Entries.
        size: u64,
    },
    /// Resident memory of a node.
    Resident {
        /// Which.
        node: NodeId,
        /// How much.
        bytes: u64,
    },
    /// A node whose file was damaged served on, and had the same log and state as all others: the
    /// damage did no harm.
    DamageHarmless {
        /// Which node.
        node: NodeId,
    },
    /// A damaged file was noticed: the node said so, or ended with the exit code for it.
    DamageNoticed {
        /// Which node.
        node: NodeId,
        /// How.
        how: String,
    },
    /// The upload of a payload was acknowledged. Its retention outlasts the run.
    PayloadStored {
        /// The entry that commits to it.
        index: u64,
    },
    /// At the end, a node returned a payload as it was uploaded.
    PayloadRead {
        /// Which node.
        node: NodeId,
        /// The entry that commits to it.
        index: u64,
    },
    /// At the end, a node's status said that it has damaged payloads which no other node has given
    /// it.
    PayloadLossReported {
        /// Which node.
        node: NodeId,
    },
    /// A node is killed because `status` has said for some seconds that one may fail.
    SpareKilled {
        /// For how long it had said so.
        promised_ms: u64,
        /// For how long the node stays down.
        down_ms: u64,
    },
    /// The relay's health said that damage has cost it records.
    RelayDamageReported {
        /// How many.
        records: u64,
    },
}

/// A mark and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimedMark {
    /// When.
    pub at: Moment,
    /// What.
    pub what: Mark,
}
