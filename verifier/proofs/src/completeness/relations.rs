//! The one walk over the relations of entries: docs/reference/formats.md, sections 17.8 and 17.9.
//!
//! Nodes only prove lists. The walk is a function of those lists, and names the ones that it lacks.
//! A client fetches these and walks again; a verifier walks once over the lists of a file.
//!
//! Invariants:
//! - A window selects the entries that are shown. Links and outcomes are read at all times.
//! - A result is complete only if no list that the walk read has a gap.

mod lists;
mod reader;
mod result;
mod starts;
mod walk;

pub use self::lists::ProvenLists;
pub use self::reader::{ListReader, MissingList};
pub use self::result::WalkResult;
pub use self::starts::walk_of_subjects;
pub use super::links::link_keys;
