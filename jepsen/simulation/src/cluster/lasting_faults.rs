//! Faults of the network that spare the links within one majority. Each lasts until the cluster has
//! written, so healing cannot hide that it was stuck.

use std::time::Duration;

use tokio::time::sleep;

use super::world::{SimulationWorld, until};
use crate::random::Random;

/// Longer than a lease, during which even a leader that is cut off proposes.
const SETTLES_AFTER: Duration = Duration::from_secs(1);
const WRITES_WITHIN: Duration = Duration::from_secs(30);

/// What happens to the links outside the majority.
#[derive(Clone, Copy, Debug)]
enum LastingFault {
    Delay {
        round_trip_ms: u64,
    },
    /// All are cut, but for one between the leader and a node of the majority.
    Bridge,
    /// Each direction of each is cut by chance.
    RandomCuts,
}

/// Injects one fault of each kind into a healed cluster.
pub(super) async fn hold_each(world: &SimulationWorld) {
    let lot = &mut Random::new(world.seed, "lasting faults");

    // Most delays are near a heartbeat or a lease, where a leader is neither sound nor gone.
    let longest_ms = if lot.below(4) == 0 { 4_000 } else { 1_000 };
    let delay = LastingFault::Delay {
        round_trip_ms: lot.between(200, longest_ms),
    };

    for fault in [delay, LastingFault::Bridge, LastingFault::RandomCuts] {
        let majority = inject(world, fault, lot);
        world.record(&format!("lasting fault {fault:?} around {majority:?}"));
        sleep(SETTLES_AFTER).await;

        // Each collector may still get the answer to an earlier batch.
        let earlier = world.shared().counts.acknowledged + world.knobs.collectors;
        if !until(WRITES_WITHIN, || {
            world.shared().counts.acknowledged > earlier
        })
        .await
        {
            world.find(format!(
                "liveness: {majority:?} wrote nothing within {WRITES_WITHIN:?} under {fault:?}"
            ));
        }

        let mut shared = world.shared();
        shared.cut.clear();
        shared.delays_us.clear();
    }
}

/// Returns the majority that it spares. The leader is in it only if there is none without.
fn inject(world: &SimulationWorld, fault: LastingFault, lot: &mut Random) -> Vec<u64> {
    let leader = world.leader();
    let voters = world.knobs.topology.voters();
    let mut running: Vec<u64> = (1..=voters)
        .filter(|node| world.running(*node).is_some())
        .collect();
    running.sort_by_cached_key(|node| (Some(*node) == leader, lot.next()));
    let majority: Vec<u64> = running
        .into_iter()
        .zip(0..=voters / 2)
        .map(|(node, _)| node)
        .collect();

    let bridge = [leader, majority.first().copied()];
    let links = world
        .nodes()
        .flat_map(|from| world.nodes().map(move |to| (from, to)));
    let mut shared = world.shared();
    for link @ (from, to) in links {
        if from == to || (majority.contains(&from) && majority.contains(&to)) {
            continue;
        }

        let is_cut = match fault {
            LastingFault::Delay { round_trip_ms } => {
                shared.delays_us.insert(link, round_trip_ms * 500);
                false
            }
            LastingFault::Bridge => !(bridge.contains(&Some(from)) && bridge.contains(&Some(to))),
            LastingFault::RandomCuts => lot.below(2) == 0,
        };
        shared.cut.insert(link, is_cut.into());
    }
    majority
}
