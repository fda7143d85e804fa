//! Membership faults: members that join, leave and lag.

use std::time::Duration;

use anyhow::Result;
use proofline_proto::v1;
use tokio::time::Instant;

use super::{FaultOutcome, NodeLane};
use crate::{nodes::Place, schedule::Planned};

/// How long the cluster may take until it has done without a node.
const REMOVED_WITHIN: Duration = Duration::from_secs(60);
/// How much longer than planned the others may take to compact their logs. Five voters on two cores
/// may commit only half as many Raft entries as the plan expects.
const COMPACTION_GRACE: Duration = Duration::from_secs(90);
/// How long a node may take to install a snapshot.
const INSTALLED_WITHIN: Duration = Duration::from_secs(60);

impl NodeLane<'_> {
    /// A node that lives and works is no member any more: for a while the others work on as they
    /// are, then another one joins.
    pub(super) async fn remove_alive(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        let old = self.fleet.node_at(slot)?;
        let Some(before) = self.observer.view().await else {
            return Ok(FaultOutcome::skipped("no leader"));
        };
        self.fleet.give_up(slot)?;
        let remove = v1::ChangeMembershipRequest {
            remove: vec![old.0],
            ..Default::default()
        };
        self.observer.change_members(remove, REMOVED_WITHIN).await?;
        let after = self
            .observer
            .leader_beyond(before.term(), REMOVED_WITHIN)
            .await;
        let is_gone = after.is_some_and(|view| !view.members().contains(&old.0));
        let was_alive = self.fleet.runs(slot);
        self.fleet.hold(planned.duration).await?;
        let replaced = self.replace_node(slot).await?;
        Ok(FaultOutcome::counted(
            [(
                "removed_alive",
                u64::from(is_gone && was_alive && replaced.is_seen()),
            )],
            replaced.story,
        ))
    }

    pub(super) async fn replace_node(&mut self, slot: Place) -> Result<FaultOutcome> {
        let old = self.fleet.node_at(slot)?;
        let began = Instant::now();
        let new = self.fleet.replace(slot, &self.observer).await?;
        let members = self
            .observer
            .view()
            .await
            .map(|view| view.members())
            .unwrap_or_default();
        let is_done = members.contains(&new.0) && !members.contains(&old.0);
        let installed = self
            .fleet
            .database(slot)
            .is_some_and(|database| database > 1);
        let story = format!(
            "node {} follows node {} after {} ms",
            new.0,
            old.0,
            began.elapsed().as_millis()
        );
        Ok(FaultOutcome::counted(
            [
                ("replaced", u64::from(is_done)),
                ("snapshots_installed", u64::from(installed)),
            ],
            story,
        ))
    }

    /// The node stays down until the others have compacted away the entries that it needs.
    pub(super) async fn install_snapshot(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        let (before, needed) = (self.fleet.database(slot), self.fleet.entries_until_cut());
        let applied = |view: crate::nodes::ClusterView| view.applied();
        let Some(from) = self.observer.view().await.map(applied) else {
            return Ok(FaultOutcome::skipped("no leader"));
        };
        self.fleet.kill(slot).await?;
        let until = Instant::now() + planned.duration + COMPACTION_GRACE;
        let mut grown = 0;
        while grown < needed && Instant::now() < until {
            self.fleet.hold(Duration::from_millis(500)).await?;
            grown = self
                .observer
                .view()
                .await
                .map_or(grown, |view| view.applied().saturating_sub(from));
        }
        self.fleet.start(slot).await?;
        self.fleet.ready(slot).await?;
        let until = Instant::now() + INSTALLED_WITHIN;
        while grown >= needed && self.fleet.database(slot) == before && Instant::now() < until {
            self.fleet.hold(Duration::from_millis(200)).await?;
        }
        let installed = self.fleet.database(slot) != before;
        Ok(FaultOutcome::counted(
            [("snapshots_installed", u64::from(installed))],
            format!("the others applied {grown} Raft entries meanwhile"),
        ))
    }
}
