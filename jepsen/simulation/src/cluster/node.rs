//! A simulated node: startup, crash, and handling of client requests.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy, async_runtime::WatchReceiver as _};
use proofline_node::raft::{
    check_quorum::step_down_without_quorum,
    clock_guard::{ClockStatus, ClockVerdict},
    inbox::{SubmissionError, SubmissionResult, inbox},
    leadership::{self, Leadership},
    proposer::{ProposalGates, propose},
    replica::{ElectionSlice, Member, Raft, RaftTimeouts, SnapshotEntries, raft_config},
};
use proofline_node::raft_types::founding_entry;
use proofline_proto::peer::item;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    disk::LogWrite,
    journal::SimulatedJournal,
    link::LinkFactory,
    network::{RpcRequest, admit, call, proposed},
    world::{
        Incarnation, ORIGIN, RunningNode, SimulatedMachine, SimulatedRaft, SimulationWorld, crash,
        open,
    },
};
use crate::{
    history::{Mark, NodeId},
    random::Random,
};

/// As the nodes wait for an election, and for what the leader acknowledged.
const LEADER_WITHIN: Duration = Duration::from_secs(3);
const APPLIED_WITHIN: Duration = Duration::from_secs(10);

/// Starts a node from its disk. Returns whether it runs.
pub(super) async fn start(world: &Arc<SimulationWorld>, node: u64) -> bool {
    if world.running(node).is_some() || world.shared().gone.contains(&node) {
        return false;
    }
    let started = start_on(world, node).await;
    if let Err(why) = &started {
        world.find(format!("node {node} does not start: {why}"));
    }
    started.is_ok()
}

async fn start_on(world: &Arc<SimulationWorld>, node: u64) -> Result<(), String> {
    let (life, stall) = Incarnation::new(node, world.now_ns());
    let disk = world.disk(node);
    let is_founding = {
        let mut disk = open(&disk);
        disk.follow_state()?;
        let vote = disk.log.vote;
        world.shared().watch.restarted(node, vote);

        let voters = 1..=world.knobs.topology.voters();
        let is_founding = voters.contains(&node) && vote.is_none() && disk.log.last().is_none();
        if is_founding {
            let members = voters.map(|node| (node, member(node))).collect();
            disk.write(LogWrite::Append(vec![founding_entry(members)]));
            disk.sync();
        }
        is_founding
    };
    world.record(&format!("node {node} starts"));
    let (applied_sender, applied) = watch::channel(None);
    let machine = SimulatedMachine::open(world, &life, applied_sender)?;
    let journal = SimulatedJournal {
        world: Arc::clone(world),
        life: life.clone(),
        disk,
        unsynced: watch::Sender::default(),
    };
    let links = LinkFactory {
        world: Arc::clone(world),
        life: life.clone(),
    };
    let config = config(world, slice(world, node))?;
    let raft = Raft::new(node, Arc::new(config), links, journal, machine)
        .await
        .map_err(|error| error.to_string())?;
    let (leads, leadership) = watch::channel(Leadership::default());
    let shutdown = CancellationToken::new();
    tokio::spawn(leadership::follow(
        raft.clone(),
        watch::channel(false).1,
        leads,
        shutdown.clone(),
    ));

    tokio::spawn(step_down_without_quorum(raft.clone(), shutdown.clone()));
    let (inbox, outbox) = inbox();
    // The guard itself asks over gRPC, and is not simulated: clocks are off by what it lets pass.
    let (_, clock) = watch::channel(ClockStatus::judged(ClockVerdict::Agrees));
    let gates = ProposalGates {
        leadership: leadership.clone(),
        clock,
        wall: world.wall(node),
    };
    tokio::spawn(propose(raft.clone(), outbox, gates, shutdown.clone()));
    let running = RunningNode {
        raft: raft.clone(),
        life: life.clone(),
        stall: Arc::new(stall),
        inbox,
        leadership,
        applied,
        shutdown,
    };
    world.shared().running.insert(node, running);
    world.mark(Mark::Started { node: NodeId(node) });
    tokio::spawn(observe(Arc::clone(world), raft.clone(), life));
    if is_founding {
        drop(raft.trigger().elect(true).await);
    }
    Ok(())
}

