//! A cache of the entries that were used last.

use std::{collections::HashMap, hash::Hash};

const GENERATION_ENTRIES: usize = 8_192;

/// Holds between 8,192 entries and twice as many. When the newer half is full, the older is dropped.
#[derive(Debug)]
pub struct Recent<K, V> {
    newer: HashMap<K, V>,
    older: HashMap<K, V>,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self {
            newer: HashMap::new(),
            older: HashMap::new(),
        }
    }
}

impl<K: Eq + Hash, V> Recent<K, V> {
    /// Returns a value, and marks it as used.
    pub fn get(&mut self, key: &K) -> Option<&V> {
        if let Some((key, value)) = self.older.remove_entry(key) {
            self.insert(key, value);
        }
        self.newer.get(key)
    }

    /// Returns whether nothing has been added.
    pub fn is_empty(&self) -> bool {
        self.newer.is_empty()
    }

    /// Adds or replaces a value.
    pub fn insert(&mut self, key: K, value: V) {
        self.older.remove(&key);
        if self.newer.len() >= GENERATION_ENTRIES {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, value);
    }
}
