//! Fault injection: how each fault is installed, evidenced and healed.
//!
//! Invariants: a fault that could not be installed is skipped or indeterminate, and never counts as
//! survived. Evidence comes from a source other than the injector: the switch, the kernel, the file
//! system, or an exit code.

mod clock;
mod corruption;
mod disk;
mod membership;
mod network;
mod payloads;
mod process;
mod relay;
mod tails;
mod upgrade;

use std::fmt::Write as _;

use anyhow::Result;

pub use corruption::{Damage, FileClass};
pub use network::NetworkLane;
pub use relay::RelayLane;

use crate::{
    history::{FaultEvidence, Installed, NodeId},
    nodes::{ClusterObserver, Fleet, Place},
    schedule::{Fault, Planned},
};

/// The outcome of injecting a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultOutcome {
    /// Whether it was there.
    pub installed: Installed,
    /// What shows it.
    pub evidence: FaultEvidence,
    /// For people.
    pub story: String,
}

impl FaultOutcome {
    /// A fault that was there, and what was counted. When nothing was, it does not count as seen.
    pub fn counted<const N: usize>(counts: [(&str, u64); N], story: impl Into<String>) -> Self {
        let evidence: FaultEvidence = counts
            .into_iter()
            .map(|(name, count)| (name.to_owned(), count))
            .collect();
        Self {
            installed: Installed::Installed,
            evidence,
            story: story.into(),
        }
    }

    /// Tells whether the fault was there and showed.
    pub fn is_seen(&self) -> bool {
        self.installed == Installed::Installed && self.evidence.values().any(|count| *count > 0)
    }

    /// A fault that did not fit what the cluster was like.
    pub fn skipped(why: impl Into<String>) -> Self {
        Self {
            installed: Installed::Skipped,
            evidence: FaultEvidence::new(),
            story: why.into(),
        }
    }

    /// A fault of which it is unknown whether it took effect.
    pub fn indeterminate(why: impl Into<String>) -> Self {
        Self {
            installed: Installed::Indeterminate,
            evidence: FaultEvidence::new(),
            story: why.into(),
        }
    }

    /// Returns the counts as text.
    pub fn summary(&self) -> String {
        let mut text = String::new();
        for (name, count) in &self.evidence {
            // Writing to a string does not fail.
            let _ = write!(
                text,
                "{}{name} {count}",
                if text.is_empty() { "" } else { ", " }
            );
        }
        match (self.installed, text.is_empty()) {
            (Installed::Installed, true) => self.story.clone(),
            (Installed::Installed, false) => format!(
                "{text}{}{}",
                if self.story.is_empty() { "" } else { "; " },
                self.story
            ),
            (Installed::Skipped, _) => format!("skipped: {}", self.story),
            (Installed::Indeterminate, _) => format!("indeterminate: {} {text}", self.story),
        }
    }
}

/// Injects faults of processes, disks, clocks, files and members.
#[derive(Debug)]
pub struct NodeLane<'a> {
    /// The nodes.
    pub fleet: &'a mut Fleet,
    /// Asks them how they are.
    pub observer: ClusterObserver,
}

