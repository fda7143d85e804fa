//! A read costs what it returns, and gives what the slow way gives.

use proofline_ledger::{
    BatchTree, Change, Changes, EntryIndex, LogTree, MapStore, SignedBatch, Store as _, Table,
    find_sessions, listing,
};
use proofline_proto::v1::{self, command::Action};

use crate::listings::CountingStore;
use crate::world::*;

pub fn raise(world: &mut World) {
    let raise = v1::RaiseApplyVersion {
        to: 5,
        reason: String::new(),
    };
    world
        .command(&[ALICE, BOB], Action::RaiseApplyVersion(raise))
        .unwrap();
}

pub fn person_event(session: &str, subject: &str) -> v1::Event {
    let mut event = event(session, "a");
    event.attribution.as_mut().unwrap().initiator = Some(human(subject));
    event
}

/// Returns the sessions, and the number of rows that were read.
fn sessions_of(store: &MapStore, subjects: &[&str], limit: usize) -> (Vec<String>, usize) {
    let filter = v1::SessionFilter {
        subjects: subjects.iter().map(|it| (*it).to_owned()).collect(),
        ..Default::default()
    };
    let mut request = v1::FindSessionsRequest {
        tenant_id: TENANT.to_owned(),
        filter: Some(filter),
        summaries_only: true,
        ..Default::default()
    };

    let (counted, mut found) = (CountingStore::new(store), Vec::new());
    loop {
        let page = find_sessions(
            &counted,
            &request,
            limit,
            listing::head(store).unwrap().size,
        )
        .unwrap();
        found.extend(
            page.sessions
                .into_iter()
                .map(|it| it.session.unwrap().session_id),
        );

        request.before = page.next_before;
        if request.before == 0 {
            return (found, counted.rows.get());
        }
    }
}

#[test]
fn persons_sessions_cost_the_same_in_a_larger_ledger() {
    let (mut world, mut collector) = World::with_collector();
    raise(&mut world);

    let costs = [1, 200].map(|count| {
        let events = (0..count).flat_map(|n| {
            [
                person_event("own", "ada"),
                person_event(&format!("other-{n}"), "bob"),
            ]
        });
        collector.append(&mut world, events.collect()).unwrap();
        sessions_of(&world.store, &["ada"], 100)
    });
    assert_eq!(costs[0].0, ["own"]);
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn persons_sessions_are_whole_across_the_upgrade() {
    let (mut world, mut collector) = World::with_collector();
    let before = vec![
        unattributed("s0"),
        person_event("s1", "ada"),
        person_event("s2", "bob"),
    ];
    collector.append(&mut world, before).unwrap();
    raise(&mut world);
    assert_eq!(sessions_of(&world.store, &["ada"], 9).0, ["s1"]);

    // Two sessions get their person late, one of them from before the upgrade.
    let after = vec![
        person_event("s0", "ada"),
        unattributed("s3"),
        person_event("s4", "bob"),
        person_event("s5", "ada"),
        person_event("s3", "ada"),
        person_event("s6", "eve"),
    ];
    collector.append(&mut world, after).unwrap();

    for limit in [1, 2, 9] {
        assert_eq!(
            sessions_of(&world.store, &["ada"], limit).0,
            ["s5", "s3", "s1", "s0"]
        );
        assert_eq!(
            sessions_of(&world.store, &["bob", "eve", "bob"], limit).0,
            ["s6", "s4", "s2"]
        );
    }
}

#[test]
fn path_in_a_large_batch_reads_one_group() {
    let (mut world, mut collector) = World::with_collector();
    for count in [1, 2, 16, 17, 24, 25, 100] {
        let receipt = collector
            .append(
                &mut world,
                (0..count).map(|n| event(&format!("s{n}"), "a")).collect(),
            )
            .unwrap();
        let Some(v1::entry_core::Body::Event(recorded)) = world.entry(receipt.first_index).body
        else {
            panic!()
        };
        let at = recorded.at.unwrap();
        let whole = SignedBatch::find(&world.store, &at).unwrap();

        for offset in 0..=count {
            let counted = CountingStore::new(&world.store);
            let path = BatchTree::open(&counted, &at)
                .unwrap()
                .path(&counted, offset);
            assert_eq!(path.ok(), whole.path(offset), "{offset} of {count}");
            assert!(
                counted.entries.get() <= 8 || count <= 16,
                "{offset} of {count}"
            );
        }
    }
}

#[test]
fn log_paths_are_the_same_without_inner_roots() {
    let (mut world, mut collector) = World::with_collector();
    for _ in 0..6 {
        collector
            .append(&mut world, (0..100).map(|_| event("s", "a")).collect())
            .unwrap();
        world.reopen();
    }

    let rows = [0_u64, 1].map(|tile| Change {
        table: Table::LogHashes,
        key: [&[0], &tile.to_be_bytes()[..]].concat(),
        value: None,
    });
    for row in &rows {
        assert_eq!(
            world.store.get(row.table, &row.key).unwrap().unwrap().len(),
            16 * 32
        );
    }
    let mut released = world.store.clone();
    released.commit(Changes { rows: rows.into() });

    let size = world.ledger.tree_size();
    for index in (0..size.0).step_by(7).map(EntryIndex) {
        let [new, old] = [&world.store, &released]
            .map(|store| LogTree::new(store, size).inclusion_path(index).unwrap());
        assert_eq!(new, old, "{index}");
    }
}
