//! What a backup needs of its storage.

use std::{collections::BTreeMap, fmt, io};

use bytes::Bytes;

/// Named byte strings under one address. Every write is atomic, and durable on return. All methods
/// block.
pub trait Objects: fmt::Debug + fmt::Display + Send + Sync {
    /// Reads an object; `None` if it is missing.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn get(&self, name: &str) -> io::Result<Option<Bytes>>;

    /// Writes an object unless the name is taken, and returns whether it did. Of concurrent
    /// writers, one succeeds.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn create(&self, name: &str, content: Bytes) -> io::Result<bool>;

    /// Writes an object in place of any other. Returns whether the storage keeps old versions.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn replace(&self, name: &str, content: Bytes) -> io::Result<bool>;

    /// Deletes an object.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the name and size of every object under a folder.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, u64>>;
}
