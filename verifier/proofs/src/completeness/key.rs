//! Index keys, by which entries are looked up.

use std::fmt;

use proofline_proto::v1::{self, Dimension};

use crate::hash::{ContentHash, TreeHash};

/// BLAKE3 `derive_key` context of a key's path in the map.
pub const MAP_KEY_CONTEXT: &str = "proofline/v1 map key";
/// BLAKE3 `derive_key` context of a leaf of a key's list.
pub const KEY_ENTRY_CONTEXT: &str = "proofline/v1 key entry";

/// One value in one dimension, within a tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryKey {
    /// The kind of key.
    pub dimension: Dimension,
    /// The tenant; empty for collectors.
    pub tenant_id: String,
    /// The identifier within the dimension.
    pub value: String,
}

impl EntryKey {
    /// Parses a key. Returns `None` if its dimension is unknown to this version, or if no entry
    /// could carry it.
    pub fn parse(message: &v1::Key) -> Option<Self> {
        let dimension = Dimension::try_from(message.dimension)
            .ok()
            .filter(|dimension| *dimension != Dimension::Unspecified)?;

        let fits = |text: &str| u16::try_from(text.len()).is_ok();
        let is_global = dimension == Dimension::Collector;
        let is_key = !message.value.is_empty()
            && fits(&message.value)
            && fits(&message.tenant_id)
            && message.tenant_id.is_empty() == is_global;

        is_key.then(|| Self {
            dimension,
            tenant_id: message.tenant_id.clone(),
            value: message.value.clone(),
        })
    }

    /// Returns the message.
    pub fn to_message(&self) -> v1::Key {
        v1::Key {
            dimension: self.dimension.into(),
            tenant_id: self.tenant_id.clone(),
            value: self.value.clone(),
        }
    }

    /// Returns the key's path in the map.
    pub fn hash(&self) -> KeyHash {
        let mut bytes = vec![u8::try_from(i32::from(self.dimension)).unwrap_or(0)];
        // The lengths keep bytes from moving between the tenant and the value.
        for text in [&self.tenant_id, &self.value] {
            bytes.extend_from_slice(&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
        KeyHash(blake3::derive_key(MAP_KEY_CONTEXT, &bytes))
    }
}

/// Human-readable form; escape it before printing.
impl fmt::Display for EntryKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {:?}", dimension_name(self.dimension), self.value)?;
        if self.tenant_id.is_empty() {
            Ok(())
        } else {
            write!(out, " of tenant {:?}", self.tenant_id)
        }
    }
}

/// Returns the name of a dimension, as used in commands and reports.
pub fn dimension_name(dimension: Dimension) -> &'static str {
    match dimension {
        Dimension::Unspecified => "unspecified",
        Dimension::Session => "session",
        Dimension::ParentSession => "parent-session",
        Dimension::Agent => "agent",
        Dimension::Principal => "principal",
        Dimension::Resource => "resource",
        Dimension::Tool => "tool",
        Dimension::Server => "server",
        Dimension::System => "system",
        Dimension::Credential => "credential",
        Dimension::Collector => "collector",
        Dimension::Rule => "rule",
        Dimension::Kind => "kind",
        Dimension::Activity => "activity",
        Dimension::Link => "link",
    }
}

/// The path of a key in the map: 256 bits, most significant first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KeyHash(pub(super) [u8; 32]);

impl KeyHash {
    /// Wraps 32 bytes as a key hash.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the branch that the key takes at this depth: 1 is right.
    pub(super) fn bit(&self, depth: usize) -> u8 {
        self.0
            .get(depth / 8)
            .map_or(0, |byte| (byte >> (7 - depth % 8)) & 1)
    }

    /// Returns whether both hashes share their first `bits` bits.
    pub(super) fn shares_prefix(&self, other: &Self, bits: usize) -> bool {
        (0..bits).all(|depth| self.bit(depth) == other.bit(depth))
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

/// Returns the leaf of a key's list for the entry at an index.
pub(super) fn list_leaf(index: u64) -> ContentHash {
    ContentHash::from_bytes(blake3::derive_key(KEY_ENTRY_CONTEXT, &index.to_be_bytes()))
}
