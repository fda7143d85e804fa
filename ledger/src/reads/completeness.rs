//! Which entries carry a key, and that there are no others: lists of entries by key, one map over all of them, commitments to
//! the map in the log, and answers that prove themselves.
//!
//! What it holds: the tables of [`Table::OF_ONE_NODE`](crate::Table::OF_ONE_NODE), which a node makes for itself out of the
//! entries. What is always true: rows and roots follow from the entries alone. What it does not do: decide when to commit, or
//! whom to believe.

mod commitment;
mod counts;
mod index;
mod lineage;
mod list;
mod map;
mod page;
mod pending;
mod reach;

pub use self::{
    commitment::{CommitmentAt, newest_commitment, next_commitment},
    counts::count_keys,
    index::{KeyIndex, confirmed_commitment, indexed_commitment},
    lineage::{Lineage, LineageFault, Under},
    reach::{Reach, reach},
};

pub(crate) use self::list::List;
