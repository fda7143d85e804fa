//! Injects and heals the faults of a simulated cluster.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    SimulatedFault as Fault,
    node::start,
    world::crash,
    world::{SimulationWorld, open},
};
use crate::random::Random;

/// Injects faults for as long as the safety phase lasts. Temporary faults heal by themselves.
pub(super) async fn inject_faults(world: &Arc<SimulationWorld>) {
    let lot = &mut Random::new(world.seed, "faults");
    let until = world.knobs.safety_ms * 1_000_000;
    while world.now_ns() < until {
        let every = world.knobs.fault_every_ms;
        tokio::time::sleep(Duration::from_millis(lot.between(every / 2, every * 3 / 2))).await;
        let Some(fault) = lot.one_of(&world.knobs.faults).copied() else {
            return;
        };
        inject(world, fault, lot).await;
    }
}

async fn inject(world: &Arc<SimulationWorld>, fault: Fault, lot: &mut Random) {
    let any = lot.between(1, world.knobs.topology.nodes());
    let leader = world.leader().unwrap_or(any);
    let others = |node: u64| world.nodes().filter(move |other| *other != node);
    let long = Duration::from_millis(lot.between(100, 2_500));
    world.record(&format!("fault {fault:?}"));
    match fault {
        Fault::Crash => crash_for_a_while(world, any, long),
        Fault::CrashLeader => crash_for_a_while(world, leader, long),
        Fault::CrashAll => {
            for node in world.nodes() {
                crash_for_a_while(world, node, Duration::from_millis(lot.between(50, 1_000)));
            }
        }
        Fault::Stall => stall(world, any, long),
        Fault::Isolate => cut(
            world,
            others(any)
                .flat_map(|other| [(any, other), (other, any)])
                .collect(),
            long,
        ),
        Fault::IsolateLeader => cut(
            world,
            others(leader)
                .flat_map(|other| [(leader, other), (other, leader)])
                .collect(),
            long,
        ),
        Fault::Bridge => {
            let other = any % world.knobs.topology.nodes() + 1;
            cut(world, vec![(any, other), (other, any)], long);
        }
        Fault::Deaf => cut(world, others(any).map(|other| (any, other)).collect(), long),
        Fault::Split => split(world, leader, lot).await,
        Fault::ClockSet => {
            let most = world.knobs.clock_off_ms_max;
            let off = i64::try_from(lot.between(0, most)).unwrap_or(0)
                - i64::try_from(most / 2).unwrap_or(0);
            world.shared().clocks_off.insert(any, off);
        }
    }
}

fn crash_for_a_while(world: &Arc<SimulationWorld>, node: u64, long: Duration) {
    crash(world, node);
    let world = Arc::clone(world);
    tokio::spawn(async move {
        tokio::time::sleep(long).await;
        start(&world, node).await;
    });
}

fn stall(world: &Arc<SimulationWorld>, node: u64, long: Duration) {
    let Some(running) = world.running(node) else {
        return;
    };
    world.shared().counts.stalls += 1;
    running.stall.send_replace(true);
    tokio::spawn(async move {
        tokio::time::sleep(long).await;
        running.stall.send_replace(false);
    });
}

/// Returns once all three parts are connected again.
async fn split(world: &Arc<SimulationWorld>, leader: u64, lot: &mut Random) {
    let mut rest: Vec<u64> = world.nodes().filter(|node| *node != leader).collect();
    // A learner has the highest id, and only with it is a pair among three voters a minority.
    let partner = rest.remove(if lot.below(4) > 0 {
        rest.len() - 1
    } else {
        lot.index_below(rest.len())
    });
    let links = |node: u64, others: &[u64]| {
        others
            .iter()
            .flat_map(|other| [(node, *other), (*other, node)])
            .collect()
    };
    let began = Instant::now();
    let [of_leader, of_partner] =
        [lot.between(1_800, 2_400), lot.between(2_200, 3_000)].map(Duration::from_millis);
    cut(world, links(leader, &rest), of_leader);
    cut(world, links(partner, &rest), of_partner);
    // The pair stays together until it has an entry that the others lack, and for about the time
    // that its acknowledgement takes.
    let last = |node: u64| open(&world.disk(node)).log.last();
    let shares_an_entry = async {
        while rest.iter().any(|other| last(*other) >= last(partner)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    drop(tokio::time::timeout(Duration::from_millis(300), shares_an_entry).await);
    tokio::time::sleep(Duration::from_micros(lot.between(
        1_000,
        3_000 + 2 * (world.knobs.delay_us_max + world.knobs.sync_us_max),
    )))
    .await;
    cut(
        world,
        links(leader, &[partner]),
        of_leader.saturating_sub(began.elapsed()),
    );
    tokio::time::sleep_until(began + of_leader.max(of_partner)).await;
}

fn cut(world: &Arc<SimulationWorld>, links: Vec<(u64, u64)>, long: Duration) {
    let change = |world: &SimulationWorld, by: i64| {
        let mut shared = world.shared();
        for link in &links {
            let cuts = shared.cut.entry(*link).or_default();
            *cuts = cuts.saturating_add_signed(by);
        }
    };
    change(world, 1);
    world.shared().counts.partitions += 1;
    let (world, links) = (Arc::clone(world), links.clone());
    tokio::spawn(async move {
        tokio::time::sleep(long).await;
        let mut shared = world.shared();
        for link in links {
            let cuts = shared.cut.entry(link).or_default();
            *cuts = cuts.saturating_sub(1);
        }
    });
}

/// Heals all faults and starts every node, except the one that some seeds lose permanently.
pub(super) async fn heal(world: &Arc<SimulationWorld>) {
    world.record("healed");
    if world.knobs.leaves_one {
        let gone = Random::new(world.seed, "gone").between(1, world.knobs.topology.nodes());
        crash(world, gone);
        world.shared().gone.insert(gone);
    }
    {
        let mut shared = world.shared();
        shared.is_broken = false;
        shared.cut.clear();
        for running in shared.running.values() {
            running.stall.send_replace(false);
        }
    }
    for node in world.nodes() {
        start(world, node).await;
    }
}
