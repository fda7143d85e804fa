//! Clock faults: wall clocks that jump, are skewed, or drift.

use std::time::Duration;

use anyhow::{Context as _, Result};
use proofline_cluster::TENANT;
use proofline_ledger::limits::RETENTION_DAYS_MIN;
use proofline_proto::{Reason, v1};
use tokio::time::Instant;

use super::{FaultOutcome, NodeLane, majority_after};
use crate::{
    nodes::{Clock, Place},
    random::Random,
    schedule::{Fault, Planned},
};

/// Between two looks at how far the clocks are apart.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// Clocks that are right differ by less, slow answers included.
const APART_MS: u64 = 800;
const DAY_S: i64 = 86_400;

impl NodeLane<'_> {
    pub(super) async fn set_clock(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        let Some(clock) = self.fleet.at(slot)?.clock.clone() else {
            return Ok(FaultOutcome::skipped("nodes have no clocks of their own"));
        };
        let detail = disturb(&clock, planned)?;
        let (until, mut widest, mut holding_back) = (Instant::now() + planned.duration, 0, 0);
        while Instant::now() < until {
            self.fleet.hold(LOOK_AGAIN).await?;
            if let Some(view) = self.observer.view().await {
                widest = widest.max(view.clocks_apart_ms());
                holding_back = holding_back.max(view.reporting("clock_step").count() as u64);
            }
        }
        clock.set_right().context("the clock was not set right")?;
        let count = if widest >= APART_MS { widest } else { 0 };
        Ok(FaultOutcome::counted(
            [
                ("clocks_apart_ms", count),
                ("nodes_holding_it_back", holding_back),
            ],
            detail,
        ))
    }

    pub(super) async fn step_clocks(
        &mut self,
        planned: &Planned,
        targets: &[Place],
    ) -> Result<FaultOutcome> {
        self.shorten_retention().await?;
        let (clocks, days) = (self.clocks(targets)?, days_ahead(planned));
        clocks
            .iter()
            .try_for_each(|clock| clock.set_off(days * DAY_S))?;
        let reporting = self.watch_for("clock_step", planned.duration).await?;

        clocks.iter().try_for_each(Clock::set_right)?;
        Ok(FaultOutcome::counted(
            [("nodes_holding_it_back", reporting)],
            format!("the clocks jump by {days} days"),
        ))
    }

    /// The ledger's time stays ahead for the rest of the run.
    pub(super) async fn restart_with_wrong_clocks(
        &mut self,
        planned: &Planned,
    ) -> Result<FaultOutcome> {
        self.shorten_retention().await?;
        let (majority, days) = (
            majority_after(&self.fleet.voters(), planned.place),
            days_ahead(planned),
        );
        self.restart_by_clock(&majority, days * DAY_S).await?;
        for slot in &majority {
            self.fleet.ready(*slot).await?;
        }
        let paused = self.watch_for("retention_paused", planned.duration).await?;

        self.restart_by_clock(&majority, 0).await?;
        self.fleet.start_all().await?;
        let ahead = self.watch_for("time_ahead", 4 * LOOK_AGAIN).await?;
        let story = format!("the clocks are ahead by {days} days; {paused} nodes paused retention");
        Ok(FaultOutcome::counted(
            [("nodes_whose_time_is_ahead", ahead)],
            story,
        ))
    }

    /// Before apply version 3 the shortest retention is longer than any jump.
    async fn shorten_retention(&self) -> Result<()> {
        let retention = v1::SetRetention {
            tenant_id: TENANT.to_owned(),
            days: RETENTION_DAYS_MIN,
            reason: "the shortest".to_owned(),
        };
        let harmless = [Reason::AlreadyDone, Reason::BelowRetentionFloor];
        self.fleet
            .govern(
                &self.observer,
                "set the retention",
                v1::command::Action::SetRetention(retention),
                &harmless,
            )
            .await
    }

    async fn restart_by_clock(&mut self, targets: &[Place], ahead_s: i64) -> Result<()> {
        for slot in targets {
            self.fleet.kill(*slot).await?;
        }
        self.clocks(targets)?
            .iter()
            .try_for_each(|clock| clock.set_off(ahead_s))?;
        for slot in targets {
            self.fleet.start(*slot).await?;
        }
        Ok(())
    }

    fn clocks(&mut self, targets: &[Place]) -> Result<Vec<Clock>> {
        targets
            .iter()
            .map(|slot| {
                self.fleet
                    .at(*slot)?
                    .clock
                    .clone()
                    .context("the nodes have no clocks of their own")
            })
            .collect()
    }

    /// Waits, and returns the most nodes that reported a kind of problem at once.
    async fn watch_for(&mut self, problem: &str, duration: Duration) -> Result<u64> {
        let (until, mut most) = (Instant::now() + duration, 0);
        while Instant::now() < until {
            self.fleet.hold(LOOK_AGAIN).await?;
            most = most.max(
                self.observer
                    .view()
                    .await
                    .map_or(0, |view| view.reporting(problem).count()),
            );
        }
        Ok(most as u64)
    }
}

/// Returns more than the run's retention, and less than the life of its certificates.
fn days_ahead(planned: &Planned) -> i64 {
    Random::new(planned.lot, "clocks")
        .between(2, 25)
        .cast_signed()
}

fn disturb(clock: &Clock, planned: &Planned) -> Result<String> {
    let mut random = Random::new(planned.lot, "clock");
    let sign = if random.below(2) == 0 { 1 } else { -1 };
    let ahead = |seconds: u64| sign * i64::try_from(seconds).unwrap_or(0);
    match planned.fault {
        Fault::ClockRate => {
            let percent = if sign > 0 { 200 } else { 50 };
            clock.run_at(percent)?;
            Ok(format!("the clock runs at {percent} %"))
        }
        Fault::ClockSkew => {
            let seconds = ahead(random.between(1, 10));
            clock.set_off(seconds)?;
            Ok(format!("the clock is off by {seconds} s"))
        }
        _ => {
            let seconds = ahead(random.between(60, 3_600));
            clock.set_off(seconds)?;
            Ok(format!("the clock jumps by {seconds} s"))
        }
    }
}
