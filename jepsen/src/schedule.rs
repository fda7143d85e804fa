//! The fault schedule, which the seed determines before the run starts.

use std::{collections::BTreeSet, time::Duration};

use clap::ValueEnum;
use serde::{Serialize, Serializer};

pub use crate::history::Fault;
use crate::{nodes::Place, random::Random};

/// Before the first fault, and after the last: the cluster is left alone.
const QUIET: Duration = Duration::from_secs(3);
/// Rest between two faults of one lane.
const REST_MS: (u64, u64) = (1_500, 4_000);
/// Faults whose effect lasts: damage that is not read yet, and a ledger whose time is ahead.
const LAST: [Fault; 2] = [Fault::Helix, Fault::ClocksRestart];

/// Faults that go together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FaultGroup {
    /// Everything
    All,
    /// Partitions and bad links
    Network,
    /// Kills and pauses
    Process,
    /// Power losses, and full, slow, stuck and read-only disks
    Disk,
    /// Wall clocks that jump, are off, or run wrong
    Clock,
    /// Damaged files
    Corruption,
    /// Members that come, go and lag
    Membership,
    /// Mishaps of a relay among the clients; it runs only with one of these
    Relay,
}

/// Faults of different lanes come at the same time, those of one lane one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lane {
    /// The switch.
    Network,
    /// Processes, disks, clocks and members.
    Nodes,
    /// The relay.
    Relay,
}

/// One fault of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Planned {
    /// Number in the schedule, from 0.
    pub number: u64,
    /// When, after the schedule begins.
    #[serde(rename = "at_ms", serialize_with = "milliseconds")]
    pub at: Duration,
    /// What.
    pub fault: Fault,
    /// The target slot, unless the fault picks its own.
    pub place: Place,
    /// For how long.
    #[serde(rename = "duration_ms", serialize_with = "milliseconds")]
    pub duration: Duration,
    /// Decides the details.
    pub lot: u64,
}

