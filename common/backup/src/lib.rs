//! The objects of a backup: docs/reference/formats.md, section 21.9.
//!
//! ```text
//! manifests/RUN            what the backup holds after a run. The highest number counts
//! segments/N/FIRST-HASH    entries of log N, with their signatures and facts
//! states/N/PART-HASH       the rows from which log N begins
//! genesis.bin              the genesis file, for the configuration of a restored node
//! ```
//! Invariant: no object is ever rewritten, and a manifest is created only after everything that it
//! names is stored and verified. So whatever becomes of a run, the last manifest stays usable.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]

#[cfg(feature = "stores")]
mod address;
#[cfg(feature = "stores")]
mod bucket;
mod manifest;
mod objects;
mod part;
pub mod payloads;
#[cfg(feature = "stores")]
mod store;

#[cfg(feature = "stores")]
pub use self::address::{Address, ArchiveAddress, is_in_tiles};
pub use self::{
    manifest::{BackedUpLog, LostEntries, Manifest, Manifests, continuation_warning},
    objects::{Objects, has_conditional_writes},
    part::{PartRef, Segment, StatePart},
};

/// The name of the genesis file.
pub const GENESIS: &str = "genesis.bin";
