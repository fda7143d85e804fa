//! The counts that repeat, and the roots that no cache may change.

use proofline_ledger::KeyIndex;

use crate::{costs::Stage, replica::Replica};

/// Returns the roots after 2,400 events, and each stage's lookups and rows.
fn run(before_each_group: fn(&mut Replica)) -> ([proofline_ledger::Hash; 3], [(u64, u64); 3]) {
    let directory = tempfile::tempdir().unwrap();
    let mut replica = Replica::open(directory.path(), crate::submissions::Load::Varied).unwrap();
    for _ in 0..6 {
        before_each_group(&mut replica);
        replica.append(400).unwrap();
        replica.commit().unwrap();
        replica.drain().unwrap();
    }

    let costs = [Stage::Apply, Stage::Write, Stage::Index].map(|stage| replica.costs.0[&stage]);
    (replica.roots(), costs.map(|cost| (cost.lookups, cost.rows)))
}

#[test]
fn varied_events_take_the_known_lookups_and_rows() {
    // The Bloom filter has a random seed, so a false positive sometimes adds a lookup.
    let fewest = (0..3).map(|_| run(|_| ()).1).min();
    assert_eq!(fewest, Some([(3_789, 0), (0, 22_825), (12, 11_544)]));
}

#[test]
fn caches_save_lookups_and_change_no_root() {
    let without_a_cache: [fn(&mut Replica); 3] = [
        |replica| replica.ledger.evict_rows(true),
        |replica| replica.ledger.evict_rows(false),
        |replica| replica.index = KeyIndex::open(&replica.state).unwrap(),
    ];

    let (roots, counts) = run(|_| ());
    for (other_roots, other_counts) in without_a_cache.map(run) {
        assert_eq!(other_roots, roots);
        assert!(other_counts > counts, "{other_counts:?}, {counts:?}");
    }
}