fn milliseconds<S: Serializer>(duration: &Duration, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_u64(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// All faults of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Schedule {
    /// What decided it.
    pub seed: u64,
    /// The faults, by time.
    pub faults: Vec<Planned>,
}

impl FaultGroup {
    /// Returns the group that a fault belongs to.
    pub fn from_fault(fault: Fault) -> Self {
        match fault {
            Fault::Kill
            | Fault::KillLeader
            | Fault::KillAll
            | Fault::Pause
            | Fault::PauseLeader
            | Fault::BrokenLogPipe
            | Fault::KillSpare => Self::Process,
            Fault::PowerLoss
            | Fault::PowerLossTwo
            | Fault::PowerLossAll
            | Fault::DiskFull
            | Fault::ReadOnlyDisk
            | Fault::SlowDisk
            | Fault::StuckDisk => Self::Disk,
            Fault::ClockJump
            | Fault::ClockSkew
            | Fault::ClockRate
            | Fault::ClocksStep
            | Fault::ClocksRestart => Self::Clock,
            Fault::BitFlip
            | Fault::PayloadBitFlip
            | Fault::Truncate
            | Fault::OldCopy
            | Fault::Delete
            | Fault::LostTails
            | Fault::Helix => Self::Corruption,
            Fault::RemoveLeader
            | Fault::ReplaceNode
            | Fault::InitAgain
            | Fault::SnapshotInstall
            | Fault::RollingRestart
            | Fault::Upgrade => Self::Membership,
            Fault::Isolate
            | Fault::IsolateLeader
            | Fault::DeafLeader
            | Fault::DeafLeaderBriefly
            | Fault::MuteLeader
            | Fault::Split
            | Fault::Bridge
            | Fault::Ring
            | Fault::Flap
            | Fault::Swizzle
            | Fault::SlowNetwork
            | Fault::LossyNetwork
            | Fault::UnorderedNetwork
            | Fault::AlteredPackets
            | Fault::CannotCall
            | Fault::CutClients => Self::Network,
            Fault::RelayOversized
            | Fault::RelayOldCopy
            | Fault::RelayClone
            | Fault::RelayDiskFull
            | Fault::RelayPowerLoss
            | Fault::RelayBitFlip => Self::Relay,
        }
    }

    /// Returns all faults of some groups, in a fixed order and once each.
    pub fn faults(groups: &[Self]) -> Vec<Fault> {
        let is_wanted = |fault: &Fault| {
            groups
                .iter()
                .any(|group| *group == Self::All || *group == Self::from_fault(*fault))
        };
        Fault::value_variants()
            .iter()
            .copied()
            .filter(is_wanted)
            .collect()
    }
}

impl Lane {
    /// Returns which lane injects a fault.
    pub fn from_fault(fault: Fault) -> Self {
        match FaultGroup::from_fault(fault) {
            FaultGroup::Network => Self::Network,
            FaultGroup::Relay => Self::Relay,
            FaultGroup::All
            | FaultGroup::Process
            | FaultGroup::Disk
            | FaultGroup::Clock
            | FaultGroup::Corruption
            | FaultGroup::Membership => Self::Nodes,
        }
    }
}

/// How long a fault lasts, from and to, in milliseconds.
fn lasts_ms(fault: Fault) -> (u64, u64) {
    match fault {
        Fault::Kill | Fault::KillLeader | Fault::KillAll => (200, 4_000),
        Fault::PowerLoss | Fault::PowerLossTwo | Fault::PowerLossAll => (200, 2_000),
        Fault::StuckDisk => (1_000, 5_000),
        Fault::DeafLeaderBriefly => (1_200, 2_400),
        Fault::LostTails => (4_000, 7_000),
        Fault::OldCopy | Fault::BitFlip | Fault::Truncate | Fault::Delete | Fault::Helix => {
            (3_000, 6_000)
        }
        Fault::ReplaceNode | Fault::RollingRestart | Fault::Upgrade => (500, 2_000),
        Fault::RelayOversized | Fault::RelayOldCopy | Fault::RelayPowerLoss => (1_000, 3_000),
        Fault::InitAgain => (2_000, 4_000),
        Fault::KillSpare => (12_000, 14_000),
        Fault::CannotCall => (12_000, 20_000),
        Fault::RemoveLeader => (1_000, 4_000),
        Fault::SnapshotInstall => (45_000, 45_000),
        Fault::Pause | Fault::PauseLeader => (1_000, 12_000),
        _ => (3_000, 10_000),
    }
}

impl Schedule {
    /// Draws the faults of a run that lasts `length`, out of `faults`, for `places` slots.
    ///
    /// Each lane takes its faults in rounds: every one once, in random order, then all again.
    pub fn draw(seed: u64, length: Duration, faults: &[Fault], places: usize) -> Self {
        let mut drawn = Vec::new();
        for lane in [Lane::Network, Lane::Nodes, Lane::Relay] {
            let of_lane: Vec<Fault> = faults
                .iter()
                .copied()
                .filter(|fault| Lane::from_fault(*fault) == lane && !LAST.contains(fault))
                .collect();
            drawn.extend(draw_lane(seed, lane, length, &of_lane, places));
        }
        drawn.sort_by_key(|planned: &Planned| (planned.at, planned.fault));
        drawn.extend(
            LAST.into_iter()
                .filter(|fault| faults.contains(fault))
                .map(|fault| last(seed, length, fault)),
        );
        for (number, planned) in drawn.iter_mut().enumerate() {
            planned.number = number as u64;
        }
        Self {
            seed,
            faults: drawn,
        }
    }

    /// Returns the faults of one lane.
    pub fn lane(&self, lane: Lane) -> Vec<Planned> {
        self.faults
            .iter()
            .copied()
            .filter(|planned| Lane::from_fault(planned.fault) == lane)
            .collect()
    }

    /// Returns the faults that it holds, once each.
    pub fn distinct(&self) -> Vec<Fault> {
        let faults: BTreeSet<Fault> = self.faults.iter().map(|planned| planned.fault).collect();
        faults.into_iter().collect()
    }
}

fn draw_lane(
    seed: u64,
    lane: Lane,
    length: Duration,
    faults: &[Fault],
    places: usize,
) -> Vec<Planned> {
    let purpose = match lane {
        Lane::Network => "schedule of the network",
        Lane::Nodes => "schedule of the nodes",
        Lane::Relay => "schedule of the relay",
    };
    let mut random = Random::new(seed, purpose);
    let (mut at, mut drawn, mut round) = (QUIET, Vec::new(), Vec::new());
    loop {
        if round.is_empty() {
            round = faults.to_vec();
            random.shuffle(&mut round);
        }
        let Some(fault) = round.pop() else {
            return drawn;
        };
        let (from, to) = lasts_ms(fault);
        let duration = Duration::from_millis(random.between(from, to));
        let planned = Planned {
            number: 0,
            at,
            fault,
            place: Place(random.index_below(places)),
            duration,
            lot: random.next(),
        };
        at += duration + Duration::from_millis(random.between(REST_MS.0, REST_MS.1));
        if at + QUIET > length {
            return drawn;
        }
        drawn.push(planned);
    }
}

fn last(seed: u64, length: Duration, fault: Fault) -> Planned {
    let mut random = Random::new(seed, "last fault");
    let (from, to) = lasts_ms(fault);
    let duration = Duration::from_millis(random.between(from, to));
    Planned {
        number: 0,
        at: length.saturating_sub(QUIET),
        fault,
        place: Place(0),
        duration,
        lot: random.next(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(seed: u64, groups: &[FaultGroup]) -> Schedule {
        Schedule::draw(
            seed,
            Duration::from_secs(600),
            &FaultGroup::faults(groups),
            3,
        )
    }

    #[test]
    fn seed_decides_the_schedule() {
        assert_eq!(drawn(7, &[FaultGroup::All]), drawn(7, &[FaultGroup::All]));
        assert_ne!(drawn(7, &[FaultGroup::All]), drawn(8, &[FaultGroup::All]));
    }

    #[test]
    fn lane_faults_never_overlap_and_end_in_time() {
        let schedule = drawn(7, &[FaultGroup::All]);
        for lane in [Lane::Network, Lane::Nodes, Lane::Relay] {
            let faults = schedule.lane(lane);
            assert!(faults.len() > 10);
            assert!(
                faults.windows(2).all(|pair| LAST.contains(&pair[1].fault)
                    || pair[0].at + pair[0].duration < pair[1].at)
            );
        }
        assert!(
            schedule
                .faults
                .iter()
                .all(|planned| planned.place.0 < 3 && planned.at < Duration::from_secs(600))
        );
    }

    #[test]
    fn long_schedule_has_all_faults_permanent_last() {
        let schedule = drawn(7, &[FaultGroup::All]);
        let held: std::collections::BTreeSet<Fault> = schedule
            .faults
            .iter()
            .map(|planned| planned.fault)
            .collect();
        assert_eq!(held.len(), Fault::value_variants().len());
        assert!(
            schedule
                .lane(Lane::Nodes)
                .iter()
                .map(|planned| planned.fault)
                .collect::<Vec<_>>()
                .ends_with(&LAST)
        );
    }

    #[test]
    fn fault_groups_match_their_names() {
        assert!(
            FaultGroup::faults(&[FaultGroup::Clock])
                .iter()
                .all(|fault| Lane::from_fault(*fault) == Lane::Nodes)
        );
        assert_eq!(FaultGroup::faults(&[FaultGroup::Clock]).len(), 5);
        assert_eq!(
            FaultGroup::faults(&[FaultGroup::All]).len(),
            Fault::value_variants().len()
        );
        assert_eq!(drawn(7, &[FaultGroup::Clock]).lane(Lane::Network), []);
    }
}
