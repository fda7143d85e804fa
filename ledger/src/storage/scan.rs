//! Reads all rows of a table, or all under a prefix, a page at a time.

use crate::storage::key;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

const ROWS_AT_ONCE: usize = 4_096;

pub(crate) fn each_row(
    store: &impl Store,
    table: Table,
    see: impl FnMut(&Row) -> Result<(), StoreFault>,
) -> Result<(), StoreFault> {
    each_row_under(store, table, &[], see)
}

pub(crate) fn each_row_under(
    store: &impl Store,
    table: Table,
    prefix: &[u8],
    mut see: impl FnMut(&Row) -> Result<(), StoreFault>,
) -> Result<(), StoreFault> {
    let mut from = prefix.to_vec();
    loop {
        let page = store.scan(
            table,
            KeyRange {
                from: &from,
                to: &key::prefix_end(prefix),
            },
            Direction::Ascending,
            ROWS_AT_ONCE,
        )?;
        let Some(last) = page.last() else {
            return Ok(());
        };

        // Appending a zero byte gives the smallest key after the last one.
        from = [&last.key[..], &[0]].concat();
        page.iter().try_for_each(&mut see)?;
    }
}
