//! A replay from a log's starting state ends where one of all logs does, or refuses.

use proofline_ledger::limits::RECENT_ENTRIES_INHERITED;
use proofline_ledger::{
    Change, Changes, Direction, KeyRange, MapStore, Outcome, Replay, StartingState, Store as _,
    Table, check_swept,
};
use proofline_proto::{peer::item::Item, v1};
use proofline_testing::quick_or_full;
use proptest::prelude::*;

use crate::bounded_state::{raise, under_version_4};
use crate::completeness::commitment;
use crate::facts::{intent, outcome};
use crate::replays::{Script, step};
use crate::succession::{end, succeed, sweep};
use crate::world::*;

/// Ends the log, and returns the starting state of its successor, in small pages, and its size.
fn end_log(world: &mut World) -> (Vec<Change>, u64) {
    let ending = end(world);
    let selection = StartingState::from_ended(&world.store).unwrap();

    let (mut rows, mut from) = (Vec::new(), (Table::Head, Vec::new()));
    loop {
        let page = selection.page(&world.store, from.0, &from.1, 30_000);
        let page = page.unwrap();
        let Some(last) = page.last() else { break };

        from = (
            Table::named(&last.table).unwrap(),
            [&last.key[..], &[0]].concat(),
        );
        rows.extend(page.into_iter().map(|row| Change {
            table: Table::named(&row.table).unwrap(),
            key: row.key,
            value: Some(row.value),
        }));
    }

    let size = succeed(world, ending).unwrap().size;
    let committed = world.apply(Item::Commitment(commitment(world)));
    assert!(matches!(committed, Outcome::Committed(_)));
    (rows, size)
}

/// Replays the world's last log alone.
fn replay(rows: Vec<Change>, sizes: &[u64], world: &World) -> Result<MapStore, String> {
    let mut store = MapStore::default();
    store.commit(Changes { rows });
    check_swept(&store, sizes).map_err(|error| error.to_string())?;

    let mut replay = Replay::after_ended_log(store).map_err(|error| error.to_string())?;
    for entry in world.entries() {
        replay
            .push(entry.into())
            .map_err(|error| error.to_string())?;
    }
    let (ledger, store) = replay.finish().map_err(|error| error.to_string())?;
    assert_eq!(ledger.state_digest(), world.ledger.state_digest());
    Ok(store)
}

#[track_caller]
fn assert_same_rows(store: MapStore, world: &mut World) {
    let mut restored = World::empty();
    restored.store = store;
    sweep(&mut restored);
    sweep(world);

    for table in Table::ALL.into_iter().filter(|table| !table.is_left()) {
        let rows = |store: &MapStore| {
            let range = KeyRange {
                from: &[],
                to: &[u8::MAX; 64],
            };
            store
                .scan(table, range, Direction::Ascending, usize::MAX)
                .unwrap()
        };
        assert!(rows(&restored.store) == rows(&world.store), "{table:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(8, 32)))]

    #[test]
    fn last_log_alone_gives_the_same_state(parts in prop::collection::vec(prop::collection::vec(step(), 10..40), 2..4)) {
        let mut script = Script::new();
        raise(&mut script.world);
        let (mut rows, mut sizes) = (Vec::new(), Vec::new());
        for (number, steps) in parts.iter().enumerate() {
            if number > 0 {
                let size;
                (rows, size) = end_log(&mut script.world);
                sizes.push(size);
                script.lanes.iter_mut().for_each(|lane| lane.origin = script.world.origin());
            }
            steps.iter().for_each(|step| script.carry_out(step));
        }

        let store = replay(rows, &sizes, &script.world).map_err(TestCaseError::fail)?;
        assert_same_rows(store, &mut script.world);
    }
}

fn call(id: u8) -> v1::Event {
    let mut event = intent("s", id, "query", Vec::new());
    if let Some(v1::event::Body::ActionIntent(intent)) = &mut event.body {
        intent.action_digest = vec![id; 32];
    }
    event
}

#[test]
fn long_log_leaves_only_recent_and_referred_entries() {
    let (mut world, mut collector) = under_version_4();
    let done = outcome(&call(2), v1::OutcomeStatus::Succeeded);
    let events = vec![call(1), call(2), done];
    let open = collector.append(&mut world, events).unwrap().first_index;
    for _ in 0..=RECENT_ENTRIES_INHERITED / 1_000 {
        let rejected = vec![prost::bytes::Bytes::from_static(b"x"); 1_000];
        collector.append_bytes(&mut world, rejected).unwrap();
    }

    let (rows, size) = end_log(&mut world);
    let has_entry = |index: u64| {
        let is_it = |row: &Change| row.table == Table::Entries && row.key == index.to_be_bytes();
        rows.iter().any(is_it)
    };
    assert!(has_entry(open) && !has_entry(open + 1) && has_entry(size - 1));
    assert_same_rows(replay(rows, &[size], &world).unwrap(), &mut world);
}

#[test]
fn false_or_missing_row_is_refused() {
    let (mut world, mut collector) = under_version_4();
    collector
        .append(&mut world, vec![call(1), call(2)])
        .unwrap();
    let (rows, size) = end_log(&mut world);

    // The calls are only checked for what they say; `Entries` are proven by the caller.
    let is_call = |row: &Change| row.table == Table::Members && row.key[0] == 11;
    for (at, row) in rows.iter().enumerate() {
        let mut without = rows.clone();
        without.remove(at);
        if !row.table.is_left() && !is_call(row) {
            replay(without, &[size], &world).expect_err(&format!("without {row:?}"));
        }

        let mut moved = rows.clone();
        *moved[at].key.get_mut(3).unwrap_or(&mut 0) ^= 0x40;
        if row.key.len() > 3 && !row.table.is_left() {
            replay(moved, &[size], &world).expect_err(&format!("moved {row:?}"));
        }
    }
}