fn slice(world: &SimulationWorld, node: u64) -> ElectionSlice {
    let nodes = NonZeroU64::new(world.knobs.topology.nodes()).unwrap_or(NonZeroU64::MIN);
    ElectionSlice {
        position: node.saturating_sub(1),
        nodes,
        timeouts: RaftTimeouts::DEFAULT,
    }
}

/// The real tuning, but for shorter logs, and for the election timeout: the library draws one of
/// its own lot from the range, so the seed draws it here and leaves no choice.
fn config(world: &SimulationWorld, slice: ElectionSlice) -> Result<Config, String> {
    let mut config =
        raft_config(ORIGIN, slice, SnapshotEntries::DEFAULT).map_err(|error| error.to_string())?;
    let entries = world.knobs.snapshot_entries;
    config.snapshot_policy = SnapshotPolicy::LogsSinceLast(entries);
    config.max_in_snapshot_log_to_keep = entries / 2;
    config.replication_lag_threshold = entries * 2;
    config.purge_batch_size = (entries / 2).max(1);
    let lot = &mut Random::new(world.seed ^ world.now_ns(), "election");
    config.election_timeout_min =
        lot.between(config.election_timeout_min, config.election_timeout_max - 1);
    config.election_timeout_max = config.election_timeout_min + 1;
    config.validate().map_err(|error| error.to_string())
}

fn member(node: u64) -> Member {
    Member {
        name: format!("proofline.test/node-{node}"),
        peer_address: format!("node-{node}:1"),
        client_address: format!("node-{node}:2"),
    }
}

/// Asks the current leader to add each non-voter as a learner, and retries until that is committed.
pub(super) async fn add_learners(world: Arc<SimulationWorld>) {
    for learner in world
        .nodes()
        .filter(|node| *node > world.knobs.topology.voters())
    {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let Some(leader) = world.leader().and_then(|leader| world.running(leader)) else {
                continue;
            };
            let adding = leader.raft.add_learner(learner, member(learner), false);
            if matches!(tokio::time::timeout(LEADER_WITHIN, adding).await, Ok(Ok(_))) {
                break;
            }
        }
    }
}

/// Follows what Raft says of itself, and ends the node when Raft ends.
async fn observe(world: Arc<SimulationWorld>, raft: SimulatedRaft, life: Incarnation) {
    let mut metrics = raft.metrics();
    let (mut term, mut applied) = (0, None);
    loop {
        let seen = metrics.borrow_and_update().clone();
        if !life.is_alive() {
            return;
        }
        if seen.running_state.is_err() {
            world.record(&format!("node {} stops by itself", life.node));
            return crash(&world, life.node);
        }
        if seen.current_term < term || seen.last_applied < applied {
            world.find(format!(
                "node {} goes back from term {term}, {applied:?}",
                life.node
            ));
        }
        (term, applied) = (seen.current_term, seen.last_applied);
        if seen.current_leader == Some(life.node)
            && world.shared().watch.leads(term, life.node, life.began_ns)
        {
            world.record(&format!("node {} leads in term {term}", life.node));
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Submits an item as a node does it for a client: here when it leads, else at the leader; the
/// answer comes once this node has applied it.
pub(super) async fn submit(
    world: &Arc<SimulationWorld>,
    node: &RunningNode,
    item: item::Item,
) -> SubmissionResult {
    let known = |seen: &Leadership| matches!(seen, Leadership::Here | Leadership::Other(_));
    let mut leadership = node.leadership.clone();
    let Ok(Ok(seen)) = tokio::time::timeout(LEADER_WITHIN, leadership.wait_for(known))
        .await
        .map(|seen| seen.map(|seen| *seen))
    else {
        return Err(SubmissionError::NotLeader);
    };
    let Leadership::Other(leader) = seen else {
        return admit(node, item)?.result().await;
    };
    let answer = proposed(
        call(
            world,
            &node.life,
            leader,
            RpcRequest::Propose(Box::new(item)),
        )
        .await,
    )?;
    let mut applied = node.applied.clone();
    let reached = applied.wait_for(|applied| *applied >= Some(answer.log_index.0));
    match tokio::time::timeout(APPLIED_WITHIN, reached).await {
        Ok(Ok(_)) => Ok(answer),
        Ok(Err(_)) | Err(_) => Err(SubmissionError::FateUnknown),
    }
}
