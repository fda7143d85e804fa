//! Entries whose resources were cut. An answer that has one is not complete about resources.

use std::collections::BTreeSet;

use proofline_proto::{cut, v1::Dimension};

use super::entry_keys::EntryKeys;
use super::query::{Direction, LineageQuery};
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;

/// The entries of an answer that list only some of their resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CutResources(BTreeSet<EntryIndex>);

impl CutResources {
    /// Adds an entry if its resources were cut.
    pub fn add(&mut self, entry: &LogEntry) {
        if EntryKeys::from_entry(entry)
            .carried
            .iter()
            .any(|key| key.dimension == Dimension::Resource && cut::is_placeholder(&key.value))
        {
            self.0.insert(entry.index);
        }
    }

    /// Says what is missing, if the query starts at resources or systems, or reaches them.
    pub fn gap(&self, query: &LineageQuery) -> Option<String> {
        let is_affected =
            |dimension: &Dimension| matches!(dimension, Dimension::Resource | Dimension::System);
        let goes_down = matches!(query.direction, Direction::Down | Direction::Both)
            && query.depth > 0
            && !query.starts.is_empty();
        let reaches = goes_down && (query.kinds.is_empty() || query.kinds.iter().any(is_affected));

        let first = self
            .0
            .first()
            .filter(|_| reaches || query.starts.iter().any(|key| is_affected(&key.dimension)))?;

        Some(match self.0.len() {
            1 => format!("entry {first} lists only some of its resources"),
            entries => format!(
                "{entries} entries list only some of their resources, from entry {first} on"
            ),
        })
    }
}
