//! What a backup needs of its storage.

use std::{collections::BTreeMap, fmt, io};

use bytes::Bytes;

const CONDITIONAL_PROBE: &str = "conditional-write-probe";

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

    /// Writes an object in place of any other.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn replace(&self, name: &str, content: Bytes) -> io::Result<()>;

    /// Overwrites a probe, and returns whether its old version may still exist.
    ///
    /// # Errors
    /// When the storage fails or refuses.
    fn keeps_versions(&self) -> io::Result<bool>;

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

    /// Returns what to append to a message about missing objects.
    fn deletion_hint(&self) -> &'static str {
        ""
    }
}

/// Returns whether the storage refuses to create an object twice. Some servers accept the condition
/// and ignore it.
///
/// # Errors
/// When the storage fails or refuses, or does not return what it was given.
pub fn has_conditional_writes(objects: &dyn Objects) -> io::Result<bool> {
    let content = Bytes::from(format!("{:016x}", getrandom::u64()?));
    if !objects.create(CONDITIONAL_PROBE, content.clone())? {
        return Ok(true);
    }

    if objects.get(CONDITIONAL_PROBE)?.as_ref() != Some(&content) {
        return Err(io::Error::other(format!(
            "{objects} accepted the object {CONDITIONAL_PROBE}, but does not return it"
        )));
    }
    Ok(!objects.create(CONDITIONAL_PROBE, content)?)
}
