//! The simulation finds every planted bug. `make faults` runs these.

use proofline_simulation::{
    Knobs, SimulatedBug, SimulatedFault, SimulationError, Topology, simulate,
};

/// Runs seeds with a planted fault until one finds it, and says which.
fn found_within(seeds: u64, planted: SimulatedBug) {
    let finds = |seed: &u64| {
        let run = simulate(*seed, Some(planted), false);
        assert!(
            !matches!(run, Err(SimulationError::Start(_))),
            "a simulation that cannot start finds nothing"
        );
        // The library panics where it finds what it takes for impossible.
        run.map_or(true, |run| !run.found.is_empty())
    };
    let first = (0..seeds).find(finds);
    println!("{planted:?}: found by seed {first:?}");
    assert!(
        first.is_some(),
        "{planted:?} was not found within {seeds} seeds"
    );
}

/// Finds a seed in which logs diverge without both checks of a deposed leader's appends, and runs
/// it again with one or both.
fn either_check_stops_a_deposed_leader(topology: Topology) {
    let can_happen = |knobs: Knobs| {
        knobs.topology == topology
            && knobs.cuts_reject
            && knobs.faults.contains(&SimulatedFault::Split)
    };
    let run = |seed, planted| simulate(seed, planted, false).unwrap();
    let diverges = |seed: &u64| {
        run(*seed, Some(SimulatedBug::DeposedLeaderSends))
            .found
            .iter()
            .any(|it| it.starts_with("log matching"))
    };
    let seed = (0..)
        .filter(|seed| can_happen(Knobs::draw(*seed)))
        .take(20)
        .find(diverges);
    let seed = seed.unwrap_or_else(|| panic!("{topology:?}: not found within twenty seeds"));
    println!("{topology:?}: found by seed {seed}");
    for (planted, is_rejected) in [
        (None, false),
        (Some(SimulatedBug::ReceiverUnchecked), false),
        (Some(SimulatedBug::SenderUnchecked), true),
    ] {
        let run = run(seed, planted);
        assert_eq!(
            (run.found, run.counts.rejected_appends > 0),
            (Vec::new(), is_rejected),
            "seed {seed}, {planted:?}"
        );
    }
}

#[test]
fn deposed_leader_is_caught_with_five_voters() {
    either_check_stops_a_deposed_leader(Topology::Five);
}

#[test]
fn deposed_leader_is_caught_at_a_learner() {
    either_check_stops_a_deposed_leader(Topology::ThreeAndLearner);
}

#[test]
fn ack_before_sync_is_caught() {
    found_within(10, SimulatedBug::AcknowledgedBeforeSync);
}

#[test]
fn apply_or_announce_before_sync_is_caught() {
    found_within(10, SimulatedBug::CommittedBeforeOwnSync);
    found_within(50, SimulatedBug::AnnouncedBeforeOwnSync);
}

#[test]
fn unpersisted_vote_is_caught() {
    found_within(10, SimulatedBug::VoteNotPersisted);
}

#[test]
fn purge_before_snapshot_install_is_caught() {
    found_within(100, SimulatedBug::CutBeforeInstalled);
}

#[test]
fn silent_leader_during_snapshot_is_caught() {
    found_within(100, SimulatedBug::SilentWhileSending);
}

#[test]
fn snapshot_that_forgets_batches_is_caught() {
    found_within(20, SimulatedBug::SnapshotForgetsBatches);
}
