//! Reads the rows of a table, or those under a prefix, a page at a time.

use crate::storage::key;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

const ROWS_AT_ONCE: usize = 4_096;

/// Returns at most `limit` rows whose keys begin with `prefix`, in key order from the key `from`.
pub(crate) fn page(
    store: &impl Store,
    table: Table,
    prefix: &[u8],
    from: &[u8],
    limit: usize,
) -> Result<Vec<Row>, StoreFault> {
    let range = KeyRange {
        from,
        to: &key::prefix_end(prefix),
    };
    store.scan(table, range, Direction::Ascending, limit)
}

/// Returns the first `limit` rows whose keys begin with `prefix`.
pub(crate) fn first_page(
    store: &impl Store,
    table: Table,
    prefix: &[u8],
    limit: usize,
) -> Result<Vec<Row>, StoreFault> {
    page(store, table, prefix, prefix, limit)
}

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
        let rows = page(store, table, prefix, &from, ROWS_AT_ONCE)?;
        let Some(last) = rows.last() else {
            return Ok(());
        };

        // Appending a zero byte gives the smallest key after the last one.
        from = [&last.key[..], &[0]].concat();
        rows.iter().try_for_each(&mut see)?;
    }
}
