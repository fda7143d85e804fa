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
fn a_deposed_leader_that_keeps_sending_is_found_among_five_voters() {
    either_check_stops_a_deposed_leader(Topology::Five);
}

#[test]
fn a_deposed_leader_that_keeps_sending_is_found_at_a_learner() {
    either_check_stops_a_deposed_leader(Topology::ThreeAndLearner);
}

#[test]
fn a_log_that_acknowledges_before_it_syncs_is_found_within_ten_seeds() {
    found_within(10, SimulatedBug::AcknowledgedBeforeSync);
}

#[test]
fn a_leader_that_applies_or_announces_before_its_own_sync_is_found() {
    found_within(10, SimulatedBug::CommittedBeforeOwnSync);
    found_within(50, SimulatedBug::AnnouncedBeforeOwnSync);
}

#[test]
fn a_vote_that_is_not_persisted_is_found_within_ten_seeds() {
    found_within(10, SimulatedBug::VoteNotPersisted);
}

#[test]
fn a_log_that_is_cut_before_its_snapshot_is_installed_is_found_within_a_hundred_seeds() {
    found_within(100, SimulatedBug::CutBeforeInstalled);
}

#[test]
fn a_leader_that_is_silent_while_it_sends_a_snapshot_is_found_within_twenty_seeds() {
    found_within(20, SimulatedBug::SilentWhileSending);
}

#[test]
fn a_snapshot_that_forgets_which_batches_there_were_is_found_within_twenty_seeds() {
    found_within(20, SimulatedBug::SnapshotForgetsBatches);
}
