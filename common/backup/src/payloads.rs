//! The payloads of a backup, and their keys: docs/reference/formats.md, section 19.1.
//!
//! Each payload has a key of its own, so an erasure destroys no other payload in any copy of the
//! backup. Invariant: a key never encrypts two different payloads.

mod files;
pub mod legacy;
mod segment;
mod survey;

pub use self::{
    files::{BackupFiles, SegmentName, encode_inventory},
    segment::{KeyFile, KeyRecord, KeyState, Segment},
    survey::{PayloadCounts, Survey},
};
