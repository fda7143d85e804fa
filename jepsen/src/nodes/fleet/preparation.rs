//! Keys, certificates, configurations and disks of a fleet, before anything runs.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use proofline_cluster::{Binaries, Plan, PlannedNode, Tls};
use proofline_verifier::Policy;
use tokio::time::Instant;

use super::{Fleet, NodeHost, planned, snapshots::SnapshotWatch};
use crate::{
    history::Recorder,
    network::Namespace,
    nodes::{Clock, Disk, Place},
};

/// Whether nodes have wall clocks that can be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WallClocks {
    /// The machine's.
    Machine,
    /// Each its own.
    Own,
}

/// What a fleet is made of.
#[derive(Debug)]
pub struct FleetPlan<'a> {
    /// Name of the run, which its processes carry.
    pub run: &'a str,
    /// Directory of the run.
    pub directory: &'a Path,
    /// How many of the nodes are learners.
    pub learners: usize,
    /// The size of each disk.
    pub disk_mebibytes: u64,
    /// Raft entries after which a node makes a snapshot.
    pub snapshot_entries: u64,
    /// The clock that the nodes use.
    pub clocks: WallClocks,
    /// Where the programs are.
    pub binaries: Binaries,
    /// A bug that the nodes have.
    pub planted: Option<&'a str>,
    /// Directory of an earlier release, with whose programs the nodes begin.
    pub earlier: Option<&'a Path>,
    /// Apply version under which the ledger begins.
    pub apply_version: u32,
}

impl Fleet {
    /// Makes keys, certificates, configurations and disks for nodes in `namespaces`. Nothing runs
    /// yet.
    ///
    /// # Errors
    /// When files or disks cannot be made.
    pub fn prepare(
        fleet_plan: FleetPlan<'_>,
        namespaces: Vec<Namespace>,
        recorder: Recorder,
    ) -> Result<Self> {
        let mut nodes: Vec<PlannedNode> = (0..namespaces.len())
            .map(|slot| planned(Place(slot), slot as u64 + 1))
            .collect();
        let voters = nodes.len().saturating_sub(fleet_plan.learners);
        let learners = nodes.split_off(voters);
        let mut plan = Plan::create_at(&fleet_plan.directory.join("cluster"), nodes, Tls::Mutual)?;
        plan.begin_under(fleet_plan.apply_version)?;
        let learner_keys = learners
            .iter()
            .map(|node| plan.add_node_at(node))
            .collect::<Result<_>>()?;
        plan.write_profiles()?;
        for directory in ["logs", "disks", "clocks"] {
            fs::create_dir_all(fleet_plan.directory.join(directory))?;
        }
        let mut fleet = Self {
            voters,
            learner_keys,
            next_id: namespaces.len() as u64 + 1,
            stations: Vec::new(),
            surprises: Vec::new(),
            policies: vec![Policy::parse(&fs::read(plan.policy())?)?],
            recorder,
            run: fleet_plan.run.to_owned(),
            directory: fleet_plan.directory.to_owned(),
            binaries: fleet_plan.binaries,
            planted: fleet_plan.planted.map(str::to_owned),
            earlier: fleet_plan.earlier.map(Binaries::in_directory),
            measured: Instant::now(),
            snapshot_entries: fleet_plan.snapshot_entries,
            plan,
        };
        for (slot, namespace) in namespaces.into_iter().enumerate() {
            let station = fleet.station(
                Place(slot),
                namespace,
                fleet_plan.disk_mebibytes,
                fleet_plan.clocks,
            )?;
            fleet.stations.push(station);
        }
        if fleet_plan.learners > 0 {
            fleet.write_policy()?;
        }
        Ok(fleet)
    }

    fn station(
        &self,
        slot: Place,
        namespace: Namespace,
        mebibytes: u64,
        clocks: WallClocks,
    ) -> Result<NodeHost> {
        let node = self
            .plan
            .nodes
            .get(slot.0)
            .context("a place without a node")?
            .clone();
        let image = self
            .directory
            .join("disks")
            .join(format!("place-{}.img", slot.0));
        let disk = Disk::create(&image, &self.plan.root.join(&node.name), mebibytes)?;
        let clock = match clocks {
            WallClocks::Machine => None,
            WallClocks::Own => Some(Clock::right(
                &self.directory.join("clocks").join(slot.0.to_string()),
            )?),
        };
        let station = NodeHost {
            slot,
            node,
            disk,
            clock,
            namespace,
            process: None,
            expected: Vec::new(),
            has_damaged_payloads: false,
            replacing: None,
            last_code: None,
            snapshots: SnapshotWatch::default(),
        };
        self.configure(&station.node)?;
        Ok(station)
    }

    pub(in crate::nodes) fn configure(&self, node: &PlannedNode) -> Result<()> {
        self.plan.configure(
            node,
            &format!("snapshot_entries = {}", self.snapshot_entries),
        )
    }
}
