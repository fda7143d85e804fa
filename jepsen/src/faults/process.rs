//! Processes that are killed, paused and restarted.

use std::time::Duration;

use anyhow::Result;

use super::{FaultOutcome, NodeLane};
use crate::{nodes::Place, schedule::Planned};

/// How long the others may take to find a new leader.
const ELECTED_WITHIN: Duration = Duration::from_secs(20);

impl NodeLane<'_> {
    pub(super) async fn kill(&mut self, planned: &Planned, targets: &[Place]) -> Result<FaultOutcome> {
        let before = self.observer.view().await.map_or(0, |view| view.term());
        for slot in targets {
            self.fleet.kill(*slot).await?;
        }
        let killed = targets.iter().filter(|slot| !self.fleet.runs(**slot)).count() as u64;
        self.fleet.hold(planned.duration).await?;
        for slot in targets {
            self.fleet.start(*slot).await?;
        }
        for slot in targets {
            self.fleet.ready(*slot).await?;
        }
        let after = self.observer.view().await.map_or(before, |view| view.term());
        Ok(FaultOutcome::counted([("killed", killed), ("terms_passed", after.saturating_sub(before))], ""))
    }

    pub(super) async fn pause(&mut self, planned: &Planned, slot: Place) -> Result<FaultOutcome> {
        let before = self.observer.view().await.map_or(0, |view| view.term());
        let process = self.fleet.process(slot)?;
        process.pause()?;
        self.fleet.hold(planned.duration).await?;
        let process = self.fleet.process(slot)?;
        let was_paused = u64::from(process.is_paused());
        process.resume()?;
        let after = self.observer.leader_beyond(before.saturating_sub(1), ELECTED_WITHIN).await.map_or(before, |view| view.term());
        Ok(FaultOutcome::counted([("paused", was_paused)], format!("{} terms passed", after.saturating_sub(before))))
    }

    pub(super) async fn restart_each(&mut self, planned: &Planned, targets: &[Place]) -> Result<FaultOutcome> {
        let mut stopped_in_order = 0;
        for slot in targets {
            let status = self.fleet.stop(*slot).await?;
            stopped_in_order += u64::from(status.success());
            self.fleet.hold(planned.duration).await?;
            self.fleet.start(*slot).await?;
            self.fleet.ready(*slot).await?;
        }
        let others = targets.len() as u64 - stopped_in_order;
        let story = if others > 0 { format!("{others} did not stop in order") } else { String::new() };
        Ok(FaultOutcome::counted([("stopped_in_order", stopped_in_order)], story))
    }
}
