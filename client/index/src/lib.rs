//! The console's index: ids and counts from the log in one SQLite file, for lists, charts and
//! search.
//!
//! Always true: it holds no content and no free text, every query is for one tenant, and deleting
//! the file loses nothing. Its results come without a proof.
//!
//! `follower` reads the log from a `source`, sums entries up in a [`Batch`], and commits that to
//! the [`Store`]. A [`TenantReader`] queries the file. [`Index`] owns the follower, and runs
//! queries for async callers.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod batch;
mod error;
mod file;
mod follower;
mod handle;
mod model;
mod reader;
mod source;
mod status;
mod store;
#[cfg(test)]
mod tests;

pub use self::{
    batch::Batch,
    error::IndexError,
    handle::{Index, TenantIndex},
    model::{Answer, Counts, Feed},
    reader::{
        Activity, AnswerFilter, AnswerRow, Matches, Name, Page, Period, Ranked,
        SEARCH_CHARACTERS_MIN, SessionFilter, SessionRow, SevereFinding, TenantReader,
    },
    status::{Coverage, Indexed},
    store::Store,
};
