//! A key index from another node is accepted only if every row of it is true.

use proofline_ledger::{
    Change, Changes, Direction, KeyIndex, KeyRange, MapStore, Row, Store as _, StoreFault, Table,
    indexed_commitment, received_index,
};
use proofline_testing::assert_error;

use crate::bounded_state::{reads, under_version_4};
use crate::completeness::commit;

/// A state whose index is marked as received, with lists of one entry and of several blocks.
fn received() -> MapStore {
    let (mut world, mut collector) = under_version_4();
    let read = |number| reads(&format!("s-{}", number % 7), &[format!("db://{number}")]);
    collector
        .append(&mut world, (0..140).map(read).collect())
        .unwrap();
    commit(&mut world);

    let marks = received_index::mark(&world.store).unwrap().unwrap();
    world.store.commit(marks);
    world.store
}

/// Runs both checks, one list at a time.
fn is_accepted(mut store: MapStore) -> Result<bool, StoreFault> {
    let commitment = received_index::commitment(&store)?.unwrap();
    if !received_index::check_map(&store, commitment.map_root, || false)? {
        return Ok(false);
    }
    store.commit(received_index::accept(&store)?);

    while let Some(progress) = received_index::check_lists(&store, || true)? {
        store.commit(progress);
    }
    Ok(indexed_commitment(&store)? == Some(commitment))
}

fn rows(store: &MapStore, table: Table) -> Vec<Row> {
    let range = KeyRange {
        from: &[],
        to: &[u8::MAX; 64],
    };
    store
        .scan(table, range, Direction::Ascending, usize::MAX)
        .unwrap()
}

fn with(store: &MapStore, table: Table, key: &[u8], value: Option<Vec<u8>>) -> MapStore {
    let (mut store, key) = (store.clone(), key.to_vec());
    store.commit(Changes {
        rows: vec![Change { table, key, value }],
    });
    store
}

#[test]
fn true_index_serves_only_once_it_is_accepted() {
    let store = received();
    assert_eq!(indexed_commitment(&store).unwrap(), None);
    assert_error(KeyIndex::open(&store), "Damaged");
    assert!(is_accepted(store).unwrap());
}

#[test]
fn any_false_row_is_found() {
    let store = received();
    for table in [
        Table::KeyHeads,
        Table::KeyMap,
        Table::KeyBlocks,
        Table::KeyHashes,
    ] {
        let all = rows(&store, table);
        assert!(all.len() >= 4, "{table:?}");

        for Row { key, value } in all.iter().step_by(all.len().div_ceil(12)) {
            let flipped = |at: usize| {
                let mut value = value.clone();
                value[at] ^= 1;
                Some(value)
            };
            let ends = [0, value.len() / 2, value.len() - 1];
            for false_value in ends.map(flipped).into_iter().chain([None]) {
                let accepted = is_accepted(with(&store, table, key, false_value.clone()));
                assert!(
                    matches!(accepted, Ok(false) | Err(StoreFault::Damaged { .. })),
                    "{table:?} {key:02x?} {false_value:02x?}"
                );
            }
        }
    }

    let head = rows(&store, Table::KeyHeads).remove(0).value;
    for foreign in [[0; 32], [0x80; 32], [0xff; 32]] {
        let store = with(&store, Table::KeyHeads, &foreign, Some(head.clone()));
        assert!(!is_accepted(store).unwrap());
    }
}
