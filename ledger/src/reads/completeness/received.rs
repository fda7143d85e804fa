//! Checks a key index that another node has built, in two steps.
//!
//! [`check_map`] compares what later commitments are computed from, which is the map and the head
//! of each list, with a committed root. [`check_lists`] then compares the rest of each list with
//! its head. Only queries read that rest, and their answers prove themselves.

use std::collections::VecDeque;

use super::commitment::CommitmentAt;
use super::index::{KeyIndexRow, stored};
use super::list::{KeyList, ListHead};
use super::map;
use crate::crypto::hash::Hash;
use crate::ids::EntryIndex;
use crate::storage::scan;
use crate::storage::store::{Change, Changes, Row, Store, StoreFault, Table};

/// A row of [`Table::KeyIndex`]: the first key whose list is still to be checked.
const UNCHECKED_FROM: &[u8] = b"lists";
const HEADS_AT_ONCE: usize = 1_024;

/// Returns the rows that mark a store's index as received. Until [`accept`], it serves no query and
/// cannot be opened. `None` if the index is not at a commitment, and so cannot be checked.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn mark(store: &impl Store) -> Result<Option<Changes>, StoreFault> {
    if super::indexed_commitment(store)?.is_none() {
        return Ok(None);
    }

    let row = KeyIndexRow {
        is_received: true,
        ..stored(store)?
    };
    Ok(Some(Changes {
        rows: vec![row.change(), cursor(Some(Vec::new()))],
    }))
}

/// Returns the commitment that a received index claims to match; `None` if the index is the
/// store's own.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn commitment(store: &impl Store) -> Result<Option<CommitmentAt>, StoreFault> {
    let row = stored(store)?;
    match row.confirmed.filter(|_| row.is_received) {
        Some(index) => CommitmentAt::read(store, EntryIndex(index)),
        None => Ok(None),
    }
}

/// Returns whether the map has this root, and the heads are exactly those of its leaves. It gives
/// up, and returns `false`, once `is_cancelled`.
///
/// # Errors
/// [`StoreFault`] when the store fails. [`StoreFault::Damaged`] also means that the index is false.
pub fn check_map(
    store: &impl Store,
    root: Hash,
    is_cancelled: impl Fn() -> bool,
) -> Result<bool, StoreFault> {
    let mut heads = Heads::from(store, Vec::new());
    let mut keys = 0;
    let computed = map::checked_root(store, &mut |leaf| {
        let Some(row) = heads.next()?.filter(|_| !is_cancelled()) else {
            return Ok(false);
        };
        keys += 1;

        let head = ListHead::decode(&row.value).filter(ListHead::matches_its_tail);
        Ok(row.key == leaf.key.0
            && head.is_some_and(|head| (head.count(), head.root()) == (leaf.count, leaf.root)))
    })?;

    Ok(computed == Some(root) && heads.next()?.is_none() && keys == stored(store)?.keys)
}

/// Returns the rows that make a received index the store's own, after [`check_map`].
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn accept(store: &impl Store) -> Result<Changes, StoreFault> {
    let row = KeyIndexRow {
        is_received: false,
        ..stored(store)?
    };
    Ok(Changes {
        rows: vec![row.change()],
    })
}

/// Checks further lists of a received index, until `is_time_up`. Returns the rows that record the
/// progress; `None` if no list was left. The store must not change meanwhile.
///
/// # Errors
/// [`StoreFault::Damaged`] for a list that differs from its head; otherwise when the store fails.
pub fn check_lists(
    store: &impl Store,
    is_time_up: impl Fn() -> bool,
) -> Result<Option<Changes>, StoreFault> {
    let Some(from) = store.get(Table::KeyIndex, UNCHECKED_FROM)? else {
        return Ok(None);
    };

    let mut heads = Heads::from(store, from);
    let mut next = None;
    while let Some(row) = heads.next()? {
        KeyList::from_head(store, &row)?.check()?;
        if is_time_up() {
            next = Some(after(&row.key));
            break;
        }
    }
    Ok(Some(Changes {
        rows: vec![cursor(next)],
    }))
}

fn cursor(from: Option<Vec<u8>>) -> Change {
    Change {
        table: Table::KeyIndex,
        key: UNCHECKED_FROM.to_vec(),
        value: from,
    }
}

fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// The rows of [`Table::KeyHeads`] in the order of their keys.
struct Heads<'a, S> {
    store: &'a S,
    from: Vec<u8>,
    page: VecDeque<Row>,
}

impl<'a, S: Store> Heads<'a, S> {
    fn from(store: &'a S, from: Vec<u8>) -> Self {
        Self {
            store,
            from,
            page: VecDeque::new(),
        }
    }

    fn next(&mut self) -> Result<Option<Row>, StoreFault> {
        if self.page.is_empty() {
            let page = scan::page(self.store, Table::KeyHeads, &[], &self.from, HEADS_AT_ONCE)?;
            if let Some(last) = page.last() {
                self.from = after(&last.key);
            }
            self.page = page.into();
        }
        Ok(self.page.pop_front())
    }
}
