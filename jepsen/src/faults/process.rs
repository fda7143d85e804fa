//! Processes that are killed, paused and restarted.

use std::{os::fd::AsRawFd as _, path::Path, time::Duration};

use anyhow::Result;
use tokio::time::{Instant, timeout};

use super::{FaultOutcome, NodeLane};
use crate::{history::Mark, nodes::Place, random::Random, schedule::Planned};

/// How long the others may take to find a new leader.
const ELECTED_WITHIN: Duration = Duration::from_secs(20);
/// How long `status` must say that a node may fail, before it is taken at its word.
const PROMISED_FOR: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);
const DROPPED_LINES: &str = "proofline_log_lines_dropped_total ";

impl NodeLane<'_> {
    pub(super) async fn kill(
        &mut self,
        planned: &Planned,
        targets: &[Place],
    ) -> Result<FaultOutcome> {
        let before = self.observer.view().await.map_or(0, |view| view.term());
        for slot in targets {
            self.fleet.kill(*slot).await?;
        }
        let killed = targets
            .iter()
            .filter(|slot| !self.fleet.runs(**slot))
            .count() as u64;
        self.fleet.hold(planned.duration).await?;
        for slot in targets {
            self.fleet.start(*slot).await?;
        }
        for slot in targets {
            self.fleet.ready(*slot).await?;
        }
        let after = self
            .observer
            .view()
            .await
            .map_or(before, |view| view.term());
        Ok(FaultOutcome::counted(
            [
                ("killed", killed),
                ("terms_passed", after.saturating_sub(before)),
            ],
            "",
        ))
    }

    pub(super) async fn pause(&mut self, planned: &Planned, slot: Place) -> Result<FaultOutcome> {
        let before = self.observer.view().await.map_or(0, |view| view.term());
        let process = self.fleet.process(slot)?;
        process.pause()?;
        self.fleet.hold(planned.duration).await?;
        let process = self.fleet.process(slot)?;
        let was_paused = u64::from(process.is_paused());
        process.resume()?;
        let after = self
            .observer
            .leader_beyond(before.saturating_sub(1), ELECTED_WITHIN)
            .await
            .map_or(before, |view| view.term());
        Ok(FaultOutcome::counted(
            [("paused", was_paused)],
            format!("{} terms passed", after.saturating_sub(before)),
        ))
    }

    /// The node must become ready, and stop in order.
    pub(super) async fn break_log_pipe(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        self.fleet.stop(slot).await?;
        let (reader, writer) = std::io::pipe()?;
        self.fleet
            .start_logging_to(
                slot,
                Path::new(&format!("/proc/self/fd/{}", writer.as_raw_fd())),
            )
            .await?;
        drop((reader, writer));
        self.fleet.ready(slot).await?;
        self.fleet.hold(planned.duration).await?;

        let node = self.fleet.at(slot)?.node.clone();
        let metrics = timeout(
            METRICS_TIMEOUT,
            proofline_cluster::http::get(&self.fleet.plan, &node, "/metrics"),
        )
        .await;
        let metrics = metrics
            .ok()
            .and_then(Result::ok)
            .map(|response| String::from_utf8_lossy(&response.body).into_owned());
        let dropped = metrics.and_then(|text| {
            text.lines()
                .find_map(|line| line.strip_prefix(DROPPED_LINES)?.parse().ok())
        });

        self.fleet.stop(slot).await?;
        self.fleet.start(slot).await?;
        Ok(FaultOutcome::counted(
            [("lines_dropped", dropped.unwrap_or(0))],
            "",
        ))
    }

    /// Half of the time, it first freezes the disk of another voter. That stays frozen if `status`
    /// does not notice it.
    pub(super) async fn kill_spare(&mut self, planned: &Planned) -> Result<FaultOutcome> {
        let (mut voters, mut random) = (self.fleet.voters(), Random::new(planned.lot, "spare"));
        random.shuffle(&mut voters);
        let &[victim, other, ..] = &voters[..] else {
            return Ok(FaultOutcome::skipped("there is only one voter"));
        };

        let mut is_frozen = random.below(2) == 0;
        if is_frozen {
            self.fleet.at(other)?.disk.freeze()?;
        }
        let mut is_promised = self.is_spare_promised(PROMISED_FOR).await?;
        let has_noticed = is_frozen && !is_promised;
        if has_noticed {
            self.fleet.at(other)?.disk.thaw()?;
            is_frozen = false;
        }
        if !is_promised {
            is_promised = self.is_spare_promised(3 * PROMISED_FOR).await?;
        }
        if !is_promised {
            return Ok(FaultOutcome::skipped(
                "status did not say for long enough that a node may fail",
            ));
        }

        let (promised_ms, down_ms) = (
            PROMISED_FOR.as_millis().try_into()?,
            planned.duration.as_millis().try_into()?,
        );
        self.fleet
            .recorder()
            .mark(Mark::SpareKilled {
                promised_ms,
                down_ms,
            })
            .await;
        self.fleet.kill(victim).await?;
        self.fleet.hold(planned.duration).await?;
        if is_frozen {
            self.fleet.at(other)?.disk.thaw()?;
        }
        self.fleet.start_all().await?;
        Ok(FaultOutcome::counted(
            [
                ("killed", 1),
                ("stuck_disks_noticed", u64::from(has_noticed)),
            ],
            "",
        ))
    }

    /// Returns whether `status` says without a break for [`PROMISED_FOR`] that a node may fail,
    /// beginning `within` this time.
    async fn is_spare_promised(&mut self, within: Duration) -> Result<bool> {
        let (began, mut since) = (Instant::now(), Instant::now());
        while since.elapsed() < PROMISED_FOR {
            if self
                .observer
                .view()
                .await
                .is_none_or(|view| view.failure_tolerance() == 0)
            {
                since = Instant::now();
            }
            if since > began + within {
                return Ok(false);
            }
            self.fleet.hold(POLL_INTERVAL).await?;
        }
        Ok(true)
    }

    pub(super) async fn restart_each(
        &mut self,
        planned: &Planned,
        targets: &[Place],
    ) -> Result<FaultOutcome> {
        let mut stopped_in_order = 0;
        for slot in targets {
            let status = self.fleet.stop(*slot).await?;
            stopped_in_order += u64::from(status.success());
            self.fleet.hold(planned.duration).await?;
            self.fleet.start(*slot).await?;
            self.fleet.ready(*slot).await?;
        }
        let others = targets.len() as u64 - stopped_in_order;
        let story = if others > 0 {
            format!("{others} did not stop in order")
        } else {
            String::new()
        };
        Ok(FaultOutcome::counted(
            [("stopped_in_order", stopped_in_order)],
            story,
        ))
    }
}
