//! The simulation finds nothing in the real code, and is deterministic.

use proofline_simulation::{Knobs, Topology, simulate, simulate_all};

const SEEDS: u64 = 25;

#[test]
fn seeds_pass() {
    let summary = simulate_all(0..5, 0, None, |_| ()).unwrap();
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);

    let seen = summary.counts;
    assert!(
        seen.crashes > 0 && seen.partitions > 0 && seen.acknowledged > 0,
        "{summary}"
    );
    assert_eq!(seen.rejected_appends, 0);
}

mod slow {
    use super::*;

    #[test]
    fn trace_is_deterministic_per_seed() {
        let [one, again, other] = [7, 7, 8].map(|seed| simulate(seed, None, true).unwrap());
        let first = one
            .trace
            .iter()
            .zip(&again.trace)
            .position(|(left, right)| left != right);
        assert_eq!(
            first.and_then(|at| Some((one.trace.get(at)?, again.trace.get(at)?))),
            None
        );
        assert_eq!(one, again);
        assert_ne!(one.hash, other.hash);
    }
}

mod exhaustive {
    use super::*;

    #[test]
    fn campaign_passes_and_covers_each_fault() {
        let summary = simulate_all(0..SEEDS, 2, None, |_| ()).unwrap();
        assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
        assert_eq!((summary.seeds, summary.twice), (SEEDS, 2));
        let seen = summary.counts;
        // A campaign in which nothing happens proves nothing.
        let counts = [
            seen.crashes,
            seen.partitions,
            seen.stalls,
            seen.failed_syncs,
            seen.installs,
            seen.purges,
            seen.lost_writes,
        ];
        assert!(counts.iter().all(|count| *count > SEEDS / 10), "{summary}");
        assert_eq!(
            seen.rejected_appends, 0,
            "receivers reject nothing that a correct leader sends"
        );
        for topology in [Topology::Three, Topology::Five, Topology::ThreeAndLearner] {
            assert!(
                (0..SEEDS)
                    .filter(|seed| Knobs::draw(*seed).topology == topology)
                    .count() as u64
                    > SEEDS / 10,
                "{topology:?}"
            );
        }
        assert!(
            seen.terms > 3 * SEEDS && seen.acknowledged > 50 * SEEDS,
            "{summary}"
        );
    }
}
