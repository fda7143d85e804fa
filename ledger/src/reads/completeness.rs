//! Completeness proofs: which entries carry a key, and that no others do. Consists of per-key entry
//! lists, one map over all lists, commitments to the map in the log, and self-verifying query
//! results.
//!
//! It owns the tables of [`Table::OF_ONE_NODE`](crate::Table::OF_ONE_NODE), which each node builds
//! locally. Invariant: rows and roots are derived from the entries alone. It does not decide when
//! to commit or whom to trust.

mod attestations;
mod commitment;
mod counts;
mod index;
mod indexes;
mod lineage;
mod list;
mod map;
mod page;
mod reach;
pub mod received;
mod tenant_record;
mod trie;

pub use self::{
    attestations::attestations,
    commitment::{CommitmentAt, newest_commitment, next_commitment},
    counts::count_keys,
    index::{IndexSnapshot, KeyIndex, confirmed_commitment, indexed_commitment},
    lineage::{Lineage, LineageBasis, LineageFault},
    reach::{QueryCoverage, first_at, reach},
    tenant_record::TenantRecord,
};

pub(crate) use self::list::KeyList;