impl NodeLane<'_> {
    /// Returns the slots that a fault targets; none if it does not apply.
    pub async fn targets(&self, planned: &Planned) -> Vec<Place> {
        let (places, voters) = (self.fleet.places(), self.fleet.voters());
        // A node that is replaced is followed by a voter, so what destroys a node spares the
        // learners.
        let voter = Place(planned.place.0.checked_rem(voters.len()).unwrap_or(0));
        match planned.fault {
            Fault::KillLeader | Fault::PauseLeader | Fault::RemoveLeader => self
                .observer
                .view()
                .await
                .and_then(|view| Some(view.leader()?.1))
                .into_iter()
                .collect(),
            Fault::KillAll
            | Fault::PowerLossAll
            | Fault::RollingRestart
            | Fault::Upgrade
            | Fault::Helix
            | Fault::ClocksRestart
            | Fault::KillSpare => places,
            Fault::LostTails | Fault::ClocksStep => majority_after(&voters, voter),
            Fault::BitFlip
            | Fault::PayloadBitFlip
            | Fault::Truncate
            | Fault::OldCopy
            | Fault::Delete
            | Fault::ReplaceNode
            | Fault::InitAgain => vec![voter],
            Fault::PowerLossTwo => places
                .into_iter()
                .filter(|place| *place != planned.place)
                .collect(),
            _ => vec![planned.place],
        }
    }

    /// Returns the nodes in some slots.
    pub fn nodes(&self, places: &[Place]) -> Vec<NodeId> {
        places
            .iter()
            .filter_map(|place| self.fleet.node_at(*place).ok())
            .collect()
    }

    /// Installs a fault, waits for its duration, heals it, and returns the outcome.
    ///
    /// # Errors
    /// When the harness itself failed, so that the fault's effect is unknown.
    pub async fn inject(&mut self, planned: &Planned, targets: &[Place]) -> Result<FaultOutcome> {
        let Some(first) = targets.first().copied() else {
            return Ok(FaultOutcome::skipped("no leader"));
        };
        if targets.iter().any(|place| !self.fleet.runs(*place)) {
            return Ok(FaultOutcome::skipped("not all of them run"));
        }
        match planned.fault {
            Fault::Kill | Fault::KillLeader | Fault::KillAll => self.kill(planned, targets).await,
            Fault::Pause | Fault::PauseLeader => self.pause(planned, first).await,
            Fault::RollingRestart => self.restart_each(planned, targets).await,
            Fault::PowerLoss | Fault::PowerLossTwo | Fault::PowerLossAll => {
                self.lose_power(planned, targets).await
            }
            Fault::DiskFull => self.fill_disk(planned, first).await,
            Fault::ReadOnlyDisk => self.refuse_writes(planned, first).await,
            Fault::SlowDisk => self.slow_disk(planned, first).await,
            Fault::StuckDisk => self.stick_disk(planned, first).await,
            Fault::ClockJump | Fault::ClockSkew | Fault::ClockRate => {
                self.set_clock(planned, first).await
            }
            Fault::BitFlip | Fault::Truncate | Fault::OldCopy | Fault::Delete => {
                self.damage(planned, first).await
            }
            Fault::ClocksStep => self.step_clocks(planned, targets).await,
            Fault::ClocksRestart => self.restart_with_wrong_clocks(planned).await,
            Fault::BrokenLogPipe => self.break_log_pipe(planned, first).await,
            Fault::KillSpare => self.kill_spare(planned).await,
            Fault::PayloadBitFlip => self.damage_payloads(planned, first).await,
            Fault::LostTails => self.lose_tails(planned, targets).await,
            Fault::Helix => self.damage_each_elsewhere(planned).await,
            Fault::RemoveLeader => self.remove_alive(planned, first).await,
            Fault::ReplaceNode => self.replace_node(first).await,
            Fault::InitAgain => self.prepare_again(planned, first).await,
            Fault::Upgrade => self.upgrade(planned, targets).await,
            Fault::SnapshotInstall => self.install_snapshot(planned, first).await,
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
            | Fault::CutClients => Ok(FaultOutcome::skipped("a fault of the network")),
            Fault::RelayOversized
            | Fault::RelayOldCopy
            | Fault::RelayClone
            | Fault::RelayDiskFull
            | Fault::RelayPowerLoss
            | Fault::RelayBitFlip => Ok(FaultOutcome::skipped("a fault of the relay")),
        }
    }

    /// Brings every node back after a fault: started again, or, when it may not be, replaced. A
    /// replacement that was given up half way is brought to its end.
    ///
    /// # Errors
    /// When a node does not come back.
    pub async fn recover(&mut self) -> Result<()> {
        self.fleet.bring_back().await?;
        for place in self.fleet.places() {
            if !self.fleet.runs(place) {
                eprintln!("  place {} is damaged: another node takes it", place.0);
                self.fleet.give_up(place)?;
            }
            self.fleet.finish_replacing(place, &self.observer).await?;
            self.fleet.at(place)?.expected.clear();
        }
        Ok(())
    }
}

/// Returns a majority of the slots, starting after `spared`.
fn majority_after(places: &[Place], spared: Place) -> Vec<Place> {
    let behind = places
        .iter()
        .position(|place| *place == spared)
        .map_or(0, |at| at + 1);
    places
        .iter()
        .cycle()
        .skip(behind)
        .take(places.len() / 2 + 1)
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_excludes_the_spared_node() {
        let places = |of: &[usize]| of.iter().map(|place| Place(*place)).collect::<Vec<_>>();
        assert_eq!(
            majority_after(&places(&[0, 1, 2]), Place(1)),
            places(&[2, 0])
        );
        assert_eq!(
            majority_after(&places(&[0, 1, 2, 3, 4]), Place(4)),
            places(&[0, 1, 2])
        );
        assert_eq!(majority_after(&places(&[]), Place(0)), places(&[]));
    }
}
