//! Operator actions on nodes, right or wrong: an upgrade, and `init` where it must never be run.

use std::time::Duration;

use anyhow::Result;
use proofline_client::{CallError, CommandError, Reason};
use proofline_proto::v1::{self, command::Action};
use tokio::time::Instant;

use super::{FaultOutcome, NodeLane};
use crate::{
    nodes::{Place, StartMode},
    schedule::Planned,
};

/// How long it may take until a fault shows.
const SHOWN_WITHIN: Duration = Duration::from_secs(15);
/// Every member must answer for a version to be raised, and partitions can follow each other for a
/// minute.
const RAISED_WITHIN: Duration = Duration::from_secs(120);
const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// What a node ends with whose directory is not the one that the others know.
const REFUSED: i32 = 11;

/// Tells whether another fault can explain why a version was not raised. Raising it twice is
/// harmless.
fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(CommandError::Call(CallError::Refused(refusal))) => {
            refusal.reason == Reason::NotKnownEverywhere
        }
        Some(CommandError::Call(_) | CommandError::FateUnknown(_)) => true,
        _ => false,
    }
}

impl NodeLane<'_> {
    /// Restarts the nodes one after the other, with today's program where an earlier one ran, and
    /// raises the apply version.
    pub(super) async fn upgrade(
        &mut self,
        planned: &Planned,
        targets: &[Place],
    ) -> Result<FaultOutcome> {
        let replaced = self.fleet.end_earlier_release();
        let restarted = self.restart_each(planned, targets).await?;
        let to = proofline_ledger::limits::APPLY_VERSION;
        let raise = Action::RaiseApplyVersion(v1::RaiseApplyVersion {
            to,
            reason: "upgraded".to_owned(),
        });
        let until = Instant::now() + RAISED_WITHIN;
        let mut raised = self
            .fleet
            .govern(
                &self.observer,
                "raise the apply version",
                raise.clone(),
                &[Reason::AlreadyDone],
            )
            .await;
        // Retry if the node has just restarted, or is busy with another fault.
        while raised.as_ref().is_err_and(is_transient) && Instant::now() < until {
            self.fleet.hold(LOOK_AGAIN).await?;
            raised = self
                .fleet
                .govern(
                    &self.observer,
                    "raise the apply version",
                    raise.clone(),
                    &[Reason::AlreadyDone],
                )
                .await;
        }
        let (mut is_in_force, until) = (false, Instant::now() + SHOWN_WITHIN);
        // The node that responds may lag.
        while !is_in_force && Instant::now() < until {
            self.fleet.hold(LOOK_AGAIN).await?;
            is_in_force = self
                .observer
                .view()
                .await
                .is_some_and(|view| view.apply_version() == to);
        }
        // What is in force was said, whether or not the answer came through.
        if !is_in_force {
            raised?;
        }
        let counts = [
            ("upgraded", u64::from(is_in_force)),
            ("programs_replaced", replaced),
        ];
        Ok(FaultOutcome::counted(counts, restarted.story))
    }

    /// The disk of a voter is lost, and an operator initializes it again under its old id. Half of
    /// the other voters lag. The rest, which alone have what was acknowledged meanwhile, are down:
    /// the cluster must not continue without them.
    pub(super) async fn prepare_again(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        let others: Vec<Place> = self
            .fleet
            .voters()
            .into_iter()
            .filter(|other| *other != slot)
            .collect();
        let (lagging, down) = others.split_at(others.len() / 2);
        if lagging.is_empty() {
            return Ok(FaultOutcome::skipped("it takes three voters"));
        }
        if others.iter().any(|other| !self.fleet.runs(*other)) {
            return Ok(FaultOutcome::skipped("not all of them run"));
        }
        for other in lagging {
            self.fleet.kill(*other).await?;
        }
        self.fleet.hold(planned.duration).await?;
        self.fleet.kill(slot).await?;
        for other in down {
            self.fleet.kill(*other).await?;
        }
        let directory = self.fleet.data_of(slot)?;
        let station = self.fleet.at(slot)?;
        station.disk.wipe(&directory)?;
        station.expected.push(REFUSED);
        self.fleet.initialise(slot, StartMode::Joiner)?;
        self.fleet.start(slot).await?;
        for other in lagging {
            self.fleet.start(*other).await?;
        }
        let until = Instant::now() + SHOWN_WITHIN;
        while self.fleet.runs(slot) && Instant::now() < until {
            self.fleet.hold(LOOK_AGAIN).await?;
        }
        let refused = u64::from(self.fleet.at(slot)?.last_code == Some(REFUSED));
        for other in down {
            self.fleet.start(*other).await?;
        }
        for other in &others {
            self.fleet.ready(*other).await?;
        }
        let replaced = self.replace_node(slot).await?;
        Ok(FaultOutcome::counted(
            [("refused", refused)],
            replaced.story,
        ))
    }
}
